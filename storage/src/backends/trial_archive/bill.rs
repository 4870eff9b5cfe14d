//! Computes from the simulated archive's journal what AWS would charge: puts, storage (for at least the
//! minimum storage duration), restores and their temporary copies, and reads.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::path::Path;

use serde::{Deserialize, Serialize};
use vaultaire_proto::prices::calendar::DAY_S;
use vaultaire_proto::prices::exact::ExactAmount;
use vaultaire_proto::prices::{Book, Tier};

/// One line of the journal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    pub at_ms: u64,
    pub key: String,
    #[serde(flatten)]
    pub charged: Charged,
}

/// An event that affects the bill.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "what", rename_all = "snake_case")]
pub enum Charged {
    Put {
        size_bytes: u64,
    },
    Read {
        bytes: u64,
    },
    Restore {
        size_bytes: u64,
        speed: String,
        /// When the copy expires.
        until_ms: u64,
    },
    Delete,
}

/// The sums of a bill.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Bill {
    pub requests: ExactAmount,
    pub storage: ExactAmount,
    /// Early deletion fees, for the unused rest of the minimum storage duration.
    pub early: ExactAmount,
    pub restores: ExactAmount,
    /// Restored copies, which cost what the hot tier does.
    pub copies: ExactAmount,
}

impl Bill {
    pub fn total(&self) -> ExactAmount {
        self.requests + self.storage + self.early + self.restores + self.copies
    }
}

/// A blob that is stored.
#[derive(Clone, Copy, Debug)]
struct Stay {
    since_s: u64,
    size_bytes: u64,
}

/// Adds up a bill, one entry after the other.
#[derive(Debug)]
pub struct Account<'book> {
    book: &'book Book,
    tier: &'book Tier,
    bill: Bill,
    stays: BTreeMap<String, Stay>,
    /// Copies that have not expired, by key: since when, and until when.
    copies: BTreeMap<String, (u64, u64)>,
}

impl<'book> Account<'book> {
    pub fn new(book: &'book Book, tier: &'book Tier) -> Self {
        let (bill, stays, copies) = (Bill::default(), BTreeMap::new(), BTreeMap::new());
        Self { book, tier, bill, stays, copies }
    }

    pub fn charge(&mut self, entry: &Entry) {
        let (book, tier, at_s) = (self.book, self.tier, entry.at_ms / 1000);
        match &entry.charged {
            Charged::Put { size_bytes } => {
                self.bill.requests += book.once(tier.requests.put);
                let stay = Stay { since_s: at_s, size_bytes: *size_bytes };
                self.stays.insert(entry.key.clone(), stay);
            }
            Charged::Read { bytes } => {
                self.bill.requests += book.once(tier.requests.get);
                self.bill.restores += book.for_bytes(tier.retrieval, *bytes);
            }
            Charged::Restore { size_bytes, speed, until_ms } => {
                let offered = tier.speeds.iter().find(|offered| offered.name == *speed);
                let restore = offered.map(|offered| offered.restore).or(tier.restore);
                let copy = self.copies.get(&entry.key);
                // Keeping a copy longer costs a request, and no retrieval.
                if copy.is_some_and(|(_, until_s)| at_s < *until_s) {
                    self.bill.requests += book.once(tier.requests.get);
                } else if let Some(restore) = restore {
                    self.bill.restores += book.once(restore.request);
                    self.bill.restores += book.for_bytes(restore.retrieval, *size_bytes);
                }
                self.end_copy(&entry.key, at_s);
                self.copies.insert(entry.key.clone(), (at_s, until_ms / 1000));
            }
            Charged::Delete => {
                self.end_copy(&entry.key, at_s);
                if let Some(stay) = self.stays.remove(&entry.key) {
                    self.bill.storage += self.rent(stay, stay.since_s, at_s);
                    let bound_s = stay.since_s + u64::from(tier.min_duration_days) * DAY_S;
                    self.bill.early += self.rent(stay, at_s, bound_s);
                }
            }
        }
    }

    /// The bill up to now, as if nothing more happened.
    pub fn until(&self, now_s: u64) -> Bill {
        let mut bill = self.bill;
        bill.storage += self.stays.values().map(|stay| self.rent(*stay, stay.since_s, now_s)).sum();
        for (key, (since_s, until_s)) in &self.copies {
            bill.copies += self.copy_rent(key, *since_s, now_s.min(*until_s));
        }
        bill
    }

    /// Charges for a restored copy that expires, is renewed, or is deleted with its blob.
    fn end_copy(&mut self, key: &str, at_s: u64) {
        if let Some((since_s, until_s)) = self.copies.remove(key) {
            self.bill.copies += self.copy_rent(key, since_s, at_s.min(until_s));
        }
    }

    fn copy_rent(&self, key: &str, from_s: u64, to_s: u64) -> ExactAmount {
        let size_bytes = self.stays.get(key).map_or(0, |stay| stay.size_bytes);
        let tick = self.book.rent(self.book.hot_tier().storage, size_bytes);
        tick.times(self.book.ticks(from_s, to_s))
    }

    /// Storage with the metadata that is billed for each object.
    fn rent(&self, stay: Stay, from_s: u64, to_s: u64) -> ExactAmount {
        let (book, tier) = (self.book, self.tier);
        let billed_bytes = stay.size_bytes.max(tier.billed_bytes_min) + tier.overhead_bytes;
        let beside = book.rent(book.hot_tier().storage, tier.overhead_hot_bytes);
        let tick = book.rent(tier.storage, billed_bytes) + beside;
        tick.times(book.ticks(from_s, to_s))
    }
}

/// The bill of an archive for trials, from its journal.
pub fn read<'book>(
    path: &Path,
    book: &'book Book,
    tier: &'book Tier,
) -> io::Result<Account<'book>> {
    let mut account = Account::new(book, tier);
    for line in BufReader::new(File::open(path)?).lines() {
        // A crash may have cut a line.
        if let Ok(entry) = serde_json::from_str(&line?) {
            account.charge(&entry);
        }
    }
    Ok(account)
}
