//! Finds the version that a deletion or a transition with a version ID refers to. The ID decides if the log or an
//! inventory has it. Otherwise size and order do, because not every log records the ID of an upload.

use std::collections::{BTreeSet, HashMap, HashSet};

use crate::logs::access::{Access, LoggedOperation};
use crate::logs::classes::ClassNumber;
use crate::logs::version_id::VersionId;
use crate::logs::versions::evidence::VersionAction;
use crate::logs::versions::history::KnownVersion;
use crate::logs::versions::link::{Link, LogTimes};

/// A line of the log that names a version.
#[derive(Clone, Copy, Debug)]
pub struct Action {
    pub kind: VersionAction,
    pub at_s: u64,
    pub line: u32,
    pub id: Option<VersionId>,
    pub size_bytes: Option<u64>,
}

/// The key whose versions are deleted.
pub struct Key<'a> {
    pub links: &'a mut Vec<Link>,
    pub accesses: &'a [Access],
    pub is_versioned: bool,
    pub times: LogTimes,
}

/// The deletions whose version is uncertain.
#[derive(Clone, Copy, Debug, Default)]
pub struct Doubts {
    /// Those that could have meant another version.
    pub guessed: u64,
    /// Clients' deletions of versions from before the log, whose size no input has.
    pub without_size: u64,
}

/// The links without a known ID, of which a deletion has to choose one.
struct Candidates {
    all: BTreeSet<usize>,
    by_size: BTreeSet<(Option<u64>, usize)>,
    by_listing: BTreeSet<(u64, usize)>,
}

impl Key<'_> {
    /// `deletions` are in time order.
    pub fn apply_deletions(&mut self, deletions: &[Action]) -> Doubts {
        let by_id = self.places_by_id();
        let mut seen = HashSet::new();
        let mut unknown = Vec::new();

        // A second deletion of an ID is a retry, or the same request in another log.
        for deletion in deletions.iter().filter(|one| one.id.is_none_or(|id| seen.insert(id))) {
            match deletion.id.and_then(|id| by_id.get(&id)) {
                Some(index) => self.links[*index].delete(deletion),
                None => unknown.push(*deletion),
            }
        }

        self.guess(&unknown)
    }

    /// Goes backwards, because the first deletions of a log remove versions from before it.
    fn guess(&mut self, deletions: &[Action]) -> Doubts {
        let mut candidates = Candidates::of(self.links);
        let is_ambiguous = candidates.all.len() > 1;
        let mut earlier = Vec::new();
        let mut doubts = Doubts::default();

        for deletion in deletions.iter().rev() {
            candidates.remove_listed_after(deletion.at_s, self.links);

            if let Some(index) = self.choose(deletion, &candidates) {
                candidates.remove(index, &self.links[index]);
                self.links[index].delete(deletion);
                doubts.guessed += u64::from(is_ambiguous);
            } else if deletion.size_bytes.is_some_and(|size_bytes| size_bytes > 0) {
                let is_current = self.links.is_empty()
                    && earlier.is_empty()
                    && deletion.kind == VersionAction::Deleted;
                earlier.push(self.version_before_log(deletion, is_current));
            } else if deletion.size_bytes.is_none() && deletion.kind == VersionAction::Deleted {
                doubts.without_size += 1;
            }
        }

        self.links.splice(0..0, earlier.into_iter().rev());
        doubts
    }

    fn choose(&self, deletion: &Action, candidates: &Candidates) -> Option<usize> {
        let written = self.links.partition_point(|link| link.version.written_s <= deletion.at_s);
        let newest = written.checked_sub(1)?;

        let noncurrent = candidates.before(newest, deletion.size_bytes);
        let noncurrent = noncurrent.filter(|_| self.is_versioned);

        let is_current_meant = deletion.kind == VersionAction::Deleted
            && candidates.all.contains(&newest)
            && self.links[newest].may_have_size(deletion.size_bytes)
            && !self.is_read_after(deletion);
        noncurrent.or(is_current_meant.then_some(newest))
    }

    /// Whether the key is read before it is written again, which shows that its current version has stayed.
    fn is_read_after(&self, deletion: &Action) -> bool {
        let next = self.accesses.partition_point(|access| access.at_s() <= deletion.at_s);
        self.accesses.get(next).is_some_and(|access| access.operation == LoggedOperation::Get)
    }

    /// A version of which the inputs have nothing but its deletion.
    fn version_before_log(&self, deletion: &Action, is_current: bool) -> Link {
        let version = KnownVersion {
            size_bytes: deletion.size_bytes,
            written_s: self.times.first_s,
            is_undated: true,
            has_accesses: is_current,
            replaced_s: (!is_current).then_some(self.times.first_s),
            ..KnownVersion::default()
        };

        let mut link = Link { version, ..Link::default() };
        link.delete(deletion);
        link
    }

    /// `moves` are in time order. Returns those that moved the current version.
    pub fn apply_moves(&mut self, moves: &[(Action, ClassNumber)]) -> Vec<(u64, ClassNumber)> {
        let by_id = self.places_by_id();
        let is_unknown_key = self.links.is_empty();
        let mut searched: HashMap<(Option<u64>, ClassNumber), usize> = HashMap::new();
        let mut of_current = Vec::new();

        for (action, class) in moves {
            let index = action.id.and_then(|id| by_id.get(&id).copied()).or_else(|| {
                let from = searched.entry((action.size_bytes, *class)).or_default();
                self.oldest_unmoved(action, from)
            });
            let version = index.map(|index| &mut self.links[index].version);

            let is_current = version.as_ref().map_or(is_unknown_key, |version| {
                version.replaced_s.is_none_or(|replaced_s| action.at_s < replaced_s)
            });
            of_current.extend(is_current.then_some((action.at_s, *class)));

            if let Some(version) = version {
                version.moves.push((action.at_s, *class));
            }
        }
        of_current
    }

    /// Rules move the versions of a key in the order of their ages. `from` is where the last search ended.
    fn oldest_unmoved(&self, action: &Action, from: &mut usize) -> Option<usize> {
        while let Some(link) = self.links.get(*from) {
            if link.version.written_s > action.at_s {
                break;
            }
            *from += 1;

            let exists = link.version.deleted_s.is_none_or(|at_s| at_s > action.at_s);
            if exists
                && !link.is_marker
                && link.id.is_none()
                && link.may_have_size(action.size_bytes)
            {
                return Some(*from - 1);
            }
        }
        None
    }

    fn places_by_id(&self) -> HashMap<VersionId, usize> {
        self.links.iter().enumerate().filter_map(|(index, link)| Some((link.id?, index))).collect()
    }
}

