//! Preallocates the journal's next segment file (the spare), zeroed and synced, and removes old segments. A
//! separate thread does both, so that no write waits for them. Without that thread, the caller does the work.

use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};

use super::disk::{Disk, File};
use super::segment::{Header, SPARE_NAME, file_name};
use super::{OnFatal, WriterMode};

/// Zeros written between two syncs: few, so that the journal's own sync never waits for a whole
/// segment.
const ZERO_BYTES: usize = 1 << 20;

/// The pause after each of these syncs, to spare the disk, unless the writer waits for the file. 64
/// MiB take less than two seconds this way, and a segment lasts longer.
pub const PACE: Duration = Duration::from_millis(20);

/// The pause after a failure, such as a full disk.
const RETRY_AFTER: Duration = Duration::from_secs(1);

pub struct Supply {
    inner: Arc<Inner>,
    thread: Option<JoinHandle<()>>,
}

struct Inner {
    disk: Arc<dyn Disk>,
    directory: PathBuf,
    segment_bytes: u64,
    pace: Duration,
    on_fatal: OnFatal,
    state: Mutex<SupplyState>,
    changed: Condvar,
}

#[derive(Default)]
struct SupplyState {
    spare: Spare,
    /// Whether the writer waits for the spare.
    hurried: bool,
    remove: VecDeque<u64>,
    /// Whether the next removal has to wait for `RETRY_AFTER`.
    removal_failed: bool,
    closing: bool,
    /// Why the thread has given up. Nothing is prepared or removed any more.
    failed: Option<String>,
}

enum Failure {
    /// A transient failure, such as a full disk. The step can be retried.
    Passing(io::Error),
    /// A sync of the directory failed. A second one may succeed without writing anything, and the
    /// names that the first one lost would be missing after a power failure.
    Fatal(io::Error),
}

#[derive(Default)]
enum Spare {
    /// There is none, or an incomplete one.
    #[default]
    Wanted,
    Ready(Arc<dyn File>),
    /// The writer has taken the file but not renamed it yet.
    Lent,
    Failed(io::Error),
}

enum Job {
    Prepare,
    Remove,
    Wait,
    Stop,
}

impl Supply {
    /// If a sync fails on the thread, it calls `on_fatal`.
    pub fn start(
        disk: Arc<dyn Disk>,
        directory: PathBuf,
        segment_bytes: u64,
        pace: Duration,
        drive: WriterMode,
        on_fatal: OnFatal,
    ) -> io::Result<Supply> {
        let inner = Arc::new(Inner {
            disk,
            directory,
            segment_bytes,
            pace,
            on_fatal,
            state: Mutex::default(),
            changed: Condvar::new(),
        });
        let thread = match drive {
            WriterMode::Thread => {
                let inner = Arc::clone(&inner);
                let builder = std::thread::Builder::new().name("journal-files".into());
                Some(builder.spawn(move || inner.run())?)
            }
            WriterMode::Inline | WriterMode::Manual | WriterMode::Task => None,
        };
        Ok(Supply { inner, thread })
    }

    /// Takes the spare segment, which is zeroed and synced and still has the spare's name. Waits
    /// until it is ready, and fails if it cannot be made.
    pub fn take(&self) -> io::Result<Arc<dyn File>> {
        if self.thread.is_none() {
            return prepare(&*self.inner.disk, &self.inner.directory, self.inner.segment_bytes);
        }
        let mut state = self.inner.state.lock();
        if matches!(state.spare, Spare::Failed(_)) {
            // The reason may be gone by now, for example if space was freed.
            state.spare = Spare::Wanted;
            self.inner.changed.notify_all();
        }
        loop {
            if let Some(reason) = &state.failed {
                return Err(io::Error::other(reason.clone()));
            }
            match std::mem::replace(&mut state.spare, Spare::Lent) {
                Spare::Ready(file) => return Ok(file),
                Spare::Failed(error) => return Err(error),
                Spare::Lent => return Err(io::Error::other("the spare segment was taken twice")),
                Spare::Wanted => state.spare = Spare::Wanted,
            }
            state.hurried = true;
            self.inner.changed.notify_all();
            self.inner.changed.wait(&mut state);
        }
    }

    /// Called when the spare has been renamed, so that the next one can be prepared.
    pub fn taken(&self) {
        self.inner.state.lock().spare = Spare::Wanted;
        self.inner.changed.notify_all();
    }

    /// Removes a segment file; call it for the oldest first. A failed removal is tried again, and
    /// the file does no harm until then. A failed sync is an error, or goes to `on_fatal`.
    pub fn remove(&self, number: u64) -> io::Result<()> {
        self.inner.state.lock().remove.push_back(number);
        if self.thread.is_some() {
            self.inner.changed.notify_all();
            return Ok(());
        }
        loop {
            match self.inner.remove_one() {
                Ok(true) => {}
                Ok(false) | Err(Failure::Passing(_)) => return Ok(()),
                Err(Failure::Fatal(error)) => return Err(error),
            }
        }
    }

    /// Stops the thread. The next start removes what is left.
    pub fn stop(&mut self) {
        self.inner.state.lock().closing = true;
        self.inner.changed.notify_all();
        if let Some(thread) = self.thread.take()
            && thread.join().is_err()
        {
            tracing::error!("the journal's file thread panicked");
        }
    }
}

