//! The keys of all rows: a prefix for each kind, then fields encoded so that bytes sort as the
//! fields do. No other module builds row keys. Values are encoded in `convert/`.

use crate::id::form::BlobForm;
use crate::id::{
    BackendId, BlobKey, BucketId, EpochId, GroupId, LinkId, NodeId, RequestId, UploadId, UserId,
    VersionId,
};
use crate::name::ObjectKey;
use crate::object::Location;
use crate::row::Epoch;
use crate::row::identity::Entity;
use crate::row::link::{Lane, UnsentPlace};
use crate::row::move_source::MoveSource;
use crate::site::subject::Subject;
use crate::time::TimeMs;

/// The first byte of every row key. A discriminant is never reused. `0x00` belongs to the tables
/// themselves, which keep their applied position there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Prefix {
    /// The cluster, one row in every group.
    Cluster = 0x01,
    /// Settings that `apply` uses, one row in every group.
    Settings = 0x02,
    /// The group's time, and the expiry time up to which remembered answers were deleted.
    Clock = 0x03,
    /// Request id -> remembered answer.
    Answered = 0x04,
    /// (expiry time, row key): an index of the rows that expire.
    Expiry = 0x05,
    /// Digest of a client's call -> its latest retry.
    LatestRetry = 0x06,
    /// Digest of an admin call and its idempotency key -> its response.
    CompletedCall = 0x07,

    // Control group.
    Bucket = 0x10,
    BucketByName = 0x11,
    BucketByOwner = 0x12,
    /// Buckets whose configuration some shard may not have applied yet.
    BucketUnsettled = 0x13,
    User = 0x14,
    UserByName = 0x15,
    AccessKey = 0x16,
    Backend = 0x17,
    Node = 0x18,
    /// Hash of a join token's secret -> whether it may still be used.
    JoinToken = 0x19,
    /// Cluster-wide state, one row.
    ClusterStatus = 0x1a,
    /// Name of a tier -> its storage class and price.
    Tier = 0x1b,
    /// The text of the price book, one row.
    PriceBook = 0x1c,
    Tiering = 0x1d,
    /// Bucket -> the settings that are stored separately from its main row.
    BucketExtras = 0x1e,
    /// Number -> a key that objects are encrypted with.
    RingKey = 0x1f,
    /// User -> its policy and groups.
    UserRules = 0x30,
    /// Name -> a group of users.
    UserGroup = 0x31,
    /// Name -> a webhook for event notifications.
    Webhook = 0x32,
    /// Name -> another region.
    Remote = 0x37,
    /// (sender, its shard) -> its latest replication progress report.
    RecoveryPointNote = 0x38,
    /// This cluster's membership in site replication, one row.
    SiteMembership = 0x60,
    /// (kind, name) -> what the sites share of a subject.
    SiteEntry = 0x61,
    /// Sequence number -> the row key of the entry that last changed then.
    SiteChange = 0x62,
    /// (kind, name) -> the row key of an entry that has a problem or a conflict.
    SiteAttention = 0x63,
    /// Bucket, or nothing for the whole site -> its last switchover.
    Switchover = 0x64,
    /// ID -> a stored operation.
    StoredOperation = 0x65,

    // Index shards.
    /// (bucket, key) -> current object. A key whose newest version is a delete marker has no row,
    /// so lists never read markers.
    Head = 0x20,
    /// (bucket, key, inverted version) -> version or delete marker.
    Version = 0x21,
    /// (version id, row number if split) -> parts of a multipart object that has many.
    Manifest = 0x22,
    /// (backend, blob) -> size, checksum and state.
    Blob = 0x23,
    Epoch = 0x25,
    /// (bucket, key, upload).
    Upload = 0x26,
    /// (upload, part number).
    Part = 0x27,
    /// Upload id -> answer to its completion, for repeats.
    Completed = 0x28,
    ShardBucket = 0x29,
    ShardBackend = 0x2a,
    /// (backend, ready at, blob): an index of the blob rows that are garbage. The backend comes
    /// first, so that much garbage of one does not slow down the search for another's.
    Garbage = 0x2b,
    /// Number -> a version that is moving to another tier.
    Transition = 0x2c,
    /// How many versions are moving, and their size, one row.
    Underway = 0x2d,
    /// Bucket -> its tiering configuration, and how much of the budget its moves have used in this shard.
    ShardTiering = 0x2e,
    /// Bucket -> its event notification rules.
    ShardEvents = 0x2f,
    /// (webhook, number) -> a queued event notification.
    PendingEvent = 0x33,
    /// Webhook -> the number of its queued notifications.
    Outbox = 0x34,
    /// Number -> a version that is being restored.
    Restore = 0x35,
    /// (expiry time, number) -> a version that has a restored copy.
    Restored = 0x36,
    /// Bucket -> its replication rules.
    ShardReplication = 0x39,
    /// (bucket, link) -> the replication backlog for one destination.
    Link = 0x3a,
    /// Remote -> the result of the last contact.
    Contact = 0x3b,
    /// (bucket, link, lane, number) -> a version that waits to be sent.
    Unsent = 0x3c,
    /// (bucket, version, key) -> where its rows of `Unsent` are.
    UnsentPlaces = 0x3d,
    /// (bucket, key) -> the id of a removed version whose time has not passed yet.
    RemovedAhead = 0x3e,
    /// (bucket, source) -> the last queue row that was received from a replication link of another region.
    Taken = 0x3f,
    /// Name -> a role.
    Role = 0x40,
    /// Access key -> a temporary one.
    Session = 0x41,
    /// (user, expiry, access key) -> that access key.
    SessionByExpiry = 0x42,
    /// (name, number) -> a key that has or had this name.
    NamedKey = 0x43,
    /// Bucket -> how much of it is at its source bucket.
    SourceTotals = 0x44,
    /// (bucket, key) -> how the source bucket differs from what clients see.
    PendingWriteBack = 0x45,
    /// (bucket, due, key) -> the row key of a pending write-back that has something to delete.
    StaleObject = 0x46,
    /// (bucket, key) -> a change that was made directly in the source bucket.
    OutOfBandWrite = 0x47,
    /// Slot -> an audit record, in every group.
    AuditRecord = 0x48,
    /// The number of audit records ever written, one row.
    AuditCount = 0x49,
    /// (user, id) -> a share link.
    Share = 0x4a,
    /// (issuer, subject) -> the user of an account at an identity provider.
    Account = 0x4b,
    /// (bucket or none, id) -> an inventory.
    Inventory = 0x4c,
    /// (kind, name) -> when an identity was changed or deleted.
    ChangeRecord = 0x4d,
    /// Id -> a deleted user, whom audit records and objects still name.
    DeletedUser = 0x4e,
    /// (backend, blob) -> the version to which this old copy of a moved blob belonged.
    MoveSource = 0x4f,
    /// (bucket, version, place, backend, blob): an index of those rows.
    MoveSourceByBlob = 0x50,
    /// One row, in shards that record the old copies of moved blobs.
    MoveSourcesTracked = 0x51,
    /// (bucket, key, inverted version) -> a replicated version or delete marker that was removed.
    Tombstone = 0x52,
    /// (bucket, version, key) -> the other regions that have removed this version.
    RemovedElsewhere = 0x53,
    /// (bucket, link, end of the hour, key): a deleted key that the mass-deletion guard has counted.
    GuardedKey = 0x70,
    /// The same for a key of which a mirrored bucket has lost data versions.
    GuardedErasure = 0x71,
    /// (bucket, id) -> a write that a node forwards to the bucket's source bucket.
    WritePermit = 0x7b,
    /// (bucket, mode, id) -> a second row for each permit that is not shared, so that other writes need to scan only these.
    PermitByMode = 0x7c,
    /// (bucket, key, id of an alias) -> the id of the version that has this alias.
    VersionAlias = 0x90,
    /// (bucket, key, id of an alias) -> a version that the source still has, and that was removed here.
    RemovedImport = 0x91,
    /// Version id -> the offsets and part numbers of its manifest rows.
    ManifestIndex = 0x92,
    /// (backend, blob): a copy that is corrupt or missing, and could not be repaired.
    DamagedCopy = 0x93,
    /// One row, in shards that record which garbage backups need.
    RetentionTracked = 0x94,
}

