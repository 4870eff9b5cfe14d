//! `vaultaire simulate`: recommends how to lower a storage bill, and computes what an access log would have cost
//! under each tiering policy. It needs no cluster, but can fetch the log of one.

mod advice;
pub mod args;
mod input;
mod adopted;
mod hosting;
mod outputs;
mod progress;
mod table;
pub mod action;
pub mod generate_trace;

use std::io::{BufWriter, Write};
use std::num::NonZeroUsize;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use vaultaire_cluster::error::Error;
use vaultaire_learner::advice::Advice;
use vaultaire_learner::advice::census::Census;
use vaultaire_learner::bill::decisions::RecordingOptions;
use vaultaire_learner::error::Error as LearnerError;
use vaultaire_learner::guard;
use vaultaire_learner::hosting::option::TIERING;
use vaultaire_learner::hosting::rule_check::checked_advice;
use vaultaire_learner::hosting::{Hosting, Inputs};
use vaultaire_learner::lifecycle::file::LifecycleFile;
use vaultaire_learner::live::terms;
use vaultaire_learner::logs::read_options::ReadLimits;
use vaultaire_learner::logs::{Log, inventory};
use vaultaire_learner::model::network::Ensemble;
use vaultaire_learner::model::weights;
use vaultaire_learner::one_zone;
use vaultaire_learner::options::{Invocation, Options};
use vaultaire_learner::pricing::Mover;
use vaultaire_learner::progress::Progress;
use vaultaire_learner::report::Report;
use vaultaire_learner::simulator::findings::Findings;
use vaultaire_learner::simulator::simulate::{self, SimulationResult};
use vaultaire_proto::money::NanoUsd;
use vaultaire_proto::prices::Book;

use crate::arguments::{functions, price_book};
use crate::commands::simulate::args::Args;
use crate::commands::simulate::input::LogInput;
use crate::commands::simulate::outputs::Outputs;
use crate::commands::simulate::progress::Bars;
use crate::output::{Output, line, print_note};

const REDRAW_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Debug, clap::Args)]
#[command(subcommand_negates_reqs = true)]
pub struct CommandLine {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    args: Args,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    /// Generate a synthetic access log.
    GenerateTrace(generate_trace::Args),
}

pub fn run(line: &CommandLine, output: Output) -> Result<(), Error> {
    let args = &line.args;
    if let Some(Command::GenerateTrace(trace)) = &line.command {
        return generate_trace::run(trace, output);
    }

    args.check()?;
    let invocation = args.invocation();
    match &args.adopted {
        Some(name) => {
            let (args, _folder) = adopted::fetch(args, name)?;
            simulate(&args, invocation, output)
        }
        None => simulate(args, invocation, output),
    }
}

