//! Lets concurrent writers to one folder share an fsync. A flush serves all callers that arrived before it
//! *began*. A caller that arrives during a flush waits for the next one.

use std::io;

use parking_lot::{Condvar, Mutex};

/// Merges concurrent flushes. It blocks the calling thread, so it is for blocking threads only.
#[derive(Debug, Default)]
pub struct GroupSync {
    state: Mutex<FlushState>,
    ended: Condvar,
}

#[derive(Debug, Default)]
struct FlushState {
    /// The number of the last flush that began; they are numbered from 1.
    begun: u64,
    /// The number of the last flush that ended.
    ended: u64,
    running: bool,
    /// The last flush that failed, and its error. A later flush does not prove that the data of the
    /// failed one was written, so everyone who asked before the failure gets its error.
    failed: Option<(u64, io::ErrorKind)>,
}

impl GroupSync {
    /// Returns once a flush that began after this call has ended.
    pub fn sync(&self, flush: impl Fn() -> io::Result<()>) -> io::Result<()> {
        let mut state = self.state.lock();
        let ticket = state.begun + 1;
        while state.ended < ticket {
            if state.running {
                self.ended.wait(&mut state);
                continue;
            }
            state.running = true;
            state.begun += 1;
            let mine = state.begun;
            drop(state);
            let outcome = flush();
            state = self.state.lock();
            state.running = false;
            state.ended = mine;
            if let Err(error) = &outcome {
                state.failed = Some((mine, error.kind()));
            }
            self.ended.notify_all();
            return outcome;
        }
        match state.failed {
            Some((flush, kind)) if flush >= ticket => Err(io::Error::from(kind)),
            Some(_) | None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;
    use std::sync::atomic::{AtomicU64, Ordering};
    use std::time::Duration;

    use super::*;

    const THREADS: usize = 16;
    const ROUNDS: u64 = 50;

    /// Each writer raises `written` and asks for a flush, which begins by copying it to `flushed`.
    /// On return, each writer must find its own mark flushed.
    #[test]
    fn a_flush_covers_all_that_was_written_before_it_was_asked_for() {
        let group = GroupSync::default();
        let (written, flushed, flushes) = (AtomicU64::new(0), AtomicU64::new(0), AtomicU64::new(0));
        let start = Barrier::new(THREADS);
        std::thread::scope(|scope| {
            for _ in 0..THREADS {
                scope.spawn(|| {
                    start.wait();
                    for _ in 0..ROUNDS {
                        let mark = written.fetch_add(1, Ordering::SeqCst) + 1;
                        let flush = || {
                            let seen = written.load(Ordering::SeqCst);
                            std::thread::sleep(Duration::from_micros(200));
                            flushed.fetch_max(seen, Ordering::SeqCst);
                            flushes.fetch_add(1, Ordering::SeqCst);
                            Ok(())
                        };
                        group.sync(flush).unwrap();
                        assert!(flushed.load(Ordering::SeqCst) >= mark);
                    }
                });
            }
        });
        let asked = THREADS as u64 * ROUNDS;
        let ran = flushes.load(Ordering::SeqCst);
        assert!(ran < asked / 2, "{ran} flushes served {asked} requests: they were not merged");
    }

    #[test]
    fn a_failed_flush_fails_everyone_it_served() {
        let group = GroupSync::default();
        let begun = Barrier::new(2);
        std::thread::scope(|scope| {
            let leader = scope.spawn(|| {
                group.sync(|| {
                    begun.wait();
                    std::thread::sleep(Duration::from_millis(50));
                    Ok(())
                })
            });
            begun.wait();
            // Both ask while the first flush runs. One starts the second, which may serve both.
            let fail = || group.sync(|| Err(io::Error::from(io::ErrorKind::StorageFull)));
            let followers = [scope.spawn(fail), scope.spawn(fail)];
            leader.join().unwrap().unwrap();
            for follower in followers {
                let error = follower.join().unwrap().unwrap_err();
                assert_eq!(error.kind(), io::ErrorKind::StorageFull);
            }
        });
    }
}
