//! Enforces the memory limit of one run of a WebAssembly function.

use vaultaire_functions_client::call::Failure;
use wasmtime::{Error, ResourceLimiter};

/// Counts all memories and tables of an instance together.
pub struct MemoryLimit {
    bytes_max: u64,
    used_bytes: u64,
}

impl MemoryLimit {
    pub fn new(bytes_max: u64) -> Self {
        Self { bytes_max, used_bytes: 0 }
    }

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
