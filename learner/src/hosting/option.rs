//! One hosting option, such as another provider or own disks, with its costs: a row of the hosting comparison.

use serde::Serialize;
use vaultaire_proto::prices::{Book, Tier};

use crate::advice::actions::SAVING_MIN_NANOUSD;
use crate::lifecycle;
use crate::text::dollars;

/// Growth is mentioned if it adds at least this part to the monthly cost.
const GROWTH_PART: i128 = 10;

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
    /// The sum of the monthly costs.
    pub month_nanousd: i128,
    /// Per month, compared with changing nothing.
    pub saving_nanousd: i128,
    /// When that saving has covered the exit fee. None: there is no saving.
    pub payback_months: Option<i128>,
    /// The same, compared with the cheapest way of staying.
    pub payback_against_staying_months: Option<i128>,
    /// The cost over the months of the ranking, with the exit fee.
    pub ranked_cost_nanousd: i128,
    /// The fees of the transitions that are due as soon as its rules take effect. The monthly cost includes them, spread
    /// over the months of the ranking.
    pub transition_fee_nanousd: i128,
    /// What that spreading has taken off the average month of the log.
    #[serde(skip)]
    pub spreading_gain_nanousd: i128,
    /// From 1, by that cost. Options with an objection come last.
    pub rank: usize,
    /// What an average month of the ranking costs in addition if the data keeps growing as in the log.
    #[serde(skip)]
    pub growth_month_nanousd: i128,
    /// What a way of staying saves in an average month of the year after the log, on the versions that are noncurrent
    /// by then.
    #[serde(skip)]
    pub noncurrent_saving_nanousd: i128,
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
    pub(super) fn new(name: &str, description: String, kind: Kind, costs: Costs) -> Self {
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
            month_nanousd: costs.monthly().iter().sum(),
            saving_nanousd: 0,
            payback_months: None,
            payback_against_staying_months: None,
            ranked_cost_nanousd: 0,
            transition_fee_nanousd: 0,
            spreading_gain_nanousd: 0,
            rank: 0,
            growth_month_nanousd: 0,
            noncurrent_saving_nanousd: 0,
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

    /// Whether clients must reach the data outside the current provider's network.
    pub(super) fn leaves_provider(&self) -> bool {
        match self.kind {
            Kind::Feature(_) | Kind::Tiering | Kind::Cache { .. } => false,
            Kind::Provider | Kind::OwnDisks { .. } | Kind::OwnDisksAndCloud { .. } => true,
        }
    }

    /// The cost of some months, with the exit fee.
    pub fn total_nanousd(&self, months: u32) -> i128 {
        self.month_nanousd * i128::from(months) + self.costs.exit_fee_nanousd
    }

    /// The same if the data keeps growing as in the log.
    pub(super) fn growing_total_nanousd(&self, months: u32) -> i128 {
        self.total_nanousd(months) + self.growth_month_nanousd * i128::from(months)
    }

    /// Sentences about the costs that the average month of the log does not show.
    pub(super) fn later_costs_in_words(&self, months: u32) -> Vec<String> {
        let mut sentences = Vec::new();

        if self.transition_fee_nanousd >= SAVING_MIN_NANOUSD {
            sentences.push(format!(
                "Existing objects cost {} in transition fees at once, which the monthly amounts spread over {months} months.",
                dollars(self.transition_fee_nanousd)
            ));
        }

        // At the current provider, the average of the log overstates the price of data that is still getting colder.
        let notable = (self.month_nanousd / GROWTH_PART).max(SAVING_MIN_NANOUSD);
        if self.leaves_provider() && self.growth_month_nanousd >= notable {
            sentences.push(format!(
                "If the data continues to grow as in the log, it costs an average of about {} a month over {months} months, instead of {}.",
                dollars(self.month_nanousd + self.growth_month_nanousd),
                dollars(self.month_nanousd)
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
}
