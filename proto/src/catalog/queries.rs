//! Typed queries to the catalog: one function for each, which returns the matching answer.

use std::collections::{BTreeMap, BTreeSet};

use crate::catalog::{
    Answer, Catalog, CatalogError, Consistency, ListObjects, ListPage, ListUploads, ListVersions,
    ListedObject, ListedUpload, ListedVersion, Query, ScanPosition,
};
use crate::id::form::{BlobForm, Extent, MEMBERS_MAX};
use crate::id::{
    BackendId, BlobKey, BucketId, EpochId, GroupId, LinkId, NodeId, RequestId, UploadId, UserId,
    VersionId,
};
use crate::level::{REGIONS_LEVEL, ROLES_LEVEL};
use crate::name::{BucketName, ObjectKey};
use crate::object::parts::{PartRange, PartSelection};
use crate::object::selector::VersionSelector;
use crate::object::{Blob, Location, VersionEntry};
use crate::row::audit::AuditRecord;
use crate::row::completed_call::CompletedCall;
use crate::row::events::{Outbox, PendingEvent, Webhook};
use crate::row::identity::{ChangeRecord, Entity, SsoAccount, SsoBinding};
use crate::row::inventory::Inventory;
use crate::row::link::{Lane, Links, Taken, Unsent, UnsentPlace};
use crate::row::migration::{OutOfBandWrite, PendingWriteBack, SourceTotals, WritePermit};
use crate::row::move_source::{MoveSource, Successor};
use crate::row::named_key::NamedKey;
use crate::row::replication::{RecoveryPointNote, Remote};
use crate::row::role::Role;
use crate::row::rules::{UserGroup, UserRules};
use crate::row::share::Share;
use crate::row::stored_operation::StoredOperation;
use crate::row::switchover::Switchover;
use crate::row::tombstone::Tombstone;
use crate::row::{
    AccessKey, BackendRow, BlobRow, Bucket, BucketExtras, ClusterStatus, Epoch, Garbage, NodeRow,
    RestoreRow, RingKey, ShardBackend, ShardBucket, ShardTiering, Tier, Tiering, Transition,
    TransitionTotals, Upload, UploadPart, User,
};
use crate::site::change::SiteQuery;
use crate::site::membership::SiteView;
use crate::time::TimeMs;

pub const PAGE: usize = 1000;

/// Limits the pages that a search for a user's name reads.
const USER_PAGES_MAX: usize = 1000;

