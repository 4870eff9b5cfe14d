//! Asks the regions that replicate to this one (the senders) for their backlog, so that failback knows which writes are
//! still missing here.
//!
//! Senders also send progress reports, which this region stores as `RecoveryPointNote`s. They stand in for the answer
//! of a sender that runs an earlier release or refuses this region's key. A receipt is this region's acknowledgement
//! of such a report. If a sender has a receipt that no stored report matches, this region has lost acknowledged data.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;
use vaultaire_cluster::error::Error;
use vaultaire_data::region_clients::{self, note_of};
use vaultaire_proto::catalog::queries;
use vaultaire_proto::region::{RegionAnswer, RegionRequest, RemoteLag};
use vaultaire_proto::row::ClusterStatus;
use vaultaire_proto::row::replication::{RecoveryPointNote, Remote};
use vaultaire_proto::site::entry::SiteEntry;
use vaultaire_proto::site::membership::REMOVED_MESSAGE;
use vaultaire_proto::{Catalog, ClusterId, Consistency, TimeMs};
use vaultaire_router::sites;
use vaultaire_storage::region::{Region, RegionError};

/// The error codes of a region that is running but rejects this region's access key.
const KEY_REFUSALS: [&str; 3] = ["AccessDenied", "InvalidAccessKeyId", "SignatureDoesNotMatch"];

/// How many times, and at which interval, a check polls for the arrival of a site's changes.
const CHANGE_LOOKS: usize = 10;
const CHANGE_PAUSE: Duration = Duration::from_millis(100);

/// The result of asking one remote.
#[derive(Debug)]
pub enum SenderStatus {
    /// The remote may be permanently gone, so failback does not wait for it.
    Unreachable,
    /// The remote is running, but its backlog is unknown for the given reason.
    Unknown(String),
    Known(Backlogs),
}

#[derive(Debug, Default)]
pub struct Backlogs {
    /// The lag of each bucket that the sender replicates to.
    pub buckets: Vec<RemoteLag>,
    /// Whether this region has lost data that it had acknowledged, and the sender has not begun to send it again.
    pub has_lost_data: bool,
    /// Whether the sender could not be asked, so that only its progress reports, if any, give the lags.
    pub are_from_notes: bool,
    /// The last time by which all its shards had sent a progress report. `None`: that is not needed or not known.
    pub noted_at: Option<TimeMs>,
    /// The time since the sender's last client request. 0 if that is unknown.
    pub idle_ms: u64,
    /// The number of its latest change of identities and settings. 0: it is not a site.
    pub site_sequence: u64,
    /// Whether the sender refuses writes or cannot read some objects, so that clients are no better off there.
    pub is_degraded: bool,
}

