//! Checks the recommended transitions against the monthly forecast. They are chosen by a coarser estimate for one
//! year, and the advice must not promise what the ranking rejects.

use vaultaire_proto::prices::Book;

use crate::advice::Advice;
use crate::advice::outlook::MonthLimit;
use crate::error::Error;
use crate::hosting::assumptions::Assumptions;
use crate::hosting::estimator::Estimator;
use crate::hosting::option::HostingOption;
use crate::hosting::scenarios::Scenario;
use crate::hosting::workload::Workload;
use crate::hosting::{Inputs, providers, verdict};
use crate::logs::Log;
use crate::options::Options;
use crate::text::money;

/// The advice for a log. It keeps the current transitions if the new ones may cost more.
pub fn checked_advice(log: &Log, book: &Book, options: &Options) -> Result<Advice, Error> {
    let mut advice = Advice::of_log(log, book, options)?;
    if advice.rules.is_empty() && advice.dropped_rules.is_empty() {
        return Ok(advice);
    }

    // The forecast needs a price for egress, although no rule changes that cost.
    let mut priced = book.clone();
    if providers::internet_price(book).is_err() {
        priced.egress.push((providers::INTERNET.to_owned(), Default::default()));
    }

    // The printed commands omit the flags of the comparison, and must write the same rules.
    let assumptions = Assumptions::default();
    let inputs = Inputs {
        log,
        book: &priced,
        options,
        advice: &advice,
        report: None,
        providers: &[],
        assumptions: &assumptions,
    };

    let workload = Workload::of_transitions(inputs)?;
    let estimator = Estimator::new(inputs, &workload)?;
    let [current, new] = &estimator.provider_features(0)[..] else {
        unreachable!("the workload has the current and the new transitions");
    };

    if let Some(reason) = rejection(current, new, &estimator.scenarios) {
        let options = Options { keeps_transitions: true, ..options.clone() };
        return Ok(Advice { rejection: Some(reason), ..Advice::of_log(log, book, &options)? });
    }

    let months = current.forecast_months_nanousd.iter().zip(&new.forecast_months_nanousd);
    let limits = Vec::from_iter(months.map(|(current, new)| MonthLimit {
        cost_nanousd: *current,
        saving_nanousd: current - new,
    }));
    let uncertainties = workload.uncertainties();

    advice.limit_rule_saving(&limits, uncertainties, &options.invocation);
    Ok(advice)
}

/// Why the new transitions are not recommended. The text continues "because".
fn rejection(
    current: &HostingOption,
    new: &HostingOption,
    scenarios: &[Scenario],
) -> Option<String> {
    let months = current.forecast_months_nanousd.len();
    let loss = new.ranked_cost_nanousd - current.ranked_cost_nanousd;
    if loss > 0 {
        return Some(format!("it is forecast to cost {} more over {months} months", money(loss)));
    }

    let in_scenario = verdict::losing_scenario(new, current).map(|index| {
        let loss = new.scenario_costs_nanousd[index] - current.scenario_costs_nanousd[index];
        let reason = &scenarios[index].reason;
        format!("{reason}: it would then cost {} more over {months} months", money(loss))
    });
    in_scenario.or_else(|| new.objection.clone())
}
