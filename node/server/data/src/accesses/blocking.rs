//! Runs the tiering planner's computations and file reads on blocking threads, because they never yield to the async
//! runtime.

use futures::stream::{self, BoxStream};
use vaultaire_cluster::error::Error;
use vaultaire_cluster::runtime::random;
use vaultaire_learner::error::Error as LearnerError;
use vaultaire_learner::spill::Record;
use vaultaire_learner::spill::spool::Spool;

pub async fn run<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, LearnerError> + Send + 'static,
) -> Result<T, Error> {
    // A simulation runs on one thread, so that it is deterministic.
    if random::is_seeded() {
        return work().map_err(Error::simulation);
    }

    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(|error| Error::engine("the tiering planner", error))?.map_err(Error::simulation)
}

/// Modifies a value on a blocking thread, and returns it.
pub async fn change<T: Send + 'static>(
    mut value: T,
    work: impl FnOnce(&mut T) -> Result<(), LearnerError> + Send + 'static,
) -> Result<T, Error> {
    run(move || work(&mut value).map(|()| value)).await
}

/// Reads the records of a file in batches.
pub fn batches<R: Record + Send + 'static>(
    spool: &Spool<R>,
    count: usize,
) -> BoxStream<'static, Result<Vec<R>, Error>> {
    Box::pin(stream::try_unfold(spool.records(), move |mut records| {
        run(move || {
            let batch: Vec<R> = records.by_ref().take(count).collect::<Result<_, _>>()?;
            Ok((!batch.is_empty()).then_some((batch, records)))
        })
    }))
}
