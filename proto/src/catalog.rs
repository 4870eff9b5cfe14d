//! The interface to the catalog, the cluster's replicated metadata: the trait `Catalog`, and its queries and answers.
//! Callers query the catalog or commit a command, and do not depend on Raft.

pub mod queries;
pub mod imported;

use std::time::Duration;

use async_trait::async_trait;

use crate::command::Command;
use crate::id::{
    BackendId, BlobKey, BucketId, EpochId, GroupId, LinkId, NodeId, RequestId, UploadId, UserId,
    VersionId,
};
use crate::name::{BucketName, ObjectKey};
use crate::object::parts::{PartRange, PartSelection};
use crate::object::selector::VersionSelector;
use crate::object::{Blob, Location, Version, VersionEntry};
use crate::response::Response;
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
    AccessKey, BackendRow, BlobRow, Bucket, BucketExtras, ClusterRow, ClusterStatus, Epoch,
    Garbage, NodeRow, RestoreRow, RingKey, ShardBackend, ShardBucket, ShardTiering, Tier, Tiering,
    Transition, TransitionTotals, Upload, UploadPart, User,
};
use crate::site::change::SiteQuery;
use crate::site::membership::SiteView;
use crate::time::TimeMs;

/// How long a request waits for the cluster to have a leader and answer. Most elections are over
/// before a client would retry.
pub const WAIT_MAX: Duration = Duration::from_secs(8);

/// The replicated state as a node sees it. Implementations retry when there is no leader or an
/// answer was lost; callers do not have to.
#[async_trait]
pub trait Catalog: Send + Sync + std::fmt::Debug {
    /// The cluster's identity and shard count, which never change while the process runs.
    fn cluster(&self) -> &ClusterRow;

    /// Whether every node is known to support this command level, and the formats that came with it.
    fn supports(&self, _level: u32) -> bool {
        false
    }

    /// Answers within `WAIT_MAX`. A `Linearizable` answer includes every write that was
    /// acknowledged before the call.
    async fn query(&self, query: Query, consistency: Consistency) -> Result<Answer, CatalogError>;

    /// Commits a command and returns the response of `apply`, within `wait`. The command takes
    /// effect once per request id.
    async fn commit_within(
        &self,
        command: Command,
        wait: Duration,
    ) -> Result<Response, CatalogError>;

    /// Like `commit_within`, for callers that have no deadline of their own.
    async fn commit(&self, command: Command) -> Result<Response, CatalogError> {
        self.commit_within(command, WAIT_MAX).await
    }
}

/// How fresh an answer must be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Consistency {
    Linearizable,
    /// The state that this node has applied so far. Never used for authorisation.
    Stale,
}

/// Why the catalog has no answer. A rejection is not an error: it is a `Response`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CatalogError {
    /// Nothing was changed.
    #[error("group {group} has no leader at the moment; try again in a second")]
    NoLeader { group: GroupId },
    /// The command may have taken effect, or still may. Repeat it with the same request id.
    #[error("the outcome of a command in group {group} is unknown")]
    OutcomeUnknown { group: GroupId },
    /// Nothing was changed.
    #[error("too many commands wait for group {group}; slow down")]
    Busy { group: GroupId },
    /// The node is stopping, or its storage failed.
    #[error("the node is shutting down")]
    Stopped,
    /// Nothing was changed.
    #[error(
        "not every node of the cluster is known to run a release that can apply this; check \
         `vaultaire info`, and start the newest release on all of them"
    )]
    Unsupported,
    #[error("the catalog answered {query} with something else; this is a bug, please report it")]
    WrongAnswer { query: &'static str },
}

