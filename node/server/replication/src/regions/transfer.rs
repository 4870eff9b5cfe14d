//! Sends the versions of one link (a bucket and one destination) to another cluster. Every step is idempotent, and the
//! sender keeps no state between steps: the destination knows each version by its ID, and which of its parts have
//! arrived.

pub mod foreign;
mod number;
mod permission;
mod removal;

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream};
use prometheus_client::metrics::counter::Counter;
use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::runtime::throttle::Throttle;
use vaultaire_data::region_clients::pace::paced;
use vaultaire_data::region_clients::remote_bucket;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::archives::RequestRestore;
use vaultaire_proto::command::{Target, shard_of};
use vaultaire_proto::object::archived::RestoreSpeed;
use vaultaire_proto::object::guards::Encryption;
use vaultaire_proto::object::selector::VersionSelector;
use vaultaire_proto::object::{Body, Part, Version, VersionEntry};
use vaultaire_proto::region::{self, RegionAnswer, RegionRequest, RemoteBucket, Replica, Verdict};
use vaultaire_proto::row::link::{Lane, Unsent};
use vaultaire_proto::row::named_key::{self, OF_RING};
use vaultaire_proto::{BucketId, BucketName, CatalogError, Consistency, ObjectKey, Operation};
use vaultaire_router::reader::ObjectReader;
use vaultaire_storage::error::Class;
use vaultaire_storage::region::{Payload, Region, RegionError};

use self::permission::Authority;
use crate::regions::board::{BacklogItem, Job, TransferOutcome};
use crate::regions::lineage::shared_epoch;

/// The parts of one object that are in flight at once, so that the connection stays busy while one is synced.
const PARTS_AT_ONCE: usize = 4;
/// How long a copy restored from an archive is kept. It outlasts a weekend in which the other region is down.
pub const RESTORED_DAYS: u32 = 3;

#[derive(Debug)]
pub struct Transfer {
    pub order: foreign::WriteOrder,
    pub proposer: Proposer,
    pub reader: ObjectReader,
    pub limit: Arc<Throttle>,
    pub bucket: BucketId,
    pub source: u64,
    pub remote: String,
    pub region: Arc<dyn Region>,
    pub destination: BucketName,
    pub sent_bytes: Counter,
}

impl From<CatalogError> for TransferOutcome {
    fn from(error: CatalogError) -> Self {
        Self::Failed(error.to_string())
    }
}

impl Transfer {
    /// Returns an outcome for each row of the job.
    pub async fn run(&self, job: Job) -> Vec<(BacklogItem, TransferOutcome)> {
        if let Some(store) = self.region.foreign() {
            return self.run_foreign(store, job).await;
        }
        let (outcomes, parcels) = match job {
            Job::Offer(parcels) => (self.offer(&parcels).await, parcels),
            Job::Send(parcel) => {
                (self.send(&parcel).await.map(|outcome| vec![outcome]), vec![parcel])
            }
        };
        let outcomes = outcomes.unwrap_or_else(|outcome| vec![outcome; parcels.len()]);
        parcels.into_iter().zip(outcomes).collect()
    }

    /// The destination with the bucket's present owner, which `bucket transfer` can change at any time.
    async fn to(&self, authority: Authority) -> Result<RemoteBucket, TransferOutcome> {
        let catalog = self.proposer.catalog();
        let to = remote_bucket(catalog, self.bucket, self.destination.clone()).await;
        let to = to.map_err(|error| TransferOutcome::Failed(error.to_string()))?;

        let site_epoch = shared_epoch(catalog, self.bucket, &self.remote, &to.name).await?;
        let acts_as_owner = authority == Authority::Owner;
        Ok(RemoteBucket { site_epoch, acts_as_owner, ..to })
    }

    /// Reads the version of a backlog row. The local catalog is at least as new as that row. `None`: it was removed.
    async fn find(
        &self,
        row: &Unsent,
        with_parts: bool,
    ) -> Result<Option<VersionEntry>, CatalogError> {
        let (catalog, stale) = (self.proposer.catalog(), Consistency::Stale);
        let (key, selector) = (row.key.clone(), Some(VersionSelector::of(row.version, row.null)));
        let found = match with_parts {
            true => queries::version(catalog, stale, self.bucket, key, selector).await?,
            false => {
                queries::version_without_parts(catalog, stale, self.bucket, key, selector).await?
            }
        };
        Ok(found.filter(|entry| entry.id() == row.version))
    }