/// `invocation` is how the command was given, before any file was fetched for it.
fn simulate(args: &Args, invocation: Invocation, output: Output) -> Result<(), Error> {
    let input = match (&args.log, args.cluster) {
        (Some(log), _) => Some(LogInput::of_files(log, &args.inventory)),
        (None, true) => Some(LogInput::of_cluster(&args.target)?),
        (None, false) => None,
    };
    let book = book(args, input.as_ref())?;
    let options = options(args, invocation, &book)?;
    let mut outputs = Outputs::new(args, &book)?;

    let request = hosting::Request::new(args, &book)?;
    let assumptions = args.hosting.assumptions(args.egress_to.as_deref().zip(options.egress));
    // The servers of a running cluster are paid for in any case.
    let cluster_month_nanousd = if args.cluster { 0 } else { assumptions.cluster_month_nanousd() };

    // Tiering policies need the name of every object, while lifecycle rules do not.
    let limits = ReadLimits { spills_unlogged: !args.compares(), ..ReadLimits::default() };
    let log = input.map(|input| input.read(&book, limits, output)).transpose()?;
    let advice = match &log {
        Some(log) => checked_advice(log, &book, &options),
        None => census(args, &book, &options)
            .and_then(|census| Advice::of_inventory(census, &book, &options)),
    };
    let mut advice = advice.map_err(to_cli_error)?;
    advice.drop_unprofitable_actions(cluster_month_nanousd);
    outputs.write_advice(&advice)?;
    print_warnings(advice.warnings());

    let inputs = log.as_ref().zip(request.as_ref()).map(|(log, request)| Inputs {
        log,
        book: &book,
        options: &options,
        advice: &advice,
        report: None,
        providers: &request.providers,
        assumptions: &assumptions,
    });
    if output == Output::People {
        print_early_findings(args, inputs, &advice::text(&advice))?;
    }

    let report = log.as_ref().filter(|_| args.compares());
    let report =
        report.map(|log| compare(log, &book, &options, &mut outputs, output)).transpose()?;
    print_warnings(report.iter().flat_map(Report::warnings));

    let inputs = inputs.map(|inputs| Inputs { report: report.as_ref(), ..inputs });
    let hosting = inputs.map(Hosting::compare).transpose().map_err(to_cli_error)?;
    if let (Some(request), Some(inputs), Some(hosting)) = (&request, inputs, &hosting) {
        request.write_setup(args, inputs, hosting)?;
    }

    // The recommendations must not contradict the comparison.
    let better_option = hosting.as_ref().and_then(Hosting::option_with_own_rules);
    advice.better_option = better_option.map(str::to_owned);
    let advice_text = advice::text(&advice);

    let allows_tiering = hosting.as_ref().is_none_or(|hosting| hosting.recommended == TIERING);
    if let Some(report) = report.as_ref().filter(|_| allows_tiering) {
        advice.add_cluster(report);
        advice.drop_unprofitable_actions(cluster_month_nanousd);
    }

    let findings = Findings { advice: &advice, report: report.as_ref(), hosting: hosting.as_ref() };
    outputs.write_page(findings)?;
    match output {
        Output::People => print_findings(findings, &advice_text),
        Output::Programs => output.print(&findings, String::new),
    }
}

/// Shows what is known before the policies are compared, which takes a hundred times as long. If there is a verdict
/// to come, the advice waits for it.
fn print_early_findings(
    args: &Args,
    inputs: Option<Inputs<'_>>,
    advice_text: &str,
) -> Result<(), Error> {
    let Some(inputs) = inputs else { return line(advice_text) };
    if !args.compares() {
        return Ok(());
    }

    let selected = simulate::selected_policies(&args.policies).map_err(to_cli_error)?;
    if selected.contains(&guard::NAME) {
        let so_far = Hosting::compare(inputs).map_err(to_cli_error)?;
        print_note(&hosting::text::preliminary(&so_far));
    }
    Ok(())
}

fn print_findings(findings: Findings<'_>, advice_text: &str) -> Result<(), Error> {
    if let Some(comparison) = findings.hosting {
        line(&hosting::text::text(comparison))?;
        line(advice_text)?;
    }

    findings.report.map_or(Ok(()), |report| line(&table::text(findings.advice, report)))
}

/// The requested price book, or the cluster's own.
fn book(args: &Args, input: Option<&LogInput>) -> Result<Book, Error> {
    let book = match (&args.prices, input.and_then(LogInput::cluster_book)) {
        (None, Some(own)) => own,
        (named, _) => one_zone::added_to(price_book::book(named.as_deref().unwrap_or("builtin"))?),
    };
    print_warnings(price_book::warning(&book));
    let allowances = free_allowances(&book, args.egress_to.is_some());
    if !allowances.is_empty() {
        print_note(&format!(
            "note: the account's free allowances are excluded from all policies, including the optimum: {}",
            allowances.join(", ")
        ));
    }
    Ok(book)
}

fn options(args: &Args, invocation: Invocation, book: &Book) -> Result<Options, Error> {
    let present = args.lifecycle.as_deref().map(|path| LifecycleFile::read(path, book));
    // As in the cluster's ledger.
    let to_clients = terms::egress(book, terms::TO_CLIENTS).filter(|_| args.cluster);
    Ok(Options {
        charge_from_s: args.charge_from,
        policies: args.policies.clone(),
        own_rule: args.policy.as_deref().map(functions::local_rule).transpose()?,
        allow_archive: args.allow_archive,
        present_rules: present.transpose().map_err(to_cli_error)?.unwrap_or_default(),
        mover: if args.cluster { Mover::Worker } else { Mover::Provider },
        versions_days: args.keep_versions,
        keeps_transitions: args.keep_transitions,
        budget: args.risk,
        baseline: args.baseline.as_ref().map(|_| automatic_tier(book)).transpose()?,
        bills: args.bill.clone(),
        invocation,
        egress: egress(book, args.egress_to.as_deref())?.or(to_clients),
        seed: args.seed,
        model: args.model.as_deref().map(load_model).transpose()?,
        threads: thread::available_parallelism().unwrap_or(NonZeroUsize::MIN),
        events_max: guard::EVENTS_MAX,
    })
}

