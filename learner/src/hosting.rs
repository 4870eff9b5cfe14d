//! Compares hosting options for the workload in an access log, such as other providers, a cache or own disks, by their
//! forecast cost, and recommends one. Amounts are in nano-dollars.
//!
//! ```text
//! assumptions  what a log cannot show        providers  the books to compare, and their conditions
//! workload     a log -> `quantities`         cache      a log -> the bytes that a cache misses
//! forecast     a log -> the months after it  scenarios  a log -> other ways in which it may continue
//! occupancy    bytes on disks -> their peak  background the requests that a cluster sends by itself
//! load         one month of either           charges    bytes and a price book -> an amount
//! option       one row of the comparison     features   the rules of each way of staying
//! estimator    loads -> the rows             verdict    the rows -> the one to use
//! notes        what could change the result  setup      a row -> its configuration and commands
//! rule_check   the advice -> without transitions that lose in the forecast
//! destination  a version -> its use of own disks and of another provider
//! ```

pub mod assumptions;
pub mod providers;
pub mod option;
mod outside;
mod occupancy;
mod features;
mod quantities;
mod destination;
mod forecast;
mod scenarios;
mod workload;
mod load;
mod cache;
mod charges;
mod background;
mod estimator;
mod verdict;
mod notes;
pub mod rule_check;
pub mod setup;

#[cfg(test)]
mod tests;

use serde::Serialize;
use vaultaire_proto::prices::Book;

use crate::advice::Advice;
use crate::error::Error;
use crate::hosting::assumptions::Assumptions;
use crate::hosting::charges::MONTH_DAYS;
use crate::hosting::estimator::Estimator;
use crate::hosting::option::{Feature, HostingOption, Kind};
use crate::hosting::verdict::Judge;
use crate::hosting::workload::Workload;
use crate::logs::Log;
use crate::options::Options;
use crate::report::{Report, days_enough};

/// The shortest log that can justify a move or a cluster. A shorter one does not even show a weekly pattern.
const MOVE_DAYS_MIN: u64 = 7;

/// By then, idle objects have reached the coldest instant-access class.
const SETTLING_DAYS: u64 = 90;

/// A simulation, and what to compare it with.
#[derive(Clone, Copy)]
pub struct Inputs<'a> {
    pub log: &'a Log,
    /// The prices of the current provider.
    pub book: &'a Book,
    pub options: &'a Options,
    pub advice: &'a Advice,
    /// None: no policies were compared.
    pub report: Option<&'a Report>,
    /// The prices of the other providers.
    pub providers: &'a [Book],
    pub assumptions: &'a Assumptions,
}

#[derive(Clone, Debug, Serialize)]
pub struct Hosting {
    pub assumptions: Assumptions,
    /// The first option is to change nothing.
    pub options: Vec<HostingOption>,
    /// The name of an option.
    pub recommended: String,
    /// The name of the cheapest option that leaves the data where it is and needs no cluster.
    pub cheapest_staying: String,
    /// What clients inside the provider's network would pay after a move, if they reach the internet through a NAT
    /// gateway. No option includes it.
    pub nat_gateway_month_nanousd: i128,
    /// Whether the recommended option needs a cluster.
    pub cluster_pays: bool,
    /// The bytes that are expected to be stored, on average in each month of the ranking.
    pub forecast_stored_bytes: Vec<u128>,
    /// The recommendation and its reasons, in sentences.
    pub verdict: Vec<String>,
    /// Caveats that could change the result.
    pub notes: Vec<String>,
}

