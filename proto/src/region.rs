//! The requests and responses of cross-region replication. Regions are separate clusters that are upgraded one by
//! one, so fields are only ever added. No request shortens active COMPLIANCE retention, and only a joined site can
//! remove data.

use crate::catalog::{ListPage, ListedVersion};
use crate::id::{BucketId, ClusterId, GroupId, UserId, VersionId};
use crate::name::{BucketName, ObjectKey};
use crate::object::guards::{Encryption, Guards};
use crate::object::replication::ReplicationState;
use crate::object::{Attributes, Blob, Body, DeleteMarker, Part, Version, VersionEntry};
use crate::row::link::Taken;
use crate::row::mirror::MirroredRemoval;
use crate::row::replication::Receipt;
use crate::row::tombstone::{Removal, Revival};
use crate::time::TimeMs;

/// The policy of the user as which another region signs. `apply` stores it, so it never changes.
pub const REMOTE_POLICY: &str = r#"{"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Resource": "arn:aws:s3:::*/*",
 "Action": ["s3:ReplicateObject", "s3:ReplicateDelete", "s3:ReplicateTags", "s3:GetObjectVersionForReplication"]}]}"#;
/// The query parameter that distinguishes these requests from S3 requests. Its value is the SHA-256 of the message,
/// so that the signature covers the message.
pub const PARAMETER: &str = "replica";
/// A body begins with the length of its message, in so many bytes. Bytes of an object may follow that.
pub const LENGTH_BYTES: usize = 4;
/// More than a version of 10,000 parts takes, or an offer of the most versions with the most metadata.
pub const MESSAGE_BYTES_MAX: usize = 16 * 1024 * 1024;
/// The most versions in one offer.
pub const OFFERED_MAX: usize = 200;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RegionCall {
    pub from: ClusterId,
    pub request: RegionRequest,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RegionRequest {
    /// Asks the remote to identify itself.
    Greet,
    /// An encrypted `site::call::SiteCall`.
    Site {
        encrypted: Vec<u8>,
    },
    /// Checks whether a bucket can accept replicas in these storage classes, and with locks.
    Inspect {
        to: RemoteBucket,
        storage_classes: Vec<String>,
        needs_lock: bool,
    },
    /// Delivers the changes that need no data: delete markers, and tags and locks of known versions. Parts are not
    /// listed.
    Offer {
        to: RemoteBucket,
        replicas: Vec<Replica>,
    },
    /// The bytes of an object that was put whole follow.
    Put {
        to: RemoteBucket,
        replica: Replica,
    },
    /// Begins or resumes the transfer of a multipart object.
    Begin {
        to: RemoteBucket,
        replica: Replica,
    },
    /// The bytes of one part follow.
    PutPart {
        to: RemoteBucket,
        key: ObjectKey,
        version: VersionId,
        part: Part,
    },
    Complete {
        to: RemoteBucket,
        replica: Replica,
    },
    Note(ProgressReport),
    /// Answers once all that was written so far for the caller's bucket of this name has arrived there.
    CatchUp {
        destination: BucketName,
    },
    /// Asks for the replication lag of every bucket that replicates to the caller.
    Lag,
    /// A page of versions after a key and an id.
    List {
        of: RemoteBucket,
        after: Option<(ObjectKey, VersionId)>,
    },
    /// Is answered with the bytes of a version: those of the part with this index, if it has parts.
    Fetch {
        of: RemoteBucket,
        key: ObjectKey,
        version: VersionId,
        null: bool,
        place: u32,
    },
    /// Reports that a version or a delete marker was removed.
    Remove {
        to: RemoteBucket,
        removal: RemoteRemoval,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RegionAnswer {
    Done,
    /// `sends_back`: whether it replicates to the caller. `had_versions`: whether the bucket has versions
    /// of its own from before it replicated. After `Inspect` both are about that bucket.
    Greeting {
        cluster: ClusterId,
        now: TimeMs,
        sends_back: bool,
        had_versions: bool,
        /// One for each class that `Inspect` has named.
        prices: Vec<TierPrice>,
    },
    /// An encrypted `site::call::SiteAnswer`.
    Site {
        encrypted: Vec<u8>,
    },
    /// One for each offered version.
    Verdicts {
        verdicts: Vec<Verdict>,
    },
    /// The numbers of the parts that have arrived.
    Begun {
        parts: Vec<u32>,
    },
    /// `buckets` has an id for each recovery point, or 0.
    Noted {
        cluster: ClusterId,
        receipt: Receipt,
        is_repairing: bool,
        buckets: Vec<u64>,
        taken: Vec<Taken>,
    },
    Listed {
        page: ListPage<ListedVersion>,
        /// Whether the versions have their tags and locks. Older releases omit them.
        has_attributes: bool,
        /// The positions in the page of the versions that are in an archive.
        archived: Vec<u32>,
        /// The positions of the versions whose master key is lost.
        undecryptable: Vec<u32>,
    },
    /// `buckets` is true only if the caller still knows all `receipts`. Otherwise the caller has lost
    /// data, and the sender has not noticed yet.
    Lagging {
        receipts: Vec<ShardReceipt>,
        buckets: Vec<RemoteLag>,
        /// The time since the answering node had a client's request to a replicated bucket.
        idle_ms: u64,
        /// The number of its latest change of identities and settings. 0: it is not a site.
        site_sequence: u64,
        /// An operator has paused deletions, so no other site may expire shared versions.
        has_paused_deletions: bool,
        /// The answering region refuses writes or cannot read some objects, so clients are no better off there.
        is_degraded: bool,
    },
}

/// The last receipt that one shard has from the caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShardReceipt {
    pub shard: GroupId,
    pub receipt: Receipt,
}

/// The replication backlog for one bucket of the caller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoteLag {
    pub bucket: BucketName,
    pub lag_ms: u64,
    pub is_refilling: bool,
    /// Why the backlog is not being sent. Empty: it is, or the caller cannot be reached.
    pub problem: String,
    /// The age of the newest version that has failed, or that a disabled rule has skipped. A refill whose
    /// versions have failed is incomplete at any later time, so its age is 0.
    pub failed_ms: Option<u64>,
    /// Recent versions are being offered again, because a third site was removed or has lost data.
    pub is_resynchronizing: bool,
    /// What the answering site has of the other sites. It sends none of that as backlog.
    pub received: Vec<ReceivedWrites>,
}

/// A site's recovery point for the writes of a third site.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReceivedWrites {
    pub site: String,
    /// By the clock of that third site. 0: older versions are still on their way.
    pub until: TimeMs,
    /// When its last progress report arrived, by the clock of the answering site.
    pub noted_at: TimeMs,
}