/// A question to one group, or to all shards at once for lists.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Query {
    // Control group.
    /// The cluster's row, for gateways, which store no metadata.
    Cluster,
    /// The bucket that has this name now.
    Bucket(BucketName),
    /// A bucket, even if it was deleted.
    BucketById(BucketId),
    /// The settings of a bucket that are stored separately from its main row.
    BucketExtras(BucketId),
    /// The record of a migration from a bucket of this name, even if its bucket is deleted.
    ImportedFrom {
        source: String,
    },
    /// Buckets in the order of their names, of one owner or of all.
    Buckets {
        owner: Option<UserId>,
        after: Option<BucketName>,
        prefix: String,
        limit: usize,
    },
    /// Buckets whose configuration some shard may not have applied yet.
    UnsettledBuckets {
        limit: usize,
    },
    /// One access key, with its encrypted secret, unless it is inactive, revoked or of a disabled user.
    AccessKey(String),
    /// Access keys of one user or of all.
    AccessKeys {
        user: Option<UserId>,
        after: Option<String>,
        limit: usize,
    },
    /// The user that an access key belongs to.
    User(UserId),
    /// Users in the order of their ids.
    Users {
        after: Option<UserId>,
        limit: usize,
    },
    /// The policies of a user, its groups' included.
    UserRules(UserId),
    /// A long-term key in any state. Never used for authentication.
    StoredKey(String),
    /// The last deleted user that had this name.
    DeletedUser(String),
    /// The row may have expired. Nodes below `COMPLETED_CALLS_LEVEL` do not know this query.
    CompletedCall(RequestId),
    /// 0: the entity does not exist.
    Revision(Entity),
    /// When identities were changed or deleted.
    ChangeRecords {
        after: Option<Entity>,
        limit: usize,
    },
    /// The entries of site replication.
    Sites(SiteQuery),
    /// SSO accounts with their users.
    SsoBindings {
        after: Option<SsoAccount>,
        limit: usize,
    },
    /// Every group of users.
    UserGroups,
    /// The keys that objects are encrypted with.
    KeyRing,
    /// Every webhook.
    Webhooks,
    /// Every remote.
    Remotes,
    /// The latest progress report of each region that replicates to this cluster, by sender and shard.
    RecoveryPointNotes,
    /// The last switchover of the site, and those of buckets.
    Switchovers,
    StoredOperations,
    /// The deleted buckets that may still have versions to recover.
    DeletedBuckets,
    /// All roles, or the one of a name.
    Roles {
        name: Option<String>,
    },
    /// The inventories of one bucket, or all.
    Inventories {
        bucket: Option<BucketId>,
    },
    /// The share links of a user, or the one with an ID.
    Shares {
        user: UserId,
        id: Option<String>,
    },
    /// A group's audit records before a number that belong to this user and contain this text, newest first.
    AuditRecords {
        group: GroupId,
        before: u64,
        user: Option<UserId>,
        text: String,
        limit: usize,
    },
    /// The sessions of a user that expire last.
    Sessions {
        user: UserId,
        limit: usize,
    },
    /// All named encryption keys, including deleted ones, or the key that currently has this name.
    NamedKeys {
        name: Option<String>,
    },
    /// All backends, including removed ones.
    Backends,
    /// All nodes, including removed ones.
    Nodes,
    /// Cluster-wide state, such as the command level and paused deletions.
    ClusterStatus,
    /// The configuration of tiers, and the price book.
    Tiers,
    /// The tiering of every bucket.
    Tierings,

    // The shard that owns the key.
    /// The current version, or the selected one. `manifest` asks for all parts of a large multipart
    /// object.
    Version {
        bucket: BucketId,
        key: ObjectKey,
        version: Option<VersionSelector>,
        manifest: bool,
    },
    /// Some parts of a version. Nodes below `MANIFEST_INDEX_LEVEL` do not know this query.
    SelectedParts {
        bucket: BucketId,
        key: ObjectKey,
        version: VersionId,
        selection: PartSelection,
    },
    /// An open upload.
    Upload {
        bucket: BucketId,
        key: ObjectKey,
        upload: UploadId,
    },
    /// An open upload, with its parts after a number.
    Parts {
        bucket: BucketId,
        key: ObjectKey,
        upload: UploadId,
        after: u16,
        limit: usize,
    },

    // All shards, merged.
    /// Current objects.
    List(ListObjects),
    /// All versions and delete markers.
    ListVersions(ListVersions),
    /// Open uploads.
    ListUploads(ListUploads),

    // One shard, for workers and `verify`.
    /// Every write epoch that still has a row.
    Epochs {
        shard: GroupId,
    },
    /// One write epoch.
    Epoch {
        shard: GroupId,
        generation: u32,
        node: NodeId,
        epoch: EpochId,
    },
    /// Garbage of one backend that may be deleted at `until`.
    Garbage {
        shard: GroupId,
        backend: BackendId,
        until: TimeMs,
        limit: usize,
    },
    /// Like `Garbage`, after this row of the same backend. Only a shard's leader asks, so it needs no level.
    GarbageAfter {
        shard: GroupId,
        after: Garbage,
        until: TimeMs,
        limit: usize,
    },
    /// The copies that are recorded as damaged, in key order.
    DamagedCopies {
        shard: GroupId,
        from: Location,
        limit: usize,
    },
    /// The rows of blobs, in key order.
    Blobs {
        shard: GroupId,
        after: Option<Location>,
        limit: usize,
    },
    /// One write epoch, and which of these blobs have a live or garbage row, from one snapshot. The sweep that
    /// deletes the epoch's uncommitted blobs must keep these.
    SweepView {
        shard: GroupId,
        backend: BackendId,
        /// Generation, node and epoch.
        epoch: (u32, NodeId, EpochId),
        blobs: Vec<BlobKey>,
    },
    /// Head rows, then version rows, for `verify`.
    Versions {
        shard: GroupId,
        after: Option<ScanPosition>,
        limit: usize,
    },
    /// A bucket as the shard knows it.
    ShardBucket {
        shard: GroupId,
        bucket: BucketId,
    },
    /// Every backend as the shard knows it.
    ShardBackends {
        shard: GroupId,
    },
    /// A bucket's tiering as the shard knows it.
    ShardTiering {
        shard: GroupId,
        bucket: BucketId,
    },
    /// Transitions after a number, oldest first. 0 starts at the first.
    Transitions {
        shard: GroupId,
        after: u64,
        limit: usize,
    },
    /// The live blob that has this copy, with all its copies.
    BlobOf {
        shard: GroupId,
        copy: Location,
    },
    /// The live blobs that were moved away from these garbage copies.
    Successors {
        shard: GroupId,
        garbage: Vec<Location>,
    },
    /// The move sources (old copies that are not deleted yet) of the live blob that has this copy.
    SourcesOf {
        shard: GroupId,
        copy: Location,
    },
    /// Restores under way after a number, oldest first. 0 starts at the first.
    Restores {
        shard: GroupId,
        after: u64,
        limit: usize,
    },
    /// Restored copies that have expired.
    ExpiredRestores {
        shard: GroupId,
        now: TimeMs,
        limit: usize,
    },
    /// The number of queued event notifications, by webhook.
    Outboxes {
        shard: GroupId,
    },
    /// The oldest queued event notifications for a webhook.
    PendingEvents {
        shard: GroupId,
        webhook: String,
        limit: usize,
    },
    /// The replication links of one bucket, or of all buckets.
    Links {
        shard: GroupId,
        bucket: Option<BucketId>,
    },
    /// The changes in one queue of a replication link, from a number on.
    Unsent {
        shard: GroupId,
        bucket: BucketId,
        link: LinkId,
        lane: Lane,
        from: u64,
        limit: usize,
    },
    /// The positions of a version in the replication queues.
    PlacesOf {
        bucket: BucketId,
        key: ObjectKey,
        version: VersionId,
    },
    /// The last queue row that the shard has received from each replication link of other regions.
    Taken {
        shard: GroupId,
    },
    /// The record of a replicated version that was removed.
    TombstoneOf {
        shard: GroupId,
        bucket: BucketId,
        key: ObjectKey,
        version: VersionId,
    },
    /// A shard's tombstones of a bucket, after a key and a version.
    Tombstones {
        shard: GroupId,
        bucket: BucketId,
        after: Option<(ObjectKey, VersionId)>,
        limit: usize,
    },
    /// How many of a bucket's versions a client has deleted in another region.
    ErasedElsewhere {
        shard: GroupId,
        bucket: BucketId,
    },
    /// How much of a migrating bucket is at its source bucket.
    SourceTotals {
        shard: GroupId,
        bucket: BucketId,
    },
    /// The pending write-backs of a migrating bucket, from a key on.
    PendingWriteBacks {
        shard: GroupId,
        bucket: BucketId,
        from: String,
        limit: usize,
    },
    /// The pending write-backs whose stale source objects may be deleted at `until`.
    StaleObjects {
        shard: GroupId,
        bucket: BucketId,
        until: TimeMs,
        limit: usize,
    },
    /// The out-of-band writes of a migrating bucket, from a key on.
    OutOfBandWrites {
        shard: GroupId,
        bucket: BucketId,
        from: String,
        limit: usize,
    },
    /// The oldest permits for writes to an adopted bucket's source bucket.
    WritePermits {
        shard: GroupId,
        bucket: BucketId,
        limit: usize,
    },
}

