//! Reports the backends that keep refusing deletions. A failed deletion may be postponed or left to another leader, so
//! the report lasts until that garbage is gone, and not only until the collector's next round.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::object::Location;
use vaultaire_proto::row::BlobState;
use vaultaire_proto::{BackendId, Consistency};
use vaultaire_runtime::health::code::Code;

use crate::backends::failures::WorkerFailures;
use crate::data::DataContext;

#[derive(Debug, Default)]
pub struct FailedDeletions {
    failures: WorkerFailures,
    /// For each backend, the last blob whose deletion failed.
    undeleted: Mutex<BTreeMap<BackendId, Location>>,
}

impl FailedDeletions {
    /// Records the outcome of a round.
    pub async fn record(
        &self,
        context: &DataContext,
        backend: BackendId,
        failure: Option<(Location, String)>,
    ) {
        if let Some((blob, why)) = failure {
            self.undeleted.lock().insert(backend, blob);
            return self.failures.record(context, backend, Some(why));
        }

        let Some(blob) = self.undeleted.lock().get(&backend).copied() else { return };
        let catalog = context.proposer.catalog();
        let Ok(row) = queries::blob_row(catalog, Consistency::Stale, blob).await else { return };

        if !row.is_some_and(|row| matches!(row.state, BlobState::Garbage { .. })) {
            self.undeleted.lock().remove(&backend);
            self.failures.record(context, backend, None);
        }
    }

    pub fn publish(&self, context: &DataContext) {
        let effect = "deleted data stays stored";
        let problems = self.failures.problems(context, Code::DeletionsFailing, effect);
        context.metrics.health.set("failed-deletions", problems);
    }
}
