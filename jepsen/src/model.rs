//! A store in memory that behaves like S3, with delays, lost answers, and optionally a bug. It
//! tests the checkers, and no verdict on the real server depends on it.

pub mod bug;
mod state;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use self::bug::Bug;
use self::state::StoreState;
use crate::operation::{Attempt, Call, End, Request, RequestKind};
use crate::workload::run::Store;

/// The longest delay of a request or an answer.
const PAUSE_MAX_US: u64 = 5_000;

/// How long after the client gave up a write may still take effect.
const LATE_MAX_US: u64 = 200_000;

/// How many of 1,000 requests are lost. As many writes are delayed, and answers lost.
const LOST_PER_MILLE: u32 = 8;

/// In how many of 100 opportunities the bug appears.
const BUG_PERCENT: u32 = 10;

#[derive(Clone, Debug)]
pub struct Model {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    bug: Option<Bug>,
    state: Mutex<StoreState>,
    /// The responses to writes by invocation ID, for [`Bug::ReplayedResponse`].
    responses: Mutex<BTreeMap<u64, Vec<(Call, End)>>>,
    rng: Mutex<StdRng>,
}

impl Model {
    pub fn new(seed: u64, bug: Option<Bug>) -> Self {
        let rng = Mutex::new(StdRng::seed_from_u64(seed));
        Self {
            inner: Arc::new(Inner {
                bug,
                state: Mutex::default(),
                responses: Mutex::default(),
                rng,
            }),
        }
    }
}

impl Store for Model {
    fn nodes(&self) -> u32 {
        3
    }

    /// No write is delayed for a whole second.
    fn rejects_superseded_attempts(&self) -> bool {
        true
    }

    async fn execute(&self, _node: u32, call: &Call, attempt: Attempt) -> End {
        let inner = &self.inner;
        inner.pause(PAUSE_MAX_US).await;
        let fate = inner.roll(1_000);
        if fate < LOST_PER_MILLE {
            return End::Info("the request was lost".to_owned());
        }
        if fate < LOST_PER_MILLE * 2 {
            let (inner, call) = (inner.clone(), call.clone());
            tokio::spawn(async move {
                inner.pause(LATE_MAX_US).await;
                inner.state().apply(&call, None);
            });
            return End::Info("no answer in time".to_owned());
        }
        let end = inner.serve(call, attempt).await;
        inner.pause(PAUSE_MAX_US).await;
        match fate < LOST_PER_MILLE * 3 {
            true => End::Info("the answer was lost".to_owned()),
            false => end,
        }
    }
}

impl Inner {
    async fn serve(self: &Arc<Self>, call: &Call, attempt: Attempt) -> End {
        let bug = self.bug.filter(|_| self.roll(100) < BUG_PERCENT);
        match (bug, &call.request) {
            (Some(Bug::ReplayedResponse), request) if request.is_write() => {
                self.replay(call, attempt)
            }
            (Some(Bug::LostWrite), Request::Put { .. }) => {
                // The write goes to a copy, so the answer is correct but nothing is stored.
                self.state().clone().apply(call, None)
            }
            (Some(Bug::DoubleApply), Request::Put { .. }) => {
                let end = self.state().apply(call, None);
                if matches!(end, End::Ok(_)) {
                    let (inner, call) = (self.clone(), call.clone());
                    tokio::spawn(async move {
                        inner.pause(LATE_MAX_US).await;
                        inner.state().apply(&call.unconditional(), None);
                    });
                }
                end
            }
            (Some(Bug::NonAtomicCreate), request) if request.kind() == RequestKind::Create => {
                let looked = self.state().clone().apply(call, None);
                if !matches!(looked, End::Ok(_)) {
                    return looked;
                }
                self.pause(PAUSE_MAX_US).await;
                self.state().apply(&call.unconditional(), None)
            }
            (Some(Bug::IgnoredMatch), request) if request.kind() == RequestKind::Swap => {
                self.state().apply(&call.unconditional(), None)
            }
            (bug, _) => self.state().apply(call, bug),
        }
    }

    /// Executes a call only if no equal one had its invocation ID.
    fn replay(&self, call: &Call, attempt: Attempt) -> End {
        let mut responses = self.responses.lock().unwrap_or_else(PoisonError::into_inner);
        let earlier = responses.entry(attempt.invocation).or_default();
        if let Some((_, end)) = earlier.iter().find(|(earlier, _)| earlier == call) {
            return end.clone();
        }

        let end = self.state().apply(call, None);
        earlier.push((call.clone(), end.clone()));
        end
    }

    fn state(&self) -> MutexGuard<'_, StoreState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn roll(&self, sides: u32) -> u32 {
        self.rng.lock().unwrap_or_else(PoisonError::into_inner).random_range(0..sides)
    }

    async fn pause(&self, most_us: u64) {
        let most_us = u32::try_from(most_us).unwrap_or(u32::MAX);
        tokio::time::sleep(Duration::from_micros(u64::from(self.roll(most_us)))).await;
    }
}

#[cfg(test)]
mod tests;