impl Inner {
    fn run(&self) {
        loop {
            let done = match self.next_job() {
                Job::Prepare => self.prepare_spare(),
                Job::Remove => self.remove_one().map(|_| ()),
                Job::Wait => Ok(()),
                Job::Stop => return,
            };
            if let Err(Failure::Fatal(error)) = done {
                return self.abandon(&error);
            }
        }
    }

    fn abandon(&self, error: &io::Error) {
        let reason = format!("journal cannot sync {}: {error}", self.directory.display());
        self.state.lock().failed = Some(reason.clone());
        self.changed.notify_all();
        (self.on_fatal)(&reason);
    }

    /// Waits if there is nothing to do; then the caller must ask again.
    fn next_job(&self) -> Job {
        let mut state = self.state.lock();
        if state.closing {
            return Job::Stop;
        }
        if matches!(state.spare, Spare::Wanted) {
            return Job::Prepare;
        }
        if !state.remove.is_empty() && !state.removal_failed {
            return Job::Remove;
        }
        let spare_failed = matches!(state.spare, Spare::Failed(_));
        if !state.removal_failed && !spare_failed {
            self.changed.wait(&mut state);
        } else if self.changed.wait_for(&mut state, RETRY_AFTER).timed_out() {
            state.removal_failed = false;
            if matches!(state.spare, Spare::Failed(_)) {
                state.spare = Spare::Wanted;
            }
        }
        Job::Wait
    }

    fn prepare_spare(&self) -> Result<(), Failure> {
        let pause = || self.pause();
        let file = prepare_file(&*self.disk, &self.directory, self.segment_bytes, pause);
        let prepared = match file.map(|file| self.sync_directory().map(|()| file)) {
            Ok(Err(Failure::Fatal(error))) => return Err(Failure::Fatal(error)),
            Ok(Err(Failure::Passing(error))) | Err(error) => Err(error),
            Ok(Ok(file)) => Ok(file),
        };
        if let Err(error) = &prepared {
            let directory = self.directory.display();
            tracing::warn!(
                %error, %directory,
                "cannot prepare the next journal segment; free space before this one is full"
            );
        }
        let mut state = self.state.lock();
        state.spare = prepared.map_or_else(Spare::Failed, Spare::Ready);
        state.hurried = false;
        self.changed.notify_all();
        Ok(())
    }

    fn pause(&self) {
        let mut state = self.state.lock();
        let until = Instant::now() + self.pace;
        while !state.hurried && !state.closing {
            if self.changed.wait_until(&mut state, until).timed_out() {
                return;
            }
        }
    }

    /// Removes the first waiting file, and syncs that before the next: a gap between segments reads
    /// as damage. Returns whether there was one.
    fn remove_one(&self) -> Result<bool, Failure> {
        let Some(number) = self.state.lock().remove.front().copied() else { return Ok(false) };
        let removed = match self.disk.remove(&self.directory.join(file_name(number))) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(Failure::Passing(error)),
            Ok(()) | Err(_) => self.sync_directory(),
        };
        if let Err(Failure::Passing(error)) = &removed {
            self.state.lock().removal_failed = true;
            tracing::warn!(
                %error, segment = number,
                "cannot remove an old journal segment; will retry"
            );
        }
        removed?;
        self.state.lock().remove.pop_front();
        Ok(true)
    }

    /// A missing directory does not count as a failed sync, since no sync has lost a file name.
    fn sync_directory(&self) -> Result<(), Failure> {
        self.disk.sync_directory(&self.directory).map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => Failure::Passing(error),
            _ => Failure::Fatal(error),
        })
    }
}

/// Creates a durable file of zeros under the spare's name.
pub fn prepare(disk: &dyn Disk, directory: &Path, segment_bytes: u64) -> io::Result<Arc<dyn File>> {
    let file = prepare_file(disk, directory, segment_bytes, || ())?;
    disk.sync_directory(directory)?;
    Ok(file)
}

/// Everything but the file's name is durable afterwards. After a failure the file is created anew,
/// since only a sync of newly written bytes can be trusted.
fn prepare_file(
    disk: &dyn Disk,
    directory: &Path,
    segment_bytes: u64,
    pause: impl Fn(),
) -> io::Result<Arc<dyn File>> {
    let file = disk.create(&directory.join(SPARE_NAME))?;
    file.allocate(segment_bytes)?;
    let zeros = vec![0; ZERO_BYTES.min(segment_bytes as usize)];
    let mut at = 0;
    while at < segment_bytes {
        let len = (segment_bytes - at).min(zeros.len() as u64);
        file.write_at(&zeros[..len as usize], at)?;
        file.sync()?;
        at += len;
        pause();
    }
    Ok(file)
}

/// Turns the spare into the segment of `header`. The header is synced before the rename, so a bad
/// header in a named segment is damage.
pub fn publish(
    disk: &dyn Disk,
    directory: &Path,
    spare: &dyn File,
    header: &Header,
) -> io::Result<()> {
    spare.write_at(&header.encode(), 0)?;
    spare.sync()?;
    disk.rename(&directory.join(SPARE_NAME), &directory.join(file_name(header.number)))?;
    disk.sync_directory(directory)
}