/// Ends an escaped object key inside a longer row key. Sorts below every continuation.
const TERMINATOR: [u8; 2] = [0x00, 0x00];
/// What a zero byte inside an object key becomes.
const ESCAPED_ZERO: [u8; 2] = [0x00, 0xff];
/// Stands for the inverted version id in the key of a null version. Only the id of all zeros
/// inverts to it. No command creates that id, and `version::find` never returns the null version
/// for it.
const NULL_SUFFIX: [u8; VersionId::ENCODED_LEN] = [0xff; VersionId::ENCODED_LEN];

/// The prefix of all rows of one kind.
pub fn all(prefix: Prefix) -> Vec<u8> {
    let mut key = Vec::with_capacity(64);
    key.push(prefix as u8);
    key
}

fn joined(prefix: Prefix, fields: &[&[u8]]) -> Vec<u8> {
    let mut key = all(prefix);
    for field in fields {
        key.extend_from_slice(field);
    }
    key
}

/// Appends an object key so that rows sort by it although other fields follow.
fn push_escaped(key: &mut Vec<u8>, text: &str) {
    for byte in text.bytes() {
        match byte {
            0 => key.extend_from_slice(&ESCAPED_ZERO),
            other => key.push(other),
        }
    }
}

/// Splits an escaped object key and its terminator off the front.
fn split_escaped(bytes: &[u8]) -> Option<(ObjectKey, &[u8])> {
    let mut text = Vec::with_capacity(bytes.len());
    let mut rest = bytes;
    loop {
        match rest {
            [0x00, 0x00, tail @ ..] => {
                let text = String::from_utf8(text).ok()?;
                return Some((ObjectKey::parse(&text).ok()?, tail));
            }
            [0x00, 0xff, tail @ ..] => {
                text.push(0);
                rest = tail;
            }
            [0x00, ..] | [] => return None,
            [byte, tail @ ..] => {
                text.push(*byte);
                rest = tail;
            }
        }
    }
}

