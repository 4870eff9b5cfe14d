//! Brings restored metadata tables up to date with incremental backups and the log mirror (the second copy of a sole
//! voter's log).
//!
//! An incremental backup is applied only if it continues the tables' own history, and not one that a rollback
//! abandoned. The backups of all backends are combined, so one can supply entries that another lacks. A newer backup
//! that cannot be applied is reported as a gap.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

use vaultaire_cluster::data_dir::secrets::SecretCipher;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::journal::{Entry as Record, Position};
use vaultaire_cluster::raft::log_store::entry;
use vaultaire_cluster::raft::state_machine::decode_next;
use vaultaire_cluster::tables::meta::Meta;
use vaultaire_cluster::tables::table::{Table, Work, WorkResult};
use vaultaire_proto::wire::v1 as wire;
use vaultaire_proto::{TimeMs, state};
use vaultaire_storage::backend::Backend;

use crate::backup::changes::{self, StoredObject};
use crate::backup::file::Header;
use crate::backup::history::{self, Points, index_of};
use crate::backup::mirror::{MirrorFile, MirroredLog};
use crate::recovery::sources::Sources;

/// Backup names are timestamps from different nodes, whose clocks may differ by this much.
const CLOCK_SKEW_MAX_MS: u64 = 10 * 60 * 1000;

/// Which incremental backups may be applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    All,
    /// An operator has chosen the full backup: only its own chain, and scheduled backups.
    Chosen,
    Nothing,
}

#[derive(Clone, Debug, Default)]
pub struct ReplayOutcome {
    pub entries: u64,
    /// The tables have every change that was acknowledged before this time.
    pub complete_until: TimeMs,
    /// Whether the tables end with an open log mirror. Later changes exist only if all examined
    /// disks had stopped accepting writes.
    pub from_log_mirror: bool,
    /// Whether any incremental backup belongs to the restored history.
    pub has_chain: bool,
    /// The newest backup that could not be applied, and why.
    pub gap: Option<(TimeMs, String)>,
    /// The time of the newest backup outside the scope.
    pub newer: Option<TimeMs>,
}

pub struct Replay<'run> {
    /// The control group first.
    tables: &'run [Arc<Table>],
    cipher: Option<&'run SecretCipher>,
    scope: Scope,
    /// The chains that are known to have the history of the tables.
    histories: BTreeSet<String>,
    /// The timestamp of the newest backup that the tables contain.
    reached: TimeMs,
    /// Where a complete mirror ends.
    mirror_end: Option<Vec<u64>>,
    failed_mirrors: BTreeSet<String>,
    outcome: ReplayOutcome,
}

#[derive(Clone, Copy)]
enum Increment<'found> {
    Stored(&'found Arc<dyn Backend>, &'found StoredObject),
    Mirror(&'found MirrorFile),
}

/// How the changes of one group relate to its table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fit {
    Older,
    Continues,
    AfterGap,
    OtherHistory,
}

impl<'run> Replay<'run> {
    /// `base` is the full backup in the tables. `None`: they are the node's own.
    pub fn new(
        tables: &'run [Arc<Table>],
        base: Option<&Header>,
        cipher: Option<&'run SecretCipher>,
        scope: Scope,
    ) -> Result<Self, Error> {
        let oldest_ms = history::of_tables(tables)?.iter().map(|point| point.stamped_at_ms).min();
        let reached =
            TimeMs(base.map(|header| header.taken_at_ms).or(oldest_ms).unwrap_or_default());

        Ok(Self {
            tables,
            cipher,
            scope,
            histories: base.iter().map(|header| header.chain.history.clone()).collect(),
            reached,
            mirror_end: None,
            failed_mirrors: BTreeSet::new(),
            outcome: ReplayOutcome { complete_until: reached, ..ReplayOutcome::default() },
        })
    }

    pub async fn run(mut self, sources: &Sources) -> Result<ReplayOutcome, Error> {
        if self.scope == Scope::Nothing {
            return Ok(self.outcome);
        }
        self.failed_mirrors
            .extend(sources.examined.iter().flat_map(|source| source.failed_mirrors.clone()));
        let mut waiting = self.increments(sources);

        // Each further round follows one that has applied entries.
        let unapplied = loop {
            let entries_before = self.outcome.entries;
            let mut unapplied = Vec::new();
            for increment in std::mem::take(&mut waiting) {
                if let Some(why) = self.try_increment(increment).await? {
                    unapplied
                        .push((increment.last_written(), format!("{} {why}", increment.name())));
                    waiting.push(increment);
                }
            }

            if self.outcome.entries == entries_before {
                break unapplied;
            }
        };

        self.conclude(sources, unapplied)
    }

