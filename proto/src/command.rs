//! The commands in Raft log entries, which are the only way to change the catalog. The control group holds buckets,
//! users and backends, and the shards hold objects. The results of commands are in `response.rs`.

pub mod archives;
pub mod changes;
pub mod migration;
pub mod disks;
pub mod identity;
pub mod members;
pub mod packs;
pub mod placement;
pub mod profile;
pub mod replication;
pub mod retries;
pub mod tiers;

use crate::command::archives::{FinishRestore, RequestRestore};
use crate::command::changes::{BucketChange, SetGuard, UserRulesChange};
use crate::command::disks::{MoveCopy, PutDisk};
use crate::command::identity::ChangeIdentity;
use crate::command::members::MemberChange;
use crate::command::migration::{MigrationChange, OriginalChange, PermitChange};
use crate::command::packs::PackBlobs;
use crate::command::placement::SetPlacement;
use crate::command::replication::{
    BeginReplica, LinkChange, PutReplica, RemoveReplica, ReplicasSent,
};
use crate::command::retries::RetryScope;
use crate::command::tiers::{FailedMove, RelinkCopy};
use crate::etag::ETag;
use crate::id::{
    BackendId, BucketId, ClusterId, EpochId, GroupId, LinkId, NodeId, RequestId, UploadId, UserId,
    VersionId,
};
use crate::name::{BucketName, ObjectKey};
use crate::object::guards::{Acl, Guards};
use crate::object::selector::VersionSelector;
use crate::object::{Attributes, Blob, Checksum, ChecksumAlgorithm, ChecksumScope, Location};
use crate::row::audit::Attribution;
use crate::row::events::{Initiator, ShardEvents, Webhook};
use crate::row::history::History;
use crate::row::identity::Entity;
use crate::row::inventory::{Inventory, NightlyRun};
use crate::row::migration::Fingerprint;
use crate::row::named_key::NamedKey;
use crate::row::replication::{RecoveryPointNote, Remote, ShardReplication};
use crate::row::role::Role;
use crate::row::rules::BucketRules;
use crate::row::share::Share;
use crate::row::source_bucket::{AdoptionMode, SourceBucket};
use crate::row::stored_operation::StoredOperationChange;
use crate::row::switchover::SwitchoverChange;
use crate::row::watermark::Watermark;
use crate::row::{
    AccessKey, BackendState, CopyPolicy, CorsRule, PublicAccessBlock, Settings, Tier, Versioning,
};
use crate::site::change::SiteChange;
use crate::time::TimeMs;

/// The most commands in one log entry.
pub const COMMANDS_PER_ENTRY_MAX: usize = 512;

/// One Raft log entry: commands that are proposed together, each with its own outcome.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The leader's time. `apply` uses the later of this and the last stamp it saw.
    pub stamped_at: TimeMs,
    pub commands: Vec<Command>,
}

/// One request to one group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Command {
    pub group: GroupId,
    /// Stays the same whenever the command is proposed again (I6).
    pub request: RequestId,
    /// After this time the command changes nothing. Otherwise a DELETE that was delayed until its
    /// request id is forgotten could remove a newer PUT.
    pub not_after: TimeMs,
    pub operation: Operation,
}

