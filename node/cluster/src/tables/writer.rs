//! Applies log entries and writes the metadata rows for all Raft groups. It is a thread, since the storage engine
//! may block a writer and a slow disk must never delay heartbeats; in simulations it is a task. All queued work
//! is written as one batch, and answered only after that.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::thread::{self, JoinHandle};

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use vaultaire_proto::GroupId;
use vaultaire_proto::planted::{self, PlantedFault};
use vaultaire_proto::steps::{self, CrashPoint};

use super::engine::{Change, Engine};
use super::meta::META_KEY;
use super::overlay::Overlay;
use super::recent::CachedReader;
use super::stop_process;
use super::table::{Job, Table, WorkResult, WriterMessage};
use crate::runtime::executor::{Executor, Latency};

/// How many groups may wait. There are at most 65 groups, each with one piece of work at a time.
const QUEUE_MAX: usize = 128;

/// The most groups in one batch, since the first must wait for the last.
const WORK_PER_BATCH_MAX: usize = 16;

pub struct Writer {
    queue: mpsc::Sender<WriterMessage>,
    thread: Mutex<Option<JoinHandle<()>>>,
}

impl Writer {
    pub fn start(engine: Arc<dyn Engine>, place: &Executor) -> io::Result<Self> {
        let (queue, jobs) = mpsc::channel(QUEUE_MAX);
        let thread = match place {
            Executor::Threads => {
                let builder = thread::Builder::new().name("tables".to_owned());
                Some(builder.spawn(move || run(&*engine, jobs))?)
            }
            Executor::Here(latency) => {
                tokio::spawn(run_task(engine, jobs, Arc::clone(latency)));
                None
            }
        };
        Ok(Self { queue, thread: Mutex::new(thread) })
    }

    pub fn queue(&self) -> mpsc::Sender<WriterMessage> {
        self.queue.clone()
    }

    /// Finishes what was queued and ends the thread. Blocks. A simulated task ends later by itself.
    pub fn stop(&self) {
        let Some(thread) = self.thread.lock().take() else {
            let _ = self.queue.try_send(WriterMessage::Stop);
            return;
        };
        // A closed queue means that the thread has ended already.
        let _ = self.queue.blocking_send(WriterMessage::Stop);
        if thread.join().is_err() {
            tracing::error!("the writing thread of the tables had panicked");
        }
    }
}

/// A panic in `apply` is a bug that every replica has. Stopping is better than a different result.
struct StopOnPanic;

impl Drop for StopOnPanic {
    fn drop(&mut self) {
        if thread::panicking() {
            stop_process("apply an entry", &"the state machine panicked");
        }
    }
}

fn run(engine: &dyn Engine, mut jobs: mpsc::Receiver<WriterMessage>) {
    let _guard = StopOnPanic;
    let mut held = None;
    while let Some(queued) = held.take().or_else(|| jobs.blocking_recv()) {
        let WriterMessage::Job(job) = queued else { return };
        held = write_batch(engine, job, &mut jobs);
    }
}

/// A panic ends this task and so all groups of the node, which the simulation notices.
async fn run_task(
    engine: Arc<dyn Engine>,
    mut jobs: mpsc::Receiver<WriterMessage>,
    latency: Latency,
) {
    let mut held = None;
    loop {
        let queued = if held.is_some() { held.take() } else { jobs.recv().await };
        let Some(WriterMessage::Job(job)) = queued else { return };
        tokio::time::sleep(latency()).await;
        held = write_batch(&*engine, job, &mut jobs);
    }
}

/// Writes a batch of the first job and those queued with it. Returns a message that did not fit.
fn write_batch(
    engine: &dyn Engine,
    first: Job,
    jobs: &mut mpsc::Receiver<WriterMessage>,
) -> Option<WriterMessage> {
    let mut batch = Batch::default();
    batch.add(first);
    let mut held = None;
    while held.is_none() && batch.finished.len() < WORK_PER_BATCH_MAX {
        match jobs.try_recv() {
            Ok(WriterMessage::Job(job)) if !batch.groups.contains(&job.table.group()) => {
                batch.add(job)
            }
            Ok(queued) => held = Some(queued),
            Err(_) => break,
        }
    }
    batch.commit(engine);
    held
}

fn write(engine: &dyn Engine, batch: Vec<Change>) {
    if !planted::is(PlantedFault::ApplyTorn) {
        return engine.write(batch);
    }
    for (group, mut writes) in batch {
        let meta = writes.split_off(writes.len() - 1);
        engine.write(vec![(group, meta)]);
        engine.write(vec![(group, writes)]);
    }
}

#[derive(Default)]
struct Batch {
    rows: Vec<Change>,
    groups: BTreeSet<GroupId>,
    finished: Vec<(Arc<Table>, WorkResult, oneshot::Sender<()>)>,
}

impl Batch {
    /// Only the writer changes rows, so this view stays the newest state while the work runs.
    fn add(&mut self, job: Job) {
        let Job { table, work, done } = job;
        let view = table.view();
        let mut recent = table.recent.lock();
        let base = CachedReader::new(&view, &mut recent);
        let mut overlay = Overlay::new(&base);
        let outcome = work(&mut overlay);
        let mut writes: Vec<_> = overlay.into_writes().collect();
        let ours = writes.first().is_none_or(|(key, _)| key.as_slice() > META_KEY);
        assert!(ours, "a row of the state machine starts with a letter");
        recent.update(&writes);
        drop(recent);
        writes.push((META_KEY.to_vec(), Some(Bytes::from(outcome.meta.encode()))));
        self.rows.push((table.group(), writes));
        self.groups.insert(table.group());
        self.finished.push((table, outcome, done));
    }

    fn commit(self, engine: &dyn Engine) {
        self.finished.iter().for_each(|(table, ..)| table.begin_change());
        write(engine, self.rows);
        steps::reach(CrashPoint::RowsWritten);
        for (table, outcome, done) in self.finished {
            table.publish(outcome.meta.applied);
            (outcome.then)();
            steps::reach(CrashPoint::Answered);
            // If Raft is being stopped, nobody waits; the rows are written all the same.
            let _ = done.send(());
        }
    }
}