    /// Orders the incremental backups by backend, the most recent backend first, so that the others need little
    /// reading.
    fn increments<'found>(&self, sources: &'found Sources) -> Vec<Increment<'found>> {
        let Some(cluster) = state::cluster(&self.tables[0].view()) else { return Vec::new() };
        let prefix = format!("{}{}/", changes::prefix(cluster.cluster), cluster.generation);

        let mut ordered = Vec::from_iter(&sources.examined);
        ordered.sort_by_key(|source| Reverse(source.increments.last().map(|last| last.taken_at)));

        let mut all = Vec::new();
        for source in &ordered {
            let own =
                source.increments.iter().filter(|object| object.key.as_str().starts_with(&prefix));
            all.extend(own.map(|object| Increment::Stored(&source.backend, object)));
        }

        // A mirror can end with entries that were never committed, so newer evidence comes before it.
        let mut mirrors = Vec::from_iter(ordered.iter().flat_map(|source| &source.mirrors));
        mirrors.retain(|file| file.generation == cluster.generation);
        mirrors.sort_by_key(|file| Reverse(file.began_at));
        all.extend(mirrors.into_iter().map(Increment::Mirror));
        all
    }

    /// Tries to apply one incremental backup. Returns the reason if the tables may still lack some of its entries.
    async fn try_increment(&mut self, increment: Increment<'_>) -> Result<Option<String>, Error> {
        let time = increment.time();
        let is_mirror = matches!(increment, Increment::Mirror(_));
        if !is_mirror && time.plus_ms(CLOCK_SKEW_MAX_MS) < self.reached {
            return Ok(None);
        }

        let MirroredLog { changes, is_complete, is_corrupt } =
            match increment.load(self.cipher).await {
                Ok(Some(log)) => log,
                Ok(None) => return Ok(Some("is corrupt, or cannot be decrypted".to_owned())),
                Err(error) => return Ok(Some(format!("cannot be read: {error}"))),
            };

        // Earlier releases stored only scheduled backups.
        let is_scheduled = changes.is_scheduled || changes.history.is_empty();
        if self.scope == Scope::Chosen
            && !is_scheduled
            && !self.histories.contains(&changes.history)
        {
            // A mirror's name is the time at which it began.
            let last_change = changes
                .groups
                .iter()
                .map(|group| TimeMs(history::end_of(group).stamped_at_ms))
                .max();
            self.outcome.newer = self.outcome.newer.max(Some(time)).max(last_change);
            return Ok(None);
        }

        let end = changes.groups.iter().map(|group| group.next_index.saturating_sub(1)).collect();
        let problem = self.apply_changes(changes, time).await?;
        let has_failed = matches!(increment, Increment::Mirror(file) if self.failed_mirrors.contains(&file.id()));
        if problem.is_none() && is_complete && !has_failed {
            self.mirror_end = self.mirror_end.take().max(Some(end));
        }
        Ok(problem.or(is_corrupt.then_some("is partly corrupt")).map(str::to_owned))
    }

    /// Returns why some of the entries were not applied.
    async fn apply_changes(
        &mut self,
        changes: wire::StoredChanges,
        time: TimeMs,
    ) -> Result<Option<&'static str>, Error> {
        const GAP: &str = "follows a backup that is missing or corrupt";

        let wire::StoredChanges { mut groups, history, complete_until_ms, .. } = changes;
        groups.sort_by_key(|changes| changes.group);
        let points = history::of_tables(self.tables)?;
        let is_known = self.histories.contains(&history);
        let fit = |(changes, point)| self.fit(changes, point, is_known, time);
        let fits = Vec::from_iter(groups.iter().zip(points).map(fit));

        if groups.len() != self.tables.len() || fits.contains(&Fit::OtherHistory) {
            return Ok(Some("belongs to another history of the cluster"));
        }
        // The shards refer to rows of the control group, and never get ahead of it.
        if fits[0] == Fit::AfterGap {
            return Ok(Some(GAP));
        }

        for ((changes, table), fit) in groups.into_iter().zip(self.tables).zip(&fits) {
            if *fit == Fit::Continues {
                self.outcome.entries += apply(table, changes.entries).await?;
            }
        }
        if fits.contains(&Fit::AfterGap) {
            return Ok(Some(GAP));
        }

        // Entries that precede the tables' position do not prove a shared history.
        if fits.contains(&Fit::Continues) {
            let until = if history.is_empty() { time } else { TimeMs(complete_until_ms) };
            self.outcome.complete_until = self.outcome.complete_until.max(until);
            self.outcome.has_chain = true;
            self.reached = self.reached.max(time);
        }
        if !fits.contains(&Fit::Older) {
            self.histories.insert(history);
        }
        Ok(None)
    }

    fn fit(
        &self,
        changes: &wire::GroupChanges,
        table: wire::HistoryPoint,
        is_known: bool,
        time: TimeMs,
    ) -> Fit {
        if table.index >= changes.next_index {
            return Fit::Older;
        }
        if table.index + 1 < changes.entries.first().map_or(changes.next_index, index_of) {
            return Fit::AfterGap;
        }

        let shared = changes.entries.partition_point(|entry| index_of(entry) <= table.index);
        let theirs =
            history::after(changes.predecessor.unwrap_or_default(), &changes.entries[..shared]);
        let is_same = if changes.predecessor.is_some() {
            theirs.term == table.term && (is_known || theirs == table)
        } else {
            // Earlier releases named no predecessor. New entries that predate the tables were abandoned.
            let last_ms = history::end_of(changes).stamped_at_ms;
            let predates = time < self.reached
                && shared < changes.entries.len()
                && last_ms < table.stamped_at_ms;
            !predates && (shared == 0 || theirs.term == table.term)
        };
        if is_same { Fit::Continues } else { Fit::OtherHistory }
    }

    fn conclude(
        mut self,
        sources: &Sources,
        mut unapplied: Vec<(TimeMs, String)>,
    ) -> Result<ReplayOutcome, Error> {
        let points: Points = history::of_tables(self.tables)?;
        let changed =
            TimeMs(points.iter().map(|point| point.stamped_at_ms).max().unwrap_or_default());
        let is_at_mirror_end =
            self.mirror_end == Some(points.iter().map(|point| point.index).collect());

        for backup in sources.backups() {
            let time = backup.object.taken_at;
            match self.scope {
                Scope::Chosen => self.outcome.newer = self.outcome.newer.max(Some(time)),
                Scope::All if time > self.reached.max(changed) => {
                    let name = Increment::Stored(&backup.backend, &backup.object).name();
                    unapplied
                        .push((time, format!("{name} is a newer full backup that cannot be used")));
                }
                Scope::All | Scope::Nothing => {}
            }
        }

        let covered = if is_at_mirror_end { self.reached.max(changed) } else { self.reached };
        self.outcome.gap = unapplied.into_iter().filter(|(time, _)| *time >= covered).max();
        self.outcome.newer = self.outcome.newer.filter(|time| *time > covered);

        self.outcome.from_log_mirror = is_at_mirror_end && self.outcome.gap.is_none();
        if self.outcome.from_log_mirror {
            self.outcome.complete_until = self.outcome.complete_until.max(covered);
        }
        Ok(self.outcome)
    }
}

