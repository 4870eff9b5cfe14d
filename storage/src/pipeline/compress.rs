//! Compresses a body into the layout of `frames`, if its first frame shrinks. There is no list of file
//! types: zstd gives up on an incompressible frame in a tenth of a millisecond.
//!
//! The same content must always give the same bytes, because repair re-creates a lost blob from another
//! region's plain bytes, and encrypts it under the same key.

use std::cell::RefCell;
use std::sync::{Arc, OnceLock};

use bytes::{Bytes, BytesMut};
use crc_fast::{CrcAlgorithm, Digest};
use futures::{StreamExt, stream};
use zstd::bulk::Compressor;
use zstd::zstd_safe::CParameter;

use super::frames::{FRAME_BYTES, FrameSizes, MARKER};
use crate::backend::{ByteStream, one_chunk_stream};
use crate::error::Error;

/// Smaller bodies are stored as they come.
pub const CONTENT_BYTES_MIN: u64 = 16 * 1024;

/// By how much the first frame must shrink.
const SHRINK_PERCENT_MIN: usize = 12;
const LEVEL: i32 = 1;

/// The result of compressing a body.
#[derive(Debug)]
pub struct CompressedBody {
    pub size_bytes: u64,
    pub crc64nvme: u64,
    pub frames: FrameSizes,
}

/// Is set when the body has ended, which is at once if it has a single frame.
pub type CompressedSlot = Arc<OnceLock<CompressedBody>>;

/// Decides from the first frame whether to compress. If no slot is returned, the stream is the unchanged
/// body, errors included.
pub async fn compressed(body: ByteStream) -> (ByteStream, Option<CompressedSlot>) {
    let mut writer = FrameWriter {
        body: body.fuse(),
        pending: BytesMut::new(),
        content_bytes: 0,
        size_bytes: 0,
        crc: Digest::new(CrcAlgorithm::Crc64Nvme),
        frames: FrameSizes::default(),
        slot: CompressedSlot::default(),
    };
    let content = match writer.read_frame().await {
        Ok(content) => content,
        Err(error) => return (stream::iter([Err(error)]).boxed(), None),
    };
    let shrinks = |frame: &Vec<u8>| frame.len() * 100 <= content.len() * (100 - SHRINK_PERCENT_MIN);
    let tried = (content.len() as u64 >= CONTENT_BYTES_MIN).then(|| compress(&content));
    let Some(frame) = tried.filter(shrinks) else {
        let read = one_chunk_stream(content).chain(one_chunk_stream(writer.pending.freeze()));
        return (read.chain(writer.body).boxed(), None);
    };
    let (first, slot) = (writer.lay_out(frame), Arc::clone(&writer.slot));
    let rest = stream::try_unfold(writer, |mut writer| async move {
        if writer.slot.get().is_some() {
            return Ok(None);
        }
        // A frame takes up to a millisecond, and a fast sender would never let other requests run.
        tokio::task::yield_now().await;
        let frame = compress(&writer.read_frame().await?);
        Ok(Some((writer.lay_out(frame), writer)))
    });
    (one_chunk_stream(first).chain(rest).boxed(), Some(slot))
}

struct FrameWriter {
    body: stream::Fuse<ByteStream>,
    /// What was read beyond the last frame. It is empty only at the end of the body.
    pending: BytesMut,
    content_bytes: u64,
    size_bytes: u64,
    crc: Digest,
    frames: FrameSizes,
    slot: CompressedSlot,
}

impl FrameWriter {
    async fn read_frame(&mut self) -> Result<Bytes, Error> {
        while self.pending.len() <= FRAME_BYTES
            && let Some(chunk) = self.body.next().await
        {
            self.pending.extend_from_slice(&chunk?);
        }
        let content = self.pending.split_to(self.pending.len().min(FRAME_BYTES));
        self.content_bytes += content.len() as u64;
        Ok(content.freeze())
    }

    /// Adds the marker to the first frame, and the table to the last.
    fn lay_out(&mut self, frame: Vec<u8>) -> Bytes {
        let marker: &[u8] = if self.frames.0.is_empty() { MARKER } else { &[] };
        // The buffer is sized for incompressible data. A copy keeps a buffering backend from holding that excess.
        let mut out = [marker, &frame].concat();
        self.frames.0.push(frame.len() as u32);
        let is_last = self.pending.is_empty();
        if is_last {
            self.frames.write_table(self.content_bytes, &mut out);
        }
        self.size_bytes += out.len() as u64;
        self.crc.update(&out);
        if is_last {
            self.slot.get_or_init(|| CompressedBody {
                size_bytes: self.size_bytes,
                crc64nvme: self.crc.finalize(),
                frames: std::mem::take(&mut self.frames),
            });
        }
        out.into()
    }
}

fn compress(content: &[u8]) -> Vec<u8> {
    // One compressor per thread, not per body: its tables take half a megabyte, and senders may be slow.
    thread_local!(static COMPRESSOR: RefCell<Compressor<'static>> = {
        let mut compressor = Compressor::new(LEVEL).expect("zstd has this level");
        compressor.set_parameter(CParameter::ChecksumFlag(true)).expect("zstd has checksums");
        RefCell::new(compressor)
    });
    let frame = COMPRESSOR.with_borrow_mut(|compressor| compressor.compress(content));
    frame.expect("zstd makes room for any content")
}
