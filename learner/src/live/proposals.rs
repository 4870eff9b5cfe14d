//! Proposed moves: those that the policy `learned` plans and that the budgets of their buckets
//! cover.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use vaultaire_proto::prices::Book;
use vaultaire_proto::prices::exact::ExactAmount;

use crate::error::Error;
use crate::live::day::BucketRules;
use crate::live::risk::{fee, risk};
use crate::live::savings::nano_usd;
use crate::logs::Names;
use crate::objects::hazards::Forecast;
use crate::planner::record::{Record, Subject};
use crate::planner::{Seat, Situation, plan};
use crate::policies::learned::{self, Learned};
use crate::policies::policy::{ObjectView, Policy};

/// The tier that an object should move to, and what that saves and risks, in nano-dollars.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stake {
    pub to: usize,
    pub saves: i64,
    pub risk: i64,
}

impl Stake {
    /// None: the object stays in its tier.
    pub fn of(view: ObjectView<'_>) -> Result<Option<Self>, Error> {
        let to = Learned.decide(view);
        if to == view.tier {
            return Ok(None);
        }
        let allowed = learned::allowed(view);
        let Some(situation) = learned::situation(view, &allowed) else { return Ok(None) };
        let plan = plan(&situation);
        let goes = allowed.iter().position(|tier| *tier == to).map(|place| plan.costs[place]);
        let saved = plan.stays.unwrap_or(0) - goes.unwrap_or(0);
        let saved = ExactAmount::of_units(i128::from(saved))
            .times(2_i128.saturating_pow(plan.dropped_bits));
        let book = view.prices.book;
        let rounded = |amount| nano_usd(book.rounded(amount).ok_or(Error::TooLarge)?.0);
        Ok(Some(Self { to, saves: rounded(saved)?, risk: rounded(risk(view, to))? }))
    }

    /// What saves more for its risk comes first. A risk of zero counts as one nano-dollar.
    pub fn by_merit(self, other: Self) -> Ordering {
        let saves = |own: Self, than: Self| i128::from(own.saves) * i128::from(than.risk.max(1));
        saves(other, self).cmp(&saves(self, other))
    }
}

/// A proposed move. There may be one for each object, so only the input of the plan is kept.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proposal {
    /// Its number in the log.
    pub object: u32,
    pub bucket: String,
    pub key: String,
    pub size_bytes: u64,
    /// Tiers of the book.
    pub from: usize,
    pub to: usize,
    /// What the move saves within a year after all fees, in nano-dollars.
    pub saves: i64,
    /// What the move can lose, in nano-dollars.
    pub risk: i64,
    /// What the move itself costs, in nano-dollars.
    pub fee: i64,
    /// When it was planned.
    pub at_s: u64,
    allowed: Vec<usize>,
    seat: Option<Seat>,
    forecast: Forecast,
    renews: bool,
}

impl Proposal {
    /// None: the object stays in its tier.
    pub fn new(view: ObjectView<'_>, names: &Names) -> Result<Option<Self>, Error> {
        let Some(Stake { to, saves, risk }) = Stake::of(view)? else { return Ok(None) };
        let allowed = learned::allowed(view);
        let Some(situation) = learned::situation(view, &allowed) else { return Ok(None) };
        let (seat, forecast, renews) = (situation.seat, *situation.forecast, situation.renews);
        Ok(Some(Self {
            object: view.object,
            bucket: names.bucket(view.object).to_owned(),
            key: names.key(view.object).to_owned(),
            size_bytes: view.size_bytes,
            from: view.tier,
            to,
            saves,
            risk,
            fee: nano_usd(view.prices.book.rounded(fee(view, to)).ok_or(Error::TooLarge)?.0)?,
            at_s: view.at_s,
            allowed,
            seat,
            forecast,
            renews,
        }))
    }

    /// The record of the plan. `book` must be the price book that was used for it, with the terms of
    /// the bucket.
    pub fn record(&self, book: &Book) -> Record {
        let subject = Subject { timestamp: self.at_s, bucket: &self.bucket, key: &self.key };
        let cards = book.cards(self.size_bytes);
        let situation = Situation {
            cards: &cards,
            allowed: &self.allowed,
            size_bytes: self.size_bytes,
            seat: self.seat,
            forecast: &self.forecast,
            renews: self.renews,
        };
        Record::new(subject, book, &situation, &plan(&situation))
    }
}

/// Sorts proposals by savings for their risk, best first. A live bucket keeps only those that its
/// budget covers. One that risks too much leaves the room to later ones.
pub fn affordable(
    mut proposals: Vec<Proposal>,
    buckets: &BTreeMap<String, BucketRules>,
) -> Vec<Proposal> {
    proposals.sort_unstable_by(|one, other| {
        let stake = |own: &Proposal| Stake { to: own.to, saves: own.saves, risk: own.risk };
        stake(one).by_merit(stake(other)).then(one.object.cmp(&other.object))
    });
    let live = buckets.iter().filter(|(_, rules)| rules.live);
    let room = |rules: &BucketRules| rules.budget.saturating_sub(rules.risked).max(0);
    let mut rooms: BTreeMap<&str, i64> =
        live.map(|(name, rules)| (name.as_str(), room(rules))).collect();
    proposals.retain(|proposal| match rooms.get_mut(proposal.bucket.as_str()) {
        Some(room) if proposal.risk > *room => false,
        Some(room) => {
            *room -= proposal.risk;
            true
        }
        None => true,
    });
    proposals
}
