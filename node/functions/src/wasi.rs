//! WASI preview 1 from wasmtime's library, with arguments, variables, clocks, randomness and the standard
//! streams. Preview 1 reaches files and sockets only through descriptors that the host provides, and
//! a function gets none.

mod sleep;
mod streams;

use bytes::Bytes;
use vaultaire_functions_client::call::{Call, Failure};
use wasmtime::{Error, Linker, Module, Val};
use wasmtime_wasi::WasiCtxBuilder;
use wasmtime_wasi::p1::{self, WasiP1Ctx};
use wasmtime_wasi::p2::pipe::MemoryInputPipe;

use crate::environment::Environment;
use crate::memory::MemoryLimit;
use crate::wasi::streams::{Capture, Stderr, Stdout};

const WASI: &str = "wasi_snapshot_preview1";
const NOT_SUPPORTED: i32 = 52;

/// The state of one run.
pub struct Process {
    wasi: WasiP1Ctx,
    environment: Environment,
    stdout: Capture<Stdout>,
    stderr: Capture<Stderr>,
    pub limit: MemoryLimit,
}

impl Process {
    pub fn new(call: &Call, input: Bytes, environment: Environment) -> Self {
        let stdout = Capture::default();
        let stderr = Capture::default();

        let wasi = WasiCtxBuilder::new()
            .arg("function")
            .args(call.arguments.as_deref().unwrap_or_default())
            .envs(&call.variables)
            .stdin(MemoryInputPipe::new(input))
            .stdout(stdout.clone())
            .stderr(stderr.clone())
            .wall_clock(environment.clone())
            .monotonic_clock(environment.clone())
            .secure_random(environment.randomness())
            .build_p1();

        let limit = MemoryLimit::new(call.limits.memory_bytes);
        Self { wasi, environment, stdout, stderr, limit }
    }

    pub fn take_stdout(&self) -> Vec<u8> {
        self.stdout.take().into_bytes()
    }

    pub fn take_stderr(&self) -> Vec<u8> {
        self.stderr.take().into_bytes()
    }
}

pub fn linker(module: &Module) -> Result<Linker<Process>, Error> {
    let mut linker = Linker::new(module.engine());
    linker.allow_shadowing(true);

    // Some toolchains import extensions of other runtimes, which a program may never call.
    for import in module.imports().filter(|import| import.module() == WASI) {
        if let Some(signature) = import.ty().func() {
            linker.func_new(WASI, import.name(), signature.clone(), |_, _, results| {
                results.fill(Val::I32(NOT_SUPPORTED));
                Ok(())
            })?;
        }
    }

    p1::add_to_linker_sync(&mut linker, |process: &mut Process| &mut process.wasi)?;
    linker.func_wrap(WASI, "poll_oneoff", sleep::poll_oneoff)?;
    linker.func_wrap(WASI, "proc_exit", proc_exit)?;
    Ok(linker)
}

/// The library reports a code above 125, such as that of `exit(-1)`, as a crash.
fn proc_exit(code: u32) -> Result<(), Error> {
    Err(Failure::Exit { code, complaint: String::new() }.into())
}
