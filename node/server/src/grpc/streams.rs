//! Answers that are streams, each made by a task of its own.

use futures::TryStreamExt;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::status;

use crate::grpc::method::Answers;

/// Streams what `work` sends until it ends or the node stops. Its error is the last answer. `work`
/// waits while a slow caller has `waiting_max` answers to read.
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
        if let Some(Err(error)) = stop.run_until_cancelled(work).await {
            // A caller who went away needs no error.
            let _ = answers.send(Err(error)).await;
        }
    });
    Answers(Box::pin(ReceiverStream::new(received).map_err(|error| status::of(&error))))
}
