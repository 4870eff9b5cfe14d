//! Reads the versions that a migration has imported, grouped by key.

use super::{
    Catalog, CatalogError, Consistency, ListItem, ListVersions, ListedObject, ListedVersion,
    queries,
};
use crate::id::BucketId;
use crate::name::ObjectKey;
use crate::object::VersionEntry;
use crate::object::selector::VersionSelector;

const PAGE: usize = 1000;

/// Most keys have few versions, and the rest of a page belongs to longer keys.
const FIRST_PAGE_OF_KEY: usize = 16;

/// All imported versions and delete markers of a key, the newest first.
#[derive(Clone, Debug)]
pub struct ImportedKey {
    pub key: ObjectKey,
    pub entries: Vec<VersionEntry>,
}

#[derive(Debug)]
pub struct ImportedPages {
    /// None: the last page was read.
    next: Option<ListVersions>,
    /// The key whose versions may continue on the next page.
    unfinished: Option<ImportedKey>,
}

impl ImportedKey {
    /// The versions that are not delete markers.
    pub fn into_objects(self) -> Vec<ListedObject> {
        let Self { key, entries } = self;
        let versions = entries.into_iter().filter_map(VersionEntry::object);
        versions.map(|version| ListedObject { key: key.clone(), version }).collect()
    }
}

impl ImportedPages {
    /// The keys that have a prefix and follow `after`.
    pub fn new(bucket: BucketId, prefix: String, after: String) -> Self {
        let list = ListVersions {
            bucket,
            prefix,
            key_marker: after,
            limit: PAGE,
            ..ListVersions::default()
        };
        Self { next: Some(list), unfinished: None }
    }

    /// At least one key, or `None` after the last.
    pub async fn next(
        &mut self,
        catalog: &dyn Catalog,
    ) -> Result<Option<Vec<ImportedKey>>, CatalogError> {
        while let Some(list) = self.next.take() {
            let (listed, next) = page(catalog, list).await?;
            let mut keys = Vec::from_iter(self.unfinished.take());

            for row in listed.into_iter().filter(|row| row.entry.id().is_imported()) {
                match keys.last_mut() {
                    Some(last) if last.key == row.key => last.entries.push(row.entry),
                    Some(_) | None => {
                        keys.push(ImportedKey { key: row.key, entries: vec![row.entry] });
                    }
                }
            }

            if next.is_some() {
                self.unfinished = keys.pop();
            }
            self.next = next;
            if !keys.is_empty() {
                return Ok(Some(keys));
            }
        }
        Ok(None)
    }
}

/// The imported versions and delete markers of one key, the newest first.
pub async fn of_key(
    catalog: &dyn Catalog,
    bucket: BucketId,
    key: &ObjectKey,
) -> Result<Vec<VersionEntry>, CatalogError> {
    let prefix = key.as_str().to_owned();
    let first =
        ListVersions { bucket, prefix, limit: FIRST_PAGE_OF_KEY, ..ListVersions::default() };
    let mut entries = Vec::new();

    let mut next = Some(first);
    while let Some(list) = next {
        let (listed, following) = page(catalog, list).await?;
        next = following.filter(|list| list.key_marker == key.as_str());

        let own = listed.into_iter().filter(|row| row.key == *key && row.entry.id().is_imported());
        entries.extend(own.map(|row| row.entry));
    }
    Ok(entries)
}

/// Also returns the request for the next page, if there is one.
async fn page(
    catalog: &dyn Catalog,
    list: ListVersions,
) -> Result<(Vec<ListedVersion>, Option<ListVersions>), CatalogError> {
    let found = queries::list_versions(catalog, Consistency::Linearizable, list.clone()).await?;
    let is_truncated = found.truncated;
    let listed = Vec::from_iter(found.items.into_iter().filter_map(|item| match item {
        ListItem::Entry(row) => Some(row),
        ListItem::Prefix(_) => None,
    }));

    let next = listed.last().filter(|_| is_truncated).map(|last| ListVersions {
        key_marker: last.key.as_str().to_owned(),
        version_marker: Some(VersionSelector::Id(last.entry.id())),
        limit: PAGE,
        ..list
    });
    Ok((listed, next))
}
