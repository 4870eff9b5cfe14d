//! Builds the planner's view of the objects in a cluster's own buckets from the digest (the access log and the notes
//! that record moves, sorted by object) and the stock (the current objects). Unlike in adopted buckets, all writes are
//! in the log, and all new objects are in the hot tier.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};

use vaultaire_proto::prices::Book;

use crate::digest::events::Note;
use crate::digest::joined::{Interpretation, Interpreter, JoinedObject};
use crate::live::promotion::HOT_DURATION_S;
use crate::logs::read_options::LogDialect;
use crate::logs::read_stats::ReadStats;
use crate::logs::{ObjectName, Renewal, sizes, stored};
use crate::objects::history::{self, TierStep};
use crate::objects::source::Standing;
use crate::stock::StockedObject;

/// The maximum number of inferred moves that one plan records. Later plans find the others.
const INFERRED_MOVES_MAX: usize = 20_000;

/// A move that only the object's catalog row shows. Unless a note records it, it is lost when the object is deleted.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct InferredMove {
    pub at_s: u64,
    pub bucket: u32,
    pub key: String,
    pub tier: String,
}

#[derive(Debug)]
pub struct OwnObjects<'a> {
    pub book: &'a Book,
    /// All tiers of the cluster, with a price or without.
    pub tiers: &'a [String],
    pub times_s: (u64, u64),
    /// For each bucket, when it was created. The log knows only names, and an earlier bucket may have had this one.
    pub created_s: Vec<u64>,
    /// Filled while the objects are read.
    pub inferred: Mutex<BTreeSet<InferredMove>>,
}

/// The moves and restores of an object, as workers recorded them. Times are by the access log's clock.
#[derive(Clone, Debug, Default)]
pub struct MoveNotes {
    /// The second, and the new tier.
    pub steps: Vec<(u64, String)>,
    /// The same for moves that plans have inferred, until [`Self::sort`] adds them to the steps.
    pub inferred: Vec<(u64, String)>,
    pub renewals: Vec<Renewal>,
    /// When the first copy came from another region.
    pub arrived_s: Option<u64>,
}

impl MoveNotes {
    pub fn add(&mut self, at_s: u64, note: &Note) {
        match note {
            Note::Moved(tier) => self.steps.push((at_s, tier.clone())),
            Note::Inferred(tier) => self.inferred.push((at_s, tier.clone())),
            Note::Restored(until_s) => self.renewals.push(Renewal { at_s, until_s: *until_s }),
            Note::Arrived => {
                self.arrived_s = Some(self.arrived_s.map_or(at_s, |first_s| first_s.min(at_s)))
            }
            Note::Tagged(_) | Note::Untagged | Note::HasOwnTags | Note::Ended => {}
        }
    }

    pub fn sort(&mut self) {
        self.steps.sort();
        self.renewals.sort_unstable();

        // The note of a move may have been stored after a plan had inferred that move.
        for (at_s, tier) in std::mem::take(&mut self.inferred) {
            let place = self.steps.partition_point(|(step_s, _)| *step_s < at_s);
            if self.steps.get(place).is_none_or(|(_, next)| *next != tier) {
                self.steps.insert(place, (at_s, tier));
            }
        }
    }

    /// Sorts the notes, and adds the last move and restore if only the catalog shows them: notes are stored some
    /// minutes late, and a crash loses them. Returns that move if it follows a recorded move to another tier.
    pub fn complete(
        &mut self,
        stocked: Option<&StockedObject>,
        hot: &str,
    ) -> Option<(u64, String)> {
        let restored = stocked.and_then(|object| object.restored);
        self.renewals.extend(restored.filter(|last| !self.renewals.contains(last)));
        self.sort();
        let StockedObject { sent, tier, written_s, .. } = stocked?;
        let (since_s, sent) = sent.as_ref()?;

        // Moves of earlier versions do not count, and an object on its way has not moved yet.
        let last = self.steps.last().filter(|(at_s, _)| at_s >= written_s);
        if tier != sent || last.map_or(hot, |(_, tier)| tier) == sent {
            return None;
        }

        // Its note must sort after the last one.
        let to_note = last.map(|(last_s, _)| ((last_s + 1).max(*since_s), sent.clone()));
        let at_s = self.steps.last().map_or(0, |(at_s, _)| *at_s).max(*since_s);
        self.steps.push((at_s, sent.clone()));
        to_note
    }
}

