//! ListObjectVersions in one shard: keys ascending, and for each key the newest version first. The
//! null version is sorted in by its age. An object that was never versioned is shown as `null`.

use std::ops::Bound;

use crate::catalog::{ListItem, ListPage, ListVersions, ListedVersion};
use crate::id::VersionId;
use crate::name::ObjectKey;
use crate::object::selector::VersionSelector;
use crate::object::{Version, VersionEntry};
use crate::state::key::{self, Prefix};
use crate::state::listing::cursor::{self, Cursor};
use crate::state::listing::merge::Listing;
use crate::state::listing::objects::first_head;
use crate::state::listing::{PageStart, page_start, rolled_up};
use crate::state::{alias, rows, version};
use crate::tables::Reader;

/// How many rows of versions the search among the heads may be ahead.
const ROWS_AHEAD: usize = 32;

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
        && let Ok(key) = ObjectKey::parse(&list.key_marker)
    {
        let newest = version::newest_id(shard, list.bucket, &key);
        push_versions(&mut page, list, &key, older_than(shard, list, &key, marker), newest);
    }
    let mut keys = NextKeys::new(shard, list, &start);
    while !page.truncated
        && let Some(text) = keys.after(&start)
    {
        if page.items.len() >= list.limit {
            page.truncated = true;
        } else if let Some(common) = rolled_up(&text, &list.prefix, &list.delimiter) {
            page.items.push(ListItem::Prefix(common.to_owned()));
            start = PageStart::PastPrefix(common.to_owned());
        } else {
            if let Ok(key) = ObjectKey::parse(&text) {
                let found = keys.newest_first(&key, list.limit.saturating_sub(page.items.len()));
                let newest = found.first().map(VersionEntry::id);
                push_versions(&mut page, list, &key, found, newest);
            }
            start = PageStart::After(text);
        }
    }
    page
}

/// Appends as many versions of a key as the page has room for.
fn push_versions(
    page: &mut ListPage<ListedVersion>,
    list: &ListVersions,
    key: &ObjectKey,
    found: Vec<VersionEntry>,
    newest: Option<VersionId>,
) {
    let room = list.limit.saturating_sub(page.items.len());
    page.truncated = found.len() > room;
    page.items.extend(found.into_iter().take(room).map(|entry| {
        let latest = newest == Some(entry.id());
        ListItem::Entry(ListedVersion { key: key.clone(), entry, latest })
    }));
}

/// The versions of the marker's key that follow the marker, at least one more than a page has room for.
fn older_than(
    shard: &dyn Reader,
    list: &ListVersions,
    key: &ObjectKey,
    marker: VersionSelector,
) -> Vec<VersionEntry> {
    let null = version::find(shard, list.bucket, key, VersionSelector::Null);
    // If the null version or an alias is gone meanwhile, nothing tells where the last page ended. The key is
    // listed again, since showing a version twice is better than never.
    let marked = match marker {
        VersionSelector::Id(id) => {
            let is_alias = !id.is_of_version()
                && id != VersionId::default()
                && alias::has_any(shard, list.bucket);
            alias::resolve(shard, list.bucket, key, id).or((!is_alias).then_some(id))
        }
        VersionSelector::Null => null.as_ref().map(VersionEntry::id),
    };
    let from = match marked {
        Some(id) => cursor::after(key::version(list.bucket, key, id)),
        None => key::rows_of_key(Prefix::Version, list.bucket, key.as_str()),
    };
    let rows = Cursor::new(shard, from, key::null_version(list.bucket, key));
    let found = rows.map(|(row_key, value)| rows::decode(&row_key, &value));
    let null = null.filter(|null| marked.is_none_or(|id| null.id() < id));
    with_null(found.take(list.limit.saturating_add(1)).collect(), null)
}

fn with_null(mut found: Vec<VersionEntry>, null: Option<VersionEntry>) -> Vec<VersionEntry> {
    if let Some(null) = null {
        found.insert(found.partition_point(|entry| entry.id() > null.id()), null);
    }
    found
}

/// Finds the keys of a page, one after the other. A key has a head row (its current object), version rows, or both.
/// Deleted rows stay in the tables for a while, and every scan must skip them. So the scan of head rows stays near
/// that of version rows. Otherwise a page of delete markers would cost as much as all of them.
struct NextKeys<'a> {
    shard: &'a dyn Reader,
    list: &'a ListVersions,
    versions: Cursor<'a>,
    heads: Cursor<'a>,
}

