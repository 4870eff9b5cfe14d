//! Ranks the hosting options by their cost, recommends one, and explains why. More effort needs a clear gain: another
//! provider must beat the current one by a margin, and a cluster must beat the best option without a cluster by the
//! same margin.

use crate::advice::Advice;
use crate::advice::actions::{ActionKind, SAVING_MIN_NANOUSD};
use crate::advice::warnings::uncertainty_in_words;
use crate::hosting::assumptions::Assumptions;
use crate::hosting::option::{self, Feature, HostingOption, Kind};
use crate::hosting::providers::NAT_GATEWAY_GB;
use crate::hosting::scenarios::{NOTABLE_SHARE, Scenario};
use crate::report::per_month;
use crate::text::{dollars, share, size};

/// A smaller difference is within the error of the estimates.
const MARGIN_PERCENT: i128 = 10;

pub struct Judge<'a> {
    pub assumptions: &'a Assumptions,
    pub advice: &'a Advice,
    /// What a month at the current provider may cost later. The average of a log overstates that,
    /// because objects take months to reach colder storage classes. None: there are no such classes.
    pub staying_floor_nanousd: Option<i128>,
    /// The same behind a cache. None: no cache pays.
    pub cached_floor_nanousd: Option<i128>,
    /// None: the data does not grow.
    pub growing: Option<GrowingStay>,
    pub scenarios: &'a [Scenario],
    pub nat_gateway_month_nanousd: i128,
    /// What a move would add if all uploads came from inside the provider's network.
    pub inside_uploads_month_nanousd: i128,
    /// Whether the log is too short to justify a move or a cluster.
    pub is_log_too_short: bool,
}

/// The cheapest way of staying if the data keeps growing as in the log.
pub struct GrowingStay {
    name: String,
    total_nanousd: i128,
    bytes_per_month: f64,
}

