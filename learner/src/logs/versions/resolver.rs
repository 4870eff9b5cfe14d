//! Resolves the sorted evidence, key by key, into versions.

use std::collections::{BTreeMap, HashMap};

use crate::error::Error;
use crate::logs::access::Access;
use crate::logs::classes::{ClassNumber, StorageClasses};
use crate::logs::inventory_stats::InventoryStats;
use crate::logs::versions::buckets::BucketVersions;
use crate::logs::versions::chain;
use crate::logs::versions::completion::complete_accesses;
use crate::logs::versions::deletions::{Action, Key};
use crate::logs::versions::evidence::{Evidence, KeyId, Row, RowKind, Source, VersionAction};
use crate::logs::versions::history::{KeyVersions, KnownVersion, ListedVersion, VersionHistory};
use crate::logs::versions::link::{Link, LogTimes};
use crate::spill::file::Writer;
use crate::spill::sorter::Sorted;
use crate::spill::spool::{Lookahead, Spool};

/// Resolves the keys of the log in the order of their numbers, and then all others.
pub struct VersionResolver {
    evidence: Lookahead<Evidence, Sorted<Evidence>>,
    buckets: BTreeMap<u32, BucketVersions>,
    tables_s: Vec<Option<u64>>,
    times: LogTimes,
    accessed: Option<Writer>,
    others: Option<Writer>,
    /// The noncurrent versions of the latest inventories, and their bytes by class.
    listed_versions: u64,
    listed_bytes: BTreeMap<ClassNumber, u64>,
    /// Versions that were current during the log, and whose upload is not in it.
    pub added_versions: u64,
    /// Deletions that could have meant another version of their key.
    pub guessed_deletions: u64,
}

/// The result for one key of the log.
#[derive(Debug, Default)]
pub struct ResolvedKey {
    pub versions: Vec<KnownVersion>,
    /// The transitions with a version ID that moved its current version.
    pub current_moves: Vec<(u64, ClassNumber)>,
    /// The deletions of versions that are left out, because their size is unknown.
    pub deletions_without_size: u64,
}

/// The evidence of one key, by its source.
#[derive(Default)]
struct KeyEvidence {
    actions: Vec<Action>,
    /// Each with its table.
    listed: Vec<(u64, Link)>,
    /// Empty if the log has the key.
    key: Box<str>,
}

impl VersionResolver {
    pub(super) fn new(
        evidence: Sorted<Evidence>,
        buckets: BTreeMap<u32, BucketVersions>,
        tables_s: Vec<Option<u64>>,
        times: LogTimes,
    ) -> Result<Self, Error> {
        Ok(Self {
            evidence: Lookahead::new(evidence)?,
            buckets,
            tables_s,
            times,
            accessed: None,
            others: None,
            listed_versions: 0,
            listed_bytes: BTreeMap::new(),
            added_versions: 0,
            guessed_deletions: 0,
        })
    }

    /// Resolves the next key of the log, and completes its accesses.
    pub fn resolve(
        &mut self,
        object: u32,
        bucket: u32,
        accesses: &mut Vec<Access>,
    ) -> Result<ResolvedKey, Error> {
        let Some(facts) = self.buckets.get(&bucket) else { return Ok(ResolvedKey::default()) };
        let is_versioned = facts.is_versioned;

        let KeyEvidence { actions, listed, .. } = self.take(KeyId::Logged(object), bucket)?;
        if !is_versioned && actions.is_empty() {
            return Ok(ResolvedKey::default());
        }

        let mut created = HashMap::new();
        let mut deletions = Vec::new();
        let mut moves = Vec::new();
        for action in actions {
            match action.kind {
                VersionAction::Created => created.extend(action.id.map(|id| (action.line, id))),
                VersionAction::Deleted | VersionAction::Expired => deletions.push(action),
                VersionAction::Moved(class) => moves.push((action, class)),
            }
        }

        let times = self.times;
        let listed = self.each_once(listed, bucket);
        let mut links = chain::links(accesses, &created, listed, times);

        let mut key = Key { links: &mut links, accesses, is_versioned, times };
        let doubts = key.apply_deletions(&deletions);
        self.guessed_deletions += doubts.guessed;
        let current_moves = key.apply_moves(&moves);
        self.added_versions += complete_accesses(object, &mut links, accesses, times);

        let versions = links.into_iter().filter(|link| is_versioned && !link.is_marker);
        Ok(ResolvedKey {
            versions: versions.map(|link| link.version).collect(),
            current_moves,
            deletions_without_size: doubts.without_size,
        })
    }

    /// Stores the versions of the key that was resolved last. `accesses` are its final ones.
    pub fn keep(&mut self, versions: &KeyVersions, accesses: &[Access]) -> Result<(), Error> {
        if versions.versions.is_empty() {
            return Ok(());
        }

        let writer = if accesses.is_empty() { &mut self.others } else { &mut self.accessed };
        match writer {
            Some(writer) => writer.write(versions),
            None => writer.insert(Writer::new()?).write(versions),
        }
    }