/// A bucket of the region that is asked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoteBucket {
    pub name: BucketName,
    /// The name that its owner must have, so that no tenant reaches another one's bucket.
    pub owner: String,
    /// The lineage that its site entry must have, so that no version reaches an earlier or later bucket of
    /// that name. 0: the two buckets are not shared between sites.
    pub site_epoch: u64,
    /// Whether the request is for a client's rule, which the owner's access in that region limits.
    pub acts_as_owner: bool,
}

/// What a replica costs in a tier of the region that is asked, with all its copies, in nano-dollars.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TierPrice {
    pub tier: String,
    /// None: the tier has no price, and the other numbers mean nothing.
    pub gibibyte_month: Option<u64>,
    /// What each object and each part costs besides its bytes.
    pub object_month: u64,
    pub billed_bytes_min: u64,
    pub put: u64,
    /// What a multipart upload to a cloud backend adds: once, and for each part. Earlier releases send zero.
    pub multipart_start: u64,
    pub part: u64,
}

/// A version that is being replicated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replica {
    pub key: ObjectKey,
    /// See [`portable`].
    pub entry: VersionEntry,
    /// The number of the sender's queue row. It distinguishes a new transfer from a repeat, which must not bring back
    /// a version that was removed meanwhile.
    pub number: u64,
    pub storage_class: String,
    /// Whether the version was queued by its write, and not by a pass over existing versions.
    pub is_new: bool,
    /// Identifies the shard's replication link to which `number` belongs.
    pub source: u64,
    /// The named key that is to encrypt it there.
    pub key_id: Option<String>,
    pub revival: Revival,
    /// Whether every change of its locks has an ID.
    pub has_lock_history: bool,
    /// The buckets of other regions in which a client has removed the version: see `RemovedElsewhere`.
    pub erased_in: Vec<u64>,
}

