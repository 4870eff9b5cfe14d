//! Counts the rows of one file of an inventory, and refuses a file of which too few can be read.

use crate::error::Error;
use crate::logs::builder::{excerpt, is_most};
use crate::logs::listings::Listings;

#[derive(Debug, Default)]
pub struct Tally {
    rows: u64,
    garbage: u64,
    /// The first row that was skipped, and why.
    first: Option<(String, &'static str)>,
}

impl Tally {
    pub fn count_row(&mut self, log: &mut dyn Listings) {
        log.stats().rows += 1;
        self.rows += 1;
    }

    pub fn count_garbage(&mut self, text: &str, why: &'static str, log: &mut dyn Listings) {
        let text = excerpt(text);
        log.stats().count_garbage(&text, why);
        self.rows += 1;
        self.garbage += 1;
        self.first.get_or_insert((text, why));
    }

    /// `columns` says what a row was expected to have.
    pub fn finish(self, path: String, columns: String) -> Result<(), Error> {
        let Self { rows, garbage, first } = self;
        match first {
            Some((found, why)) if garbage == rows => {
                Err(Error::InventoryGarbage { path, found, columns, why, rows })
            }
            Some((found, why)) if is_most(garbage, rows) => {
                Err(Error::MostGarbage { path, garbage, lines: rows, found, why })
            }
            _ => Ok(()),
        }
    }
}