/// Every kind of command, ordered by the Raft groups that accept it. The log has more kinds, since older releases
/// needed a separate kind for each new field: see `convert/twins.rs`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(
    clippy::large_enum_variant,
    reason = "most commands are puts; boxing would cost each an allocation"
)]
pub enum Operation {
    // Control group.
    /// The first command of every group.
    InitCluster(InitCluster),
    /// Reserves the name. Objects can be put once the shards know the bucket.
    CreateBucket(NewBucket),
    /// Changes a rule of a bucket. Access in progress is checked again.
    ChangeBucket {
        bucket: BucketId,
        change: BucketChange,
    },
    /// Begins a new round in which the quotas of a bucket and its owner are divided among the shards.
    BeginQuotaRound {
        bucket: BucketId,
    },
    /// Replaces a bucket's tags.
    SetBucketTags {
        bucket: BucketId,
        tags: Vec<(String, String)>,
    },
    /// Replaces a bucket's policy. Access in progress is checked again.
    SetPolicy {
        bucket: BucketId,
        policy: String,
    },
    /// Sets a bucket's public access block.
    SetPublicAccess {
        bucket: BucketId,
        block: PublicAccessBlock,
    },
    /// Replaces a bucket's CORS rules.
    SetCors {
        bucket: BucketId,
        rules: Vec<CorsRule>,
    },
    /// Enables or suspends versioning, which can never be off again.
    SetVersioning {
        bucket: BucketId,
        versioning: Versioning,
    },
    /// Sets how many copies objects have. None: the default.
    SetCopies {
        bucket: BucketId,
        copies: Option<CopyPolicy>,
    },
    /// Begins a delete. `SettleBucket` ends it.
    DeleteBucket {
        bucket: BucketId,
    },
    /// Every shard has applied the bucket's `generation`. `empty` counts for a delete only: whether
    /// no shard has anything in the bucket.
    SettleBucket {
        bucket: BucketId,
        generation: u64,
        empty: bool,
    },
    /// Adds a user under a name that nobody has.
    CreateUser {
        name: String,
    },
    /// Adds a key whose secret the proposer has encrypted.
    CreateAccessKey {
        user: UserId,
        access_key: String,
        encrypted_secret: Vec<u8>,
    },
    /// Revokes a key: no later request can use it.
    DeleteAccessKey {
        access_key: String,
    },
    /// Changes what users may do.
    ChangeUserRules(UserRulesChange),
    ChangeIdentity(ChangeIdentity),
    /// Joins and removes sites, and merges their entries.
    ChangeSites(SiteChange),
    ChangeStoredOperation {
        id: u32,
        change: StoredOperationChange,
    },
    ChangeSwitchover {
        /// None: all buckets that this site shares.
        bucket: Option<BucketId>,
        id: u64,
        change: SwitchoverChange,
    },
    /// Records when access keys were last used.
    NoteKeyUses {
        uses: Vec<(String, TimeMs)>,
    },
    /// Another command, which is rejected unless the entity has this revision. 0: it must not exist.
    IfRevision {
        entity: Entity,
        revision: u64,
        operation: Box<Operation>,
    },
    /// Creates a bucket whose objects stay at another store.
    AdoptBucket {
        name: BucketName,
        owner: UserId,
        source_bucket: SourceBucket,
        mode: AdoptionMode,
    },
    /// Deletes an adopted bucket here, and leaves its objects in the source bucket.
    ForgetSource {
        bucket: BucketId,
    },
    /// Advances or rolls back the migration of an adopted bucket.
    ChangeMigration {
        bucket: BucketId,
        change: MigrationChange,
    },
    /// Adds a role, or replaces the one of this name.
    PutRole {
        role: Role,
        policy: String,
    },
    /// Deletes a role, and ends its sessions.
    DeleteRole {
        name: String,
    },
    /// Adds a temporary key, which acts as a role or as an ordinary user.
    CreateSession {
        key: AccessKey,
        role: Option<String>,
    },
    /// Ends all sessions that a user has by now.
    RevokeSessions {
        user: UserId,
    },
    /// Finds the user of an SSO account. The first sign-in creates a user without permissions.
    EnrolAccount {
        issuer: String,
        subject: String,
        name: String,
    },
    /// Adds an inventory, or replaces the one of its bucket and id.
    PutInventory(Inventory),
    /// Ends an inventory. Its files stay.
    DeleteInventory {
        bucket: Option<BucketId>,
        id: String,
    },
    /// Records the result of an inventory run.
    NoteInventory {
        bucket: Option<BucketId>,
        id: String,
        attempt: NightlyRun,
    },
    /// Records the result of the nightly load of a database.
    NoteLoad {
        name: String,
        attempt: NightlyRun,
    },
    /// Records why a database does not accept changes. An empty text clears the problem.
    NoteDelivery {
        name: String,
        problem: String,
    },
    /// Adds a share link, and removes the expired ones of its user.
    PutShare(Share),
    /// Revokes a share link.
    DeleteShare {
        user: UserId,
        id: String,
    },
    /// Writes the audit record of a change that has no command in this group.
    NoteChange(Attribution),
    /// Adds a named encryption key, or changes the connection settings of its key manager.
    PutNamedKey(NamedKey),
    /// Replaces the ciphertext of a named key, if it is still `former`.
    RewrapNamedKey {
        number: u32,
        former: Vec<u8>,
        encrypted_key: Vec<u8>,
    },
    /// Frees the name of an encryption key that no bucket is configured to use.
    DeleteNamedKey {
        name: String,
    },
    /// Adds a key to the ring, if `number` is the next one.
    AddRingKey {
        number: u32,
        encrypted_key: Vec<u8>,
    },
    /// Postpones the rebuild of unreachable disks for this long from now. Zero ends that.
    SetMaintenance {
        duration_ms: u64,
    },
    /// Backups no longer retain the data that was deleted up to this time.
    ReleaseRetained {
        until: TimeMs,
    },
    /// Decides whether cloud tiers get backups of the metadata.
    SetCloudBackups {
        enabled: bool,
    },
    /// Records whether an operator has a copy of the recovery secret.
    NoteRecoverySecret {
        saved: bool,
    },
    /// Stores the response of an admin call for repeats with its idempotency key.
    CompleteCall {
        call: RequestId,
        encrypted_response: Vec<u8>,
    },
    /// Records that all keys of the key ring up to this one have been exported.
    NoteKeyExport {
        number: u32,
    },
    /// Adds a backend, or finds the one of this name and node.
    PutBackend {
        name: String,
        kind: String,
        state: BackendState,
        node: Option<NodeId>,
    },
    /// Registers a backend that was added after the moment to which the catalog was restored.
    RecoverBackend {
        backend: BackendId,
        name: String,
        kind: String,
        node: Option<NodeId>,
    },
    PutDisk(PutDisk),
    /// Every shard has applied the backend's `generation`.
    SettleBackend {
        backend: BackendId,
        generation: u64,
    },
    /// Moves a backend to its next state. It never goes back from being lost or removed.
    SetBackendState {
        backend: BackendId,
        state: BackendState,
    },
    /// While garbage of a backend is kept, no worker deletes it.
    KeepGarbage {
        backend: BackendId,
        kept: bool,
    },
    /// Records that a disk does not keep data intact, or that an operator trusts it again.
    SetDiskFailing {
        backend: BackendId,
        is_failing: bool,
    },
    /// Asks the node of a disk to check a sample of its copies.
    NoteDiskDamage {
        backend: BackendId,
    },
    ChangeMirror(replication::ChangeMirror),
    /// Gives a name and an owner to a deleted bucket that still has versions.
    RestoreBucket {
        bucket: BucketId,
        name: BucketName,
        owner: UserId,
    },
    /// Ends the recovery of a deleted bucket that has no versions left.
    ForgetDeletedBucket {
        bucket: BucketId,
    },
    /// Gives a disk to the node that it was moved to, if its former node was removed.
    MoveBackend {
        backend: BackendId,
        node: NodeId,
    },
    /// How long garbage is kept on all backends, so that backups can refer to it.
    KeepForBackups {
        kept_ms: u64,
    },
    /// Resumes the deletions that `RequireReconciliation` or a recovery has suspended.
    EndReconciliation,
    /// Suspends deletions until `EndReconciliation`. The catalog was rolled back, so backends may hold objects that it
    /// does not know.
    RequireReconciliation,
    /// Advances the cluster's time to a confirmed value. `since` is the time of the last known change, from which the
    /// cluster's time continued after the start.
    ConfirmTime {
        since: TimeMs,
        now: TimeMs,
    },
    /// Records a start of a node.
    RegisterNode {
        node: NodeId,
        incarnation: u64,
        name: String,
        /// Where peers reach the node. Empty: it accepts none.
        address: String,
        /// The node's failure domain. Empty: unknown.
        zone: String,
        region: String,
    },
    /// Invitations, joins, removals and changes of role.
    ChangeMembers(MemberChange),
    /// Records that every node supports this command level.
    RaiseCommandLevel {
        command_level: u32,
    },
    /// While deletions are paused, no worker removes bytes from a backend.
    PauseDeletions {
        paused: bool,
    },
    /// While transitions are paused, no object moves to another tier.
    PauseTransitions {
        paused: bool,
    },
    /// Configures a tier. A storage class never changes once it is set.
    PutTier(Tier),
    SetWatermark(Watermark),
    RemoveWatermark {
        tier: String,
    },
    /// Sets a bucket's tiering configuration. The shards receive it through `ConfigureTiering`.
    SetTiering(SetTiering),
    /// Adds a webhook, or replaces the one of this name.
    PutWebhook(Webhook),
    /// Deletes a webhook to which no bucket sends event notifications.
    DeleteWebhook {
        name: String,
    },
    /// Creates the bucket of the cluster's access log, unless there is one.
    CreateLogBucket,
    /// Replaces the price book by this text.
    PutPriceBook {
        text: String,
    },
    /// Adds a remote, or replaces the one of this name. A paused remote stays paused.
    PutRemote(Remote),
    /// Deletes a remote that no bucket replicates to.
    DeleteRemote {
        name: String,
    },
    /// While a remote is paused, nothing is sent to it.
    PauseRemote {
        name: String,
        paused: bool,
    },
    /// Records whether this cluster lacks data that a remote must send again.
    AwaitRefill {
        name: String,
        is_awaited: bool,
    },
    /// Stores the progress report of another region, which presents its last receipt, and returns the next receipt.
    NoteRecoveryPoints(RecoveryPointNote),

