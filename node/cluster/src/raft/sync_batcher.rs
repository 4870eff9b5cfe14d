//! Lets commands of all groups that arrive at nearly the same time share one sync of the journal.
//! While many writes are in progress, the first command waits a moment for others, like
//! PostgreSQL's `commit_delay` and `commit_siblings`. The journal is told how many entries to sync
//! together.
//!
//! A batch waits for a fraction of the writes in progress, which takes about that fraction of a write's
//! duration. So a client that writes alone never waits. Long uploads count as writes in progress but send no
//! command soon, so after a batch that waited in vain, the next ones do not wait.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{OnceLock, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::journal::handle::Journal;

/// A batch waits for one in this many of the writes in progress.
const WRITES_SHARE: u64 = 3;

/// A batch never waits for more commands than this.
const COMMANDS_MAX: u64 = 24;

const WAIT_MAX: Duration = Duration::from_millis(6);

/// After its deadline, a batch has waited in vain if fewer than one in this many others came.
const IN_VAIN_SHARE: u64 = 2;

/// The most turns in a row that do not wait, after batches that waited in vain.
const PAUSE_MAX: u32 = 63;

/// Counts the writes that have begun and have no answer yet. Most of them have no command yet.
pub type WriteCounter = Box<dyn Fn() -> u64 + Send + Sync>;

/// Shared by all groups of a node.
#[derive(Default)]
pub struct SyncBatcher {
    /// Weak, since the journal can be closed only when nobody else holds it.
    journal: Weak<Journal>,
    /// Commands without an answer.
    commands: AtomicU64,
    state: Mutex<BatchState>,
    /// Notified when a batch is released. Groups wake up in the order in which they began to wait.
    batch_released: Notify,
    writes: OnceLock<WriteCounter>,
}

#[derive(Debug, Default)]
struct BatchState {
    /// The number of the batch that is being collected.
    batch: u64,
    waiting: u64,
    groups: u32,
    deadline: Option<Instant>,
    /// How many of the next turns do not wait.
    pause: u32,
    /// The value that `pause` was last set to.
    last_pause: u32,
}

/// A group's place in the batch that is being collected.
#[derive(Debug)]
pub struct BatchTicket {
    batch: u64,
    deadline: Instant,
}

/// Counts a command as in progress until this is dropped.
pub struct CommandGuard<'a>(&'a AtomicU64);

impl Drop for CommandGuard<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl SyncBatcher {
    pub fn new(journal: Weak<Journal>) -> Self {
        Self { journal, ..Self::default() }
    }