/// Asks one remote. `old_notes` are the progress reports from before this region's restart or outage ended, which
/// say nothing about the writes during it.
pub async fn ask(
    catalog: &dyn Catalog,
    remote: &Remote,
    region: &Arc<dyn Region>,
    old_notes: &[RecoveryPointNote],
) -> Result<SenderStatus, Error> {
    let answer = region_clients::ask(&**region, RegionRequest::Lag).await;
    // The stored progress reports are read after the response, so they are at least as new as the receipts in it.
    let notes = queries::recovery_point_notes(catalog, Consistency::Linearizable).await?;
    let status = queries::cluster_status(catalog, Consistency::Stale).await?;

    match answer {
        Ok(RegionAnswer::Lagging {
            receipts,
            buckets,
            idle_ms,
            site_sequence,
            is_degraded,
            ..
        }) => {
            let has_lost_data = !receipts.iter().all(|one| note_of(&notes, one).is_some());
            let noted = receipts.iter().filter_map(|one| note_of(&notes, one));
            let noted_at = noted.map(|note| note.noted_at).min();
            Ok(SenderStatus::Known(Backlogs {
                buckets,
                has_lost_data,
                are_from_notes: false,
                noted_at,
                idle_ms,
                site_sequence,
                is_degraded,
            }))
        }
        Err(RegionError::OlderRelease) => {
            match region_clients::ask(&**region, RegionRequest::Greet).await {
                Ok(RegionAnswer::Greeting { cluster, sends_back: true, .. }) => {
                    from_notes(catalog, remote, cluster, (&notes, old_notes)).await
                }
                Ok(_) => Ok(SenderStatus::Known(Backlogs {
                    are_from_notes: true,
                    ..Backlogs::default()
                })),
                Err(_) => Ok(unreachable(remote, &status)),
            }
        }
        Err(RegionError::Refused { message, .. }) if message == REMOVED_MESSAGE => {
            // A remote can outlive the site membership, if a rule names it.
            let membership = sites::members(catalog).await?.membership;
            if membership.is_none_or(|own| own.access_key != remote.access_key) {
                return Ok(SenderStatus::Unreachable);
            }
            Ok(SenderStatus::Unknown(format!("{} has removed this site", remote.name)))
        }
        Err(RegionError::Refused { code, .. }) if KEY_REFUSALS.contains(&code.as_str()) => {
            // Unless this region was restored, the other one may be the region that lost its keys.
            if !remote.is_restored && status.unreconciled_since.is_none() {
                return Ok(SenderStatus::Unreachable);
            }

            match notes.iter().find(|note| note.sender == remote.name) {
                Some(note) => from_notes(catalog, remote, note.cluster, (&notes, old_notes)).await,
                None => Ok(SenderStatus::Unknown(format!(
                    "this region was restored, and {0} refuses its access key: create new tokens in \
                     both regions, and repeat `vaultaire replication remote set` in each",
                    remote.name
                ))),
            }
        }
        Ok(_) | Err(_) => Ok(unreachable(remote, &status)),
    }
}

/// Whether this site still lacks changes of identities or settings that another one had when it answered.
pub async fn lacks_changes(
    catalog: &dyn Catalog,
    site: &str,
    sequence: u64,
) -> Result<bool, Error> {
    for _ in 0..CHANGE_LOOKS {
        let view = sites::members(catalog).await?;
        let peer = view.entries.iter().filter_map(SiteEntry::member).find(|one| one.name == site);
        let Some((own, peer)) = view.membership.zip(peer) else { return Ok(false) };
        if own.progress(&peer.access_key).pulled >= sequence {
            return Ok(false);
        }
        sleep(CHANGE_PAUSE).await;
    }
    Ok(true)
}

/// The report for an unreachable remote. A restored region is assumed to lack its senders' writes since the backup,
/// until an operator decides otherwise.
fn unreachable(remote: &Remote, status: &ClusterStatus) -> SenderStatus {
    if !remote.is_paused_by_restore(status) {
        return SenderStatus::Unreachable;
    }

    SenderStatus::Unknown(format!(
        "this region was restored, and {0} cannot be reached to send the later writes: if that \
         region is gone, run `vaultaire replication remote resume {0}`",
        remote.name
    ))
}

/// The backlogs of a sender, once each of its shards has sent a new progress report.
async fn from_notes(
    catalog: &dyn Catalog,
    remote: &Remote,
    sender: ClusterId,
    (notes, old_notes): (&[RecoveryPointNote], &[RecoveryPointNote]),
) -> Result<SenderStatus, Error> {
    let is_new = |note: &&RecoveryPointNote| note.cluster == sender && !old_notes.contains(note);
    let new: Vec<_> = notes.iter().filter(is_new).collect();
    if new.first().is_none_or(|note| new.len() < usize::from(note.shards)) {
        return Ok(SenderStatus::Unknown(format!(
            "{} has not yet reported its recovery points; `vaultaire replication status` in that \
             region shows why",
            remote.name
        )));
    }

    let mut buckets = Vec::new();
    for note in new {
        for recovery_point in &note.recovery_points {
            let bucket =
                queries::bucket_by_id(catalog, Consistency::Stale, recovery_point.bucket).await?;
            buckets.extend(bucket.map(|bucket| RemoteLag {
                bucket: bucket.name,
                lag_ms: recovery_point.until.map_or(u64::MAX, |until| note.sent_at.since_ms(until)),
                is_refilling: false,
                problem: String::new(),
                failed_ms: None,
                is_resynchronizing: false,
                received: Vec::new(),
            }));
        }
    }
    Ok(SenderStatus::Known(Backlogs { buckets, are_from_notes: true, ..Backlogs::default() }))
}