    // Every group.
    /// Another command, which leaves an audit record if it is accepted.
    Attributed {
        attribution: Attribution,
        operation: Box<Operation>,
    },
    /// Another command, with the retries that get its stored response.
    Deduplicated {
        scope: RetryScope,
        operation: Box<Operation>,
    },
    /// Begins a new catalog generation after a recovery: one node continues as the only member.
    BeginGeneration {
        generation: u32,
        recovered_node: NodeId,
    },
    /// The settings take effect with the next command.
    PutSettings(Settings),

    // Index shards: their copies of rows of the control group (I10). Late pushes are ignored.
    /// Answered with whether the shard has nothing in the bucket.
    ConfigureBucket(ConfigureBucket),
    /// Sets the shard's quota shares. The response has its usage and its share for each bucket.
    ShareQuota(ShareQuota),
    /// Sets the shard's event notification rules for a bucket.
    ConfigureEvents {
        bucket: BucketId,
        events: ShardEvents,
    },
    /// Records that a webhook has received the event notifications up to a number.
    EventsSent {
        webhook: String,
        until: u64,
    },
    /// Lets a shard accept bytes on a backend, or stop doing so.
    ConfigureBackend {
        backend: BackendId,
        generation: u64,
        state: BackendState,
    },

    // Index shards: write epochs.
    /// Opens a write epoch, and closes those from before the node's last restart.
    OpenEpoch {
        node: NodeId,
        incarnation: u64,
    },
    /// Closes a write epoch permanently.
    CloseEpoch {
        generation: u32,
        node: NodeId,
        epoch: EpochId,
    },
    /// Records an unknown write epoch as closed, so that its uncommitted blobs are deleted. The epoch belongs to an
    /// earlier generation, or else `is_forgotten`: the catalog was rolled back to before the epoch was opened.
    AdoptEpoch {
        generation: u32,
        node: NodeId,
        epoch: EpochId,
        is_forgotten: bool,
    },
    /// `round` is the number of earlier sweeps of this backend, so that a sweep counts once if two
    /// leaders do it at the same time.
    EpochSwept {
        generation: u32,
        node: NodeId,
        epoch: EpochId,
        backend: BackendId,
        round: u32,
        last: bool,
    },
    /// Reads the next `limit` blob rows of a swept write epoch, and deletes the rows of deleted blobs.
    PruneEpoch {
        generation: u32,
        node: NodeId,
        epoch: EpochId,
        limit: u32,
    },
    /// This garbage was deleted from its backends.
    Collected {
        blobs: Vec<Location>,
    },

