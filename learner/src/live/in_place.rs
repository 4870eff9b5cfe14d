//! Proposes moves within an adopted bucket, where the provider's lifecycle rules change the storage class. Rules only
//! move objects to colder classes. Returning to the hot class takes a copy, and where that is not allowed, a wrong move
//! costs retrieval fees on every read until the object is deleted.

use vaultaire_proto::prices::calendar::{DAY_S, MONTH_TICKS};
use vaultaire_proto::prices::card::ObjectPrices;
use vaultaire_proto::prices::exact::ExactAmount;

use crate::error::Error;
use crate::live::day::CopyBack;
use crate::live::proposals::Proposal;
use crate::objects::hazards::{BOUNDS_DAYS, CERTAIN};
use crate::policies::policy::ObjectView;
use crate::pricing::{Prices, is_colder};
use crate::risk::{fee, retrieved, risk};
use crate::stake::{Stake, rounded};

/// The largest object that one CopyObject request can copy.
pub const COPY_BYTES_MAX: u64 = 5 << 30;

/// Objects read more recently are not moved: no colder class pays for them, and undoing a move costs money.
const IDLE_DAYS_MIN: u64 = 7;

/// An object counts as dead if it was not read for this many days, and is this unlikely to be read in as many more.
const DEAD_DAYS: u32 = 30;
const DEAD_CHANCE_MAX: f64 = 0.1;

/// The period whose reads decide whether a move was wrong.
pub const RECENT_S: u64 = 30 * DAY_S;

/// If an object cannot be copied back, the risk of its move includes one read in each of this many months.
const WRONG_MONTHS: i128 = 12;

/// Keeps the planner from counting on a return to the current class, by adding this many months of storage to its fee.
const NEVER_MONTHS: i128 = 120;

/// None: the object stays in its class. `reads_there` has those of the last [`RECENT_S`] only.
pub fn proposal(view: ObjectView<'_>, copy_back: CopyBack) -> Result<Option<Proposal>, Error> {
    let Some(mut proposal) = as_by_a_worker(view, copy_back)? else { return Ok(None) };
    // The planner charges a read for each move, but a lifecycle transition does not read the object.
    if proposal.to != view.prices.book.hot {
        let unread = rounded(view.prices.book, retrieved(view.card(view.tier), view.size_bytes))?;
        (proposal.fee, proposal.saves) = (proposal.fee - unread, proposal.saves + unread);
    }
    Ok(Some(proposal))
}

fn as_by_a_worker(view: ObjectView<'_>, copy_back: CopyBack) -> Result<Option<Proposal>, Error> {
    let (book, cards) = (view.prices.book, with_requests(view));
    let view = ObjectView { prices: Prices { cards: &cards, ..view.prices }, ..view };
    let is_below = |tier: &usize| is_colder(&book.tiers[view.tier], &book.tiers[*tier]);
    let is_idle = view.idle_s >= IDLE_DAYS_MIN * DAY_S;
    let below = view.allowed.iter().copied().filter(|tier| is_idle && is_below(tier));
    if copy_back == CopyBack::Open && view.size_bytes <= COPY_BYTES_MAX {
        let mut allowed: Vec<usize> = [book.hot, view.tier].into_iter().chain(below).collect();
        allowed.dedup();
        let view = ObjectView { allowed: &allowed, ..view };
        let stake = match is_idle {
            true => Stake::of(view)?.filter(|stake| stake.to != book.hot),
            false => regret(view)?,
        };
        return stake.map_or(Ok(None), |stake| Proposal::of(view, stake));
    }
    let mut below: Vec<usize> = below.collect();
    // A class such as Intelligent-Tiering has no retrieval fee, and returns objects to its hot level by itself.
    let is_automatic = |tier: &usize| book.tiers[*tier].native.is_some();
    if below.iter().any(is_automatic) && !is_clearly_dead(view) {
        below.retain(is_automatic);
    }
    let stakes = below.into_iter().filter_map(|to| one_way(view, to).transpose());
    let best = stakes.collect::<Result<Vec<_>, _>>()?.into_iter().max_by_key(|stake| stake.saves);
    let Some(stake) = best else { return Ok(None) };
    Proposal::of(ObjectView { allowed: &[view.tier, stake.to], ..view }, stake)
}

/// A move takes two HEADs, reading and setting the tags, and reading them again in the new class.
fn with_requests(view: ObjectView<'_>) -> Vec<ObjectPrices> {
    let (from, mut cards) = (view.card(view.tier), view.prices.cards.to_vec());
    for card in &mut cards {
        card.transition += from.get.times(3) + from.put + card.get;
    }
    cards
}

fn is_clearly_dead(view: ObjectView<'_>) -> bool {
    let Some(forecast) = view.forecast else { return false };
    let spans =
        forecast.read.0.iter().zip(&BOUNDS_DAYS[1..]).filter(|(_, ends)| **ends <= DEAD_DAYS);
    let unread: f64 =
        spans.map(|(chance, _)| 1.0 - f64::from(*chance) / f64::from(CERTAIN)).product();
    view.idle_s >= u64::from(DEAD_DAYS) * DAY_S && 1.0 - unread < DEAD_CHANCE_MAX
}

/// Proposes a copy back to the hot class once a month of the object's reads has cost more than the month's storage
/// saving plus the copy. Applications notice a copy, so a forecast alone never justifies one.
fn regret(view: ObjectView<'_>) -> Result<Option<Stake>, Error> {
    let (book, reads) = (view.prices.book, view.reads_there);
    let month = |card: &ObjectPrices| {
        card.storage().times(MONTH_TICKS.into())
            + card.get.times(reads.requests.into())
            + card.retrieval(reads.sent_bytes)
    };
    let saves = month(view.card(view.tier)) - month(view.card(book.hot)) - fee(view, book.hot);
    match view.tier != book.hot && saves > ExactAmount::ZERO {
        true => Ok(Some(Stake { to: book.hot, saves: rounded(book, saves)?, risk: 0 })),
        false => Ok(None),
    }
}

fn one_way(view: ObjectView<'_>, to: usize) -> Result<Option<Stake>, Error> {
    let months =
        |tier: usize, count: i128| view.card(tier).storage().times(i128::from(MONTH_TICKS) * count);
    let mut cards = view.prices.cards.to_vec();
    cards[view.tier].transition += months(view.tier, NEVER_MONTHS);
    let prices = Prices { cards: &cards, ..view.prices };
    let Some(stake) = Stake::of(ObjectView { prices, allowed: &[view.tier, to], ..view })? else {
        return Ok(None);
    };
    let read = |tier: usize| view.card(tier).get + retrieved(view.card(tier), view.size_bytes);
    let costs = |tier: usize| -> ExactAmount {
        months(tier, WRONG_MONTHS) + read(tier).times(WRONG_MONTHS)
    };
    let wrong = fee(view, to) + costs(to) - costs(view.tier);
    Ok(Some(Stake { risk: rounded(view.prices.book, wrong.max(risk(view, to)))?, ..stake }))
}
