//! Checks that a disk accepts writes. A frozen file system, or a disk that queues writes, still answers
//! reads. A hung write cannot be interrupted, so each disk runs at most one probe, on its own thread, and
//! all callers share the result.

use std::io;
use std::thread;
use std::time::Duration;

use futures::FutureExt;
use futures::channel::oneshot;
use futures::future::Shared;
use parking_lot::Mutex;
use rustix::io::Errno;
use tokio::time::{Instant, timeout_at};

/// How long a write of a few bytes may take before the disk counts as hanging. A busy disk takes
/// seconds.
pub const HANGS_AFTER: Duration = Duration::from_secs(5);

/// How long a success is reused. Every node checks every disk, and each flush costs the disk time.
const PROVED_FOR: Duration = Duration::from_secs(1);

/// The result of a probe. An error has the operation that failed, and the cause.
pub type WriteProbeResult = Result<(), (&'static str, Errno)>;

#[derive(Debug)]
pub struct WriteProbe {
    pub hangs_after: Duration,
    latest: Mutex<Option<Attempt>>,
}

#[derive(Clone, Debug)]
struct Attempt {
    began: Instant,
    outcome: Shared<oneshot::Receiver<WriteProbeResult>>,
}

/// Why a disk is not known to take writes.
#[derive(Debug)]
pub enum Failure {
    /// A write began this long ago and has not ended.
    Hangs(Duration),
    Refused(&'static str, io::Error),
}

impl Default for WriteProbe {
    fn default() -> Self {
        Self { hangs_after: HANGS_AFTER, latest: Mutex::default() }
    }
}

impl WriteProbe {
    /// Runs `write`, or waits for a probe that somebody else began. While one hangs, it fails at once.
    pub async fn prove(
        &self,
        write: impl FnOnce() -> WriteProbeResult + Send + 'static,
    ) -> Result<(), Failure> {
        let Attempt { began, outcome } =
            self.attempt(write).map_err(|error| Failure::Refused("start a probe of", error))?;
        match timeout_at(began + self.hangs_after, outcome).await {
            Ok(Ok(Ok(()))) => Ok(()),
            Ok(Ok(Err((operation, error)))) => Err(Failure::Refused(operation, error.into())),
            Ok(Err(_panicked)) => {
                Err(Failure::Refused("finish a probe of", io::Error::other("its thread ended")))
            }
            Err(_elapsed) => Err(Failure::Hangs(began.elapsed())),
        }
    }

    /// For how long a probe has hung, if one does.
    pub fn hangs_for(&self) -> Option<Duration> {
        let latest = self.latest.lock();
        let since = latest.as_ref().filter(|attempt| attempt.ended().is_none())?.began.elapsed();
        (since >= self.hangs_after).then_some(since)
    }

    fn attempt(
        &self,
        write: impl FnOnce() -> WriteProbeResult + Send + 'static,
    ) -> io::Result<Attempt> {
        let mut latest = self.latest.lock();
        if let Some(attempt) = latest.as_ref().filter(|attempt| attempt.tells()) {
            return Ok(attempt.clone());
        }
        let (done, outcome) = oneshot::channel();
        let attempt = Attempt { began: Instant::now(), outcome: outcome.shared() };
        // All callers may have timed out by now.
        let work = move || _ = done.send(write());
        thread::Builder::new().name("disk-probe".to_owned()).spawn(work)?;
        *latest = Some(attempt.clone());
        Ok(attempt)
    }
}

impl Attempt {
    /// Its outcome, if it has ended.
    fn ended(&self) -> Option<Result<WriteProbeResult, oneshot::Canceled>> {
        self.outcome.clone().now_or_never()
    }

    /// Whether this probe reflects the disk's current state: it is running, or has just succeeded.
    fn tells(&self) -> bool {
        match self.ended() {
            None => true,
            Some(outcome) => outcome == Ok(Ok(())) && self.began.elapsed() < PROVED_FOR,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::sync::mpsc;

    use futures::future::join_all;

    use super::*;

    #[tokio::test]
    async fn however_many_ask_a_hanging_disk_holds_one_thread() {
        let probe = WriteProbe { hangs_after: Duration::from_millis(100), ..WriteProbe::default() };
        let begun = Arc::new(AtomicUsize::new(0));
        let (thaw, frozen) = mpsc::channel::<()>();
        let frozen = Arc::new(Mutex::new(frozen));
        let write = || {
            let (begun, frozen) = (Arc::clone(&begun), Arc::clone(&frozen));
            move || {
                begun.fetch_add(1, Ordering::SeqCst);
                let _thawed = frozen.lock().recv();
                Ok(())
            }
        };
        assert!(probe.hangs_for().is_none());
        for outcome in join_all((0..20).map(|_| probe.prove(write()))).await {
            assert!(matches!(outcome, Err(Failure::Hangs(_))), "{outcome:?}");
        }
        assert!(probe.hangs_for().is_some());
        let at_once = probe.prove(write()).now_or_never();
        assert!(matches!(at_once, Some(Err(Failure::Hangs(_)))), "{at_once:?}");
        assert_eq!(begun.load(Ordering::SeqCst), 1);
        drop(thaw);
        while probe.hangs_for().is_some() {
            thread::sleep(Duration::from_millis(1));
        }
        // What has ended tells for a moment more, and then it is asked again.
        probe.prove(write()).await.unwrap();
        assert_eq!(begun.load(Ordering::SeqCst), 1);
        tokio::time::sleep(PROVED_FOR).await;
        while probe.prove(write()).await.is_err() {}
        assert!(begun.load(Ordering::SeqCst) > 1);
    }
}