    // Index shards: objects.
    /// Wraps one of the following commands, in a bucket that has event notifications.
    Reported(Reported),
    /// A command whose permission depends on the existing object. It is rejected with `StaleConfig`
    /// unless the selected version still has this `object::access::digest`.
    IfUnchanged {
        version: Option<VersionSelector>,
        access_digest: [u8; 16],
        operation: Box<Operation>,
    },
    /// Makes new bytes the current version.
    PutVersion(PutVersion),
    ReplaceMetadata(ReplaceMetadata),
    /// Removes a version, or hides the current one.
    DeleteVersion {
        delete: DeleteVersion,
        mode: DeleteMode,
    },
    /// Changes the ACL, the retention or the legal hold of a version, and nothing else.
    SetGuard(SetGuard),
    /// Expires the versions that a lifecycle rule selects.
    Expire(Expire),
    /// Replaces the tags of a version, and nothing else.
    SetTags {
        target: Target,
        version: Option<VersionSelector>,
        tags: Vec<(String, String)>,
        /// The `object::access::source_digest` that the version must still have.
        if_source: Option<u64>,
    },
    /// Changes the copies of blobs. Supersedes `PutCopy`, `DropCopy`, `MoveCopy`, `MoveBlobs`, `PackBlobs`,
    /// `AdoptCopy` and `RelinkCopy`, which remain for existing logs and for upgrades.
    SetPlacement(SetPlacement),
    /// Records that copies are corrupt or missing and could not be repaired, or withdraws that.
    NoteDamage {
        copies: Vec<Location>,
        is_damaged: bool,
    },
    /// From this entry on, the shard records which garbage backups need.
    TrackRetention,
    /// Records a new copy of garbage that backups retain. Both become due at the same time.
    CopyGarbage {
        source: Location,
        copy: Location,
        /// The copies that the new one replaces. They become due at once.
        damaged: Vec<Location>,
    },
    /// Makes the bytes of a refused upload garbage that no backup retains, unless they were committed after all.
    DiscardRefused {
        blob: Blob,
    },
    /// Adds a copy of a blob, or moves one.
    PutCopy(PutCopy),
    /// Drops one of several copies, never the last that can be read.
    DropCopy {
        copy: Location,
    },
    /// Adds block checksums to the blob that has this copy. The proposer has verified its bytes.
    SetBlockChecksums {
        copy: Location,
        block_checksums: Vec<u8>,
    },
    /// From this entry on, the shard records move sources: the old copies of moved blobs.
    TrackMoveSources,
    /// Records in a blob's move sources whether one of its live copies is corrupt.
    NoteCopyCondition {
        copy: Location,
        is_corrupt: bool,
    },
    /// Garbage that must not be deleted before `ready_at`.
    PostponeGarbage {
        blobs: Vec<Location>,
        ready_at: TimeMs,
    },
    /// Starts the move of a version to a tier, for an operator, a plan or a lifecycle `rule`.
    SendToTier {
        send: SendToTier,
        rule: Option<RuleCondition>,
    },
    /// Continues or ends such a move. `archive` is the class of the tier, as S3 clients know it, if
    /// that is an archive.
    MoveBlobs {
        moved: MoveBlobs,
        archive: Option<String>,
    },
    /// Asks for a copy of an archived version that can be read.
    RequestRestore(RequestRestore),
    /// Records that the restored copy is readable.
    FinishRestore(FinishRestore),
    /// Records that the restored copy has expired.
    EndRestore(FinishRestore),
    /// Like `PutCopy`, for a copy that was found on its backend and has no row.
    AdoptCopy(PutCopy),
    RelinkCopy(RelinkCopy),
    MoveCopy(MoveCopy),
    /// Counts failed moves, and suspends or resumes them.
    SetMoveFailures {
        moves: Vec<FailedMove>,
    },
    /// Reserves a sequence number of a replication link, which no queued row will get.
    ReserveLinkNumber {
        bucket: BucketId,
        link: LinkId,
    },
    PackBlobs(PackBlobs),
    /// The shard's part of a bucket's budget for moves.
    ConfigureTiering(ConfigureTiering),

