//! Retries queries and commands until one deadline. Only this module retries: its callers choose
//! the time limit, and the layers below try once.

use std::time::Duration;

use tokio::time::{Instant, sleep_until, timeout_at};
use vaultaire_proto::{CatalogError, GroupId, Response};

const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Retries a query until it is answered. A timeout has changed nothing.
pub async fn retry_query<T, A: Future<Output = Result<T, CatalogError>>>(
    group: GroupId,
    wait: Duration,
    attempt: impl FnMut() -> A,
) -> Result<T, CatalogError> {
    retry(group, wait, CatalogError::NoLeader { group }, attempt).await
}

/// Retries one command until its outcome is definite. This is safe because `apply` answers a
/// repeated request id as it did the first time. After a timeout the command may still take effect.
pub async fn retry_command<A: Future<Output = Result<Response, CatalogError>>>(
    group: GroupId,
    wait: Duration,
    attempt: impl FnMut() -> A,
) -> Result<Response, CatalogError> {
    retry(group, wait, CatalogError::OutcomeUnknown { group }, attempt).await
}

async fn retry<T, A: Future<Output = Result<T, CatalogError>>>(
    group: GroupId,
    wait: Duration,
    cut_off: CatalogError,
    mut attempt: impl FnMut() -> A,
) -> Result<T, CatalogError> {
    let deadline = Instant::now() + wait;
    let mut reported = CatalogError::NoLeader { group };
    while Instant::now() < deadline {
        let error = match timeout_at(deadline, attempt()).await {
            Ok(Ok(answer)) => return Ok(answer),
            Ok(Err(error)) => error,
            Err(_) => cut_off.clone(),
        };
        let is_final = match &error {
            CatalogError::Stopped
            | CatalogError::Unsupported
            | CatalogError::WrongAnswer { .. } => true,
            CatalogError::NoLeader { .. }
            | CatalogError::Busy { .. }
            | CatalogError::OutcomeUnknown { .. } => false,
        };
        // Once an attempt has an unknown outcome, no later failure can prove that nothing changed.
        if !matches!(reported, CatalogError::OutcomeUnknown { .. }) {
            reported = error;
        }
        if is_final {
            break;
        }
        sleep_until(deadline.min(Instant::now() + RETRY_PAUSE)).await;
    }
    Err(reported)
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::*;

    const GROUP: GroupId = GroupId(1);
    const WAIT: Duration = Duration::from_secs(8);
    const NO_LEADER: CatalogError = CatalogError::NoLeader { group: GROUP };
    const BUSY: CatalogError = CatalogError::Busy { group: GROUP };
    const UNKNOWN: CatalogError = CatalogError::OutcomeUnknown { group: GROUP };

    type Outcome = Result<Response, CatalogError>;

    /// Commits a command whose attempts take this long and end like this; the last end repeats.
    async fn committed(takes: Duration, ends: &[Outcome]) -> Outcome {
        let mut ends: VecDeque<Outcome> = ends.iter().cloned().collect();
        let began = Instant::now();
        let outcome = retry_command(GROUP, WAIT, || {
            let end = if ends.len() > 1 { ends.pop_front() } else { ends.front().cloned() };
            async move {
                tokio::time::sleep(takes).await;
                end.unwrap_or(Err(NO_LEADER))
            }
        })
        .await;
        assert!(began.elapsed() <= WAIT, "it took {:?}", began.elapsed());
        outcome
    }

    #[tokio::test(start_paused = true)]
    async fn all_attempts_together_have_one_deadline() {
        let seconds = Duration::from_secs;
        assert_eq!(committed(seconds(0), &[Err(NO_LEADER)]).await, Err(NO_LEADER));
        assert_eq!(committed(seconds(0), &[Err(BUSY)]).await, Err(BUSY));
        assert_eq!(committed(seconds(3), &[Err(NO_LEADER)]).await, Err(UNKNOWN), "it was cut off");
        assert_eq!(committed(seconds(3600), &[Ok(Response::Done)]).await, Err(UNKNOWN));
        let late = [Err(UNKNOWN), Err(NO_LEADER), Err(BUSY), Ok(Response::Done)];
        assert_eq!(committed(seconds(1), &late).await, Ok(Response::Done));
    }

    #[tokio::test(start_paused = true)]
    async fn what_may_have_happened_is_never_called_failed() {
        let none = Duration::ZERO;
        assert_eq!(committed(none, &[Err(UNKNOWN), Err(NO_LEADER)]).await, Err(UNKNOWN));
        let stopped: Outcome = Err(CatalogError::Stopped);
        assert_eq!(committed(none, &[Err(UNKNOWN), stopped.clone()]).await, Err(UNKNOWN));
        assert_eq!(committed(none, &[Err(NO_LEADER), stopped.clone()]).await, stopped);
    }

    #[tokio::test(start_paused = true)]
    async fn a_question_that_is_cut_off_changed_nothing() {
        let never = || std::future::pending::<Result<(), CatalogError>>();
        assert_eq!(retry_query(GROUP, WAIT, never).await, Err(NO_LEADER));
        let at_once = || std::future::ready(Ok(()));
        let late = retry_query(GROUP, Duration::ZERO, at_once).await;
        assert_eq!(late, Err(NO_LEADER), "it is too late");
    }
}
