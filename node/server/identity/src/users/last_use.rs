//! Records when access keys were last used. A request only records the use in memory, and only while the time in
//! the key's row is outdated. This worker commits the uses in batches.

use std::time::Duration;

use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::level::IDENTITY_LEVEL;
use vaultaire_proto::{Consistency, GroupId, Operation, TimeMs};
use vaultaire_router::local::LocalClient;

pub const PAUSE: Duration = Duration::from_secs(60);

const USES_PER_COMMAND: usize = 1000;

pub async fn flush(proposer: &Proposer, s3: &LocalClient) -> Result<(), Error> {
    if !proposer.catalog().supports(IDENTITY_LEVEL) {
        return Ok(());
    }

    let uses = s3.key_usage().take();
    let outcome = record(proposer, &uses).await;
    if outcome.is_err() {
        // A key that is used rarely must not look unused because of an election.
        for (access_key, at) in &uses {
            s3.key_usage().note(access_key, *at);
        }
    }
    outcome
}

async fn record(proposer: &Proposer, uses: &[(String, TimeMs)]) -> Result<(), Error> {
    let mut due = Vec::new();
    for (access_key, at) in uses {
        // Another node may have recorded a use meanwhile.
        let row =
            queries::stored_key(proposer.catalog(), Consistency::Stale, access_key.clone()).await?;
        if row.is_some_and(|row| row.is_use_due(*at)) {
            due.push((access_key.clone(), *at));
        }
    }

    for batch in due.chunks(USES_PER_COMMAND) {
        let operation = Operation::NoteKeyUses { uses: batch.to_vec() };
        proposer
            .commit_accepted("the last use of access keys", GroupId::CONTROL, operation)
            .await?;
    }
    Ok(())
}
