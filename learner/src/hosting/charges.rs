//! Prices bytes by a price book, in nano-dollars. The amounts are averages, so they are floats until [`amount`].

use vaultaire_proto::money::NanoUsd;
use vaultaire_proto::prices::Book;
use vaultaire_proto::prices::calendar::{DAY_S, Month};

use crate::hosting::providers::INTERNET;

/// The average month of the calendar.
pub const MONTH_DAYS: f64 = 365.25 / 12.0;

pub const MONTH_S: u64 = (MONTH_DAYS * DAY_S as f64) as u64;

/// The gigabyte of own disks and bandwidth.
pub const OWN_GIGABYTE: f64 = 1e9;

/// Larger amounts come from wrong sizes, and would overflow when they are multiplied by months.
const AMOUNT_MAX: f64 = 1e30;

pub fn for_bytes(book: &Book, price: NanoUsd, bytes: f64) -> f64 {
    bytes / book.gigabyte.bytes() as f64 * price.0 as f64
}

/// The cost of sending these bytes to the internet within one month.
pub fn month_egress(book: &Book, bytes: f64) -> f64 {
    let exact = book.month_egress(INTERNET, bytes.round() as u64);
    let exact = exact.expect("the estimator has checked every book");

    book.rounded(exact).map_or(AMOUNT_MAX, |cost| cost.0 as f64)
}

/// The cost of sending these bytes in some days, if the rest of the month continues at that rate.
pub fn egress_in_days(book: &Book, bytes: f64, days: f64) -> f64 {
    let months = days.max(1.0) / MONTH_DAYS;
    month_egress(book, bytes / months) * months
}

/// The cost of storing bytes for an average month of the calendar.
pub fn rent(book: &Book, price: NanoUsd, bytes: f64) -> f64 {
    let billed_months = match book.month {
        Month::Calendar => 1.0,
        Month::ThirtyDays => MONTH_DAYS / 30.0,
    };
    for_bytes(book, price, bytes) * billed_months
}

pub fn amount(nanousd: f64) -> i128 {
    nanousd.min(AMOUNT_MAX).round() as i128
}
