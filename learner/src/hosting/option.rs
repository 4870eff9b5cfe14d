//! One hosting option, such as another provider or own disks, with its costs: a row of the hosting comparison.

use serde::Serialize;
use vaultaire_proto::prices::{Book, Tier};

use crate::advice::actions::SAVING_MIN_NANOUSD;
use crate::lifecycle;
use crate::text::dollars;

pub const STAY: &str = "stay";
pub const LIFECYCLE_RULES: &str = "lifecycle-rules";
pub const AGE_RULE: &str = lifecycle::NAME;
pub const INTELLIGENT_TIERING: &str = "intelligent-tiering";
pub const TIERING: &str = "vaultaire-tiering";
pub const CACHE: &str = "cache";
pub const OWN_DISKS: &str = "own-disks";
pub const OWN_DISKS_AND_CLOUD: &str = "own-disks-and-cloud";

/// Every other option has the name of a price book.
pub const NAMES: [&str; 8] = [
    STAY,
    LIFECYCLE_RULES,
    INTELLIGENT_TIERING,
    AGE_RULE,
    TIERING,
    CACHE,
    OWN_DISKS,
    OWN_DISKS_AND_CLOUD,
];

#[derive(Clone, Debug, Serialize)]
pub struct HostingOption {
    pub name: String,
    pub description: String,
    #[serde(skip)]
    pub kind: Kind,
    #[serde(flatten)]
    pub costs: Costs,
    /// The sum of the monthly costs, which are averages of the log.
    pub month_nanousd: i128,
    /// Per month, compared with changing nothing.
    pub saving_nanousd: i128,
    /// When that saving has covered the exit fee. None: there is no saving.
    pub payback_months: Option<i128>,
    /// When the forecast saving against the cheapest way of staying has covered the exit fee.
    pub payback_against_staying_months: Option<i128>,
    /// The expected cost of each month of the ranking.
    pub forecast_months_nanousd: Vec<i128>,
    /// Their sum, with the exit fee.
    pub ranked_cost_nanousd: i128,
    /// The same in each other scenario.
    #[serde(skip)]
    pub scenario_costs_nanousd: Vec<i128>,
    /// The part of the ranked cost that is egress.
    #[serde(skip)]
    pub forecast_egress_nanousd: i128,
    /// The fees of the transitions that are due as soon as its rules take effect. The first month includes them.
    pub transition_fee_nanousd: i128,
    /// From 1, by the ranked cost. Options with an objection come last.
    pub rank: usize,
    pub redundancy: String,
    /// The failures that lose no objects. The text continues "survives".
    pub survives: String,
    pub needs_vaultaire: bool,
    /// Why the option is never recommended. The text continues "because".
    pub objection: Option<String>,
    /// Why its saving is only an upper bound. Each text continues "because".
    pub uncertainties: Vec<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Costs {
    /// With monitoring, minimum storage durations and restored copies.
    pub storage_nanousd: i128,
    /// With retrievals and transitions.
    pub requests_nanousd: i128,
    pub egress_nanousd: i128,
    pub servers_nanousd: i128,
    /// Paid once, to move what is stored at the end of the log.
    pub exit_fee_nanousd: i128,
}

/// The amounts of an option: in the log, and in each month after it.
pub(super) struct Estimate {
    pub costs: Costs,
    pub expected_months: Vec<i128>,
    pub expected_egress_nanousd: i128,
    /// For each other scenario.
    pub other_months: Vec<Vec<i128>>,
}

/// What an option consists of.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Kind {
    Feature(Feature),
    /// A cluster whose backends are the storage classes of the current provider.
    Tiering,
    /// A cluster outside the current provider, which adopts the buckets.
    Cache {
        node_bytes: u64,
        feature: Feature,
    },
    /// Clients use another provider directly.
    Provider,
    /// `peak_bytes` counts all copies, and what backups retain.
    OwnDisks {
        peak_bytes: u64,
    },
    OwnDisksAndCloud {
        peak_bytes: u64,
        after_days: u32,
        cloud: Box<CloudClass>,
        /// Whether the provider's free allowance covers the reads from the cloud.
        is_egress_free: bool,
    },
}

/// A choice at the current provider that needs no cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Feature {
    Stay,
    LifecycleRules,
    /// With the index of its storage class in the current price book.
    IntelligentTiering(usize),
    /// The common rule that moves all objects by age, whether they are read or not.
    AgeRule,
}

/// A storage class that a cluster uses as a backend.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CloudClass {
    pub book: Book,
    pub tier: usize,
}

