//! Quotes the cost of one object in each tier, for an operator's query. Plans use the same prices.

use vaultaire_proto::prices::Book;
use vaultaire_proto::prices::calendar::MONTH_TICKS;
use vaultaire_proto::prices::exact::ExactAmount;
use vaultaire_proto::transfer::Transfer;

use crate::live::terms::client_byte;
use crate::objects::history::TierStep;
use crate::risk::retrieved;

/// In nano-dollars.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Quote {
    pub month: i64,
    /// Moving it there now, with the rest of its minimum storage duration where it is.
    pub moving: i64,
    /// Reading all of it once, with the restore that an archive needs.
    pub read: i64,
}

/// One quote for each tier of the book. `entered` is when the object came to its present tier, if
/// that has a price.
pub fn quotes(
    book: &Book,
    (size_bytes, transfer): (u64, Transfer),
    entered: Option<TierStep>,
    now_s: u64,
) -> Vec<Quote> {
    let cards = book.cards_of(size_bytes, transfer);
    let leaving = entered.map_or(ExactAmount::ZERO, |TierStep { at_s, tier }| {
        book.early_deletion(&cards[tier], at_s, now_s) + retrieved(&cards[tier], size_bytes)
    });
    let nanos = |amount| {
        book.rounded(amount).and_then(|amount| i64::try_from(amount.0).ok()).unwrap_or(i64::MAX)
    };
    let sent = client_byte(book).times(i128::from(size_bytes));
    let quotes = cards.iter().enumerate().map(|(tier, card)| Quote {
        month: nanos((card.storage() + card.monitoring).times(i128::from(MONTH_TICKS))),
        moving: match entered {
            Some(entered) if entered.tier != tier => nanos(leaving + card.transition),
            Some(_) | None => 0,
        },
        // The retrieval of known blobs includes their requests.
        read: nanos(
            (card.get - card.exit).max(ExactAmount::ZERO) + retrieved(card, size_bytes) + sent,
        ),
    });
    quotes.collect()
}
