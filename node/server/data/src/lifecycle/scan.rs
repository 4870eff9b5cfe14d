//! Scans the versions and incomplete uploads of a bucket for those that its lifecycle rules expire or move to another
//! tier.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::{
    ListItem, ListPage, ListUploads, ListVersions, ListedVersion, queries,
};
use vaultaire_proto::command::Expiring;
use vaultaire_proto::lifecycle::{DueTransition, Expired, VersionScan, expired_upload};
use vaultaire_proto::object::VersionEntry;
use vaultaire_proto::object::selector::VersionSelector;
use vaultaire_proto::row::lifecycle::LifecycleRule;
use vaultaire_proto::row::replication::{self, RecoveryPoint};
use vaultaire_proto::row::time_gap::{TimeGap, written_at};
use vaultaire_proto::{BucketId, Catalog, Consistency, ObjectKey, TimeMs, VersionId};
use vaultaire_router::targets::BackendSelector;

/// The rules of a bucket, with the tiers that their storage classes map to.
#[derive(Clone, Debug, Default)]
pub struct TieredRules {
    pub rules: Vec<LifecycleRule>,
    /// The periods in which objects received timestamps that were too early.
    gaps: Vec<TimeGap>,
    /// The recovery point of all regions that send to the bucket. None: no region does.
    received: Option<RecoveryPoint>,
    /// The tier of each storage class in the rules. A class without a tier is absent.
    tiers: BTreeMap<String, String>,
}

impl TieredRules {
    /// Looks up the tiers. Where the bucket's objects follow prices, rules move nothing: the two would
    /// undo each other's moves.
    pub async fn of(
        catalog: &dyn Catalog,
        targets: &BackendSelector,
        bucket: BucketId,
        rules: Vec<LifecycleRule>,
    ) -> Result<Self, Error> {
        let mut tiers = BTreeMap::new();
        let fresh = Consistency::Linearizable;
        let gaps = queries::cluster_status(catalog, fresh).await?.time_gaps;
        let received = received_recovery_point(catalog, bucket).await?;
        let transitions = rules.iter().flat_map(LifecycleRule::all_transitions);
        let classes: BTreeSet<String> = transitions.map(|one| one.storage_class.clone()).collect();
        if classes.is_empty() {
            return Ok(Self { rules, gaps, received, tiers });
        }
        let tierings = queries::tierings(catalog, fresh).await?;
        if tierings.iter().any(|(id, tiering)| *id == bucket && tiering.live) {
            tracing::warn!(%bucket, "lifecycle transitions are skipped, because the bucket uses automatic tiering");
            return Ok(Self { rules, gaps, received, tiers });
        }
        let (_, configured) = queries::tiers(catalog, fresh).await?;
        for class in classes {
            match targets.tier_of(&class, &configured) {
                Some(tier) => drop(tiers.insert(class, tier)),
                None => {
                    tracing::warn!(%bucket, class, "no tier has this storage class any more, so a lifecycle rule moves nothing there");
                }
            }
        }
        Ok(Self { rules, gaps, received, tiers })
    }

    /// Whether an enabled rule moves objects to a tier.
    pub fn lead_to(&self, tier: &str) -> bool {
        let enabled = self.rules.iter().filter(|rule| rule.is_enabled);
        let transitions = enabled.flat_map(LifecycleRule::all_transitions);
        transitions.filter_map(|one| self.tiers.get(&one.storage_class)).any(|to| to == tier)
    }
}

async fn received_recovery_point(
    catalog: &dyn Catalog,
    bucket: BucketId,
) -> Result<Option<RecoveryPoint>, Error> {
    if !queries::knows_regions(catalog, Consistency::Stale).await? {
        return Ok(None);
    }

    let notes = queries::recovery_point_notes(catalog, Consistency::Stale).await?;
    let recovery_points =
        replication::recovery_points(&notes).into_iter().map(|(_, recovery_point)| recovery_point);
    Ok(recovery_points
        .filter(|recovery_point| recovery_point.bucket == bucket)
        .reduce(RecoveryPoint::and))
}

/// An object that a rule moves to another tier.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DueMove {
    pub key: ObjectKey,
    pub version: VersionId,
    pub tier: String,
    /// The version's last transition. None: it had none.
    pub after: Option<u64>,
    pub due: TimeMs,
    /// The tags that the rule asks for.
    pub tags: Vec<(String, String)>,
    pub size_bytes: u64,
    /// The destination tier of its last transition.
    pub former_tier: Option<String>,
}

/// The actions that are due on one page.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DueChanges {
    pub expired: Vec<Expired>,
    pub moves: Vec<DueMove>,
}

/// A scan of one bucket, page by page.
#[derive(Debug)]
pub struct BucketScan<'a> {
    catalog: &'a dyn Catalog,
    rules: &'a TieredRules,
    now: TimeMs,
    versions: VersionScan<'a>,
    next: Next,
    /// The prefixes that follow the present one, in order.
    prefixes: VecDeque<String>,
    /// All versions and delete markers so far, and their size.
    pub read: Amount,
}