    // Index shards: multipart.
    /// Begins an upload.
    CreateUpload(CreateUpload),
    /// Records a part, in place of an earlier one with the same number.
    PutPart(PutPart),
    /// Makes the listed parts the current version.
    CompleteUpload(CompleteUpload),
    /// Turns all parts of an upload into garbage.
    AbortUpload {
        target: Target,
        upload: UploadId,
    },

    // Index shards: other regions.
    /// Sets the shard's replication rules for a bucket.
    ConfigureReplication {
        bucket: BucketId,
        replication: ShardReplication,
    },
    /// Inserts a version from another region in the order of its ID.
    PutReplica(PutReplica),
    /// Applies a removal in another region.
    RemoveReplica(RemoveReplica),
    /// Allows a shard to replicate to a remote again after a long absence.
    RejoinRemote {
        remote: String,
    },
    /// Begins the multipart upload for a version from another region.
    BeginReplica(BeginReplica),
    /// Removes delivered versions from the replication queues.
    ReplicasSent(ReplicasSent),
    /// Queues, moves or deletes a page of a replication link's rows.
    ChangeLink {
        bucket: BucketId,
        link: LinkId,
        change: LinkChange,
    },

    // Index shards: migrating buckets.
    /// Creates rows for the objects of the source bucket that have none.
    AddOriginals {
        bucket: BucketId,
        owner: UserId,
        rows: Vec<(ObjectKey, Fingerprint)>,
    },
    /// The same for the keys of a versioned bucket. `has_locks` says whether it has Object Lock.
    AddHistories {
        bucket: BucketId,
        owner: UserId,
        has_locks: bool,
        histories: Vec<History>,
    },
    /// Changes what is known of one key at the source bucket. `owner` is the bucket's.
    ChangeOriginal {
        bucket: BucketId,
        owner: UserId,
        key: ObjectKey,
        change: OriginalChange,
    },
    /// Removes a page of the rows about the source bucket.
    PurgeSource {
        bucket: BucketId,
    },
    ChangePermit {
        bucket: BucketId,
        id: RequestId,
        change: PermitChange,
    },