impl Judge<'_> {
    /// Growth adds old data, which the provider's colder classes may store for less than another place.
    ///
    /// A log that `is_short` does not disprove an option with an objection, so a move has to beat those too.
    pub fn count_growth(
        &mut self,
        staying: &[HostingOption],
        bytes_per_month: f64,
        is_short: bool,
    ) {
        let total = |option: &HostingOption| {
            let floor = self.staying_floor_nanousd.unwrap_or(option.month_nanousd);
            let month = option.month_nanousd.min(floor) + option.growth_month_nanousd;
            month * i128::from(self.assumptions.months)
        };

        let eligible = staying.iter().filter(|option| is_short || option.objection.is_none());
        let cheapest = eligible.min_by_key(|option| total(option));

        self.growing = cheapest.filter(|_| bytes_per_month > 0.0).map(|option| GrowingStay {
            name: option.name.clone(),
            total_nanousd: total(option),
            bytes_per_month,
        });
    }

    /// Fills in what compares each option with the others. `options` begins with `stay`.
    pub fn rank(&self, options: &mut [HostingOption]) {
        let current_month = options[0].month_nanousd;
        let staying_month = self.cheapest_staying(options).month_nanousd;
        let stay = options[0].clone();

        for option in &mut *options {
            option.uncertainties.extend(self.uncertainties(&stay, option));
            option.saving_nanousd = current_month - option.month_nanousd;
            option.payback_months = option.payback_against(current_month);
            option.payback_against_staying_months = option.payback_against(staying_month);
            option.ranked_cost_nanousd = option.total_nanousd(self.assumptions.months);
        }

        let mut ranked: Vec<&mut HostingOption> = options.iter_mut().collect();
        ranked.sort_by_key(|option| (option.objection.is_some(), option.ranked_cost_nanousd));
        for (rank, option) in (1..).zip(ranked) {
            option.rank = rank;
        }
    }

    /// A cache that pays also lowers the later cost at the current provider, which the average of a log does not show.
    pub fn count_cache(&mut self, cache: &HostingOption, without_cache: &HostingOption) {
        if self.beats(cache, without_cache) {
            let saving = without_cache.month_nanousd - cache.month_nanousd;
            self.cached_floor_nanousd = self.staying_floor_nanousd.map(|floor| floor - saving);
        }
    }

    pub fn cheapest_staying<'o>(&self, options: &'o [HostingOption]) -> &'o HostingOption {
        let cheapest = self.cheapest(options, |option| matches!(option.kind, Kind::Feature(_)));
        cheapest.unwrap_or(&options[0])
    }

    /// The option to recommend at the current provider without a cluster.
    pub fn best_provider_feature<'o>(&self, options: &'o [HostingOption]) -> &'o HostingOption {
        let cautious = self.best_cautious_feature(options);
        let to_beat = cautious.month_nanousd.min(options[0].month_nanousd);
        let pays = |option: &HostingOption| {
            option.kind == Kind::Feature(Feature::AgeRule)
                && to_beat - option.month_nanousd >= self.saving_min_nanousd()
                && self.losing_scenario(option, cautious).is_none()
        };
        self.cheapest(options, pays).unwrap_or(cautious)
    }

    /// Leaves out the age rule, whose retrieval fees grow with every read.
    fn best_cautious_feature<'o>(&self, options: &'o [HostingOption]) -> &'o HostingOption {
        let stay = &options[0];
        let saves = |option: &HostingOption| {
            matches!(option.kind, Kind::Feature(feature) if feature != Feature::AgeRule)
                && stay.month_nanousd - option.month_nanousd >= SAVING_MIN_NANOUSD
                && self.losing_scenario(option, stay).is_none()
        };

        // A short log ends before the rules save anything.
        let saves_later = |option: &HostingOption| {
            option.kind == Kind::Feature(Feature::LifecycleRules)
                && self.forecast_saving(option, stay) >= SAVING_MIN_NANOUSD
        };
        let best = self.cheapest(options, saves).or_else(|| self.cheapest(options, saves_later));
        let best = best.unwrap_or(stay);

        // The forecast of the recommended rules has no noncurrent versions.
        let saves_more_later = |option: &HostingOption| {
            let gain = self.expected_saving(option, stay) - self.expected_saving(best, stay);
            matches!(option.kind, Kind::Feature(Feature::IntelligentTiering(_)))
                && option.noncurrent_saving_nanousd > best.noncurrent_saving_nanousd
                && gain >= SAVING_MIN_NANOUSD
                && (option.month_nanousd >= stay.month_nanousd || saves(option))
        };
        self.cheapest(options, saves_more_later).unwrap_or(best)
    }

    /// The forecast of the recommended rules, less what they lose in the log on noncurrent versions, which it omits.
    fn forecast_saving(&self, rules: &HostingOption, stay: &HostingOption) -> i128 {
        let on_all_versions =
            stay.month_nanousd - rules.month_nanousd - rules.spreading_gain_nanousd;
        let logged = self.advice.logged.as_ref();
        let on_current =
            logged.map_or(0, |logged| per_month(logged.rules_saving_nanousd, logged.days()));

        let action = self.advice.actions.iter().find(|action| action.what == ActionKind::Rules);
        action.map_or(0, |action| action.month_nanousd) + (on_all_versions - on_current).min(0)
    }

    /// The monthly saving of a way of staying: in the log, or in the following year if that is known to be more.
    fn expected_saving(&self, option: &HostingOption, stay: &HostingOption) -> i128 {
        let logged = stay.month_nanousd - option.month_nanousd;
        let on_current_objects = match option.kind {
            Kind::Feature(Feature::LifecycleRules) => self.forecast_saving(option, stay),
            _ => logged.min(0),
        };

        logged.max(on_current_objects + option.noncurrent_saving_nanousd)
    }

    pub fn recommended<'o>(&self, options: &'o [HostingOption]) -> &'o HostingOption {
        let simpler = self.best_without_cluster(options);
        let pays = |option: &HostingOption| option.needs_vaultaire && self.beats(option, simpler);
        self.cheapest(options, pays).unwrap_or(simpler)
    }

    pub fn explain(&self, options: &[HostingOption], recommended: &HostingOption) -> Vec<String> {
        let stay = &options[0];
        let uncertainties = &recommended.uncertainties;
        let mut sentences =
            vec![format!("Recommended: {} ({}).", recommended.name, recommended.description)];

        if recommended.saving_nanousd >= SAVING_MIN_NANOUSD {
            sentences.push(format!(
                "It saves {}{} a month, or {} of the current cost, if the workload stays as in the log.",
                if uncertainties.is_empty() { "" } else { "up to " },
                dollars(recommended.saving_nanousd),
                share(recommended.saving_nanousd, stay.month_nanousd)
            ));
        } else if matches!(recommended.kind, Kind::Feature(feature) if feature != Feature::Stay) {
            let later = "Its rules are expected to save only after the period of this log.";
            sentences.push(later.to_owned());
        }

        sentences.extend(uncertainty_in_words(uncertainties));

        if recommended.costs.exit_fee_nanousd >= SAVING_MIN_NANOUSD {
            sentences.push(format!(
                "The exit fee of {} is paid back after {}, compared with {}, the cheapest way of staying.",
                dollars(recommended.costs.exit_fee_nanousd),
                recommended.payback_in_words(),
                self.cheapest_staying(options).name
            ));
        }

        sentences.extend(recommended.later_costs_in_words(self.assumptions.months));
        sentences.extend(self.about_risks(recommended));

        if self.is_log_too_short {
            let short = "The log covers less than a week, which is too little to recommend a move or a cluster.";
            sentences.push(short.to_owned());
            return sentences;
        }

        sentences.extend(self.about_cheaper_option(options, recommended));
        sentences.extend(self.about_cluster(options, recommended));
        sentences.extend(self.about_floor(options, recommended));
        sentences.extend(self.about_growth(options, recommended));
        sentences.extend(self.about_scenario(options, recommended));
        sentences
    }

    /// Why an option may save much less than the table shows. Each text continues "because".
    fn uncertainties(&self, stay: &HostingOption, option: &HostingOption) -> Vec<String> {
        if option.kind == stay.kind {
            return Vec::new();
        }

        let logged_saving = stay.month_nanousd - option.month_nanousd;
        let lowering = self.scenarios.iter().filter(|scenario| {
            let saving = scenario.month_nanousd(stay) - scenario.month_nanousd(option);
            logged_saving > 0 && (saving as f64) < logged_saving as f64 * NOTABLE_SHARE
        });

        let reasons = lowering.map(|scenario| scenario.reason.clone());
        reasons.chain(self.advice.uncertainties.iter().cloned()).collect()
    }

    /// Explains why an option that is cheaper in the table has lost in a scenario.
    fn about_scenario(
        &self,
        options: &[HostingOption],
        recommended: &HostingOption,
    ) -> Option<String> {
        let months = self.assumptions.months;
        let cheapest = self.cheapest(options, |_| true)?;
        if cheapest.total_nanousd(months) >= recommended.total_nanousd(months) {
            return None;
        }

        let scenario = self.losing_scenario(cheapest, recommended)?;

        Some(format!(
            "The ranking uses the averages of the log, but {}. Over {months} months, {} may therefore \
             cost about {}, and {} about {}.",
            scenario.reason,
            recommended.name,
            dollars(scenario.total_nanousd(recommended, months)),
            cheapest.name,
            dollars(scenario.total_nanousd(cheapest, months))
        ))
    }

    /// A scenario in which an option saves nothing against a simpler one.
    fn losing_scenario(
        &self,
        option: &HostingOption,
        simpler: &HostingOption,
    ) -> Option<&Scenario> {
        let months = self.assumptions.months;
        self.scenarios.iter().find(|scenario| {
            let gain =
                scenario.total_nanousd(simpler, months) - scenario.total_nanousd(option, months);
            gain < SAVING_MIN_NANOUSD * i128::from(months)
        })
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

    /// Explains why an option that is cheaper in the table has lost.
    fn about_floor(
        &self,
        options: &[HostingOption],
        recommended: &HostingOption,
    ) -> Option<String> {
        let months = self.assumptions.months;
        let is_cache = matches!(recommended.kind, Kind::Cache { .. });
        let floor = if is_cache { self.cached_floor_nanousd } else { self.staying_floor_nanousd }?;
        let cheapest = self.cheapest(options, |_| true)?;

        let is_decisive = (is_cache || matches!(recommended.kind, Kind::Feature(_)))
            && floor < recommended.month_nanousd
            && cheapest.total_nanousd(months) < recommended.total_nanousd(months);
        is_decisive.then(|| {
            format!(
                "Without a move, colder storage classes may lower the cost to {} a month.",
                dollars(floor)
            )
        })
    }

    /// The same if that option has lost because of growth.
    fn about_growth(
        &self,
        options: &[HostingOption],
        recommended: &HostingOption,
    ) -> Option<String> {
        let months = self.assumptions.months;
        let staying = self.growing.as_ref()?;
        let cheapest =
            self.cheapest(options, |_| true).filter(|option| option.leaves_provider())?;
        let total = cheapest.growing_total_nanousd(months);

        (cheapest.name != recommended.name && total > staying.total_nanousd).then(|| {
            format!(
                "The ranking does not include growth. If the data keeps growing by {} a month, {} \
                 may cost as little as {} over {months} months, and {} costs about {}.",
                size(staying.bytes_per_month as i128),
                staying.name,
                dollars(staying.total_nanousd),
                cheapest.name,
                dollars(total)
            )
        })
    }

    fn about_cheaper_option(
        &self,
        options: &[HostingOption],
        recommended: &HostingOption,
    ) -> Option<String> {
        let months = self.assumptions.months;
        let cheaper = self.cheapest(options, |option| {
            matches!(option.kind, Kind::Provider | Kind::Feature(Feature::AgeRule))
        })?;
        let gain = recommended.total_nanousd(months) - cheaper.total_nanousd(months);

        (gain >= SAVING_MIN_NANOUSD).then(|| {
            format!(
                "Over {months} months, {} costs {} less, which is too little or too uncertain to \
                 justify it.",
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
            |option: &HostingOption| simpler.total_nanousd(months) - option.total_nanousd(months);

        if recommended.needs_vaultaire {
            return Some(format!(
                "Over {months} months, it costs {} less than {}, the best option without a cluster.",
                dollars(gain(recommended)),
                simpler.name
            ));
        }

        let cluster = self.cheapest(options, |option| option.needs_vaultaire)?;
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

    fn best_without_cluster<'o>(&self, options: &'o [HostingOption]) -> &'o HostingOption {
        let staying = self.best_provider_feature(options);
        let pays =
            |option: &HostingOption| option.kind == Kind::Provider && self.beats(option, staying);
        self.cheapest(options, pays).unwrap_or(staying)
    }

    fn beats(&self, option: &HostingOption, simpler: &HostingOption) -> bool {
        let months = self.assumptions.months;
        let total = option.total_nanousd(months);
        let saving_min = self.saving_min_nanousd() * i128::from(months);
        let is_clearly_below =
            |other: i128| other - total >= saving_min.max(other / 100 * MARGIN_PERCENT);

        // A cache leaves the data where it is, so it also gains from whatever storage classes save later.
        let moves_data = !matches!(option.kind, Kind::Cache { .. });
        let floor = self.staying_floor_nanousd.filter(|_| moves_data);

        // A cache needs servers, so it prevails only by the margin.
        let cached_floor = self.cached_floor_nanousd.filter(|_| moves_data);
        let is_near =
            |floor: i128| floor * i128::from(months) > total - total / 100 * MARGIN_PERCENT;

        let growing = self.growing.as_ref().filter(|_| option.leaves_provider());
        let growing_total = option.growing_total_nanousd(months);

        !self.is_log_too_short
            && self.losing_scenario(option, simpler).is_none()
            && growing.is_none_or(|staying| growing_total <= staying.total_nanousd)
            && cached_floor.is_none_or(is_near)
            && is_clearly_below(simpler.total_nanousd(months))
            && floor.is_none_or(|floor| is_clearly_below(floor * i128::from(months)))
    }

    fn saving_min_nanousd(&self) -> i128 {
        self.assumptions.saving_min_nanousd.max(SAVING_MIN_NANOUSD)
    }

    /// Of equally cheap options, the first one wins. Those with an objection never do.
    fn cheapest<'o>(
        &self,
        options: &'o [HostingOption],
        is_candidate: impl Fn(&HostingOption) -> bool,
    ) -> Option<&'o HostingOption> {
        let candidates =
            options.iter().filter(|option| option.objection.is_none() && is_candidate(option));
        candidates.min_by_key(|option| option.total_nanousd(self.assumptions.months))
    }

    fn has_action(&self, kinds: &[ActionKind]) -> bool {
        self.advice.actions.iter().any(|action| kinds.contains(&action.what))
    }
}
