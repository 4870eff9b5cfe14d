//! Watermarks: the usage above which a tier's objects are moved to another tier.

use std::iter::successors;
use std::ops::RangeInclusive;

pub const PERCENTS: RangeInclusive<u32> = 1..=99;

/// Objects are moved until usage is this many percentage points below the watermark, so that moves come in batches.
pub const RELIEF_POINTS: u32 = 5;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Watermark {
    pub tier: String,
    pub percent: u32,
    /// The tier that takes the objects.
    pub to: String,
}

impl Watermark {
    /// The usage at which moves out of the tier end, and up to which tiering plans may move objects into it.
    pub fn relieved_percent(&self) -> u32 {
        self.percent.saturating_sub(RELIEF_POINTS)
    }
}

/// Whether watermarks pass objects from one tier to another, directly or through further tiers.
pub fn leads_to(all: &[Watermark], from: &str, to: &str) -> bool {
    let of = |tier: &str| all.iter().find(|watermark| watermark.tier == tier);

    successors(of(from), |watermark| of(&watermark.to))
        .take(all.len())
        .any(|watermark| watermark.to == to)
}
