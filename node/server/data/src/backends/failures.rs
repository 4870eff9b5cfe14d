//! Reports background work that keeps failing on an otherwise healthy backend, for example because cloud credentials
//! lack one permission. No client request reveals such a failure.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use vaultaire_proto::BackendId;
use vaultaire_runtime::health::Problem;
use vaultaire_runtime::health::code::Code;

use super::health::full_name;
use crate::data::DataContext;

/// Shorter failures are normal while a node restarts or a provider throttles.
pub const REPORTED_AFTER: Duration = Duration::from_secs(30);

#[derive(Debug)]
struct Failure {
    first: Instant,
    last: Instant,
    why: String,
}

/// The backends on which the last attempts of one worker have failed.
#[derive(Debug, Default)]
pub struct WorkerFailures(Mutex<BTreeMap<BackendId, Failure>>);

impl WorkerFailures {
    /// Records the outcome of an attempt: the reason for its failure, or `None` for a success.
    pub fn record(&self, context: &DataContext, backend: BackendId, why: Option<String>) {
        let Some(why) = why else {
            self.0.lock().remove(&backend);
            return;
        };

        context.targets.request_probe(backend);
        let mut failures = self.0.lock();
        let last = Instant::now();
        let first = failures.get(&backend).map_or(last, |failure| failure.first);
        failures.insert(backend, Failure { first, last, why });
    }

    /// Forgets the backends on which the worker has no more work.
    pub fn retain(&self, has_work: impl Fn(BackendId) -> bool) {
        self.0.lock().retain(|backend, _| has_work(*backend));
    }

    /// The failures as health problems. Omits backends for which another problem is already reported.
    pub fn problems(&self, context: &DataContext, code: Code, effect: &str) -> Vec<Problem> {
        let DataContext { targets, registry, .. } = context;
        let problem = |(id, failure): (&BackendId, &Failure)| {
            let backend = registry.get(*id).ok()?;
            let is_healthy =
                targets.is_reachable(registry, *id) && targets.condition(*id).problem.is_none();
            if !is_healthy || failure.last.duration_since(failure.first) < REPORTED_AFTER {
                return None;
            }

            let name = full_name(&*backend, context.epochs.node());
            Some(Problem::new(code, &name, format!("backend {name}: {effect}: {}", failure.why)))
        };
        self.0.lock().iter().filter_map(problem).collect()
    }
}
