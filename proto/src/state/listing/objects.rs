//! ListObjects in one shard. A common prefix costs one seek at most, however many keys lie below it.

use crate::catalog::{ListItem, ListObjects, ListPage, ListedObject};
use crate::id::BucketId;
use crate::name::ObjectKey;
use crate::state::listing::cursor::{self, Cursor};
use crate::state::listing::merge::Listing;
use crate::state::listing::{PageStart, page_start, rolled_up};
use crate::state::{key, rows};
use crate::tables::Reader;

impl Listing for ListObjects {
    type Row = ListedObject;

    fn limit(&self) -> usize {
        self.limit
    }

    fn continued_after(&self, last: &ListItem<ListedObject>) -> Self {
        let after = match last {
            ListItem::Entry(row) => row.key.as_str().to_owned(),
            ListItem::Prefix(common) => common.clone(),
        };
        Self { after, ..self.clone() }
    }

    fn with_limit(self, limit: usize) -> Self {
        Self { limit, ..self }
    }

    fn key(row: &ListedObject) -> &ObjectKey {
        &row.key
    }

    fn page(&self, shard: &dyn Reader) -> ListPage<ListedObject> {
        page(shard, self)
    }
}

fn page(shard: &dyn Reader, list: &ListObjects) -> ListPage<ListedObject> {
    let mut page = ListPage { items: Vec::new(), truncated: false };
    let start = page_start(&list.prefix, &list.delimiter, &list.after);
    let end = cursor::past(&key::head(list.bucket, &list.prefix));
    let mut heads = Cursor::new(shard, first_head(list.bucket, &list.prefix, &start), end);
    while let Some((row_key, value)) = heads.next() {
        if page.items.len() >= list.limit {
            page.truncated = true;
            break;
        }
        let Some((_, text)) = key::split_head(&row_key) else {
            break;
        };
        if let Some(common) = rolled_up(text, &list.prefix, &list.delimiter) {
            heads.skip_to(cursor::past(&key::head(list.bucket, common)));
            page.items.push(ListItem::Prefix(common.to_owned()));
        } else if let Ok(key) = ObjectKey::parse(text) {
            let version = rows::decode(&row_key, &value);
            page.items.push(ListItem::Entry(ListedObject { key, version }));
        }
    }
    page
}

/// Where a page begins among the heads.
pub(super) fn first_head(bucket: BucketId, prefix: &str, start: &PageStart) -> Vec<u8> {
    match start {
        PageStart::Prefix => key::head(bucket, prefix),
        PageStart::After(text) => cursor::after(key::head(bucket, text)),
        PageStart::PastPrefix(text) => cursor::past(&key::head(bucket, text)),
    }
}
