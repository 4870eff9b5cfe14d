//! `vaultaire tier move`: queues the moves of the objects that an operator selects. Each queued move is a numbered
//! *transition* row. The shard leaders copy the data (`mover`), whether or not the caller waits.

mod arrival;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use tokio::sync::mpsc;
use vaultaire_cluster::catalog::commands::{Proposer, rejected};
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::imported::{ImportedKey, ImportedPages};
use vaultaire_proto::catalog::{ListedObject, queries};
use vaultaire_proto::command::{MoveBlobs, SendToTier, Target, shard_of};
use vaultaire_proto::object::selector::VersionSelector;
use vaultaire_proto::object::{Blob, Body, Version, VersionEntry};
use vaultaire_proto::row::migration::SourceTotals;
use vaultaire_proto::row::{Bucket, CopyPolicy, Versioning};
use vaultaire_proto::{
    BackendId, Consistency, GroupId, ObjectKey, Operation, Rejection, Response, VersionId,
};
use vaultaire_runtime::grpc::handler::Effect;
use vaultaire_runtime::grpc::method::Answers;
use vaultaire_runtime::grpc::{names, streams};
use vaultaire_runtime::{admin, handlers};

use crate::buckets::object_pages::ObjectPages;
use crate::data::source_buckets;
use crate::tiers::TiersContext;

/// How many response messages are buffered for a slow caller.
const MESSAGES_MAX: usize = 4;

const FRESH: Consistency = Consistency::Linearizable;

/// How many moves are queued concurrently.
const IN_FLIGHT: usize = 64;

/// Attempts per object. One fails if the object or its bucket changes at the same time.
const ATTEMPTS_MAX: u32 = 5;

/// How often the objects that have not arrived are counted.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

handlers! {
    context: TiersContext;
    SendToTierRequest => stream, |request| {
        let subject = format!("{}/{} to {}", request.bucket, request.key, request.tier);
        Effect::on(&subject).unless(request.validate_only)
    };
}

/// Validates the request, and queues the moves in a separate task.
async fn stream(
    ctx: &Arc<TiersContext>,
    request: admin::SendToTierRequest,
) -> Result<Answers<admin::SendToTierResponse>, Error> {
    ctx.control.ensure_groups()?;
    ctx.backend_sync.catch_up(&ctx.proposer).await?;
    let tier = names::tier(&ctx.targets, &request.tier)?;
    let bucket = names::find_bucket_with_rows(&ctx.proposer, &request.bucket).await?;
    let copies = bucket.copies.unwrap_or_default();
    let fits = ctx.targets.choose_in_tier(&ctx.registry, &tier, &[], copies);
    fits.map_err(|unfit| Error::Unmet(unfit.to_string()))?;
    ensure_archive_allowed(&ctx.proposer, &bucket, &tier).await?;
    let transfer =
        TierTransfer { ctx: Arc::clone(ctx), bucket, tier, dry_run: request.validate_only };
    let selection = selection(&request)?;
    transfer.ensure_supported().await?;
    if let Selection::One(key, version) = &selection {
        // A missing object is an error of the call, not of the stream.
        transfer.version(key, *version).await?;
    }
    Ok(streams::start(&ctx.stop, MESSAGES_MAX, move |progress| async move {
        transfer.run(selection, request.wait, &progress).await
    }))
}

fn selection(request: &admin::SendToTierRequest) -> Result<Selection, Error> {
    let usage = |why: &str| Error::Usage(why.to_owned());
    if request.is_prefix {
        return match request.version_id.is_empty() {
            true => Ok(Selection::Many(request.key.clone())),
            false => Err(usage("a version id applies to a single object, not to a prefix")),
        };
    }
    let key =
        ObjectKey::parse(&request.key).map_err(|invalid| Error::Usage(invalid.to_string()))?;
    let version = match request.version_id.as_str() {
        "" => None,
        "null" => Some(VersionSelector::Null),
        text => {
            let id = VersionId::of_name(text).ok_or_else(|| usage("invalid version id"))?;
            Some(VersionSelector::Id(id))
        }
    };
    Ok(Selection::One(key, version))
}

/// Refuses to send objects to an archive if those of their bucket may not go there.
pub async fn ensure_archive_allowed(
    proposer: &Proposer,
    bucket: &Bucket,
    tier: &str,
) -> Result<(), Error> {
    let catalog = proposer.catalog();
    let is_archive = archives(proposer).await?.iter().any(|archive| archive == tier);
    if !is_archive || queries::bucket_extras(catalog, FRESH, bucket.id).await?.archive.is_some() {
        return Ok(());
    }
    Err(Error::Unmet(format!(
        "{tier} is an archive, whose objects must be restored before they can be read: allow it \
         for {0} with `vaultaire tier archive rules {0} --allow`",
        bucket.name
    )))
}

