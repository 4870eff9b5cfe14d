//! What a migration knows of a versioned source bucket. The *history* of a key is its versions and delete
//! markers, the newest first.

use xxhash_rust::xxh3::xxh3_64;

use crate::etag::ETag;
use crate::id::VersionId;
use crate::name::ObjectKey;
use crate::object::VersionEntry;
use crate::object::selector::VersionSelector;
use crate::row::Versioning;
use crate::row::migration::Fingerprint;
use crate::row::rules::ObjectLock;
use crate::time::TimeMs;

/// The longest history that can be migrated. One command carries all of it.
pub const HISTORY_VERSIONS_MAX: usize = 10_000;

/// The settings that a migrated bucket takes from its versioned source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SourceVersioning {
    pub versioning: Versioning,
    pub lock: Option<ObjectLock>,
}

/// A version or a delete marker, as the source lists it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourceVersion {
    /// None: the null version.
    pub id: Option<String>,
    pub modified: TimeMs,
    /// None: a delete marker.
    pub etag: Option<ETag>,
    pub size_bytes: u64,
    /// Empty: STANDARD.
    pub storage_class: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct History {
    pub key: ObjectKey,
    pub versions: Vec<SourceVersion>,
}

impl SourceVersion {
    pub fn object(id: Option<String>, found: Fingerprint) -> Self {
        let Fingerprint { etag, size_bytes, modified, storage_class } = found;
        Self { id, modified, etag: Some(etag), size_bytes, storage_class }
    }

    pub fn marker(id: Option<String>, modified: TimeMs) -> Self {
        Self { id, modified, etag: None, size_bytes: 0, storage_class: String::new() }
    }

    /// What the source has of an entry. None: the entry was not imported.
    pub fn of(entry: &VersionEntry) -> Option<Self> {
        if !entry.id().is_imported() {
            return None;
        }

        let id = entry.alias().map(str::to_owned);
        Some(match entry {
            VersionEntry::Object(version) => Self {
                id,
                modified: version.modified,
                etag: Some(version.etag),
                size_bytes: version.size_bytes,
                storage_class: version.attributes.storage_class.clone(),
            },
            VersionEntry::DeleteMarker(marker) => Self::marker(id, marker.modified),
        })
    }

    /// None: it is a delete marker.
    pub fn fingerprint(&self) -> Option<Fingerprint> {
        Some(Fingerprint {
            etag: self.etag?,
            size_bytes: self.size_bytes,
            modified: self.modified,
            storage_class: self.storage_class.clone(),
        })
    }

    /// The id as a request names it.
    pub fn name(&self) -> &str {
        self.id.as_deref().unwrap_or("null")
    }

    /// Whether clients could name it here.
    pub fn has_valid_id(&self) -> bool {
        self.id.as_deref().is_none_or(|id| VersionId::of_name(id).is_some())
    }

    /// Distinguishes it from the other versions of its key.
    pub fn lookup_id(&self) -> VersionId {
        self.id.as_deref().and_then(VersionId::of_name).unwrap_or_default()
    }

    pub fn selector(&self) -> VersionSelector {
        VersionSelector::of(self.lookup_id(), self.id.is_none())
    }

    /// The dates of delete markers are not compared, because a HEAD may not return them.
    pub fn is_same(&self, other: &Self) -> bool {
        let has_same_content = match (self.fingerprint(), other.fingerprint()) {
            (Some(one), Some(another)) => one.is_same(&another),
            (None, None) => true,
            (Some(_), None) | (None, Some(_)) => false,
        };
        self.id == other.id && has_same_content
    }
}

/// The history that these entries were imported from.
pub fn of_entries(entries: &[VersionEntry]) -> Vec<SourceVersion> {
    entries.iter().filter_map(SourceVersion::of).collect()
}

pub fn is_same(one: &[SourceVersion], other: &[SourceVersion]) -> bool {
    one.len() == other.len() && one.iter().zip(other).all(|(left, right)| left.is_same(right))
}

/// Identifies a history in a compare-and-set. Commands in the log carry it, so its encoding must never change.
pub fn digest(versions: &[SourceVersion]) -> u64 {
    let mut bytes = Vec::new();
    for version in versions {
        bytes.extend(version.lookup_id().to_bytes());
        bytes.extend(version.modified.0.to_be_bytes());
        bytes.extend(version.etag.map_or([0; 16], |etag| etag.md5));
    }
    xxh3_64(&bytes)
}
