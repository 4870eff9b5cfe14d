//! Object versions as the catalog stores them: all metadata that S3 returns, and the locations of their blobs. No
//! metadata is read from a backend.

pub mod access;
pub mod archived;
pub mod guards;
pub mod lock_changes;
pub mod lock_history;
pub mod parts;
pub mod replication;
pub mod replication_status;
pub mod selector;

use self::archived::Archived;
use self::guards::Guards;
use self::replication::ReplicationState;
use crate::etag::ETag;
use crate::id::form::{BlobForm, Extent};
use crate::id::{BackendId, BlobKey, UserId, VersionId};
use crate::object::replication_status::{MirrorState, ReplicationStatus};
use crate::object::selector::VersionSelector;
use crate::time::TimeMs;

/// Checksum algorithms that S3 clients may choose.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ChecksumAlgorithm {
    Crc32,
    Crc32c,
    Crc64Nvme,
    Sha1,
    Sha256,
    Sha512,
    Md5,
    Xxhash64,
    Xxhash3,
    Xxhash128,
}

impl ChecksumAlgorithm {
    /// Whether it is one of those that AWS added later, and that older releases do not know.
    pub fn is_later(self) -> bool {
        match self {
            Self::Crc32 | Self::Crc32c | Self::Crc64Nvme | Self::Sha1 | Self::Sha256 => false,
            Self::Sha512 | Self::Md5 | Self::Xxhash64 | Self::Xxhash3 | Self::Xxhash128 => true,
        }
    }
}

/// Whether a checksum covers the bytes, or the checksums of the parts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ChecksumScope {
    FullObject,
    Composite,
}

/// A checksum as S3 shows it; `value` is raw, not base64.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Checksum {
    pub algorithm: ChecksumAlgorithm,
    pub scope: ChecksumScope,
    pub value: Vec<u8>,
}

/// Content headers, kept and echoed as the client sent them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ContentHeaders {
    pub content_type: Option<String>,
    pub content_encoding: Option<String>,
    pub content_language: Option<String>,
    pub content_disposition: Option<String>,
    pub cache_control: Option<String>,
    pub expires: Option<String>,
    pub website_redirect: Option<String>,
}

/// What a client may store with an object beside its bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Attributes {
    pub headers: ContentHeaders,
    /// `x-amz-meta-*`, names in lower case without the prefix, in the order sent.
    pub user_metadata: Vec<(String, String)>,
    pub tags: Vec<(String, String)>,
    /// The S3 name of the storage class asked for; empty means STANDARD.
    pub storage_class: String,
    pub guards: Guards,
}

/// One copy of a blob at one backend.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Location {
    pub backend: BackendId,
    pub key: BlobKey,
}

impl Location {
    /// The pack and the extent in it, if this copy is stored in a pack.
    pub fn in_pack(self) -> Option<(Self, Extent)> {
        match self.key.form {
            BlobForm::Member(extent) => Some((self.with_form(BlobForm::Pack), extent)),
            BlobForm::Single | BlobForm::Pack => None,
        }
    }

    /// The object that the backend lists, restores and deletes: the copy's pack, or the copy itself.
    pub fn stored(self) -> Self {
        self.in_pack().map_or(self, |(pack, _)| pack)
    }

    pub fn with_form(self, form: BlobForm) -> Self {
        Self { key: BlobKey { form, ..self.key }, ..self }
    }
}

/// The immutable bytes of (part of) one version, with every copy of them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Blob {
    /// The size of the stored bytes, which the checksum also covers. [`Blob::content_bytes`] is the size for clients.
    pub size_bytes: u64,
    /// Verified on every full read, whatever checksum the client chose.
    pub crc64nvme: u64,
    /// In the order in which they are tried.
    pub copies: Vec<Location>,
    pub blob_encryption: Option<BlobEncryption>,
    pub compression: Option<Compression>,
    /// Verify ranges of a plain blob; `vaultaire_storage::pipeline::blocks` has the layout. Empty if
    /// the blob is small, compressed or encrypted, or was written below command level 21.
    pub block_checksums: Vec<u8>,
}

/// How a blob is compressed. That happens before it is encrypted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Compression {
    /// The size of the client's bytes, which the checksum also covers.
    pub size_bytes: u64,
    pub crc64nvme: u64,
    /// The sizes of the frames, so that a ranged read takes one request. Empty: they are only at the end of the blob.
    pub frame_sizes: Vec<u8>,
}

