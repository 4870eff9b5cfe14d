//! Finds the version of a key that a third-party S3 service should have as its current one: the newest that the
//! replication rules select. Such a service orders writes by arrival, so no older version may be sent after it.

use std::cmp::Reverse;
use std::collections::VecDeque;

use vaultaire_proto::catalog::{ListItem, ListVersions, ListedVersion, queries};
use vaultaire_proto::object::VersionEntry;
use vaultaire_proto::object::replication_status::ReplicationStatus;
use vaultaire_proto::object::selector::VersionSelector;
use vaultaire_proto::row::link::{Lane, Unsent};
use vaultaire_proto::row::replication::ReplicationRule;
use vaultaire_proto::{
    BucketId, Catalog, CatalogError, Consistency, LinkId, ObjectKey, TimeMs, VersionId,
};
use vaultaire_router::reader::ObjectReader;

/// A stale read suffices: a leader's rows have every version that it or a former leader has sent.
const STALE: Consistency = Consistency::Stale;
const PAGE: usize = 100;
/// The search for locked versions reads at most this many pages. The rows of older ones fail.
const LOCKED_PAGES_MAX: usize = 100;

pub struct Search<'a> {
    pub catalog: &'a dyn Catalog,
    pub reader: &'a ObjectReader,
    pub bucket: BucketId,
    pub link: LinkId,
}

/// Which versions of a key a search considers.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Scope {
    /// The newer versions that can be sent now. One that cannot be sent must not block this version.
    Above(VersionId),
    /// Archived ones too: their transfer fails, which tells the operator to restore them.
    All,
}

impl Search<'_> {
    /// The backlog row for the version to send in place of this row's. It is the same row if no newer version can be
    /// sent.
    pub async fn successor(&self, row: &Unsent) -> Result<Unsent, CatalogError> {
        let newest =
            queries::version_without_parts(self.catalog, STALE, self.bucket, row.key.clone(), None)
                .await?;
        if newest.is_none_or(|newest| newest.id() <= row.version) {
            return Ok(row.clone());
        }

        let newer = self.search(row, Scope::Above(row.version)).await?;
        Ok(newer.unwrap_or_else(|| row.clone()))
    }

    /// Like `successor`, for the row of a removed version, which an older one may replace. `None`: no version is to be
    /// sent.
    pub async fn remaining(&self, row: &Unsent) -> Result<Option<Unsent>, CatalogError> {
        self.search(row, Scope::All).await
    }

    /// The backlog rows for the locked versions above `floor` and below `top` that can be sent, oldest first.
    pub async fn locked_between(
        &self,
        floor: Option<VersionId>,
        top: &Unsent,
        now: TimeMs,
    ) -> Result<Vec<Unsent>, CatalogError> {
        let bucket = queries::bucket_by_id(self.catalog, STALE, self.bucket).await?;
        if !bucket.is_some_and(|bucket| bucket.rules.lock.is_some()) {
            return Ok(Vec::new());
        }

        let rules = self.rules().await?;
        let scope = Scope::Above(floor.unwrap_or_default());
        let mut locked = VecDeque::new();
        let mut below = top.version;

        'pages: for _ in 0..LOCKED_PAGES_MAX {
            let list = ListVersions {
                bucket: self.bucket,
                prefix: top.key.to_string(),
                key_marker: top.key.to_string(),
                version_marker: Some(VersionSelector::Id(below)),
                limit: PAGE,
                ..ListVersions::default()
            };
            let page = queries::list_versions(self.catalog, STALE, list).await?;

            for item in page.items {
                let ListItem::Entry(ListedVersion { key, entry, .. }) = item else { break 'pages };
                below = entry.id();
                if key != top.key || Some(below) <= floor {
                    break 'pages;
                }

                if let VersionEntry::Object(version) = &entry
                    && version.has_shared_lock(now)
                    && let Some(rule) = rules.iter().find(|rule| rule.selects(&key, entry.tags()))
                    && self.goes(&key, &entry, rule, scope).await?
                {
                    locked.push_front(row_for(&entry, rule, top));
                }
            }
            if !page.truncated {
                break;
            }
        }
        Ok(locked.into())
    }

    /// The link's rules, by falling priority.
    async fn rules(&self) -> Result<Vec<ReplicationRule>, CatalogError> {
        let mut rules =
            queries::bucket_extras(self.catalog, STALE, self.bucket).await?.replication.rules;
        rules.retain(|rule| rule.link() == self.link);
        rules.sort_by_key(|rule| Reverse(rule.priority));
        Ok(rules)
    }

    async fn search(&self, row: &Unsent, scope: Scope) -> Result<Option<Unsent>, CatalogError> {
        let rules = self.rules().await?;
        let is_in_scope = |id| match scope {
            Scope::Above(floor) => id > floor,
            Scope::All => true,
        };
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
                        if listed.key == row.key && is_in_scope(listed.entry.id()) =>
                    {
                        listed.entry
                    }
                    ListItem::Entry(_) | ListItem::Prefix(_) => return Ok(None),
                };
                let rule = rules.iter().find(|rule| rule.selects(&row.key, entry.tags()));
                if let Some(rule) = rule
                    && self.goes(&row.key, &entry, rule, scope).await?
                {
                    return Ok(Some(row_for(&entry, rule, row)));
                }
                (list.key_marker, list.version_marker) =
                    (row.key.to_string(), Some(VersionSelector::Id(entry.id())));
            }
            if is_last {
                return Ok(None);
            }
        }
    }

    async fn goes(
        &self,
        key: &ObjectKey,
        entry: &VersionEntry,
        rule: &ReplicationRule,
        scope: Scope,
    ) -> Result<bool, CatalogError> {
        Ok(match (entry.replication(), entry) {
            (ReplicationStatus::Local, _) => false,
            (ReplicationStatus::Unasked, _) if !rule.sends_existing => false,
            _ if rule.excludes(entry) => false,
            (_, VersionEntry::DeleteMarker(marker)) => {
                rule.sends_markers && !self.is_held(key, marker.id).await?
            }
            (_, VersionEntry::Object(version)) => {
                self.reader.check_readable(version).is_ok()
                    || version.archived.is_some() && (rule.restores_archives || scope == Scope::All)
            }
        })
    }

    async fn is_held(&self, key: &ObjectKey, marker: VersionId) -> Result<bool, CatalogError> {
        let places =
            queries::places_of(self.catalog, STALE, self.bucket, key.clone(), marker).await?;
        Ok(places.iter().any(|place| place.link == self.link && place.lane == Lane::Held))
    }
}

/// Adjusts a backlog row to another version of its key.
fn row_for(entry: &VersionEntry, rule: &ReplicationRule, row: &Unsent) -> Unsent {
    Unsent {
        version: entry.id(),
        null: entry.null(),
        storage_class: rule.storage_class.clone(),
        restores: rule.restores_archives,
        ..row.clone()
    }
}
