//! `vaultaire simulate`: what an access log would have cost under each policy, and at best. It
//! needs no cluster, but can fetch the log of one.

mod input;
mod outputs;
mod progress;
mod table;

use std::fmt::Write as _;
use std::fs;
use std::io::{BufWriter, Write};
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::Duration;

use vaultaire_learner::bill::decisions::RecordingOptions;
use vaultaire_learner::bill::simulate::{self, Options, Outcome};
use vaultaire_learner::error::Error as LearnerError;
use vaultaire_learner::guard;
use vaultaire_learner::lifecycle::file::LifecycleFile;
use vaultaire_learner::lifecycle::provider::Provider;
use vaultaire_learner::logs::Log;
use vaultaire_learner::model::network::Ensemble;
use vaultaire_learner::model::weights;
use vaultaire_learner::policies::{self, learned};
use vaultaire_learner::progress::Progress;
use vaultaire_proto::money::NanoUsd;
use vaultaire_proto::prices::Book;

use crate::cli::client::Target;
use crate::cli::output::{Output, print_note};
use crate::cli::prices;
use crate::cli::simulate::input::LogInput;
use crate::cli::simulate::outputs::Outputs;
use crate::cli::simulate::progress::Bars;
use crate::error::Error;

const REDRAW_INTERVAL: Duration = Duration::from_millis(50);

/// What follows the options in the help, after the policies.
const RULES: &str = "\
Every saving is against `today`: what is paid if objects stay in the storage class that the inventory tells.

How a bill is made:
  Everything is summed exactly, and rounded once for each bucket, tier, kind and month. Free allowances are in no figure.
  A move is a copy that a worker makes at midnight (UTC), before what is read in that second. It pays what the tier that is left
  asks for reading the whole object, the rest of its minimum stay there, and the request.
  A read of an archived object restores all of it, to a copy that costs what the hot tier does until the midnight at least a day
  later. Leaving an archive needs such a copy too.
  Lifecycle rules and moves into Intelligent-Tiering are the provider's own, which reads nothing for them. Objects that nobody has
  deleted at the end of the log owe nothing.
  Intelligent-Tiering counts as idle from when an object comes in. A DELETE is free; what is read after one is there again.

What it needs:
  A few hundred bytes of memory for each object, however long the log is. What does not fit lies in files in TMPDIR: 64 bytes for
  each request, 30 more for each read and 100 for each decision of the guard, 36 for each line of --decisions.";

#[derive(Debug, clap::Args)]
#[command(after_help = help())]
pub struct Args {
    /// The log, or a folder of logs, plain or gzip: access logs of Amazon S3 (also CloudTrail or
    /// CloudWatch), Google Cloud Storage, Azure, MinIO or Ceph, or a table with the header
    /// timestamp,bucket,key,operation,size,bytes.
    #[arg(long, required_unless_present = "cluster")]
    log: Option<PathBuf>,
    /// The log of a running cluster, with an inventory of what it has.
    #[arg(long, conflicts_with_all = ["log", "inventory"])]
    cluster: bool,
    /// An S3 Inventory of the buckets (its manifest.json, a folder or a table): sizes, storage
    /// classes, and what nobody reads. It may be given more than once.
    #[arg(long, value_name = "PATH")]
    inventory: Vec<PathBuf>,
    /// A price book: a file, or the name of a built-in one [default: builtin, or the cluster's own].
    #[arg(long)]
    prices: Option<String>,
    /// Charge from this time on, in seconds since 1970; until then only habits are learnt.
    #[arg(long, value_name = "SECONDS")]
    charge_from: Option<u64>,
    /// Only these policies.
    #[arg(long, value_delimiter = ',')]
    policies: Vec<String>,
    /// Use tiers too whose objects have to be restored before they can be read.
    #[arg(long)]
    allow_archive: bool,
    /// The destination of reads, as the price book calls it. Without it, they leave for free.
    #[arg(long, value_name = "WHERE")]
    egress_to: Option<String>,
    /// The seed for everything random in learning.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Forecast with these weights, as --write-model wrote them, instead of training any.
    #[arg(long, value_name = "FILE")]
    model: Option<PathBuf>,
    /// Write the weights of the last network to this file.
    #[arg(long, value_name = "FILE")]
    write_model: Option<PathBuf>,
    /// Write a record of every planned decision, a line of JSON each, for `vaultaire explain`.
    #[arg(long, value_name = "FILE")]
    records: Option<PathBuf>,
    /// Write every decision of every policy to this file.
    #[arg(long, value_name = "FILE")]
    decisions: Option<PathBuf>,
    /// The lifecycle configuration that the bucket has now, as `aws s3api
    /// get-bucket-lifecycle-configuration` prints it: its rules are priced too.
    #[arg(long, value_name = "FILE")]
    lifecycle: Option<PathBuf>,
    /// Write the lifecycle rules that would have saved most, for Amazon S3, Azure or Google Cloud:
    /// as JSON for the provider's own command (FILE.json), or for Terraform (FILE.tf).
    #[arg(long, value_name = "FILE")]
    rules: Option<PathBuf>,
    /// Write what each folder costs today, and what such a rule saves there, as a CSV table.
    #[arg(long, value_name = "FILE")]
    folders: Option<PathBuf>,
    /// Write a page with plots to this file: HTML that needs nothing else.
    #[arg(long, value_name = "FILE")]
    report: Option<PathBuf>,
    #[command(flatten)]
    target: Target,
}