/// The one row of `Prefix::Cluster`.
pub fn cluster() -> Vec<u8> {
    all(Prefix::Cluster)
}

/// The one row of `Prefix::Settings`.
pub fn settings() -> Vec<u8> {
    all(Prefix::Settings)
}

/// The one row of `Prefix::ClusterStatus`.
pub fn cluster_status() -> Vec<u8> {
    all(Prefix::ClusterStatus)
}

pub fn tier(name: &str) -> Vec<u8> {
    joined(Prefix::Tier, &[name.as_bytes()])
}

pub fn tiering(bucket: BucketId) -> Vec<u8> {
    joined(Prefix::Tiering, &[&bucket.0.to_be_bytes()])
}

pub fn shard_tiering(bucket: BucketId) -> Vec<u8> {
    joined(Prefix::ShardTiering, &[&bucket.0.to_be_bytes()])
}

pub fn webhook(name: &str) -> Vec<u8> {
    joined(Prefix::Webhook, &[name.as_bytes()])
}

pub fn shard_events(bucket: BucketId) -> Vec<u8> {
    joined(Prefix::ShardEvents, &[&bucket.0.to_be_bytes()])
}

pub fn outbox(webhook: &str) -> Vec<u8> {
    joined(Prefix::Outbox, &[webhook.as_bytes()])
}

/// The prefix of all queued notifications for a webhook. Names have no zero byte.
pub fn pending_events(webhook: &str) -> Vec<u8> {
    joined(Prefix::PendingEvent, &[webhook.as_bytes(), &[0]])
}

pub fn pending_event(webhook: &str, number: u64) -> Vec<u8> {
    joined(Prefix::PendingEvent, &[webhook.as_bytes(), &[0], &number.to_be_bytes()])
}

/// The number of a notification in its row key.
pub fn split_pending_event(key: &[u8]) -> Option<u64> {
    let (_, number) = key.split_last_chunk::<8>()?;
    Some(u64::from_be_bytes(*number))
}

pub fn remote(name: &str) -> Vec<u8> {
    joined(Prefix::Remote, &[name.as_bytes()])
}

/// Names have no zero byte.
pub fn recovery_point_note(sender: &str, shard: GroupId) -> Vec<u8> {
    joined(Prefix::RecoveryPointNote, &[sender.as_bytes(), &[0], &shard.0.to_be_bytes()])
}

pub fn stored_operation(id: u32) -> Vec<u8> {
    [all(Prefix::StoredOperation), id.to_be_bytes().to_vec()].concat()
}

pub fn switchover(bucket: Option<BucketId>) -> Vec<u8> {
    match bucket {
        Some(bucket) => rows_of_bucket(Prefix::Switchover, bucket),
        None => all(Prefix::Switchover),
    }
}

pub fn shard_replication(bucket: BucketId) -> Vec<u8> {
    rows_of_bucket(Prefix::ShardReplication, bucket)
}

pub fn link(bucket: BucketId, link: LinkId) -> Vec<u8> {
    joined(Prefix::Link, &[&bucket.0.to_be_bytes(), &link.0.to_be_bytes()])
}

pub fn role(name: &str) -> Vec<u8> {
    joined(Prefix::Role, &[name.as_bytes()])
}

pub fn session(access_key: &str) -> Vec<u8> {
    joined(Prefix::Session, &[access_key.as_bytes()])
}

