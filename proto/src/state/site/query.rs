//! Answers the queries of site replication: the membership, and the replicated entries of identities and buckets.

use crate::site::change::{SiteQuery, value_bytes};
use crate::site::entry::SiteEntry;
use crate::site::field;
use crate::site::membership::SiteView;
use crate::site::register::Stamp;
use crate::site::subject::{Subject, SubjectKind};
use crate::state::key::{self, Prefix};
use crate::state::rows;
use crate::state::site::export;
use crate::tables::Reader;

/// A page ends once its values have this size.
const PAGE_BYTES: usize = 2 << 20;

/// The tables whose keys are a prefix byte and the name of a subject.
const NAMED_TABLES: [(SubjectKind, Prefix); 5] = [
    (SubjectKind::Group, Prefix::UserGroup),
    (SubjectKind::User, Prefix::UserByName),
    (SubjectKind::Key, Prefix::AccessKey),
    (SubjectKind::Role, Prefix::Role),
    (SubjectKind::Bucket, Prefix::BucketByName),
];

pub fn answer(reader: &dyn Reader, query: &SiteQuery) -> SiteView {
    let indexed = |prefix, after| {
        let index = rows::after_row(reader, &key::all(prefix), after);
        index.filter_map(|(_, row_key)| rows::get(reader, &row_key))
    };
    let entries = match query {
        SiteQuery::Members => rows::site::of_kind(reader, SubjectKind::Member),
        SiteQuery::Entry { subject } => rows::site::get(reader, subject).into_iter().collect(),
        SiteQuery::Changes { after, limit } => {
            page(indexed(Prefix::SiteChange, Some(key::site_change(*after))), *limit)
        }
        SiteQuery::Attention { after, limit } => {
            page(indexed(Prefix::SiteAttention, after.as_ref().map(key::site_attention)), *limit)
        }
        SiteQuery::Entries { after, limit } => {
            let after = after.as_ref().map(key::site_entry);
            let all = rows::after_row(reader, &key::all(Prefix::SiteEntry), after);
            page(all.map(|(row_key, value)| rows::decode(&row_key, &value)), *limit)
        }
        SiteQuery::Inventory { after, limit } => {
            let subjects = local_subjects(reader, after.as_ref());
            page(subjects.filter_map(|subject| preview(reader, subject)), *limit)
        }
    };
    SiteView { membership: rows::site::membership(reader), entries }
}

fn page(entries: impl Iterator<Item = SiteEntry>, limit: usize) -> Vec<SiteEntry> {
    let mut size_bytes = 0_usize;
    let has_room = |entry: &SiteEntry| {
        let before = size_bytes;
        size_bytes = size_bytes.saturating_add(value_bytes(entry));
        before < PAGE_BYTES
    };
    entries.take(limit).take_while(has_room).collect()
}

fn local_subjects<'a>(
    reader: &'a dyn Reader,
    after: Option<&'a Subject>,
) -> impl Iterator<Item = Subject> {
    let tables = NAMED_TABLES.into_iter();
    let tables = tables.filter(move |(kind, _)| after.is_none_or(|after| after.kind <= *kind));
    tables.flat_map(move |(kind, prefix)| {
        let start = after.filter(|after| after.kind == kind);
        let start = start.map(|after| key::by_name(prefix, &after.name));
        rows::after_row(reader, &key::all(prefix), start).map(move |(row_key, _)| {
            kind.named(&String::from_utf8_lossy(row_key.get(1..).unwrap_or_default()))
        })
    })
}

fn preview(reader: &dyn Reader, subject: Subject) -> Option<SiteEntry> {
    let stamp = Stamp { sequence: 0, writer: 0 };
    let mut entry = SiteEntry::new(subject);

    // A join also compares the settings that the other side replicates by option.
    for (option, _) in field::OPTIONS {
        entry.write(option, stamp, field::flag(true));
    }
    let fields = export::fields(reader, &entry)?;

    entry.create();
    for (name, value) in fields.0 {
        entry.write(&name, stamp, value);
    }
    Some(entry)
}
