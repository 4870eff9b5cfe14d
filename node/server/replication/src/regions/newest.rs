//! Which version of a key a foreign store should have as its current one: the newest that the rules let go.
//! The store orders by arrival, so nothing older than that may be sent.

use std::cmp::Reverse;

use vaultaire_proto::catalog::{ListItem, ListVersions, queries};
use vaultaire_proto::command::{VersionSelector, shard_of};
use vaultaire_proto::object::replication::ReplicationStatus;
use vaultaire_proto::object::{DeleteMarker, VersionEntry};
use vaultaire_proto::row::link::{Lane, Unsent};
use vaultaire_proto::row::replication::ReplicationRule;
use vaultaire_proto::{BucketId, Catalog, CatalogError, Consistency, LinkId, ObjectKey};
use vaultaire_router::reader::ObjectReader;

/// A leader's rows have all that it or a former leader has sent.
const STALE: Consistency = Consistency::Stale;
const PAGE: usize = 100;

pub struct Search<'a> {
    pub catalog: &'a dyn Catalog,
    pub reader: &'a ObjectReader,
    pub bucket: BucketId,
    pub link: LinkId,
}

impl Search<'_> {
    /// The row as it would be for the version that goes in its place. That is its own if nothing newer goes.
    pub async fn successor(&self, row: &Unsent) -> Result<Unsent, CatalogError> {
        let newest =
            queries::version_without_parts(self.catalog, STALE, self.bucket, row.key.clone(), None)
                .await?;
        if newest.is_none_or(|newest| newest.id() <= row.version) {
            return Ok(row.clone());
        }
        let mut rules =
            queries::bucket_extras(self.catalog, STALE, self.bucket).await?.replication.rules;
        rules.retain(|rule| rule.link() == self.link);
        rules.sort_by_key(|rule| Reverse(rule.priority));
        let mut list = ListVersions {
            bucket: self.bucket,
            prefix: row.key.to_string(),
            limit: PAGE,
            ..ListVersions::default()
        };
        loop {
            let page = queries::list_versions(self.catalog, STALE, list.clone()).await?;
            let is_last = !page.truncated || page.items.is_empty();
            for item in page.items {
                let entry = match item {
                    ListItem::Entry(listed)
                        if listed.key == row.key && listed.entry.id() > row.version =>
                    {
                        listed.entry
                    }
                    ListItem::Entry(_) | ListItem::Prefix(_) => return Ok(row.clone()),
                };
                let rule = rules.iter().find(|rule| rule.selects(&row.key, entry.tags()));
                if let Some(rule) = rule
                    && self.goes(&row.key, &entry, rule).await?
                {
                    let (storage_class, restores) =
                        (rule.storage_class.clone(), rule.restores_archives);
                    return Ok(Unsent {
                        version: entry.id(),
                        null: entry.null(),
                        storage_class,
                        restores,
                        ..row.clone()
                    });
                }
                (list.key_marker, list.version_marker) =
                    (row.key.to_string(), Some(VersionSelector::Id(entry.id())));
            }
            if is_last {
                return Ok(row.clone());
            }
        }
    }

    /// What cannot go, or not yet, must not keep the version below it from going.
    async fn goes(
        &self,
        key: &ObjectKey,
        entry: &VersionEntry,
        rule: &ReplicationRule,
    ) -> Result<bool, CatalogError> {
        Ok(match (entry.replication(), entry) {
            (ReplicationStatus::Local, _) => false,
            (ReplicationStatus::Unasked, _) if !rule.sends_existing => false,
            (_, VersionEntry::DeleteMarker(marker)) => {
                rule.sends_markers && !self.is_held(key, marker).await?
            }
            (_, VersionEntry::Object(version)) => {
                self.reader.check_readable(version).is_ok()
                    || version.archived.is_some() && rule.restores_archives
            }
        })
    }

    /// Held rows are in the order of their times, which are those of their markers.
    async fn is_held(&self, key: &ObjectKey, marker: &DeleteMarker) -> Result<bool, CatalogError> {
        let shard = shard_of(self.bucket, key, self.catalog.cluster().shards);
        let held = |from, limit| {
            queries::unsent(
                self.catalog,
                STALE,
                shard,
                (self.bucket, self.link),
                Lane::Held,
                from,
                limit,
            )
        };
        let links = queries::links(self.catalog, STALE, shard, Some(self.bucket)).await?.links;
        let Some(link) = links
            .into_iter()
            .map(|one| one.link)
            .find(|link| link.id == self.link && link.held.count > 0)
        else {
            return Ok(false);
        };
        let (mut from, mut end) = (link.held.first, link.next);
        while from < end {
            let middle = from.midpoint(end);
            match held(middle, 1).await?.first() {
                Some(row) if row.queued_at < marker.modified => from = row.number + 1,
                Some(_) | None => end = middle,
            }
        }
        loop {
            let page = held(from, PAGE).await?;
            match page.last() {
                _ if page.iter().any(|row| row.version == marker.id && row.key == *key) => {
                    return Ok(true);
                }
                Some(last) if last.queued_at <= marker.modified => from = last.number + 1,
                Some(_) | None => return Ok(false),
            }
        }
    }
}
