//! A function's standard output and standard error, collected in memory up to their limits.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::io::AsyncWrite;
use vaultaire_functions_client::call::{DATA_BYTES_MAX, Failure};
use wasmtime_wasi::async_trait;
use wasmtime_wasi::cli::{IsTerminal, StdoutStream};
use wasmtime_wasi::p2::{OutputStream, Pollable, StreamError, StreamResult};

/// How much is kept of the start of standard error, and how much of its end.
const STDERR_PART_BYTES_MAX: usize = 512 << 10;

pub trait Sink: Default + Send + 'static {
    /// An error ends the function.
    fn append(&mut self, bytes: &[u8]) -> Result<(), Failure>;
}

#[derive(Default)]
pub struct Stdout(Vec<u8>);

#[derive(Default)]
pub struct Stderr {
    start: Vec<u8>,
    end: VecDeque<u8>,
    omitted_bytes: usize,
}

/// A sink that the host and the function share.
#[derive(Default)]
pub struct Capture<S>(Arc<Mutex<S>>);

impl Sink for Stdout {
    /// A write error would not do: a program that ignores it would succeed with truncated output.
    fn append(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        if self.0.len() + bytes.len() > DATA_BYTES_MAX {
            return Err(Failure::Output);
        }

        self.0.extend_from_slice(bytes);
        Ok(())
    }
}

impl Stdout {
    pub fn into_bytes(self) -> Vec<u8> {
        self.0
    }
}

impl Sink for Stderr {
    fn append(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        let room = STDERR_PART_BYTES_MAX - self.start.len();
        let (first, rest) = bytes.split_at(room.min(bytes.len()));
        self.start.extend_from_slice(first);
        self.end.extend(rest);

        let excess = self.end.len().saturating_sub(STDERR_PART_BYTES_MAX);
        self.end.drain(..excess);
        self.omitted_bytes += excess;
        Ok(())
    }
}

impl Stderr {
    pub fn into_bytes(self) -> Vec<u8> {
        let mut bytes = self.start;
        if self.omitted_bytes > 0 {
            bytes.extend(format!("\n[{} bytes omitted]\n", self.omitted_bytes).as_bytes());
        }

        bytes.extend(self.end);
        bytes
    }
}

impl<S: Sink> Capture<S> {
    pub fn take(&self) -> S {
        std::mem::take(&mut *self.0.lock())
    }
}

impl<S> Clone for Capture<S> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<S> IsTerminal for Capture<S> {
    fn is_terminal(&self) -> bool {
        false
    }
}

impl<S: Sink> StdoutStream for Capture<S> {
    fn p2_stream(&self) -> Box<dyn OutputStream> {
        Box::new(self.clone())
    }

    /// Only WASI 0.3 writes to this stream, and it is not linked.
    fn async_stream(&self) -> Box<dyn AsyncWrite + Send + Sync> {
        Box::new(tokio::io::sink())
    }
}

#[async_trait]
impl<S: Sink> Pollable for Capture<S> {
    async fn ready(&mut self) {}
}

impl<S: Sink> OutputStream for Capture<S> {
    fn write(&mut self, bytes: Bytes) -> StreamResult<()> {
        self.0.lock().append(&bytes).map_err(|failure| StreamError::Trap(failure.into()))
    }

    fn flush(&mut self) -> StreamResult<()> {
        Ok(())
    }

    fn check_write(&mut self) -> StreamResult<usize> {
        Ok(DATA_BYTES_MAX)
    }
}
