//! When clients may return to a region that was away, and how they never read an older version for that.
//!
//! `/readyz/home` stays 503 until every region that sends here is only seconds behind. But clients write over
//! there until the load balancer has switched. So for a while after the first 200, each request to a bucket
//! that replicates first waits until the other regions have sent all that they had when it arrived.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::future::join_all;
use parking_lot::Mutex;
use tokio::time::Instant;
use vaultaire_cluster::error::Error;
use vaultaire_data::region_clients;
use vaultaire_data::region_clients::RegionClients;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::region::{RegionAnswer, RegionRequest};
use vaultaire_proto::row::Bucket;
use vaultaire_proto::row::replication::{MarkNote, Remote, ReplicationRule};
use vaultaire_proto::{BucketId, Catalog, ClusterId, Consistency};
use vaultaire_router::error::Error as S3Error;
use vaultaire_router::regions::Regions;
use vaultaire_storage::region::{Region, RegionError};

use crate::regions::{foreign, rules};

pub const PAUSE: Duration = Duration::from_millis(500);
/// How far another region may be behind when clients return.
const BEHIND_MAX_MS: u64 = 10_000;
/// Load balancers have switched by then.
const RETURN: Duration = Duration::from_secs(20);

#[derive(Debug)]
pub struct Homecoming {
    catalog: Arc<dyn Catalog>,
    clients: Arc<RegionClients>,
    phase: Mutex<Phase>,
}

#[derive(Debug)]
enum Phase {
    /// The notes that were there at first tell nothing of what was written meanwhile.
    Away {
        old_notes: Option<Vec<MarkNote>>,
        why: String,
    },
    /// No load balancer has been told yet.
    CaughtUp(Arc<Return>),
    Returning {
        until: Instant,
        of: Arc<Return>,
    },
    Home,
}

/// What requests wait for while clients return.
#[derive(Debug, Default)]
struct Return {
    /// The regions that send here, as long as they answer.
    senders: Mutex<BTreeMap<String, Arc<dyn Region>>>,
    /// When the last round for each bucket began. One serves all requests that arrived before it.
    rounds: Mutex<BTreeMap<BucketId, Arc<tokio::sync::Mutex<Option<Instant>>>>>,
}

impl Phase {
    fn away() -> Self {
        Self::Away {
            old_notes: None,
            why: "other regions have not yet been queried for what was written there".to_owned(),
        }
    }
}

impl Homecoming {
    pub fn new(catalog: Arc<dyn Catalog>, clients: Arc<RegionClients>) -> Self {
        Self { catalog, clients, phase: Mutex::new(Phase::away()) }
    }

    /// Answers the health check. The first yes begins the return.
    pub fn check(&self) -> Result<(), String> {
        let mut phase = self.phase.lock();
        match &*phase {
            Phase::Away { why, .. } => return Err(why.clone()),
            Phase::CaughtUp(of) => {
                *phase = Phase::Returning { until: Instant::now() + RETURN, of: Arc::clone(of) }
            }
            Phase::Returning { .. } | Phase::Home => {}
        }
        Ok(())
    }

    /// While this node does not serve, clients may write elsewhere.
    pub fn leave(&self) {
        *self.phase.lock() = Phase::away();
    }

    pub async fn step(&self) {
        let old_notes = {
            let mut phase = self.phase.lock();
            match &*phase {
                Phase::Away { old_notes, .. } => old_notes.clone(),
                Phase::Returning { until, .. } if *until <= Instant::now() => {
                    return *phase = Phase::Home;
                }
                Phase::CaughtUp(_) | Phase::Returning { .. } | Phase::Home => return,
            }
        };
        match self.look(old_notes).await {
            Ok(phase) => *self.phase.lock() = phase,
            Err(error) => {
                tracing::debug!(%error, "other regions could not be checked for failback; will retry")
            }
        }
    }

    async fn look(&self, old_notes: Option<Vec<MarkNote>>) -> Result<Phase, Error> {
        let mut remotes = region_clients::all(&*self.catalog, Consistency::Linearizable).await?;
        remotes.retain(|remote| remote.foreign_region.is_none());
        if remotes.is_empty() {
            return Ok(Phase::Home);
        }
        let greeted = join_all(remotes.iter().map(|remote| self.sender(remote))).await;
        let notes = queries::mark_notes(&*self.catalog, Consistency::Stale).await?;
        let old_notes = old_notes.unwrap_or_else(|| notes.clone());
        let mut senders = BTreeMap::new();
        for (remote, greeted) in remotes.into_iter().zip(greeted) {
            let Some((cluster, region)) = greeted else { continue };
            if !has_caught_up(cluster, &notes, &old_notes) {
                let why = format!(
                    "writes made in {} have not all been replicated here; `vaultaire replication \
                     status` in that region shows why",
                    remote.name
                );
                return Ok(Phase::Away { old_notes: Some(old_notes), why });
            }
            senders.insert(remote.name, region);
        }
        Ok(Phase::CaughtUp(Arc::new(Return { senders: Mutex::new(senders), ..Return::default() })))
    }

    /// A remote that sends here. One that cannot be reached may be gone for good, so nobody waits for it.
    async fn sender(&self, remote: &Remote) -> Option<(ClusterId, Arc<dyn Region>)> {
        let region = self.clients.of(remote).ok()?;
        match region_clients::ask(&*region, RegionRequest::Greet).await {
            Ok(RegionAnswer::Greeting { cluster, sends_back: true, .. }) => Some((cluster, region)),
            _ => None,
        }
    }
}

/// Whether every shard of a sender has said anew that it is at most seconds behind.
fn has_caught_up(sender: ClusterId, notes: &[MarkNote], old_notes: &[MarkNote]) -> bool {
    let is_near = |note: &MarkNote| {
        note.marks.iter().all(|mark| {
            mark.until.is_some_and(|until| note.sent_at.since_ms(until) < BEHIND_MAX_MS)
        })
    };
    let new: Vec<_> =
        notes.iter().filter(|note| note.cluster == sender && !old_notes.contains(note)).collect();
    new.first().is_some_and(|note| new.len() >= usize::from(note.shards))
        && new.into_iter().all(is_near)
}

#[async_trait]
impl Regions for Homecoming {
    async fn check_rules(&self, bucket: &Bucket, rules: &[ReplicationRule]) -> Result<(), S3Error> {
        foreign::check_rules_of_client(&*self.catalog, bucket, rules).await?;
        rules::check(&*self.catalog, &self.clients, bucket, rules).await
    }

    async fn catch_up(&self, bucket: &Bucket) {
        let arrived = Instant::now();
        let of = match &*self.phase.lock() {
            Phase::Returning { of, .. } => Arc::clone(of),
            Phase::Away { .. } | Phase::CaughtUp(_) | Phase::Home => return,
        };
        let round = Arc::clone(of.rounds.lock().entry(bucket.id).or_default());
        let mut began = round.lock().await;
        if began.is_some_and(|began| began > arrived) {
            return;
        }
        let (now, senders) = (Instant::now(), of.senders.lock().clone());
        let request = RegionRequest::CatchUp { destination: bucket.name.clone() };
        let answers = join_all(
            senders.values().map(|region| region_clients::ask(&**region, request.clone())),
        )
        .await;
        *began = Some(now);
        for (remote, error) in
            senders.keys().zip(answers).filter_map(|(remote, answer)| Some((remote, answer.err()?)))
        {
            tracing::warn!(remote, bucket = %bucket.name, %error, "clients that fail back may read older versions than in the other region");
            if matches!(error, RegionError::Unreachable(_)) {
                of.senders.lock().remove(remote);
            }
        }
    }
}
