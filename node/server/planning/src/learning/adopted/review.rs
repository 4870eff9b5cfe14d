//! Checks the tags that earlier plans have set to move the objects of an adopted bucket, by comparing the tag journal
//! with the inventory. It finds tags that have taken effect, tags to remove, and moved objects that no longer exist.
//! It changes nothing: each finding becomes a `Chore`, which `tags` carries out.

use std::io::{self, Read};

use serde::{Deserialize, Serialize};
use vaultaire_learner::digest::adopted::{AdoptedObjects, TagHistory};
use vaultaire_learner::digest::events::Tagging;
use vaultaire_learner::digest::joined::Join;
use vaultaire_learner::error::Error;
use vaultaire_learner::spill::Record;
use vaultaire_learner::spill::fields::{read_bytes, write_bytes};
use vaultaire_learner::spill::file::Writer;
use vaultaire_learner::spill::spool::Spool;
use vaultaire_learner::stock::StockedObject;
use vaultaire_proto::prices::calendar::DAY_S;

use super::ledger::Census;

/// A tag without effect after this many days is overdue. S3 needs days to transition many objects.
pub const EFFECT_DAYS_MAX: u64 = 7;

/// The maximum number of overdue tags to check per night. Each check is a billed request.
const CHECKS_MAX: u64 = 10_000;

/// A listing is divided into at most this many key ranges, each at least a few pages long.
const RANGES_MAX: usize = 16;
const RANGE_OBJECTS_MIN: u64 = 2_000;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Chore {
    pub key: String,
    pub kind: ChoreKind,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum ChoreKind {
    /// The object is in its new class, so the tag would only incur fees.
    Arrived(Tagging),
    /// The tag is no longer wanted.
    Withdrawn(Tagging),
    /// The object should have moved by now. A crash may have prevented the tag from being set.
    Overdue(Tagging),
    /// The object that was moved has been replaced.
    Ended { at_s: u64 },
    /// The inventory lacks an object that has a tag. That is no proof of a deletion.
    TaggedUnlisted(Tagging),
    /// The same for an object that was moved.
    MovedUnlisted { at_s: u64, tagging: Tagging },
}

pub struct Review<'a> {
    pub objects: AdoptedObjects<'a>,
    pub is_live: bool,
    /// When the inventory was made.
    pub listed_s: u64,
}

impl Review<'_> {
    pub fn run(&self, join: &Join<'_>) -> Result<(Census, Spool<Chore>), Error> {
        let (mut census, mut cuts, mut chores, mut checks) =
            (Census::default(), Cuts::default(), Writer::new()?, 0);
        join.for_each(|object| {
            let history = TagHistory::of(&object.events);
            census.risked = census.risked.saturating_add(history.risked);
            if let Some(stocked) = object.stocked {
                self.count(stocked, &history, &mut census);
                cuts.add(&stocked.key, census.objects);
            }
            for kind in self
                .of_tag(&history, object.stocked)
                .into_iter()
                .chain(self.of_end(&history, object.stocked))
            {
                checks += u64::from(matches!(kind, ChoreKind::Overdue(_)));
                if checks <= CHECKS_MAX || !matches!(kind, ChoreKind::Overdue(_)) {
                    chores.write(&Chore { key: object.name.key.to_owned(), kind })?;
                }
            }
            Ok(())
        })?;
        let end = chores.flush()?;
        Ok((Census { cuts: cuts.keys, ..census }, Spool::within(&chores.file, 0..end)))
    }

    fn count(&self, object: &StockedObject, history: &TagHistory<'_>, census: &mut Census) {
        census.objects += 1;
        census.size_bytes = census.size_bytes.saturating_add(object.size_bytes);
        let last = history.last_moved().filter(|last| last.tagging.is_of(object));
        let is_moved =
            last.and_then(|last| last.steps.last()).is_some_and(|(_, class)| *class == object.tier);
        if is_moved && history.open.is_none() {
            *census.moved.entry(object.tier.clone()).or_default() += 1;
        } else if let Some(holdback) = self.objects.holdback(object, history) {
            *census.staying.entry(holdback).or_default() += 1;
        }
    }

    fn of_tag(
        &self,
        history: &TagHistory<'_>,
        stocked: Option<&StockedObject>,
    ) -> Option<ChoreKind> {
        let (tagged_s, tagging) = history.open?;
        let class = stocked.filter(|object| tagging.is_of(object)).map(|object| &object.tier);
        let kind = match class {
            Some(class) if *class == tagging.to => ChoreKind::Arrived,
            Some(class) if *class != tagging.from || !self.is_live => ChoreKind::Withdrawn,
            Some(_) if tagged_s + EFFECT_DAYS_MAX * DAY_S <= self.listed_s => ChoreKind::Overdue,
            Some(_) => return None,
            None if stocked.is_none() => ChoreKind::TaggedUnlisted,
            None => ChoreKind::Withdrawn,
        };
        Some(kind(tagging.clone()))
    }

    fn of_end(
        &self,
        history: &TagHistory<'_>,
        stocked: Option<&StockedObject>,
    ) -> Option<ChoreKind> {
        let last = history.last_moved()?;
        let at_s = match stocked {
            Some(object) if last.tagging.is_of(object) => return None,
            Some(object) => object.written_s.min(self.listed_s),
            None => self.listed_s,
        };
        // The end is dated after the object's last move, which was billed in any case.
        let at_s = at_s.max(last.steps.last().map_or(0, |(moved_s, _)| moved_s + 1));

        Some(match stocked {
            Some(_) => ChoreKind::Ended { at_s },
            None => ChoreKind::MovedUnlisted { at_s, tagging: last.tagging.clone() },
        })
    }
}

/// Samples evenly spaced keys from a stream of unknown length.
#[derive(Default)]
struct Cuts {
    keys: Vec<String>,
    halvings: u32,
}

impl Cuts {
    fn add(&mut self, key: &str, count: u64) {
        if count.is_multiple_of(RANGE_OBJECTS_MIN << self.halvings) {
            self.keys.push(key.to_owned());
        }
        if self.keys.len() == RANGES_MAX {
            self.keys = self.keys.drain(..).skip(1).step_by(2).collect();
            self.halvings += 1;
        }
    }
}

impl Record for Chore {
    type Key = ();

    fn key(&self) {}

    fn write(&self, out: &mut Vec<u8>) {
        write_bytes(out, &serde_json::to_vec(self).unwrap_or_default());
    }

    fn read(from: &mut impl Read) -> io::Result<Self> {
        Ok(serde_json::from_slice(&read_bytes(from)?)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cuts_are_few_and_evenly_spaced() {
        let mut cuts = Cuts::default();
        (1..=100_000).for_each(|count| cuts.add(&count.to_string(), count));
        assert!(cuts.keys.into_iter().eq((1..=12).map(|range| (range * 8_000).to_string())));
    }
}
