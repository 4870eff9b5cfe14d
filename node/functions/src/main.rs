//! `vaultaire-functions`, the *runner*: executes the WebAssembly functions of a node. `server` accepts the calls,
//! `sandbox` compiles and limits them, and `wasi` is the only interface that they can reach. The runner keeps no state
//! that a restart could lose.

mod server;
mod sandbox;
mod compiler;
mod wasi;
mod environment;
mod memory;
mod slots;

#[cfg(test)]
mod tests;

use std::io::{self, Write};
use std::num::NonZeroUsize;
use std::os::unix::fs::FileTypeExt;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;
use std::{fs, thread};

use clap::Parser;
use vaultaire_functions_client::call::READY;

use crate::sandbox::{Compile, Sandbox};

/// Ordinary requests have priority. At this niceness, functions get a quarter of a busy core.
const NICENESS: i32 = 5;

const SOCKET_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Run the WebAssembly functions of a Vaultaire node.
#[derive(Debug, Parser)]
#[command(version)]
struct Args {
    /// Where to listen. The node's configuration names it as `functions.socket`.
    #[arg(long, required_unless_present = "compile")]
    socket: Option<PathBuf>,
    /// How many functions run at once [default: half the cores].
    #[arg(long)]
    at_once: Option<NonZeroUsize>,
    /// How long the compilation of a module may take.
    #[arg(long, default_value_t = compiler::TIME_MS_MAX, value_parser = clap::value_parser!(u64).range(1..=compiler::TIME_MS_MAX))]
    compile_time_ms: u64,
    /// Compile standard input to standard output.
    #[arg(long, hide = true)]
    compile: bool,
    /// End with standard input, and remove the socket's folder.
    #[arg(long, hide = true)]
    child: bool,
}

fn main() -> ExitCode {
    let Err(why) = run(Args::parse()) else { return ExitCode::SUCCESS };
    // A parent reads only the first line.
    let _ = writeln!(io::stderr(), "{why}");
    ExitCode::FAILURE
}

fn run(Args { socket, at_once, compile_time_ms, compile, child }: Args) -> Result<(), String> {
    let Some(socket) = socket.filter(|_| !compile) else {
        return compiler::child_main(compile_time_ms).map_err(|error| compiler::first_line(&error));
    };

    // A systemd unit may forbid this call, and then has its own setting.
    let _ = rustix::process::nice(NICENESS);
    let half = thread::available_parallelism().map_or(1, |cores| cores.get().div_ceil(2));
    let at_once = at_once.map_or(half, NonZeroUsize::get);
    let compile: Compile =
        Box::new(move |engine, module| compiler::compile(engine, module, compile_time_ms));
    let sandbox = Sandbox::new(at_once, compile).map_err(|error| {
        format!("no code can be run here ({error:#}); under MemoryDenyWriteExecute, start vaultaire-functions.service and set functions.socket")
    })?;
    let listener = listen(&socket)
        .map_err(|error| format!("cannot listen at {}: {error}", socket.display()))?;
    // The line is written at once, since a parent closes the pipe after it.
    let _ = io::stderr().write_all(format!("{READY} at {}\n", socket.display()).as_bytes());
    if child {
        thread::spawn(move || end_with_parent(&socket));
    } else {
        thread::spawn(move || end_without_socket(&socket));
    }
    server::serve(&listener, &sandbox, at_once)
        .map_err(|error| format!("cannot take calls: {error}"))
}

/// Replaces the socket of a runner that has died, but no other file.
fn listen(socket: &Path) -> io::Result<UnixListener> {
    if fs::metadata(socket).is_ok_and(|found| found.file_type().is_socket())
        && UnixStream::connect(socket).is_err()
    {
        fs::remove_file(socket)?;
    }
    UnixListener::bind(socket)
}

/// A parent that was killed can neither stop this process nor tidy up.
fn end_with_parent(socket: &Path) {
    let _ = io::copy(&mut io::stdin(), &mut io::sink());
    let _ = (fs::remove_file(socket), socket.parent().map(fs::remove_dir));
    std::process::exit(0);
}

/// No node can reach a runner whose socket was deleted. Its service manager starts another.
fn end_without_socket(socket: &Path) {
    // An error is not absence.
    while socket.try_exists().unwrap_or(true) {
        thread::sleep(SOCKET_CHECK_INTERVAL);
    }

    let _ = writeln!(io::stderr(), "the socket {} was deleted", socket.display());
    std::process::exit(1);
}
