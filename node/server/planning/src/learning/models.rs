//! The network that a plan has trained, which the next plans use for a while.

use std::sync::Arc;

use bytes::Bytes;
use vaultaire_learner::model::network::Ensemble;
use vaultaire_learner::model::weights;
use vaultaire_proto::prices::calendar::DAY_S;

/// A model is used this long at most, and no longer than half of the time it was trained on.
const AGE_S_MAX: u64 = 30 * DAY_S;

pub const SEED: u64 = 1;

/// Puts the time of training before a model.
pub fn stored(now_s: u64, model: &[u8]) -> Bytes {
    Bytes::from([&now_s.to_be_bytes(), model].concat())
}

/// None: there is none, or it is too old or cannot be read, and another one is trained.
pub fn usable((first_s, now_s): (u64, u64), stored: Option<&[u8]>) -> Option<Arc<Ensemble>> {
    let (trained_s, model) = stored?.split_first_chunk::<8>()?;
    let trained_s = u64::from_be_bytes(*trained_s);
    let serves_s = (trained_s.saturating_sub(first_s) / 2).min(AGE_S_MAX);
    let serves = (trained_s..trained_s.saturating_add(serves_s)).contains(&now_s);
    weights::from_bytes(serves.then_some(model)?).ok().map(Arc::new)
}
