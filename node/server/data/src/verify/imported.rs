//! Compares a blob without a row with a version that a migration has imported.
//!
//! Their dates cannot order them. The version's date is from the source's clock, and a delete marker
//! that the source does not list has the date at which it was found.

use vaultaire_proto::object::VersionEntry;
use vaultaire_proto::{TimeMs, VersionId};
use vaultaire_storage::envelope::Envelope;

/// Whether an entry came from the source of a migration. In an unversioned bucket, that shows only
/// until its move.
pub fn is_imported(entry: &VersionEntry) -> bool {
    let is_original = matches!(entry, VersionEntry::Object(version) if version.is_original());
    is_original || entry.id().is_imported()
}

/// Whether a client wrote the blob to this cluster. A later move between tiers puts the ID of its
/// version at the end of its label.
pub fn is_from_client(label: &str, envelope: Option<Envelope>) -> bool {
    let id = label.rsplit(' ').next().and_then(|text| VersionId::parse(text).ok());
    let is_upload = envelope.is_some_and(|envelope| envelope.is_upload_start);
    is_upload || id.is_some_and(|id| !id.is_imported())
}

/// Whether only an unreliable date says that the entry supersedes a client's write.
pub fn may_precede_write(entry: &VersionEntry, written: TimeMs) -> bool {
    is_imported(entry) && entry.modified() >= written
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_from_a_migration_is_not_from_a_client_even_after_a_move() {
        let moved = Some(Envelope::new(TimeMs(5)));
        let uploaded = Some(Envelope { is_upload_start: true, ..Envelope::new(TimeMs(5)) });
        let imported = VersionId::imported(TimeMs(5), 1, 7);
        let own = VersionId::from_bytes(7_u128.to_be_bytes());

        for (label, envelope, expected) in [
            (String::new(), uploaded, true),
            (own.to_string(), moved, true),
            (format!("part 2 of version {own}"), moved, true),
            (String::new(), moved, false),
            ("part 2 of move 9".to_owned(), moved, false),
            (imported.to_string(), moved, false),
            (format!("part 2 of version {imported}"), moved, false),
        ] {
            assert_eq!(is_from_client(&label, envelope), expected, "{label}");
        }
    }
}