    // Every group.
    /// Changes nothing. Each replica hashes its rows as they are after this entry, and keeps the
    /// hash under the request's id.
    CompareRows,
    /// Changes nothing. It carries the attempt of a retried S3 request that has no other command.
    NoteRetry,
}

/// Initialises a group: the first command of the control group and of every shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InitCluster {
    pub cluster: ClusterId,
    pub generation: u32,
    pub shards: u16,
    pub region: String,
    /// Authenticates list tokens, the same on every node.
    pub token_key: Vec<u8>,
}

/// A bucket that is created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewBucket {
    pub name: BucketName,
    pub owner: UserId,
    pub region: String,
    pub tags: Vec<(String, String)>,
    /// Its rules and its access control list. None: the defaults, which every release knows.
    pub rules: Option<(BucketRules, Option<Acl>)>,
}

impl NewBucket {
    /// A bucket without tags or rules.
    pub fn plain(name: BucketName, owner: UserId, region: String) -> Self {
        Self { name, owner, region, tags: Vec::new(), rules: None }
    }
}

/// A bucket's configuration, as it is pushed to a shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigureBucket {
    pub bucket: BucketId,
    pub generation: u64,
    pub phase: crate::row::BucketPhase,
    pub versioning: Versioning,
    /// The migration mode. Set only for modes in which objects have rows.
    pub adoption: Option<AdoptionMode>,
}

/// A command on an object that queues event notifications if it changes something. The notifications are written in
/// the same commit as the change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reported {
    pub initiator: Initiator,
    pub operation: Box<Operation>,
}

/// Changes a shard's quota shares, unless a later round has begun.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareQuota {
    pub round: u64,
    /// Whether shares may grow. If false, a share that is already smaller stays unchanged.
    pub raises: bool,
    pub shares: Vec<BucketShare>,
}