/// The names of all tiers that are archives.
pub async fn archives(proposer: &Proposer) -> Result<Vec<String>, Error> {
    let (_, tiers) = queries::tiers(proposer.catalog(), FRESH).await?;
    let archives = tiers.into_iter().filter(|tier| tier.archive_class().is_some());
    Ok(archives.map(|tier| tier.name).collect())
}

/// The object to send, or the prefix of many.
pub enum Selection {
    One(ObjectKey, Option<VersionSelector>),
    Many(String),
}

/// Sends objects of one bucket to one tier.
pub struct TierTransfer {
    pub ctx: Arc<TiersContext>,
    pub bucket: Bucket,
    pub tier: String,
    pub dry_run: bool,
}

/// The outcome of queuing one object's move.
pub enum SendOutcome {
    AlreadyThere,
    /// An earlier request queued the move as this transition, which may not have ended.
    AlreadySent(GroupId, u64),
    /// The move is queued in this shard, as the transition with this number.
    Moves(GroupId, u64),
    WouldMove,
    /// It was deleted meanwhile.
    Gone,
}

type ProgressSender = mpsc::Sender<Result<admin::SendToTierResponse, Error>>;

/// The progress of this request.
#[derive(Default)]
struct Tally {
    counts: admin::SendToTierResponse,
    /// The first and the last transition, by shard.
    ranges: BTreeMap<GroupId, (u64, u64)>,
    /// Whether the caller waits for the moves.
    waits: bool,
    /// The fingerprint of each selected version, collected only if the caller waits.
    selected: Vec<u64>,
}

impl TierTransfer {
    pub async fn ensure_supported(&self) -> Result<(), Error> {
        let any = MoveBlobs { transition: 0, blobs: Vec::new(), finished: false };
        self.ctx.control.ensure_supported(&Operation::MoveBlobs { moved: any, archive: None }).await
    }

    pub async fn run(
        self,
        selection: Selection,
        wait: bool,
        progress: &ProgressSender,
    ) -> Result<(), Error> {
        let mut tally = Tally { waits: wait && !self.dry_run, ..Tally::default() };
        let refusals = self.check_source().await?.refusals;
        match &selection {
            Selection::One(key, version) => {
                let version = self.version(key, *version).await?;
                let size_bytes = version.size_bytes;
                tally.select(key, &version);
                let sent = self.send(key.clone(), version).await?;
                tally.count(size_bytes, &sent);
            }
            Selection::Many(prefix) => self.walk(prefix.clone(), &mut tally, progress).await?,
        }
        if tally.waits {
            self.wait(&selection, &mut tally, progress).await?;
            let SourceTotals { refusals: now, refusal, .. } = self.check_source().await?;
            if now > refusals {
                return Err(Error::Unmet(format!(
                    "{} objects remain in the source bucket, such as {refusal}",
                    now - refusals
                )));
            }
        }
        tally.counts.done = true;
        let _ = progress.send(Ok(tally.counts)).await;
        Ok(())
    }

    /// Sends every object whose key has this prefix, a page at a time. During the migration of a
    /// versioned bucket, that includes the noncurrent versions that came from its source.
    async fn walk(
        &self,
        prefix: String,
        tally: &mut Tally,
        progress: &ProgressSender,
    ) -> Result<(), Error> {
        let catalog = self.ctx.proposer.catalog();
        let sends_imported =
            self.bucket.rules.adoption.is_some() && self.bucket.versioning != Versioning::Off;

        if sends_imported {
            let mut pages = ImportedPages::new(self.bucket.id, prefix.clone(), String::new());
            while let Some(keys) = pages.next(catalog).await? {
                let objects = keys.into_iter().flat_map(ImportedKey::into_objects).collect();
                self.send_page(objects, tally).await?;
                if progress.send(Ok(tally.counts)).await.is_err() {
                    return Ok(());
                }
            }
        }

        let mut pages = ObjectPages::new(self.bucket.id, prefix);
        while let Some(mut objects) = pages.next(catalog).await? {
            objects.retain(|object| !(sends_imported && object.version.id.is_imported()));
            self.send_page(objects, tally).await?;
            if progress.send(Ok(tally.counts)).await.is_err() {
                return Ok(());
            }
        }
        Ok(())
    }

    async fn send_page(&self, objects: Vec<ListedObject>, tally: &mut Tally) -> Result<(), Error> {
        objects.iter().for_each(|object| tally.select(&object.key, &object.version));

        // The futures are large, so only those in flight exist.
        let sends = stream::iter(objects).map(|object: ListedObject| async move {
            let size_bytes = object.version.size_bytes;
            Ok::<_, Error>((size_bytes, self.send(object.key, object.version).await?))
        });
        let mut sends = sends.buffer_unordered(IN_FLIGHT);
        while let Some((size_bytes, sent)) = sends.try_next().await? {
            tally.count(size_bytes, &sent);
        }
        Ok(())
    }