impl HostingOption {
    pub(super) fn new(name: &str, description: String, kind: Kind, estimate: Estimate) -> Self {
        let Estimate { costs, expected_months, expected_egress_nanousd, other_months } = estimate;
        let total = |months: &[i128]| months.iter().sum::<i128>() + costs.exit_fee_nanousd;

        let is_moved = !matches!(kind, Kind::Feature(_) | Kind::Cache { .. });
        let needs_vaultaire = match kind {
            Kind::Feature(_) | Kind::Provider => false,
            Kind::Tiering
            | Kind::Cache { .. }
            | Kind::OwnDisks { .. }
            | Kind::OwnDisksAndCloud { .. } => true,
        };
        let survives = match kind {
            Kind::Feature(_) | Kind::Cache { .. } => "the same failures as today",
            Kind::Tiering => {
                "the provider's hardware failures, and the loss of all servers up to the last backup"
            }
            Kind::Provider | Kind::OwnDisks { .. } | Kind::OwnDisksAndCloud { .. } => {
                "the provider's hardware failures"
            }
        };

        Self {
            name: name.to_owned(),
            description,
            kind,
            costs,
            month_nanousd: costs.month_nanousd(),
            saving_nanousd: 0,
            payback_months: None,
            payback_against_staying_months: None,
            ranked_cost_nanousd: total(&expected_months),
            scenario_costs_nanousd: other_months.iter().map(|months| total(months)).collect(),
            forecast_months_nanousd: expected_months,
            forecast_egress_nanousd: expected_egress_nanousd,
            transition_fee_nanousd: 0,
            rank: 0,
            redundancy: if is_moved { "provider's" } else { "as today" }.to_owned(),
            survives: survives.to_owned(),
            needs_vaultaire,
            objection: None,
            uncertainties: Vec::new(),
        }
    }

    /// When the saving against another monthly cost has covered the exit fee. None: there is no saving.
    pub(super) fn payback_against(&self, other_month_nanousd: i128) -> Option<i128> {
        let saving = other_month_nanousd - self.month_nanousd;
        (saving > 0).then(|| (self.costs.exit_fee_nanousd + saving - 1) / saving)
    }

    /// None: it is no way of staying.
    pub(super) fn feature(&self) -> Option<Feature> {
        if let Kind::Feature(feature) = self.kind { Some(feature) } else { None }
    }

    /// Behind a cache, the data stays where it is, and the owner can still choose other rules.
    pub(super) fn moves_data(&self) -> bool {
        !matches!(self.kind, Kind::Feature(_) | Kind::Cache { .. })
    }

    /// Whether clients must reach the data outside the current provider's network.
    pub(super) fn leaves_provider(&self) -> bool {
        match self.kind {
            Kind::Feature(_) | Kind::Tiering | Kind::Cache { .. } => false,
            Kind::Provider | Kind::OwnDisks { .. } | Kind::OwnDisksAndCloud { .. } => true,
        }
    }

    /// From which month on the forecast, with the exit fee, stays below that of another option. Beyond the forecast,
    /// the saving of its last month is taken to continue. None: never.
    pub(super) fn forecast_payback_against(&self, other: &Self) -> Option<i128> {
        let months = other.forecast_months_nanousd.iter().zip(&self.forecast_months_nanousd);
        let savings = Vec::from_iter(months.map(|(theirs, own)| theirs - own));

        let mut unpaid = self.costs.exit_fee_nanousd;
        let mut unpaid_months = 0;
        for (month, saving) in (1..).zip(&savings) {
            unpaid -= saving;
            if unpaid >= 0 {
                unpaid_months = month;
            }
        }

        if unpaid < 0 {
            return Some(unpaid_months + 1);
        }
        let last = savings.last().filter(|saving| **saving > 0)?;
        Some(unpaid_months + (unpaid + last - 1) / last)
    }

    /// Sentences about the costs that the average month of the log does not show.
    pub(super) fn later_costs_in_words(&self) -> Vec<String> {
        let months = &self.forecast_months_nanousd;
        let mut sentences = Vec::new();

        if let [first, .., last] = months[..] {
            sentences.push(format!(
                "Its forecast is {} for the first month, and {} for month {}.",
                dollars(first),
                dollars(last),
                months.len()
            ));
        }

        if self.transition_fee_nanousd >= SAVING_MIN_NANOUSD {
            sentences.push(format!(
                "The first month includes {} of transition fees for existing objects.",
                dollars(self.transition_fee_nanousd)
            ));
        }
        sentences
    }

    /// Compared with the cheapest way of staying.
    pub fn payback_in_words(&self) -> String {
        match self.payback_against_staying_months {
            _ if self.costs.exit_fee_nanousd < SAVING_MIN_NANOUSD => "-".to_owned(),
            None => "never".to_owned(),
            Some(1) => "1 month".to_owned(),
            Some(months) => format!("{months} months"),
        }
    }
}

impl CloudClass {
    pub(super) fn class(&self) -> &Tier {
        &self.book.tiers[self.tier]
    }
}

impl Costs {
    /// The names of the amounts of [`Self::monthly`].
    pub const MONTHLY_NAMES: [&'static str; 4] = ["Storage", "Requests", "Egress", "Servers"];

    pub fn monthly(&self) -> [i128; 4] {
        [self.storage_nanousd, self.requests_nanousd, self.egress_nanousd, self.servers_nanousd]
    }

    pub(super) fn month_nanousd(&self) -> i128 {
        self.monthly().iter().sum()
    }
}