/// A shard's share of the quota for one bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BucketShare {
    pub bucket: BucketId,
    pub size_bytes: u64,
    pub objects: u64,
}

/// The object of a command, and which configuration of its bucket the proposer saw.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    pub bucket: BucketId,
    pub bucket_generation: u64,
    pub key: ObjectKey,
}

/// The preconditions of S3's conditional writes. Only `apply` decides them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Preconditions {
    pub if_match: Option<ETagCondition>,
    pub if_none_match: Option<ETagCondition>,
    /// S3's `x-amz-if-match-last-modified-time` and `-size` on DELETE.
    pub if_modified_at: Option<TimeMs>,
    pub if_size_bytes: Option<u64>,
    /// The `object::access::source_digest` of the version that a move or a copy onto itself has read.
    pub if_source: Option<u64>,
}

/// The value of an `If-Match` or `If-None-Match` header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ETagCondition {
    /// `*`: any existing object.
    Any,
    ETag(ETag),
    /// A well-formed ETag that no object here can have.
    Never,
}

/// Makes bytes that are already on their backends the object's current version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PutVersion {
    pub target: Target,
    pub owner: UserId,
    pub etag: ETag,
    pub checksum: Option<Checksum>,
    pub attributes: Attributes,
    pub blob: Blob,
    pub condition: Preconditions,
    /// Distinguishes this command from another one with the same request ID.
    pub digest: [u8; 16],
}

impl PutVersion {
    /// Whether the version has an ACL, a lock or encryption, which older releases do not support.
    pub fn is_guarded(&self) -> bool {
        self.attributes.guards != Guards::default() || self.blob.blob_encryption.is_some()
    }
}

/// Replaces the current version by a new one that takes over its blobs. It is rejected with `Superseded`
/// unless `source` is current, would be removed by a write, and is neither moving nor archived.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplaceMetadata {
    pub target: Target,
    pub source: VersionId,
    pub owner: UserId,
    pub attributes: Attributes,
    pub condition: Preconditions,
}

/// Removes an object or one of its versions, or adds a delete marker, depending on the bucket's
/// versioning.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeleteVersion {
    pub target: Target,
    pub owner: UserId,
    pub version: Option<VersionSelector>,
    pub condition: Preconditions,
}

/// How a delete treats a missing or locked object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeleteMode {
    /// Conditions hold if there is no object: nothing is left to do.
    Plain,
    /// Conditions are decided as for a write, so `If-Match` needs an object.
    Existing,
    /// Like `Existing`, for a caller who may bypass GOVERNANCE retention.
    Governed,
}

/// Expires the versions that a lifecycle rule selects. This is a compare-and-set: a version that was replaced or
/// became current meanwhile is kept.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Expire {
    pub target: Target,
    /// Who owns a delete marker that this adds.
    pub owner: UserId,
    /// Nothing happens before this time.
    pub due: TimeMs,
    pub what: Expiring,
    /// The tags that the rule asks for. Nothing happens if the object has lost one since.
    pub tags: Vec<(String, String)>,
}

/// What lifecycle rules can expire of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expiring {
    /// The current object: as a DELETE would.
    Current(VersionId),
    /// A version or delete marker that is not the newest.
    Noncurrent(VersionId),
    /// A delete marker without other versions.
    Marker(VersionId),
    Upload(UploadId),
}

/// Begins a multipart upload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreateUpload {
    pub target: Target,
    pub owner: UserId,
    pub attributes: Attributes,
    pub checksum: Option<(ChecksumAlgorithm, ChecksumScope)>,
    /// See [`crate::row::Upload::policy_facts`].
    pub policy_facts: String,
}

impl CreateUpload {
    /// Whether the upload has an ACL, a lock or encryption, which older releases do not support.
    pub fn is_guarded(&self) -> bool {
        self.attributes.guards != Guards::default()
    }
}

/// Records one part whose bytes are already on their backends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PutPart {
    pub target: Target,
    pub upload: UploadId,
    pub number: u16,
    pub md5: [u8; 16],
    pub checksum: Option<Vec<u8>>,
    pub blob: Blob,
    pub digest: [u8; 16],
    /// From level 23 on: whether it is a write that a joined site has already accepted.
    pub ignores_quota: bool,
}