pub fn sessions_of(user: UserId) -> Vec<u8> {
    joined(Prefix::SessionByExpiry, &[&user.0.to_be_bytes()])
}

pub fn session_by_expiry(user: UserId, expires: TimeMs, access_key: &str) -> Vec<u8> {
    [&sessions_of(user)[..], &expires.0.to_be_bytes(), access_key.as_bytes()].concat()
}

pub fn audit_record(slot: u64) -> Vec<u8> {
    joined(Prefix::AuditRecord, &[&slot.to_be_bytes()])
}

pub fn inventory(bucket: Option<BucketId>, id: &str) -> Vec<u8> {
    let bucket = bucket.map_or(u64::MAX, |bucket| bucket.0);
    joined(Prefix::Inventory, &[&bucket.to_be_bytes(), id.as_bytes()])
}

pub fn share(user: UserId, id: &str) -> Vec<u8> {
    joined(Prefix::Share, &[&user.0.to_be_bytes(), id.as_bytes()])
}

pub fn account(issuer: &str, subject: &str) -> Vec<u8> {
    joined(Prefix::Account, &[issuer.as_bytes(), &[0], subject.as_bytes()])
}

/// The issuer and the subject in the key of an account.
pub fn split_account(row_key: &[u8]) -> Option<(&str, &str)> {
    str::from_utf8(row_key.get(1..)?).ok()?.split_once('\0')
}

pub fn deleted_user(id: UserId) -> Vec<u8> {
    joined(Prefix::DeletedUser, &[&id.0.to_be_bytes()])
}

pub fn change_record(entity: &Entity) -> Vec<u8> {
    let of = |kind: u8, name: &[u8]| joined(Prefix::ChangeRecord, &[&[kind], name]);
    match entity {
        Entity::User(name) => of(1, name.as_bytes()),
        Entity::UserPolicy(name) => of(2, name.as_bytes()),
        Entity::UserGroups(name) => of(3, name.as_bytes()),
        Entity::Group(name) => of(4, name.as_bytes()),
        Entity::Role(name) => of(5, name.as_bytes()),
        Entity::Key(name) => of(6, name.as_bytes()),
        Entity::Bucket(id) => of(7, &id.0.to_be_bytes()),
        Entity::Sharing => of(8, &[]),
        Entity::BucketPolicy(name) => of(9, name.as_bytes()),
    }
}

pub fn site_entry(subject: &Subject) -> Vec<u8> {
    joined(Prefix::SiteEntry, &[&[subject.kind as u8], subject.name.as_bytes()])
}

pub fn site_attention(subject: &Subject) -> Vec<u8> {
    joined(Prefix::SiteAttention, &[&[subject.kind as u8], subject.name.as_bytes()])
}

pub fn site_change(sequence: u64) -> Vec<u8> {
    joined(Prefix::SiteChange, &[&sequence.to_be_bytes()])
}

/// A row of a table whose keys are names.
pub fn by_name(prefix: Prefix, name: &str) -> Vec<u8> {
    joined(prefix, &[name.as_bytes()])
}

pub fn named_keys(name: &str) -> Vec<u8> {
    joined(Prefix::NamedKey, &[name.as_bytes(), &[0]])
}

pub fn named_key(name: &str, number: u32) -> Vec<u8> {
    [&named_keys(name)[..], &number.to_be_bytes()].concat()
}

pub fn taken(bucket: BucketId, source: u64) -> Vec<u8> {
    joined(Prefix::Taken, &[&bucket.0.to_be_bytes(), &source.to_be_bytes()])
}

pub fn contact(remote: &str) -> Vec<u8> {
    joined(Prefix::Contact, &[remote.as_bytes()])
}

/// The prefix of all rows in one queue of a replication link.
pub fn lane(bucket: BucketId, link: LinkId, lane: Lane) -> Vec<u8> {
    let lane = match lane {
        Lane::New => 0,
        Lane::Existing => 1,
        Lane::Failed => 2,
        Lane::Held => 3,
    };
    joined(Prefix::Unsent, &[&bucket.0.to_be_bytes(), &link.0.to_be_bytes(), &[lane]])
}

pub fn unsent(bucket: BucketId, place: UnsentPlace) -> Vec<u8> {
    let mut row = lane(bucket, place.link, place.lane);
    row.extend_from_slice(&place.number.to_be_bytes());
    row
}