/// A removal in the region that sends it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoteRemoval {
    pub key: ObjectKey,
    /// The removed version, and the row that is sent.
    pub row: Taken,
    pub null: bool,
    pub removal: Removal,
    /// The sender's bucket.
    pub bucket: BucketId,
    /// Only between sites that mirror the bucket.
    pub mirrored: Option<MirroredRemoval>,
}

/// The destination's response to one offered version.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Verdict {
    /// Whether it is unknown there, and needs its bytes.
    pub is_wanted: bool,
    /// Why the destination refuses the version.
    pub refusal: Option<String>,
}

/// The progress report of one sending shard, with the recovery points of its buckets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProgressReport {
    pub shard: GroupId,
    pub shards: u16,
    pub receipt: Receipt,
    pub sent_at: TimeMs,
    pub recovery_points: Vec<RemoteRecoveryPoint>,
    /// When the shard last detected that it had lost versions which it had sent. 0: never.
    pub lost_at: TimeMs,
    /// The replication links for which the sender asks for the last received queue row.
    pub sources: Vec<u64>,
}

/// A recovery point, for a bucket as its sender knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoteRecoveryPoint {
    pub bucket: BucketName,
    /// The recovery point does not count for another bucket of that name.
    pub id: Option<BucketId>,
    pub until: Option<TimeMs>,
    pub except: u64,
}

/// A version without the fields that are local to a cluster: users, locations, keys and tiers. Its blobs have the
/// size and the checksum of the plain bytes. An SSE-C object cannot be decrypted, so its blobs are described as they
/// are stored.
pub fn portable(entry: VersionEntry) -> VersionEntry {
    let mut version = match entry {
        VersionEntry::Object(version) => version,
        VersionEntry::DeleteMarker(marker) => {
            return VersionEntry::DeleteMarker(DeleteMarker { owner: UserId(0), ..marker });
        }
    };
    version.strip_local_retention();

    let plain = |blob: &Blob| {
        if blob.has_customer_key() {
            return Blob { copies: Vec::new(), ..blob.clone() };
        }
        Blob {
            size_bytes: blob.content_bytes(),
            crc64nvme: blob.content_crc64nvme(),
            ..Blob::default()
        }
    };
    let body = match version.body {
        Body::Whole(blob) => Body::Whole(plain(&blob)),
        Body::Parts(parts) => Body::Parts(
            parts.into_iter().map(|part| Part { blob: plain(&part.blob), ..part }).collect(),
        ),
        body @ (Body::Manifest { .. } | Body::Original { .. }) => body,
    };
    let Guards { retention, legal_hold, encryption, acl: _ } = version.attributes.guards;
    let encryption = encryption.map(|encryption| match encryption {
        // The destination chooses its own key, and keeps the context.
        Encryption::Named { context, .. } if !context.is_empty() => {
            Encryption::Named { id: String::new(), number: 0, context }
        }
        Encryption::Cluster | Encryption::Named { .. } => Encryption::Cluster,
        customer @ Encryption::Customer(_) => customer,
    });
    let guards = Guards { acl: None, retention, legal_hold, encryption };
    VersionEntry::Object(Version {
        owner: UserId(0),
        compression_saved_bytes: 0,
        place_epoch: 1,
        is_migrated: false,
        attributes: Attributes { guards, ..version.attributes },
        body,
        tiered: None,
        archived: None,
        replication: ReplicationState { manifest: None, ..version.replication },
        ..version
    })
}
