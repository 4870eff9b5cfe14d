//! Adds noncurrent versions to the monthly costs and the early deletion fees of a savings report. The access log ends
//! a version when it is replaced, so only the catalog shows those that are still stored.

use std::collections::BTreeMap;

use vaultaire_proto::prices::Book;
use vaultaire_proto::prices::exact::ExactAmount;

use crate::error::Error;
use crate::live::savings::Savings;
use crate::live::terms::Terms;
use crate::live::totals::Stock;
use crate::stake::rounded;

#[derive(Clone, Copy, Debug)]
pub struct NoncurrentVersion<'a> {
    pub tier: &'a str,
    /// When it came to that tier, by the access log's clock.
    pub entered_s: u64,
    pub size_bytes: u64,
    pub is_packed: bool,
}

/// The noncurrent versions of one bucket.
#[derive(Debug)]
pub struct NoncurrentTotals<'a> {
    terms: &'a Terms,
    /// With these terms applied.
    book: Book,
    now_s: u64,
    /// By tier.
    stocks: BTreeMap<usize, Stock>,
    owed: ExactAmount,
}

impl<'a> NoncurrentTotals<'a> {
    pub fn new(book: &Book, terms: &'a Terms, now_s: u64) -> Self {
        let book = terms.applied_to(book);
        Self { terms, book, now_s, stocks: BTreeMap::new(), owed: ExactAmount::ZERO }
    }

    /// A version in a tier without a price is left out.
    pub fn add(&mut self, version: NoncurrentVersion<'_>) {
        let NoncurrentVersion { tier, entered_s, size_bytes, is_packed } = version;
        let Some(tier) = self.book.tier(tier) else { return };
        let cards = if is_packed {
            self.book.cards(size_bytes)
        } else {
            self.book.single_cards(size_bytes)
        };

        let idle_s = self.now_s.saturating_sub(entered_s);
        let stock = Stock::without_object(size_bytes, idle_s, &cards[tier]);
        self.stocks.entry(tier).or_default().add(stock);
        self.owed += self.book.early_deletion(&cards[tier], entered_s, self.now_s);
    }

    pub fn add_to(self, savings: &mut Savings, bucket: &str) -> Result<(), Error> {
        savings.owed = savings.owed.saturating_add(rounded(&self.book, self.owed)?);

        for (tier, stock) in self.stocks {
            let tier = &self.book.tiers[tier].name;
            let new = stock.row(&self.book, bucket, tier, self.terms.copies_in(tier))?;

            match savings.tiers.iter_mut().find(|row| row.bucket == bucket && row.tier == *tier) {
                Some(row) => {
                    row.size_bytes = row.size_bytes.saturating_add(new.size_bytes);
                    row.month = row.month.saturating_add(new.month);
                }
                None => {
                    let place = savings.tiers.partition_point(|row| row.bucket.as_str() <= bucket);
                    savings.tiers.insert(place, new);
                }
            }
        }
        Ok(())
    }
}