pub fn unsent_places(bucket: BucketId, key: &ObjectKey, version: VersionId) -> Vec<u8> {
    let fields = [&bucket.0.to_be_bytes()[..], &version.to_bytes(), key.as_str().as_bytes()];
    joined(Prefix::UnsentPlaces, &fields)
}

pub fn tombstone(bucket: BucketId, key: &ObjectKey, id: VersionId) -> Vec<u8> {
    let mut row = rows_of_key(Prefix::Tombstone, bucket, key.as_str());
    row.extend(id.to_bytes().iter().map(|byte| !byte));
    row
}

/// None: this is the key of another kind of row.
pub fn bucket_of_tombstone(row_key: &[u8]) -> Option<BucketId> {
    let (bucket, _) = row_key.strip_prefix(&[Prefix::Tombstone as u8])?.split_first_chunk::<8>()?;
    Some(BucketId(u64::from_be_bytes(*bucket)))
}

pub fn removed_elsewhere(bucket: BucketId, key: &ObjectKey, version: VersionId) -> Vec<u8> {
    let fields = [&bucket.0.to_be_bytes()[..], &version.to_bytes(), key.as_str().as_bytes()];
    joined(Prefix::RemovedElsewhere, &fields)
}

pub fn removed_ahead(bucket: BucketId, key: &ObjectKey) -> Vec<u8> {
    joined(Prefix::RemovedAhead, &[&bucket.0.to_be_bytes(), key.as_str().as_bytes()])
}

pub fn guarded_key(bucket: BucketId, link: LinkId, ends_at: TimeMs, key: &ObjectKey) -> Vec<u8> {
    let numbers = [bucket.0, link.0, ends_at.0].map(u64::to_be_bytes);
    joined(Prefix::GuardedKey, &[numbers.as_flattened(), key.as_str().as_bytes()])
}

pub fn guarded_erasure(
    bucket: BucketId,
    link: LinkId,
    ends_at: TimeMs,
    key: &ObjectKey,
) -> Vec<u8> {
    let numbers = [bucket.0, link.0, ends_at.0].map(u64::to_be_bytes);
    joined(Prefix::GuardedErasure, &[numbers.as_flattened(), key.as_str().as_bytes()])
}

pub fn source_totals(bucket: BucketId) -> Vec<u8> {
    rows_of_bucket(Prefix::SourceTotals, bucket)
}

/// The pending write-back or the out-of-band write of a key.
pub fn at_source(prefix: Prefix, bucket: BucketId, key: &str) -> Vec<u8> {
    joined(prefix, &[&bucket.0.to_be_bytes(), key.as_bytes()])
}

pub fn version_alias(bucket: BucketId, key: &ObjectKey, alias: VersionId) -> Vec<u8> {
    [&rows_of_key(Prefix::VersionAlias, bucket, key.as_str())[..], &alias.to_bytes()].concat()
}

pub fn removed_import(bucket: BucketId, key: &ObjectKey, alias: VersionId) -> Vec<u8> {
    [&rows_of_key(Prefix::RemovedImport, bucket, key.as_str())[..], &alias.to_bytes()].concat()
}

pub fn write_permit(bucket: BucketId, id: RequestId) -> Vec<u8> {
    joined(Prefix::WritePermit, &[&bucket.0.to_be_bytes(), &id.0])
}

pub fn exclusive_permits(bucket: BucketId) -> Vec<u8> {
    rows_of_bucket(Prefix::PermitByMode, bucket)
}

pub fn stale_object(bucket: BucketId, due: TimeMs, key: &str) -> Vec<u8> {
    joined(Prefix::StaleObject, &[&bucket.0.to_be_bytes(), &due.0.to_be_bytes(), key.as_bytes()])
}

/// The one row of `Prefix::PriceBook`.
pub fn price_book() -> Vec<u8> {
    all(Prefix::PriceBook)
}

/// The one row of `Prefix::Underway`.
pub fn underway() -> Vec<u8> {
    all(Prefix::Underway)
}

pub fn transition(number: u64) -> Vec<u8> {
    joined(Prefix::Transition, &[&number.to_be_bytes()])
}

/// The transition number in a row key.
pub fn split_transition(key: &[u8]) -> Option<u64> {
    let number = key.strip_prefix(&[Prefix::Transition as u8])?.try_into().ok()?;
    Some(u64::from_be_bytes(number))
}

pub fn restore(number: u64) -> Vec<u8> {
    joined(Prefix::Restore, &[&number.to_be_bytes()])
}

pub fn restored(until: TimeMs, number: u64) -> Vec<u8> {
    joined(Prefix::Restored, &[&until.0.to_be_bytes(), &number.to_be_bytes()])
}

