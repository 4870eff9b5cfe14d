//! Ranks the hosting options by their forecast cost, recommends one, and explains why. More effort needs a clear gain:
//! another provider must beat the current one by a margin, and a cluster must beat the best option without a cluster by
//! the same margin.

use crate::advice::Advice;
use crate::advice::actions::{ActionKind, SAVING_MIN_NANOUSD};
use crate::advice::warnings::uncertainty_in_words;
use crate::hosting::assumptions::Assumptions;
use crate::hosting::option::{self, Feature, HostingOption, Kind};
use crate::hosting::providers::NAT_GATEWAY_GB;
use crate::hosting::scenarios::{NOTABLE_SHARE, Scenario};
use crate::text::{dollars, share};

/// A smaller difference between two places is within the error of the estimates.
const MARGIN_PERCENT: i128 = 10;

/// The same for rules that replace the current transitions, as a share of what the current provider charges without
/// egress.
const RULES_MARGIN_PERCENT: i128 = 3;

/// The log confirms a forecast saving unless the forecast is this many times larger, both as shares of the cost.
const UNCONFIRMED_TIMES: f64 = 3.0;
const UNCONFIRMED: &str = "it would have saved far less in the period of the log";

pub struct Judge<'a> {
    pub assumptions: &'a Assumptions,
    pub advice: &'a Advice,
    /// The scenarios other than the expected one.
    pub scenarios: &'a [Scenario],
    /// The cheapest average month of the log under a simulated policy that needs no cluster.
    pub policy_month_nanousd: Option<i128>,
    /// The duration of the log, if it is long enough for objects to reach colder classes.
    pub settled_log_months: Option<f64>,
    pub nat_gateway_month_nanousd: i128,
    /// What a move would add if all uploads came from inside the provider's network.
    pub inside_uploads_month_nanousd: i128,
    /// Whether the log is too short to justify anything but the recommended rules.
    pub is_log_too_short: bool,
    /// The least that rules which only a longer log can justify may cost over the months of the ranking.
    pub staying_floor_nanousd: Option<i128>,
    /// Why the forecast may be far off. Each text continues "because".
    pub forecast_uncertainties: Vec<String>,
}

