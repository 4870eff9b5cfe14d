//! `vaultaire-model` checks the protocol for writes, deletes, moves and garbage collection in every
//! possible order, within small bounds.
//!
//! **What is checked.** Different machines change bytes and metadata at different times. A gateway
//! uploads and then proposes, an entry may be committed late or twice, a worker deletes what it
//! read earlier, and any of them may crash in between. Ordinary tests cover some of these orders.
//! This model checker (stateright) starts with a new shard and takes every possible step, from each
//! resulting world again, until no new world appears. In each world it checks the invariants of
//! `.github/ARCHITECTURE.md`. Within the bounds of a size (`bounds.rs`) the result is complete. Bugs in
//! such protocols need few objects and many orders, so small bounds find them.
//!
//! **What is real.** The shard is `vaultaire_proto::state::apply_entry` over tables in memory, and
//! workers and properties read it through `vaultaire_proto::state::query` (`shard.rs`, `view.rs`).
//! So the checks cover the state machine itself.
//!
//! **What is modelled**, after `router` and `node`: clients and gateways (`gateway.rs`,
//! `commit.rs`), workers that add, move and drop copies (`mover.rs`), the collector and the sweeper
//! (`worker.rs`), the backends, and a network that delays, repeats or loses uploads and commands.
//! Raft is assumed to deliver one order of entries.
//!
//! **The steps** are in `action.rs`. A PUT begins, arrives and is committed, and its answer may be
//! lost. A gateway proposes the same command again. A client's retry is another request, except at
//! gateways of earlier releases, which send new bytes under the same request ID. Epochs are opened
//! and closed, also without the gateway's knowledge. Gateways crash. The leadership moves while a
//! worker is busy, which then continues although deposed. Time passes until commands expire and
//! answers are forgotten. Steps without an observable difference are merged, and each such place
//! says why.
//!
//! **What is assumed.** A request ID is repeated for less time than the shard remembers it.
//! Before the last sweep of an epoch, its uploads have all arrived or failed, and since the last
//! arrival more time has passed than a worker's command is valid. For each assumption, a mutant
//! shows what happens without it.
//!
//! **How the checker is tested.** For every size, the interesting situations must be reached
//! (`properties.rs`), and every mutant in `fault.rs` must be found by the right property.
//!
//! The small sizes and the mutants are unit tests (`tests.rs`). The full sizes take minutes and
//! gigabytes:
//!
//! ```text
//! tests/run --exec vaultaire-model check           all full sizes
//! tests/run --exec vaultaire-model check workers   one size
//! tests/run --exec vaultaire-model mutants --steps how each mutant is found
//! ```
//!
//! Not modelled: several versions of a key, multipart uploads, PUTs of several copies, lost
//! backends, the rejection of an attempt that arrives after its retry. The order of versions between
//! regions has a model of its own, in `regions.rs`.

mod action;
mod bounds;
mod check;
mod commit;
mod fault;
mod gateway;
mod log;
mod model;
mod mover;
mod properties;
mod regions;
mod shard;
mod tamper;
#[cfg(test)]
mod tests;
mod view;
mod worker;
mod world;

use std::io::Write;
use std::process::ExitCode;

use clap::{Parser, Subcommand};

use crate::bounds::{FULL, SMALL, named};
use crate::check::{SearchGoal, Searched, search, shortest};
use crate::fault::mutants;
use crate::model::Protocol;
use crate::regions::Regions;
use crate::regions::changes::{Changes, sizes as change_sizes};

#[derive(Debug, Parser)]
struct Cli {
    #[command(subcommand)]
    command: Command,
    /// The number of threads. With one, the steps that are found are as few as possible.
    #[arg(long, global = true, default_value_t = 1)]
    threads: usize,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Check every world of these sizes, or of all full sizes if none is named.
    Check { sizes: Vec<String> },
    /// Check that every mutant is found.
    Mutants {
        /// Print the steps that lead to each mutant's violation.
        #[arg(long)]
        steps: bool,
    },
    /// List the sizes.
    Sizes,
}

