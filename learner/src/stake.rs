//! The *stake* of a planned move between tiers: its expected saving and its risk (worst-case loss). Plans rank moves by
//! the ratio of the two.

use std::cmp::Ordering;

use vaultaire_proto::prices::Book;
use vaultaire_proto::prices::exact::ExactAmount;

use crate::error::Error;
use crate::planner::{Plan, plan};
use crate::policies::learned;
use crate::policies::policy::ObjectView;
use crate::risk::risk;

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
        let allowed = learned::allowed(view);
        let moving = learned::planned(view, &allowed).filter(|plan| plan.tier != view.tier);
        moving.map(|plan| Self::of_plan(view, &allowed, &plan)).transpose()
    }

    /// The same for a tier that a custom policy has chosen. The move may be expected to lose money.
    pub fn of_rule(view: ObjectView<'_>, tier: usize) -> Result<Option<Self>, Error> {
        let allowed = learned::allowed(view);
        let situation = learned::situation(view, &allowed).filter(|_| tier != view.tier);
        situation
            .map(|situation| Self::of_plan(view, &allowed, &Plan { tier, ..plan(&situation) }))
            .transpose()
    }

    fn of_plan(view: ObjectView<'_>, allowed: &[usize], plan: &Plan) -> Result<Self, Error> {
        let to = plan.tier;
        let goes = allowed.iter().position(|tier| *tier == to).map(|place| plan.costs[place]);
        let saved = plan.stays.unwrap_or(0) - goes.unwrap_or(0);
        let saved = ExactAmount::of_units(i128::from(saved))
            .times(2_i128.saturating_pow(plan.dropped_bits));
        let book = view.prices.book;
        Ok(Self { to, saves: rounded(book, saved)?, risk: rounded(book, risk(view, to))? })
    }

    /// Orders moves by saving per risk, best first. A risk of zero counts as one nano-dollar.
    pub fn by_merit(self, other: Self) -> Ordering {
        let saves = |own: Self, than: Self| i128::from(own.saves) * i128::from(than.risk.max(1));
        saves(other, self).cmp(&saves(self, other))
    }
}

pub fn rounded(book: &Book, amount: ExactAmount) -> Result<i64, Error> {
    nano_usd(book.rounded(amount).ok_or(Error::TooLarge)?.0)
}

/// Money as it is stored. An amount that does not fit is an error.
pub fn nano_usd(amount: i128) -> Result<i64, Error> {
    i64::try_from(amount).map_err(|_| Error::TooLarge)
}