/// The next page.
#[derive(Debug)]
enum Next {
    Versions(ListVersions),
    Uploads(ListUploads),
    Nothing,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Amount {
    pub versions: u64,
    pub size_bytes: u64,
}

impl Amount {
    pub fn add(&mut self, size_bytes: u64) {
        self.versions = self.versions.saturating_add(1);
        self.size_bytes = self.size_bytes.saturating_add(size_bytes);
    }

    /// Whether this is more than a percentage of `all`, in versions or in bytes.
    fn exceeds(self, percent: u32, all: Self) -> bool {
        let exceeds =
            |part: u64, all: u64| u128::from(part) * 100 > u128::from(all) * u128::from(percent);
        exceeds(self.versions, all.versions) || exceeds(self.size_bytes, all.size_bytes)
    }
}

impl<'a> BucketScan<'a> {
    /// Reads every version.
    pub fn new(
        catalog: &'a dyn Catalog,
        bucket: BucketId,
        rules: &'a TieredRules,
        now: TimeMs,
    ) -> Self {
        let list = ListVersions { bucket, limit: queries::PAGE, ..ListVersions::default() };
        let (versions, read) = (VersionScan::new(&rules.rules, now), Amount::default());
        Self {
            catalog,
            rules,
            now,
            versions,
            next: Next::Versions(list),
            prefixes: VecDeque::new(),
            read,
        }
    }

    /// See [`VersionScan::looking_ahead_from`]. Only for a scan that reads every version.
    pub fn looking_ahead_from(self, start: TimeMs) -> Self {
        Self { versions: self.versions.looking_ahead_from(start), ..self }
    }

    /// Reads only the prefixes whose versions a rule can change.
    pub fn of_affected(
        catalog: &'a dyn Catalog,
        bucket: BucketId,
        rules: &'a TieredRules,
        now: TimeMs,
    ) -> Self {
        let mut scan = Self::new(catalog, bucket, rules, now);
        scan.prefixes = affected_prefixes(&rules.rules).into();
        scan.next = scan.next_list(bucket);
        scan
    }

    fn next_list(&mut self, bucket: BucketId) -> Next {
        let limit = queries::PAGE;
        match self.prefixes.pop_front() {
            Some(prefix) => {
                Next::Versions(ListVersions { bucket, prefix, limit, ..ListVersions::default() })
            }
            None => Next::Uploads(ListUploads { bucket, limit, ..ListUploads::default() }),
        }
    }

    /// Returns the actions that are due on the next page. `None`: the scan is complete.
    pub async fn page(&mut self) -> Result<Option<DueChanges>, Error> {
        match std::mem::replace(&mut self.next, Next::Nothing) {
            Next::Versions(list) => self.page_of_versions(list).await.map(Some),
            Next::Uploads(list) => self.page_of_uploads(list).await.map(Some),
            Next::Nothing => Ok(None),
        }
    }

    async fn page_of_versions(&mut self, list: ListVersions) -> Result<DueChanges, Error> {
        let mut page =
            queries::list_versions(self.catalog, Consistency::Stale, list.clone()).await?;
        for item in &mut page.items {
            if let ListItem::Entry(listed) = item {
                correct_date(&mut listed.entry, &self.rules.gaps);
            }
        }
        let mut found = DueChanges::default();
        for listed in entries(&page) {
            self.read.add(listed.entry.size_bytes());
            let wanted = self.due_move(listed);
            self.versions.add(listed, &mut found.expired);
            let id = listed.entry.id();
            let is_gone = found.expired.last().is_some_and(
                |last| matches!(last.what, Expiring::Current(of) | Expiring::Noncurrent(of) if of == id),
            );
            found.moves.extend(wanted.filter(|_| !is_gone));
        }
        let last = entries(&page).last().filter(|_| page.truncated);
        self.next = match last {
            Some(last) => Next::Versions(ListVersions {
                key_marker: last.key.as_str().to_owned(),
                version_marker: Some(VersionSelector::Id(last.entry.id())),
                ..list
            }),
            None => {
                let ended = VersionScan::new(&self.rules.rules, self.now);
                std::mem::replace(&mut self.versions, ended).finish(&mut found.expired);
                self.next_list(list.bucket)
            }
        };

        found.expired.retain(|expired| !self.may_hide_a_replica(expired));
        Ok(found)
    }

    /// Whether an expired delete marker must be kept. Replication can deliver a marker before the version that it
    /// hides, and without the marker that version would become current on arrival.
    fn may_hide_a_replica(&self, expired: &Expired) -> bool {
        let Expiring::Marker(marker) = expired.what else { return false };
        let written = marker.time().unwrap_or_default();
        self.rules.received.is_some_and(|recovery_point| {
            recovery_point.except > 0 || recovery_point.until < Some(written)
        })
    }

