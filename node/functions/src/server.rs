//! Takes calls from the socket, and lets only so many run at once.

use std::os::unix::net::{UnixListener, UnixStream};
use std::time::Duration;
use std::{io, thread};

use parking_lot::{Condvar, Mutex};
use vaultaire_functions_client::call::{
    Call, Failure, read_frame, read_json, write_frame, write_json,
};

use crate::sandbox::Sandbox;

/// How many calls may wait for their turn, and how long.
const WAITING_MAX: usize = 32;
const WAIT_MAX: Duration = Duration::from_secs(5);

/// How long a caller may stall while it sends or receives.
const STALL_MAX: Duration = Duration::from_secs(30);

struct Slots {
    free: Mutex<usize>,
    freed: Condvar,
}

struct Slot<'slots>(&'slots Slots);

pub fn serve(listener: &UnixListener, sandbox: &Sandbox, at_once: usize) -> io::Result<()> {
    let (connections, turns) = (&Slots::new(at_once + WAITING_MAX), &Slots::new(at_once));
    thread::scope(|scope| {
        for stream in listener.incoming() {
            let (stream, Some(slot)) = (stream?, connections.take()) else { continue };
            scope.spawn(move || {
                // The caller learns of a broken connection by itself.
                let _ = answer(stream, sandbox, turns);
                drop(slot);
            });
        }
        Ok(())
    })
}

fn answer(mut stream: UnixStream, sandbox: &Sandbox, turns: &Slots) -> io::Result<()> {
    stream.set_read_timeout(Some(STALL_MAX))?;
    stream.set_write_timeout(Some(STALL_MAX))?;
    let call: Call = read_json(&mut stream)?;
    let (module, input) = (read_frame(&mut stream)?, read_frame(&mut stream)?);
    let outcome =
        turns.take().ok_or(Failure::Busy).and_then(|_turn| sandbox.run(&call, &module, input));
    write_json(&mut stream, &outcome.as_ref().map(|_| ()))?;
    outcome.map_or(Ok(()), |output| write_frame(&mut stream, &output))
}

impl Slots {
    fn new(count: usize) -> Self {
        Self { free: Mutex::new(count), freed: Condvar::new() }
    }

    /// None: none came free in time.
    fn take(&self) -> Option<Slot<'_>> {
        let mut free = self.free.lock();
        self.freed.wait_while_for(&mut free, |free| *free == 0, WAIT_MAX);
        *free = free.checked_sub(1)?;
        Some(Slot(self))
    }
}

impl Drop for Slot<'_> {
    fn drop(&mut self) {
        *self.0.free.lock() += 1;
        self.0.freed.notify_one();
    }
}
