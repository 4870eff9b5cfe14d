//! The commands of cross-region replication. They store versions and removals that arrive from other regions, and
//! record the results of sending. A *link* holds the queues from one bucket to one destination, and a *pass* scans
//! the bucket to queue existing versions.

use crate::command::{CreateUpload, Target};
use crate::id::{BucketId, GroupId, LinkId, UploadId, UserId, VersionId};
use crate::name::ObjectKey;
use crate::object::{Blob, VersionEntry};
use crate::row::link::{Contact, Lane, Taken};
use crate::row::mirror::MirroredRemoval;
use crate::row::tombstone::{Removal, Revival};

/// The most deliveries in one command.
pub const DELIVERIES_MAX: usize = 1000;

/// Inserts a version from another region. If the version exists already, only newer tags and locks are merged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PutReplica {
    pub target: Target,
    /// The version, with an owner, an ACL and encryption of this cluster. Its body is ignored.
    pub entry: VersionEntry,
    pub bytes: ReplicaBytes,
    /// The tier that it moves to at once.
    pub tier: Option<String>,
    /// Whether the version was queued by its write, and not by a pass.
    pub is_new: bool,
    pub digest: [u8; 16],
    /// The sender's queue row for this version.
    pub taken: Option<Taken>,
    pub revival: Revival,
    /// Whether every change of its locks has an ID.
    pub has_lock_history: bool,
    /// Whether it is refused if it would lift a legal hold or shorten an active retention.
    pub keeps_locks: bool,
    /// The buckets of other regions in which a client has removed the version: see `RemovedElsewhere`.
    pub erased_in: Vec<u64>,
    /// From level 23 on: whether it is a write that a joined site has already accepted.
    pub ignores_quota: bool,
}

/// Applies a removal in another region. Unless it is mirrored, it removes no data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoveReplica {
    pub target: Target,
    pub version: VersionId,
    pub null: bool,
    pub removal: Removal,
    /// See [`remote_bucket_id`](crate::row::tombstone::remote_bucket_id).
    pub sender: u64,
    /// The owner of a delete marker that replaces a purged one.
    pub owner: UserId,
    pub taken: Option<Taken>,
    /// From level 23 on.
    pub mirrored: Option<MirroredRemoval>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangeMirror {
    pub target: Target,
    pub change: MirrorChange,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MirrorChange {
    /// Queues the version or its deletion for a site whose copy differs.
    Offer { version: VersionId, null: bool, link: LinkId },
    /// Returns a version from the recovery area to the bucket, at all sites. A delete marker returns only
    /// if it would hide a version that is still in the area. `is_forced`: also if it would become current
    /// in place of an entry that never arrived here.
    Recover { version: VersionId, null: bool, is_forced: bool },
    /// Destroys a version in a recovery area once its time has passed. `is_forced`: at once, and also one
    /// that a deleted bucket still has.
    Destroy { version: VersionId, null: bool, is_forced: bool },
    /// Aborts an upload in a deleted bucket.
    DiscardUpload { upload: UploadId },
}

/// Where the bytes of a replica are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReplicaBytes {
    /// No data was sent: the replica is a delete marker, or is expected to exist here already.
    Absent,
    /// On their backends.
    Whole(Blob),
    /// In this number of parts of its upload.
    Uploaded { parts: u16 },
}

/// Begins the upload for a replica that has parts, unless it was begun before.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BeginReplica {
    pub upload: CreateUpload,
    pub version: VersionId,
}

/// The ID is derived from the version, so that an interrupted transfer finds its parts again.
pub fn upload_of_replica(
    shard: GroupId,
    bucket: BucketId,
    key: &ObjectKey,
    version: VersionId,
) -> UploadId {
    let name = [&bucket.0.to_be_bytes()[..], &version.to_bytes(), key.as_str().as_bytes()].concat();
    UploadId { shard, created: VersionId::of_hash(xxhash_rust::xxh3::xxh3_128(&name)) }
}

/// The results of a shard's contact with a remote. The command also advances the shard's time, and with it the
/// recovery point.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicasSent {
    /// If `heard` is absent, the previous value is kept.
    pub contact: Contact,
    /// Only the links that have something to report.
    pub links: Vec<LinkNews>,
}

impl ReplicasSent {
    /// Moves each refusal after the first into a command of its own, because a command queues at most one event
    /// notification. The returned commands may be committed in any order, after this one.
    pub fn split_off_refusals(&mut self) -> Vec<Self> {
        let contact = Contact { heard: None, ..self.contact.clone() };
        let mut has_refusal = false;
        let mut commands = Vec::new();

        for news in &mut self.links {
            let is_further_refusal = |delivery: &mut Delivery| {
                delivery.refusal.is_some() && std::mem::replace(&mut has_refusal, true)
            };
            for refusal in news.deliveries.extract_if(.., is_further_refusal) {
                let links = vec![LinkNews {
                    bucket: news.bucket,
                    link: news.link,
                    destination_id: news.destination_id,
                    problem: news.problem.clone(),
                    deliveries: vec![refusal],
                    taken: Vec::new(),
                }];
                commands.push(Self { contact: contact.clone(), links });
            }
        }
        commands
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LinkNews {
    pub bucket: BucketId,
    pub link: LinkId,
    /// 0: the remote has no such bucket.
    pub destination_id: BucketId,
    pub problem: String,
    pub deliveries: Vec<Delivery>,
    /// The last queue rows that the remote's shards have received. The sender asks for them before it sends anything.
    pub taken: Vec<Taken>,
}

/// The result of sending one queued row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delivery {
    pub lane: Lane,
    pub number: u64,
    pub revision: u64,
    /// Why the destination refused the version. None: it was delivered.
    pub refusal: Option<String>,
    /// From level 22 on: the destination lacks the version, and a pass has not offered its data.
    pub is_missing: bool,
}

/// Changes of a link. Each touches one page of rows, and answers whether there are more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkChange {
    BeginPass,
    /// Begins a pass that also sends the data versions which the destination has removed.
    BeginRestoringPass,
    /// Begins a pass that cannot bring back a version which the destination has removed.
    BeginRecentPass,
    /// Continues the pass. Does nothing while many existing versions are queued already.
    ContinuePass,
    /// Releases the delete markers that the mass-deletion guard holds, and suspends the guard for an hour.
    Release,
    /// Queues failed versions again, like new ones.
    Retry,
    /// Deletes the rows of a link that was removed.
    Purge,
    /// An operator accepts the skipped versions and the lost writes, which are no longer reported.
    Acknowledge,
    /// The destination has sent back the writes that the shard had lost.
    ForgetLoss,
}