impl Hosting {
    pub fn compare(inputs: Inputs<'_>) -> Result<Self, Error> {
        let workload = Workload::measure(inputs)?;
        let estimator = Estimator::new(inputs, &workload)?;

        let days_needed = days_enough(inputs.book, &inputs.options.allowed(inputs.book));
        let is_short = inputs.book.tiers.len() > 1 && workload.days < days_needed;
        let has_single_run = workload.forecast.has_single_run;
        let is_unproven = is_short || has_single_run && inputs.book.tiers.len() > 1;

        let judge = Judge {
            assumptions: inputs.assumptions,
            advice: inputs.advice,
            scenarios: &estimator.scenarios,
            policy_month_nanousd: estimator.policy_month_min(),
            settled_log_months: (workload.days >= SETTLING_DAYS)
                .then(|| workload.days as f64 / MONTH_DAYS),
            nat_gateway_month_nanousd: estimator.nat_gateway_month(),
            inside_uploads_month_nanousd: estimator.inside_uploads_month(),
            is_log_too_short: workload.days < MOVE_DAYS_MIN,
            staying_floor_nanousd: is_unproven.then(|| estimator.coldest_class_cost()),
            forecast_uncertainties: workload.uncertainties(),
        };

        let mut options = estimator.provider_features(days_needed);
        let tiering = estimator.tiering(judge.cheapest_staying(&options));
        let cache = estimator.cache(judge.best_provider_feature(&options))?;

        options.extend(tiering);
        options.push(cache);
        options.extend(estimator.other_providers());
        options.push(estimator.own_disks());
        options.extend(estimator.own_disks_and_cloud());
        judge.rank(&mut options);

        let mut notes = Vec::from_iter(judge.about_nat_gateway());
        notes.extend(notes::about_options(inputs, &options));
        notes.extend(notes::about_log(&workload, is_short.then_some(days_needed)));

        let recommended = judge.recommended(&options);
        let mut verdict = judge.explain(&options, recommended);
        verdict.push(notes::about_forecast(&workload, &estimator.expected));

        let stored_bytes = estimator.expected.iter().map(|load| load.stored_bytes as u128);

        Ok(Self {
            assumptions: inputs.assumptions.clone(),
            recommended: recommended.name.clone(),
            cheapest_staying: judge.cheapest_staying(&options).name.clone(),
            nat_gateway_month_nanousd: judge.nat_gateway_month_nanousd,
            cluster_pays: recommended.needs_vaultaire,
            forecast_stored_bytes: stored_bytes.collect(),
            verdict,
            notes,
            options,
        })
    }

    /// The options in the order of their ranks.
    pub fn ranked(&self) -> Vec<&HostingOption> {
        let mut ranked: Vec<&HostingOption> = self.options.iter().collect();
        ranked.sort_by_key(|option| option.rank);
        ranked
    }

    /// The name of the recommended option, if its transitions are neither the current ones nor those of the advice.
    pub fn option_with_own_rules(&self) -> Option<&str> {
        let option = self.options.iter().find(|option| option.name == self.recommended)?;
        let (Kind::Feature(feature) | Kind::Cache { feature, .. }) = option.kind else {
            return None;
        };

        let has_own_rules = matches!(feature, Feature::IntelligentTiering(_) | Feature::AgeRule);
        has_own_rules.then_some(&option.name)
    }

    /// Explains the order and the amounts of the ranking.
    pub fn legend(&self) -> String {
        format!(
            "Options are ranked by their forecast cost over {} months, with the exit fee. The monthly \
             amounts are not forecasts: they are what each option would have cost in an average month of \
             the log. Payback is against {}, the cheapest way of staying.",
            self.assumptions.months, self.cheapest_staying
        )
    }

    /// The option with this name, or else the recommended one.
    pub fn chosen(&self, name: Option<&str>) -> Result<&HostingOption, Error> {
        let name = name.unwrap_or(&self.recommended);
        let Some(option) = self.options.iter().find(|option| option.name == name) else {
            let known: Vec<&str> = self.options.iter().map(|option| option.name.as_str()).collect();
            return Err(Error::NoSuchOption { name: name.to_owned(), known: known.join(", ") });
        };

        match &option.objection {
            Some(why) => Err(Error::UnsuitableOption { name: name.to_owned(), why: why.clone() }),
            None => Ok(option),
        }
    }
}
