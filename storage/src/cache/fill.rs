//! A fill is one response from a store that is being copied into the read cache. Concurrent reads share it.
//!
//! No task drives it. Whichever read needs more bytes takes them from the response, and slower reads
//! find them in the cache. So a stalled client delays nobody, nothing is read ahead, and the request
//! ends with its last read. Only complete pieces (the cache's units, at most one block each) are stored.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use futures::StreamExt;
use parking_lot::Mutex;
use tokio::sync::Mutex as AsyncMutex;
use tokio::time::timeout;

use super::piece::{Content, Piece};
use super::{JOIN_WAIT_MAX, ReadCache};
use crate::backend::ByteStream;
use crate::error::Error;

/// The complete pieces of a fill, for reads that must not depend on the cache to keep them.
pub(super) type Retained = Arc<Mutex<HashMap<Piece, Bytes>>>;

pub(super) struct Fill {
    retained: Option<Retained>,
    cache: Arc<ReadCache>,
    range: Range<u64>,
    /// The start of the current piece, so that a read that has fallen behind needs no lock.
    position: AtomicU64,
    progress: AsyncMutex<Progress>,
}

/// All state is here and none in a future, because any read can be cancelled.
struct Progress {
    /// `None` after the end or an error.
    response: Option<ByteStream>,
    /// Bytes that have arrived and belong to later pieces.
    surplus: Bytes,
    piece: Piece,
    received: Vec<u8>,
}

pub(super) enum FillOutcome {
    /// Bytes from the offset on that this read has taken from the response. They are not empty.
    Fetched(Bytes),
    /// The same, but another read has taken them.
    Buffered(Bytes),
    /// The fill has passed the offset, or ends before it.
    Elsewhere,
    Failed(Error),
    /// The fill failed during another read, or that read has been waiting for too long.
    Unavailable,
}

impl Fill {
    /// `range` is not empty.
    pub fn new(
        cache: Arc<ReadCache>,
        content: Content,
        range: Range<u64>,
        response: ByteStream,
        retained: Option<Retained>,
    ) -> Arc<Self> {
        let progress = Progress {
            response: Some(response),
            surplus: Bytes::new(),
            piece: Piece::at(content, &range, range.start),
            received: Vec::new(),
        };
        Arc::new(Self {
            retained,
            cache,
            position: AtomicU64::new(range.start),
            range,
            progress: AsyncMutex::new(progress),
        })
    }

    pub async fn read(&self, offset: u64) -> FillOutcome {
        if !(self.position.load(Ordering::Acquire)..self.range.end).contains(&offset) {
            return FillOutcome::Elsewhere;
        }
        let Ok(mut progress) = timeout(JOIN_WAIT_MAX, self.progress.lock()).await else {
            return FillOutcome::Unavailable;
        };
        if offset < progress.piece.start {
            return FillOutcome::Elsewhere;
        }

        let place = progress.piece.place_of(offset);
        if place < progress.received.len() {
            return FillOutcome::Buffered(Bytes::copy_from_slice(&progress.received[place..]));
        }
        self.receive_until(&mut progress, offset).await
    }

    /// Continues the response until the byte at `offset` has arrived.
    async fn receive_until(&self, progress: &mut Progress, offset: u64) -> FillOutcome {
        loop {
            if progress.surplus.is_empty() {
                let Some(response) = &mut progress.response else {
                    return FillOutcome::Unavailable;
                };
                match response.next().await.unwrap_or_else(|| Err(too_short())) {
                    Ok(chunk) => progress.surplus = chunk,
                    Err(error) => {
                        progress.response = None;
                        self.cache.fills.advance(self, progress.piece, None);
                        return FillOutcome::Failed(error);
                    }
                }
            }

            let chunk_start = progress.piece.start + progress.received.len() as u64;
            let chunk = self.consume_surplus(progress);
            if offset < chunk_start + chunk.len() as u64 {
                return FillOutcome::Fetched(chunk.slice((offset - chunk_start) as usize..));
            }
        }
    }

    /// Adds to the current piece what belongs to it, and returns those bytes.
    fn consume_surplus(&self, progress: &mut Progress) -> Bytes {
        let missing = progress.piece.size_bytes() as usize - progress.received.len();
        let length = missing.min(progress.surplus.len());
        let chunk = progress.surplus.split_to(length);
        self.cache.fetched_bytes.fetch_add(length as u64, Ordering::Relaxed);

        // A copy, because a chunk can keep a much larger buffer of its connection in memory.
        progress.received.reserve_exact(missing);
        progress.received.extend_from_slice(&chunk);
        if length == missing {
            self.finish_piece(progress);
        }
        chunk
    }

    fn finish_piece(&self, progress: &mut Progress) {
        let finished = progress.piece;
        let bytes = Bytes::from(std::mem::take(&mut progress.received));
        if let Some(retained) = &self.retained {
            retained.lock().insert(finished, bytes.clone());
        }
        self.cache.insert(finished, bytes);

        let is_last = finished.end == self.range.end;
        if is_last {
            progress.piece = Piece { start: finished.end, ..finished };
            progress.response = None;
            progress.surplus = Bytes::new();
        } else {
            progress.piece = Piece::at(finished.content, &self.range, finished.end);
        }

        self.position.store(finished.end, Ordering::Release);
        self.cache.fills.advance(self, finished, (!is_last).then_some(progress.piece));
    }
}

impl Drop for Fill {
    fn drop(&mut self) {
        let piece = self.progress.get_mut().piece;
        self.cache.fills.advance(self, piece, None);
    }
}

fn too_short() -> Error {
    Error::Corrupt {
        subject: "the response of a store".to_owned(),
        reason: "it is shorter than recorded".to_owned(),
    }
}

/// The fills that reads can join, by their current pieces. No fill may be dropped under this lock.
#[derive(Default)]
pub(super) struct SharedFills(Mutex<HashMap<Piece, Weak<Fill>>>);

impl SharedFills {
    /// Lets other reads join a new fill. If another fill is at that piece, returns it instead.
    pub fn share(&self, fill: &Arc<Fill>, first: Piece) -> Option<Arc<Fill>> {
        let mut fills = self.0.lock();
        let other = first.holders().find_map(|holder| fills.get(&holder)?.upgrade());
        if other.is_none() {
            fills.insert(first, Arc::downgrade(fill));
        }
        other
    }

    /// Lists a shared fill under its next piece, or removes it.
    fn advance(&self, fill: &Fill, current: Piece, next: Option<Piece>) {
        let mut fills = self.0.lock();
        if !fills.get(&current).is_some_and(|listed| std::ptr::eq(listed.as_ptr(), fill)) {
            return;
        }

        if let (Some(listed), Some(next)) = (fills.remove(&current), next) {
            fills.entry(next).or_insert(listed);
        }
    }
}
