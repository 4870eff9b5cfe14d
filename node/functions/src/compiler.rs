//! Compiles each WebAssembly module in a child process. A compilation cannot be interrupted, so only the end of
//! a process can enforce its time limit.

use std::io::{self, Read, Write};
use std::path::PathBuf;
use std::process::{self, Command, Stdio};
use std::thread;
use std::time::Duration;

use vaultaire_functions_client::call::Failure;
use wasmtime::{Config, Engine, Error, Module};

/// Callers wait for 200 seconds, of which a compilation may spend 90 in the queue.
pub const TIME_MS_MAX: u64 = 100_000;

const EXIT_INVALID: i32 = 1;
const EXIT_TIMEOUT: i32 = 124;

/// Floating-point results are the same on all processors, so nodes agree on a function's output.
pub fn engine() -> Result<Engine, Error> {
    Engine::new(
        Config::new()
            .epoch_interruption(true)
            .cranelift_nan_canonicalization(true)
            .relaxed_simd_deterministic(true),
    )
}

pub fn compile(engine: &Engine, module: &[u8], time_ms: u64) -> Result<Module, Failure> {
    let failed = |why: String| Failure::Unavailable(format!("it cannot be compiled: {why}"));
    let ended = run_child(module, time_ms).map_err(|error| failed(error.to_string()))?;

    match ended.status.code() {
        #[allow(unsafe_code, reason = "this executable wrote the bytes, into a private pipe")]
        Some(0) => unsafe { Module::deserialize(engine, &ended.stdout) }
            .map_err(|error| failed(first_line(&error))),
        Some(EXIT_INVALID) => {
            Err(Failure::Invalid(String::from_utf8_lossy(&ended.stderr).trim().to_owned()))
        }
        Some(EXIT_TIMEOUT) => {
            Err(failed(format!("compilation takes more than {time_ms} ms; use a smaller module")))
        }
        _ => Err(failed(format!("the compiler ended with {}", ended.status))),
    }
}

fn run_child(module: &[u8], time_ms: u64) -> io::Result<process::Output> {
    // This path still names the running executable after an upgrade has replaced its file.
    let running = PathBuf::from("/proc/self/exe");
    let program = if running.exists() { running } else { std::env::current_exe()? };
    let mut child = Command::new(program)
        .args(["--compile", "--compile-time-ms", &time_ms.to_string()])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()?;

    if let Some(mut stdin) = child.stdin.take() {
        // This fails only if the child has ended, and its exit status says why.
        let _ = stdin.write_all(module);
    }
    child.wait_with_output()
}

/// Compiles standard input to standard output. The child enforces its own limit, which therefore
/// holds even if the runner is killed.
pub fn child_main(time_ms: u64) -> Result<(), Error> {
    thread::spawn(move || {
        thread::sleep(Duration::from_millis(time_ms));
        process::exit(EXIT_TIMEOUT);
    });

    let mut module = Vec::new();
    io::stdin().read_to_end(&mut module)?;
    io::stdout().write_all(&engine()?.precompile_module(&module)?)?;
    Ok(io::stdout().flush()?)
}

pub fn first_line(error: &Error) -> String {
    error.root_cause().to_string().lines().next().unwrap_or_default().to_owned()
}
