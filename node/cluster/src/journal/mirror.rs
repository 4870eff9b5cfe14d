//! The log mirror: a synchronous copy of new Raft log entries on a second disk, for a cluster's only voter.
//!
//! The writer hands each batch to the mirror's thread, syncs its own segment meanwhile, and waits for both.
//! A mirror that fails or hangs is detached, because one failed disk must not stop the node.

use std::io;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;

use super::Entry;

/// How long acknowledgments wait for the mirror's disk.
const SYNC_WAIT_MAX: Duration = Duration::from_secs(10);

/// Entries with their groups, in the order of the log. An entry can occur in two batches.
pub type MirrorBatch = Vec<(u16, Entry)>;

/// Makes a batch durable. It is dropped after its first error.
pub type MirrorSink = Box<dyn FnMut(MirrorBatch) -> io::Result<()> + Send>;

pub struct Mirror {
    batches: SyncSender<MirrorBatch>,
    results: Receiver<io::Result<()>>,
    on_failure: Box<dyn Fn() + Send>,
}

impl Mirror {
    /// `on_failure` runs before any entry is acknowledged that the sink may lack.
    pub fn start(mut sink: MirrorSink, on_failure: Box<dyn Fn() + Send>) -> io::Result<Self> {
        let (batches, received) = sync_channel(1);
        let (done, results) = sync_channel(1);

        std::thread::Builder::new().name("journal-mirror".into()).spawn(move || {
            // The loop ends when the mirror is dropped.
            _ = received.iter().try_for_each(|batch| done.send(sink(batch)));
        })?;
        Ok(Self { batches, results, on_failure })
    }

    /// Each call must be followed by [`Self::wait`], which also reports a thread that has ended.
    pub(super) fn send(&self, batch: MirrorBatch) {
        _ = self.batches.send(batch);
    }

    pub(super) fn wait(&self) -> io::Result<()> {
        let result = self.results.recv_timeout(SYNC_WAIT_MAX);
        let result = result.unwrap_or_else(|_| Err(io::Error::other("the disk does not respond")));
        result.inspect_err(|_| (self.on_failure)())
    }
}
