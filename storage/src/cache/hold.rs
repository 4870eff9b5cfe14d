//! A hold pins a range of cached bytes until its reads have ended, even if the read cache evicts them. The
//! source bucket of an adopted bucket can replace an object at any time, so a response that has begun could
//! not be completed by fetching the bytes again.
//!
//! All reads of one range share one hold. Together, holds keep at most as much memory as the cache has.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use parking_lot::Mutex;

use super::ReadCache;
use super::directory::PieceFile;
use super::fill::{Fill, Retained};
use super::index::Entry;
use super::piece::{Content, Piece};
use crate::backend::ByteStream;

/// Cache misses may use only 1/N of the memory for holds, so that a scan leaves room for hits.
const MISSES_PART: u64 = 2;

pub struct Hold {
    pub(super) cache: Arc<ReadCache>,
    pub(super) content: Content,
    pub(super) range: Range<u64>,
    /// The response that delivers the pieces. `None`: all of them were cached.
    pub(super) fill: Option<Arc<Fill>>,
    in_memory: Retained,
    files: HashMap<Piece, Arc<Entry<PieceFile>>>,
    reserved_bytes: u64,
}

/// No hold may be dropped under this lock.
#[derive(Default)]
pub(super) struct Holds(Mutex<Register>);

#[derive(Default)]
struct Register {
    by_range: HashMap<(Content, Range<u64>), Weak<Hold>>,
    reserved_bytes: u64,
}

impl Hold {
    /// Whether its bytes come from the response to another read.
    pub fn is_shared(&self) -> bool {
        self.fill.is_some()
    }

    /// Gives the response back if there is no room for all of its bytes.
    pub(super) fn of_response(
        cache: &Arc<ReadCache>,
        content: Content,
        range: &Range<u64>,
        response: ByteStream,
    ) -> Result<Arc<Self>, ByteStream> {
        let reserved_bytes = range.end - range.start;
        if !cache.holds.reserve(reserved_bytes, cache.settings.memory_bytes / MISSES_PART) {
            return Err(response);
        }

        let in_memory = Retained::default();
        let retained = Some(Arc::clone(&in_memory));
        let fill = Fill::new(Arc::clone(cache), content, range.clone(), response, retained);
        Ok(cache.holds.add(Self {
            cache: Arc::clone(cache),
            content,
            range: range.clone(),
            fill: Some(fill),
            in_memory,
            files: HashMap::new(),
            reserved_bytes,
        }))
    }

    /// `None`: a piece is missing, or there is no room.
    pub(super) fn of_cached(
        cache: &Arc<ReadCache>,
        content: Content,
        range: &Range<u64>,
    ) -> Option<Arc<Self>> {
        let file_of =
            |holder: Piece| Some((holder, cache.directory.as_ref()?.index().peek(&holder)?));
        let bytes_of = |holder: Piece| Some((holder, cache.memory.peek(&holder)?.value.clone()));

        // A file comes first, because holding it takes no memory.
        let mut files = HashMap::new();
        let mut in_memory = HashMap::new();
        let mut reserved_bytes = 0;
        for piece in Piece::all(content, range) {
            if let Some((holder, file)) = piece.holders().find_map(file_of) {
                files.insert(holder, file);
            } else {
                let (holder, bytes) = piece.holders().find_map(bytes_of)?;
                reserved_bytes += holder.size_bytes();
                in_memory.insert(holder, bytes);
            }
        }

        if !cache.holds.reserve(reserved_bytes, cache.settings.memory_bytes) {
            return None;
        }
        Some(cache.holds.add(Self {
            cache: Arc::clone(cache),
            content,
            range: range.clone(),
            fill: None,
            in_memory: Arc::new(Mutex::new(in_memory)),
            files,
            reserved_bytes,
        }))
    }

    /// The bytes from `offset` to the end of a piece, or beyond it to the end of its block.
    pub(super) async fn get(&self, piece: Piece, offset: u64) -> Option<Bytes> {
        if let Some(bytes) = self.get_from_memory(piece, offset) {
            return Some(bytes);
        }

        let holder = piece.holders().find(|holder| self.files.contains_key(holder))?;
        let file = Arc::clone(self.files.get(&holder)?);
        let bytes = self.cache.directory.as_ref()?.read(holder, file).await?;
        Some(bytes.slice(holder.place_of(offset)..))
    }

    fn get_from_memory(&self, piece: Piece, offset: u64) -> Option<Bytes> {
        let pieces = self.in_memory.lock();
        piece
            .holders()
            .find_map(|holder| Some(pieces.get(&holder)?.slice(holder.place_of(offset)..)))
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        let mut register = self.cache.holds.0.lock();
        register.reserved_bytes -= self.reserved_bytes;

        // A later hold of the same range may have taken its place.
        let key = (self.content, self.range.clone());
        if register.by_range.get(&key).is_some_and(|listed| listed.strong_count() == 0) {
            register.by_range.remove(&key);
        }
    }
}

impl Holds {
    pub fn find(&self, content: Content, range: &Range<u64>) -> Option<Arc<Hold>> {
        self.0.lock().by_range.get(&(content, range.clone()))?.upgrade()
    }

    /// Returns false if all holds together would then exceed `total_bytes_max`.
    fn reserve(&self, bytes: u64, total_bytes_max: u64) -> bool {
        let mut register = self.0.lock();
        let total_bytes = register.reserved_bytes.saturating_add(bytes);
        if total_bytes > total_bytes_max {
            return false;
        }

        register.reserved_bytes = total_bytes;
        true
    }

    fn add(&self, hold: Hold) -> Arc<Hold> {
        let key = (hold.content, hold.range.clone());
        let hold = Arc::new(hold);
        self.0.lock().by_range.insert(key, Arc::downgrade(&hold));
        hold
    }
}