/// When the restored copy of a row key expires.
pub fn split_restored(key: &[u8]) -> Option<TimeMs> {
    let (until, _) = key.strip_prefix(&[Prefix::Restored as u8])?.split_first_chunk::<8>()?;
    Some(TimeMs(u64::from_be_bytes(*until)))
}

/// The one row of `Prefix::Clock`.
pub fn clock() -> Vec<u8> {
    all(Prefix::Clock)
}

pub fn answered(request: RequestId) -> Vec<u8> {
    joined(Prefix::Answered, &[&request.0])
}

pub fn completed_call(call: RequestId) -> Vec<u8> {
    joined(Prefix::CompletedCall, &[&call.0])
}

pub fn latest_retry(call: [u8; 16]) -> Vec<u8> {
    joined(Prefix::LatestRetry, &[&call])
}

/// The index row that makes the row `target` expire at a time.
pub fn expiry(at: TimeMs, target: &[u8]) -> Vec<u8> {
    joined(Prefix::Expiry, &[&at.0.to_be_bytes(), target])
}

/// The time and the target that `expiry` built this key from.
pub fn split_expiry(key: &[u8]) -> Option<(TimeMs, &[u8])> {
    let (at, target) = key.strip_prefix(&[Prefix::Expiry as u8])?.split_first_chunk::<8>()?;
    Some((TimeMs(u64::from_be_bytes(*at)), target))
}

pub fn bucket(id: BucketId) -> Vec<u8> {
    joined(Prefix::Bucket, &[&id.0.to_be_bytes()])
}

pub fn bucket_extras(id: BucketId) -> Vec<u8> {
    joined(Prefix::BucketExtras, &[&id.0.to_be_bytes()])
}

/// The row that maps a bucket name to its id. `name` may also be a prefix to scan from.
pub fn bucket_by_name(name: &str) -> Vec<u8> {
    joined(Prefix::BucketByName, &[name.as_bytes()])
}

/// The index row of an owner's bucket. `name` may also be a prefix to scan from.
pub fn bucket_by_owner(owner: UserId, name: &str) -> Vec<u8> {
    joined(Prefix::BucketByOwner, &[&owner.0.to_be_bytes(), name.as_bytes()])
}

/// Marks a bucket as not settled.
pub fn bucket_unsettled(id: BucketId) -> Vec<u8> {
    joined(Prefix::BucketUnsettled, &[&id.0.to_be_bytes()])
}

pub fn user(id: UserId) -> Vec<u8> {
    joined(Prefix::User, &[&id.0.to_be_bytes()])
}

/// The row that maps a user name to its id.
pub fn user_by_name(name: &str) -> Vec<u8> {
    joined(Prefix::UserByName, &[name.as_bytes()])
}

pub fn user_rules(id: UserId) -> Vec<u8> {
    joined(Prefix::UserRules, &[&id.0.to_be_bytes()])
}

pub fn user_group(name: &str) -> Vec<u8> {
    joined(Prefix::UserGroup, &[name.as_bytes()])
}

pub fn ring_key(number: u32) -> Vec<u8> {
    joined(Prefix::RingKey, &[&number.to_be_bytes()])
}

pub fn access_key(access_key: &str) -> Vec<u8> {
    joined(Prefix::AccessKey, &[access_key.as_bytes()])
}

/// A backend in the control group.
pub fn backend(id: BackendId) -> Vec<u8> {
    joined(Prefix::Backend, &[&id.0.to_be_bytes()])
}

pub fn join_token(hash: [u8; 16]) -> Vec<u8> {
    joined(Prefix::JoinToken, &[&hash])
}

/// A node in the control group.
pub fn node(id: NodeId) -> Vec<u8> {
    joined(Prefix::Node, &[&id.0.to_be_bytes()])
}

/// The current object of a key. The object key comes last and needs no escape, so the prefix of a
/// list is a prefix of row keys.
pub fn head(bucket: BucketId, key: &str) -> Vec<u8> {
    joined(Prefix::Head, &[&bucket.0.to_be_bytes(), key.as_bytes()])
}

/// The bucket and object key of a head row.
pub fn split_head(key: &[u8]) -> Option<(BucketId, &str)> {
    let (bucket, text) = key.strip_prefix(&[Prefix::Head as u8])?.split_first_chunk::<8>()?;
    Some((BucketId(u64::from_be_bytes(*bucket)), std::str::from_utf8(text).ok()?))
}