/// Where a scan over all versions of a shard continues.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScanPosition {
    pub bucket: BucketId,
    pub key: ObjectKey,
    /// None: the scan is at the key's head row.
    pub version: Option<VersionId>,
}

/// ListObjects v1 and v2.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListObjects {
    pub bucket: BucketId,
    pub prefix: String,
    /// Empty: none.
    pub delimiter: String,
    /// Results are strictly after this key or rolled-up prefix.
    pub after: String,
    pub limit: usize,
}

/// ListObjectVersions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListVersions {
    pub bucket: BucketId,
    pub prefix: String,
    pub delimiter: String,
    pub key_marker: String,
    pub version_marker: Option<VersionSelector>,
    pub limit: usize,
}

/// ListMultipartUploads.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListUploads {
    pub bucket: BucketId,
    pub prefix: String,
    pub delimiter: String,
    pub key_marker: String,
    pub upload_marker: Option<UploadId>,
    pub limit: usize,
}

/// A page of a list: entries and rolled-up prefixes in key order, each at most once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListPage<T> {
    pub items: Vec<ListItem<T>>,
    pub truncated: bool,
}

/// One line of a list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ListItem<T> {
    Entry(T),
    Prefix(String),
}

/// A version as lists show it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedVersion {
    pub key: ObjectKey,
    pub entry: VersionEntry,
    pub latest: bool,
}

