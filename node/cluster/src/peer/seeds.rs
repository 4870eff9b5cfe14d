//! Finds nodes that are no longer at their registered addresses. A node that moves alone registers its new
//! address by itself. If all have moved at once, none reaches the others, so the addresses in the setting
//! `peer.seeds` are tried.

use std::net::SocketAddr;
use std::time::Duration;

use futures::future::join_all;
use tokio::net::lookup_host;
use tokio::time::{sleep, timeout};

use super::pool::PeerPool;

const PAUSE: Duration = Duration::from_secs(2);

const ANSWER_MAX: Duration = Duration::from_secs(2);

/// Looks for nodes that do not answer, until this is dropped.
pub async fn run(pool: &PeerPool, seeds: &[String]) {
    loop {
        look(pool, seeds).await;
        sleep(PAUSE).await;
    }
}

/// Looks once for nodes that do not answer.
pub async fn look(pool: &PeerPool, seeds: &[String]) {
    if seeds.is_empty() {
        return;
    }
    let missing = pool.others().into_iter().map(|node| async move {
        let answer = pool.describe(node, ANSWER_MAX).await;
        answer.is_err().then_some(node)
    });
    let missing: Vec<_> = join_all(missing).await.into_iter().flatten().collect();
    if !missing.is_empty() {
        for address in resolve(seeds).await {
            join_all(missing.iter().map(|node| pool.find(*node, address, ANSWER_MAX))).await;
        }
    }
}

/// One name may stand for several nodes.
async fn resolve(seeds: &[String]) -> Vec<SocketAddr> {
    let lookups = seeds.iter().map(|seed| async move {
        match timeout(ANSWER_MAX, lookup_host(seed)).await {
            Ok(Ok(found)) => found.collect(),
            Ok(Err(_)) | Err(_) => Vec::new(),
        }
    });
    join_all(lookups).await.concat()
}