/// How a blob is encrypted. Moving or comparing blobs requires no key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BlobEncryption {
    /// The size before encryption. The checksum covers the same bytes.
    pub size_bytes: u64,
    pub crc64nvme: u64,
    /// The number of the ring's key. 0: a key that only the client has.
    pub ring_key: u32,
    /// The blob's own key is derived from these random bytes and the other key.
    pub salt: [u8; 32],
    /// The MD5 of the client's bytes, if the ETag is another value. Other stores need it to verify an
    /// upload. An SSE-C object is never uploaded to one, and has none.
    pub content_md5: Option<[u8; 16]>,
}

impl Blob {
    /// The number of bytes that the client sent.
    pub fn content_bytes(&self) -> u64 {
        self.compression.as_ref().map_or(self.decrypted_bytes(), |content| content.size_bytes)
    }

    /// Whether only the client has the key that encrypts it (SSE-C).
    pub fn has_customer_key(&self) -> bool {
        self.blob_encryption.as_ref().is_some_and(|blob_encryption| blob_encryption.ring_key == 0)
    }

    /// The CRC-64/NVME of the bytes that the client sent.
    pub fn content_crc64nvme(&self) -> u64 {
        let decrypted = self
            .blob_encryption
            .as_ref()
            .map_or(self.crc64nvme, |blob_encryption| blob_encryption.crc64nvme);
        self.compression.as_ref().map_or(decrypted, |content| content.crc64nvme)
    }

    /// The MD5 of the bytes that the client sent. None: the ETag has it, or the client has the key.
    pub fn content_md5(&self) -> Option<[u8; 16]> {
        self.blob_encryption.as_ref()?.content_md5
    }

    /// Its size without encryption.
    pub fn decrypted_bytes(&self) -> u64 {
        self.blob_encryption
            .as_ref()
            .map_or(self.size_bytes, |blob_encryption| blob_encryption.size_bytes)
    }

    /// The bytes that compression saves in each copy.
    pub fn compression_saved_bytes(&self) -> u64 {
        self.content_bytes().saturating_sub(self.decrypted_bytes())
    }
}

/// One part of a multipart object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Part {
    /// 1 to 10,000; numbers need not be consecutive.
    pub number: u16,
    /// Its ETag, which is not an MD5 under SSE-C and SSE-KMS.
    pub md5: [u8; 16],
    /// Raw value under the upload's algorithm, if it has one.
    pub checksum: Option<Vec<u8>>,
    pub blob: Blob,
}

impl Part {
    /// The MD5 of the bytes that the client sent, unless the client has the key.
    pub fn content_md5(&self) -> [u8; 16] {
        self.blob.content_md5().unwrap_or(self.md5)
    }
}

/// The most parts in a version's own row. Larger versions have manifest rows.
pub const INLINE_PARTS_MAX: usize = 16;

/// The number of parts in each row of a manifest with an index. A ranged read decodes whole rows.
pub const PARTS_PER_INDEXED_ROW: usize = 32;

/// The same for a split manifest without an index.
pub const PARTS_PER_ROW: usize = 250;

/// Where the bytes of a version are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Body {
    /// Put whole.
    Whole(Blob),
    /// Multipart, few parts, in order. An object that came whole from a source bucket has one part if its ETag is
    /// no MD5.
    Parts(Vec<Part>),
    /// Multipart, many parts: they are in manifest rows, under [`Version::manifest_id`].
    Manifest { parts: u16 },
    /// The data is still in the source bucket of a migrating bucket, under the object's own key. So are its headers,
    /// and its tags until they are changed here. In a bucket with Object Lock, its retention and legal hold are
    /// unknown until they have been read there.
    Original { is_retagged: bool, has_unread_locks: bool },
}

/// A manifest row: consecutive parts of a version that has many.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Manifest(pub Vec<Part>);

/// The tier that a version was last sent to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TierAssignment {
    pub tier: String,
    pub since: TimeMs,
    /// The number of the transition, unique since it comes from the command's log position.
    pub transition: u64,
}

/// One version of an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Version {
    pub id: VersionId,
    /// Shown as `null`: written while the bucket was not (or no longer) versioned.
    pub null: bool,
    /// Shown in place of `id`: its id at the store that it was migrated from.
    pub alias: Option<String>,
    pub owner: UserId,
    pub size_bytes: u64,
    /// The sum of [`Blob::compression_saved_bytes`].
    pub compression_saved_bytes: u64,
    pub etag: ETag,
    pub checksum: Option<Checksum>,
    /// S3's Last-Modified.
    pub modified: TimeMs,
    /// Whether a migration has moved it here, so that `modified` is from the source's clock. False: it
    /// is not known. Replicas do not have this flag.
    pub is_migrated: bool,
    /// Raised by every change of placement (I9).
    pub place_epoch: u64,
    pub attributes: Attributes,
    pub body: Body,
    /// None: it was never sent to another tier.
    pub tiered: Option<TierAssignment>,
    /// None: its bytes can be read at once.
    pub archived: Option<Archived>,
    pub replication: ReplicationState,
}

