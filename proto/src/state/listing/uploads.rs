//! ListMultipartUploads in one shard: keys ascending, and for each key the oldest upload first.

use crate::catalog::{ListItem, ListPage, ListUploads, ListedUpload};
use crate::name::ObjectKey;
use crate::state::key::{self, Prefix};
use crate::state::listing::cursor::{self, Cursor};
use crate::state::listing::merge::Listing;
use crate::state::listing::{PageStart, page_start, rolled_up};
use crate::state::rows;
use crate::tables::Reader;

impl Listing for ListUploads {
    type Row = ListedUpload;

    fn limit(&self) -> usize {
        self.limit
    }

    fn continued_after(&self, last: &ListItem<ListedUpload>) -> Self {
        let (key_marker, upload_marker) = match last {
            ListItem::Entry(row) => (row.key.as_str().to_owned(), Some(row.id)),
            ListItem::Prefix(common) => (common.clone(), None),
        };
        Self { key_marker, upload_marker, ..self.clone() }
    }

    fn with_limit(self, limit: usize) -> Self {
        Self { limit, ..self }
    }

    fn key(row: &ListedUpload) -> &ObjectKey {
        &row.key
    }

    fn page(&self, shard: &dyn Reader) -> ListPage<ListedUpload> {
        page(shard, self)
    }
}

fn page(shard: &dyn Reader, list: &ListUploads) -> ListPage<ListedUpload> {
    let mut page = ListPage { items: Vec::new(), truncated: false };
    let past =
        |text: &str| cursor::past(&key::rows_of_key_prefix(Prefix::Upload, list.bucket, text));
    let mut uploads = Cursor::new(shard, first_row(list), past(&list.prefix));
    while let Some((row_key, value)) = uploads.next() {
        let Some((_, key, id)) = key::split_upload(&row_key) else { break };
        if page.items.len() >= list.limit {
            page.truncated = true;
            break;
        }
        if let Some(common) = rolled_up(key.as_str(), &list.prefix, &list.delimiter) {
            uploads.skip_to(past(common));
            page.items.push(ListItem::Prefix(common.to_owned()));
        } else {
            let upload = rows::decode(&row_key, &value);
            page.items.push(ListItem::Entry(ListedUpload { key, id, upload }));
        }
    }
    page
}

/// Where the page begins: after the marker's upload or key, past the common prefix that the marker
/// is rolled up into, or at the list's own prefix.
fn first_row(list: &ListUploads) -> Vec<u8> {
    match page_start(&list.prefix, &list.delimiter, &list.key_marker) {
        PageStart::Prefix => key::rows_of_key_prefix(Prefix::Upload, list.bucket, &list.prefix),
        PageStart::After(text) => match list.upload_marker {
            Some(upload) => cursor::after(key::upload_at_marker(list.bucket, &text, upload)),
            None => cursor::past(&key::rows_of_key(Prefix::Upload, list.bucket, &text)),
        },
        PageStart::PastPrefix(text) => {
            cursor::past(&key::rows_of_key_prefix(Prefix::Upload, list.bucket, &text))
        }
    }
}