impl Candidates {
    fn of(links: &[Link]) -> Self {
        let is_open = |link: &Link| !link.is_marker && link.id.is_none();
        let open = || links.iter().enumerate().filter(|(_, link)| is_open(link));
        let listed = open().filter_map(|(index, link)| Some((link.version.listed?.at_s, index)));

        Self {
            all: open().map(|(index, _)| index).collect(),
            by_size: open().map(|(index, link)| (link.version.size_bytes, index)).collect(),
            by_listing: listed.collect(),
        }
    }

    /// Removes the versions that an inventory lists after a time, which no earlier deletion can mean.
    fn remove_listed_after(&mut self, at_s: u64, links: &[Link]) {
        for (_, index) in self.by_listing.split_off(&(at_s + 1, 0)) {
            self.remove(index, &links[index]);
        }
    }

    /// The newest candidate before an index that may have a size.
    fn before(&self, end: usize, size_bytes: Option<u64>) -> Option<usize> {
        if size_bytes.is_none() {
            return self.all.range(..end).next_back().copied();
        }

        let of_size = |size_bytes| {
            let mut range = self.by_size.range((size_bytes, 0)..(size_bytes, end));
            range.next_back().map(|(_, index)| *index)
        };
        of_size(size_bytes).max(of_size(None))
    }

    fn remove(&mut self, index: usize, link: &Link) {
        self.all.remove(&index);
        self.by_size.remove(&(link.version.size_bytes, index));
    }
}

impl Link {
    fn delete(&mut self, deletion: &Action) {
        self.id = self.id.or(deletion.id);
        self.version.size_bytes = self.version.size_bytes.or(deletion.size_bytes);
        self.version.deleted_s = Some(deletion.at_s.max(self.version.written_s));
        self.deleted_line = deletion.line;
    }
}
