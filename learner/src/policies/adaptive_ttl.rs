//! The adaptive TTL policy: each prefix and size class gets the time to live in the hot tier that would have been
//! cheapest so far, computed again every 30 days. The rule also says whether a read brings an object back.
//! The idea is from Liu et al., "SkyStore: Cost-Optimized Object Storage Across Regions and
//! Clouds", 2025, where it applies to copies in several regions.

use std::collections::HashMap;

use vaultaire_proto::prices::Book;
use vaultaire_proto::prices::calendar::{DAY_S, MONTH_TICKS};
use vaultaire_proto::prices::card::ObjectPrices;
use vaultaire_proto::prices::exact::ExactAmount;

use crate::error::Error;
use crate::objects::gaps::{Gaps, Group, Shape, Sum, period};
use crate::objects::history::Window;
use crate::objects::points::IDLE_DAYS;
use crate::objects::prefixes::PrefixGroups;
use crate::objects::source::ObjectSource;
use crate::policies::policy::{ObjectView, Policy};

/// A group with fewer gaps than this has no rule of its own; the enclosing group may have one.
const GAPS_MIN: u64 = 30;

/// Ticks per second, in a year of 365.25 days.
const TICKS_OF_A_SECOND: i128 = MONTH_TICKS as i128 * 12 / 31_557_600;

/// After how much idle time the objects of a group move, and to which tier.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct TtlRule {
    tier: usize,
    idle_s: u64,
    /// A read moves the object back to the hot tier.
    returns_on_read: bool,
}

#[derive(Debug)]
pub struct AdaptiveTtl {
    window: Window,
    prefixes: PrefixGroups,
    /// By group and period. None: objects stay in the hot tier.
    rules: HashMap<(Group, u32), Option<TtlRule>>,
}

impl AdaptiveTtl {
    pub fn new(
        source: &dyn ObjectSource,
        book: &Book,
        window: Window,
        allowed: &[usize],
    ) -> Result<Self, Error> {
        let prefixes = source.groups()?;
        let gaps = Gaps::new(source, window, &prefixes)?;
        let candidates = candidate_rules(book, allowed);
        let last = period(window, window.until_s);
        let mut rules = HashMap::new();
        for group in gaps.groups() {
            for period in 0..=last {
                let known = gaps.known(group, period);
                if known.values().map(|sum| sum.count).sum::<u64>() >= GAPS_MIN {
                    rules.insert((group, period), cheapest_rule(book, &candidates, &known));
                }
            }
        }
        Ok(Self { window, prefixes, rules })
    }

    fn rule(&self, view: ObjectView<'_>) -> Option<TtlRule> {
        let period = period(self.window, view.at_s);
        let of = |prefix| self.rules.get(&(Group::of(prefix, view.size_bytes), period));
        *self.prefixes.around(self.prefixes.of(view.object.bucket, view.object.key)).find_map(of)?
    }
}

impl Policy for AdaptiveTtl {
    fn name(&self) -> &'static str {
        "adaptive-ttl"
    }

    fn place(&self, view: ObjectView<'_>) -> usize {
        let at_once = self.rule(view).filter(|rule| rule.idle_s == 0);
        at_once.map_or(view.tier, |rule| rule.tier)
    }

    fn decide(&self, view: ObjectView<'_>) -> usize {
        let Some(rule) = self.rule(view) else { return view.tier };
        let hot = view.prices.book.hot;
        let was_read = view.reads_there.count > 0 && view.idle_s < DAY_S;
        // The guard may have put the object into a tier that moves its objects by itself. Such an
        // object is treated like a hot one, if the rule's tier is cheaper.
        let moves_itself = view.card(view.tier).phases.len() > 1;
        let pays = view.card(rule.tier).storage() < view.least_storage();
        match view.tier == hot || (moves_itself && pays) {
            true if view.idle_s >= rule.idle_s => rule.tier,
            false if rule.returns_on_read && was_read => hot,
            _ => view.tier,
        }
    }
}

fn candidate_rules(book: &Book, allowed: &[usize]) -> Vec<TtlRule> {
    let tiers = allowed.iter().copied();
    let tiers = tiers.filter(|tier| *tier != book.hot && book.tiers[*tier].native.is_none());
    let idle = || [0].into_iter().chain(IDLE_DAYS.iter().map(|days| days * DAY_S));
    tiers
        .flat_map(|tier| idle().map(move |idle_s| (tier, idle_s)))
        .flat_map(|(tier, idle_s)| {
            [true, false].map(|returns_on_read| TtlRule { tier, idle_s, returns_on_read })
        })
        .collect()
}

/// The cheapest rule for the gaps known so far. None: staying hot is cheapest.
fn cheapest_rule(book: &Book, rules: &[TtlRule], known: &HashMap<Shape, Sum>) -> Option<TtlRule> {
    let priced: Vec<(Shape, Sum, Vec<ObjectPrices>)> = known
        .iter()
        .map(|(shape, sum)| {
            let size = sum.bytes / u128::from(sum.count.max(1));
            (*shape, *sum, book.cards(u64::try_from(size).unwrap_or(u64::MAX)))
        })
        .collect();
    let cost = |rule: Option<TtlRule>| -> ExactAmount {
        let each = priced.iter().map(|(shape, sum, cards)| {
            gap_cost(book.hot, cards, *shape, *sum, rule).times(i128::from(sum.count))
        });
        each.sum()
    };
    let priced_rules = rules.iter().map(|rule| (cost(Some(*rule)), *rule));
    let cheapest = priced_rules.min_by_key(|(cost, _)| *cost);
    cheapest.filter(|(least, _)| *least < cost(None)).map(|(_, rule)| rule)
}

/// What a gap of mean length costs under a rule.
fn gap_cost(
    hot: usize,
    cards: &[ObjectPrices],
    shape: Shape,
    sum: Sum,
    rule: Option<TtlRule>,
) -> ExactAmount {
    let mean =
        |total: u128| u64::try_from(total / u128::from(sum.count.max(1))).unwrap_or(u64::MAX);
    let (length_s, size_bytes) = (mean(sum.seconds), mean(sum.bytes));
    let rent = |card: &ObjectPrices, seconds: u64| {
        card.storage().times(i128::from(seconds) * TICKS_OF_A_SECOND)
    };
    let warm = &cards[hot];
    let Some(rule) = rule else { return rent(warm, length_s) };
    let cold = &cards[rule.tier];
    let read_all = cold.retrieval(size_bytes)
        + cold.restore.map_or(ExactAmount::ZERO, |restore| {
            restore.retrieval + restore.copy.times(i128::from(DAY_S) * TICKS_OF_A_SECOND)
        });
    let read = if shape.before_read { read_all + cold.get - warm.get } else { ExactAmount::ZERO };
    if shape.after_read && !rule.returns_on_read {
        // The object has stayed in the colder tier.
        return rent(cold, length_s) + read;
    }
    if length_s < rule.idle_s {
        return rent(warm, length_s);
    }
    let moved = match rule.idle_s == 0 && !shape.after_read {
        true => cold.put - warm.put,
        false => cold.transition,
    };
    let back = match shape.before_read && rule.returns_on_read {
        true => read_all + warm.transition,
        false => ExactAmount::ZERO,
    };
    let there_s = (length_s - rule.idle_s).max(cold.min_duration_s);
    rent(warm, rule.idle_s) + moved + rent(cold, there_s) + read + back
}
