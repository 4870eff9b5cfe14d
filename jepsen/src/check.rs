//! `check`: judges a recorded history again, without a server.

use std::path::{Path, PathBuf};
use std::time::Instant;

use crate::checker::judge::{Judge, Judgement};
use crate::checker::linearizable::CONFIGURATIONS_MAX;
use crate::error::Error;
use crate::history;
use crate::html;

#[derive(Clone, Debug, clap::Args)]
pub struct Args {
    /// The history: its file, or the directory of the run.
    pub history: PathBuf,
    /// How many configurations the search may visit for one key before the key counts as undecided.
    #[arg(long, default_value_t = CONFIGURATIONS_MAX)]
    configurations: usize,
    /// Write a page with a timeline to this file.
    #[arg(long)]
    report: Option<PathBuf>,
}

pub fn run(args: &Args) -> Result<Judgement, Error> {
    let judgement = judge(&args.history, args.configurations)?;
    if let Some(to) = &args.report {
        html::write(&args.history, &judgement, to)?;
    }
    Ok(judgement)
}

pub fn judge(path: &Path, configurations_max: usize) -> Result<Judgement, Error> {
    let began = Instant::now();
    let mut judge = Judge::default();
    history::read(path, |line| judge.line(line))?;
    let read = began.elapsed();
    let judgement = judge.finish(configurations_max);
    eprintln!("read in {read:?}, judged in {:?}", began.elapsed().saturating_sub(read));
    Ok(judgement)
}
