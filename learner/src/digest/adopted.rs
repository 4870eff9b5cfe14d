//! Builds the planner's view of the objects in an adopted bucket from the access log, the journal of tags that plans
//! have set, and the stock (the current objects). Other clients write there too, so the stock may have versions that no
//! log shows. They also choose storage classes, so each version has a *home*: the class that it would be in without the
//! cluster. Savings are computed against that class.

use serde::{Deserialize, Serialize};
use vaultaire_proto::prices::Book;
use vaultaire_proto::prices::calendar::DAY_S;

use crate::digest::events::{Event, Note, Tagging};
use crate::digest::joined::{Interpretation, Interpreter, JoinedObject};
use crate::lifecycle;
use crate::lifecycle::tags::{AGE_DAYS_MIN, StoreRules};
use crate::logs::access::{Access, LoggedOperation};
use crate::logs::read_options::LogDialect;
use crate::logs::read_stats::ReadStats;
use crate::logs::sizes;
use crate::objects::history::{self, Life, TierStep};
use crate::objects::source::Standing;
use crate::stock::StockedObject;

/// Tolerances for matching a listed version to a logged PUT. A listing has the start of an upload, a log has its end,
/// and their clocks differ.
const PUT_EARLIER_S_MAX: u64 = 60;
const PUT_LATER_S_MAX: u64 = DAY_S;

/// Why no plan moves an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Holdback {
    Tagged,
    Small,
    Archived,
    Automatic,
    Young,
    OwnRules,
    OwnTags,
}

impl Holdback {
    /// A phrase that follows "objects" or "an object" in a message.
    pub fn in_words(self) -> &'static str {
        match self {
            Self::Tagged => "tagged, for the store's rule to move",
            Self::Small => "too small for lifecycle rules",
            Self::Archived => "in an archive or a class without a price",
            Self::Automatic => "in a class that tiers by itself",
            Self::Young => "younger than 30 days",
            Self::OwnRules => "still to be moved or expired by the bucket's own rules",
            Self::OwnTags => "with other tags",
        }
    }
}

/// The tag journal's entries for one object.
#[derive(Debug, Default)]
pub struct TagHistory<'a> {
    /// A tag that may be on the object, with its time.
    pub open: Option<(u64, &'a Tagging)>,
    /// The versions that were moved. Only the last one may still exist.
    pub moved: Vec<MovedVersion<'a>>,
    /// The version that turned out to have other tags.
    refused: Option<&'a Tagging>,
    /// The sum of the risks (maximum losses) of its moves.
    pub risked: i64,
}

#[derive(Debug)]
pub struct MovedVersion<'a> {
    /// The version's first tag, which records its home class.
    pub tagging: &'a Tagging,
    /// When the last tag was set.
    pub tagged_s: u64,
    pub steps: Vec<(u64, &'a str)>,
    pub ended_s: Option<u64>,
}

impl Tagging {
    pub fn is_of(&self, object: &StockedObject) -> bool {
        (self.written_s, self.size_bytes) == (object.written_s, object.size_bytes)
    }
}

impl<'a> TagHistory<'a> {
    pub fn of(events: &'a [Event]) -> Self {
        let mut history = Self::default();
        for (at_s, note) in events.iter().filter_map(|event| Some((event.at_s, event.note()?))) {
            match note {
                Note::Tagged(tagging) => history.open = Some((at_s, tagging)),
                Note::Untagged => history.open = None,
                Note::HasOwnTags => {
                    history.refused = history.open.take().map(|(_, tagging)| tagging)
                }
                Note::Moved(class) => history.add_move(at_s, class),
                Note::Ended => {
                    history.moved.last_mut().into_iter().for_each(|last| last.ended_s = Some(at_s))
                }
                Note::Inferred(_) | Note::Restored(_) | Note::Arrived => {}
            }
        }
        history.risked =
            history.risked.saturating_add(history.open.map_or(0, |(_, tagging)| tagging.risk));
        history
    }

    /// Records a move. Without an open tag, the move is the copy that returns the last version to the hot class.
    fn add_move(&mut self, at_s: u64, class: &'a str) {
        if let Some((tagged_s, tagging)) = self.open.take() {
            self.risked = self.risked.saturating_add(tagging.risk);
            match self.moved.last_mut().filter(|last| last.tagging.written_s == tagging.written_s) {
                Some(last) => last.tagged_s = tagged_s,
                None => self.moved.push(MovedVersion {
                    tagging,
                    tagged_s,
                    steps: Vec::new(),
                    ended_s: None,
                }),
            }
        }
        self.moved.last_mut().into_iter().for_each(|last| last.steps.push((at_s, class)));
    }

    /// The last version that has moved, unless its deletion or replacement is recorded.
    pub fn last_moved(&self) -> Option<&MovedVersion<'a>> {
        self.moved.last().filter(|last| last.ended_s.is_none())
    }
}

#[derive(Clone, Copy, Debug)]
pub struct AdoptedObjects<'a> {
    /// Its tiers are the storage classes of the source bucket.
    pub book: &'a Book,
    pub rules: &'a StoreRules,
    pub first_s: u64,
    /// The midnight of the plan.
    pub now_s: u64,
}

/// A version that is known from the stock or the tag journal.
struct Version {
    written_s: u64,
    size_bytes: u64,
    home: usize,
    steps: Vec<TierStep>,
    ended_s: Option<u64>,
}

