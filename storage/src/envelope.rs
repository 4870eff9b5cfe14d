//! The envelope: the facts that disaster recovery needs to use a blob whose catalog row is lost. It is stored
//! with the blob's object name, in its label or in a cloud store's metadata, and contains nothing secret.
//!
//! | Bytes, little-endian | |
//! |---|---|
//! | 0 | the format: 1; 2 with the [`Settings`]; 3 with the bucket; 4 with both |
//! | 1 | flags: 1 compressed, 2 encrypted, 4 has a checksum, 8 the time is the start of the upload, 16 migrated, 32 `If-None-Match`, 64 `If-Match`, 128 salvaged; 64 and 128 together: retained |
//! | 2 to 7 | when the object was written, in milliseconds |
//! | 8 to 15 | the CRC-64/NVME of the stored bytes |
//! | 16 to 23 | the settings, unless they are the defaults |
//! | the last 9 | the [`BucketDigest`], which ends with flags: 1 has a policy, 2 versioning is enabled |

pub mod settings;

use bytes::{Buf, BufMut};
use crc_fast::crc32_iscsi as crc32c;
use settings::Settings;
use vaultaire_proto::level::DEFAULT_BACKUPS_LEVEL;
use vaultaire_proto::object::{Attributes, Blob};
use vaultaire_proto::row::{Bucket, Versioning};
use vaultaire_proto::{Catalog, TimeMs};

const WITHOUT_SETTINGS: u8 = 1;
const WITH_SETTINGS: u8 = 2;
const WITH_BUCKET: u8 = 3;
const WITH_SETTINGS_AND_BUCKET: u8 = 4;
const FIXED_BYTES: usize = 16;
const COMPRESSED: u8 = 1;
const ENCRYPTED: u8 = 2;
const HAS_CHECKSUM: u8 = 4;
const UPLOAD_START: u8 = 8;
const MIGRATED: u8 = 16;
const IF_ABSENT: u8 = 32;
const IF_MATCH: u8 = 64;
const SALVAGED: u8 = 128;
const RETAINED: u8 = IF_MATCH | SALVAGED;
const BUCKET_HAS_POLICY: u8 = 1;
const BUCKET_IS_VERSIONED: u8 = 2;
const TIME_BYTES: usize = 6;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Envelope {
    /// When the object was written. A move or a repair does not make it newer.
    pub created: TimeMs,
    /// Whether `created` is the start of the upload. Overlapping uploads take effect in the order in
    /// which they end, which the backend's own timestamp shows.
    pub is_upload_start: bool,
    /// Whether the object came from the source of a migration, whose clock gave `created`. False: it
    /// is not known. Readers that do not know this flag ignore it.
    pub is_migrated: bool,
    pub is_compressed: bool,
    pub is_encrypted: bool,
    /// The checksum of the stored bytes. A PUT does not know it in advance, so the backend adds it if it
    /// writes the envelope after it has seen the whole body.
    pub crc64nvme: Option<u64>,
    pub settings: Settings,
    pub write: WriteKind,
    pub bucket: Option<BucketDigest>,
}

/// How a blob was written. A blob is stored before its request commits, so a conditional write that was
/// refused may have left one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteKind {
    /// Also a move, a repair, or any write of an earlier release.
    Unconditional,
    IfAbsent,
    IfMatch,
    /// A copy of another blob that had no row.
    Salvage,
    /// A copy of deleted data that backups retain. A restore may attach it to its row again, but never salvages it.
    Retained,
}

/// Shows whether restored metadata has the bucket as it was when the blob was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BucketDigest {
    /// The CRC-32C of the owner's ID.
    pub owner: u32,
    /// The CRC-32C of the bucket's ID and of the number of its changes.
    pub configuration: u32,
    pub has_policy: bool,
    pub is_versioned: bool,
}

impl BucketDigest {
    pub fn of(bucket: &Bucket) -> Self {
        // A recovery raises only the upper half of the generation.
        let changes = &bucket.generation.to_le_bytes()[..4];

        Self {
            owner: crc32c(&bucket.owner.0.to_le_bytes()),
            configuration: crc32c(&[&bucket.id.0.to_le_bytes(), changes].concat()),
            has_policy: bucket.has_policy,
            is_versioned: bucket.versioning == Versioning::Enabled,
        }
    }