fn main() -> ExitCode {
    let cli = Cli::parse();
    let mut out = std::io::stdout().lock();
    let good = match cli.command {
        Command::Check { sizes } => check(&mut out, &sizes, cli.threads),
        Command::Mutants { steps } => find_mutants(&mut out, steps, cli.threads),
        Command::Sizes => list(&mut out),
    };
    // An error means that the reader of stdout has gone.
    if good.unwrap_or(false) { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn check(out: &mut impl Write, sizes: &[String], threads: usize) -> std::io::Result<bool> {
    let mut names: Vec<&str> = sizes.iter().map(String::as_str).collect();
    let is_known = |name: &str| {
        named(name).is_some()
            || regions::named(name).is_some()
            || change_sizes::named(name).is_some()
    };
    if let Some(name) = names.iter().find(|name| !is_known(name)) {
        writeln!(out, "there is no size {name}; `sizes` lists them")?;
        return Ok(false);
    }
    if names.is_empty() {
        names.extend(
            FULL.iter().map(|bounds| bounds.name).chain(regions::FULL.map(|size| size.name)),
        );
        names.extend(change_sizes::FULL.map(|size| size.name));
    }
    let mut good = true;
    for name in names {
        if let Some(bounds) = named(name) {
            writeln!(out, "{name}: {}", bounds.about)?;
            good &= exhaust(out, &Protocol::new(bounds, None), threads)?;
        } else if let Some(size) = regions::named(name) {
            writeln!(out, "{name}: {}", size.about)?;
            good &= exhaust(out, &Regions::new(size, None), threads)?;
        } else if let Some(size) = change_sizes::named(name) {
            writeln!(out, "{name}: {}", size.about)?;
            good &= exhaust(out, &Changes::new(size), threads)?;
        }
    }
    Ok(good)
}

fn exhaust(out: &mut impl Write, model: &impl Searched, threads: usize) -> std::io::Result<bool> {
    let outcome = search(model, SearchGoal::Exhausted, threads);
    write!(out, "{outcome}")?;
    for (name, path) in &outcome.broken {
        writeln!(out, "{name}:")?;
        path.iter().try_for_each(|action| writeln!(out, "    {action:?}"))?;
    }
    Ok(outcome.broken.is_empty() && outcome.missed.is_empty())
}

fn find_mutants(out: &mut impl Write, steps: bool, threads: usize) -> std::io::Result<bool> {
    let mut good = true;
    for mutant in mutants() {
        write!(out, "{:?}: ", mutant.fault)?;
        let protocol = Protocol::new(mutant.bounds, Some(mutant.fault));
        good &= find(out, &protocol, mutant.found_by, steps, threads)?;
    }
    for (planted, found_by) in regions::MUTANTS {
        write!(out, "{planted:?}: ")?;
        let model = Regions::new(regions::SMALL[0], Some(planted));
        good &= find(out, &model, &[found_by], steps, threads)?;
    }
    Ok(good)
}

fn find(
    out: &mut impl Write,
    model: &impl Searched,
    found_by: &[&'static str],
    steps: bool,
    threads: usize,
) -> std::io::Result<bool> {
    let outcome = search(model, SearchGoal::Broken(found_by), threads);
    write!(out, "{outcome}")?;
    for name in found_by {
        match outcome.broken.get(name) {
            None => writeln!(out, "  MISSED: {name}")?,
            Some(_) if steps => {
                writeln!(out, "  {name}:")?;
                let path = shortest(model, name).unwrap_or_default();
                path.iter().try_for_each(|action| writeln!(out, "    {action:?}"))?;
            }
            Some(_) => {}
        }
    }
    Ok(found_by.iter().all(|name| outcome.broken.contains_key(name)))
}

fn list(out: &mut impl Write) -> std::io::Result<bool> {
    for bounds in SMALL.iter().chain(&FULL) {
        writeln!(out, "{}: {}", bounds.name, bounds.about)?;
    }
    for size in regions::SMALL.iter().chain(&regions::FULL) {
        writeln!(out, "{}: {}", size.name, size.about)?;
    }
    for size in change_sizes::SMALL.iter().chain(&change_sizes::FULL) {
        writeln!(out, "{}: {}", size.name, size.about)?;
    }
    Ok(true)
}