    async fn offer(
        &self,
        parcels: &[BacklogItem],
    ) -> Result<Vec<TransferOutcome>, TransferOutcome> {
        let mut outcomes = vec![TransferOutcome::Arrived; parcels.len()];
        let mut offers = BTreeMap::<Authority, Vec<(usize, Replica)>>::new();
        for (place, parcel) in parcels.iter().enumerate() {
            if parcel.row.removal.is_some() {
                outcomes[place] = TransferOutcome::Wanted;
            } else if let Some(entry) = self.find(&parcel.row, false).await? {
                match self.authorize(parcel, &entry).await {
                    Ok(authority) => {
                        let replica = self.replica(parcel, entry).await?;
                        offers.entry(authority).or_default().push((place, replica));
                    }
                    Err(outcome) => outcomes[place] = outcome,
                }
            }
        }

        let mut verdicts = Vec::new();
        for (authority, offered) in offers {
            let (places, replicas): (Vec<_>, Vec<_>) = offered.into_iter().unzip();
            let offer = RegionRequest::Offer { to: self.to(authority).await?, replicas };
            match self.ask(offer, None).await? {
                RegionAnswer::Verdicts { verdicts: all } if all.len() == places.len() => {
                    verdicts.extend(places.into_iter().zip(all));
                }
                other => return Err(self.outcome(RegionError::unexpected(&other))),
            }
        }

        for (place, Verdict { is_wanted, refusal }) in verdicts {
            outcomes[place] = match refusal {
                Some(why) => TransferOutcome::Refused(format!("{} refuses: {why}", self.remote)),
                None if is_wanted && parcels[place].row.is_whole => TransferOutcome::Wanted,
                // Neither the replication of existing versions nor a change of tags may revive a version that was
                // removed at the destination.
                None if is_wanted && parcels[place].row.reports_absence => TransferOutcome::Missing,
                None => TransferOutcome::Arrived,
            };
        }
        Ok(outcomes)
    }

    async fn send(&self, parcel: &BacklogItem) -> Result<TransferOutcome, TransferOutcome> {
        if let Some(removal) = parcel.row.removal {
            let authority = self.authority(parcel, None).await?;
            return self.send_removal(&parcel.row, removal, authority).await;
        }

        let version = match self.find(&parcel.row, true).await? {
            None => return Ok(TransferOutcome::Arrived),
            Some(VersionEntry::Object(version)) if parcel.row.is_whole => version,
            Some(_) => return Ok(self.offer(std::slice::from_ref(parcel)).await?.swap_remove(0)),
        };
        // The version has changed while it was queued, perhaps after its data was sent.
        if parcel.lane == Lane::New && parcel.row.revision > 0 {
            match self.offer(std::slice::from_ref(parcel)).await?.swap_remove(0) {
                TransferOutcome::Wanted => {}
                outcome => return Ok(outcome),
            }
        }
        if version.archived.is_some()
            && parcel.row.restores
            && self.reader.check_restored(&version).is_err()
        {
            self.restore(&parcel.row).await?;
            return Ok(TransferOutcome::Refused(
                "it is being restored from its archive".to_owned(),
            ));
        }

        let entry = VersionEntry::Object(version.clone());
        let authority = self.authorize(parcel, &entry).await?;

        let replica = self.replica(parcel, entry).await?;
        match &replica.entry {
            VersionEntry::Object(Version { body: Body::Parts(parts), .. }) => {
                self.send_parts(&replica, &version, parts, authority).await?;
            }
            entry => {
                let size_bytes = match entry {
                    VersionEntry::Object(Version { body: Body::Whole(blob), .. }) => {
                        blob.size_bytes
                    }
                    _ => version.size_bytes,
                };
                let payload = self.payload(&replica, &version, 0, size_bytes)?;
                self.deliver(
                    RegionRequest::Put { to: self.to(authority).await?, replica },
                    Some(payload),
                )
                .await?;
            }
        }
        Ok(TransferOutcome::Arrived)
    }

    /// Sends a multipart object with its original parts, so that the replica has the same ETag and can be read by part.
    async fn send_parts(
        &self,
        replica: &Replica,
        version: &Version,
        parts: &[Part],
        authority: Authority,
    ) -> Result<(), TransferOutcome> {
        self.reader
            .check_restored(version)
            .map_err(|error| TransferOutcome::Refused(error.message().to_owned()))?;
        let begin =
            RegionRequest::Begin { to: self.to(authority).await?, replica: replica.clone() };
        let arrived = match self.ask(begin, None).await? {
            RegionAnswer::Done => return Ok(()),
            RegionAnswer::Begun { parts } => parts,
            other => return Err(self.outcome(RegionError::unexpected(&other))),
        };
        let missing = parts
            .iter()
            .cloned()
            .enumerate()
            .filter(|(_, part)| arrived.binary_search(&part.number.into()).is_err());
        let sending = stream::iter(missing.collect::<Vec<_>>()).map(|(place, part)| async move {
            let payload = self.payload(replica, version, place, part.blob.size_bytes)?;
            let to = self.to(authority).await?;
            let key = replica.key.clone();
            self.deliver(
                RegionRequest::PutPart { to, key, version: version.id, part },
                Some(payload),
            )
            .await
        });
        sending.buffer_unordered(PARTS_AT_ONCE).try_collect::<()>().await?;
        self.deliver(
            RegionRequest::Complete { to: self.to(authority).await?, replica: replica.clone() },
            None,
        )
        .await
    }

