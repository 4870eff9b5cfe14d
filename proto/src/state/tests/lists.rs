//! Compares the lists of a shard with the model, and with what its rows hold.

use std::collections::BTreeSet;

use crate::catalog::{ListItem, ListObjects, ListPage, ListVersions, ListedObject};
use crate::id::{BucketId, VersionId};
use crate::name::ObjectKey;
use crate::object::selector::VersionSelector;
use crate::object::{Version, VersionEntry};
use crate::state::key::{self, Prefix};
use crate::state::listing::merge::{ListMerge, Listing, in_turn};
use crate::state::rows;
use crate::state::tests::model::Model;
use crate::tables::{Reader, scan};

/// Compares all versions and heads of all buckets with the model.
pub fn compare_versions(shards: &[&dyn Reader], model: &Model) {
    for (bucket, expected) in &model.buckets {
        let mut wanted = Vec::new();
        for (key, entries) in &expected.keys {
            for (place, entry) in entries.iter().enumerate() {
                let object = entry.object.is_some();
                wanted.push((key.clone(), entry.id, entry.null, object, place == 0));
            }
        }
        assert_eq!(all_versions(shards, *bucket), wanted, "versions of bucket {bucket}");
        let heads = wanted.iter().filter(|row| row.3 && row.4).map(|row| &row.0);
        let listed = all_heads(shards, *bucket);
        assert!(listed.iter().eq(heads), "heads of bucket {bucket}: {listed:?}");
    }
}

/// Key, version id, and whether it is null, an object, and the latest.
type VersionLine = (ObjectKey, VersionId, bool, bool, bool);

/// The items that a shard is asked for at a time.
const SHARE: usize = 2;

/// A page over shards that are asked for `share` items at a time.
pub(super) fn merged<L: Listing>(
    list: L,
    shards: &[&dyn Reader],
    share: usize,
) -> ListPage<L::Row> {
    in_turn(ListMerge::with_share(list, shards.len(), share), shards)
}

/// The whole list of versions, in small pages.
fn all_versions(shards: &[&dyn Reader], bucket: BucketId) -> Vec<VersionLine> {
    let mut found = Vec::new();
    let mut list = ListVersions { bucket, limit: 3, ..ListVersions::default() };
    loop {
        let page = merged(list.clone(), shards, SHARE);
        for item in page.items {
            let ListItem::Entry(row) = item else { panic!() };
            let object = matches!(row.entry, VersionEntry::Object(_));
            list.key_marker = row.key.as_str().to_owned();
            list.version_marker = Some(match row.entry.null() {
                true => VersionSelector::Null,
                false => VersionSelector::Id(row.entry.id()),
            });
            found.push((row.key, row.entry.id(), row.entry.null(), object, row.latest));
        }
        if !page.truncated {
            return found;
        }
    }
}

fn all_heads(shards: &[&dyn Reader], bucket: BucketId) -> Vec<ObjectKey> {
    let list = ListObjects { bucket, limit: 1000, ..ListObjects::default() };
    let key_of = |item| match item {
        ListItem::Entry(ListedObject { key, .. }) => key,
        ListItem::Prefix(prefix) => panic!("unexpected prefix {prefix}"),
    };
    merged(list, shards, SHARE).items.into_iter().map(key_of).collect()
}

/// The ids of all versions and delete markers of a bucket, and the row keys of its uploads.
pub fn held(reader: &dyn Reader, bucket: BucketId) -> BTreeSet<Vec<u8>> {
    let heads = scan(reader, &key::rows_of_bucket(Prefix::Head, bucket))
        .map(|(row_key, value)| rows::decode::<Version>(&row_key, &value).id);
    let versions = scan(reader, &key::rows_of_bucket(Prefix::Version, bucket))
        .map(|(row_key, value)| rows::decode::<VersionEntry>(&row_key, &value).id());
    let uploads = scan(reader, &key::rows_of_bucket(Prefix::Upload, bucket));
    let ids = heads.chain(versions).map(|id| id.to_bytes().to_vec());
    ids.chain(uploads.map(|(row_key, _)| row_key.to_vec())).collect()
}
