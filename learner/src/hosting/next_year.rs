//! Prices the year after a log for the versions that are noncurrent at its end. They count as unread, so their cost
//! follows from the rules alone, even if the log is too short to show a colder class.

use vaultaire_proto::prices::Book;
use vaultaire_proto::prices::calendar::{DAY_S, Ticks};
use vaultaire_proto::prices::card::ObjectPrices;
use vaultaire_proto::prices::exact::ExactAmount;

use crate::bill::stored::Replayed;
use crate::lifecycle::steps_from_start;
use crate::objects::history::{self, Life, TierStep, Window};
use crate::pricing::{Mover, Prices, Total, charge_moves};

pub const DAYS: u64 = 365;

pub struct NextYear<'a> {
    book: &'a Book,
    window: Window,
    ticks: Ticks,
}

impl<'a> NextYear<'a> {
    pub fn after(logged: Window, book: &'a Book) -> Self {
        let window = Window { from_s: logged.until_s, until_s: logged.until_s + DAYS * DAY_S };
        Self { book, window, ticks: history::ticks(book, window) }
    }

    /// The cost of a version that outlasts the log. `due` has its transitions.
    pub fn cost(
        &self,
        version: &Replayed,
        due: Vec<TierStep>,
        cards: &[ObjectPrices],
    ) -> ExactAmount {
        let Window { from_s, until_s } = self.window;
        let logged = &version.life;
        let last_step = version.itinerary.steps.last().copied();
        let last_read_s = logged.reads.last().map_or(0, |read| read.at_s);

        let life = Life {
            is_new: false,
            created_s: logged.created_s,
            present: last_step.map(|step| step.tier).or(logged.present),
            idle_since_s: logged.idle_since_s.max(last_read_s),
            has_ended: version.end_s.is_some_and(|end_s| end_s < until_s),
            ..Life::lasting(
                logged.size_bytes,
                (from_s, version.end_s.unwrap_or(until_s).clamp(from_s, until_s)),
                Vec::new(),
            )
        };

        // The last step in the log starts the idle time and the minimum storage duration.
        let earlier = last_step.filter(|step| step.at_s < from_s);
        let steps: Vec<TierStep> =
            earlier.into_iter().chain(steps_from_start(self.book, &life, due)).collect();

        let prices =
            Prices { book: self.book, ticks: &self.ticks, cards, egress_byte: ExactAmount::ZERO };
        let mut total = Total { ticks: &self.ticks, amount: ExactAmount::ZERO };
        charge_moves(Mover::Provider, prices, &life, &steps.into(), &mut total);
        total.amount
    }
}
