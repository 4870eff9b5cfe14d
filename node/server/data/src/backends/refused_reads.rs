//! Reports backends that respond but refuse to return data, because the provider has archived it, denies access, or has
//! reached a limit. The probes of `sync` read only a backend's identity file, so this worker reads one byte of the
//! copies that clients or `verify` could not read. A file preserves the list of these copies across restarts.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::time::{Instant, timeout};
use vaultaire_cluster::data_dir::files::{self, Readers};
use vaultaire_cluster::error::Error;
use vaultaire_cluster::runtime::executor::{Executor, blocking};
use vaultaire_proto::catalog::queries;
use vaultaire_proto::object::Location;
use vaultaire_proto::stored::Stored;
use vaultaire_proto::{BackendId, Consistency};
use vaultaire_runtime::health::Problem;
use vaultaire_runtime::health::code::Code;
use vaultaire_storage::error::{Class, Error as StorageError};

use super::condition::archive_backends;
use super::health::full_name;
use crate::data::DataContext;

pub const PAUSE: Duration = Duration::from_secs(1);

const FILE: &str = "refused-reads.json";

/// Each check of a backend costs a request.
const CHECK_EVERY: Duration = Duration::from_secs(30);
const READ_MAX: Duration = Duration::from_secs(10);
const CHECK_MAX: Duration = Duration::from_secs(20);

#[derive(Debug, Default)]
pub struct RefusedReads {
    problems: BTreeMap<BackendId, Problem>,
    next_checks: BTreeMap<BackendId, Instant>,
    /// The file that preserves the failed reads. `None`: they are not saved.
    path: Option<PathBuf>,
    saved: BTreeSet<Location>,
    next_save: Option<Instant>,
}

enum Access {
    /// The copy is readable, or nothing needs to read it.
    Resolved,
    Refused(Problem),
}

impl RefusedReads {
    pub fn new(context: &DataContext, data_dir: Option<&Path>) -> Self {
        let path = data_dir.map(|folder| folder.join(FILE));
        let stored = path.as_deref().map_or(Ok(None), files::read_json::<Vec<Vec<u8>>>);
        let stored = stored.unwrap_or_else(|error| {
            tracing::warn!(%error, "the refused reads from before the restart are not known; `vaultaire verify` finds them again");
            None
        });
        let encoded = stored.unwrap_or_default();

        let saved =
            BTreeSet::from_iter(encoded.iter().filter_map(|copy| Location::decode(copy).ok()));
        for copy in &saved {
            context.targets.damaged.report_refusal(*copy);
        }
        Self { path, saved, ..Self::default() }
    }

    pub async fn step(&mut self, context: &DataContext) {
        self.next_checks.retain(|_, at| *at > Instant::now());

        for copy in context.targets.damaged.refused() {
            if self.next_checks.contains_key(&copy.backend) {
                continue;
            }

            let is_reported = self.problems.contains_key(&copy.backend);
            match timeout(CHECK_MAX, check(context, copy, is_reported)).await {
                Ok(Ok(Access::Resolved)) => {
                    context.targets.damaged.forget_refusal(copy);
                    continue;
                }
                Ok(Ok(Access::Refused(problem))) => {
                    self.problems.insert(copy.backend, problem);
                }
                Ok(Err(_)) | Err(_) => {}
            }
            self.next_checks.insert(copy.backend, Instant::now() + CHECK_EVERY);
        }

        let refused = context.targets.damaged.refused();
        self.problems.retain(|backend, _| refused.iter().any(|copy| copy.backend == *backend));
        context.metrics.health.set("refused-reads", self.problems.values().cloned());
        self.save(refused).await;
    }

    async fn save(&mut self, refused: BTreeSet<Location>) {
        let is_due = refused != self.saved && self.next_save.is_none_or(|at| at <= Instant::now());
        let Some(path) = self.path.clone().filter(|_| is_due) else { return };

        let encoded = Vec::from_iter(refused.iter().map(Stored::encode));
        let write = move || files::write_json(&path, &encoded, Readers::Owner);
        match blocking(&Executor::Threads, write).await {
            Ok(()) => self.saved = refused,
            Err(error) => {
                tracing::warn!(%error, "the refused reads could not be recorded; will retry");
                self.next_save = Some(Instant::now() + CHECK_EVERY);
            }
        }
    }
}