/// The tier that gets cheaper while an object is idle, such as S3 Intelligent-Tiering.
fn automatic_tier(book: &Book) -> Result<usize, Error> {
    let found = book.tiers.iter().position(|tier| tier.native.is_some() && tier.restore.is_none());

    found.ok_or_else(|| {
        Error::Usage(format!("--baseline: {} has no automatic tier; omit the option", book.name))
    })
}

fn census<'a>(
    args: &Args,
    book: &'a Book,
    options: &'a Options,
) -> Result<Census<'a>, LearnerError> {
    let today_s = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    let mut census = Census::new(book, &options.present_rules, today_s);
    args.inventory
        .iter()
        .try_for_each(|path| inventory::read(path, args.bucket.as_deref(), &mut census))?;
    Ok(census)
}

/// Prices the log under each policy, and writes what they decided.
fn compare(
    log: &Log,
    book: &Book,
    options: &Options,
    outputs: &mut Outputs,
    output: Output,
) -> Result<Report, Error> {
    let records = outputs.draft.take().map(|file| Mutex::new(BufWriter::new(file)));
    let keep = RecordingOptions {
        decisions: outputs.has_decisions(),
        records: records.as_ref().map(|out| out as &Mutex<dyn Write + Send>),
    };
    let mut outcome = run_simulation(log, book, options, keep, output)?;
    if let Some(records) = records {
        outputs.write_records(records.into_inner().unwrap_or_else(PoisonError::into_inner))?;
    }
    outputs.write_policies(log, book, &mut outcome)?;
    Ok(outcome.report)
}

fn print_warnings(warnings: impl IntoIterator<Item = String>) {
    warnings.into_iter().for_each(|warning| print_note(&format!("warning: {warning}")));
}

fn egress(book: &Book, to: Option<&str>) -> Result<Option<NanoUsd>, Error> {
    let Some(to) = to else { return Ok(None) };
    let found = book.egress.iter().find(|(name, _)| name == to);
    found.map(|(_, price)| Some(*price)).ok_or_else(|| {
        let known: Vec<&str> = book.egress.iter().map(|(name, _)| name.as_str()).collect();
        Error::Usage(format!(
            "--egress-to {to}: {} has only these destinations: {}",
            book.name,
            known.join(", ")
        ))
    })
}

/// The free allowances of an account for what is priced here.
fn free_allowances(book: &Book, egress_is_priced: bool) -> Vec<String> {
    let priced = book.free.iter().filter(|free| egress_is_priced || !free.is_egress());
    priced.map(ToString::to_string).collect()
}

fn run_simulation(
    log: &Log,
    book: &Book,
    options: &Options,
    keep: RecordingOptions<'_>,
    output: Output,
) -> Result<SimulationResult, Error> {
    let bars = Bars::new(output, log.accesses.len());
    let progress = Progress::default();
    let outcome = thread::scope(|scope| {
        let work = scope.spawn(|| simulate::run(log, book, options, keep, &progress));
        while !work.is_finished() {
            bars.show(&progress);
            thread::sleep(REDRAW_INTERVAL);
        }
        work.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    });
    bars.clear();
    outcome.map_err(to_cli_error)
}

fn load_model(path: &Path) -> Result<Arc<Ensemble>, Error> {
    weights::read(path).map(Arc::new).map_err(Error::simulation)
}

fn to_cli_error(error: LearnerError) -> Error {
    match error {
        LearnerError::NoSuchPolicy { .. }
        | LearnerError::NoSuchOption { .. }
        | LearnerError::UnsuitableOption { .. }
        | LearnerError::ChargeFrom { .. }
        | LearnerError::TwoAccounts { .. }
        | LearnerError::RulesOfOther { .. }
        | LearnerError::RulesOfOne { .. } => Error::Usage(error.to_string()),
        other => Error::simulation(other),
    }
}
