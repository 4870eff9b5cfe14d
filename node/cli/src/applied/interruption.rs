//! Prints a report when SIGINT or SIGTERM ends a command.

use std::sync::mpsc;
use std::{io, process, thread};

use tokio::signal::unix::{SignalKind, signal};

use crate::output;

/// Shells give this status, plus the number of the signal, to a process that a signal has ended.
const EXIT_BY_SIGNAL: i32 = 128;

/// The handlers have a thread of their own, because a command may block its only one.
pub fn watch(report: fn() -> Option<String>) -> io::Result<()> {
    let (installed, wait_for_handlers) = mpsc::channel::<()>();

    thread::Builder::new().spawn(move || -> io::Result<()> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
        let received = runtime.block_on(first_signal(installed))?;

        if let Some(report) = report() {
            output::print_note(&format!("interrupted\n{report}"));
        }
        process::exit(EXIT_BY_SIGNAL + received.as_raw_value())
    })?;

    // This returns when the sender is dropped, so the change is sent only after that.
    let _ = wait_for_handlers.recv();
    Ok(())
}

async fn first_signal(installed: mpsc::Sender<()>) -> io::Result<SignalKind> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    drop(installed);

    Ok(tokio::select! {
        _ = interrupt.recv() => SignalKind::interrupt(),
        _ = terminate.recv() => SignalKind::terminate(),
    })
}
