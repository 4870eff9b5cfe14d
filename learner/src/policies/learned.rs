//! The policy `learned`: puts each object into the tier that the planner finds cheapest for the network's read
//! forecast.

use vaultaire_proto::prices::calendar::DAY_S;
use vaultaire_proto::prices::card::Phase;

use crate::logs::{Names, Renewal};
use crate::objects::history::TierStep;
use crate::planner::costs::half_days;
use crate::planner::record::{Record, Subject};
use crate::planner::{CurrentTier, Plan, Situation, copy_days, plan};
use crate::policies::policy::{ObjectView, Policy};

pub const NAME: &str = "learned";

/// The same policy within a risk budget.
pub const GUARDED_NAME: &str = "guarded";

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

/// None: the object stays where it is. There is no forecast, the move lacks evidence, or the object is in the hot tier
/// and no other stores it for less, as with very small objects.
pub fn planned(view: ObjectView<'_>, allowed: &[usize]) -> Option<Plan> {
    let hot = view.card(view.prices.book.hot).storage();
    let cheapest = |phases: &[Phase]| phases.iter().map(|phase| phase.storage).min();
    let is_hot = view.tier == view.prices.book.hot;
    if is_hot && allowed.iter().all(|tier| cheapest(&view.card(*tier).phases) >= Some(hot)) {
        return None;
    }

    let planned = plan(&situation(view, allowed)?);
    (!is_unfounded_promotion(view, planned.tier)).then_some(planned)
}

/// Whether a move raises the storage price of an object that was never read in its current tier. The risk budget does
/// not limit such a move, and waiting for the first read costs only the fees of that read.
fn is_unfounded_promotion(view: ObjectView<'_>, to: usize) -> bool {
    let was_read = view.at_s - view.idle_s > view.entered_s;
    let is_dearer = view.card(to).storage() > view.card(view.tier).storage();

    !view.is_new && is_dearer && !was_read
}

/// The tiers that the object may use. An index object is needed to find others, so it never goes
/// where it would have to be restored first.
///
/// If the hot tier gets cheaper while an object is idle, as Intelligent-Tiering does, a tier that costs more than its
/// lowest price could lose money for ever. No risk budget would cover that.
pub fn allowed(view: ObjectView<'_>) -> Vec<usize> {
    let hot = view.prices.book.hot;
    let idle_price = view.card(hot).phases[1..].last().map(|phase| phase.storage);

    let may_be = |tier: &usize| !view.is_index || view.card(*tier).restore.is_none();
    let has_bounded_loss = |tier: &usize| {
        [hot, view.tier].contains(tier)
            || idle_price.is_none_or(|price| view.card(*tier).storage() <= price)
    };
    view.allowed.iter().copied().filter(may_be).filter(has_bounded_loss).collect()
}

/// The input of the planner. None: there is no forecast.
pub fn situation<'a>(view: ObjectView<'a>, allowed: &'a [usize]) -> Option<Situation<'a>> {
    let seen_s = view.entered_s.max(view.at_s - view.idle_s);
    let seat = CurrentTier {
        tier: view.tier,
        duration_left: half_days(view.bound_until_s.saturating_sub(view.at_s)),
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

#[cfg(test)]
mod tests {
    use vaultaire_proto::money::NanoUsd;
    use vaultaire_proto::prices::exact::ExactAmount;
    use vaultaire_proto::prices::{Book, books};

    use super::*;
    use crate::logs::ObjectName;
    use crate::objects::hazards::{Forecast, Hazards};
    use crate::objects::history::{self, Window};
    use crate::policies::policy::ReadTotals;
    use crate::pricing::Prices;

    /// The tier for an object that moved to `class` 19 days ago, and is forecast to be read 50 times a day.
    fn decision(book: &Book, class: &str, size_bytes: u64, idle_days: u64) -> usize {
        let tier = book.tier(class).unwrap();
        let ticks = history::ticks(book, Window { from_s: 0, until_s: 400 * DAY_S });
        let cards = book.cards(size_bytes);
        let daily = Hazards::certain(Some(1.0));
        let forecast = Forecast {
            read: daily,
            read_after: daily,
            requests_q8: 50 << 8,
            sent_q8: 50 << 8,
            ..Forecast::default()
        };

        Learned.decide(ObjectView {
            prices: Prices { book, ticks: &ticks, cards: &cards, egress_byte: ExactAmount::ZERO },
            allowed: &[book.hot, tier],
            object: ObjectName { number: 0, bucket: 0, key: "k" },
            size_bytes,
            is_index: false,
            at_s: 20 * DAY_S,
            is_new: false,
            tier,
            entered_s: DAY_S,
            bound_until_s: DAY_S + cards[tier].min_duration_s,
            readable_until_s: 0,
            idle_s: idle_days * DAY_S,
            reads_there: ReadTotals::default(),
            forecast: Some(&forecast),
        })
    }

    #[test]
    fn an_object_returns_to_a_hot_tier_that_is_also_the_cheapest() {
        let mut book = books::builtin();
        let hot = book.hot;
        assert_eq!(
            decision(&book, "GLACIER_IR", 10_000, 0),
            hot,
            "below the minimum billable size"
        );

        book.tiers[hot].storage = NanoUsd(5_200_000);
        assert_eq!(decision(&book, "STANDARD_IA", 1 << 20, 0), hot, "on own disks");
    }

    #[test]
    fn an_object_moves_to_dearer_storage_only_after_a_read_in_its_tier() {
        let book = books::builtin();
        let cold = book.tier("GLACIER_IR").unwrap();

        assert_eq!(decision(&book, "GLACIER_IR", 1 << 30, 18), book.hot);
        assert_eq!(decision(&book, "GLACIER_IR", 1 << 30, 19), cold);
        assert_eq!(decision(&book, "GLACIER_IR", 10_000, 19), book.hot, "cheaper storage there");
    }
}
