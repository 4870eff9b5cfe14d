//! Decides whether a blob without a catalog row may be newer than a version that a migration has imported.
//!
//! Their dates cannot order them. The version's date is from the source's clock, and a delete marker
//! that the source does not list has the date at which it was found.

use vaultaire_proto::TimeMs;
use vaultaire_proto::object::VersionEntry;
use vaultaire_storage::envelope::Envelope;

/// Whether an entry came from the source of a migration.
pub fn is_imported(entry: &VersionEntry) -> bool {
    match entry {
        VersionEntry::Object(version) => version.is_imported(),
        VersionEntry::DeleteMarker(marker) => marker.id.is_imported(),
    }
}

/// Whether a client may have written the blob after the entry, although the entry's date is later.
/// That holds for every blob that is not known to come from the source.
pub fn may_be_newer(envelope: Option<Envelope>, written: TimeMs, entry: &VersionEntry) -> bool {
    let is_migrated = envelope.is_some_and(|envelope| envelope.is_migrated);
    let has_later_date = match entry {
        // A blob with the same date is a copy of this version.
        VersionEntry::Object(version) => version.modified > written,
        VersionEntry::DeleteMarker(marker) => marker.modified >= written,
    };

    is_imported(entry) && has_later_date && !is_migrated
}
