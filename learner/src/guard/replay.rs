//! Simulates the policy `guarded` for one bucket. It replays the bucket's events in time order, and at each midnight
//! makes the planned moves whose risk (worst-case loss) still fits into the risk budget.

use std::collections::{BTreeMap, HashMap};

use vaultaire_proto::money::NanoUsd;
use vaultaire_proto::prices::Book;
use vaultaire_proto::prices::calendar::{DAY_S, Date, Ticks};
use vaultaire_proto::prices::card::ObjectPrices;
use vaultaire_proto::prices::exact::ExactAmount;
use vaultaire_proto::transfer::Transfer;

use crate::bill::decisions::{Decision, DecisionKind, TierMove};
use crate::bill::ledger::Ledger;
use crate::error::Error;
use crate::guard::event_log::{Event, EventKind, LifeStart};
use crate::guard::tracked::{Happening, TrackedObject};
use crate::logs::Names;
use crate::objects::hazards::Forecast;
use crate::objects::history::{Read, TierStep};
use crate::objects::points::end_of_day;
use crate::policies::learned::Learned;
use crate::policies::policy::{ObjectView, Policy, ReadTotals};
use crate::pricing::Prices;
use crate::stake::Stake;

#[derive(Clone, Copy)]
pub struct ReplayConfig<'a> {
    pub names: &'a Names,
    pub book: &'a Book,
    /// The tier of the existing objects that have never moved. If the book has another hot tier, a rule moves them.
    pub former_hot: usize,
    /// Whether all existing objects begin in that tier, as they do after a migration.
    pub starts_hot: bool,
    pub ticks: &'a Ticks,
    /// When charging begins.
    pub from_s: u64,
    pub allowed: &'a [usize],
    pub egress_byte: ExactAmount,
    /// The number of `guarded` in recorded decisions. None: they are not recorded.
    pub recorded_as: Option<usize>,
}

pub struct BucketReplay<'a> {
    config: ReplayConfig<'a>,
    objects: HashMap<u32, TrackedObject>,
    /// The time of the last event.
    now_s: u64,
    /// The moves that are planned at that time, and those that the budget could not cover earlier.
    planned: BTreeMap<u32, Stake>,
    refused: BTreeMap<u32, Stake>,
    budget: ExactAmount,
    risked: ExactAmount,
    /// The savings of all moves so far, and their current rate per tick (the time unit of storage prices).
    saved: ExactAmount,
    saving_rent: ExactAmount,
    /// The losses of ended objects that exceeded the risks of their moves.
    pub excess: ExactAmount,
    pub ledger: Ledger<'a>,
    /// New decisions. The caller takes them after each event.
    pub decisions: Vec<Decision>,
}

impl<'a> BucketReplay<'a> {
    pub fn new(
        number: u32,
        config: ReplayConfig<'a>,
        mut ledger: Ledger<'a>,
        budget_nanousd: i128,
    ) -> Self {
        ledger.for_bucket(number);
        Self {
            config,
            objects: HashMap::new(),
            now_s: config.from_s,
            planned: BTreeMap::new(),
            refused: BTreeMap::new(),
            budget: config.book.once(NanoUsd(budget_nanousd)),
            risked: ExactAmount::ZERO,
            saved: ExactAmount::ZERO,
            saving_rent: ExactAmount::ZERO,
            excess: ExactAmount::ZERO,
            ledger,
            decisions: Vec::new(),
        }
    }

    pub fn replay(&mut self, Event { at_s, object, kind }: Event) -> Result<(), Error> {
        if at_s > self.now_s || !matches!(kind, EventKind::Point { .. }) {
            self.carry_out();
        }
        self.advance_to(at_s);
        // A refused move is obsolete, because it was planned for the object's earlier state.
        self.refused.remove(&object);
        self.planned.remove(&object);
        match kind {
            EventKind::Begin(start) => self.begin(object, *start),
            EventKind::Read { bytes, requests, is_server_side } => self.charge(
                object,
                Happening::Read(Read { is_server_side, ..Read::download(at_s, bytes, requests) }),
            ),
            EventKind::Point { idle_since_s, forecast } => {
                self.charge(object, Happening::Rest(at_s));
                self.plan(object, idle_since_s, forecast.as_deref())?;
            }
            EventKind::End => self.charge(object, Happening::End),
        }
        Ok(())
    }

    /// Advances the time. At the start of a month, a cluster reconsiders the moves that its budget could not cover.
    fn advance_to(&mut self, to_s: u64) {
        while self.now_s < to_s {
            let next_s =
                if self.refused.is_empty() { to_s } else { end_of_day(self.now_s).min(to_s) };
            self.saved += self.saving_rent.times(self.config.ticks.between(self.now_s, next_s));
            self.now_s = next_s;
            if next_s.is_multiple_of(DAY_S) && Date::of_day(next_s / DAY_S).day == 1 {
                self.planned.append(&mut self.refused);
            }
            if next_s < to_s {
                self.carry_out();
            }
        }
    }