async fn check(context: &DataContext, copy: Location, is_reported: bool) -> Result<Access, Error> {
    let catalog = context.proposer.catalog();
    let blob = queries::blob_of(catalog, Consistency::Stale, copy.key.shard, copy).await?;
    let backends = queries::backends(catalog, Consistency::Stale).await?;
    let is_gone = backends.iter().any(|row| row.id == copy.backend && row.state.is_gone());
    if blob.is_none() || is_gone || archive_backends(catalog).await?.contains(&copy.backend) {
        return Ok(Access::Resolved);
    }

    let backend = context.registry.get(copy.backend)?;
    let key = copy.stored().key.backend_key(catalog.cluster().cluster);
    let read = timeout(READ_MAX, backend.get(&key, Some(0..1))).await.unwrap_or_else(|elapsed| {
        Err(StorageError::Unavailable {
            backend: copy.backend,
            operation: "read",
            subject: key.to_string(),
            source: elapsed.into(),
        })
    });
    let Err(error) = read else { return Ok(Access::Resolved) };

    let next_step = match error.class() {
        Class::Archived => {
            ". Then restore the archived data at the provider, and copy it back to a storage class that is read instantly"
        }
        // The regular probes detect disk outages, at no cost.
        Class::Transient | Class::Unknown if backend.kind().is_of_node() => {
            return Ok(Access::Resolved);
        }
        Class::Operator | Class::Transient | Class::Unknown => "",
        // Repair handles a copy that is missing or corrupt.
        Class::Missing | Class::Corrupt | Class::Conflict | Class::Request => {
            return Ok(Access::Resolved);
        }
    };

    // A backend that refuses every request is reported as failed.
    if !is_reported {
        backend.identify().await?;
    }

    let name = full_name(&*backend, context.epochs.node());
    let message = format!("backend {name} refuses to return stored data: {error}{next_step}");
    Ok(Access::Refused(Problem::new(Code::ReadsRefused, &name, message)))
}

#[cfg(test)]
mod tests {
    use std::ops::Range;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

    use async_trait::async_trait;
    use vaultaire_proto::BackendKey;
    use vaultaire_runtime::config::settings::GcSettings;
    use vaultaire_storage::backend::{Backend, BlobReader};
    use vaultaire_storage::backends::memory::Memory;
    use vaultaire_storage::layer::Layer;

    use super::*;
    use crate::world::TestCluster;

    #[derive(Debug)]
    struct Archiving {
        inner: Arc<Memory>,
        is_restored: AtomicBool,
        reads: AtomicU32,
    }

    #[async_trait]
    impl Layer for Archiving {
        fn inner(&self) -> &dyn Backend {
            &*self.inner
        }

        async fn get(
            &self,
            key: &BackendKey,
            range: Option<Range<u64>>,
        ) -> Result<BlobReader, StorageError> {
            self.reads.fetch_add(1, Ordering::SeqCst);
            if self.is_restored.load(Ordering::SeqCst) {
                return self.inner.get(key, range).await;
            }
            Err(StorageError::Archived { backend: self.inner.id(), key: key.clone() })
        }
    }

    /// Two objects that their provider has archived, and that a client has tried to read.
    async fn archived() -> (TestCluster, Arc<Archiving>) {
        let world = TestCluster::new(GcSettings::default()).await;
        for key in ["a", "b"] {
            world.context.targets.damaged.report_refusal(world.put(key, b"bytes").await);
        }

        let inner = Arc::clone(&world.backend);
        let backend = Arc::new(Archiving { inner, is_restored: false.into(), reads: 0.into() });
        world.context.registry.remove(world.backend_id());
        world.context.registry.insert(backend.clone()).unwrap();
        (world, backend)
    }

    async fn codes_after_a_minute(worker: &mut RefusedReads, world: &TestCluster) -> Vec<Code> {
        for _ in 0..60 {
            worker.step(&world.context).await;
            tokio::time::advance(PAUSE).await;
        }
        world.context.metrics.problems().iter().map(|problem| problem.code).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn a_refusal_is_reported_until_the_data_is_readable() {
        let (world, backend) = archived().await;
        let mut worker = RefusedReads::default();

        assert_eq!(codes_after_a_minute(&mut worker, &world).await, [Code::ReadsRefused]);
        assert_eq!(backend.reads.load(Ordering::SeqCst), 2);

        backend.is_restored.store(true, Ordering::SeqCst);
        assert_eq!(codes_after_a_minute(&mut worker, &world).await, []);
    }

    #[tokio::test(start_paused = true)]
    async fn a_refusal_outlasts_a_restart() {
        let folder = tempfile::tempdir().unwrap();
        let (world, _) = archived().await;
        RefusedReads::new(&world.context, Some(folder.path())).step(&world.context).await;

        let damaged = &world.context.targets.damaged;
        damaged.refused().into_iter().for_each(|copy| damaged.forget_refusal(copy));

        let mut restarted = RefusedReads::new(&world.context, Some(folder.path()));
        assert_eq!(codes_after_a_minute(&mut restarted, &world).await, [Code::ReadsRefused]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_refusal_ends_with_the_last_object_that_was_refused() {
        let (world, _) = archived().await;
        let mut worker = RefusedReads::default();

        world.delete("a").await;
        assert_eq!(codes_after_a_minute(&mut worker, &world).await, [Code::ReadsRefused]);

        world.delete("b").await;
        assert_eq!(codes_after_a_minute(&mut worker, &world).await, []);
    }
}
