//! Checks that key managers decrypt their named keys, and keeps their tokens alive. Every node does
//! this, since each has its own network path to a manager.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::{StreamExt, stream};
use parking_lot::Mutex;
use tokio::time::Instant;
use vaultaire_cluster::data_dir::secrets::SecretCipher;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::level::ROLES_LEVEL;
use vaultaire_proto::row::named_key::NamedKey;
use vaultaire_proto::{Catalog, Consistency};
use vaultaire_runtime::metrics::Metrics;

use crate::encryption::manager;
use crate::encryption::renewal::{self, Lifetime};

/// How soon a new key or token is noticed.
pub const PAUSE: Duration = Duration::from_secs(2);

const CHECK_INTERVAL: Duration = Duration::from_secs(30);
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
const CONCURRENT_CHECKS_MAX: usize = 16;

/// How long before the final expiry of a token operators are warned.
const EXPIRY_NOTICE: Duration = Duration::from_secs(7 * 24 * 60 * 60);

#[derive(Debug, Default)]
pub struct KeyHealth {
    /// The last check of each key, by its number.
    checks: Mutex<BTreeMap<u32, Check>>,
}

#[derive(Debug)]
struct Check {
    row: NamedKey,
    due: Instant,
    fault: Option<(Fault, String)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    Unusable,
    /// The key works, but its token cannot be kept alive.
    TokenExpiring,
}

impl KeyHealth {
    pub async fn step(&self, catalog: &dyn Catalog, cipher: &SecretCipher, metrics: &Metrics) {
        if !catalog.supports(ROLES_LEVEL) {
            return;
        }
        let mut rows = match queries::named_keys(catalog, Consistency::Stale, None).await {
            Ok(rows) => rows,
            Err(error) => return tracing::debug!(%error, "named keys cannot be listed"),
        };
        rows.retain(|row| row.manager.is_some() && !row.is_deleted);

        self.checks.lock().retain(|number, _| rows.iter().any(|row| row.number == *number));
        rows.retain(|row| self.is_due(row));
        stream::iter(rows)
            .for_each_concurrent(CONCURRENT_CHECKS_MAX, |row| self.check(cipher, row))
            .await;

        metrics.named_keys_checked(
            self.messages(Fault::Unusable).len(),
            self.messages(Fault::TokenExpiring).len(),
        );
    }

    /// One line for each key with this fault, including the next step.
    pub fn messages(&self, kind: Fault) -> Vec<String> {
        let checks = self.checks.lock();
        let faults = checks.values().filter_map(|check| check.fault.clone());
        faults.filter(|(fault, _)| *fault == kind).map(|(_, message)| message).collect()
    }

    /// The faults of these keys. A check from before a key's manager or token changed does not count.
    pub fn by_number(&self, rows: &[NamedKey]) -> Vec<(u32, String)> {
        let checks = self.checks.lock();
        checks
            .iter()
            .filter(|(_, check)| {
                rows.iter()
                    .any(|row| row.number == check.row.number && row.manager == check.row.manager)
            })
            .filter_map(|(number, check)| Some((*number, check.fault.clone()?.1)))
            .collect()
    }

    fn is_due(&self, row: &NamedKey) -> bool {
        let checks = self.checks.lock();
        checks.get(&row.number).is_none_or(|last| last.row != *row || last.due <= Instant::now())
    }

    async fn check(&self, cipher: &SecretCipher, row: NamedKey) {
        let (fault, interval) = probe(cipher, &row).await;

        let mut checks = self.checks.lock();
        let before = checks.remove(&row.number).and_then(|last| last.fault).map(|(kind, _)| kind);
        if let Some((kind, problem)) = &fault
            && before != Some(*kind)
        {
            tracing::warn!(key = row.name, problem, "a named key needs attention");
        }
        checks.insert(row.number, Check { row, due: Instant::now() + interval, fault });
    }
}

/// Returns what is wrong, and the time until the next check.
async fn probe(cipher: &SecretCipher, row: &NamedKey) -> (Option<(Fault, String)>, Duration) {
    let Some(key_manager) = &row.manager else { return (None, CHECK_INTERVAL) };
    let name = &row.name;
    let command = format!("`vaultaire encryption key set-manager {name}`");

    // The token is renewed first, so that it outlasts a fault of the key.
    let lifetime = renewal::renew(cipher, row.number, key_manager).await;
    if let Err(failure) = manager::open(cipher, row).await {
        let message = format!(
            "key {name} is unusable, since its manager does not decrypt it: {failure}. \
             Fix the manager, or supply a new token with {command}"
        );
        return (Some((Fault::Unusable, message)), RETRY_INTERVAL);
    }

    let interval = match lifetime {
        Ok(Lifetime::Renewable(left) | Lifetime::Final(left)) => CHECK_INTERVAL.min(left / 4),
        Ok(Lifetime::Unlimited) => CHECK_INTERVAL,
        Err(_) => RETRY_INTERVAL,
    };
    let warning = match lifetime {
        Ok(Lifetime::Final(left)) if left < EXPIRY_NOTICE => Some(format!(
            "the token of key {name} expires in {} and cannot be extended. Supply a periodic token with {command}",
            humantime::format_duration(left)
        )),
        Ok(Lifetime::Final(_) | Lifetime::Renewable(_) | Lifetime::Unlimited) => None,
        Err(failure) => Some(format!(
            "the manager of key {name} does not renew its token: {failure}. \
             Allow the token to call auth/token/lookup-self and auth/token/renew-self"
        )),
    };
    (warning.map(|message| (Fault::TokenExpiring, message)), interval)
}
