//! Compares hosting options for the workload in an access log, such as other providers, a cache or own disks, by total
//! cost, and recommends one. Amounts are monthly averages over the period of the log, in nano-dollars.
//!
//! ```text
//! assumptions  what a log cannot show        providers  the books to compare, and their conditions
//! workload     a log -> bytes and requests   cache      a log -> the bytes that a cache misses
//! option       one row of the comparison     estimator  quantities and prices -> the rows
//! verdict      the rows -> the one to use    setup      a row -> its configuration and commands
//! ```

pub mod assumptions;
pub mod providers;
pub mod option;
mod workload;
mod cache;
mod estimator;
mod verdict;
pub mod setup;

#[cfg(test)]
mod tests;

use serde::Serialize;
use vaultaire_proto::prices::Book;

use crate::advice::Advice;
use crate::error::Error;
use crate::hosting::assumptions::Assumptions;
use crate::hosting::estimator::Estimator;
use crate::hosting::option::HostingOption;
use crate::hosting::verdict::Judge;
use crate::hosting::workload::Workload;
use crate::logs::Log;
use crate::options::Options;
use crate::report::{Report, days_enough};
use crate::text::{days, share, size};

/// The shortest log that can justify a move or a cluster. A shorter one does not even show a weekly pattern.
const MOVE_DAYS_MIN: u64 = 7;

/// The result carries a note if the log covers less than this share of its days.
const PARTIAL_DAYS_SHARE: f64 = 0.95;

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
    /// Whether the recommended option needs a cluster.
    pub cluster_pays: bool,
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
        let has_classes = inputs.book.tiers.len() > 1;
        let is_short = has_classes && workload.days < days_needed;
        let staying_floor_nanousd = if is_short {
            Some(estimator.cheapest_class_month())
        } else {
            estimator.settled_month().filter(|_| has_classes)
        };
        let judge = Judge {
            assumptions: inputs.assumptions,
            advice: inputs.advice,
            staying_floor_nanousd,
            is_log_too_short: workload.days < MOVE_DAYS_MIN,
        };

        let mut options = estimator.provider_features();
        let cache = estimator.cache(judge.best_provider_feature(&options))?;
        options.extend(estimator.tiering());
        options.push(cache);
        options.extend(estimator.other_providers());
        options.push(estimator.own_disks());
        options.extend(estimator.own_disks_and_cloud());

        let current_month_nanousd = options[0].month_nanousd;
        for option in &mut options {
            option.compare_with(current_month_nanousd);
        }

        let mut notes = notes(inputs, &options);
        if is_short {
            notes.push(format!(
                "The log covers {}, and colder storage classes need {} to show their saving. A move \
                 is therefore recommended only if it also beats the cheapest class without fees.",
                days(workload.days),
                days(days_needed)
            ));
        }

        notes.extend(size_change(&workload));
        notes.extend(long_pause(&workload));

        let logged_days = workload.spans.request_days.min(workload.spans.storage_days);
        if logged_days < PARTIAL_DAYS_SHARE * workload.days as f64 {
            let partial = "The log begins or ends within a day. This table uses its own duration; \
                           the other amounts count whole days, and are therefore lower.";
            notes.push(partial.to_owned());
        }

        let recommended = judge.recommended(&options);
        Ok(Self {
            assumptions: inputs.assumptions.clone(),
            recommended: recommended.name.clone(),
            cluster_pays: recommended.needs_vaultaire,
            verdict: judge.explain(&options, recommended),
            notes,
            options,
        })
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

/// A warning for a log that may span just two runs of a monthly job, and cannot show whether they recur.
fn long_pause(workload: &Workload<'_>) -> Option<String> {
    let spans = workload.spans;
    let is_long = spans.pause_days >= 2.0 && spans.pause_days * 4.0 > spans.request_days;

    is_long.then(|| {
        let excess_percent = spans.pause_days / spans.request_days * 100.0;
        format!(
            "The log has no reads for {:.0} of its {}. If the reads recur at that interval, requests \
             and egress may be overstated by up to {excess_percent:.0} %: use a longer log before you choose.",
            spans.pause_days,
            days(workload.days)
        )
    })
}

/// A warning if the averages of the log are far from the present.
fn size_change(workload: &Workload<'_>) -> Option<String> {
    let average = workload.all.stored_bytes(workload.spans) as i128;
    let last = workload.remaining.bytes.cast_signed();

    (average.max(last) / 3 > average.min(last) / 2).then(|| {
        format!(
            "The log stores {} on average, and {} at its end. Monthly costs follow the average, and \
             exit fees the end: use --charge-from to price only recent months.",
            size(average),
            size(last)
        )
    })
}

fn notes(inputs: Inputs<'_>, options: &[HostingOption]) -> Vec<String> {
    let Inputs { log, advice, assumptions, .. } = inputs;
    let mut notes = Vec::new();

    if assumptions.outside_percent == 0 {
        let sent_bytes = log.requests.sent_bytes.cast_signed();
        let public_bytes = sent_bytes - log.requests.sent_inside_bytes.cast_signed();
        let evidence = if public_bytes > 0 {
            format!(" {} of the bytes went to public addresses.", share(public_bytes, sent_bytes))
        } else {
            String::new()
        };
        notes.push(format!(
            "All clients are assumed to be inside the provider's network.{evidence} If some are \
             outside, set --outside-percent: egress often decides the result."
        ));
    }

    if log.stats.inventory.rows == 0 {
        notes.push(
            "Objects that the log never mentions are missing from every amount. Add them with \
             --inventory."
                .to_owned(),
        );
    }

    let has_tiering = options.iter().any(|option| option.name == option::TIERING);
    if !has_tiering && advice.rules_provider.is_some() {
        notes.push(format!("{} is compared only if --policies includes guarded.", option::TIERING));
    }

    if assumptions.outside_percent > 0 {
        let bypassed =
            "The cache saves nothing on objects that are encrypted with KMS or a customer's key.";
        notes.push(bypassed.to_owned());
    }

    notes.extend(options.iter().filter_map(|option| {
        let why = option.objection.as_ref()?;
        Some(format!("{} is never recommended, because {why}.", option.name))
    }));

    notes.push(
        "Not included: labor, volume discounts, compression, packing, storage at both places during \
         a move, and free allowances other than egress in proportion to stored data."
            .to_owned(),
    );
    notes
}