impl OwnObjects<'_> {
    fn add_inferred(&self, name: ObjectName<'_>, at_s: u64, tier: String) {
        let mut inferred = self.inferred.lock().unwrap_or_else(PoisonError::into_inner);
        if inferred.len() < INFERRED_MOVES_MAX {
            inferred.insert(InferredMove {
                at_s,
                bucket: name.bucket,
                key: name.key.to_owned(),
                tier,
            });
        }
    }

    fn standing(&self, stocked: Option<&StockedObject>, now_s: u64) -> Standing {
        let Some(object) = stocked else { return Standing::Gone };
        let Some((since_s, sent)) = &object.sent else { return Standing::Free };
        match self.book.tier(sent) {
            // The reads that caused a promotion may not be in the log yet.
            Some(tier) if tier == self.book.hot && now_s < since_s + HOT_DURATION_S => {
                Standing::Fixed
            }
            Some(tier) if object.tier != *sent => Standing::Underway(tier),
            None if self.tiers.contains(sent) => Standing::Unpriced,
            Some(_) | None => Standing::Free,
        }
    }
}

impl Interpreter for OwnObjects<'_> {
    fn times_s(&self) -> (u64, u64) {
        self.times_s
    }

    fn interpret(&self, object: &JoinedObject<'_>, until_s: u64) -> Interpretation {
        let ((first_s, last_s), created_s) =
            (self.times_s, self.created_s[object.name.bucket as usize]);
        let mut accesses = object.accesses((created_s, until_s));
        let listed = object.stocked.filter(|stocked| stocked.written_s <= last_s);
        if let Some(StockedObject { size_bytes, written_s, .. }) = listed {
            stored::add_listed(
                object.name.number,
                (*size_bytes, Some(*written_s)),
                first_s,
                &mut accesses,
            );
        }
        let size_bytes = listed.map(|listed| listed.size_bytes);
        sizes::fill_in(&mut accesses, size_bytes, LogDialect::Contract, &mut ReadStats::default());
        let mut notes = MoveNotes::default();
        for event in object.events.iter().filter(|event| event.at_s >= created_s) {
            event.note().into_iter().for_each(|note| notes.add(event.at_s, note));
        }
        if let Some((at_s, tier)) = notes.complete(object.stocked, &self.book.hot_tier().name) {
            self.add_inferred(object.name, at_s, tier);
        }
        let priced = |(at_s, tier): &(u64, String)| {
            Some(TierStep { at_s: *at_s, tier: self.book.tier(tier)? })
        };
        Interpretation {
            // Nodes log every size.
            lives: history::lives_within((first_s, until_s), &accesses, notes.arrived_s)
                .unwrap_or_default(),
            accesses,
            placed: notes.steps.iter().filter_map(priced).collect(),
            renewals: notes.renewals,
            standing: self.standing(object.stocked, until_s),
        }
    }
}

#[cfg(test)]
mod tests {
    use vaultaire_proto::prices::books;

    use super::*;

    #[test]
    fn an_inferred_move_outlasts_its_object_and_yields_to_the_real_note() {
        let notes_of = |later: &[(u64, Note)]| {
            let mut notes = MoveNotes::default();
            notes.add(100, &Note::Moved("warm".to_owned()));
            later.iter().for_each(|(at_s, note)| notes.add(*at_s, note));
            notes
        };
        let steps_after_deletion = |later: &[(u64, Note)]| {
            let mut notes = notes_of(later);
            assert_eq!(notes.complete(None, "hot"), None);
            Vec::from_iter(notes.steps.iter().map(|(at_s, tier)| format!("{at_s} {tier}")))
        };

        let drained = StockedObject {
            tier: "hot".to_owned(),
            sent: Some((90, "hot".to_owned())),
            ..StockedObject::default()
        };
        let (at_s, tier) = notes_of(&[]).complete(Some(&drained), "hot").expect("a move");
        let inferred = (at_s, Note::Inferred(tier));

        let twice = [inferred.clone(), inferred.clone()];
        assert_eq!(notes_of(&twice).complete(Some(&drained), "hot"), None);
        assert_eq!(steps_after_deletion(&twice), ["100 warm", "101 hot"]);

        let noted_late = [inferred, (500, Note::Moved("hot".to_owned()))];
        assert_eq!(steps_after_deletion(&noted_late), ["100 warm", "500 hot"]);
    }

    #[test]
    fn no_plan_moves_an_object_in_the_week_after_its_return() {
        let book = books::builtin();
        let objects = OwnObjects {
            book: &book,
            tiers: &[],
            times_s: (0, 0),
            created_s: Vec::new(),
            inferred: Mutex::default(),
        };
        let standing = |tier: &str, sent: &str, now_s: u64| {
            let object = StockedObject {
                tier: tier.to_owned(),
                sent: Some((0, sent.to_owned())),
                ..StockedObject::default()
            };
            objects.standing(Some(&object), now_s)
        };

        assert_eq!(standing("GLACIER_IR", "STANDARD", 1), Standing::Fixed);
        assert_eq!(standing("STANDARD", "STANDARD", HOT_DURATION_S - 1), Standing::Fixed);
        assert_eq!(standing("STANDARD", "STANDARD", HOT_DURATION_S), Standing::Free);
        assert_eq!(standing("GLACIER_IR", "GLACIER_IR", 1), Standing::Free);
    }
}
