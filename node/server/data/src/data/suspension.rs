//! Suspends a move between tiers that keeps failing. Failures are counted in the move's transition row (its entry in
//! the queue of moves), so the count survives restarts and elections. The object stays readable in its current tier.

use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::tiers::FailedMove;
use vaultaire_proto::object::Location;
use vaultaire_proto::row::{MoveFailures, Transition};
use vaultaire_proto::{BackendId, Catalog, Consistency, GroupId, Operation};
use vaultaire_storage::error::Class;

use crate::data::DataContext;

/// The limit for billed attempts. Each discarded copy in a cloud may be billed for the minimum storage duration.
pub const PAID_ATTEMPTS_MAX: u32 = 5;

/// About eight hours at the mover's longest pause, so that an ordinary outage suspends no move.
pub const ATTEMPTS_MAX: u32 = 100;

/// Together, these bound the size of a command.
const PAGE: usize = 256;
const REASON_CHARS_MAX: usize = 300;

/// Why an attempt to copy bytes failed.
#[derive(Debug)]
pub struct AttemptError {
    pub error: Error,
    /// Whether the attempt transferred bytes to or from a cloud backend, and then discarded them.
    pub is_paid: bool,
}

impl<E: Into<Error>> From<E> for AttemptError {
    fn from(error: E) -> Self {
        Self { error: error.into(), is_paid: false }
    }
}

/// Whether a provider charges for transfers of this backend.
pub fn is_store(context: &DataContext, backend: BackendId) -> bool {
    context.registry.get(backend).is_ok_and(|open| !open.kind().is_of_node())
}

/// Whether a failed write is known to have stored its bytes. If the backend cannot say,
/// [`ATTEMPTS_MAX`] is the limit.
pub async fn was_stored(context: &DataContext, copy: Location, error: &Error) -> bool {
    let Error::Storage(error) = error else { return false };
    if error.class() != Class::Unknown {
        return error.class() == Class::Corrupt;
    }

    let Ok(backend) = context.registry.get(copy.backend) else { return false };
    let key = copy.key.backend_key(context.proposer.catalog().cluster().cluster);
    backend.head(&key).await.is_ok()
}

/// Counts a failure for each of these moves, and suspends those that reach a limit.
pub async fn record(
    proposer: &Proposer,
    shard: GroupId,
    failed: &[(u64, &AttemptError)],
) -> Result<(), Error> {
    for page in failed.chunks(PAGE) {
        let mut moves = Vec::new();
        let mut suspended = Vec::new();
        for &(transition, failure) in page {
            let Some(row) = find(proposer.catalog(), shard, transition).await? else { continue };
            let failures = counted(&row.failures, failure);
            if failures.is_suspended {
                suspended.push((row, &failure.error));
            }
            moves.push(FailedMove { transition, failures });
        }

        commit(proposer, shard, moves).await?;
        for (Transition { bucket, key, tier, .. }, error) in suspended {
            tracing::warn!(%bucket, %key, tier, %error, "a move is suspended");
        }
    }
    Ok(())
}

/// Resets the failures of every suspended move.
pub async fn resume(proposer: &Proposer) -> Result<(), Error> {
    let catalog = proposer.catalog();

    for shard in proposer.shards() {
        let mut after = 0;
        loop {
            let page = queries::transitions(catalog, Consistency::Linearizable, shard, after, PAGE)
                .await?;
            let Some(&(last, _)) = page.rows.last() else { break };

            let suspended = page.rows.iter().filter(|(_, row)| row.failures.is_suspended);
            let moves = suspended.map(|&(transition, _)| FailedMove {
                transition,
                failures: MoveFailures::default(),
            });
            commit(proposer, shard, moves.collect()).await?;

            if page.underway.suspended == 0 || page.rows.len() < PAGE {
                break;
            }
            after = last;
        }
    }
    Ok(())
}

/// Fails if the move is suspended, so that no caller waits for it.
pub fn ensure_not_suspended(row: &Transition) -> Result<(), Error> {
    let Transition { key, tier, failures, .. } = row;
    if !failures.is_suspended {
        return Ok(());
    }

    Err(Error::Unmet(format!(
        "the move of {key} to {tier} is suspended after {} attempts: {}; fix that, then run `vaultaire tier resume`",
        failures.attempts, failures.reason
    )))
}

/// `None`: the transition has ended.
pub async fn find(
    catalog: &dyn Catalog,
    shard: GroupId,
    transition: u64,
) -> Result<Option<Transition>, Error> {
    let after = transition.saturating_sub(1);
    let mut page = queries::transitions(catalog, Consistency::Stale, shard, after, 1).await?;
    Ok(page.rows.pop().filter(|(number, _)| *number == transition).map(|(_, row)| row))
}

fn counted(former: &MoveFailures, failure: &AttemptError) -> MoveFailures {
    let attempts = former.attempts.saturating_add(1);
    let paid_attempts = former.paid_attempts.saturating_add(failure.is_paid.into());

    MoveFailures {
        attempts,
        paid_attempts,
        is_suspended: attempts >= ATTEMPTS_MAX || paid_attempts >= PAID_ATTEMPTS_MAX,
        reason: failure.error.to_string().chars().take(REASON_CHARS_MAX).collect(),
    }
}

async fn commit(proposer: &Proposer, shard: GroupId, moves: Vec<FailedMove>) -> Result<(), Error> {
    if !moves.is_empty() {
        proposer
            .commit_accepted("failed moves", shard, Operation::SetMoveFailures { moves })
            .await?;
    }
    Ok(())
}
