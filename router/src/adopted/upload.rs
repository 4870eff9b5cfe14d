//! Streams the body of a PUT or of a part to an adopted bucket's source bucket. The last bytes are withheld until the
//! client's signature has been fully verified, so that the store never gets all of a body that is refused here.
//! Checksums are forwarded in their header or trailer, and are also verified here: a store may ignore an algorithm.

use std::sync::Arc;

use bytes::Bytes;
use futures::channel::mpsc::{self, Sender};
use futures::{SinkExt, StreamExt, stream};
use http::header::{CONTENT_ENCODING, CONTENT_LENGTH};
use http::{HeaderMap, HeaderValue, Method, Response};
use s3s::Body;
use tokio::time::Instant;
use vaultaire_proto::command::migration::PermitMode;
use vaultaire_proto::object::ChecksumAlgorithm;
use vaultaire_proto::row::Bucket;
use vaultaire_storage::pipeline::checksum::{Algorithms, Digests};
use vaultaire_storage::source_bucket::{AnswerBody, Payload, SourceRequest};

use super::permit::Permit;
use super::{permissions, request};
use crate::accesses::AccessKind;
use crate::body::{store, verify};
use crate::call::{Call, Context};
use crate::checksum::{self, AnnouncedChecksum};
use crate::error::Error;
use crate::error::code::Code;
use crate::source_connections::SourceConnection;
use crate::source_errors;

/// The size of the chunks before a trailer. MinIO takes none above 16 MiB.
const CHUNK_BYTES: u64 = 1 << 20;

/// Enough for all the pieces that an empty body is framed into.
const PIECES_WAITING_MAX: usize = 2;

const SHORT_BYTES_MAX: u64 = 1 << 20;

/// A long PUT takes its permit only for its last bytes, so that it does not delay a cutover.
pub fn is_long(call: &Call) -> Result<bool, Error> {
    let is_put = call.operation.puts_object();
    Ok(is_put && store::size(call)?.is_some_and(|size_bytes| size_bytes > SHORT_BYTES_MAX))
}

pub async fn send(
    ctx: &Arc<Context>,
    call: &mut Call,
    bucket: &Bucket,
    source_bucket: &SourceConnection,
    permit: &mut Permit,
) -> Result<Response<AnswerBody>, Error> {
    let size_bytes = store::size(call)?.ok_or_else(|| Error::new(Code::MissingContentLength))?;
    let trailer = match checksum::announced(&call.headers)? {
        AnnouncedChecksum::Trailer(algorithm) => Some(algorithm),
        _ => None,
    };
    let framing = Framing { size_bytes, trailer, sent_bytes: 0 };
    let (body, (tx, rx)) = (call.take_body(), mpsc::channel(PIECES_WAITING_MAX));
    let payload = if trailer.is_some() { Payload::Trailed } else { Payload::Plain };
    let mut request =
        SourceRequest { payload: payload(rx.boxed()), ..request::of(call, Method::PUT) };
    framing.announce(&mut request.headers);
    let pump = pump(ctx, call, bucket, body, framing, tx, permit);
    let answer = source_bucket.send(request);
    let answer = match size_bytes {
        // Its headers are the whole request.
        0 => {
            pump.await?;
            answer.await?
        }
        // The store may refuse the request before it has the whole body.
        _ => tokio::select! {
            biased;
            Err(error) = pump => return Err(error),
            answer = answer => answer?,
        },
    };
    if call.operation.puts_object() {
        ctx.log_access(&bucket.name, call.object_key()?, AccessKind::Put { size_bytes });
    }
    Ok(answer)
}

/// If the store stops reading the body, its response says why.
async fn pump(
    ctx: &Arc<Context>,
    call: &Call,
    bucket: &Bucket,
    mut body: Body,
    mut framing: Framing,
    mut tx: Sender<Bytes>,
    permit: &mut Permit,
) -> Result<(), Error> {
    let announced = checksum::announced(&call.headers)?;
    let md5 = announced.algorithm() == Some(ChecksumAlgorithm::Md5);
    let mut digests =
        Digests::new(Algorithms { md5, ..checksum::algorithms(announced.algorithm()) });

    let (began, mut last) = (Instant::now(), Vec::new());
    while let Some(chunk) = body.next().await {
        let chunk = chunk.map_err(|error| Error::from_body(error.as_ref()))?;
        digests.update(&chunk);

        let pieces = framing.pieces(chunk)?;
        if framing.is_complete() {
            last.extend(pieces);
        } else if tx.send_all(&mut stream::iter(pieces).map(Ok)).await.is_err() {
            return Ok(());
        }
    }
    if !framing.is_complete() {
        return Err(Error::new(Code::IncompleteBody));
    }
    verify::check(&digests.finish(), None, announced, call.trailers.as_ref())?;

    if let Some(algorithm) = framing.trailer {
        last.push(trailer(algorithm, &verify::trailing(call.trailers.as_ref(), algorithm)?).into());
    }
    permissions::confirm(ctx, call, bucket, began).await?;

    if is_long(call)? && !permit.is_held() {
        let keys = [call.object_key()?.clone()];
        *permit = Permit::acquire(ctx, call, bucket, &keys, PermitMode::Shared)
            .await?
            .ok_or_else(source_errors::changing)?;
    }

    let finish = async {
        let _ = tx.send_all(&mut stream::iter(last).map(Ok)).await;
        Ok(())
    };
    permit.protect(finish).await
}

