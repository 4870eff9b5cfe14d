//! Streaming responses of the admin API. Each is produced by a separate task.

use futures::TryStreamExt;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::status;
use vaultaire_proto::CatalogError;

use crate::grpc::method::Answers;

/// Streams the messages that `work` sends, followed by its error, if any. A stream that the node's shutdown
/// interrupts also ends with an error, so that no caller mistakes it for complete. `work` blocks while a slow
/// caller has `waiting_max` unread messages.
pub fn start<T, W>(
    stop: &CancellationToken,
    waiting_max: usize,
    work: impl FnOnce(mpsc::Sender<Result<T, Error>>) -> W,
) -> Answers<T>
where
    T: Send + 'static,
    W: Future<Output = Result<(), Error>> + Send + 'static,
{
    let (answers, received) = mpsc::channel(waiting_max);
    let (stop, work) = (stop.clone(), work(answers.clone()));
    tokio::spawn(async move {
        let outcome = stop.run_until_cancelled(work).await;
        if let Err(error) = outcome.unwrap_or(Err(Error::Catalog(CatalogError::Stopped))) {
            // A caller that has disconnected needs no error.
            let _ = answers.send(Err(error)).await;
        }
    });
    Answers(Box::pin(ReceiverStream::new(received).map_err(|error| status::of(&error))))
}

/// Cancels a long search as soon as its caller disconnects, instead of at its next message.
pub async fn unless_left<T, A>(
    answers: &mpsc::Sender<A>,
    search: impl Future<Output = T>,
) -> Option<T> {
    tokio::select! {
        biased;
        found = search => Some(found),
        () = answers.closed() => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_search_ends_when_its_caller_leaves() {
        let (ended, outcome) = tokio::sync::oneshot::channel();
        let answers = start::<(), _>(&CancellationToken::new(), 1, |answers| async move {
            ended.send(unless_left(&answers, std::future::pending::<()>()).await).unwrap();
            Ok(())
        });

        drop(answers);
        assert_eq!(outcome.await, Ok(None));
    }

    #[tokio::test]
    async fn a_stream_that_a_stop_cuts_short_ends_with_an_error() {
        let stop = CancellationToken::new();
        let mut answers = start::<(), _>(&stop, 1, |_| std::future::pending());

        stop.cancel();
        assert!(
            answers.message().await.is_err_and(|status| status.code() == tonic::Code::Unavailable)
        );
    }
}