impl Increment<'_> {
    /// An open mirror may have been written at any time after it began.
    fn last_written(self) -> TimeMs {
        match self {
            Self::Mirror(file) if file.is_open() => file.began_at.plus_ms(CLOCK_SKEW_MAX_MS),
            Self::Mirror(_) | Self::Stored(..) => self.time(),
        }
    }

    fn time(self) -> TimeMs {
        match self {
            Self::Stored(_, object) => object.taken_at,
            Self::Mirror(file) => file.began_at,
        }
    }

    fn name(self) -> String {
        match self {
            Self::Stored(backend, object) => format!("{} on {}", object.key, backend.name()),
            Self::Mirror(file) => file.path.display().to_string(),
        }
    }

    async fn load(self, cipher: Option<&SecretCipher>) -> Result<Option<MirroredLog>, Error> {
        match self {
            Self::Mirror(file) => file.read(cipher),
            Self::Stored(backend, object) => {
                let loaded = changes::load(backend, &object.key, cipher).await?;
                Ok(loaded.map(|changes| MirroredLog {
                    changes,
                    is_complete: false,
                    is_corrupt: false,
                }))
            }
        }
    }
}

/// Applies the entries that a group lacks. Returns their number.
pub async fn apply(table: &Arc<Table>, entries: Vec<wire::LogEntry>) -> Result<u64, Error> {
    let mut meta = table.meta_of(&table.view())?;
    let applied = meta.applied.map_or(0, |applied| applied.index);
    let mut ready = Vec::new();
    for wire::LogEntry { id, payload } in entries {
        let id = id.unwrap_or_default();
        if id.index <= applied {
            continue;
        }
        let position = Position { term: id.term, index: id.index };
        let next =
            entry(Record { position, payload }).and_then(|entry| decode_next(&mut meta, entry));
        let commands = next.map_err(|error| Error::engine("the stored changes", error))?;
        ready.push((id.index, commands));
    }
    let count = u64::try_from(ready.len()).unwrap_or(u64::MAX);
    if count == 0 {
        return Ok(0);
    }
    // The new node's log begins after these rows.
    let (meta, group) = (Meta { installed: meta.applied, ..meta }, table.group());
    let work: Work = Box::new(move |tables| {
        for (index, commands) in ready {
            if let Some(entry) = commands {
                state::apply_entry(tables, group, index, &entry);
            }
        }
        WorkResult { meta, then: Box::new(|| ()) }
    });
    table.apply(work).await.map_err(|error| Error::engine("the stored changes", error))?;
    Ok(count)
}