impl Judge<'_> {
    /// Fills in what compares each option with the others. `options` begins with `stay`.
    pub fn rank(&self, options: &mut [HostingOption]) {
        let staying = self.cheapest_staying(options).clone();
        let stay = options[0].clone();

        for option in &mut *options {
            option.uncertainties.extend(self.uncertainties(&stay, option));
            option.saving_nanousd = stay.month_nanousd - option.month_nanousd;
            option.payback_months = option.payback_against(stay.month_nanousd);
            option.payback_against_staying_months = option.forecast_payback_against(&staying);
        }

        let mut ranked: Vec<&mut HostingOption> = options.iter_mut().collect();
        ranked.sort_by_key(|option| (option.objection.is_some(), option.ranked_cost_nanousd));
        for (rank, option) in (1..).zip(ranked) {
            option.rank = rank;
        }
    }

    pub fn cheapest_staying<'o>(&self, options: &'o [HostingOption]) -> &'o HostingOption {
        cheapest(options, |option| option.feature().is_some()).unwrap_or(&options[0])
    }

    /// The option to recommend at the current provider without a cluster.
    pub fn best_provider_feature<'o>(&self, options: &'o [HostingOption]) -> &'o HostingOption {
        let stay = &options[0];
        let without_egress = stay.ranked_cost_nanousd - stay.forecast_egress_nanousd;
        let margin = without_egress / 100 * RULES_MARGIN_PERCENT;

        // The forecast only estimates when clients delete objects, whereas the log shows it.
        let saves_in_log = |option: &HostingOption| {
            self.logged_saving(stay, option).is_none_or(|saving| saving > 0.0)
        };

        // The recommended rules have their own safety margins.
        let saves = |option: &HostingOption| match option.feature() {
            Some(Feature::LifecycleRules) => self.gains(option, stay, 0),
            Some(Feature::IntelligentTiering(_)) => {
                !self.is_log_too_short && saves_in_log(option) && self.gains(option, stay, margin)
            }
            Some(Feature::Stay | Feature::AgeRule) | None => false,
        };
        let cautious = cheapest(options, saves).unwrap_or(stay);

        // The retrieval fees of the age rule grow with every read.
        let gain_min = margin.max(self.over_ranking(self.saving_min_nanousd()));
        let pays = |option: &HostingOption| {
            option.feature() == Some(Feature::AgeRule)
                && saves_in_log(option)
                && self.gains(option, cautious, gain_min)
        };
        cheapest(options, pays).unwrap_or(cautious)
    }

    pub fn recommended<'o>(&self, options: &'o [HostingOption]) -> &'o HostingOption {
        let simpler = self.best_without_cluster(options);
        let pays =
            |option: &HostingOption| option.needs_vaultaire && self.beats(options, option, simpler);
        cheapest(options, pays).unwrap_or(simpler)
    }

    fn best_without_cluster<'o>(&self, options: &'o [HostingOption]) -> &'o HostingOption {
        let staying = self.best_provider_feature(options);
        let pays = |option: &HostingOption| {
            option.kind == Kind::Provider && self.beats(options, option, staying)
        };
        cheapest(options, pays).unwrap_or(staying)
    }

    /// Whether an option justifies a move or a cluster.
    fn beats(
        &self,
        options: &[HostingOption],
        option: &HostingOption,
        simpler: &HostingOption,
    ) -> bool {
        let is_clearly_below = |other: &HostingOption| {
            self.gains(option, other, self.gain_min_nanousd(other.ranked_cost_nanousd))
        };

        let beats_staying = ways_of_staying(options).all(is_clearly_below)
            && self.floor_nanousd(options).is_none_or(|floor| {
                floor - option.ranked_cost_nanousd >= self.gain_min_nanousd(floor)
            })
            && self.policy_month_nanousd.is_none_or(|month| option.month_nanousd < month);

        !self.is_log_too_short
            && is_clearly_below(simpler)
            && (beats_staying || !option.moves_data())
    }

    /// The least that staying may cost, behind a cache if that pays. None: the log is long enough to show that.
    fn floor_nanousd(&self, options: &[HostingOption]) -> Option<i128> {
        let floor = self.staying_floor_nanousd?;
        let uncached = self.best_provider_feature(options).ranked_cost_nanousd;
        let cache = cheapest(options, |option| matches!(option.kind, Kind::Cache { .. }));
        let gain = cache.map_or(0, |cache| uncached - cache.ranked_cost_nanousd);

        let pays = gain >= self.gain_min_nanousd(uncached);
        Some(if pays { floor - gain } else { floor })
    }

    /// What a move or a cluster must save against a cost.
    fn gain_min_nanousd(&self, cost_nanousd: i128) -> i128 {
        (cost_nanousd / 100 * MARGIN_PERCENT).max(self.over_ranking(self.saving_min_nanousd()))
    }

    /// Whether an option is expected to save at least `gain_min` against another, and saves in every scenario.
    fn gains(&self, option: &HostingOption, other: &HostingOption, gain_min: i128) -> bool {
        let gain = other.ranked_cost_nanousd - option.ranked_cost_nanousd;
        gain >= gain_min.max(self.over_ranking(SAVING_MIN_NANOUSD))
            && losing_scenario(option, other).is_none()
    }

    pub fn explain(&self, options: &[HostingOption], recommended: &HostingOption) -> Vec<String> {
        let mut sentences =
            vec![format!("Recommended: {} ({}).", recommended.name, recommended.description)];

        sentences.extend(self.about_saving(&options[0], recommended));
        sentences.extend(uncertainty_in_words(&recommended.uncertainties));

        if recommended.costs.exit_fee_nanousd >= SAVING_MIN_NANOUSD {
            sentences.push(format!(
                "The exit fee of {} is paid back after {}, compared with {}, the cheapest way of staying.",
                dollars(recommended.costs.exit_fee_nanousd),
                recommended.payback_in_words(),
                self.cheapest_staying(options).name
            ));
        }

        sentences.extend(recommended.later_costs_in_words());
        sentences.extend(self.about_risks(recommended));

        if self.is_log_too_short {
            let short = "The log covers less than a week, which is too little to recommend a move or a cluster.";
            sentences.push(short.to_owned());
            return sentences;
        }

        sentences.extend(self.about_cheaper_option(options, recommended));
        sentences.extend(self.about_cluster(options, recommended));
        sentences.extend(self.about_floor(options, recommended));
        sentences.extend(self.about_scenario(options, recommended));
        sentences
    }

    fn about_saving(&self, stay: &HostingOption, recommended: &HostingOption) -> Option<String> {
        let saving = stay.ranked_cost_nanousd - recommended.ranked_cost_nanousd;

        (recommended.kind != stay.kind).then(|| {
            format!(
                "It saves {}{} over {} months, or {} of the {} that changing nothing costs, if the workload continues.",
                if recommended.uncertainties.is_empty() { "" } else { "up to " },
                dollars(saving),
                self.assumptions.months,
                share(saving, stay.ranked_cost_nanousd),
                dollars(stay.ranked_cost_nanousd)
            )
        })
    }

    /// What an option would have saved in an average month of a long log, without its one-time fees.
    fn logged_saving(&self, stay: &HostingOption, option: &HostingOption) -> Option<f64> {
        let fees = option.transition_fee_nanousd as f64 / self.settled_log_months?;
        Some((stay.month_nanousd - option.month_nanousd) as f64 + fees)
    }

    fn is_unconfirmed(&self, stay: &HostingOption, option: &HostingOption) -> bool {
        let forecast_share =
            1.0 - option.ranked_cost_nanousd as f64 / stay.ranked_cost_nanousd as f64;
        let confirming = forecast_share * stay.month_nanousd as f64 / UNCONFIRMED_TIMES;

        forecast_share > 0.0
            && self.logged_saving(stay, option).is_some_and(|saving| saving < confirming)
    }

    /// Why an option may save much less than the table shows. Each text continues "because".
    fn uncertainties(&self, stay: &HostingOption, option: &HostingOption) -> Vec<String> {
        if option.kind == stay.kind {
            return Vec::new();
        }

        let expected = stay.ranked_cost_nanousd - option.ranked_cost_nanousd;
        let lowering = self.scenarios.iter().enumerate().filter(|(index, _)| {
            let saving =
                stay.scenario_costs_nanousd[*index] - option.scenario_costs_nanousd[*index];
            expected > 0 && (saving as f64) < expected as f64 * NOTABLE_SHARE
        });

        let reasons = lowering.map(|(_, scenario)| scenario.reason.clone());
        let of_inputs = self.forecast_uncertainties.iter().chain(&self.advice.uncertainties);
        let unconfirmed = self.is_unconfirmed(stay, option).then(|| UNCONFIRMED.to_owned());
        reasons.chain(unconfirmed).chain(of_inputs.cloned()).collect()
    }

    /// None: no client is inside the provider's network.
    pub fn about_nat_gateway(&self) -> Option<String> {
        (self.nat_gateway_month_nanousd >= SAVING_MIN_NANOUSD).then(|| {
            format!(
                "If clients inside the provider's network reach the internet through a NAT gateway, \
                 leaving the provider adds about {} a month, at AWS's ${NAT_GATEWAY_GB} per GB. No \
                 option includes this.",
                dollars(self.nat_gateway_month_nanousd)
            )
        })
    }

    /// A public address does not show that a writer is outside.
    fn about_uploads(&self) -> Option<String> {
        (self.inside_uploads_month_nanousd >= self.saving_min_nanousd()).then(|| {
            format!(
                "This assumes that uploads come from outside the provider's network. If all writers run \
                 inside, even with public addresses, their egress adds {} a month.",
                dollars(self.inside_uploads_month_nanousd)
            )
        })
    }

    /// What the recommended option gives up for its price.
    fn about_risks(&self, recommended: &HostingOption) -> Vec<String> {
        let mut sentences = Vec::new();

        match recommended.kind {
            Kind::Feature(Feature::AgeRule) => sentences.push(format!(
                "It pays retrieval fees, so it costs more if older objects are read more than in \
                 this log. {} allows for that.",
                option::LIFECYCLE_RULES
            )),
            Kind::Feature(_) | Kind::Cache { .. } => {}
            Kind::Tiering
            | Kind::Provider
            | Kind::OwnDisks { .. }
            | Kind::OwnDisksAndCloud { .. } => {
                sentences.push(format!("It survives {}.", recommended.survives));
            }
        }

        if recommended.leaves_provider() {
            sentences.extend(self.about_uploads());
            sentences.extend(self.about_nat_gateway());
        }
        sentences
    }

    /// Explains why an option that is cheaper in the table has lost in a scenario.
    fn about_scenario(
        &self,
        options: &[HostingOption],
        recommended: &HostingOption,
    ) -> Option<String> {
        let cheaper = cheapest(options, |option| {
            option.ranked_cost_nanousd < recommended.ranked_cost_nanousd
        })?;
        let mut others = [recommended].into_iter().chain(ways_of_staying(options));
        let (other, index) =
            others.find_map(|other| Some((other, losing_scenario(cheaper, other)?)))?;

        Some(format!(
            "The ranking assumes that the workload continues, but {}. Over {} months, {} may therefore \
             cost about {}, and {} about {}.",
            self.scenarios[index].reason,
            self.assumptions.months,
            other.name,
            dollars(other.scenario_costs_nanousd[index]),
            cheaper.name,
            dollars(cheaper.scenario_costs_nanousd[index])
        ))
    }

    /// The same if a short log has kept the data at the current provider.
    fn about_floor(
        &self,
        options: &[HostingOption],
        recommended: &HostingOption,
    ) -> Option<String> {
        let floor =
            self.floor_nanousd(options).filter(|floor| *floor < recommended.ranked_cost_nanousd)?;
        let cheapest = cheapest(options, |_| true)?;

        (!recommended.moves_data() && cheapest.moves_data()).then(|| {
            format!(
                "Without a move, colder storage classes may lower the cost to {} over {} months, plus their \
                 retrieval fees. Only a longer log can show that.",
                dollars(floor),
                self.assumptions.months
            )
        })
    }

    fn about_cheaper_option(
        &self,
        options: &[HostingOption],
        recommended: &HostingOption,
    ) -> Option<String> {
        let cheaper = cheapest(options, |option| !option.needs_vaultaire)?;
        let gain = recommended.ranked_cost_nanousd - cheaper.ranked_cost_nanousd;

        (gain >= SAVING_MIN_NANOUSD).then(|| {
            format!(
                "Over {} months, {} costs {} less, which is too little or too uncertain to justify it.",
                self.assumptions.months,
                cheaper.name,
                dollars(gain)
            )
        })
    }

    fn about_cluster(
        &self,
        options: &[HostingOption],
        recommended: &HostingOption,
    ) -> Option<String> {
        let months = self.assumptions.months;
        let simpler = self.best_without_cluster(options);
        let gain =
            |option: &HostingOption| simpler.ranked_cost_nanousd - option.ranked_cost_nanousd;

        if recommended.needs_vaultaire {
            return Some(format!(
                "Over {months} months, it costs {} less than {}, the best option without a cluster.",
                dollars(gain(recommended)),
                simpler.name
            ));
        }

        let cluster = cheapest(options, |option| option.needs_vaultaire)?;
        let outcome = match gain(cluster) {
            gain @ ..=0 => format!("costs {} more than {}", dollars(-gain), simpler.name),
            gain => format!(
                "costs {} less than {}, which is too little or too uncertain",
                dollars(gain),
                simpler.name
            ),
        };
        let exception = if self.has_action(&[ActionKind::Compression, ActionKind::Packs]) {
            ", except possibly for compression or packing"
        } else {
            ""
        };

        Some(format!(
            "A Vaultaire cluster is not worth running for this data{exception}. Over {months} months, \
             its cheapest option, {}, {outcome}.",
            cluster.name
        ))
    }

    fn saving_min_nanousd(&self) -> i128 {
        self.assumptions.saving_min_nanousd.max(SAVING_MIN_NANOUSD)
    }

    fn over_ranking(&self, month_nanousd: i128) -> i128 {
        month_nanousd * i128::from(self.assumptions.months)
    }

    fn has_action(&self, kinds: &[ActionKind]) -> bool {
        self.advice.actions.iter().any(|action| kinds.contains(&action.what))
    }
}

/// Of equally cheap options, the first one wins. Those with an objection never do.
fn cheapest(
    options: &[HostingOption],
    is_candidate: impl Fn(&HostingOption) -> bool,
) -> Option<&HostingOption> {
    let candidates =
        options.iter().filter(|option| option.objection.is_none() && is_candidate(option));
    candidates.min_by_key(|option| option.ranked_cost_nanousd)
}

fn ways_of_staying(options: &[HostingOption]) -> impl Iterator<Item = &HostingOption> {
    options.iter().filter(|option| option.feature().is_some() && option.objection.is_none())
}

/// The index of a scenario in which an option costs more than another.
pub fn losing_scenario(option: &HostingOption, other: &HostingOption) -> Option<usize> {
    let mut costs = option.scenario_costs_nanousd.iter().zip(&other.scenario_costs_nanousd);
    costs.position(|(own, theirs)| own > theirs)
}