    pub async fn version(
        &self,
        key: &ObjectKey,
        version: Option<VersionSelector>,
    ) -> Result<Version, Error> {
        find_version(&self.ctx.proposer, &self.bucket, key, version).await
    }

    fn target(&self, key: &ObjectKey) -> Target {
        let Bucket { id: bucket, generation: bucket_generation, .. } = self.bucket;
        Target { bucket, bucket_generation, key: key.clone() }
    }

    /// Queues the move of one version, unless it is already in the tier.
    pub async fn send(&self, key: ObjectKey, mut version: Version) -> Result<SendOutcome, Error> {
        let shards = self.ctx.proposer.catalog().cluster().shards;
        let shard = shard_of(self.bucket.id, &key, shards);
        let mut target = self.target(&key);
        for _ in 0..ATTEMPTS_MAX {
            if self.is_in_tier(shard, &key, &version).await? {
                return Ok(match &version.tiered {
                    Some(tiered) => SendOutcome::AlreadySent(shard, tiered.transition),
                    None => SendOutcome::AlreadyThere,
                });
            }
            if self.dry_run {
                return Ok(SendOutcome::WouldMove);
            }
            let send = SendToTier {
                target: target.clone(),
                version: version.id,
                tier: self.tier.clone(),
                after: version.tiered.as_ref().map(|tiered| tiered.transition),
                risk_nano_usd: None,
            };
            match self
                .ctx
                .proposer
                .commit(shard, Operation::SendToTier { send, rule: None })
                .await?
            {
                Response::SentToTier { transition } => {
                    return Ok(SendOutcome::Moves(shard, transition));
                }
                Response::Rejected(Rejection::NoSuchVersion | Rejection::NoSuchBucket) => {
                    return Ok(SendOutcome::Gone);
                }
                Response::Rejected(Rejection::Superseded) => {
                    let again = self.version(&key, Some(selector(&version))).await;
                    match again {
                        Ok(found) if found.id == version.id => version = found,
                        Ok(_) | Err(Error::Rejected { .. }) => return Ok(SendOutcome::Gone),
                        Err(error) => return Err(error),
                    }
                }
                Response::Rejected(Rejection::StaleConfig | Rejection::ConfigAhead) => {
                    let catalog = self.ctx.proposer.catalog();
                    let row = queries::bucket_by_id(catalog, FRESH, self.bucket.id).await?;
                    let Some(row) = row else { return Ok(SendOutcome::Gone) };
                    target.bucket_generation = row.generation;
                    tokio::time::sleep(POLL_INTERVAL).await;
                }
                Response::Rejected(rejection) => return Err(rejected(key.as_str(), rejection)),
                _ => return Err(Error::UnexpectedAnswer { question: "send to tier" }),
            }
        }
        Err(Error::Unmet(format!("{key} keeps changing; try again later")))
    }

    /// Whether the version is in the tier already, or on its way there.
    async fn is_in_tier(
        &self,
        shard: GroupId,
        key: &ObjectKey,
        version: &Version,
    ) -> Result<bool, Error> {
        let copies = self.bucket.copies.unwrap_or_default();
        let held = backends_of(&version.body);
        match &version.tiered {
            Some(tiered) if tiered.tier != self.tier => Ok(false),
            // The data is not in the tier: either the move is still pending, or the tier was drained later.
            Some(tiered) if held.as_ref().is_some_and(|held| !self.holds(held, copies)) => {
                let catalog = self.ctx.proposer.catalog();
                let after = tiered.transition.saturating_sub(1);
                let found = queries::transitions(catalog, FRESH, shard, after, 1).await?;
                if found.rows.first().is_some_and(|(number, _)| *number == tiered.transition) {
                    return Ok(true);
                }
                // The move may have ended after the version was read.
                let (bucket, selector) = (self.bucket.id, Some(selector(version)));
                let now = queries::version(catalog, FRESH, bucket, key.clone(), selector).await?;
                let held =
                    now.and_then(VersionEntry::object).and_then(|now| backends_of(&now.body));
                Ok(held.is_some_and(|held| self.holds(&held, copies)))
            }
            Some(_) => Ok(true),
            None => Ok(held.is_some_and(|held| self.holds(&held, copies))),
        }
    }

    /// Whether every blob already has a valid placement in the tier. The parts of one object may be on different disks.
    fn holds(&self, blobs: &[Vec<BackendId>], copies: CopyPolicy) -> bool {
        let TiersContext { targets, registry, .. } = &*self.ctx;
        blobs.iter().all(|held| {
            let chosen = targets.choose_in_tier(registry, &self.tier, held, copies);
            chosen.is_ok_and(|chosen| held.iter().all(|id| chosen.contains(id)))
        })
    }

