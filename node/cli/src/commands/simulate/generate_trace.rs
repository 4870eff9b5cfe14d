//! `vaultaire simulate generate-trace`: generates an access log, to try policies without a real one.

use std::io::{BufWriter, Write};
use std::path::PathBuf;

use indicatif::ProgressBar;
use vaultaire_cluster::error::Error;
use vaultaire_learner::error::Error as LearnerError;
use vaultaire_learner::traces::classes::{CLASSES, Class};
use vaultaire_learner::traces::events::Progress;
use vaultaire_learner::traces::options::{HoldOut, Options, Scenario};
use vaultaire_learner::traces::{self, Summary};
use vaultaire_proto::prices::calendar::{DAY_S, Date};

use crate::output::{Output, bytes, table};
use crate::output_files::OutputFile;

const MAKING: &str = "generating {wide_bar} {pos}/{len} prefixes";
const WRITING: &str = "writing {wide_bar} {pos}/{len} lines, {eta} left";

/// Generate a synthetic access log. The same options always produce the same output.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The workload classes: media, backup, logs, lake, ml-datasets, web, documents, iot.
    #[arg(long, value_delimiter = ',', default_values = CLASSES)]
    class: Vec<String>,
    /// The approximate number of objects.
    #[arg(long, default_value_t = 100_000)]
    objects: u64,
    /// The number of days.
    #[arg(long, default_value_t = 400)]
    days: u32,
    /// The first day.
    #[arg(long, default_value = "2025-01-01", value_name = "DATE")]
    start: String,
    /// The random seed.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// The scenario: plain, regime-change, crawler, cold-turns-hot, adversarial or shuffled.
    #[arg(long, default_value = "plain")]
    scenario: String,
    /// Include or exclude the holdout set, which policies were never tuned on: one class, and a
    /// fifth of the prefixes of every other class.
    #[arg(long, value_enum, default_value_t)]
    hold_out: HeldOutPart,
    /// The output file, or `-` for stdout.
    #[arg(long, value_name = "FILE")]
    output: PathBuf,
}

#[derive(Clone, Copy, Debug, Default, clap::ValueEnum)]
enum HeldOutPart {
    /// The whole log.
    #[default]
    All,
    /// Only the training set.
    Exclude,
    /// Only the holdout set.
    Only,
}

pub fn run(args: &Args, output: Output) -> Result<(), Error> {
    let options = options(args)?;
    if args.output.as_os_str() == "-" {
        // Standard output is for the log alone.
        return generate(&options, std::io::stdout().lock(), output).map(drop);
    }
    let file = OutputFile::new(&args.output)?;
    let summary = file.write(|out| generate(&options, out, output))?;
    output.print(&summary, || text(&summary))
}

fn options(args: &Args) -> Result<Options, Error> {
    let refused = |error: LearnerError| Error::Usage(error.to_string());
    let start = Date::parse(&args.start).ok_or_else(|| {
        Error::Usage(format!("--start {}: expected a date such as 2025-01-01", args.start))
    })?;
    let classes: Result<Vec<Class>, _> = args.class.iter().map(|name| Class::named(name)).collect();
    Ok(Options {
        classes: classes.map_err(refused)?,
        objects: args.objects,
        days: args.days,
        start_s: start.day_number() * DAY_S,
        seed: args.seed,
        scenario: Scenario::named(&args.scenario).map_err(refused)?,
        hold_out: match args.hold_out {
            HeldOutPart::All => HoldOut::All,
            HeldOutPart::Exclude => HoldOut::Exclude,
            HeldOutPart::Only => HoldOut::Only,
        },
    })
}

fn generate(options: &Options, file: impl Write, output: Output) -> Result<Summary, Error> {
    let mut current: Option<(&str, ProgressBar)> = None;
    let summary = traces::generate(options, BufWriter::new(file), |progress| {
        let (template, done, of) = match progress {
            Progress::Prefixes { done, of } => (MAKING, done, of),
            Progress::Lines { done, of } => (WRITING, done, of),
        };
        let is_new = current.as_ref().is_none_or(|(current, _)| *current != template);
        if is_new && let Some((_, former)) = current.replace((template, output.bar(template, of))) {
            former.finish_and_clear();
        }
        if let Some((_, bar)) = &current {
            bar.set_position(done);
        }
    });
    if let Some((_, bar)) = current {
        bar.finish_and_clear();
    }
    summary.map_err(|error| match error {
        LearnerError::Unwritten { .. } => Error::simulation(error),
        refused => Error::Usage(refused.to_string()),
    })
}

fn text(summary: &Summary) -> String {
    let rows = summary.classes.iter().map(|(class, of)| {
        let counts = [of.objects, of.puts, of.gets, of.deletes].map(|count| count.to_string());
        [(*class).to_owned()].into_iter().chain(counts).chain([bytes(of.bytes)]).collect()
    });
    format!(
        "{} objects, {} requests\n{}",
        summary.objects,
        summary.events,
        table(&["CLASS", "OBJECTS", "PUT", "GET", "DELETE", "SIZE"], rows)
    )
}