/// Adds a copy of a blob that is on its backend already: repair moves bytes this way. It is a
/// compare-and-set: nothing changes unless `beside`, from which the bytes were read, is still a
/// copy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PutCopy {
    /// The blob, with the new copy as its only one.
    pub blob: Blob,
    /// An existing copy, whose row says which object the blob belongs to.
    pub beside: Location,
    /// Whether the new copy replaces `beside`.
    pub replaces: bool,
}

/// Starts the move of a version to a tier. It is a compare-and-set on the version's last
/// transition. Comparing the tier would not be enough: a late command could pass after the version
/// went away and came back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SendToTier {
    pub target: Target,
    pub version: VersionId,
    pub tier: String,
    /// The version's last transition that the proposer saw. None: it had none.
    pub after: Option<u64>,
    /// How much more the move may cost than staying. None: an operator asked for it, at any cost.
    pub risk_nano_usd: Option<u64>,
}

/// The conditions for a move that a lifecycle rule requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RuleCondition {
    /// Nothing happens before this time.
    pub due: TimeMs,
    /// The tags that the rule asks for. Nothing happens if the object has lost one since.
    pub tags: Vec<(String, String)>,
}

/// Configures how a bucket uses tiers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetTiering {
    pub bucket: BucketId,
    pub live: bool,
    pub tiers: Vec<String>,
    pub budget_nano_usd: u64,
}

/// A bucket's tiering, as it is pushed to a shard with that shard's part of the budget.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigureTiering {
    pub bucket: BucketId,
    pub generation: u64,
    pub live: bool,
    pub tiers: Vec<String>,
    pub allowed_nano_usd: u64,
}

/// Gives blobs of a moving version their new copies, which are on their backends already. All of
/// the blobs change, or none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MoveBlobs {
    pub transition: u64,
    pub blobs: Vec<MovedBlob>,
    /// Whether this is the last of the version's blobs, which ends the transition.
    pub finished: bool,
}

/// A blob that moves.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MovedBlob {
    /// The blob with all copies that it will have.
    pub blob: Blob,
    /// All copies that it had when its bytes were read. It changes only if it still has exactly
    /// these.
    pub from: Vec<Location>,
    /// The index of the part in the version, from 0.
    pub place: u32,
}

impl MovedBlob {
    /// The copies that the move adds.
    pub fn new_copies(&self) -> impl Iterator<Item = Location> + '_ {
        self.blob.copies.iter().copied().filter(|copy| !self.from.contains(copy))
    }

    /// The copies that the move removes.
    pub fn former_copies(&self) -> impl Iterator<Item = Location> + '_ {
        self.from.iter().copied().filter(|copy| !self.blob.copies.contains(copy))
    }
}

/// Turns the listed parts into the object's current version. No byte is copied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CompleteUpload {
    pub target: Target,
    pub upload: UploadId,
    pub parts: Vec<ListedPart>,
    pub condition: Preconditions,
    /// The checksum of the whole object, sent by the client or combined by the router.
    pub checksum: Option<Checksum>,
    /// `x-amz-mp-object-size`, when sent.
    pub size_bytes: Option<u64>,
}

/// One line of a CompleteMultipartUpload request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedPart {
    pub number: u16,
    pub md5: [u8; 16],
    pub checksum: Option<Vec<u8>>,
}

/// How many slots keys are hashed into. Each shard owns every N-th.
pub const SLOTS: u64 = 1024;

/// The shard that owns an object: `xxh3(bucket, key) % 1024`, then round-robin over the shards.
pub fn shard_of(bucket: BucketId, key: &ObjectKey, shards: u16) -> GroupId {
    let seed = bucket.original().0;
    let slot = xxhash_rust::xxh3::xxh3_64_with_seed(key.as_str().as_bytes(), seed) % SLOTS;
    let shards = u64::from(shards.max(1));
    let shard = slot.checked_rem(shards).unwrap_or(0);
    GroupId(u16::try_from(shard).map_or(1, |index| index.saturating_add(1)))
}
