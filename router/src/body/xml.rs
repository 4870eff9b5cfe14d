//! Reads XML bodies whole, within a bound, and verifies every checksum that came with them.

use bytes::{Bytes, BytesMut};
use futures::StreamExt;
use s3s::Body;
use s3s::xml::{Deserialize, Deserializer};
use tokio::time::Instant;
use vaultaire_storage::pipeline::checksum::Digests;

use crate::body::{elements, rewrite, verify};
use crate::call::{Call, Context};
use crate::error::Error;
use crate::error::code::Code;
use crate::memory_budget::memory_exhausted;
use crate::{access, checksum, limits};

/// Reads the body as `T`. Returns `None` if it is empty.
pub async fn read<T>(ctx: &Context, call: &mut Call) -> Result<Option<T>, Error>
where
    T: for<'xml> Deserialize<'xml>,
{
    let bytes = bytes(ctx, call).await?;
    if bytes.is_empty() { Ok(None) } else { parse_request(&bytes).map(Some) }
}

/// Parses a client's document, and refuses it if an element that asks for something would be skipped.
pub fn parse_request<T>(bytes: &[u8]) -> Result<T, Error>
where
    T: for<'xml> Deserialize<'xml>,
{
    let value = parse(bytes)?;
    elements::check(bytes)?;
    Ok(value)
}

/// Parses a whole document.
pub fn parse<T>(bytes: &[u8]) -> Result<T, Error>
where
    T: for<'xml> Deserialize<'xml>,
{
    let plain = rewrite::plain(bytes)?;
    let mut deserializer = Deserializer::new(&plain);
    let value = T::deserialize(&mut deserializer)
        .and_then(|value| deserializer.expect_eof().map(|()| value));
    value.map_err(|error| {
        tracing::debug!(%error, "malformed xml");
        Error::new(Code::MalformedXML)
    })
}

/// Reads a body that must not be empty.
pub async fn required<T>(ctx: &Context, call: &mut Call) -> Result<T, Error>
where
    T: for<'xml> Deserialize<'xml>,
{
    read(ctx, call).await?.ok_or_else(|| Error::new(Code::MissingRequestBodyError))
}

/// Reads the whole body, whatever it contains. The client decides how long that takes, so its access is
/// checked again afterwards.
pub async fn bytes(ctx: &Context, call: &mut Call) -> Result<Bytes, Error> {
    let began = Instant::now();
    let announced = checksum::announced(&call.headers)?;
    let content_md5 = verify::content_md5(call)?;
    let length = length(call)?;
    let cost = u32::try_from(length.unwrap_or(limits::XML_BODY_BYTES_MAX)).unwrap_or(u32::MAX);
    let share = tokio::time::timeout(limits::XML_PATIENCE, ctx.xml_budget.acquire_many(cost));
    let Ok(Ok(_held)) = share.await else {
        return Err(memory_exhausted());
    };
    let all = tokio::time::timeout(limits::XML_BODY_TIMEOUT, collect(call.take_body(), length));
    let bytes = all.await.map_err(|_elapsed| Error::new(Code::RequestTimeout))??;
    let mut digests = Digests::new(checksum::algorithms(announced.algorithm()));
    digests.update(&bytes);
    verify::check(&digests.finish(), content_md5, announced, call.trailers.as_ref())?;

    access::confirm_after_document(ctx, call, began).await?;
    Ok(bytes)
}

/// The announced length of the document. Only this much memory is reserved, and no more read.
fn length(call: &Call) -> Result<Option<u64>, Error> {
    match verify::announced_length(call)? {
        Some(length) if length > limits::XML_BODY_BYTES_MAX => {
            Err(Error::new(Code::MaxMessageLengthExceeded))
        }
        length => Ok(length),
    }
}

/// Copies chunks into one buffer. Kept as single bytes, they would take many times their length.
async fn collect(mut body: Body, length: Option<u64>) -> Result<Bytes, Error> {
    let bound = length.unwrap_or(limits::XML_BODY_BYTES_MAX);
    let mut whole = BytesMut::new();
    while let Some(chunk) = body.next().await {
        let chunk = chunk.map_err(|error| Error::from_body(error.as_ref()))?;
        if (whole.len() as u64).saturating_add(chunk.len() as u64) > bound {
            let code = length.map_or(Code::MaxMessageLengthExceeded, |_| Code::IncompleteBody);
            return Err(Error::new(code));
        }
        whole.extend_from_slice(&chunk);
    }
    if length.is_some_and(|length| length != whole.len() as u64) {
        return Err(Error::new(Code::IncompleteBody));
    }
    Ok(whole.freeze())
}
