//! The async runtimes of commands and of nodes.

use std::time::Duration;

use futures::future::LocalBoxFuture;
use vaultaire_cluster::error::Error;
use vaultaire_server::observe::telemetry::{self, Style};
use vaultaire_storage::backends::disk;

use crate::applied;

/// How long a finished command waits for blocking tasks.
const ENDS_WITHIN: Duration = Duration::from_secs(2);

/// Threads for calls that wait for a disk, started on demand. Each disk that hangs occupies some of them, and the
/// other disks must still find one.
const BLOCKING_THREADS_MAX: usize = 512 + 8 * disk::THREADS_MAX;

/// Runs a node: with logs, and on every core.
pub fn run_node<F: Future<Output = Result<(), Error>>>(
    task: impl FnOnce() -> F,
) -> Result<(), Error> {
    telemetry::start(Style::for_stderr());
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    builder.max_blocking_threads(BLOCKING_THREADS_MAX);
    let ended = block_on(builder, Box::pin(task()));

    // The changes that a node made at start-up do not belong in the report of why it stopped.
    applied::clear();
    ended
}

/// Runs a command that asks a node and ends, on one thread.
pub fn run_command(task: impl Future<Output = Result<(), Error>>) -> Result<(), Error> {
    applied::report_on_interruption();
    block_on(tokio::runtime::Builder::new_current_thread(), Box::pin(task))
}

/// The task is boxed, so that the runtime is compiled once and not for each command.
fn block_on(
    mut builder: tokio::runtime::Builder,
    task: LocalBoxFuture<'_, Result<(), Error>>,
) -> Result<(), Error> {
    let runtime =
        builder.enable_all().build().map_err(|error| Error::engine("the async runtime", error))?;
    let ended = runtime.block_on(task);
    // Blocking tasks may still run, but nobody needs their results.
    runtime.shutdown_timeout(ENDS_WITHIN);
    ended
}
