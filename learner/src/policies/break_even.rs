//! The classic rent-or-buy rule. An object moves to a cheaper tier once staying has cost as much
//! more, since its last access, as moving there and back would. It returns once reads in the colder
//! tier have cost as much as the return. If every idle time ends with a read, this costs at most
//! twice the optimum (Karlin et al., "Competitive snoopy caching", 1988). If objects are never read
//! again, there is no such bound.

use vaultaire_proto::prices::exact::ExactAmount;

use crate::policies::policy::{ObjectView, Policy};

#[derive(Debug)]
pub struct BreakEven;

impl Policy for BreakEven {
    fn name(&self) -> &'static str {
        "break-even"
    }

    fn decide(&self, view: ObjectView<'_>) -> usize {
        if let Some(hot) = return_to_hot(view) {
            return hot;
        }
        let since_s = view.entered_s.max(view.at_s - view.idle_s);
        let ticks = view.prices.ticks.between(since_s, view.at_s);
        let here = view.least_storage();
        let pays = |tier: &usize| {
            let saving = here - view.card(*tier).storage();
            saving > ExactAmount::ZERO && saving.times(ticks) >= round_trip_cost(view, *tier)
        };
        let cheaper = view.allowed.iter().copied().filter(pays);
        cheaper.min_by_key(|tier| view.card(*tier).storage()).unwrap_or(view.tier)
    }
}

/// The extra cost of moving to a tier and reading the object there once.
fn round_trip_cost(view: ObjectView<'_>, tier: usize) -> ExactAmount {
    let (left, entered) = (view.card(view.tier), view.card(tier));
    let leaving = full_read_cost(view, view.tier);
    let reading = full_read_cost(view, tier) + entered.get - left.get;
    leaving + entered.transition + reading.max(ExactAmount::ZERO)
}

fn full_read_cost(view: ObjectView<'_>, tier: usize) -> ExactAmount {
    let card = view.card(tier);
    let restored = card.restore.map_or(ExactAmount::ZERO, |restore| restore.retrieval);
    card.retrieval(view.size_bytes) + restored
}

/// The hot tier, if reads in the present tier have cost as much as returning would.
fn return_to_hot(view: ObjectView<'_>) -> Option<usize> {
    let hot = view.prices.book.hot;
    let (here, back) = (view.card(view.tier), view.card(hot));
    if view.tier == hot || view.reads_there.count == 0 {
        return None;
    }
    let bound_until_s = view.entered_s + here.min_duration_s;
    let rest = here.storage().times(view.prices.ticks.between(view.at_s, bound_until_s));
    let coming = full_read_cost(view, view.tier) + back.transition + rest;
    let reads = view.reads_there;
    let restored = here.restore.map_or(ExactAmount::ZERO, |restore| restore.retrieval);
    let requests = (here.get - back.get).max(ExactAmount::ZERO).times(i128::from(reads.requests));
    let paid =
        requests + here.retrieval(reads.sent_bytes) + restored.times(i128::from(reads.count));
    (paid >= coming).then_some(hot)
}