/// An object as ListObjects shows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedObject {
    pub key: ObjectKey,
    pub version: Version,
}

/// An upload as ListMultipartUploads shows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedUpload {
    pub key: ObjectKey,
    pub id: UploadId,
    pub upload: Upload,
}

/// The answer to a `Query`, one variant each where the type differs.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(
    clippy::large_enum_variant,
    reason = "most answers are versions; boxing would cost each an allocation"
)]
pub enum Answer {
    /// None: the group is not initialised yet.
    Cluster(Option<ClusterRow>),
    Bucket(Option<Bucket>),
    BucketExtras(BucketExtras),
    Buckets(Vec<Bucket>),
    AccessKey(Option<AccessKey>),
    AccessKeys(Vec<AccessKey>),
    User(Option<User>),
    Users(Vec<User>),
    CompletedCall(Option<CompletedCall>),
    UserRules {
        row: UserRules,
        /// The groups that the user belongs to.
        groups: Vec<UserGroup>,
    },
    UserGroups(Vec<UserGroup>),
    KeyRing {
        keys: Vec<RingKey>,
        /// The number of the newest key that has been exported. 0: none was.
        exported: u32,
    },
    Backends(Vec<BackendRow>),
    Nodes(Vec<NodeRow>),
    ClusterStatus(ClusterStatus),
    Version(Option<VersionEntry>),
    /// None: no such version.
    SelectedParts(Option<PartRange>),
    Upload(Option<Upload>),
    /// None: no such upload.
    Parts(Option<(Upload, Vec<UploadPart>)>),
    List(ListPage<ListedObject>),
    ListVersions(ListPage<ListedVersion>),
    ListUploads(ListPage<ListedUpload>),
    Epochs(Vec<Epoch>),
    Epoch(Option<Epoch>),
    Garbage(Vec<Garbage>),
    Blobs(Vec<(Location, BlobRow)>),
    SweepView {
        epoch: Option<Epoch>,
        kept: Vec<BlobKey>,
        /// Whether some of the kept blobs are garbage that is not deleted yet.
        garbage: bool,
    },
    Versions(Vec<(ScanPosition, VersionEntry)>),
    ShardBucket(Option<ShardBucket>),
    ShardBackends(Vec<(BackendId, ShardBackend)>),
    BlobOf(Option<Blob>),
    Successors {
        /// Whether the shard records the sources of moves.
        is_tracked: bool,
        rows: Vec<Successor>,
    },
    MoveSources(Vec<MoveSource>),
    Locations(Vec<Location>),
    Tiers {
        /// The text of the price book, or empty.
        price_book: String,
        /// Tiers that have a configuration.
        tiers: Vec<Tier>,
    },
    Tierings(Vec<(BucketId, Tiering)>),
    ShardTiering(Option<ShardTiering>),
    Transitions {
        underway: TransitionTotals,
        rows: Vec<(u64, Transition)>,
    },
    Restores(Vec<RestoreRow>),
    Webhooks(Vec<Webhook>),
    Outboxes(Vec<(String, Outbox)>),
    PendingEvents(Vec<(u64, PendingEvent)>),
    Remotes(Vec<Remote>),
    RecoveryPointNotes(Vec<RecoveryPointNote>),
    Switchovers(Vec<Switchover>),
    StoredOperations(Vec<StoredOperation>),
    Links(Links),
    Unsent(Vec<Unsent>),
    Places(Vec<UnsentPlace>),
    Taken(Vec<Taken>),
    Tombstone(Option<Tombstone>),
    Tombstones(Vec<Tombstone>),
    Revision(u64),
    Count(u64),
    ChangeRecords(Vec<ChangeRecord>),
    Sites(SiteView),
    SsoBindings(Vec<SsoBinding>),
    Roles(Vec<Role>),
    Inventories(Vec<Inventory>),
    Shares(Vec<Share>),
    AuditRecords(Vec<AuditRecord>),
    NamedKeys(Vec<NamedKey>),
    SourceTotals(SourceTotals),
    PendingWriteBacks(Vec<PendingWriteBack>),
    OutOfBandWrites(Vec<OutOfBandWrite>),
    WritePermits(Vec<WritePermit>),
}

