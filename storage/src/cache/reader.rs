//! One range read through the read cache. It takes each piece (at most one block) from its fill (a store's
//! response that is being cached), from memory or from disk. On a miss it joins a fill or starts one.
//!
//! A read sends one request at most, and a second one only if another read has overtaken it by more
//! than the cache holds, or has met an error in its response.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use futures::{StreamExt, TryFutureExt, stream};

use super::fill::{Fill, FillOutcome};
use super::hold::Hold;
use super::piece::{Content, Piece};
use super::{Fetch, ReadCache};
use crate::backend::{ByteStream, one_chunk_stream};
use crate::error::Error;

/// After this many attempts to get one piece from other reads, a read fetches it alone.
const JOINS_MAX: usize = 3;

pub(super) struct Reader {
    cache: Arc<ReadCache>,
    content: Content,
    range: Range<u64>,
    offset: u64,
    fetch: Fetch,
    fill: Option<(Arc<Fill>, Role)>,
    hold: Option<Arc<Hold>>,
    /// Whether its next fill may be a shared one. Otherwise a fill gives it all remaining bytes, or
    /// the error with which it ends.
    may_share: bool,
}

#[derive(Clone, Copy)]
pub(super) enum Role {
    Started,
    Joined,
}

impl Reader {
    pub fn new(cache: Arc<ReadCache>, content: Content, range: Range<u64>, fetch: Fetch) -> Self {
        Self {
            cache,
            content,
            offset: range.start,
            range,
            fetch,
            fill: None,
            hold: None,
            may_share: true,
        }
    }

    /// `role` is this read's role in the response that fills the hold, if there is one.
    pub fn of_hold(hold: Arc<Hold>, fetch: Fetch, role: Role) -> Self {
        let mut reader =
            Self::new(Arc::clone(&hold.cache), hold.content, hold.range.clone(), fetch);
        reader.fill = hold.fill.clone().map(|fill| (fill, role));
        reader.hold = Some(hold);
        reader.may_share = false;
        reader
    }

    /// Uses a response for the whole range that is already open, and shares it with no other read.
    pub fn with_response(mut self, response: ByteStream) -> Self {
        let fill =
            Fill::new(Arc::clone(&self.cache), self.content, self.range.clone(), response, None);
        self.fill = Some((fill, Role::Started));
        self.may_share = false;
        self
    }

    /// Returns once the first bytes are there.
    pub async fn open(mut self) -> Result<ByteStream, Error> {
        let first = one_chunk_stream(self.next().await?.unwrap_or_default());
        if self.is_finished() {
            return Ok(first);
        }
        Ok(first.chain(self.into_stream()).boxed())
    }

    fn is_finished(&self) -> bool {
        self.offset >= self.range.end
    }

    pub fn into_stream(self) -> ByteStream {
        Box::pin(stream::try_unfold(self, |mut reader| async move {
            Ok(reader.next().await?.map(|chunk| (chunk, reader)))
        }))
    }

    async fn next(&mut self) -> Result<Option<Bytes>, Error> {
        if self.is_finished() {
            return Ok(None);
        }

        let (mut chunk, is_hit) = self.find_bytes().await?;
        chunk.truncate(self.piece().end.saturating_sub(self.offset) as usize);
        self.offset += chunk.len() as u64;

        if is_hit {
            self.cache.hit_bytes.fetch_add(chunk.len() as u64, Ordering::Relaxed);
        }
        Ok(Some(chunk))
    }

    /// Bytes that begin at the offset, and whether they had been fetched before.
    async fn find_bytes(&mut self) -> Result<(Bytes, bool), Error> {
        let piece = self.piece();
        let mut joins = 0;

        loop {
            // An open response comes before the cache, or its connection would idle and time out.
            if let Some((fill, role)) = self.fill.clone() {
                match (fill.read(self.offset).await, role) {
                    (FillOutcome::Fetched(bytes), _) => return Ok((bytes, false)),
                    (FillOutcome::Buffered(bytes), _) => return Ok((bytes, true)),
                    (FillOutcome::Elsewhere, _) => {}
                    (FillOutcome::Failed(error), Role::Started) => return Err(error),
                    (FillOutcome::Failed(_), Role::Joined) | (FillOutcome::Unavailable, _) => {
                        self.fill = None;
                        self.may_share = false;
                    }
                }
            }

            if let Some(bytes) = self.cache.get_from_memory(piece, self.offset) {
                return Ok((bytes, true));
            }
            if let Some(bytes) = self.cache.get_from_directory(piece, self.offset).await {
                return Ok((bytes, true));
            }
            if let Some(hold) = &self.hold
                && let Some(bytes) = hold.get(piece, self.offset).await
            {
                return Ok((bytes, true));
            }

            self.may_share &= joins < JOINS_MAX;
            joins += 1;
            if let Some(bytes) = self.join_or_start(piece) {
                return Ok((bytes, true));
            }
        }
    }

    /// Attaches to a fill for a missing piece. Returns its bytes instead if they have just arrived.
    fn join_or_start(&mut self, piece: Piece) -> Option<Bytes> {
        let rest = piece.start..self.range.end;
        // The request is sent only when the fill is read.
        let response = Box::pin((self.fetch)(rest.clone()).try_flatten_stream());
        let fill = Fill::new(Arc::clone(&self.cache), self.content, rest, response, None);

        if self.may_share {
            if let Some(other) = self.cache.fills.share(&fill, piece) {
                self.fill = Some((other, Role::Joined));
                return None;
            }
            if let Some(bytes) = self.cache.get_from_memory(piece, self.offset) {
                return Some(bytes);
            }
        }

        self.fill = Some((fill, Role::Started));
        self.may_share = false;
        None
    }

    fn piece(&self) -> Piece {
        Piece::at(self.content, &self.range, self.offset)
    }
}
