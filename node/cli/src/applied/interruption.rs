//! Prints a report when SIGINT or SIGTERM ends a command.

use std::{io, mem, ptr, thread};

use libc::{SIGINT, SIGTERM, c_int};
use signal_hook::iterator::Signals;
use signal_hook::low_level::emulate_default_handler;

use crate::output;

/// Waits on a thread of its own, because a command may block its only one.
pub fn watch(report: fn() -> Option<String>) -> io::Result<()> {
    let mut signals = Signals::new::<_, c_int>([])?;
    let handle = signals.handle();

    thread::Builder::new().spawn(move || {
        let Some(signal) = signals.forever().next() else { return };
        if let Some(report) = report() {
            output::print_note(&format!("interrupted\n{report}"));
        }

        // After an ordinary exit, even with status 130, a shell would run the rest of its script.
        let _ = emulate_default_handler(signal);
    })?;

    // Only now, since a handler without the thread would make the command ignore the signal.
    let mut handled = [SIGINT, SIGTERM].into_iter().filter(|signal| !is_ignored(*signal));
    handled.try_for_each(|signal| handle.add_signal(signal))
}

/// A script starts its background commands with SIGINT ignored, so that Ctrl-C spares them.
#[allow(unsafe_code, reason = "the call only fills a plain struct, for which zeros are valid")]
fn is_ignored(signal: c_int) -> bool {
    let mut action: libc::sigaction = unsafe { mem::zeroed() };
    let is_read = unsafe { libc::sigaction(signal, ptr::null(), &raw mut action) } == 0;
    is_read && action.sa_sigaction == libc::SIG_IGN
}