    /// The move that the rules require for an object, unless it is done or queued.
    fn due_move(&self, listed: &ListedVersion) -> Option<DueMove> {
        let DueTransition { due, transition, tags } = self.versions.destination(listed)?;
        let tier = self.rules.tiers.get(&transition.storage_class)?;
        let VersionEntry::Object(version) = &listed.entry else { return None };
        let former = version.tiered.as_ref();
        former.is_none_or(|former| former.tier != *tier).then(|| DueMove {
            key: listed.key.clone(),
            version: version.id,
            tier: tier.clone(),
            after: former.map(|former| former.transition),
            former_tier: former.map(|former| former.tier.clone()),
            due,
            tags: tags.to_vec(),
            size_bytes: version.size_bytes,
        })
    }

    async fn page_of_uploads(&mut self, list: ListUploads) -> Result<DueChanges, Error> {
        let mut page =
            queries::list_uploads(self.catalog, Consistency::Stale, list.clone()).await?;
        for item in &mut page.items {
            if let ListItem::Entry(listed) = item {
                let created = &mut listed.upload.created;
                *created = written_at(*created, &self.rules.gaps);
            }
        }
        let expired = |listed| expired_upload(&self.rules.rules, listed, self.now);
        let expired = entries(&page).filter_map(expired).collect();
        if let Some(last) = entries(&page).last().filter(|_| page.truncated) {
            let (key_marker, upload_marker) = (last.key.as_str().to_owned(), Some(last.id));
            self.next = Next::Uploads(ListUploads { key_marker, upload_marker, ..list });
        }
        Ok(DueChanges { expired, moves: Vec::new() })
    }
}

/// The rules' prefixes in order, without those that a shorter prefix covers.
fn affected_prefixes(rules: &[LifecycleRule]) -> Vec<String> {
    let affecting = rules.iter().filter(|rule| rule.is_enabled && !only_aborts_uploads(rule));
    let mut prefixes: Vec<_> =
        affecting.map(|rule| rule.filter.prefix.clone().unwrap_or_default()).collect();

    prefixes.sort_unstable();
    prefixes.dedup_by(|later, earlier| later.starts_with(earlier.as_str()));
    prefixes
}

/// Compares whole rules, so that any kind of action added in the future counts as affecting versions.
fn only_aborts_uploads(rule: &LifecycleRule) -> bool {
    let aborting = LifecycleRule {
        id: rule.id.clone(),
        is_enabled: rule.is_enabled,
        filter: rule.filter.clone(),
        upload_days: rule.upload_days,
        archives_small: rule.archives_small,
        ..LifecycleRule::default()
    };
    *rule == aborting
}

/// Corrects a timestamp that was too early, because rules count from the actual time of the write.
fn correct_date(entry: &mut VersionEntry, gaps: &[TimeGap]) {
    let modified = match entry {
        VersionEntry::Object(version) => &mut version.modified,
        VersionEntry::DeleteMarker(marker) => &mut marker.modified,
    };
    *modified = written_at(*modified, gaps);
}

/// The entries of a page. There are no common prefixes without a delimiter.
fn entries<T>(page: &ListPage<T>) -> impl DoubleEndedIterator<Item = &T> {
    page.items.iter().filter_map(|item| match item {
        ListItem::Entry(entry) => Some(entry),
        ListItem::Prefix(_) => None,
    })
}

/// The effect that rules would have on a bucket by some time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Preview {
    /// Everything in the bucket.
    pub all: Amount,
    /// Versions and delete markers that would be removed permanently.
    pub removed: Amount,
    /// Current objects that would be hidden by a delete marker.
    pub hidden: Amount,
    pub uploads: u64,
    /// Objects that would go to another tier.
    pub moved: Amount,
    /// The removed bytes by tier. The empty name stands for objects that were never moved.
    pub by_tier: BTreeMap<String, u64>,
}

impl Preview {
    /// Scans the whole bucket. With `keeps_versions` (a versioned bucket), expired current objects count as hidden.
    pub async fn of(mut scan: BucketScan<'_>, keeps_versions: bool) -> Result<Self, Error> {
        let mut preview = Self::default();
        while let Some(page) = scan.page().await? {
            page.moves.iter().for_each(|one| preview.moved.add(one.size_bytes));
            for expired in page.expired {
                match expired.what {
                    Expiring::Upload(_) => preview.uploads = preview.uploads.saturating_add(1),
                    Expiring::Current(_) if keeps_versions => {
                        preview.hidden.add(expired.size_bytes);
                    }
                    Expiring::Current(_) | Expiring::Noncurrent(_) | Expiring::Marker(_) => {
                        preview.removed.add(expired.size_bytes);
                        let bytes = preview.by_tier.entry(expired.tier).or_default();
                        *bytes = bytes.saturating_add(expired.size_bytes);
                    }
                }
            }
        }
        preview.all = scan.read;
        Ok(preview)
    }

    /// Whether it would remove or hide more than a percentage of the bucket.
    pub fn exceeds(&self, percent: u32) -> bool {
        let gone = Amount {
            versions: self.removed.versions.saturating_add(self.hidden.versions),
            size_bytes: self.removed.size_bytes.saturating_add(self.hidden.size_bytes),
        };
        gone.exceeds(percent, self.all)
    }
}
