//! Determines the size of a form's file before it is forwarded, because a source bucket needs the size in advance. A
//! small file is read into memory. A large one is taken to be the form's last field, and fails if it is not.

use bytes::Bytes;
use futures::{Stream, StreamExt, TryStreamExt, stream};
use s3s::StdError;

use crate::error::Error;
use crate::error::code::Code;
use crate::error::map::boxed;

const BUFFERED_BYTES_MAX: u64 = 1 << 20;

/// Returns the file's size, and its bytes. `size_if_last` is the size that follows from the request's length.
pub async fn measure(
    file: impl Stream<Item = Result<Bytes, StdError>> + Send,
    size_if_last: Option<u64>,
) -> Result<(u64, impl Stream<Item = Result<Bytes, StdError>> + Send), Error> {
    let mut file = Box::pin(file.fuse());
    let mut buffered = Vec::new();

    let size_bytes = loop {
        if buffered.len() as u64 > BUFFERED_BYTES_MAX {
            break size_if_last.ok_or_else(unknown_size)?;
        }
        match file.try_next().await.map_err(|error| Error::from_body(error.as_ref()))? {
            Some(chunk) => buffered.extend_from_slice(&chunk),
            None => break buffered.len() as u64,
        }
    };

    let whole = Box::pin(stream::iter([Ok(Bytes::from(buffered))]).chain(file));
    let checked = stream::try_unfold((whole, size_bytes), |(mut whole, left_bytes)| async move {
        let Some(chunk) = whole.try_next().await? else {
            return if left_bytes == 0 { Ok(None) } else { Err(boxed(unknown_size())) };
        };

        let left_bytes = left_bytes.checked_sub(chunk.len() as u64);
        let left_bytes = left_bytes.ok_or_else(|| boxed(unknown_size()))?;
        Ok(Some((chunk, (whole, left_bytes))))
    });
    Ok((size_bytes, checked))
}

fn unknown_size() -> Error {
    Error::with(
        Code::NotImplemented,
        "While the bucket is adopted, a file of more than 1 MiB must be the last field of its form, \
         and the request needs a Content-Length. Nothing was stored.",
    )
}