/// Every policy in a sentence, and how a bill is made.
fn help() -> String {
    let mut text = "Policies (--policies, with commas between):\n".to_owned();
    for name in policies::NAMES {
        let _ = writeln!(text, "  {name:<19}  {}", policies::in_words(name));
    }
    text + RULES
}

pub fn run(args: &Args, output: Output) -> Result<(), Error> {
    let learns = args.policies.is_empty()
        || args.policies.iter().any(|name| policies::needs_forecasts(name));
    if !learns && (args.records.is_some() || args.write_model.is_some() || args.model.is_some()) {
        let why = "--records, --model and --write-model are for a policy that learns: name it among --policies";
        return Err(Error::Usage(why.to_owned()));
    }
    let plans = args.policies.is_empty() || args.policies.iter().any(|name| name == learned::NAME);
    if !plans && args.records.is_some() {
        let why = "--records is of what the policy learned plans: name it among --policies";
        return Err(Error::Usage(why.to_owned()));
    }
    let input = match &args.log {
        Some(log) => LogInput::of_files(log, &args.inventory),
        None => LogInput::of_cluster(&args.target)?,
    };
    let book = match (&args.prices, input.cluster_book()) {
        (None, Some(own)) => own,
        (named, _) => prices::book(named.as_deref().unwrap_or("builtin"))?,
    };
    if let Some(warning) = prices::warning(&book) {
        print_note(&format!("warning: {warning}"));
    }
    let lifecycle = args.lifecycle.as_deref();
    let lifecycle = lifecycle.map(|path| read_lifecycle(path, &book)).transpose()?;
    let options = Options {
        charge_from_s: args.charge_from,
        policies: args.policies.clone(),
        allow_archive: args.allow_archive,
        present_rules: lifecycle.as_ref().map(|file| file.lifecycle.clone()),
        egress: egress(&book, args.egress_to.as_deref())?,
        seed: args.seed,
        model: args.model.as_deref().map(load_model).transpose()?,
        threads: thread::available_parallelism().unwrap_or(NonZeroUsize::MIN),
        events_max: guard::EVENTS_MAX,
    };
    let allowances = free_allowances(&book, args.egress_to.is_some());
    if !allowances.is_empty() {
        print_note(&format!(
            "note: free allowances of the account are in no figure, nor in the optimum: {}",
            allowances.join(", ")
        ));
    }
    let mut outputs = Outputs::new(args, &book)?;
    let records = outputs.draft.take().map(|file| Mutex::new(BufWriter::new(file)));
    let log = input.read(&book, output)?;
    if let (Some(_), [_, _, ..]) = (&lifecycle, &log.names.buckets[..]) {
        let why = "--lifecycle is the configuration of one bucket, and the log or the inventory has several: bring only what is of that bucket";
        return Err(Error::Usage(why.to_owned()));
    }
    let keep = RecordingOptions {
        decisions: outputs.has_decisions(),
        records: records.as_ref().map(|out| out as &Mutex<dyn Write + Send>),
    };
    let mut outcome = run_simulation(&log, &book, &options, keep, output)?;
    if let Some(records) = records {
        outputs.write_records(records.into_inner().unwrap_or_else(PoisonError::into_inner))?;
    }
    outputs.write(&log, &book, &mut outcome, lifecycle.as_ref())?;
    for warning in outcome.report.warnings() {
        print_note(&format!("warning: {warning}"));
    }
    output.print(&outcome.report, || table::text(&outcome.report))
}

/// The rules that the buckets have now.
fn read_lifecycle(path: &Path, book: &Book) -> Result<LifecycleFile, Error> {
    if Provider::of(book) != Some(Provider::Amazon) {
        let why =
            format!("--lifecycle has rules of Amazon S3, and {} no prices for them", book.name);
        return Err(Error::Usage(why));
    }
    let text = fs::read_to_string(path).map_err(|source| Error::file("read", path, source))?;
    let file = LifecycleFile::parse(&text, book).map_err(Error::Simulation)?;
    for why in &file.unpriced {
        print_note(&format!("warning: of the present rules, {why}: it is in no figure"));
    }
    Ok(file)
}

fn egress(book: &Book, to: Option<&str>) -> Result<Option<NanoUsd>, Error> {
    let Some(to) = to else { return Ok(None) };
    let found = book.egress.iter().find(|(name, _)| name == to);
    found.map(|(_, price)| Some(*price)).ok_or_else(|| {
        let known: Vec<&str> = book.egress.iter().map(|(name, _)| name.as_str()).collect();
        Error::Usage(format!("--egress-to {to}: {} knows {}", book.name, known.join(", ")))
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
) -> Result<Outcome, Error> {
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
    weights::read(path).map(Arc::new).map_err(Error::Simulation)
}

fn to_cli_error(error: LearnerError) -> Error {
    match error {
        LearnerError::NoSuchPolicy { .. } | LearnerError::ChargeFrom { .. } => {
            Error::Usage(error.to_string())
        }
        other => Error::Simulation(other),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_help_explains_every_policy() {
        let help = help();
        for name in policies::NAMES {
            let line = help.lines().find(|line| line.trim_start().starts_with(name));
            assert!(line.is_some_and(|line| line.ends_with('.')), "{name}");
        }
    }
}
