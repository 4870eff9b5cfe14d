//! ListObjectVersions in one shard: keys ascending, and for each key the newest version first. The
//! null version is sorted in by its age. An object that was never versioned is shown as `null`.

use std::ops::Bound;

use crate::catalog::{ListItem, ListPage, ListVersions, ListedVersion};
use crate::command::VersionSelector;
use crate::id::{BucketId, VersionId};
use crate::name::ObjectKey;
use crate::object::VersionEntry;
use crate::state::key::Prefix;
use crate::state::query::merge::Listing;
use crate::state::query::{PageStart, page_start, rolled_up};
use crate::state::{key, rows, version};
use crate::tables::{Reader, prefix_end};

impl Listing for ListVersions {
    type Row = ListedVersion;

    fn limit(&self) -> usize {
        self.limit
    }

    fn continued_after(&self, last: &ListItem<ListedVersion>) -> Self {
        let (key_marker, version_marker) = match last {
            ListItem::Entry(row) => {
                (row.key.as_str().to_owned(), Some(VersionSelector::Id(row.entry.id())))
            }
            ListItem::Prefix(common) => (common.clone(), None),
        };
        Self { key_marker, version_marker, ..self.clone() }
    }

    fn with_limit(self, limit: usize) -> Self {
        Self { limit, ..self }
    }

    fn key(row: &ListedVersion) -> &ObjectKey {
        &row.key
    }

    fn page(&self, shard: &dyn Reader) -> ListPage<ListedVersion> {
        page(shard, self)
    }
}

fn page(shard: &dyn Reader, list: &ListVersions) -> ListPage<ListedVersion> {
    let mut page = ListPage { items: Vec::new(), truncated: false };
    let mut start = page_start(&list.prefix, &list.delimiter, &list.key_marker);
    if let (Some(marker), PageStart::After(text)) = (list.version_marker, &start)
        && text.starts_with(&list.prefix)
        && !rest_of_marked_key(shard, list, marker, &mut page)
    {
        return page;
    }
    let mut keys = NextKeys { shard, list, versioned: None };
    while let Some(text) = keys.after(&start) {
        if page.items.len() >= list.limit {
            page.truncated = true;
            break;
        }
        if let Some(common) = rolled_up(&text, &list.prefix, &list.delimiter) {
            page.items.push(ListItem::Prefix(common.to_owned()));
            start = PageStart::PastPrefix(common.to_owned());
            continue;
        }
        if !push_versions(shard, list, &text, None, &mut page) {
            break;
        }
        start = PageStart::After(text);
    }
    page
}

/// Lists the versions of the marker's key that are older than the marker. False: the page is full.
fn rest_of_marked_key(
    shard: &dyn Reader,
    list: &ListVersions,
    marker: VersionSelector,
    page: &mut ListPage<ListedVersion>,
) -> bool {
    let Ok(key) = ObjectKey::parse(&list.key_marker) else {
        return true;
    };
    // If the null version is gone meanwhile, nothing tells where the last page ended. The key is
    // listed again, since showing a version twice is better than never.
    let older_than = match marker {
        VersionSelector::Id(id) => Some(id),
        VersionSelector::Null => {
            version::find(shard, list.bucket, &key, VersionSelector::Null).map(|entry| entry.id())
        }
    };
    push_versions(shard, list, key.as_str(), older_than, page)
}

/// Finds the keys of a page, one after the other. A key has a head, rows of versions, or both. Deleted
/// rows stay in the tables for a while, and every search passes them. So what was found among the
/// versions is kept until the page gets there, and the search among the heads goes no further.
/// Otherwise each key after a large deletion would cost as much as the whole deletion.
struct NextKeys<'a> {
    shard: &'a dyn Reader,
    list: &'a ListVersions,
    /// The next key with rows of versions, or that there is none. `None`: it was not looked up yet.
    versioned: Option<Option<String>>,
}

impl NextKeys<'_> {
    /// The smallest key from `start` on that has a version. `start` only moves forward.
    fn after(&mut self, start: &PageStart) -> Option<String> {
        let is_passed = |text: &String| match start {
            PageStart::Prefix => false,
            PageStart::After(last) => text <= last,
            PageStart::PastPrefix(common) => text < common || text.starts_with(common.as_str()),
        };
        let versioned = match self.versioned.take() {
            Some(found) if !found.as_ref().is_some_and(is_passed) => found,
            Some(_) | None => next_versioned(self.shard, self.list, start),
        };
        let head = next_head(self.shard, self.list, start, versioned.as_deref());
        self.versioned = Some(versioned.clone());
        head.or(versioned)
    }
}

