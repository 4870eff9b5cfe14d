//! Caches the public keys of one OpenID Connect provider. Only a successful fetch replaces them, so they stay
//! usable during an outage of the provider.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use vaultaire_runtime::outside::Failure;

use crate::roles::signatures::PublicKey;

/// How long a cached key is accepted after its provider has withdrawn it, and while the provider is down.
const FRESH_FOR: Duration = Duration::from_secs(5 * 60);
const OUTAGE_MAX: Duration = Duration::from_secs(24 * 60 * 60);

/// How soon the provider is asked again for an unknown key, and for a known one during an outage.
const UNKNOWN_KEY_PAUSE: Duration = Duration::from_secs(1);
const OUTAGE_PAUSE: Duration = Duration::from_secs(30);

type Keys = Result<Vec<PublicKey>, Failure>;

#[derive(Debug, Default)]
pub struct KeyCache {
    state: Mutex<State>,
    /// Lets one request fetch the keys on behalf of all concurrent ones.
    fetching: tokio::sync::Mutex<()>,
}

#[derive(Debug, Default)]
struct State {
    keys: Vec<PublicKey>,
    fetched: Option<Instant>,
    attempted: Option<Instant>,
    failure: Option<Failure>,
}

impl KeyCache {
    /// The keys that may have signed a token with this key id. `fetch` runs only if it is due.
    pub async fn get(&self, id: Option<&str>, fetch: impl Future<Output = Keys>) -> Keys {
        let is_usable = self.state.lock().is_usable_during_fetch(id);
        let turn = if is_usable {
            self.fetching.try_lock().ok()
        } else {
            Some(self.fetching.lock().await)
        };

        let is_due = turn.is_some() && self.state.lock().is_due(id);
        if is_due {
            let outcome = fetch.await;
            self.state.lock().record(outcome);
        }

        let state = self.state.lock();
        let keys = state.known(id);
        match &state.failure {
            Some(failure) if keys.is_empty() => Err(failure.clone()),
            _ => Ok(keys),
        }
    }
}

impl State {
    fn known(&self, id: Option<&str>) -> Vec<PublicKey> {
        if is_within(self.fetched, OUTAGE_MAX) { matching(&self.keys, id) } else { Vec::new() }
    }

    /// An old key is used only after the provider has failed to say whether it is withdrawn.
    fn is_usable_during_fetch(&self, id: Option<&str>) -> bool {
        is_within(self.attempted, FRESH_FOR) && !self.known(id).is_empty()
    }

    fn is_due(&self, id: Option<&str>) -> bool {
        if self.known(id).is_empty() {
            return !is_within(self.attempted, UNKNOWN_KEY_PAUSE);
        }
        !is_within(self.fetched, FRESH_FOR) && !is_within(self.attempted, OUTAGE_PAUSE)
    }

    fn record(&mut self, outcome: Keys) {
        self.attempted = Some(Instant::now());
        self.failure = outcome.as_ref().err().cloned();
        if let Ok(keys) = outcome {
            self.keys = keys;
            self.fetched = self.attempted;
        }
    }
}

pub fn matching(keys: &[PublicKey], id: Option<&str>) -> Vec<PublicKey> {
    keys.iter().filter(|key| id.is_none() || key.id.as_deref() == id).cloned().collect()
}

fn is_within(moment: Option<Instant>, age: Duration) -> bool {
    moment.is_some_and(|moment| moment.elapsed() < age)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn keys_outlast_a_bounded_outage_but_not_their_withdrawal() {
        let jwk = serde_json::json!({ "kty": "OKP", "crv": "Ed25519", "kid": "a", "x": "AAAA" });
        let published = || Ok(Vec::from_iter(PublicKey::from_jwk(jwk.clone())));
        let down = || Err(Failure::Other("down".to_owned()));

        let cache = KeyCache::default();
        for (pause, id, answer, expected) in [
            (Duration::ZERO, "a", published(), Some(1)),
            (UNKNOWN_KEY_PAUSE, "b", down(), None),
            (FRESH_FOR, "a", down(), Some(1)),
            (OUTAGE_MAX, "a", down(), None),
            (UNKNOWN_KEY_PAUSE, "a", published(), Some(1)),
            (FRESH_FOR, "a", Ok(Vec::new()), Some(0)),
        ] {
            tokio::time::advance(pause).await;
            let keys = cache.get(Some(id), async { answer }).await;
            assert_eq!(keys.ok().map(|keys| keys.len()), expected, "{id} after {pause:?}");
        }
    }
}
