//! Begins the response to a slow copy before the copy is done: first a 200, then white space, and finally the
//! XML of the result or of an error. Clients and load balancers close a connection on which nothing arrives
//! for a minute, and a client that repeats a copy doubles the work.

use std::future::Future;
use std::sync::Arc;

use bytes::Bytes;
use futures::{Stream, StreamExt};
use http::header::{CONTENT_TYPE, HeaderValue};
use http_body::Frame;
use http_body_util::StreamBody;
use s3s::{Body, StdError};
use tokio::time::timeout;

use crate::call::Context;
use crate::error::Error;
use crate::limits;
use crate::markup;
use crate::reply::Reply;

/// The values with which the XML of an error identifies its request. A request that has this extension may be
/// answered early.
#[derive(Clone, Debug)]
pub struct RequestLabels {
    pub id: String,
    pub path: String,
}

/// Waits briefly for the result before it begins the response, so that an early error keeps its own status.
pub async fn answer(
    ctx: Arc<Context>,
    labels: RequestLabels,
    work: impl Future<Output = Result<Reply, Error>> + Send + 'static,
) -> Result<Reply, Error> {
    let mut work = Box::pin(work);
    if let Ok(done) = timeout(limits::ANSWER_SILENCE_MAX, &mut work).await {
        return done;
    }
    let frames = chunks(ctx, labels, work).map(|chunk| Ok::<_, StdError>(Frame::data(chunk)));
    let mut reply = Reply::new(Body::http_body_unsync(StreamBody::new(frames)));
    reply.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/xml"));
    Ok(reply)
}

fn chunks(
    ctx: Arc<Context>,
    labels: RequestLabels,
    work: impl Future<Output = Result<Reply, Error>> + Send + Unpin + 'static,
) -> impl Stream<Item = Bytes> + Send {
    // White space may follow the declaration, but not precede it.
    let first = futures::stream::iter([Bytes::from_static(markup::DECLARATION.as_bytes())]);
    let rest = futures::stream::unfold(Some((ctx, labels, work)), |state| async {
        let (ctx, labels, mut work) = state?;
        match timeout(limits::ANSWER_SILENCE_MAX, &mut work).await {
            Err(_elapsed) => Some((Bytes::from_static(b" "), Some((ctx, labels, work)))),
            Ok(done) => Some((last(&ctx, &labels, done).await, None)),
        }
    });
    first.chain(rest)
}

/// The document without its declaration.
async fn last(ctx: &Context, labels: &RequestLabels, done: Result<Reply, Error>) -> Bytes {
    let bound = usize::try_from(limits::XML_BODY_BYTES_MAX).unwrap_or(usize::MAX);
    let document = match done {
        Ok(reply) => reply.into_body().store_all_limited(bound).await.unwrap_or_default(),
        Err(error) => {
            tracing::warn!(request_id = labels.id, path = labels.path, %error, "request failed after its answer had begun");
            Bytes::from(error.xml(&labels.path, &labels.id, ctx.clock.now()))
        }
    };
    let declaration = document.windows(2).position(|pair| pair == b"?>").map_or(0, |end| end + 2);
    document.slice(declaration..)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::time::Duration;

    use super::*;
    use crate::error::code::Code;
    use crate::reply;
    use crate::test_support::world::World;

    /// The status of a reply after this time, and its body.
    async fn answered(after: Duration, done: Result<Reply, Error>) -> Result<String, Error> {
        let world = World::new().await;
        let work = async move {
            tokio::time::sleep(after).await;
            done
        };
        let labels = RequestLabels { id: "R1".to_owned(), path: "/b/k".to_owned() };
        let reply = answer(world.service.context().clone(), labels, work).await?;
        assert_eq!(reply.status(), 200);
        let body = reply.into_body().store_all_limited(10_000).await.unwrap();
        Ok(String::from_utf8(body.to_vec()).unwrap())
    }

    #[tokio::test(start_paused = true)]
    async fn a_long_copy_is_answered_before_it_is_done() {
        let document = || format!("{}<CopyObjectResult/>", markup::DECLARATION);
        let done = || Ok(reply::raw_xml(document()));
        assert_eq!(answered(Duration::from_secs(1), done()).await.unwrap(), document());
        let long = answered(limits::ANSWER_SILENCE_MAX * 5, done()).await.unwrap();
        assert!(long.starts_with(&format!("{} ", markup::DECLARATION)), "{long}");
        assert!(long.ends_with("<CopyObjectResult/>"), "{long}");
        assert_eq!(long.matches("<?xml").count(), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn an_error_has_its_status_if_it_comes_in_time() {
        let failed = || Err(Error::new(Code::NoSuchKey));
        assert!(answered(Duration::from_secs(1), failed()).await.unwrap_err().is(Code::NoSuchKey));
        let late = answered(limits::ANSWER_SILENCE_MAX * 2, failed()).await.unwrap();
        assert!(late.contains("<Error><Code>NoSuchKey</Code>"), "{late}");
        assert!(late.contains("<RequestId>R1</RequestId>"), "{late}");
    }
}
