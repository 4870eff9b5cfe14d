//! Detects at startup that this node runs twice, because its machine was cloned with the data directory.
//! Peers call only the one at the registered address, so the clone would otherwise wait for ever.

use std::time::Duration;

use tokio::time::sleep;
use vaultaire_proto::wire::v1 as wire;
use vaultaire_proto::wire::v1::peer_client::PeerClient;

use super::about::NodeReporter;
use crate::data_dir::recovery_hints;
use crate::error::Error;
use crate::peer::pool::{ConnectionPurpose, PeerPool};

/// How long a start may take before the first check, and the interval between checks.
const PAUSE: Duration = Duration::from_secs(2);

const ANSWER_MAX: Duration = Duration::from_secs(1);

/// Waits for a start, or fails once another process turns out to be this node. That error takes precedence
/// over others, whose advice to remove the node would remove the healthy original, which has the same ID.
pub async fn unless_cloned<T>(
    pool: &PeerPool,
    about: &NodeReporter,
    start: impl Future<Output = Result<T, Error>>,
) -> Result<T, Error> {
    let watch = async {
        loop {
            sleep(PAUSE).await;
            ensure_sole(pool, about).await?;
        }
    };
    let started = tokio::select! {
        started = start => started,
        cloned = watch => return cloned,
    };
    if started.is_err() {
        ensure_sole(pool, about).await?;
    }
    started
}

/// Calls this node's registered address. The certificate and the peer's `Guard` prove that the responder has
/// this node's ID, and its uptime shows whether it is this process.
async fn ensure_sole(pool: &PeerPool, about: &NodeReporter) -> Result<(), Error> {
    let node = pool.node();
    let (Some(row), Ok(channel)) = (pool.row(node), pool.channel(node, ConnectionPurpose::Control))
    else {
        return Ok(());
    };
    let request = pool.request(node, Some(ANSWER_MAX), wire::DescribeRequest {});
    let before_ms = about.report().uptime_ms;
    let Ok(answer) = PeerClient::new(channel).describe(request).await else { return Ok(()) };
    if (before_ms..=about.report().uptime_ms).contains(&answer.get_ref().uptime_ms) {
        return Ok(());
    }
    let why = format!(
        "another process answers as node {node} at {}, so this data directory is a copy of that one's; {}",
        row.address,
        recovery_hints::CLONED
    );
    Err(Error::Engine { what: "two processes are running as this node", why })
}
