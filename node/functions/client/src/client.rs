//! Calls a runner: one that somebody else has started, or a child of this process. Everything here blocks.

use std::io;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;

use crate::call::{Call, Failure, Reply};
use crate::child::{ChildRunner, PROGRAM};
use crate::connection::{self, ExchangeError};

#[derive(Debug, Default)]
pub struct Runner {
    /// None: a child is started for the first call, and replaced when it becomes unreachable.
    socket: Option<PathBuf>,
    child: Mutex<Option<ChildRunner>>,
}

impl Runner {
    pub fn new(socket: Option<PathBuf>) -> Self {
        Self { socket, ..Self::default() }
    }

    /// A runner keeps the modules that it was sent last.
    pub fn call(&self, call: &Call, module: Option<&[u8]>, input: &[u8]) -> Reply {
        let exchange =
            |socket: &Path| connection::exchange(socket, call, module.unwrap_or_default(), input);

        let reply = match &self.socket {
            Some(socket) => exchange(socket).map_err(|error| {
                let advice = "start vaultaire-functions.service, or correct functions.socket";
                format!("{}; {advice}", no_answer(socket, &error))
            }),
            None => self.call_child(exchange),
        };
        reply.unwrap_or_else(|why| Failure::Unavailable(why).into())
    }

    /// A function has no side effects, so a call can be repeated on the replacement of a runner.
    fn call_child(
        &self,
        exchange: impl Fn(&Path) -> Result<Reply, ExchangeError>,
    ) -> Result<Reply, String> {
        let socket = self.child_socket(None)?;
        match exchange(&socket) {
            Err(ExchangeError::Unreachable(_)) => {}
            answered => return answered.map_err(|error| no_answer(&socket, &error)),
        }

        let socket = self.child_socket(Some(&socket))?;
        exchange(&socket).map_err(|error| no_answer(&socket, &error))
    }

    /// Concurrent calls may report the same `unreachable` socket. Only the first replaces the child.
    fn child_socket(&self, unreachable: Option<&Path>) -> Result<PathBuf, String> {
        let not_started = |error: io::Error| format!("{PROGRAM} cannot be started: {error}");

        let mut child = self.child.lock();
        child.take_if(|child| child.has_ended() || Some(child.socket()) == unreachable);

        let running = match child.take() {
            Some(running) => running,
            None => ChildRunner::start().map_err(not_started)?,
        };
        Ok(child.insert(running).socket().to_owned())
    }
}

fn no_answer(socket: &Path, error: &ExchangeError) -> String {
    format!("{PROGRAM} does not answer at {}: {error}", socket.display())
}