/// The prefix of all rows of one kind in a bucket.
pub fn rows_of_bucket(prefix: Prefix, bucket: BucketId) -> Vec<u8> {
    joined(prefix, &[&bucket.0.to_be_bytes()])
}

/// The prefix of all rows (versions or uploads) whose object key starts with `text`.
pub fn rows_of_key_prefix(prefix: Prefix, bucket: BucketId, text: &str) -> Vec<u8> {
    let mut row = rows_of_bucket(prefix, bucket);
    push_escaped(&mut row, text);
    row
}

/// The prefix of all rows (versions or uploads) of one object key. Takes any text, since the
/// markers of lists may be longer than an object key.
pub fn rows_of_key(prefix: Prefix, bucket: BucketId, key: &str) -> Vec<u8> {
    let mut row = rows_of_key_prefix(prefix, bucket, key);
    row.extend_from_slice(&TERMINATOR);
    row
}

/// A version. Its id is inverted, so that the newest version of a key comes first.
pub fn version(bucket: BucketId, key: &ObjectKey, id: VersionId) -> Vec<u8> {
    let mut row = rows_of_key(Prefix::Version, bucket, key.as_str());
    row.extend(id.to_bytes().iter().map(|byte| !byte));
    row
}

/// The null version of a key. It comes last whatever its age; the value has its id.
pub fn null_version(bucket: BucketId, key: &ObjectKey) -> Vec<u8> {
    let mut row = rows_of_key(Prefix::Version, bucket, key.as_str());
    row.extend_from_slice(&NULL_SUFFIX);
    row
}

/// The bucket, object key and version id of a version row; no id for the null version.
pub fn split_version(key: &[u8]) -> Option<(BucketId, ObjectKey, Option<VersionId>)> {
    let (bucket, rest) = key.strip_prefix(&[Prefix::Version as u8])?.split_first_chunk::<8>()?;
    let (text, rest) = split_escaped(rest)?;
    let suffix: [u8; VersionId::ENCODED_LEN] = rest.try_into().ok()?;
    let id = (suffix != NULL_SUFFIX).then(|| VersionId::from_bytes(suffix.map(|byte| !byte)));
    Some((BucketId(u64::from_be_bytes(*bucket)), text, id))
}

/// The only manifest row of a version, or the prefix of all rows once it was split.
pub fn manifest(id: VersionId) -> Vec<u8> {
    joined(Prefix::Manifest, &[&id.to_bytes()])
}

/// One row of a split manifest.
pub fn manifest_row(id: VersionId, number: u16) -> Vec<u8> {
    joined(Prefix::Manifest, &[&id.to_bytes(), &number.to_be_bytes()])
}

pub fn manifest_index(id: VersionId) -> Vec<u8> {
    joined(Prefix::ManifestIndex, &[&id.to_bytes()])
}

pub fn blob(location: Location) -> Vec<u8> {
    location.key.append_to(joined(Prefix::Blob, &[&location.backend.0.to_be_bytes()]))
}

/// The location of a blob row.
pub fn split_blob(key: &[u8]) -> Option<Location> {
    split_location(Prefix::Blob, key)
}

pub fn damaged_copy(location: Location) -> Vec<u8> {
    location.key.append_to(joined(Prefix::DamagedCopy, &[&location.backend.0.to_be_bytes()]))
}

pub fn split_damaged_copy(key: &[u8]) -> Option<Location> {
    split_location(Prefix::DamagedCopy, key)
}

fn split_location(prefix: Prefix, key: &[u8]) -> Option<Location> {
    let (backend, rest) = key.strip_prefix(&[prefix as u8])?.split_first_chunk::<4>()?;
    Some(Location {
        backend: BackendId(u32::from_be_bytes(*backend)),
        key: BlobKey::from_bytes(rest)?,
    })
}

/// The prefix of all blobs that one epoch wrote to one backend.
pub fn blobs_of_epoch(
    backend: BackendId,
    generation: u32,
    shard: GroupId,
    node: NodeId,
    epoch: EpochId,
) -> Vec<u8> {
    joined(
        Prefix::Blob,
        &[
            &backend.0.to_be_bytes(),
            &generation.to_be_bytes(),
            &shard.0.to_be_bytes(),
            &node.0.to_be_bytes(),
            &epoch.0.to_be_bytes(),
        ],
    )
}

pub fn garbage(ready_at: TimeMs, location: Location) -> Vec<u8> {
    location.key.append_to(garbage_from(location.backend, ready_at))
}

/// Where the garbage of a backend begins that becomes ready at `time` or later.
pub fn garbage_from(backend: BackendId, time: TimeMs) -> Vec<u8> {
    joined(Prefix::Garbage, &[&backend.0.to_be_bytes(), &time.0.to_be_bytes()])
}

