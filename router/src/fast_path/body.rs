//! Checks a body against the hash that its request has signed.

use futures::StreamExt;
use http::HeaderMap;
use http::header::CONTENT_LENGTH;
use http_body::Frame;
use http_body_util::StreamBody;
use ring::digest::{Context, SHA256};
use s3s::Body;

use super::HASH_OF_NOTHING;
use super::signature::digits;
use crate::error::Error;
use crate::error::code::Code;
use crate::error::map::boxed;
use crate::traffic;

/// `size_bytes` is the body's exact length, and not zero. With another hash, an error takes the place of its
/// last bytes: a source bucket that it is passed on to must never get all of it.
pub fn checked(body: Body, size_bytes: u64, signed: [u8; 64]) -> Body {
    let (mut hash, mut left_bytes) = (Context::new(&SHA256), size_bytes);
    Body::http_body(StreamBody::new(body.map(move |chunk| {
        let chunk = chunk?;
        hash.update(&chunk);
        left_bytes = left_bytes.saturating_sub(chunk.len() as u64);
        if left_bytes == 0 && digits(hash.clone().finish().as_ref()) != signed {
            return Err(boxed(Error::new(Code::XAmzContentSHA256Mismatch)));
        }
        Ok(Frame::data(chunk))
    })))
}

/// The same for a request without SigV4 that declares the hash and length of its body.
pub fn checked_if_declared(body: Body, headers: &HeaderMap) -> Result<Body, Error> {
    let declared =
        headers.get("x-amz-content-sha256").filter(|_| headers.contains_key(CONTENT_LENGTH));
    let hash =
        declared.and_then(|hash| <[u8; 64]>::try_from(hash.as_bytes().to_ascii_lowercase()).ok());
    let Some(hash) = hash else { return Ok(body) };

    match traffic::length(headers) {
        0 if hash == *HASH_OF_NOTHING => Ok(body),
        0 => Err(Error::new(Code::XAmzContentSHA256Mismatch)),
        size_bytes => Ok(checked(body, size_bytes, hash)),
    }
}