    fn payload(
        &self,
        replica: &Replica,
        version: &Version,
        place: usize,
        size_bytes: u64,
    ) -> Result<Payload, TransferOutcome> {
        let stream = self.reader.replica_blob(self.bucket, &replica.key, version, place);
        let stream =
            stream.map_err(|error| TransferOutcome::Refused(error.message().to_owned()))?;
        let sent_bytes = self.sent_bytes.clone();
        let counted = paced(stream, Arc::clone(&self.limit)).inspect_ok(move |chunk| {
            sent_bytes.inc_by(chunk.len() as u64);
        });
        Ok(Payload { size_bytes, stream: Box::pin(counted) })
    }

    /// Requests a restore of an archived version. Its row counts as failed meanwhile, and is retried automatically.
    async fn restore(&self, row: &Unsent) -> Result<(), CatalogError> {
        let catalog = self.proposer.catalog();
        let Some(bucket) = queries::bucket_by_id(catalog, Consistency::Stale, self.bucket).await?
        else {
            return Ok(());
        };
        let target = Target {
            bucket: bucket.id,
            bucket_generation: bucket.generation,
            key: row.key.clone(),
        };
        let (days, speed) = (RESTORED_DAYS, RestoreSpeed::Bulk);
        let request = RequestRestore {
            target,
            version: row.version,
            days,
            speed,
            renews: false,
            replaces: None,
        };
        let shard = shard_of(bucket.id, &row.key, catalog.cluster().shards);
        self.proposer.commit(shard, Operation::RequestRestore(request)).await.map(drop)
    }

    async fn deliver(
        &self,
        request: RegionRequest,
        payload: Option<Payload>,
    ) -> Result<(), TransferOutcome> {
        match self.ask(request, payload).await? {
            RegionAnswer::Done => Ok(()),
            other => Err(self.outcome(RegionError::unexpected(&other))),
        }
    }

    async fn ask(
        &self,
        request: RegionRequest,
        payload: Option<Payload>,
    ) -> Result<RegionAnswer, TransferOutcome> {
        self.region.ask(request, payload).await.map_err(|error| self.outcome(error))
    }

    /// Classifies a failure as specific to the version, as affecting the whole bucket, or as transient.
    fn outcome(&self, error: RegionError) -> TransferOutcome {
        let kind = match &error {
            RegionError::Refused { code, .. } => match code.as_str() {
                "AccessDenied" | "BadDigest" | "InvalidArgument" => TransferOutcome::Refused,
                "InvalidBucketState" | "InvalidRequest" | "NoSuchBucket" | "SlowDown" => {
                    TransferOutcome::Blocked
                }
                "QuotaExceeded" => TransferOutcome::Full,
                _ => TransferOutcome::Failed,
            },
            RegionError::Unreadable(error) => match error.class() {
                Class::Archived | Class::Corrupt | Class::Missing => TransferOutcome::Refused,
                Class::Conflict
                | Class::Operator
                | Class::Request
                | Class::Transient
                | Class::Unknown => TransferOutcome::Failed,
            },
            RegionError::OlderRelease => TransferOutcome::Blocked,
            RegionError::Unreachable(_) | RegionError::Garbled(_) => TransferOutcome::Failed,
        };
        kind(format!("{} {error}", self.remote))
    }

    /// The destination's key ID for a version that a named key encrypts: the one in the rule, or else the same ID.
    async fn key_id(
        &self,
        key: &ObjectKey,
        entry: &VersionEntry,
    ) -> Result<Option<String>, CatalogError> {
        let VersionEntry::Object(Version { attributes, .. }) = entry else { return Ok(None) };
        let Some(Encryption::Named { id, number, .. }) = &attributes.guards.encryption else {
            return Ok(None);
        };
        let extras =
            queries::bucket_extras(self.proposer.catalog(), Consistency::Linearizable, self.bucket)
                .await?;
        let rules = extras.replication.rules.into_iter();
        let rules = rules
            .filter(|rule| rule.link() == self.order.link && rule.selects(key, &attributes.tags));
        let named =
            rules.max_by_key(|rule| (rule.is_enabled, rule.priority)).map(|rule| rule.key_id);

        // A migrated object keeps the id of its former store's key, but the cluster's key encrypts it.
        let is_of_store = *number == 0 && !["", OF_RING].contains(&named_key::name_of(id));
        let own = (!is_of_store).then(|| id.clone());
        Ok(named.filter(|id| !id.is_empty()).or(own))
    }

    async fn replica(
        &self,
        parcel: &BacklogItem,
        entry: VersionEntry,
    ) -> Result<Replica, CatalogError> {
        let BacklogItem { lane, row } = parcel;
        let number =
            number::of(&self.proposer, (self.bucket, self.order.link), parcel, &entry).await?;

        Ok(Replica {
            key_id: self.key_id(&row.key, &entry).await?,
            key: row.key.clone(),
            entry: region::portable(entry),
            number,
            storage_class: row.storage_class.clone(),
            is_new: *lane == Lane::New,
            source: self.source,
            revival: row.revival,
            has_lock_history: row.has_lock_history,
            erased_in: row.erased_in.clone(),
        })
    }
}