impl Version {
    /// What a tier charges for, after compression.
    pub fn billed_bytes(&self) -> u64 {
        self.size_bytes.saturating_sub(self.compression_saved_bytes)
    }

    /// The pack of its first copy that is in one.
    pub fn pack(&self) -> Option<Location> {
        let Body::Whole(blob) = &self.body else { return None };
        blob.copies.iter().find_map(|copy| Some(copy.in_pack()?.0))
    }

    pub fn is_original(&self) -> bool {
        matches!(self.body, Body::Original { .. })
    }

    /// Whether it is known to come from the source of a migration, before or after its move.
    pub fn is_imported(&self) -> bool {
        self.is_original() || self.is_migrated || self.id.is_imported()
    }

    /// Whether the version is still in a source bucket, whose retention and legal hold have not been read.
    pub fn has_unread_locks(&self) -> bool {
        matches!(self.body, Body::Original { has_unread_locks: true, .. })
    }

    /// The version id that clients see.
    pub fn shown_id(&self) -> String {
        shown_id(self.id, self.null, self.alias.as_deref())
    }

    /// Its version id at the source. None: it was not imported from a versioned bucket.
    pub fn source_id(&self) -> Option<&str> {
        self.id.is_imported().then(|| self.alias.as_deref().unwrap_or("null"))
    }
}

/// What a version row holds.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(
    clippy::large_enum_variant,
    reason = "nearly all are objects; boxing would cost each an allocation"
)]
pub enum VersionEntry {
    Object(Version),
    DeleteMarker(DeleteMarker),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeleteMarker {
    pub id: VersionId,
    pub null: bool,
    pub alias: Option<String>,
    pub owner: UserId,
    pub modified: TimeMs,
    pub replication: ReplicationStatus,
    pub mirror: MirrorState,
}

impl DeleteMarker {
    /// The version id that clients see.
    pub fn shown_id(&self) -> String {
        shown_id(self.id, self.null, self.alias.as_deref())
    }
}

impl VersionEntry {
    /// The object; none if this is a delete marker.
    pub fn object(self) -> Option<Version> {
        match self {
            Self::Object(version) => Some(version),
            Self::DeleteMarker(_) => None,
        }
    }

    pub fn id(&self) -> VersionId {
        match self {
            Self::Object(version) => version.id,
            Self::DeleteMarker(marker) => marker.id,
        }
    }

    pub fn alias(&self) -> Option<&str> {
        match self {
            Self::Object(version) => version.alias.as_deref(),
            Self::DeleteMarker(marker) => marker.alias.as_deref(),
        }
    }

    /// The version id that clients see.
    pub fn shown_id(&self) -> String {
        shown_id(self.id(), self.null(), self.alias())
    }

    /// 0 for a delete marker.
    pub fn size_bytes(&self) -> u64 {
        match self {
            Self::Object(version) => version.size_bytes,
            Self::DeleteMarker(_) => 0,
        }
    }

    pub fn compression_saved_bytes(&self) -> u64 {
        match self {
            Self::Object(version) => version.compression_saved_bytes,
            Self::DeleteMarker(_) => 0,
        }
    }

    pub fn modified(&self) -> TimeMs {
        match self {
            Self::Object(version) => version.modified,
            Self::DeleteMarker(marker) => marker.modified,
        }
    }

    /// None for a delete marker.
    pub fn tags(&self) -> &[(String, String)] {
        match self {
            Self::Object(version) => &version.attributes.tags,
            Self::DeleteMarker(_) => &[],
        }
    }

    pub fn replication(&self) -> ReplicationStatus {
        match self {
            Self::Object(version) => version.replication.status,
            Self::DeleteMarker(marker) => marker.replication,
        }
    }

    pub fn with_replication(mut self, status: ReplicationStatus) -> Self {
        match &mut self {
            Self::Object(version) => version.replication.status = status,
            Self::DeleteMarker(marker) => marker.replication = status,
        }
        self
    }

    /// How a query asks for it.
    pub fn selector(&self) -> VersionSelector {
        VersionSelector::of(self.id(), self.null())
    }

    /// Whether S3 shows the version id as `null`.
    pub fn null(&self) -> bool {
        match self {
            Self::Object(version) => version.null,
            Self::DeleteMarker(marker) => marker.null,
        }
    }
}

fn shown_id(id: VersionId, null: bool, alias: Option<&str>) -> String {
    if null { "null".to_owned() } else { alias.map_or_else(|| id.to_string(), str::to_owned) }
}