fn trailer(algorithm: ChecksumAlgorithm, value: &[u8]) -> String {
    format!("0\r\n{}:{}\r\n\r\n", checksum::header(algorithm), checksum::encode_part(value))
}

/// How a body is sent: as it is, or in chunks before a trailer.
struct Framing {
    size_bytes: u64,
    trailer: Option<ChecksumAlgorithm>,
    sent_bytes: u64,
}

impl Framing {
    fn announce(&self, headers: &mut HeaderMap) {
        let Some(algorithm) = self.trailer else {
            headers.insert(CONTENT_LENGTH, self.size_bytes.into());
            return;
        };
        let around =
            |size: u64| if size == 0 { 0 } else { format!("{size:x}\r\n\r\n").len() as u64 };
        let frames = self.size_bytes / CHUNK_BYTES * around(CHUNK_BYTES)
            + around(self.size_bytes % CHUNK_BYTES);
        let end = trailer(algorithm, &vec![0; checksum::value_bytes(algorithm)]).len() as u64;
        headers.insert(CONTENT_LENGTH, (self.size_bytes + frames + end).into());
        headers.insert("x-amz-decoded-content-length", self.size_bytes.into());
        headers.insert("x-amz-trailer", HeaderValue::from_static(checksum::header(algorithm)));
        let own = headers.remove(CONTENT_ENCODING).map(|own| [own.as_bytes(), b","].concat());
        let both = HeaderValue::try_from([&own.unwrap_or_default()[..], b"aws-chunked"].concat());
        headers.extend(both.map(|both| (CONTENT_ENCODING, both)));
    }

    fn is_complete(&self) -> bool {
        self.sent_bytes == self.size_bytes
    }

    /// What is sent for the next bytes of the body.
    fn pieces(&mut self, mut bytes: Bytes) -> Result<Vec<Bytes>, Error> {
        if self.sent_bytes.saturating_add(bytes.len() as u64) > self.size_bytes {
            return Err(Error::new(Code::IncompleteBody));
        }
        let mut pieces = Vec::new();
        while !bytes.is_empty() {
            let offset = self.sent_bytes % CHUNK_BYTES;
            let room = (CHUNK_BYTES - offset).min(self.size_bytes - self.sent_bytes);
            let piece = bytes.split_to(bytes.len().min(room as usize));
            self.sent_bytes += piece.len() as u64;
            let is_framed = self.trailer.is_some();
            let head = (is_framed && offset == 0).then(|| Bytes::from(format!("{room:x}\r\n")));
            let tail =
                (is_framed && piece.len() as u64 == room).then(|| Bytes::from_static(b"\r\n"));
            pieces.extend([head, Some(piece), tail].into_iter().flatten());
        }
        Ok(pieces)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chunks_have_the_announced_length_however_the_bytes_arrive() {
        const MIB: usize = CHUNK_BYTES as usize;
        let algorithm = ChecksumAlgorithm::Crc32;
        for size in [0, 1, 15, 16, MIB - 1, MIB, MIB + 1, 2 * MIB] {
            let body: Vec<u8> = (0..size).map(|place| place as u8).collect();
            let framed = |chunk: &[u8]| {
                [format!("{:x}\r\n", chunk.len()).as_bytes(), chunk, b"\r\n"].concat()
            };
            let expected: Vec<u8> = body.chunks(MIB).flat_map(framed).collect();
            for step in [7001, MIB, 3 * MIB] {
                let mut framing =
                    Framing { size_bytes: size as u64, trailer: Some(algorithm), sent_bytes: 0 };
                let mut headers = HeaderMap::new();
                framing.announce(&mut headers);
                let pieces = body
                    .chunks(step)
                    .flat_map(|bytes| framing.pieces(bytes.to_vec().into()).unwrap());
                let sent = pieces.collect::<Vec<_>>().concat();
                assert!(sent == expected && framing.is_complete(), "{size} in steps of {step}");
                let length = sent.len() + trailer(algorithm, &[1, 2, 3, 4]).len();
                assert_eq!(headers[CONTENT_LENGTH], length.to_string());
                assert!(framing.pieces(Bytes::from_static(b"x")).is_err());
            }
        }
    }
}
