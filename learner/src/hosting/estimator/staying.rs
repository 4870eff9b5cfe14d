//! Prices the hosting options that leave the data at the current provider, and need no cluster.

use crate::bill::present::tier_of;
use crate::hosting::Inputs;
use crate::hosting::charges::amount;
use crate::hosting::estimator::Estimator;
use crate::hosting::features::age_transitions;
use crate::hosting::load::{Load, monthly_costs};
use crate::hosting::option::{self, Costs, Feature, HostingOption, Kind};
use crate::policies;
use crate::provider::Provider;
use crate::text::days;

impl Estimator<'_> {
    /// The first option is to change nothing. Only a log of `days_needed` shows what the age rule costs.
    pub fn provider_features(&self, days_needed: u64) -> Vec<HostingOption> {
        let backlog = |index: usize| self.workload.forecast.staying[index].backlog_nanousd;

        let options = self.workload.features.iter().enumerate().map(|(index, found)| {
            let (name, description) = self.describe(found.feature);
            let estimate = self.estimate(0.0, |load| self.staying(found.feature, load));

            HostingOption {
                objection: self.feature_objection(found.feature, days_needed),
                transition_fee_nanousd: (backlog(index) - backlog(0)).max(0),
                ..HostingOption::new(name, description, Kind::Feature(found.feature), estimate)
            }
        });
        options.collect()
    }

    /// The cheapest average month of the log under a simulated policy that needs no cluster.
    pub fn policy_month_min(&self) -> Option<i128> {
        let month = |bill| monthly_costs(bill, self.workload.spans).month_nanousd();

        // Policies move only current objects.
        let current = self.inputs.advice.logged.as_ref()?.today.by_kind;
        let others = self.staying(Feature::Stay, &self.logged).month_nanousd() - month(current);

        let simulated = self.inputs.report?.policies.iter();
        let without_cluster = simulated.filter(|(name, _)| !policies::needs_vaultaire(name));
        without_cluster.map(|(_, bill)| month(bill.by_kind) + others).min()
    }

    /// The months of the ranking if all data were in the cheapest class, and reads paid no fee there.
    pub fn coldest_class_cost(&self) -> i128 {
        let storage = &self.workload.forecast.coldest_nanousd;

        let months = self.expected.iter().enumerate().map(|(month, load)| {
            let costs =
                Costs { storage_nanousd: amount(storage.at(month, 1.0)), ..Costs::default() };
            self.at_current_provider(costs, load).month_nanousd()
        });
        months.sum()
    }

    pub(super) fn staying(&self, feature: Feature, load: &Load<'_>) -> Costs {
        self.at_current_provider(self.feature_costs(feature, load), load)
    }

    /// The part of a month that depends on the rules.
    pub(super) fn feature_costs(&self, feature: Feature, load: &Load<'_>) -> Costs {
        let index = self.workload.features.iter().position(|own| own.feature == feature);
        load.staying[index.expect("every option has one of the measured features")]
    }

    fn feature_objection(&self, feature: Feature, days_needed: u64) -> Option<String> {
        match feature {
            Feature::AgeRule if self.workload.days < days_needed => Some(format!(
                "a log of less than {} does not show its retrieval fees",
                days(days_needed)
            )),
            Feature::AgeRule if self.workload.forecast.has_recent_load => Some(
                "much of the data is too new for the log to show its retrieval fees".to_owned(),
            ),
            Feature::AgeRule if self.inputs.advice.has_azure_overwrites => Some(
                "overwritten blobs would inherit a colder tier, which its estimate omits"
                    .to_owned(),
            ),
            Feature::AgeRule if !self.inputs.advice.can_price_age_rule() => {
                Some("its estimate may lack large request fees, as a warning explains".to_owned())
            }
            feature if self.adds_fees_to_rising_reads(feature) => Some(
                "it has retrieval fees, and reads have risen sharply at the end of the log"
                    .to_owned(),
            ),
            Feature::IntelligentTiering(_) if self.autoclass_warms_objects() => Some(
                "enabling it moves all objects to the hottest class, which its estimate omits"
                    .to_owned(),
            ),
            _ => None,
        }
    }

    fn adds_fees_to_rising_reads(&self, feature: Feature) -> bool {
        let Inputs { book, advice, .. } = self.inputs;
        let mut transitions = advice.change.rules.iter().flat_map(|rule| &rule.transitions);

        let has_fees = match feature {
            Feature::AgeRule => true,
            Feature::LifecycleRules => {
                transitions.any(|new| book.tiers[tier_of(book, &new.storage_class)].retrieval.0 > 0)
            }
            Feature::Stay | Feature::IntelligentTiering(_) => false,
        };
        has_fees && advice.logged.as_ref().is_some_and(|logged| logged.has_rising_reads)
    }

    fn autoclass_warms_objects(&self) -> bool {
        Provider::of(self.inputs.book) == Some(Provider::Google)
            && self.workload.remaining.cold_bytes > 0
    }

    /// The name and the description of an option.
    fn describe(&self, feature: Feature) -> (&'static str, String) {
        let book = self.inputs.book;
        let with = |rules: &str| format!("{} with {rules}", book.provider);

        match feature {
            Feature::Stay => (option::STAY, format!("{}, unchanged", book.provider)),
            Feature::LifecycleRules => {
                (option::LIFECYCLE_RULES, with("the recommended lifecycle rules"))
            }
            Feature::IntelligentTiering(tier) => {
                (option::INTELLIGENT_TIERING, with(&book.tiers[tier].name))
            }
            Feature::AgeRule => {
                let transitions = age_transitions(self.inputs).into_iter().map(|transition| {
                    format!(
                        "{} after {}",
                        book.tiers[transition.tier].name,
                        days(transition.days.into())
                    )
                });
                (option::AGE_RULE, with(&transitions.collect::<Vec<_>>().join(" and ")))
            }
        }
    }
}
