//! Price books: a provider's prices for storing, reading and moving data, with their date and sources, and the
//! resulting cost of one object, in integers. The tiering planner, the simulated archive and the node all compute
//! costs here.
//!
//! This module does not compute bills. Amounts are summed exactly, and the caller rounds the sum once.

pub mod base;
pub mod books;
pub mod calendar;
pub mod card;
pub mod copying;
pub mod egress;
pub mod error;
pub mod exact;
pub mod file;
pub mod free;
pub mod gigabyte;
pub mod read;

#[cfg(test)]
mod examples;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use crate::money::NanoUsd;
use crate::prices::calendar::{Date, Month};
use crate::prices::egress::EgressStep;
use crate::prices::free::Allowance;
use crate::prices::gigabyte::Gigabyte;

/// The prices of one provider in one region on one day.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Book {
    pub name: String,
    pub provider: String,
    pub region: String,
    /// When the prices were read from the sources.
    pub date: Date,
    pub sources: Vec<String>,
    pub gigabyte: Gigabyte,
    pub month: Month,
    /// The tier that objects are in by default, as an index into `tiers`.
    pub hot: usize,
    pub tiers: Vec<Tier>,
    /// The price of a gigabyte that is sent, by destination.
    pub egress: Vec<(String, NanoUsd)>,
    /// The lower prices of larger monthly volumes, by destination. Tiering plans ignore them, since they do not know
    /// what else the account sends.
    pub egress_steps: BTreeMap<String, Vec<EgressStep>>,
    /// The free allowances of the whole account. Tiering plans ignore them, since they compare the marginal cost of
    /// one object.
    pub free: Vec<Allowance>,
}

/// A storage class: its prices, and how fast it answers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tier {
    pub name: String,
    /// Per gigabyte and month.
    pub storage: NanoUsd,
    pub requests: Requests,
    pub retrieval: NanoUsd,
    /// Per object that is moved here.
    pub transition: NanoUsd,
    /// Objects that leave or are deleted earlier are charged for the rest.
    pub min_duration_days: u32,
    /// Smaller objects are billed as if they had this size.
    pub billed_bytes_min: u64,
    /// Metadata of each object, billed at this tier's storage price.
    pub overhead_bytes: u64,
    /// Metadata of each object, billed at the hot tier's storage price.
    pub overhead_hot_bytes: u64,
    /// For a tier that moves objects by itself.
    pub native: Option<AutoTiering>,
    /// How its objects are restored, at the chosen speed. None: they are always readable.
    pub restore: Option<Restore>,
    /// All speeds of restoring, the chosen one first.
    pub speeds: Vec<RestoreSpeed>,
    /// Whether small objects move here in packs. This comes from the bucket's settings, not from the price book.
    pub takes_packs: bool,
    /// Whether a node uploads each blob to a cloud backend of this tier. This comes from the cluster's backends.
    pub takes_uploads: bool,
    /// Whether the tier only prices the objects that its owner puts there, and no plan or advice may choose it. No file
    /// has this field.
    pub is_excluded: bool,
}

/// A speed at which archived objects can be restored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestoreSpeed {
    /// As the provider calls it: `expedited`, `standard`, `bulk`.
    pub name: String,
    pub restore: Restore,
}

/// The prices of single requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Requests {
    pub put: NanoUsd,
    pub copy: NanoUsd,
    pub part: NanoUsd,
    pub list: NanoUsd,
    pub get: NanoUsd,
}

/// A tier that moves its objects by itself, such as S3 Intelligent-Tiering: objects that were not
/// read for a while cost less, and a read brings them back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AutoTiering {
    /// Per object and month.
    pub monitoring: NanoUsd,
    /// Smaller objects are not monitored, and stay in the first step.
    pub bytes_min: u64,
    /// Ordered by idle time; the price never rises.
    pub steps: Vec<NativeStep>,
}

/// What storage costs after some days without a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NativeStep {
    pub idle_days: u32,
    pub storage: NanoUsd,
}

/// Restoring an archived object: a copy is made in the hot tier for a while.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Restore {
    pub request: NanoUsd,
    /// Per gigabyte.
    pub retrieval: NanoUsd,
    /// The longest that it takes.
    pub hours: u32,
}

impl Book {
    /// The index of the tier with this name.
    pub fn tier(&self, name: &str) -> Option<usize> {
        self.tiers.iter().position(|tier| tier.name == name)
    }

    /// The tier that objects are in by default.
    pub fn hot_tier(&self) -> &Tier {
        &self.tiers[self.hot]
    }
}