    fn split(mut bytes: &[u8]) -> Option<(Self, &[u8])> {
        let owner = bytes.try_get_u32_le().ok()?;
        let configuration = bytes.try_get_u32_le().ok()?;
        let flags = bytes.try_get_u8().ok()?;

        let has_policy = flags & BUCKET_HAS_POLICY != 0;
        let is_versioned = flags & BUCKET_IS_VERSIONED != 0;
        Some((Self { owner, configuration, has_policy, is_versioned }, bytes))
    }

    fn encode(self, fields: &mut Vec<u8>) {
        fields.put_u32_le(self.owner);
        fields.put_u32_le(self.configuration);
        fields.put_u8(
            u8::from(self.has_policy) * BUCKET_HAS_POLICY
                + u8::from(self.is_versioned) * BUCKET_IS_VERSIONED,
        );
    }
}

impl WriteKind {
    fn flag(self) -> u8 {
        match self {
            Self::Unconditional => 0,
            Self::IfAbsent => IF_ABSENT,
            Self::IfMatch => IF_MATCH,
            Self::Salvage => SALVAGED,
            Self::Retained => RETAINED,
        }
    }

    fn of_flags(flags: u8) -> Self {
        let mut flagged =
            [Self::Retained, Self::IfAbsent, Self::IfMatch, Self::Salvage].into_iter();
        flagged.find(|kind| flags & kind.flag() == kind.flag()).unwrap_or(Self::Unconditional)
    }
}

impl Envelope {
    /// For a body whose encoding is not decided yet.
    pub fn new(created: TimeMs) -> Self {
        Self {
            created,
            is_upload_start: false,
            is_migrated: false,
            is_compressed: false,
            is_encrypted: false,
            crc64nvme: None,
            settings: Settings::default(),
            write: WriteKind::Unconditional,
            bucket: None,
        }
    }

    pub fn of(blob: &Blob, created: TimeMs) -> Self {
        Self {
            created,
            is_upload_start: false,
            is_migrated: false,
            is_compressed: blob.compression.is_some(),
            is_encrypted: blob.blob_encryption.is_some(),
            crc64nvme: Some(blob.crc64nvme),
            settings: Settings::default(),
            write: WriteKind::Unconditional,
            bucket: None,
        }
    }

    /// Records the storage class and the lock of the object.
    pub fn with_settings(self, attributes: &Attributes) -> Self {
        Self { settings: Settings::of(attributes), ..self }
    }

    /// Records the bucket's digest, once every node's release can read that format.
    pub fn in_bucket(self, catalog: &dyn Catalog, bucket: &Bucket) -> Self {
        Self {
            bucket: catalog.supports(DEFAULT_BACKUPS_LEVEL).then(|| BucketDigest::of(bucket)),
            ..self
        }
    }

    pub fn is_retained(self) -> bool {
        self.write == WriteKind::Retained
    }

    /// When the object took effect, given the time at which its backend stored this copy.
    pub fn completed(self, stored: Option<TimeMs>) -> TimeMs {
        stored.filter(|_| self.is_upload_start).map_or(self.created, |end| end.max(self.created))
    }

    pub fn encode(self) -> Vec<u8> {
        let flags = u8::from(self.is_compressed) * COMPRESSED
            + u8::from(self.is_encrypted) * ENCRYPTED
            + u8::from(self.crc64nvme.is_some()) * HAS_CHECKSUM
            + u8::from(self.is_upload_start) * UPLOAD_START
            + u8::from(self.is_migrated) * MIGRATED
            + self.write.flag();

        let has_settings = self.settings != Settings::default();

        let mut fields =
            Vec::with_capacity(FIXED_BYTES + settings::BYTES + size_of::<BucketDigest>());
        fields.put_u8(match (has_settings, self.bucket) {
            (false, None) => WITHOUT_SETTINGS,
            (true, None) => WITH_SETTINGS,
            (false, Some(_)) => WITH_BUCKET,
            (true, Some(_)) => WITH_SETTINGS_AND_BUCKET,
        });
        fields.put_u8(flags);
        fields.put_uint_le(self.created.0, TIME_BYTES);
        fields.put_u64_le(self.crc64nvme.unwrap_or_default());
        if has_settings {
            self.settings.encode(&mut fields);
        }
        if let Some(bucket) = self.bucket {
            bucket.encode(&mut fields);
        }
        fields
    }

