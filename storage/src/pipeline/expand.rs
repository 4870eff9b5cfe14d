//! Decompresses a blob one frame at a time, so that memory does not grow with the size that the frames
//! declare. No byte is returned before the checksum of its frame has matched.

use std::cell::RefCell;

use bytes::{Bytes, BytesMut};
use futures::{StreamExt, stream};
use zstd::bulk::Decompressor;
use zstd::zstd_safe::{compress_bound, find_frame_compressed_size};

use super::frames::{FRAME_BYTES, MARKER, TABLE_MAGIC};
use super::verify::Damage;
use crate::backend::{ByteStream, one_chunk_stream};
use crate::error::Error;

pub(super) const DAMAGED_FRAME: Damage = Damage("a compressed frame is corrupt or truncated");

#[derive(Debug, Default)]
pub(super) struct Expander {
    pending: BytesMut,
    has_seen_table: bool,
}

impl Expander {
    pub fn push(&mut self, compressed: &[u8]) {
        self.pending.extend_from_slice(compressed);
    }

    /// `None`: it needs more bytes.
    pub fn next_frame(&mut self) -> Result<Option<Bytes>, Damage> {
        thread_local!(static DECOMPRESSOR: RefCell<Decompressor<'static>> = RefCell::default());
        while let Ok(size) = find_frame_compressed_size(&self.pending) {
            let frame = self.pending.split_to(size);
            self.has_seen_table = frame.starts_with(&TABLE_MAGIC.to_le_bytes());
            let content = DECOMPRESSOR.with_borrow_mut(|zstd| zstd.decompress(&frame, FRAME_BYTES));
            let mut content = content.map_err(|_| DAMAGED_FRAME)?;
            if !content.is_empty() {
                content.shrink_to_fit();
                return Ok(Some(content.into()));
            }
        }
        // The table of the largest blob is smaller than this, too.
        if self.pending.len() > compress_bound(FRAME_BYTES) { Err(DAMAGED_FRAME) } else { Ok(None) }
    }
}

/// Decompresses a whole unencrypted or decrypted blob without its catalog row. A blob that lacks the
/// compression marker is passed through unchanged.
pub async fn expanded(blob: ByteStream, subject: String) -> Result<ByteStream, Error> {
    let (mut blob, mut expander) = (blob.fuse(), Expander::default());
    while expander.pending.len() < MARKER.len()
        && let Some(chunk) = blob.next().await
    {
        expander.push(&chunk?);
    }
    if !expander.pending.starts_with(MARKER) {
        return Ok(one_chunk_stream(expander.pending.freeze()).chain(blob).boxed());
    }
    let frames = stream::try_unfold(
        (blob, expander, subject),
        |(mut blob, mut expander, subject)| async move {
            loop {
                if let Some(frame) = expander.next_frame().map_err(|damage| damage.of(&subject))? {
                    return Ok(Some((frame, (blob, expander, subject))));
                }
                match blob.next().await.transpose()? {
                    Some(chunk) => expander.push(&chunk),
                    None if expander.has_seen_table && expander.pending.is_empty() => {
                        return Ok(None);
                    }
                    None => return Err(DAMAGED_FRAME.of(&subject)),
                }
            }
        },
    );
    Ok(frames.boxed())
}