/// Declares a function for each query: the expected variant of the answer, and what is in it. The
/// fields of a variant come as a tuple.
macro_rules! typed_queries {
    ($(
        $(#[$doc:meta])* $name:ident($($arg:ident: $type:ty),*)
            -> $variant:ident $(($answer:ty))? $({ $($field:ident: $part:ty),* })? = $query:expr;
    )*) => { $(
        $(#[$doc])*
        pub async fn $name(
            catalog: &dyn Catalog,
            consistency: Consistency,
            $($arg: $type),*
        ) -> Result<$($answer)? $(($($part),*))?, CatalogError> {
            match catalog.query($query, consistency).await? {
                $(Answer::$variant(answer) => Ok::<$answer, _>(answer),)?
                $(Answer::$variant { $($field),* } => Ok(($($field),*)),)?
                _ => Err(CatalogError::WrongAnswer { query: stringify!($name) }),
            }
        }
    )* };
}

typed_queries! {
    bucket(name: BucketName) -> Bucket(Option<Bucket>) = Query::Bucket(name);
    /// Finds a bucket by id, even if it is deleted.
    bucket_by_id(id: BucketId) -> Bucket(Option<Bucket>) = Query::BucketById(id);
    /// The settings of a bucket that are stored separately from its main row.
    bucket_extras(id: BucketId) -> BucketExtras(BucketExtras) = Query::BucketExtras(id);
    imported_from(source: String) -> BucketExtras(BucketExtras) = Query::ImportedFrom { source };
    /// A page of a bucket's current objects.
    list(list: ListObjects) -> List(ListPage<ListedObject>) = Query::List(list);
    /// A page of a bucket's versions, as S3 lists them.
    list_versions(list: ListVersions) -> ListVersions(ListPage<ListedVersion>)
        = Query::ListVersions(list);
    /// A page of a bucket's unfinished uploads.
    list_uploads(list: ListUploads) -> ListUploads(ListPage<ListedUpload>)
        = Query::ListUploads(list);
    /// A page of buckets by name.
    buckets(after: Option<BucketName>, prefix: String, limit: usize) -> Buckets(Vec<Bucket>)
        = Query::Buckets { owner: None, after, prefix, limit };
    /// The same for the buckets of one user, or else of all.
    buckets_of(owner: Option<UserId>, after: Option<BucketName>, prefix: String, limit: usize)
        -> Buckets(Vec<Bucket>) = Query::Buckets { owner, after, prefix, limit };
    /// Buckets whose configuration may not have reached every shard.
    unsettled_buckets() -> Buckets(Vec<Bucket>) = Query::UnsettledBuckets { limit: PAGE };
    shard_bucket(shard: GroupId, bucket: BucketId) -> ShardBucket(Option<ShardBucket>)
        = Query::ShardBucket { shard, bucket };
    shard_backends(shard: GroupId) -> ShardBackends(Vec<(BackendId, ShardBackend)>)
        = Query::ShardBackends { shard };
    /// The live blob that a location is a copy of.
    blob_of(shard: GroupId, copy: Location) -> BlobOf(Option<Blob>) = Query::BlobOf { shard, copy };
    successors(shard: GroupId, garbage: Vec<Location>)
        -> Successors { is_tracked: bool, rows: Vec<Successor> } = Query::Successors { shard, garbage };
    sources_of(shard: GroupId, copy: Location) -> MoveSources(Vec<MoveSource>)
        = Query::SourcesOf { shard, copy };
    access_key(access_key: String) -> AccessKey(Option<AccessKey>) = Query::AccessKey(access_key);
    access_keys(user: Option<UserId>, after: Option<String>, limit: usize) -> AccessKeys(Vec<AccessKey>)
        = Query::AccessKeys { user, after, limit };
    user(id: UserId) -> User(Option<User>) = Query::User(id);
    /// A page of users by id.
    users(after: Option<UserId>, limit: usize) -> Users(Vec<User>) = Query::Users { after, limit };
    /// The rules of a user, and the groups that it is in.
    user_rules(user: UserId) -> UserRules { row: UserRules, groups: Vec<UserGroup> }
        = Query::UserRules(user);
    stored_key(access_key: String) -> AccessKey(Option<AccessKey>) = Query::StoredKey(access_key);
    deleted_user(name: String) -> User(Option<User>) = Query::DeletedUser(name);
    completed_call(call: RequestId) -> CompletedCall(Option<CompletedCall>)
        = Query::CompletedCall(call);
    revision(entity: Entity) -> Revision(u64) = Query::Revision(entity);
    change_records(after: Option<Entity>, limit: usize) -> ChangeRecords(Vec<ChangeRecord>)
        = Query::ChangeRecords { after, limit };
    sso_bindings(after: Option<SsoAccount>, limit: usize) -> SsoBindings(Vec<SsoBinding>)
        = Query::SsoBindings { after, limit };
    sites(query: SiteQuery) -> Sites(SiteView) = Query::Sites(query);
    user_groups() -> UserGroups(Vec<UserGroup>) = Query::UserGroups;
    /// The keys that objects are encrypted with, and the newest one that was exported, or 0.
    key_ring() -> KeyRing { keys: Vec<RingKey>, exported: u32 } = Query::KeyRing;
    /// The text of the price book, and the tiers.
    tiers() -> Tiers { price_book: String, tiers: Vec<Tier> } = Query::Tiers;
    backends() -> Backends(Vec<BackendRow>) = Query::Backends;
    /// The state of the whole cluster, such as paused deletions.
    cluster_status() -> ClusterStatus(ClusterStatus) = Query::ClusterStatus;
    /// The current version of a key, or the selected one, with all its parts.
    version(bucket: BucketId, key: ObjectKey, version: Option<VersionSelector>)
        -> Version(Option<VersionEntry>) = Query::Version { bucket, key, version, manifest: true };
    /// The same without the parts of a large multipart object.
    version_without_parts(bucket: BucketId, key: ObjectKey, version: Option<VersionSelector>)
        -> Version(Option<VersionEntry>) = Query::Version { bucket, key, version, manifest: false };
    selected_parts(bucket: BucketId, key: ObjectKey, version: VersionId, selection: PartSelection)
        -> SelectedParts(Option<PartRange>) = Query::SelectedParts { bucket, key, version, selection };
    upload(bucket: BucketId, key: ObjectKey, upload: UploadId) -> Upload(Option<Upload>)
        = Query::Upload { bucket, key, upload };
    /// An open upload, with its parts after a number.
    parts(bucket: BucketId, key: ObjectKey, upload: UploadId, after: u16, limit: usize)
        -> Parts(Option<(Upload, Vec<UploadPart>)>)
        = Query::Parts { bucket, key, upload, after, limit };
    nodes() -> Nodes(Vec<NodeRow>) = Query::Nodes;
    epochs(shard: GroupId) -> Epochs(Vec<Epoch>) = Query::Epochs { shard };
    /// Garbage of a backend that is due at the time `until`.
    garbage(shard: GroupId, backend: BackendId, until: TimeMs, limit: usize) -> Garbage(Vec<Garbage>)
        = Query::Garbage { shard, backend, until, limit };
    garbage_after(shard: GroupId, after: Garbage, until: TimeMs, limit: usize) -> Garbage(Vec<Garbage>)
        = Query::GarbageAfter { shard, after, until, limit };
    damaged_copies(shard: GroupId, from: Location, limit: usize) -> Locations(Vec<Location>)
        = Query::DamagedCopies { shard, from, limit };
    /// A page of blob rows in key order.
    blobs(shard: GroupId, after: Option<Location>, limit: usize) -> Blobs(Vec<(Location, BlobRow)>)
        = Query::Blobs { shard, after, limit };
    /// A page of versions in key order.
    versions(shard: GroupId, after: Option<ScanPosition>, limit: usize)
        -> Versions(Vec<(ScanPosition, VersionEntry)>) = Query::Versions { shard, after, limit };
    /// The tiering of every bucket that has one.
    tierings() -> Tierings(Vec<(BucketId, Tiering)>) = Query::Tierings;
    /// A page of restores from archives that are under way, oldest first.
    restores(shard: GroupId, after: u64, limit: usize) -> Restores(Vec<RestoreRow>)
        = Query::Restores { shard, after, limit };
    /// Restored copies that have expired.
    expired_restores(shard: GroupId, now: TimeMs, limit: usize) -> Restores(Vec<RestoreRow>)
        = Query::ExpiredRestores { shard, now, limit };
    /// Every webhook.
    webhooks() -> Webhooks(Vec<Webhook>) = Query::Webhooks;
    /// The number of queued event notifications in a shard, by webhook.
    outboxes(shard: GroupId) -> Outboxes(Vec<(String, Outbox)>) = Query::Outboxes { shard };
    /// The oldest queued event notifications for a webhook in a shard, by number.
    pending_events(shard: GroupId, webhook: String, limit: usize)
        -> PendingEvents(Vec<(u64, PendingEvent)>)
        = Query::PendingEvents { shard, webhook, limit };
    remotes() -> Remotes(Vec<Remote>) = Query::Remotes;
    /// The latest progress report of each region that replicates to this cluster, by sender and shard.
    recovery_point_notes() -> RecoveryPointNotes(Vec<RecoveryPointNote>) = Query::RecoveryPointNotes;
    deleted_buckets() -> Buckets(Vec<Bucket>) = Query::DeletedBuckets;
    erased_elsewhere(shard: GroupId, bucket: BucketId) -> Count(u64) = Query::ErasedElsewhere { shard, bucket };
    switchovers() -> Switchovers(Vec<Switchover>) = Query::Switchovers;
    stored_operations() -> StoredOperations(Vec<StoredOperation>) = Query::StoredOperations;
    /// All roles, or the one of a name.
    roles(name: Option<String>) -> Roles(Vec<Role>) = Query::Roles { name };
    /// The inventories of one bucket, or all.
    inventories(bucket: Option<BucketId>) -> Inventories(Vec<Inventory>) = Query::Inventories { bucket };
    shares(user: UserId, id: Option<String>) -> Shares(Vec<Share>) = Query::Shares { user, id };
    audit_records(group: GroupId, before: u64, user: Option<UserId>, text: String, limit: usize)
        -> AuditRecords(Vec<AuditRecord>) = Query::AuditRecords { group, before, user, text, limit };
    /// The sessions of a user that expire last.
    sessions(user: UserId, limit: usize) -> AccessKeys(Vec<AccessKey>) = Query::Sessions { user, limit };
    /// All named encryption keys, including deleted ones, or the key that currently has this name.
    named_keys(name: Option<String>) -> NamedKeys(Vec<NamedKey>) = Query::NamedKeys { name };
    /// A shard's replication links of one bucket, or of all buckets.
    links(shard: GroupId, bucket: Option<BucketId>) -> Links(Links) = Query::Links { shard, bucket };
    /// A page of one queue of a replication link, from a number on.
    unsent(shard: GroupId, link: (BucketId, LinkId), lane: Lane, from: u64, limit: usize)
        -> Unsent(Vec<Unsent>)
        = Query::Unsent { shard, bucket: link.0, link: link.1, lane, from, limit };
    places_of(bucket: BucketId, key: ObjectKey, version: VersionId) -> Places(Vec<UnsentPlace>)
        = Query::PlacesOf { bucket, key, version };
    /// The last queue row that a shard has received from each replication link of other regions.
    taken(shard: GroupId) -> Taken(Vec<Taken>) = Query::Taken { shard };
    /// The record of a replicated version that was removed.
    tombstone(shard: GroupId, bucket: BucketId, key: ObjectKey, version: VersionId)
        -> Tombstone(Option<Tombstone>) = Query::TombstoneOf { shard, bucket, key, version };
    /// A page of a shard's tombstones of a bucket.
    tombstones(shard: GroupId, bucket: BucketId, after: Option<(ObjectKey, VersionId)>, limit: usize)
        -> Tombstones(Vec<Tombstone>) = Query::Tombstones { shard, bucket, after, limit };
    /// A shard's copy of a bucket's tiering configuration, and how much of the budget its moves have used.
    shard_tiering(shard: GroupId, bucket: BucketId) -> ShardTiering(Option<ShardTiering>)
        = Query::ShardTiering { shard, bucket };
    shard_source_totals(shard: GroupId, bucket: BucketId) -> SourceTotals(SourceTotals)
        = Query::SourceTotals { shard, bucket };
    /// A page of a migrating bucket's pending write-backs, from a key on.
    pending_write_backs(shard: GroupId, bucket: BucketId, from: String, limit: usize) -> PendingWriteBacks(Vec<PendingWriteBack>)
        = Query::PendingWriteBacks { shard, bucket, from, limit };
    /// The pending write-backs whose stale source objects may be deleted at `until`.
    stale_objects(shard: GroupId, bucket: BucketId, until: TimeMs, limit: usize) -> PendingWriteBacks(Vec<PendingWriteBack>)
        = Query::StaleObjects { shard, bucket, until, limit };
    out_of_band_writes(shard: GroupId, bucket: BucketId, from: String, limit: usize) -> OutOfBandWrites(Vec<OutOfBandWrite>)
        = Query::OutOfBandWrites { shard, bucket, from, limit };
    write_permits(shard: GroupId, bucket: BucketId, limit: usize) -> WritePermits(Vec<WritePermit>)
        = Query::WritePermits { shard, bucket, limit };
}

/// Whether every node knows the commands and queries of replication. Until then nothing replicates.
pub async fn knows_regions(
    catalog: &dyn Catalog,
    consistency: Consistency,
) -> Result<bool, CatalogError> {
    Ok(cluster_status(catalog, consistency).await?.command_level >= REGIONS_LEVEL)
}

/// Whether every node knows the queries about roles and named keys. Until then there are none.
pub async fn knows_roles(catalog: &dyn Catalog) -> Result<bool, CatalogError> {
    knows(catalog, ROLES_LEVEL).await
}

/// Whether every node supports the queries of a command level.
pub async fn knows(catalog: &dyn Catalog, level: u32) -> Result<bool, CatalogError> {
    let knows = async |consistency| {
        cluster_status(catalog, consistency).await.map(|status| status.command_level >= level)
    };
    Ok(knows(Consistency::Stale).await? || knows(Consistency::Linearizable).await?)
}

/// The row of one copy.
pub async fn blob_row(
    catalog: &dyn Catalog,
    consistency: Consistency,
    copy: Location,
) -> Result<Option<BlobRow>, CatalogError> {
    let page = blobs(catalog, consistency, copy.key.shard, Some(predecessor(copy)), 1).await?;
    let found = page.into_iter().find(|(found, _)| *found == copy);
    Ok(found.map(|(_, row)| row))
}

/// The rows of the live blobs in a pack.
pub async fn pack_members(
    catalog: &dyn Catalog,
    consistency: Consistency,
    pack: Location,
) -> Result<Vec<(Location, BlobRow)>, CatalogError> {
    let mut page = blobs(catalog, consistency, pack.key.shard, Some(pack), MEMBERS_MAX).await?;
    page.retain(|(found, _)| found.stored() == pack);
    Ok(page)
}

/// The greatest location below another one. Write epoch IDs come from log indexes, which begin at one, and no blob in
/// a pack has the offset zero.
pub fn predecessor(location: Location) -> Location {
    let last_at = |offset| BlobForm::Member(Extent { offset, size_bytes: u32::MAX });
    let (key, form) = (location.key, last_at(u32::MAX));
    let key = match (key.form, key.seq.checked_sub(1)) {
        (BlobForm::Member(extent), _) => {
            BlobKey { form: last_at(extent.offset.saturating_sub(1)), ..key }
        }
        (BlobForm::Pack, _) => BlobKey { form: BlobForm::Single, ..key },
        (BlobForm::Single, Some(seq)) => BlobKey { seq, form, ..key },
        (BlobForm::Single, None) => {
            BlobKey { epoch: EpochId(key.epoch.0.saturating_sub(1)), seq: u64::MAX, form, ..key }
        }
    };
    Location { key, ..location }
}

/// How many live blobs and bytes all shards together have on each backend.
pub async fn live_data(
    catalog: &dyn Catalog,
    consistency: Consistency,
) -> Result<BTreeMap<BackendId, (u64, u64)>, CatalogError> {
    let mut sums: BTreeMap<BackendId, (u64, u64)> = BTreeMap::new();
    for shard in (1..=catalog.cluster().shards).map(GroupId) {
        for (id, row) in shard_backends(catalog, consistency, shard).await? {
            let sum = sums.entry(id).or_default();
            sum.0 = sum.0.saturating_add(row.live_blobs);
            sum.1 = sum.1.saturating_add(row.live_bytes);
        }
    }
    Ok(sums)
}

/// How many live blobs and bytes all shards together have on one backend.
pub async fn live_data_of(
    catalog: &dyn Catalog,
    consistency: Consistency,
    backend: BackendId,
) -> Result<(u64, u64), CatalogError> {
    Ok(live_data(catalog, consistency).await?.get(&backend).copied().unwrap_or_default())
}

/// The totals of a migrating bucket, summed over all shards.
pub async fn source_totals(
    catalog: &dyn Catalog,
    consistency: Consistency,
    bucket: BucketId,
) -> Result<SourceTotals, CatalogError> {
    let mut all = SourceTotals::default();
    for shard in (1..=catalog.cluster().shards).map(GroupId) {
        let one = shard_source_totals(catalog, consistency, shard, bucket).await?;
        all = SourceTotals {
            originals: all.originals + one.originals,
            original_bytes: all.original_bytes.saturating_add(one.original_bytes),
            pending_write_backs: all.pending_write_backs + one.pending_write_backs,
            stale_objects: all.stale_objects + one.stale_objects,
            out_of_band_writes: all.out_of_band_writes + one.out_of_band_writes,
            refusals: all.refusals + one.refusals,
            refusal: all.refusal.max(one.refusal),
            versions: all.versions + one.versions,
            delete_markers: all.delete_markers + one.delete_markers,
            first_change: all.first_change.into_iter().chain(one.first_change).min(),
            cutover: all.cutover.max(one.cutover),
        };
    }
    Ok(all)
}

/// Moves between tiers that a shard has still to make.
#[derive(Clone, Debug)]
pub struct Transitions {
    /// The sum over all of them, not only over `rows`.
    pub underway: TransitionTotals,
    pub rows: Vec<(u64, Transition)>,
}

/// A page of moves between tiers, oldest first.
pub async fn transitions(
    catalog: &dyn Catalog,
    consistency: Consistency,
    shard: GroupId,
    after: u64,
    limit: usize,
) -> Result<Transitions, CatalogError> {
    let query = Query::Transitions { shard, after, limit };
    let Answer::Transitions { underway, rows } = catalog.query(query, consistency).await? else {
        return Err(CatalogError::WrongAnswer { query: "transitions" });
    };
    Ok(Transitions { underway, rows })
}

/// A write epoch, and which of the requested blobs must be kept, from one snapshot.
#[derive(Clone, Debug)]
pub struct SweepView {
    pub epoch: Option<Epoch>,
    /// A set, so that what is deleted never depends on a sort order.
    pub kept: BTreeSet<BlobKey>,
    /// Whether some of the kept blobs are garbage that is not collected yet.
    pub garbage: bool,
}

/// Returns the blobs that the sweep of a closed write epoch must keep. The read is always linearizable, since it
/// decides what is deleted.
pub async fn sweep_view(
    catalog: &dyn Catalog,
    shard: GroupId,
    backend: BackendId,
    epoch: (u32, NodeId, EpochId),
    blobs: Vec<BlobKey>,
) -> Result<SweepView, CatalogError> {
    let query = Query::SweepView { shard, backend, epoch, blobs };
    let answer = catalog.query(query, Consistency::Linearizable).await?;
    let Answer::SweepView { epoch, kept, garbage } = answer else {
        return Err(CatalogError::WrongAnswer { query: "sweep_view" });
    };
    Ok(SweepView { epoch, kept: kept.into_iter().collect(), garbage })
}

/// Finds a user by name, by reading all users.
pub async fn user_by_name(catalog: &dyn Catalog, name: &str) -> Result<Option<User>, CatalogError> {
    let mut after = None;
    for _ in 0..USER_PAGES_MAX {
        let page = users(catalog, Consistency::Linearizable, after, PAGE).await?;
        let Some(last) = page.last().map(|user| user.id) else { return Ok(None) };
        if let Some(found) = page.into_iter().find(|user| user.name == name) {
            return Ok(Some(found));
        }
        after = Some(last);
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_lies_between_a_location_and_the_one_before() {
        let key = |epoch, seq| BlobKey {
            generation: 1,
            shard: GroupId(1),
            node: NodeId(1),
            epoch: EpochId(epoch),
            seq,
            form: BlobForm::Single,
        };
        let at = |epoch, seq| Location { backend: BackendId(1), key: key(epoch, seq) };
        let member = |offset, size_bytes| BlobForm::Member(Extent { offset, size_bytes });
        let forms = [
            BlobForm::Single,
            BlobForm::Pack,
            member(28, 0),
            member(30, 9),
            member(u32::MAX, u32::MAX),
        ];
        let ordered =
            [at(4, u64::MAX), at(5, 0), at(5, 1)].map(|one| forms.map(|form| one.with_form(form)));
        for pair in ordered.as_flattened().windows(2) {
            assert!((pair[0]..pair[1]).contains(&predecessor(pair[1])), "{pair:?}");
        }
    }
}