/// The smallest key from `start` on that has a head, up to `last`.
fn next_head(
    reader: &dyn Reader,
    list: &ListVersions,
    start: &PageStart,
    last: Option<&str>,
) -> Option<String> {
    let first = key::head(list.bucket, &list.prefix);
    let to = match last {
        Some(last) => Bound::Included(key::head(list.bucket, last)),
        None => Bound::Excluded(prefix_end(&first)?),
    };
    let from = match start {
        PageStart::Prefix => Bound::Included(first),
        PageStart::After(text) => Bound::Excluded(key::head(list.bucket, text)),
        PageStart::PastPrefix(text) => Bound::Included(prefix_end(&key::head(list.bucket, text))?),
    };
    let (from, to) = (from.as_ref().map(Vec::as_slice), to.as_ref().map(Vec::as_slice));
    let (row_key, _) = reader.range(from, to).next()?;
    key::split_head(&row_key).map(|(_, text)| text.to_owned())
}

fn next_versioned(reader: &dyn Reader, list: &ListVersions, start: &PageStart) -> Option<String> {
    let first = key::rows_of_key_prefix(Prefix::Version, list.bucket, &list.prefix);
    let end = prefix_end(&first)?;
    let from = match start {
        PageStart::Prefix => first,
        PageStart::After(text) => {
            prefix_end(&key::rows_of_key(Prefix::Version, list.bucket, text))?
        }
        PageStart::PastPrefix(text) => {
            prefix_end(&key::rows_of_key_prefix(Prefix::Version, list.bucket, text))?
        }
    };
    let (row_key, _) = reader.range(Bound::Included(&from), Bound::Excluded(&end)).next()?;
    key::split_version(&row_key).map(|(_, key, _)| key.as_str().to_owned())
}

/// Appends a key's versions that are older than `older_than`, newest first. False: the page is full
/// and there are more.
fn push_versions(
    reader: &dyn Reader,
    list: &ListVersions,
    text: &str,
    older_than: Option<VersionId>,
    page: &mut ListPage<ListedVersion>,
) -> bool {
    let Ok(key) = ObjectKey::parse(text) else {
        return true;
    };
    let newest = version::newest_id(reader, list.bucket, &key);
    let room = list.limit.saturating_sub(page.items.len());
    let mut found = newest_first(reader, list.bucket, &key, older_than, room.saturating_add(1));
    let full = found.len() > room;
    found.truncate(room);
    for entry in found {
        let latest = newest == Some(entry.id());
        page.items.push(ListItem::Entry(ListedVersion { key: key.clone(), entry, latest }));
    }
    page.truncated = full;
    !full
}

fn newest_first(
    reader: &dyn Reader,
    bucket: BucketId,
    key: &ObjectKey,
    older_than: Option<VersionId>,
    limit: usize,
) -> Vec<VersionEntry> {
    let older = |entry: &VersionEntry| older_than.is_none_or(|marker| entry.id() < marker);
    let all = key::rows_of_key(Prefix::Version, bucket, key.as_str());
    let end = prefix_end(&all).unwrap_or_default();
    let from = match older_than {
        Some(marker) => Bound::Excluded(key::version(bucket, key, marker)),
        None => Bound::Included(all),
    };
    let null = key::null_version(bucket, key);
    let mut found: Vec<VersionEntry> = reader
        .range(from.as_ref().map(Vec::as_slice), Bound::Excluded(&end))
        .take_while(|(row_key, _)| *row_key != null.as_slice())
        .map(|(row_key, value)| rows::decode::<VersionEntry>(&row_key, &value))
        .take(limit)
        .collect();
    let null = version::find(reader, bucket, key, VersionSelector::Null).filter(older);
    if let Some(null) = null {
        let place = found.partition_point(|entry| entry.id() > null.id());
        found.insert(place, null);
        found.truncate(limit);
    }
    found
}

