//! Accepts function calls from the node on the Unix socket, and runs each in the sandbox.

use std::os::unix::net::{UnixListener, UnixStream};
use std::time::Duration;
use std::{io, thread};

use vaultaire_functions_client::call::{
    Call, Reply, read_frame, read_json, write_frame, write_json,
};

use crate::sandbox::Sandbox;
use crate::slots::Slots;

/// How many calls may wait for their turn. A node's memory for functions admits at most 32.
const WAITING_MAX: usize = 128;

/// How long a caller may stall while it sends or receives.
const STALL_MAX: Duration = Duration::from_secs(30);

pub fn serve(listener: &UnixListener, sandbox: &Sandbox, at_once: usize) -> io::Result<()> {
    let connections = &Slots::new(at_once + WAITING_MAX);
    thread::scope(|scope| {
        for stream in listener.incoming() {
            let stream = stream?;

            // The bucket is not known yet.
            let Some(slot) = connections.take(0) else { continue };
            scope.spawn(move || {
                // The caller learns of a broken connection by itself.
                let _ = answer(stream, sandbox);
                drop(slot);
            });
        }
        Ok(())
    })
}

fn answer(mut stream: UnixStream, sandbox: &Sandbox) -> io::Result<()> {
    stream.set_read_timeout(Some(STALL_MAX))?;
    stream.set_write_timeout(Some(STALL_MAX))?;

    let call: Call = read_json(&mut stream)?;
    let module = read_frame(&mut stream)?;
    let input = read_frame(&mut stream)?;
    let Reply { outcome, stderr } = sandbox.run(&call, &module, input.into());

    write_json(&mut stream, &outcome.as_ref().map(|output| output.is_repeatable))?;
    if let Ok(output) = outcome {
        write_frame(&mut stream, &output.bytes)?;
    }
    write_frame(&mut stream, &stderr)
}