    /// Returns `None` if the bytes are no envelope, or one in a newer format.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (envelope, rest) = Self::split(bytes)?;
        rest.is_empty().then_some(envelope)
    }

    /// The envelope at the start of some bytes, and the bytes after it.
    pub fn split(bytes: &[u8]) -> Option<(Self, &[u8])> {
        let (mut fields, rest) = bytes.split_at_checked(FIXED_BYTES)?;
        let format = fields.get_u8();
        let (settings, rest) = match format {
            WITHOUT_SETTINGS | WITH_BUCKET => (Settings::default(), rest),
            WITH_SETTINGS | WITH_SETTINGS_AND_BUCKET => Settings::split(rest)?,
            _ => return None,
        };
        let (bucket, rest) = match format {
            WITH_BUCKET | WITH_SETTINGS_AND_BUCKET => {
                BucketDigest::split(rest).map(|(digest, rest)| (Some(digest), rest))?
            }
            _ => (None, rest),
        };

        let flags = fields.get_u8();
        let envelope = Self {
            created: TimeMs(fields.get_uint_le(TIME_BYTES)),
            is_upload_start: flags & UPLOAD_START != 0,
            is_migrated: flags & MIGRATED != 0,
            is_compressed: flags & COMPRESSED != 0,
            is_encrypted: flags & ENCRYPTED != 0,
            crc64nvme: (flags & HAS_CHECKSUM != 0).then(|| fields.get_u64_le()),
            settings,
            write: WriteKind::of_flags(flags),
            bucket,
        };
        Some((envelope, rest))
    }
}

#[cfg(test)]
mod tests {
    use vaultaire_proto::object::guards::{Retention, RetentionMode};

    use super::*;

    #[test]
    fn an_upload_takes_effect_at_its_end_and_a_move_changes_nothing() {
        let moved = Envelope::new(TimeMs(1500));
        let uploaded = Envelope { is_upload_start: true, ..moved };

        assert_eq!(moved.completed(Some(TimeMs(9000))), TimeMs(1500));
        assert_eq!(uploaded.completed(Some(TimeMs(9000))), TimeMs(9000));
        assert_eq!(uploaded.completed(Some(TimeMs(1000))), TimeMs(1500), "stores round to seconds");
    }

    #[test]
    fn the_stored_layout_never_changes() {
        let stored = [1, 14, 2, 1, 0, 0, 0, 0, 9, 0, 0, 0, 0, 0, 0, 0];
        let envelope = Envelope {
            created: TimeMs(258),
            is_upload_start: true,
            is_migrated: false,
            is_compressed: false,
            is_encrypted: true,
            crc64nvme: Some(9),
            settings: Settings::default(),
            write: WriteKind::Unconditional,
            bucket: None,
        };

        assert_eq!(envelope.encode(), stored);
        assert_eq!(Envelope::decode(&stored), Some(envelope));
        assert_eq!(Envelope::decode(&stored[..15]), None);

        let migrated = Envelope { is_migrated: true, ..envelope };
        assert_eq!(migrated.encode()[..2], [1, 30]);
        assert_eq!(Envelope::decode(&migrated.encode()), Some(migrated));
    }

    #[test]
    fn the_bucket_comes_last() {
        let stored = [3, 64, 5, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 7, 0, 0, 0, 9, 0, 0, 0, 2];
        let bucket = Some(BucketDigest {
            owner: 7,
            configuration: 9,
            has_policy: false,
            is_versioned: true,
        });
        let envelope = Envelope { write: WriteKind::IfMatch, bucket, ..Envelope::new(TimeMs(5)) };
        assert_eq!(envelope.encode(), stored);
        assert_eq!(Envelope::decode(&stored), Some(envelope));
        assert_eq!(Envelope::decode(&stored[..23]), None);

        let both = envelope
            .with_settings(&Attributes { storage_class: "GLACIER".into(), ..Default::default() });
        assert_eq!((both.encode()[0], &both.encode()[24..]), (4, &stored[16..]));
        assert_eq!(Envelope::decode(&both.encode()), Some(both));
    }

    #[test]
    fn settings_follow_in_the_second_format() {
        let stored = [2, 0, 5, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 2, 6, 2, 1, 0, 0, 0, 0];
        let mut attributes =
            Attributes { storage_class: "STANDARD_IA".into(), ..Default::default() };
        attributes.guards.legal_hold = true;
        attributes.guards.retention =
            Some(Retention { mode: RetentionMode::Compliance, until: TimeMs(258) });
        let envelope = Envelope::new(TimeMs(5)).with_settings(&attributes);

        assert_eq!(envelope.encode(), stored);
        assert_eq!(Envelope::decode(&stored).unwrap().settings.to_attributes(), attributes);
        assert_eq!(Envelope::decode(&stored[..23]), None);
    }
}
