//! Group commit for disk packs (files of many small blobs). Each pack has one writer at a time, on a blocking
//! thread, which applies all queued changes with one sync. A single caller never waits for others to join.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::oneshot;
use vaultaire_proto::BackendKey;

use super::PackSlot;
use super::file::PackFile;
use crate::backends::disk::pack_queue::{Answer, Changes, NewMember};
use crate::backends::disk::root::{DiskRoot, IoKind};
use crate::error::Error;

/// Stores a blob durably. Returns false if its pack has no place for it.
pub async fn add(
    root: &Arc<DiskRoot>,
    key: &BackendKey,
    chunks: &[Bytes],
    label: &[u8],
) -> Result<bool, Error> {
    submit(root, "write", key, |changes, number, answer| {
        let member = NewMember { number, chunks: chunks.to_vec(), label: label.to_vec() };
        changes.additions.push((member, answer));
    })
    .await
}

/// Deletes a blob durably. Returns false if no pack had it.
pub async fn remove(root: &Arc<DiskRoot>, key: &BackendKey) -> Result<bool, Error> {
    submit(root, "delete", key, |changes, number, answer| changes.removals.push((number, answer)))
        .await
}

async fn submit(
    root: &Arc<DiskRoot>,
    operation: &'static str,
    key: &BackendKey,
    queue: impl FnOnce(&mut Changes, u64, Answer),
) -> Result<bool, Error> {
    let Some(PackSlot { path, number }) = PackSlot::of(key) else { return Ok(false) };
    root.unless_hanging(async {
        let (answer, answered) = oneshot::channel();
        let has_writer = {
            let mut waiting = root.packs.waiting.lock();
            let has_writer = waiting.contains_key(&path);
            queue(waiting.entry(path.clone()).or_default(), number, answer);
            has_writer
        };
        if !has_writer {
            // A separate task, so that it continues for other callers if the first one cancels.
            tokio::spawn(Writer { root: Arc::clone(root), path, is_done: false }.run());
        }
        let outcome = answered.await.map_err(|_| Error::Stopped { operation })?;
        outcome.map_err(|error| Error::file(root.id, operation, key.as_str(), error))
    })
    .await
}

struct Writer {
    root: Arc<DiskRoot>,
    path: String,
    is_done: bool,
}

impl Writer {
    /// The writer itself moves to the blocking thread, so that the pack gets no second writer meanwhile.
    async fn run(mut self) -> Result<(), Error> {
        let root = Arc::clone(&self.root);
        loop {
            // Requests that can run come first, and join this sync.
            tokio::task::yield_now().await;
            let Some(Changes { additions, removals }) = self.next() else { return Ok(()) };
            let work = move |_root: &DiskRoot| {
                let abandoned = self.append(additions);
                self.remove(removals, abandoned);
                Ok(self)
            };
            self = root.run(IoKind::Write, "write", work).await?;
        }
    }

    fn next(&mut self) -> Option<Changes> {
        let mut waiting = self.root.packs.waiting.lock();
        let changes = std::mem::take(waiting.get_mut(&self.path)?);
        self.is_done = changes.additions.is_empty() && changes.removals.is_empty();
        if self.is_done {
            waiting.remove(&self.path);
        }
        (!self.is_done).then_some(changes)
    }

    /// Appends members. Returns those whose callers have cancelled: nothing refers to them, so they are removed.
    fn append(&self, additions: Vec<(NewMember, Answer)>) -> Vec<u64> {
        let (members, answers): (Vec<_>, Vec<_>) = additions.into_iter().unzip();
        if members.is_empty() {
            return Vec::new();
        }
        let pack = PackFile::open_or_make(&self.root, &self.path);
        let added = pack.and_then(|pack| pack.append(&members));
        let mut abandoned = Vec::new();
        for (place, answer) in answers.into_iter().enumerate() {
            if let Err(Ok(true)) = answer.send(share(&added, place)) {
                abandoned.push(members[place].number);
            }
        }
        abandoned
    }

    fn remove(&self, removals: Vec<(u64, Answer)>, abandoned: Vec<u64>) {
        let (mut numbers, answers): (Vec<_>, Vec<_>) = removals.into_iter().unzip();
        numbers.extend(abandoned);
        if numbers.is_empty() {
            return;
        }
        let removed = PackFile::open(&self.root, &self.path).and_then(|pack| match pack {
            Some(pack) => pack.remove(&numbers),
            None => Ok(vec![false; numbers.len()]),
        });
        for (place, answer) in answers.into_iter().enumerate() {
            let _caller_left = answer.send(share(&removed, place));
        }
    }
}

impl Drop for Writer {
    /// If the writer panics, or never runs because the process stops, the waiting callers get an error.
    fn drop(&mut self) {
        if !self.is_done {
            self.root.packs.waiting.lock().remove(&self.path);
        }
    }
}

/// Extracts one caller's result from the result of a batch.
fn share(outcome: &io::Result<Vec<bool>>, place: usize) -> io::Result<bool> {
    match outcome {
        Ok(each) => Ok(each[place]),
        Err(error) => {
            Err(error.raw_os_error().map_or(error.kind().into(), io::Error::from_raw_os_error))
        }
    }
}
