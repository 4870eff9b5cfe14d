//! Caches the results of the last health checks, which are too slow to run whenever metrics are read.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use vaultaire_data::repair::copy_policies::CopyPolicies;
use vaultaire_runtime::admin;
use vaultaire_runtime::health::{ClusterHealth, Problem};

use crate::observe::broken_links::SilentNodes;

pub const PAUSE: Duration = Duration::from_secs(5);

/// The checks of the configuration read all users, buckets and share links.
const CONFIGURATION_AGE_MAX: Duration = Duration::from_secs(5 * 60);

#[derive(Debug)]
pub struct ClusterCheck {
    pub info: admin::GetInfoResponse,
    /// See [`ClusterHealth::is_complete`].
    pub is_complete: bool,
}

#[derive(Debug, Default)]
pub struct HealthMonitor {
    /// `None` while the node starts, and after a failed check.
    pub cluster: Mutex<Option<ClusterCheck>>,
    pub policies: tokio::sync::Mutex<CopyPolicies>,
    pub silent_nodes: Mutex<SilentNodes>,
    configuration: Mutex<Option<(Instant, Vec<Problem>)>>,
}

impl HealthMonitor {
    pub fn configuration(&self) -> Vec<Problem> {
        self.configuration.lock().clone().map(|(_, problems)| problems).unwrap_or_default()
    }

    pub fn set_configuration(&self, problems: Vec<Problem>) {
        *self.configuration.lock() = Some((Instant::now(), problems));
    }

    pub fn is_configuration_due(&self) -> bool {
        self.configuration
            .lock()
            .as_ref()
            .is_none_or(|(at, _)| at.elapsed() >= CONFIGURATION_AGE_MAX)
    }
}

impl ClusterHealth for HealthMonitor {
    fn problems(&self) -> Option<Vec<Problem>> {
        Some(self.cluster.lock().as_ref()?.info.problems.iter().map(Problem::from_admin).collect())
    }

    fn is_complete(&self) -> bool {
        self.cluster.lock().as_ref().is_some_and(|check| check.is_complete)
    }
}