/// Which groups answer a query.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum QueryScope {
    Group(GroupId, Query),
    /// Every shard, merged in key order.
    Objects(ListObjects),
    Versions(ListVersions),
    Uploads(ListUploads),
}

impl Query {
    /// Which groups answer this in a cluster of `shards` shards.
    pub fn scope(self, shards: u16) -> QueryScope {
        let group = match &self {
            Self::Cluster
            | Self::Bucket(_)
            | Self::BucketById(_)
            | Self::BucketExtras(_)
            | Self::ImportedFrom { .. }
            | Self::Buckets { .. }
            | Self::UnsettledBuckets { .. }
            | Self::AccessKey(_)
            | Self::AccessKeys { .. }
            | Self::User(_)
            | Self::Users { .. }
            | Self::UserRules(_)
            | Self::StoredKey(_)
            | Self::DeletedUser(_)
            | Self::CompletedCall(_)
            | Self::Revision(_)
            | Self::ChangeRecords { .. }
            | Self::Sites(_)
            | Self::SsoBindings { .. }
            | Self::UserGroups
            | Self::KeyRing
            | Self::Webhooks
            | Self::Remotes
            | Self::RecoveryPointNotes
            | Self::Switchovers
            | Self::StoredOperations
            | Self::DeletedBuckets
            | Self::Roles { .. }
            | Self::Inventories { .. }
            | Self::Shares { .. }
            | Self::Sessions { .. }
            | Self::NamedKeys { .. }
            | Self::Backends
            | Self::Nodes
            | Self::ClusterStatus
            | Self::Tiers
            | Self::Tierings => GroupId::CONTROL,
            Self::AuditRecords { group, .. } => *group,
            Self::Version { bucket, key, .. }
            | Self::SelectedParts { bucket, key, .. }
            | Self::Upload { bucket, key, .. }
            | Self::PlacesOf { bucket, key, .. }
            | Self::Parts { bucket, key, .. } => crate::command::shard_of(*bucket, key, shards),
            Self::Epochs { shard }
            | Self::Epoch { shard, .. }
            | Self::Garbage { shard, .. }
            | Self::GarbageAfter { shard, .. }
            | Self::DamagedCopies { shard, .. }
            | Self::Blobs { shard, .. }
            | Self::SweepView { shard, .. }
            | Self::Versions { shard, .. }
            | Self::ShardBucket { shard, .. }
            | Self::ShardBackends { shard }
            | Self::Transitions { shard, .. }
            | Self::ShardTiering { shard, .. }
            | Self::Restores { shard, .. }
            | Self::ExpiredRestores { shard, .. }
            | Self::Outboxes { shard }
            | Self::PendingEvents { shard, .. }
            | Self::Links { shard, .. }
            | Self::Unsent { shard, .. }
            | Self::Taken { shard }
            | Self::TombstoneOf { shard, .. }
            | Self::Tombstones { shard, .. }
            | Self::ErasedElsewhere { shard, .. }
            | Self::SourceTotals { shard, .. }
            | Self::PendingWriteBacks { shard, .. }
            | Self::StaleObjects { shard, .. }
            | Self::OutOfBandWrites { shard, .. }
            | Self::WritePermits { shard, .. }
            | Self::Successors { shard, .. }
            | Self::SourcesOf { shard, .. }
            | Self::BlobOf { shard, .. } => *shard,
            Self::List(list) => return QueryScope::Objects(list.clone()),
            Self::ListVersions(list) => return QueryScope::Versions(list.clone()),
            Self::ListUploads(list) => return QueryScope::Uploads(list.clone()),
        };
        QueryScope::Group(group, self)
    }
}
