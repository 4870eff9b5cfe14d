//! The commands in log entries. What the state machine answers is in `response.rs`.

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

/// Every kind of command, grouped by which Raft groups take it. The log has more kinds, since releases
/// once added a twin for each new field: `convert/twins.rs`.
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
    /// Begins a new round in which the quotas of a bucket and its owner are shared out.
    BeginSharing {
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
    /// Says what may be public in a bucket.
    SetPublicAccess {
        bucket: BucketId,
        block: PublicAccessBlock,
    },
    /// Replaces a bucket's rules for scripts of other websites.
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
    /// Deletes such a bucket here, and leaves its objects there.
    ForgetSource {
        bucket: BucketId,
    },
    /// Takes such a bucket over, step by step, or gives it back.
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
    /// Finds the user of an account at an identity provider. The first time adds one that may do nothing.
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
    /// Says how a run of an inventory has ended.
    NoteInventory {
        bucket: Option<BucketId>,
        id: String,
        attempt: NightlyRun,
    },
    /// The same for the load of a database.
    NoteLoad {
        name: String,
        attempt: NightlyRun,
    },
    /// Says why a database does not take changes, or with an empty text that it does again.
    NoteDelivery {
        name: String,
        problem: String,
    },
    /// Adds a link, and removes the expired ones of its user.
    PutShare(Share),
    /// Withdraws a link.
    DeleteShare {
        user: UserId,
        id: String,
    },
    /// Leaves the audit record of a change that has no command here.
    NoteChange(Attribution),
    /// Adds a named key, or changes the way to its manager.
    PutNamedKey(NamedKey),
    /// Replaces the ciphertext of a named key, if it is still `former`.
    RewrapNamedKey {
        number: u32,
        former: Vec<u8>,
        encrypted_key: Vec<u8>,
    },
    /// Frees the name of a key that no bucket asks for.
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
    /// Somebody has a copy of all keys of the ring up to this one.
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
    /// Deletions begin that a new generation has to wait for.
    LetUnknownGo,
    /// Deletions wait until then, since stores have more than the rows know: the rows were rolled back to
    /// an earlier moment.
    KeepUnknown,
    /// The time was confirmed, and goes on from there. `since` is when it went on from the last change
    /// that a starting node knew of.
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
        /// What may fail together with it. Empty: unknown.
        zone: String,
        region: String,
    },
    /// Invitations, joins, removals and changes of role.
    ChangeMembers(MemberChange),
    /// Every node can apply these kinds of commands.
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
    /// The shards learn of it by `ConfigureTiering`.
    SetTiering(SetTiering),
    /// Adds a webhook, or replaces the one of this name.
    PutWebhook(Webhook),
    /// Deletes a webhook that no bucket reports to.
    DeleteWebhook {
        name: String,
    },
    /// Creates the bucket of the cluster's access log, unless there is one.
    CreateLogBucket,
    /// Replaces the price book by this text.
    PutPriceBook {
        text: String,
    },
    /// Adds a remote, or replaces the one of this name. A pause goes on.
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
    /// Takes the note of another region, which shows its last receipt, and answers with the next one.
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
    /// One node goes on as the only member, with what it has.
    BeginGeneration {
        generation: u32,
        recovered_node: NodeId,
    },
    /// The settings take effect with the next command.
    PutSettings(Settings),

    // Index shards: their copies of rows of the control group (I10). Late pushes are ignored.
    /// Answered with whether the shard has nothing in the bucket.
    ConfigureBucket(ConfigureBucket),
    /// Answered with what the shard has of each bucket, and may have.
    ShareQuota(ShareQuota),
    /// Sets to whom the shard reports changes of a bucket's objects.
    ConfigureEvents {
        bucket: BucketId,
        events: ShardEvents,
    },
    /// A webhook has taken the reports up to a number.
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
    /// Opens an epoch, and closes those from before the node's last restart.
    OpenEpoch {
        node: NodeId,
        incarnation: u64,
    },
    /// Closes an epoch for ever.
    CloseEpoch {
        generation: u32,
        node: NodeId,
        epoch: EpochId,
    },
    /// Closes an epoch that no row knows, so that it is swept. It is of an earlier generation, or else
    /// `is_forgotten`: the rows were rolled back to a moment before it was opened.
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
    /// Deletes the spent ones among the next `limit` blob rows of a swept epoch.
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
    /// One of the following commands, in a bucket whose changes are reported.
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
    /// Changes one guard of a version, and nothing else.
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
    /// Succeeds `PutCopy`, `DropCopy`, `MoveCopy`, `MoveBlobs`, `PackBlobs`, `AdoptCopy` and `RelinkCopy`,
    /// which remain for existing logs and for upgrades.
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
    /// From this entry on, the shard records the sources of moves.
    TrackMoveSources,
    /// Records in the sources of a blob whether one of its live copies is corrupt.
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
    /// The copy is there.
    FinishRestore(FinishRestore),
    /// The copy has expired.
    EndRestore(FinishRestore),
    /// Like `PutCopy`, with bytes that were found on their backend and that no row knew.
    AdoptCopy(PutCopy),
    RelinkCopy(RelinkCopy),
    MoveCopy(MoveCopy),
    /// Counts failed moves, parks them or resumes them.
    SetMoveFailures {
        moves: Vec<FailedMove>,
    },
    /// Takes a number of a link that no unsent row will get.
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
    /// Sets what the shard sends of a bucket.
    ConfigureReplication {
        bucket: BucketId,
        replication: ShardReplication,
    },
    /// Sorts in a version of another region.
    PutReplica(PutReplica),
    /// Applies a removal in another region.
    RemoveReplica(RemoveReplica),
    /// Lets a shard send to a remote again after a long absence.
    RejoinRemote {
        remote: String,
    },
    /// Begins the upload for such a version.
    BeginReplica(BeginReplica),
    /// Removes the rows of versions that have arrived.
    ReplicasSent(ReplicasSent),
    /// Queues, moves or deletes a page of a link's rows.
    ChangeLink {
        bucket: BucketId,
        link: LinkId,
        change: LinkChange,
    },

    // Index shards: adopted buckets that the cluster owns.
    /// Gives rows to those of these objects that have none.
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
    /// Only a mode that has rows.
    pub adoption: Option<AdoptionMode>,
}

/// A command on an object, which is reported to webhooks if it changes something. The report is
/// written together with the change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reported {
    pub initiator: Initiator,
    pub operation: Box<Operation>,
}

/// Changes what a shard may have of buckets, unless a later round has begun.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareQuota {
    pub round: u64,
    /// Otherwise, shares that are smaller already stay so.
    pub raises: bool,
    pub shares: Vec<BucketShare>,
}

/// What a shard may have of a bucket.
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
    /// Whether it has guards or encrypted bytes, which older releases do not know.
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

/// What a delete does where there is no object, or a locked one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeleteMode {
    /// Conditions hold if there is no object: nothing is left to do.
    Plain,
    /// Conditions are decided as for a write, so `If-Match` needs an object.
    Existing,
    /// Like `Existing`, by somebody who may end a retention of the governance mode.
    Governed,
}

/// Expires the versions that a lifecycle rule selects. It is a compare-and-set: what was replaced or became current
/// meanwhile stays.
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
    /// Whether it has guards, which older releases do not know.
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

/// What must hold for the move that a lifecycle rule asks for.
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