#[cfg(test)]
mod tests {
    #![allow(
        clippy::arithmetic_side_effects,
        clippy::indexing_slicing,
        clippy::unwrap_used,
        reason = "a test fails by panicking"
    )]

    use std::cell::Cell;
    use std::collections::BTreeMap;

    use bytes::Bytes;

    use super::*;
    use crate::convert::Stored;
    use crate::id::UserId;
    use crate::object::DeleteMarker;
    use crate::tables::{TableRows, is_empty_range};
    use crate::time::TimeMs;

    const BUCKET: BucketId = BucketId(5);

    /// Tables that pass deleted rows as those on disks do, and count every row that they pass.
    #[derive(Default)]
    struct WithDeleted {
        rows: BTreeMap<Vec<u8>, Option<Bytes>>,
        passed: Cell<usize>,
    }

    impl Reader for WithDeleted {
        fn get(&self, key: &[u8]) -> Option<Bytes> {
            self.rows.get(key).cloned().flatten()
        }

        fn range(&self, from: Bound<&[u8]>, to: Bound<&[u8]>) -> TableRows<'_> {
            if is_empty_range(from, to) {
                return Box::new(std::iter::empty());
            }
            let rows = self.rows.range::<[u8], _>((from, to));
            let rows = rows.inspect(|_| self.passed.set(self.passed.get() + 1));
            Box::new(rows.filter_map(|(key, value)| {
                Some((Bytes::copy_from_slice(key), value.as_ref()?.clone()))
            }))
        }

        fn range_reverse(&self, _: Bound<&[u8]>, _: Bound<&[u8]>) -> TableRows<'_> {
            unreachable!("versions are listed forwards")
        }
    }

    /// What is left of a key.
    #[derive(Clone, Copy)]
    enum Left {
        /// A delete marker, where its head was.
        Marker,
        /// A head, where its versions were.
        Head,
    }

    fn rows_of(text: &str, left: Left) -> [(Vec<u8>, Option<Bytes>); 2] {
        let id = VersionId { generation: 1, index: 1, sub: 0 };
        let marker = DeleteMarker {
            id,
            null: false,
            owner: UserId(1),
            modified: TimeMs(0),
            replication: Default::default(),
        };
        let marker = Bytes::from(VersionEntry::DeleteMarker(marker).encode());
        let version = key::version(BUCKET, &ObjectKey::parse(text).unwrap(), id);
        let head = key::head(BUCKET, text);
        match left {
            Left::Marker => [(head, None), (version, Some(marker))],
            Left::Head => [(head, Some(Bytes::new())), (version, None)],
        }
    }

    /// The keys in the order in which a page finds them, and how many rows it passed on the way.
    fn found(shard: &WithDeleted, limit: usize) -> (Vec<String>, usize) {
        let list = ListVersions { bucket: BUCKET, limit, ..ListVersions::default() };
        let mut keys = NextKeys { shard, list: &list, versioned: None };
        let (mut found, mut start) = (Vec::new(), PageStart::Prefix);
        while let Some(text) = keys.after(&start).filter(|_| found.len() < limit) {
            start = PageStart::After(text.clone());
            found.push(text);
        }
        (found, shard.passed.take())
    }

    #[test]
    fn a_page_passes_each_deleted_row_once() {
        const KEYS: usize = 5000;
        const LIMIT: usize = 100;
        for left in [Left::Marker, Left::Head] {
            let names: Vec<String> = (0..KEYS).map(|number| format!("k{number:04}")).collect();
            let rows = names.iter().flat_map(|text| rows_of(text, left)).collect();
            let shard = WithDeleted { rows, passed: Cell::new(0) };
            let (page, passed) = found(&shard, LIMIT);
            assert_eq!(page, names[..LIMIT]);
            // A key costs a row in each table. Where no versions are left, one search finds that out.
            assert!(passed <= 4 * LIMIT + KEYS, "{passed} rows for {LIMIT} keys");
            let (all, passed) = found(&shard, KEYS);
            assert_eq!(all, names);
            assert!(passed <= 5 * KEYS, "{passed} rows for {KEYS} keys");
        }
    }

    #[test]
    fn a_whole_page_costs_no_more_for_what_was_deleted_beyond_it() {
        const LIMIT: usize = 100;
        let passed = |keys: usize| {
            let names = (0..keys).map(|number| format!("k{number:06}"));
            let rows = names.flat_map(|text| rows_of(&text, Left::Marker)).collect();
            let shard = WithDeleted { rows, passed: Cell::new(0) };
            let list = ListVersions { bucket: BUCKET, limit: LIMIT, ..ListVersions::default() };
            let page = list.page(&shard);
            assert!(page.truncated && page.items.len() == LIMIT);
            shard.passed.get()
        };
        assert_eq!(passed(2 * LIMIT), passed(100 * LIMIT));
    }
}
