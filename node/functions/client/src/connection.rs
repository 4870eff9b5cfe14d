//! Sends one call over the socket of the runner, the process that executes WebAssembly functions. A call may be silent
//! for minutes, so a probe on a second connection distinguishes a busy runner from one that has stopped.

use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::{Duration, Instant};

use crate::call::{
    Call, Failure, Limits, Output, Reply, read_frame, read_json, write_frame, write_json,
};

/// How long a runner may take besides the time of the function: to compile it, and to find a free slot.
const PATIENCE: Duration = Duration::from_secs(200);

/// How long a connection may be silent before the runner is probed.
const SILENCE_MAX: Duration = Duration::from_secs(2);
const PROBE_TIMEOUT: Duration = Duration::from_secs(10);

const NO_ANSWER: [ErrorKind; 8] = [
    ErrorKind::NotFound,
    ErrorKind::PermissionDenied,
    ErrorKind::ConnectionRefused,
    ErrorKind::ConnectionReset,
    ErrorKind::BrokenPipe,
    ErrorKind::UnexpectedEof,
    ErrorKind::WouldBlock,
    ErrorKind::TimedOut,
];

#[derive(Debug, thiserror::Error)]
pub enum ExchangeError {
    /// The runner does not answer a probe either.
    #[error("{0}")]
    Unreachable(io::Error),
    /// Only this call failed.
    #[error("{0}")]
    Call(io::Error),
}

struct Connection<'socket> {
    stream: UnixStream,
    socket: &'socket Path,
    deadline: Instant,
    has_failed_probe: bool,
}

pub fn exchange(
    socket: &Path,
    call: &Call,
    module: &[u8],
    input: &[u8],
) -> Result<Reply, ExchangeError> {
    let stream = connect(socket, SILENCE_MAX).map_err(|error| classify(socket, error))?;
    let deadline = Instant::now() + PATIENCE + Duration::from_millis(call.limits.time_ms);
    let mut connection = Connection { stream, socket, deadline, has_failed_probe: false };

    converse(&mut connection, call, module, input).map_err(|error| {
        match connection.has_failed_probe {
            true => ExchangeError::Unreachable(error),
            false => classify(socket, error),
        }
    })
}

fn classify(socket: &Path, error: io::Error) -> ExchangeError {
    if answers_probe(socket) {
        ExchangeError::Call(error)
    } else {
        ExchangeError::Unreachable(error)
    }
}

/// A runner refuses a call of an unknown module at once. A shortage in this process, such as of file
/// descriptors, says nothing about the runner and counts as an answer.
fn answers_probe(socket: &Path) -> bool {
    let probe = Call::new([0; 32], None, Limits::DEFAULT);
    let probed = connect(socket, PROBE_TIMEOUT)
        .and_then(|mut stream| converse(&mut stream, &probe, &[], &[]));

    !probed.is_err_and(|error| NO_ANSWER.contains(&error.kind()))
}

fn connect(socket: &Path, timeout: Duration) -> io::Result<UnixStream> {
    let stream = UnixStream::connect(socket)?;
    stream.set_write_timeout(Some(timeout))?;
    stream.set_read_timeout(Some(timeout))?;
    Ok(stream)
}

fn converse(
    stream: &mut (impl Read + Write),
    call: &Call,
    module: &[u8],
    input: &[u8],
) -> io::Result<Reply> {
    write_json(stream, call)?;
    write_frame(stream, module)?;
    write_frame(stream, input)?;

    let outcome = match read_json(stream)? {
        Ok(is_repeatable) => Ok(Output { bytes: read_frame(stream)?, is_repeatable }),
        Err(failure) => Err(failure),
    };

    // A runner of an earlier release closes the connection here.
    let stderr = read_frame(stream).unwrap_or_else(|_| match &outcome {
        Err(Failure::Exit { complaint, .. }) => complaint.clone().into_bytes(),
        _ => Vec::new(),
    });
    Ok(Reply { outcome, stderr })
}

impl Connection<'_> {
    /// Repeats a read or write that timed out, while the runner answers probes.
    fn while_reachable(
        &mut self,
        mut transfer: impl FnMut(&mut UnixStream) -> io::Result<usize>,
    ) -> io::Result<usize> {
        while Instant::now() < self.deadline {
            match transfer(&mut self.stream) {
                Err(error)
                    if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {}
                transferred => return transferred,
            }

            self.has_failed_probe = !answers_probe(self.socket);
            if self.has_failed_probe {
                break;
            }
        }
        Err(ErrorKind::TimedOut.into())
    }
}

impl Read for Connection<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.while_reachable(|stream| stream.read(buffer))
    }
}

impl Write for Connection<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.while_reachable(|stream| stream.write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