    fn begin(&mut self, object: u32, start: LifeStart) {
        let start =
            LifeStart { present: start.present.filter(|_| !self.config.starts_hot), ..start };
        let cards = self.config.cards(start.size_bytes);
        let prices = self.config.prices(&cards);
        let mut tracked = TrackedObject::new(prices, (object, start), &mut self.ledger);
        if !start.is_new && start.present.is_none() && self.config.former_hot != prices.book.hot {
            tracked.enter_by_rule(prices, &mut self.ledger);
            self.record_move(object, Some(self.config.former_hot), prices.book.hot);
        }

        self.saving_rent += tracked.saving_rent(prices);
        if start.is_new {
            self.record_move(object, None, tracked.state.tier);
        }
        self.objects.insert(object, tracked);
    }

    /// Charges an object, and replaces its estimated contribution to the savings with its actual saving.
    fn charge(&mut self, object: u32, happening: Happening) {
        let Some(tracked) = self.objects.get_mut(&object) else { return };
        let cards = self.config.cards(tracked.start.size_bytes);
        let prices = self.config.prices(&cards);
        let rent = tracked.saving_rent(prices);
        let counted = tracked.saved
            + rent.times(prices.ticks.between(tracked.state.charged_until_s, self.now_s));
        // Storage is charged first, so that the object's peak saving is known before any fee.
        tracked.charge(prices, Happening::Rest(self.now_s), &mut self.ledger);
        tracked.charge(prices, happening, &mut self.ledger);
        self.saved += tracked.saved - counted;
        self.saving_rent = self.saving_rent - rent;
        match happening {
            Happening::End => {
                self.excess += tracked.excess;
                self.ledger.owe(tracked.state.owed(prices));
                self.objects.remove(&object);
            }
            Happening::Rest(_) | Happening::Read(_) | Happening::Move(_) | Happening::Renew(_) => {
                self.saving_rent += tracked.saving_rent(prices)
            }
        }
    }

    /// Plans the move of an object, or renews its restored copy.
    fn plan(
        &mut self,
        object: u32,
        idle_since_s: u64,
        forecast: Option<&Forecast>,
    ) -> Result<(), Error> {
        let Some(tracked) = self.objects.get(&object) else { return Ok(()) };
        let cards = self.config.cards(tracked.start.size_bytes);
        let view = ObjectView {
            prices: self.config.prices(&cards),
            allowed: self.config.allowed,
            object: self.config.names.of(object),
            size_bytes: tracked.start.size_bytes,
            is_index: tracked.start.is_index,
            at_s: self.now_s,
            is_new: false,
            tier: tracked.state.tier,
            entered_s: tracked.entered_s,
            bound_until_s: tracked.state.bound_until_s,
            readable_until_s: tracked.state.readable_until_s,
            idle_s: self.now_s - idle_since_s,
            // Only simple policies use them.
            reads_there: ReadTotals::default(),
            forecast,
        };
        if let Some(stake) = Stake::of(view)? {
            self.planned.insert(object, stake);
        } else if let Some(renewal) = Learned.renewal(view) {
            self.charge(object, Happening::Renew(renewal));
            self.record(object, DecisionKind::Renewal(renewal));
        }
        Ok(())
    }

    /// Makes the planned moves that the budget covers. A move that risks too much is skipped, and later ones are tried.
    fn carry_out(&mut self) {
        let mut planned: Vec<(u32, Stake)> =
            std::mem::take(&mut self.planned).into_iter().collect();
        planned.sort_by(|(_, one), (_, other)| one.by_merit(*other));
        let limit = self.budget + self.saved.max(ExactAmount::ZERO);
        for (object, stake) in planned {
            let risk = self.config.book.once(NanoUsd(stake.risk.into()));
            let Some(tracked) = self.objects.get_mut(&object) else { continue };
            if stake.risk > 0 && self.risked + risk > limit {
                self.refused.insert(object, stake);
                continue;
            }
            self.risked += risk;
            tracked.risked += risk;
            let from = tracked.state.tier;
            self.charge(object, Happening::Move(TierStep { at_s: self.now_s, tier: stake.to }));
            self.record_move(object, Some(from), stake.to);
        }
    }

    fn record_move(&mut self, object: u32, from: Option<usize>, tier: usize) {
        let step = TierStep { at_s: self.now_s, tier };
        self.record(object, DecisionKind::Move(TierMove { from, step }));
    }

    fn record(&mut self, object: u32, kind: DecisionKind) {
        let decision = self.config.recorded_as.map(|policy| Decision { object, policy, kind });
        self.decisions.extend(decision);
    }
}

impl<'a> ReplayConfig<'a> {
    /// A log does not show how an object was divided into parts, so a move is priced as the upload of one blob.
    fn cards(self, size_bytes: u64) -> Vec<ObjectPrices> {
        self.book.cards_of(size_bytes, Transfer::of_blobs([size_bytes]))
    }

    fn prices(self, cards: &'a [ObjectPrices]) -> Prices<'a> {
        Prices { book: self.book, ticks: self.ticks, cards, egress_byte: self.egress_byte }
    }
}
