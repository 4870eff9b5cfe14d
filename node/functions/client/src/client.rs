//! Calls the runner, the process that executes WebAssembly functions. It is either a separate service or a child of
//! this process. Everything here blocks.

use std::fmt::Debug;
use std::io;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;

use crate::call::{Call, Failure, Reply};
use crate::child::{ChildRunner, PROGRAM};
use crate::connection::{self, ExchangeError};

/// Receives the reason why a child runner was replaced.
pub trait Observer: Debug + Send + Sync {
    fn runner_replaced(&self, cause: &str);
}

#[derive(Debug, Default)]
pub struct Runner {
    /// None: a child is started for the first call, and replaced when it becomes unreachable.
    socket: Option<PathBuf>,
    child: Mutex<Option<ChildRunner>>,
    observer: Option<Box<dyn Observer>>,
}

impl Runner {
    pub fn new(socket: Option<PathBuf>, observer: impl Observer + 'static) -> Self {
        Self { socket, child: Mutex::default(), observer: Some(Box::new(observer)) }
    }

    /// `module` may be omitted, since a runner caches the modules that it was sent last.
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
        let error = match exchange(&socket) {
            Err(error @ ExchangeError::Unreachable(_)) => error,
            answered => return answered.map_err(|error| no_answer(&socket, &error)),
        };

        let socket = self.child_socket(Some((&socket, &error)))?;
        exchange(&socket).map_err(|error| no_answer(&socket, &error))
    }

    /// Concurrent calls may report the same `unreachable` socket. Only the first replaces the child.
    fn child_socket(
        &self,
        unreachable: Option<(&Path, &ExchangeError)>,
    ) -> Result<PathBuf, String> {
        let not_started = |error: io::Error| format!("{PROGRAM} cannot be started: {error}");

        let mut child = self.child.lock();
        let fault = child.as_mut().and_then(|child| {
            let own = unreachable.filter(|(socket, _)| *socket == child.socket());
            child.ending().or(own.map(|(socket, error)| no_answer(socket, error)))
        });
        if let Some(cause) = fault {
            *child = None;
            self.observer.iter().for_each(|observer| observer.runner_replaced(&cause));
        }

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
