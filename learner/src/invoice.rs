//! Compares a provider's real bill with the costs that this crate has computed, line by line. It reads AWS's Cost and
//! Usage Reports, Azure's cost exports and Google's billing export, and keeps sums by day.
//!
//! ```text
//! files      a file in CSV, Parquet or JSON lines -> rows
//! columns    each provider's names for the fields of a row
//! amazon, azure, google
//!            a row -> the kind of charge, as `items` defines it
//! sums       rows -> sums by day, in which a report that is there twice counts once
//! compare    billed and computed sums -> lines; causes: why a line differs
//! metered    the same for the metered costs of a cluster
//! ```

mod files;
mod columns;
mod items;
mod amazon;
mod azure;
mod google;
mod sums;
mod compare;
mod causes;
mod metered;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::PathBuf;

use serde::Serialize;
use vaultaire_proto::prices::Book;

use crate::error::Error;
use crate::invoice::causes::Basis;
use crate::invoice::sums::{Day, Reports};
use crate::logs::folders;
use crate::pricing::ChargeKind;
use crate::provider::Provider;

/// A provider's charges for object storage, as read from its bill.
#[derive(Debug)]
pub struct Invoice {
    provider: Provider,
    /// By days since 1970. It is never empty.
    days: BTreeMap<u64, Day>,
    notes: Vec<String>,
}

/// The computed cost of one kind of charge in one tier of the price book, on one day counted from 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Charge {
    pub day: u64,
    pub kind: ChargeKind,
    pub tier: usize,
    pub nanousd: i128,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Comparison {
    /// The days that both cover, in seconds since 1970. `until` is the midnight after the last.
    pub from: u64,
    pub until: u64,
    /// The largest difference comes first.
    pub lines: Vec<Line>,
    pub billed_nanousd: i128,
    pub computed_nanousd: i128,
    pub notes: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Line {
    /// Such as `storage in GLACIER_IR`.
    pub what: String,
    pub billed_nanousd: i128,
    pub computed_nanousd: i128,
    /// The likely cause and the next step. None: both are equal within 2 % or a cent.
    pub why: Option<String>,
}

impl Invoice {
    /// Each path is a file or a folder. Where rows name buckets, only those of `buckets` are kept;
    /// without any, or with one whose name is not known, all are.
    pub fn read(paths: &[PathBuf], buckets: &[String]) -> Result<Self, Error> {
        let mut reports = Reports::new(buckets);
        for path in paths {
            let mut is_found = false;
            for file in folders::files(path)? {
                is_found |= files::read(&file, &mut reports)?;
            }
            if !is_found {
                return Err(Error::NoBill { path: path.display().to_string() });
            }
        }
        let shown: Vec<String> = paths.iter().map(|path| path.display().to_string()).collect();
        reports.finish(shown.join(", "))
    }

    /// `computed` has the costs that `simulate` computed for the current setup, on `days` (days since 1970).
    pub fn compare(
        &self,
        book: &Book,
        days: Range<u64>,
        computed: &[Charge],
    ) -> Result<Comparison, Error> {
        if book.provider != self.provider.name() {
            let (billed, priced) = (self.provider.name(), book.provider.clone());
            return Err(Error::BillProvider { billed, book: book.name.clone(), priced });
        }
        compare::compare(self, book, days, computed, Basis::Simulated)
    }
}
