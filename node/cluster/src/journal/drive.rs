//! Runs the journal's writer: on its own thread, or, for simulations, in the caller or in an async task.

use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::task::AbortHandle;
use tokio::time::timeout;

use super::WriterMode;
use super::queue::{Shared, SharedState, Wake};
use super::writer::{CompletionRunner, Writer};
use crate::runtime::executor::Latency;

/// How long the journal must be idle before a mark is written, the record that proves the last batch was synced.
const IDLE_MARK_AFTER: Duration = Duration::from_millis(100);

pub enum Driver {
    Thread(JoinHandle<()>),
    Caller { drive: WriterMode, writer: Arc<Mutex<Writer>> },
    Task { writer: Arc<Mutex<Writer>>, work: Arc<Notify>, task: AbortHandle },
}

impl Driver {
    pub fn start(
        writer: Writer,
        shared: Arc<Shared>,
        drive: WriterMode,
        latency: Latency,
    ) -> io::Result<Driver> {
        match drive {
            WriterMode::Thread => {
                let builder = std::thread::Builder::new().name("journal".into());
                Ok(Driver::Thread(builder.spawn(move || run(writer, &shared))?))
            }
            WriterMode::Inline | WriterMode::Manual => {
                Ok(Driver::Caller { drive, writer: Arc::new(Mutex::new(writer)) })
            }
            WriterMode::Task => {
                let (writer, work) = (Arc::new(Mutex::new(writer)), Arc::new(Notify::new()));
                let task = tokio::spawn(run_task(writer.clone(), work.clone(), latency));
                Ok(Driver::Task { writer, work, task: task.abort_handle() })
            }
        }
    }

    /// Writes everything queued, unless a thread does that.
    pub fn turn(&self) {
        if let Driver::Caller { writer, .. } | Driver::Task { writer, .. } = self {
            turn(writer);
        }
    }

    /// Does what the thread does when it is idle.
    pub fn idle(&self) {
        if let Driver::Caller { writer, .. } = self {
            with(writer, |writer, finish| writer.idle(finish));
        }
    }

    /// Empties a full queue if there is no thread to do so.
    pub fn make_room(&self, shared: &Shared) {
        if !matches!(self, Driver::Thread(_)) && shared.is_full() {
            self.turn();
        }
    }

    /// Called after a change was queued, while the queue is still locked.
    pub fn wake(&self, shared: &Shared, state: &SharedState) {
        match self {
            Driver::Thread(_) => shared.wake_writer(state),
            Driver::Task { work, .. } => work.notify_one(),
            Driver::Caller { .. } => {}
        }
    }

    /// Called after a change was queued, when the queue is unlocked.
    pub fn submitted(&self) {
        if let Driver::Caller { drive: WriterMode::Inline, .. } = self {
            self.turn();
        }
    }

    /// Writes the rest and ends. `shared` must already be closing.
    pub fn close(self, shared: &Shared) {
        match self {
            Driver::Caller { writer, .. } => close(&writer),
            Driver::Task { writer, task, .. } => {
                task.abort();
                close(&writer);
            }
            // The last owner may be a completion on the journal's own thread, which ends by itself.
            Driver::Thread(thread) => {
                if !shared.is_writer_thread() && thread.join().is_err() {
                    tracing::error!("the journal's thread panicked");
                }
            }
        }
    }
}

fn run(mut writer: Writer, shared: &Shared) {
    shared.this_thread_writes();
    let finish: CompletionRunner<'_> = &mut |done, result| done(result);
    loop {
        let idle_after = writer.wants_mark().then_some(IDLE_MARK_AFTER);
        match shared.wait_for_work(idle_after) {
            Wake::Work(drained) => writer.turn(drained, finish),
            Wake::Idle => writer.idle(finish),
            Wake::Close(drained) => return writer.close(drained, finish),
        }
    }
}

async fn run_task(writer: Arc<Mutex<Writer>>, work: Arc<Notify>, latency: Latency) {
    loop {
        if !writer.lock().wants_mark() {
            work.notified().await;
        } else if timeout(IDLE_MARK_AFTER, work.notified()).await.is_err() {
            with(&writer, |writer, finish| writer.idle(finish));
            continue;
        }
        tokio::time::sleep(latency()).await;
        turn(&writer);
    }
}

fn turn(writer: &Mutex<Writer>) {
    with(writer, |writer, finish| {
        let drained = writer.drain();
        writer.turn(drained, finish);
    });
}

fn close(writer: &Mutex<Writer>) {
    with(writer, |writer, finish| {
        let drained = writer.drain();
        writer.close(drained, finish);
    });
}

/// Runs the writer on this stack. Completions run after its lock is released, so that they may call
/// the journal.
fn with(writer: &Mutex<Writer>, run: impl FnOnce(&mut Writer, CompletionRunner<'_>)) {
    let mut finished = Vec::new();
    run(&mut writer.lock(), &mut |done, result| finished.push((done, result)));
    for (done, result) in finished {
        done(result);
    }
}