    /// Fails while the moves of a migrating bucket wait for an operator.
    async fn check_source(&self) -> Result<SourceTotals, Error> {
        if self.bucket.rules.adoption.is_none() {
            return Ok(SourceTotals::default());
        }
        match queries::source_totals(self.ctx.proposer.catalog(), FRESH, self.bucket.id).await? {
            totals @ SourceTotals { out_of_band_writes: 0, .. } => Ok(totals),
            SourceTotals { out_of_band_writes, .. } => Err(Error::Unmet(
                source_buckets::with_out_of_band_writes(&self.bucket, out_of_band_writes),
            )),
        }
    }
}

/// The selected version of an object, or the current one.
pub async fn find_version(
    proposer: &Proposer,
    bucket: &Bucket,
    key: &ObjectKey,
    version: Option<VersionSelector>,
) -> Result<Version, Error> {
    let catalog = proposer.catalog();
    let found = queries::version(catalog, FRESH, bucket.id, key.clone(), version).await?;
    let subject = format!("s3://{}/{key}", bucket.name);
    match found {
        Some(VersionEntry::Object(version)) => Ok(version),
        Some(VersionEntry::DeleteMarker(_)) => Err(rejected(&subject, Rejection::MethodNotAllowed)),
        None => Err(rejected(&subject, Rejection::NoSuchKey)),
    }
}

impl Tally {
    fn select(&mut self, key: &ObjectKey, version: &Version) {
        if self.waits {
            self.selected.push(arrival::fingerprint(key, version.id));
        }
    }

    fn count(&mut self, size_bytes: u64, sent: &SendOutcome) {
        let counts = &mut self.counts;
        match sent {
            SendOutcome::AlreadyThere | SendOutcome::AlreadySent(..) => counts.there_objects += 1,
            SendOutcome::Gone => {}
            SendOutcome::Moves(..) | SendOutcome::WouldMove => {
                counts.objects += 1;
                counts.size_bytes = counts.size_bytes.saturating_add(size_bytes);
            }
        }
        if let SendOutcome::Moves(shard, number) | SendOutcome::AlreadySent(shard, number) = sent {
            self.include(*shard, *number);
        }
    }

    /// Extends a shard's range to a transition, and returns whether that changed the range.
    fn include(&mut self, shard: GroupId, number: u64) -> bool {
        let former = self.ranges.get(&shard).copied();
        let (first, last) = former.unwrap_or((number, number));
        let range = (first.min(number), last.max(number));

        self.ranges.insert(shard, range);
        former != Some(range)
    }
}

pub fn selector(version: &Version) -> VersionSelector {
    if version.null { VersionSelector::Null } else { VersionSelector::Id(version.id) }
}

/// The backends that have each blob of a version, every combination once. `None` if its parts are
/// in rows of their own.
fn backends_of(body: &Body) -> Option<Vec<Vec<BackendId>>> {
    let backends = |blob: &Blob| {
        let mut held: Vec<_> = blob.copies.iter().map(|copy| copy.backend).collect();
        held.sort();
        held
    };
    let mut blobs: Vec<_> = match body {
        Body::Whole(blob) => vec![backends(blob)],
        Body::Parts(parts) => parts.iter().map(|part| backends(&part.blob)).collect(),
        Body::Manifest { .. } | Body::Original { .. } => return None,
    };
    blobs.sort();
    blobs.dedup();
    Some(blobs)
}

#[cfg(test)]
mod tests {
    use vaultaire_proto::id::form::BlobForm;
    use vaultaire_proto::object::{Location, Part};
    use vaultaire_proto::{BlobKey, EpochId, NodeId};

    use super::*;

    #[test]
    fn each_part_has_backends_of_its_own() {
        let part = |number, backends: [u32; 2]| {
            let key = BlobKey {
                generation: 1,
                shard: GroupId(1),
                node: NodeId(1),
                epoch: EpochId(1),
                seq: 1,
                form: BlobForm::Single,
            };
            let copies = backends.map(|id| Location { backend: BackendId(id), key }).to_vec();
            let blob = Blob { size_bytes: 1, copies, ..Blob::default() };
            Part { number, md5: [0; 16], checksum: None, blob }
        };
        let parts = vec![part(1, [5, 4]), part(2, [6, 5]), part(3, [4, 5])];
        let pair = |first, second| vec![BackendId(first), BackendId(second)];
        assert_eq!(backends_of(&Body::Parts(parts)), Some(vec![pair(4, 5), pair(5, 6)]));
    }
}
