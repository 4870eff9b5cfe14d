//! Converts the response of an adopted bucket's source bucket into the response to the client. It replaces the
//! bucket's name, and omits what concerns the connection, the request ID or the cluster's access key.

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use http::Response;
use http::header::{CONTENT_LENGTH, CONTENT_RANGE};
use http_body::Frame;
use http_body_util::StreamBody;
use quick_xml::escape::escape;
use s3s::{Body, StdError};
use vaultaire_storage::source_bucket::{self, AnswerBody};

use crate::accesses::AccessKind;
use crate::call::Call;
use crate::operation::S3Operation;
use crate::reply::Reply;
use crate::source_connections::SourceConnection;
use crate::source_errors::shown;

pub fn reply(call: &Call, source_bucket: &SourceConnection, answer: Response<AnswerBody>) -> Reply {
    let (head, mut body) = answer.into_parts();
    let mut headers = shown(&head.headers);
    let replacements = replacements(call, source_bucket);
    if !replacements.is_empty() {
        headers.remove(CONTENT_LENGTH);
        body = rewritten(body, replacements);
    }
    let frames = body.map_ok(Frame::data).map_err(StdError::from);
    let mut reply = Reply::new(Body::http_body_unsync(StreamBody::new(frames)));
    (*reply.status_mut(), *reply.headers_mut()) = (head.status, headers);
    reply
}

/// The XML elements of the response that name the source bucket, with the text that replaces each.
fn replacements(call: &Call, source_bucket: &SourceConnection) -> Vec<(&'static str, String)> {
    let name = source_bucket.bucket.as_str();
    let element = match (call.operation, &call.key) {
        (S3Operation::CompleteMultipartUpload, Some(key)) => {
            let place = call.address.url_of(&call.headers, &source_bucket.bucket, key.as_str());
            return vec![("Bucket", name.to_owned()), ("Location", escape(place).into_owned())];
        }
        (
            S3Operation::ListObjects | S3Operation::ListObjectsV2 | S3Operation::ListObjectVersions,
            _,
        ) => "Name",
        (
            S3Operation::ListMultipartUploads
            | S3Operation::ListParts
            | S3Operation::CreateMultipartUpload,
            _,
        ) => "Bucket",
        _ => return Vec::new(),
    };
    Vec::from_iter(
        (name != source_bucket.client.source_bucket().name).then(|| (element, name.to_owned())),
    )
}

fn rewritten(body: AnswerBody, replacements: Vec<(&'static str, String)>) -> AnswerBody {
    with_document(body, |document| async move {
        let mut text = String::from_utf8_lossy(&document).into_owned();
        for (name, value) in replacements {
            replace(&mut text, name, &value);
        }
        text.into()
    })
}

/// Changes the XML body of a response. A slow store sends white space first, which is passed on at once and
/// keeps the client's connection alive too.
pub fn with_document<F: Future<Output = Bytes> + Send + 'static>(
    body: AnswerBody,
    change: impl FnOnce(Bytes) -> F + Send + 'static,
) -> AnswerBody {
    Box::pin(stream::try_unfold(Some((body, change)), |state| async move {
        let Some((mut body, change)) = state else { return Ok(None) };
        let Some(chunk) = body.try_next().await? else { return Ok(None) };
        let text = chunk.trim_ascii();
        if text.is_empty() || text.starts_with(b"<?") && text.ends_with(b"?>") {
            return Ok(Some((chunk, Some((body, change)))));
        }
        let document = source_bucket::whole(stream::iter([Ok(chunk)]).chain(body).boxed()).await?;
        Ok(Some((change(document).await, None)))
    }))
}

/// An object key cannot be mistaken for the element, since its angle brackets are escaped.
fn replace(document: &mut String, name: &str, value: &str) -> Option<()> {
    let open = format!("<{name}>");
    let start = document.find(&open)? + open.len();
    let length = document.get(start..)?.find('<')?;
    document.replace_range(start..start + length, value);
    Some(())
}

/// The access log event for the response to a GET.
pub fn access<B>(answer: &Response<B>) -> Option<AccessKind> {
    let text = |name| answer.headers().get(name)?.to_str().ok();
    let sent_bytes = text(CONTENT_LENGTH).filter(|_| answer.status().is_success())?.parse().ok()?;
    let whole = text(CONTENT_RANGE).and_then(|range| range.rsplit_once('/')?.1.parse().ok());
    Some(AccessKind::Get { size_bytes: whole.unwrap_or(sent_bytes), sent_bytes })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn white_space_passes_at_once_and_only_the_name_changes() {
        let chunks = [
            "<?xml version=\"1.0\"?>\n",
            " ",
            "<R><Key>&lt;Bucket&gt;old</Key><Buc",
            "ket>old</Bucket></R>",
        ];
        let body = stream::iter(chunks.map(|chunk| Ok(Bytes::from(chunk)))).boxed();
        let replacements = vec![("Bucket", "new".to_owned()), ("Location", "none".to_owned())];
        let sent: Vec<Bytes> = rewritten(body, replacements).try_collect().await.unwrap();
        assert_eq!(
            sent,
            [chunks[0], chunks[1], "<R><Key>&lt;Bucket&gt;old</Key><Bucket>new</Bucket></R>"]
        );
    }
}
