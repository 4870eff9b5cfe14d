//! Puts each object into the tier that the planner finds cheapest for the network's forecast.

use vaultaire_proto::prices::calendar::DAY_S;
use vaultaire_proto::prices::card::Phase;

use crate::bill::pricing::TierStep;
use crate::logs::{Names, Renewal};
use crate::planner::costs::half_days;
use crate::planner::record::{Record, Subject};
use crate::planner::{Plan, Seat, Situation, copy_days, plan};
use crate::policies::policy::{ObjectView, Policy};

pub const NAME: &str = "learned";

#[derive(Debug)]
pub struct Learned;

impl Policy for Learned {
    fn name(&self) -> &'static str {
        NAME
    }

    fn place(&self, view: ObjectView<'_>) -> usize {
        planned_tier(view)
    }

    fn decide(&self, view: ObjectView<'_>) -> usize {
        planned_tier(view)
    }

    fn renewal(&self, view: ObjectView<'_>) -> Option<Renewal> {
        let forecast = view.forecast.filter(|_| view.readable_until_s > view.at_s)?;
        let days = copy_days(view.prices.cards, view.tier, view.size_bytes, forecast);
        let until_s = view.at_s + u64::from(days) * DAY_S;
        (until_s > view.readable_until_s).then_some(Renewal { at_s: view.at_s, until_s })
    }

    fn record(&self, view: ObjectView<'_>, step: TierStep, names: &Names) -> Option<Record> {
        let allowed = allowed(view);
        let situation = situation(view, &allowed)?;
        let (bucket, key) = (names.bucket(view.object.number), view.object.key);
        let subject = Subject { timestamp: step.at_s, bucket, key };
        Some(Record::new(subject, view.prices.book, &situation, &plan(&situation)))
    }
}

fn planned_tier(view: ObjectView<'_>) -> usize {
    planned(view, &allowed(view)).map_or(view.tier, |plan| plan.tier)
}

/// None: there is no forecast, or no tier stores the object for less than the hot one, as with very
/// small objects. Then it stays where it is.
pub fn planned(view: ObjectView<'_>, allowed: &[usize]) -> Option<Plan> {
    let hot = view.card(view.prices.book.hot).storage();
    let cheapest = |phases: &[Phase]| phases.iter().map(|phase| phase.storage).min();
    if allowed.iter().all(|tier| cheapest(&view.card(*tier).phases) >= Some(hot)) {
        return None;
    }
    situation(view, allowed).map(|situation| plan(&situation))
}

/// The tiers that the object may use. An index object is needed to find others, so it never goes
/// where it would have to be restored first.
pub fn allowed(view: ObjectView<'_>) -> Vec<usize> {
    let may_be = |tier: &usize| !view.is_index || view.card(*tier).restore.is_none();
    view.allowed.iter().copied().filter(may_be).collect()
}

/// The input of the planner. None: there is no forecast.
pub fn situation<'a>(view: ObjectView<'a>, allowed: &'a [usize]) -> Option<Situation<'a>> {
    let seen_s = view.entered_s.max(view.at_s - view.idle_s);
    let seat = Seat {
        tier: view.tier,
        stay_left: half_days(view.bound_until_s.saturating_sub(view.at_s)),
        idle: half_days(view.at_s - seen_s),
        has_copy: view.readable_until_s > view.at_s,
    };
    Some(Situation {
        cards: view.prices.cards,
        allowed,
        size_bytes: view.size_bytes,
        seat: (!view.is_new).then_some(seat),
        forecast: view.forecast?,
        renews: allowed.iter().any(|tier| view.card(*tier).restore.is_some()),
    })
}