impl AdoptedObjects<'_> {
    pub fn holdback(&self, object: &StockedObject, history: &TagHistory<'_>) -> Option<Holdback> {
        let tier = self.book.tier(&object.tier).map(|tier| &self.book.tiers[tier]);
        let Some(tier) = tier.filter(|tier| tier.restore.is_none()) else {
            return Some(Holdback::Archived);
        };
        let is_young = object.written_s + u64::from(AGE_DAYS_MIN) * DAY_S > self.now_s;
        match () {
            () if history.open.is_some() => Some(Holdback::Tagged),
            () if object.size_bytes < lifecycle::bytes_min(self.book) => Some(Holdback::Small),
            () if tier.native.is_some() => Some(Holdback::Automatic),
            () if is_young => Some(Holdback::Young),
            () if self.rules.will_act(self.book, object, self.now_s) => Some(Holdback::OwnRules),
            () if history.refused.is_some_and(|refused| refused.is_of(object)) => {
                Some(Holdback::OwnTags)
            }
            () => None,
        }
    }

    /// The versions that existed during the period of the log, oldest first.
    fn versions(&self, history: &TagHistory<'_>, stocked: Option<&StockedObject>) -> Vec<Version> {
        let tier = |class: &str| self.book.tier(class).unwrap_or(self.book.hot);
        let mut versions = Vec::new();
        let mut current = stocked.filter(|object| object.written_s < self.now_s);
        for MovedVersion { tagging, steps, ended_s, .. } in &history.moved {
            // If another client has changed its class since, the cluster takes no credit for this version.
            match current.filter(|object| tagging.is_of(object)) {
                Some(object) if steps.last().is_some_and(|(_, class)| *class != object.tier) => {
                    continue;
                }
                Some(_) => current = None,
                None => {}
            }
            let steps = steps
                .iter()
                .map(|(at_s, class)| TierStep { at_s: *at_s, tier: tier(class) })
                .collect();
            let Tagging { written_s, size_bytes, .. } = **tagging;
            versions.push(Version {
                written_s,
                size_bytes,
                home: tier(&tagging.from),
                steps,
                ended_s: *ended_s,
            });
        }
        versions.retain(|version| version.ended_s.is_none_or(|ended_s| ended_s > self.first_s));
        versions.extend(current.map(
            |&StockedObject { written_s, size_bytes, tier: ref class, .. }| Version {
                written_s,
                size_bytes,
                home: tier(class),
                steps: Vec::new(),
                ended_s: None,
            },
        ));
        let older = versions.iter().rposition(|version| version.written_s <= self.first_s);
        versions.split_off(older.unwrap_or(0))
    }
}

impl Version {
    /// Inserts an access that begins this version, unless the log has its PUT.
    fn add_to(&self, object: u32, accesses: &mut Vec<Access>) {
        let near =
            self.written_s.saturating_sub(PUT_EARLIER_S_MAX)..self.written_s + PUT_LATER_S_MAX;
        let is_put = |access: &Access| {
            access.operation == LoggedOperation::Put
                && near.contains(&access.at_s())
                && access.size_bytes().is_none_or(|size_bytes| size_bytes == self.size_bytes)
        };
        if !accesses.iter().any(is_put) {
            let listed = Access::new(self.written_s, object, LoggedOperation::Listed, 0);
            let place = accesses.partition_point(|access| access.at_s() < self.written_s);
            accesses.insert(place, listed.with_bytes(Some(self.size_bytes), None));
        }
    }

    /// Sets the home class and the end of this version in `lives`. A version that never moved is the last one.
    fn describe(&self, lives: &mut [Life]) {
        let moved_s = self.steps.first().map_or(u64::MAX, |step| step.at_s);
        let Some(life) = lives.iter_mut().rfind(|life| life.from_s <= moved_s) else { return };
        life.present = Some(self.home);
        if let Some(ended_s) = self.ended_s.filter(|ended_s| *ended_s < life.until_s) {
            (life.until_s, life.has_ended) = (ended_s.max(life.seen_s), true);
            life.reads.retain(|read| read.at_s <= ended_s);
        }
    }
}

impl Interpreter for AdoptedObjects<'_> {
    fn times_s(&self) -> (u64, u64) {
        (self.first_s, self.now_s - 1)
    }

    fn interpret(&self, object: &JoinedObject<'_>, until_s: u64) -> Interpretation {
        let history = TagHistory::of(&object.events);
        let versions = self.versions(&history, object.stocked);
        let mut accesses = object.accesses((self.first_s, until_s));
        versions.iter().for_each(|version| version.add_to(object.name.number, &mut accesses));
        let size_bytes = object.stocked.map(|stocked| stocked.size_bytes);
        sizes::fill_in(&mut accesses, size_bytes, LogDialect::Provider, &mut ReadStats::default());
        // Versions without a size were left out above.
        let mut lives =
            history::lives_within((self.first_s, until_s), &accesses, None).unwrap_or_default();
        versions.iter().for_each(|version| version.describe(&mut lives));
        let standing = match object.stocked {
            Some(stocked) if self.holdback(stocked, &history).is_some() => Standing::Fixed,
            Some(_) => Standing::Free,
            None => Standing::Gone,
        };
        let placed = versions.into_iter().flat_map(|version| version.steps).collect();
        Interpretation { accesses, lives, placed, renewals: Vec::new(), standing }
    }
}
