//! The stored form of the forecasting network that a plan has trained. Later plans reuse it until it is too old.

use std::sync::Arc;

use bytes::Bytes;
use vaultaire_learner::model::network::Ensemble;
use vaultaire_learner::model::weights;
use vaultaire_proto::prices::calendar::DAY_S;

/// The maximum age of a model. It is also used for no longer than half the length of its training log.
const AGE_S_MAX: u64 = 30 * DAY_S;

pub const SEED: u64 = 1;

/// Encodes a model for storage, prefixed with the time of its training.
pub fn stored(now_s: u64, model: &[u8]) -> Bytes {
    Bytes::from([&now_s.to_be_bytes(), model].concat())
}

/// Decodes a stored model. None: it is missing, too old or unreadable, so a new one must be trained.
pub fn usable((first_s, now_s): (u64, u64), stored: Option<&[u8]>) -> Option<Arc<Ensemble>> {
    let (trained_s, model) = stored?.split_first_chunk::<8>()?;
    let trained_s = u64::from_be_bytes(*trained_s);
    let serves_s = (trained_s.saturating_sub(first_s) / 2).min(AGE_S_MAX);
    let serves = (trained_s..trained_s.saturating_add(serves_s)).contains(&now_s);
    weights::from_bytes(serves.then_some(model)?).ok().map(Arc::new)
}
