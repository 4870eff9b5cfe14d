//! Compiles WebAssembly modules, and runs each call in an instance of its own with limits on time and memory.

use std::thread;
use std::time::Duration;

use bytes::Bytes;
use quick_cache::sync::{Cache, GuardResult};
use rustix::time::{ClockId, clock_gettime};
use tokio::runtime::{self, Runtime};
use vaultaire_functions_client::call::{self, Call, Failure, Output, Reply};
use wasmtime::{Engine, Error, InstancePre, Module, Store, UpdateDeadline};

use crate::compiler::{self, first_line};
use crate::environment::Environment;
use crate::slots::{Slots, TOTAL_WAIT_MAX};
use crate::wasi::{self, Process};

const MODULES_MAX: usize = 128;
const COMPLAINT_CHARACTERS_MAX: usize = 500;

/// How often running code looks at its deadline.
const TICK_MS: u64 = 20;

/// A module with one empty function.
const TRIAL: &[u8] = b"\0asm\x01\0\0\0\x01\x04\x01\x60\0\0\x03\x02\x01\0\x0a\x04\x01\x02\0\x0b";

pub type Compile = Box<dyn Fn(&Engine, &[u8]) -> Result<Module, Failure> + Send + Sync>;

pub struct Sandbox {
    engine: Engine,
    programs: Cache<[u8; 32], InstancePre<Process>>,
    compile: Compile,
    /// Separate from `runs`, so that a compilation delays no function that is already compiled.
    compilations: Slots,
    runs: Slots,
    /// Without a runtime, the WASI library starts one with a thread for each core. No call waits in it.
    runtime: Runtime,
}

impl Sandbox {
    /// Fails where memory cannot be made executable.
    pub fn new(at_once: usize, compile: Compile) -> Result<Self, Error> {
        let engine = compiler::engine()?;
        Module::new(&engine, TRIAL)?;
        let ticked = engine.weak();
        thread::spawn(move || {
            while let Some(engine) = ticked.upgrade() {
                engine.increment_epoch();
                thread::sleep(Duration::from_millis(TICK_MS));
            }
        });
        Ok(Self {
            engine,
            programs: Cache::new(MODULES_MAX),
            compile,
            compilations: Slots::new(at_once.div_ceil(2)),
            runs: Slots::new(at_once),
            runtime: runtime::Builder::new_current_thread().build()?,
        })
    }

    pub fn run(&self, call: &Call, module: &[u8], input: Bytes) -> Reply {
        let program = match self.program(call, module) {
            Ok(program) => program,
            Err(failure) => return failure.into(),
        };
        if call.arguments.is_none() {
            return Reply { outcome: Ok(Output::default()), stderr: Vec::new() };
        }

        let Some(_slot) = self.runs.take(call.bucket) else { return Failure::Busy.into() };
        let live = Environment::live();
        let mut reply = self.execute(&program, call, input.clone(), live.clone());

        // Runtimes such as Go's always read the clock and randomness, mostly without any effect.
        if call.checks_repeatability
            && let Ok(output) = &mut reply.outcome
        {
            let is_same_when_fixed = || {
                let fixed = self.execute(&program, call, input, Environment::fixed());
                fixed.outcome.is_ok_and(|fixed| fixed.bytes == output.bytes)
            };
            output.is_repeatable = Some(!live.was_read() || is_same_when_fixed());
        }
        reply
    }

    fn execute(
        &self,
        program: &InstancePre<Process>,
        call: &Call,
        input: Bytes,
        environment: Environment,
    ) -> Reply {
        let mut store = Store::new(&self.engine, Process::new(call, input, environment));
        store.limiter(|process| &mut process.limit);

        // By default, a read into a buffer above 128 MiB fails, which a program may take for the end.
        store.set_hostcall_fuel(usize::try_from(call.limits.memory_bytes).unwrap_or(usize::MAX));

        let time_ms = call.limits.time_ms;
        let deadline = processor_time() + Duration::from_millis(time_ms);
        store.epoch_deadline_callback(move |_| match processor_time() < deadline {
            true => Ok(UpdateDeadline::Continue(1)),
            false => Err(Failure::Time(time_ms).into()),
        });

        let _runtime = self.runtime.enter();
        let ended = program.instantiate(&mut store).and_then(|instance| {
            instance.get_typed_func::<(), ()>(&mut store, "_start")?.call(&mut store, ())
        });

        let process = store.data();
        let stderr = process.take_stderr();
        let outcome = match ended.map_err(failure_of) {
            Ok(()) | Err(Failure::Exit { code: 0, .. }) => {
                Ok(Output { bytes: process.take_stdout(), is_repeatable: None })
            }
            Err(Failure::Exit { code, .. }) => {
                Err(Failure::Exit { code, complaint: complaint(&stderr) })
            }
            Err(failure) => Err(failure),
        };
        Reply { outcome, stderr }
    }

    fn program(&self, call: &Call, module: &[u8]) -> Result<InstancePre<Process>, Failure> {
        let vacancy = match self.programs.get_value_or_guard(&call.sha256, Some(TOTAL_WAIT_MAX)) {
            GuardResult::Value(program) => return Ok(program),
            GuardResult::Timeout => return Err(Failure::Busy),
            GuardResult::Guard(vacancy) => vacancy,
        };
        if call::sha256(module) != call.sha256 {
            return Err(Failure::UnknownModule);
        }
        if !module.starts_with(b"\0asm") {
            return Err(Failure::Invalid("it is not compiled to WebAssembly".to_owned()));
        }

        let _slot = self.compilations.take(call.bucket).ok_or(Failure::Busy)?;
        let module = (self.compile)(&self.engine, module)?;
        let program = link(&module).map_err(|error| Failure::Invalid(first_line(&error)))?;

        // A program that is not cached is compiled again by the next call.
        let _ = vacancy.insert(program.clone());
        Ok(program)
    }
}

fn link(module: &Module) -> Result<InstancePre<Process>, Error> {
    if let Some(name) =
        ["_start", "memory"].into_iter().find(|name| module.get_export(name).is_none())
    {
        return Err(Error::msg(format!("it does not export `{name}`")));
    }
    wasi::linker(module)?.instantiate_pre(module)
}

fn failure_of(error: Error) -> Failure {
    error.downcast().unwrap_or_else(|trap| Failure::Trap(first_line(&trap)))
}

fn complaint(stderr: &[u8]) -> String {
    let text = String::from_utf8_lossy(stderr);
    let line = text.trim().lines().next().unwrap_or_default();
    line.chars().take(COMPLAINT_CHARACTERS_MAX).collect()
}

/// The processor time of this thread. By wall time, a function could fail only because the node is busy.
fn processor_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default()
}