/// The time and location of a garbage index row.
pub fn split_garbage(key: &[u8]) -> Option<(TimeMs, Location)> {
    let (backend, rest) = key.strip_prefix(&[Prefix::Garbage as u8])?.split_first_chunk::<4>()?;
    let (ready, rest) = rest.split_first_chunk::<8>()?;
    let location = Location {
        backend: BackendId(u32::from_be_bytes(*backend)),
        key: BlobKey::from_bytes(rest)?,
    };
    Some((TimeMs(u64::from_be_bytes(*ready)), location))
}

pub fn move_source(location: Location) -> Vec<u8> {
    location.key.append_to(joined(Prefix::MoveSource, &[&location.backend.0.to_be_bytes()]))
}

/// The prefix of the move sources in a stored blob: the blob itself, or the former members of a pack.
pub fn move_sources_in(stored: Location) -> Vec<u8> {
    move_source(stored.with_form(BlobForm::Single))
}

/// The prefix of the index rows for the move sources of all blobs of a version.
pub fn move_sources_of_version(bucket: BucketId, version: VersionId) -> Vec<u8> {
    joined(Prefix::MoveSourceByBlob, &[&bucket.0.to_be_bytes(), &version.to_bytes()])
}

/// The prefix of the index rows for one blob's move sources.
pub fn move_sources_of(bucket: BucketId, version: VersionId, place: u32) -> Vec<u8> {
    let fields = [&bucket.0.to_be_bytes()[..], &version.to_bytes(), &place.to_be_bytes()];
    joined(Prefix::MoveSourceByBlob, &fields)
}

pub fn move_source_by_blob(source: &MoveSource) -> Vec<u8> {
    let blob = move_sources_of(source.bucket, source.version, source.place);
    [blob, move_source(source.location)].concat()
}

pub fn epoch(generation: u32, node: NodeId, epoch: EpochId) -> Vec<u8> {
    joined(
        Prefix::Epoch,
        &[&generation.to_be_bytes(), &node.0.to_be_bytes(), &epoch.0.to_be_bytes()],
    )
}

/// The key of an epoch's own row.
pub fn epoch_of(row: &Epoch) -> Vec<u8> {
    epoch(row.generation, row.node, row.id)
}

/// The prefix of all epochs of one node.
pub fn epochs_of_node(generation: u32, node: NodeId) -> Vec<u8> {
    joined(Prefix::Epoch, &[&generation.to_be_bytes(), &node.0.to_be_bytes()])
}

pub fn upload(bucket: BucketId, key: &ObjectKey, id: UploadId) -> Vec<u8> {
    upload_at_marker(bucket, key.as_str(), id)
}

/// Like [`upload`], but takes any text: the marker of a list may be longer than an object key.
pub fn upload_at_marker(bucket: BucketId, key: &str, id: UploadId) -> Vec<u8> {
    let mut row = rows_of_key(Prefix::Upload, bucket, key);
    row.extend_from_slice(&id.to_bytes());
    row
}

/// The bucket, object key and id of an upload row.
pub fn split_upload(key: &[u8]) -> Option<(BucketId, ObjectKey, UploadId)> {
    let (bucket, rest) = key.strip_prefix(&[Prefix::Upload as u8])?.split_first_chunk::<8>()?;
    let (text, rest) = split_escaped(rest)?;
    let id = UploadId::from_bytes(rest.try_into().ok()?);
    Some((BucketId(u64::from_be_bytes(*bucket)), text, id))
}

pub fn part(upload: UploadId, number: u16) -> Vec<u8> {
    joined(Prefix::Part, &[&upload.to_bytes(), &number.to_be_bytes()])
}

/// The prefix of all parts of an open upload.
pub fn parts_of(upload: UploadId) -> Vec<u8> {
    joined(Prefix::Part, &[&upload.to_bytes()])
}

pub fn completed(upload: UploadId) -> Vec<u8> {
    joined(Prefix::Completed, &[&upload.to_bytes()])
}

/// A bucket as this shard knows it.
pub fn shard_bucket(id: BucketId) -> Vec<u8> {
    joined(Prefix::ShardBucket, &[&id.0.to_be_bytes()])
}

/// A backend as this shard knows it.
pub fn shard_backend(id: BackendId) -> Vec<u8> {
    joined(Prefix::ShardBackend, &[&id.0.to_be_bytes()])
}

#[cfg(test)]
mod tests;