impl<'a> NextKeys<'a> {
    fn new(shard: &'a dyn Reader, list: &'a ListVersions, start: &PageStart) -> Self {
        let all = key::rows_of_key_prefix(Prefix::Version, list.bucket, &list.prefix);
        let versions = Cursor::new(shard, first_version(list, start), cursor::past(&all));
        let from = first_head(list.bucket, &list.prefix, start);
        Self { shard, list, versions, heads: Cursor::new(shard, from.clone(), from) }
    }

    /// The smallest key from `start` on that has a version. `start` only moves forward.
    fn after(&mut self, start: &PageStart) -> Option<String> {
        self.versions.skip_to(first_version(self.list, start));
        self.heads.skip_to(first_head(self.list.bucket, &self.list.prefix, start));
        let versioned = self.versions.peek().and_then(|(row_key, _)| key_of_version(row_key));
        if self.heads.peek().is_none()
            && self.heads.end() < self.past_head(versioned.as_deref()).as_slice()
        {
            let ahead = self.key_ahead();
            self.heads.extend_to(self.past_head(ahead.as_deref()));
        }
        let head = self.heads.peek().and_then(|(row_key, _)| key::split_head(row_key));
        head.map(|(_, text)| text.to_owned()).into_iter().chain(versioned).min()
    }

    /// The key of a row of versions that is a little ahead. None: they end before.
    fn key_ahead(&mut self) -> Option<String> {
        let from = self.versions.peek()?.0.clone();
        let (from, end) = (Bound::Included(&from[..]), Bound::Excluded(self.versions.end()));
        key_of_version(&self.shard.range(from, end).nth(ROWS_AHEAD)?.0)
    }

    /// Past the head of a key, or past all heads of the list.
    fn past_head(&self, text: Option<&str>) -> Vec<u8> {
        match text {
            Some(text) => cursor::after(key::head(self.list.bucket, text)),
            None => cursor::past(&key::head(self.list.bucket, &self.list.prefix)),
        }
    }

    /// The versions of the key that `after` has returned: all, or more than there is room for.
    fn newest_first(&mut self, key: &ObjectKey, room: usize) -> Vec<VersionEntry> {
        let bucket = self.list.bucket;
        let own = key::rows_of_key(Prefix::Version, bucket, key.as_str());
        let rows = std::iter::from_fn(|| self.versions.next_with(&own));
        let found = rows.map(|(row_key, value)| rows::decode(&row_key, &value));
        let mut found: Vec<VersionEntry> = found.take(room.saturating_add(1)).collect();
        let is_cut = found.len() > room;
        let null = match found.pop_if(|last| last.null()) {
            Some(null) => Some(null),
            None if is_cut => version::find(self.shard, bucket, key, VersionSelector::Null),
            None => self.null_head(key),
        };
        with_null(found, null)
    }

    fn null_head(&mut self, key: &ObjectKey) -> Option<VersionEntry> {
        let own = key::head(self.list.bucket, key.as_str());
        let (row_key, value) = self.heads.peek().filter(|(row_key, _)| *row_key == own)?;
        let head: Version = rows::decode(row_key, value);
        head.null.then_some(VersionEntry::Object(head))
    }
}

/// Where a page begins among the rows of versions.
fn first_version(list: &ListVersions, start: &PageStart) -> Vec<u8> {
    let all = |text| key::rows_of_key_prefix(Prefix::Version, list.bucket, text);
    match start {
        PageStart::Prefix => all(&list.prefix),
        PageStart::After(text) => {
            cursor::past(&key::rows_of_key(Prefix::Version, list.bucket, text))
        }
        PageStart::PastPrefix(text) => cursor::past(&all(text)),
    }
}

fn key_of_version(row_key: &[u8]) -> Option<String> {
    key::split_version(row_key).map(|(_, key, _)| key.as_str().to_owned())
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
    use crate::id::{BucketId, UserId};
    use crate::object::DeleteMarker;
    use crate::stored::Stored;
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
            alias: None,
            owner: UserId(1),
            modified: TimeMs(0),
            replication: Default::default(),
            mirror: Default::default(),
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
        let mut keys = NextKeys::new(shard, &list, &PageStart::Prefix);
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
