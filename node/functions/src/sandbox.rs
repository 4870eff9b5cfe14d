//! Compiles modules, and runs each call in an instance of its own with limits on time and memory.

use std::thread;
use std::time::Duration;

use quick_cache::sync::Cache;
use rustix::time::{ClockId, clock_gettime};
use vaultaire_functions_client::call::{self, Call, Failure, Limits};
use wasmtime::{
    Config, Engine, Error, InstancePre, Module, ResourceLimiter, Store, UpdateDeadline,
};

use crate::wasi::{self, Process};

const MODULES_MAX: usize = 128;

/// How often running code looks at its deadline.
const TICK_MS: u64 = 20;

/// A module with one empty function.
const TRIAL: &[u8] = b"\0asm\x01\0\0\0\x01\x04\x01\x60\0\0\x03\x02\x01\0\x0a\x04\x01\x02\0\x0b";

pub struct Sandbox {
    engine: Engine,
    programs: Cache<[u8; 32], InstancePre<Process>>,
}

/// Counts all memories and tables of an instance together.
pub struct MemoryLimit {
    bytes_max: u64,
    used_bytes: u64,
}

impl Sandbox {
    /// Fails where memory cannot be made executable.
    pub fn new() -> Result<Self, Error> {
        let engine = Engine::new(Config::new().epoch_interruption(true))?;
        Module::new(&engine, TRIAL)?;
        let ticked = engine.weak();
        thread::spawn(move || {
            while let Some(engine) = ticked.upgrade() {
                engine.increment_epoch();
                thread::sleep(Duration::from_millis(TICK_MS));
            }
        });
        Ok(Self { engine, programs: Cache::new(MODULES_MAX) })
    }

    pub fn run(&self, call: &Call, module: &[u8], input: Vec<u8>) -> Result<Vec<u8>, Failure> {
        let program = self.programs.get_or_insert_with(&call.sha256, || {
            match call::sha256(module) == call.sha256 {
                true => self.compile(module).map_err(|error| Failure::Invalid(first_line(&error))),
                false => Err(Failure::UnknownModule),
            }
        })?;
        let Some(arguments) = &call.arguments else { return Ok(Vec::new()) };
        let Limits { memory_bytes, time_ms } = call.limits;
        let limit = MemoryLimit { bytes_max: memory_bytes, used_bytes: 0 };
        let mut store = Store::new(&self.engine, Process::new(arguments, input, limit));
        store.limiter(|process| &mut process.limit);
        let deadline = processor_time() + Duration::from_millis(time_ms);
        store.epoch_deadline_callback(move |_| match processor_time() < deadline {
            true => Ok(UpdateDeadline::Continue(1)),
            false => Err(Failure::Time(time_ms).into()),
        });
        let ended = program.instantiate(&mut store).and_then(|instance| {
            instance.get_typed_func::<(), ()>(&mut store, "_start")?.call(&mut store, ())
        });
        match ended.map_err(|error| {
            error.downcast().unwrap_or_else(|trap| Failure::Trap(first_line(&trap)))
        }) {
            Ok(()) | Err(Failure::Exit { code: 0, .. }) => Ok(store.into_data().output),
            Err(failure) => Err(failure),
        }
    }

    fn compile(&self, module: &[u8]) -> Result<InstancePre<Process>, Error> {
        if !module.starts_with(b"\0asm") {
            return Err(Error::msg("it is not compiled to WebAssembly"));
        }
        let module = Module::new(&self.engine, module)?;
        if let Some(name) =
            ["_start", "memory"].into_iter().find(|name| module.get_export(name).is_none())
        {
            return Err(Error::msg(format!("it does not export `{name}`")));
        }
        wasi::linker(&module)?.instantiate_pre(&module)
    }
}

/// Of this thread. By the clock, a function would fail only because the node is busy.
fn processor_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default()
}

fn first_line(error: &Error) -> String {
    error.root_cause().to_string().lines().next().unwrap_or_default().to_owned()
}

impl MemoryLimit {
    fn grow(&mut self, bytes: usize) -> Result<bool, Error> {
        self.used_bytes = self.used_bytes.saturating_add(bytes as u64);
        if self.used_bytes > self.bytes_max {
            Err(Failure::Memory(self.bytes_max).into())
        } else {
            Ok(true)
        }
    }
}

impl ResourceLimiter for MemoryLimit {
    fn memory_growing(
        &mut self,
        current: usize,
        desired: usize,
        _maximum: Option<usize>,
    ) -> Result<bool, Error> {
        self.grow(desired.saturating_sub(current))
    }

    fn table_growing(
        &mut self,
        current: usize,
        desired: usize,
        _maximum: Option<usize>,
    ) -> Result<bool, Error> {
        self.grow(desired.saturating_sub(current).saturating_mul(size_of::<usize>()))
    }
}