    /// Resolves the keys that only inventories have.
    pub fn finish(
        mut self,
        classes: &StorageClasses,
        stats: &mut InventoryStats,
    ) -> Result<VersionHistory, Error> {
        while let Some(id @ KeyId::Unlogged(bucket, _)) = self.evidence.peek().map(|one| one.key) {
            let KeyEvidence { listed, key, .. } = self.take(id, bucket)?;
            let listed = self.each_once(listed, bucket);
            let links = chain::links(&[], &HashMap::new(), listed, self.times);

            let versions = noncurrent_versions(links, self.times);
            self.keep(&KeyVersions { object: 0, bucket, key: key.into(), versions }, &[])?;
        }

        stats.noncurrent_versions = self.listed_versions;
        for (class, bytes) in self.listed_bytes {
            let name = classes.name(class).unwrap_or_default().to_owned();
            stats.noncurrent_classes.insert(name, bytes);
            stats.noncurrent_bytes = stats.noncurrent_bytes.saturating_add(bytes);
        }

        Ok(VersionHistory {
            buckets: self.buckets,
            accessed: self.accessed.map(into_spool).transpose()?,
            others: self.others.map(into_spool).transpose()?,
        })
    }

    fn take(&mut self, key: KeyId, bucket: u32) -> Result<KeyEvidence, Error> {
        let undated_s = self.buckets.get(&bucket).and_then(|facts| facts.newest_undated_s);
        let mut found = KeyEvidence::default();

        while let Some(one) = self.evidence.next_if(|one| one.key == key)? {
            let Evidence { at_s, id, size_bytes, source, .. } = one;

            match source {
                Source::Log { action: kind, line } => {
                    let at_s = at_s.unwrap_or(self.times.first_s);
                    found.actions.push(Action { kind, at_s, line, id, size_bytes });
                }
                Source::Inventory(row) => {
                    let table_s =
                        (row.table as usize).checked_sub(1).and_then(|index| self.tables_s[index]);
                    let listed = ListedVersion {
                        at_s: table_s.or(undated_s).unwrap_or(self.times.last_s),
                        class: row.class,
                        locked_until_s: row.locked_until_s,
                        idle_days_max: row.idle_days_max,
                    };
                    let link = self.listed_link(&row, listed, at_s, size_bytes);

                    found.listed.push((row.table, Link { id, ..link }));
                    if !row.key.is_empty() {
                        found.key = row.key;
                    }
                }
            }
        }

        found.actions.sort_by_key(|action| (action.at_s, action.line));
        Ok(found)
    }

    fn listed_link(
        &self,
        row: &Row,
        listed: ListedVersion,
        written_s: Option<u64>,
        size_bytes: Option<u64>,
    ) -> Link {
        // An undated current version gets its first access like any other object of an inventory.
        let is_undated_current = written_s.is_none() && row.kind == RowKind::Current;
        let version = KnownVersion {
            size_bytes,
            written_s: written_s.unwrap_or(if is_undated_current { self.times.first_s } else { 0 }),
            is_undated: written_s.is_none(),
            has_accesses: is_undated_current,
            ..KnownVersion::default()
        };

        Link { stated_noncurrent_s: row.noncurrent_s, ..Link::listed(row.kind, version, listed) }
    }

    /// Merges the rows of several tables that are one version, and counts the noncurrent versions. Within one table,
    /// two versions may well have the same size and second.
    fn each_once(&mut self, mut listed: Vec<(u64, Link)>, bucket: u32) -> Vec<Link> {
        let identity = |link: &Link| {
            let KnownVersion { written_s, is_undated, size_bytes, .. } = link.version;
            ((!is_undated).then_some(written_s), link.is_marker, size_bytes)
        };
        listed.sort_by_key(|(table, link)| (identity(link), *table, link.id, link.listed_as));

        // A key has one current version, and an ID names one version.
        listed.dedup_by(|(table, link), (other_table, other)| {
            let is_repeated =
                link.id.is_some() || link.was_listed_current && other.was_listed_current;
            table == other_table
                && identity(link) == identity(other)
                && link.id == other.id
                && is_repeated
        });

        let mut links: Vec<Link> = Vec::new();
        for alike in listed.chunk_by(|(_, one), (_, other)| identity(one) == identity(other)) {
            let first = links.len();

            for of_table in alike.chunk_by(|(one, _), (other, _)| one == other) {
                for (index, (_, link)) in (first..).zip(of_table) {
                    match links.get_mut(index) {
                        Some(known) => known.take_listing(link),
                        None => links.push(link.clone()),
                    }
                }
            }
        }

        self.count_noncurrent(&links, bucket);
        links
    }

    /// The versions of an earlier inventory may have expired, so only the latest of each bucket counts.
    fn count_noncurrent(&mut self, links: &[Link], bucket: u32) {
        let latest_s = self.buckets.get(&bucket).and_then(|facts| facts.inventories_s.last());

        for link in links.iter().filter(|link| link.listed_as == Some(RowKind::Noncurrent)) {
            let listed = link.version.listed.filter(|listed| Some(&listed.at_s) >= latest_s);
            let Some(listed) = listed else { continue };

            let bytes = self.listed_bytes.entry(listed.class).or_default();
            *bytes = bytes.saturating_add(link.version.size_bytes.unwrap_or(0));
            self.listed_versions += 1;
        }
    }
}

/// The versions of a key without accesses, except the one that is priced as an object of the inventory.
fn noncurrent_versions(links: Vec<Link>, times: LogTimes) -> Vec<KnownVersion> {
    let is_object = |link: &Link| link.was_listed_current && link.version.written_s <= times.last_s;
    let object = links.iter().rposition(is_object);

    let others = links.into_iter().enumerate().filter(|(index, link)| {
        link.listed_as == Some(RowKind::Noncurrent) && Some(*index) != object
    });
    others.map(|(_, link)| link.version).collect()
}

fn into_spool(mut writer: Writer) -> Result<Spool<KeyVersions>, Error> {
    let end = writer.flush()?;
    Ok(Spool::within(&writer.file, 0..end))
}