    pub fn track_command(&self) -> CommandGuard<'_> {
        self.commands.fetch_add(1, Ordering::Relaxed);
        CommandGuard(&self.commands)
    }

    /// The commands of all groups that have no answer yet.
    pub fn commands(&self) -> u64 {
        self.commands.load(Ordering::Relaxed)
    }

    /// Sets the function that counts the writes in progress. Until then, only commands count.
    pub fn count_writes_with(&self, writes: WriteCounter) {
        if self.writes.set(writes).is_err() {
            tracing::error!("the writes on their way are counted twice, which is a bug");
        }
    }

    /// Called when a group has the first commands of an entry. `None` if it proposes them at once.
    pub fn join(&self, commands: usize) -> Option<BatchTicket> {
        let target = self.target();
        let mut state = self.state.lock();
        if target < 2 {
            return None;
        }
        if state.pause > 0 {
            state.pause -= 1;
            return None;
        }
        state.groups += 1;
        if self.add_to_batch(commands, &mut state, target) {
            return None;
        }
        let deadline = *state.deadline.get_or_insert_with(|| Instant::now() + WAIT_MAX);
        Some(BatchTicket { batch: state.batch, deadline })
    }

    /// Called when more commands arrive at a waiting group.
    pub fn add(&self, ticket: &BatchTicket, commands: usize) {
        let target = self.target();
        let mut state = self.state.lock();
        if state.batch == ticket.batch {
            self.add_to_batch(commands, &mut state, target);
        }
    }

    /// Adds commands to the batch, and releases it if they complete it.
    fn add_to_batch(&self, commands: usize, state: &mut BatchState, target: u64) -> bool {
        state.waiting += commands as u64;
        let is_complete = state.waiting >= target;
        if is_complete {
            state.last_pause = 0;
            self.release(state);
        }
        is_complete
    }

    /// Returns when the batch of this ticket is released.
    pub async fn wait_until_released(&self, ticket: &BatchTicket) {
        let batch = ticket.batch;
        if tokio::time::timeout_at(ticket.deadline, self.wait_for_release(batch)).await.is_err() {
            let mut state = self.state.lock();
            if state.batch == batch {
                let in_vain = state.waiting < self.target() / IN_VAIN_SHARE;
                state.last_pause =
                    if in_vain { (state.last_pause * 2 + 1).min(PAUSE_MAX) } else { 0 };
                state.pause = state.last_pause;
                self.release(&mut state);
            }
        }
    }

    async fn wait_for_release(&self, batch: u64) {
        loop {
            let mut notified = std::pin::pin!(self.batch_released.notified());
            // Registered before the check, so that a release after it is not missed.
            notified.as_mut().enable();
            if self.state.lock().batch > batch {
                return;
            }
            notified.await;
        }
    }

    fn target(&self) -> u64 {
        let writes = self.writes.get().map_or(0, |writes| writes());
        let begun = writes.max(self.commands.load(Ordering::Relaxed));
        (begun / WRITES_SHARE).min(COMMANDS_MAX)
    }

    /// Lets every group of the batch propose one entry now.
    fn release(&self, state: &mut BatchState) {
        if let Some(journal) = self.journal.upgrade() {
            journal.announce(state.groups);
        }
        state.groups = 0;
        state.waiting = 0;
        state.deadline = None;
        state.batch += 1;
        self.batch_released.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sync_batcher(writes: u64) -> SyncBatcher {
        let sync_batcher = SyncBatcher::default();
        sync_batcher.count_writes_with(Box::new(move || writes));
        sync_batcher
    }

    #[tokio::test(start_paused = true)]
    async fn who_writes_alone_never_waits() {
        assert!(SyncBatcher::default().join(1).is_none(), "nobody said what to expect");
        for writes in [0, 1, 2 * WRITES_SHARE - 1] {
            assert!(sync_batcher(writes).join(1).is_none(), "{writes} writes have begun");
        }
        assert!(sync_batcher(2 * WRITES_SHARE).join(1).is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn commands_without_answer_count_as_writes() {
        let sync_batcher = SyncBatcher::default();
        let begun: Vec<_> = (0..2 * WRITES_SHARE).map(|_| sync_batcher.track_command()).collect();
        assert!(sync_batcher.join(1).is_some());
        drop(begun);
        assert!(sync_batcher.join(1).is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn all_groups_go_when_enough_have_come() {
        let sync_batcher = sync_batcher(WRITES_SHARE * 4);
        let first = sync_batcher.join(1).expect("one of four");
        let second = sync_batcher.join(1).expect("two of four");
        sync_batcher.add(&second, 1);
        let began = Instant::now();
        let waiting = async {
            tokio::join!(
                sync_batcher.wait_until_released(&first),
                sync_batcher.wait_until_released(&second)
            )
        };
        let last = async { assert!(sync_batcher.join(1).is_none(), "four of four") };
        tokio::join!(waiting, last);
        assert_eq!(began.elapsed(), Duration::ZERO, "nobody waited for the deadline");
        assert!(sync_batcher.join(1).is_some(), "the next round begins anew");
    }

    #[tokio::test(start_paused = true)]
    async fn a_turn_of_a_round_that_is_gone_counts_no_more() {
        let sync_batcher = sync_batcher(WRITES_SHARE * 3);
        let first = sync_batcher.join(1).expect("one of three");
        assert!(sync_batcher.join(2).is_none(), "three of three");
        sync_batcher.add(&first, 2);
        assert_eq!(sync_batcher.state.lock().waiting, 0, "they travel with the round that goes");
    }

    #[tokio::test(start_paused = true)]
    async fn half_of_a_round_is_worth_the_wait() {
        for (came, pause) in [(1, 1), (2, 0), (3, 0)] {
            let sync_batcher = sync_batcher(WRITES_SHARE * 4);
            let ticket = sync_batcher.join(came).expect("fewer than four");
            sync_batcher.wait_until_released(&ticket).await;
            assert_eq!(sync_batcher.state.lock().pause, pause, "{came} of four");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn waiting_in_vain_is_done_ever_more_rarely() {
        let sync_batcher = sync_batcher(u64::MAX);
        let mut pauses = Vec::new();
        for _batch in 0..8 {
            let began = Instant::now();
            let ticket = sync_batcher.join(1).expect("many have begun");
            sync_batcher.wait_until_released(&ticket).await;
            assert!(began.elapsed() >= WAIT_MAX, "the deadline ended it");
            let mut pause = 0;
            while sync_batcher.state.lock().pause > 0 {
                assert!(sync_batcher.join(1).is_none());
                pause += 1;
            }
            pauses.push(pause);
        }
        assert_eq!(pauses, [1, 3, 7, 15, 31, PAUSE_MAX, PAUSE_MAX, PAUSE_MAX]);
        let count = usize::try_from(COMMANDS_MAX).expect("a small number");
        assert!(sync_batcher.join(count).is_none(), "a full round goes");
        assert_eq!(sync_batcher.state.lock().last_pause, 0, "and waiting is worth it again");
    }
}
