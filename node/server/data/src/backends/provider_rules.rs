//! Reports the lifecycle rules at a provider that would expire or archive the data of a backend. A new
//! backend is rejected for such a rule, but the owner of its bucket can add one at any time.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::{Instant, timeout};
use vaultaire_proto::BackendId;
use vaultaire_runtime::health::Problem;
use vaultaire_runtime::health::code::Code;
use vaultaire_storage::error::Class;

use crate::data::DataContext;

pub const PAUSE: Duration = Duration::from_secs(5);

/// Providers apply their rules once a day.
const CHECK_EVERY: Duration = Duration::from_secs(6 * 3600);

/// The shorter interval that applies while a rule is reported, or after a check that got no response.
const RECHECK_EVERY: Duration = Duration::from_secs(300);
const CHECK_MAX: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub struct ProviderRules {
    problems: BTreeMap<BackendId, Problem>,
    next_checks: BTreeMap<BackendId, Instant>,
}

impl ProviderRules {
    pub async fn step(&mut self, context: &DataContext) {
        self.next_checks.retain(|_, at| *at > Instant::now());

        for backend in context.registry.all() {
            let id = backend.id();
            if backend.is_relayed() || self.next_checks.contains_key(&id) {
                continue;
            }

            let wait = match timeout(CHECK_MAX, backend.harmful_rules()).await {
                Ok(Ok(rules)) if rules.is_empty() => {
                    self.problems.remove(&id);
                    CHECK_EVERY
                }
                Ok(Ok(rules)) => {
                    let message = format!("backend {}: {}", backend.name(), rules.join("; "));
                    self.problems.insert(
                        id,
                        Problem::new(Code::ProviderRuleHarmful, backend.name(), message),
                    );
                    RECHECK_EVERY
                }
                // Credentials that are limited to object operations cannot read the rules.
                Ok(Err(error)) if error.class() == Class::Operator => CHECK_EVERY,
                Ok(Err(_)) | Err(_) => {
                    context.targets.request_probe(id);
                    RECHECK_EVERY
                }
            };
            self.next_checks.insert(id, Instant::now() + wait);
        }

        self.problems.retain(|backend, _| context.registry.get(*backend).is_ok());
        context.metrics.health.set("provider-rules", self.problems.values().cloned());
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use async_trait::async_trait;
    use parking_lot::Mutex;
    use vaultaire_runtime::config::settings::GcSettings;
    use vaultaire_storage::backend::Backend;
    use vaultaire_storage::backends::memory::Memory;
    use vaultaire_storage::error::Error;
    use vaultaire_storage::layer::Layer;

    use super::*;
    use crate::world::TestCluster;

    #[derive(Debug)]
    struct WithRules(Memory, Mutex<Vec<String>>);

    #[async_trait]
    impl Layer for WithRules {
        fn inner(&self) -> &dyn Backend {
            &self.0
        }

        async fn harmful_rules(&self) -> Result<Vec<String>, Error> {
            Ok(self.1.lock().clone())
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_rule_that_is_added_later_is_reported_until_it_is_removed() {
        let world = TestCluster::new(GcSettings::default()).await;
        let cloud = Arc::new(WithRules(Memory::new(BackendId(9), "cloud"), Mutex::default()));
        world.context.registry.insert(cloud.clone()).unwrap();

        let mut worker = ProviderRules::default();
        let mut problems_after = async |time| {
            tokio::time::advance(time).await;
            worker.step(&world.context).await;
            world.context.metrics.problems()
        };
        assert_eq!(problems_after(PAUSE).await, []);

        cloud.1.lock().push("a rule expires blobs".to_owned());
        let problem =
            Problem::new(Code::ProviderRuleHarmful, "cloud", "backend cloud: a rule expires blobs");
        assert_eq!(problems_after(CHECK_EVERY).await, [problem]);

        cloud.1.lock().clear();
        assert_eq!(problems_after(RECHECK_EVERY).await, []);
    }
}
