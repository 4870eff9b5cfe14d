//! `vaultaire catalog reconcile --let-go` over the admin API: deletes what no row knows.

use std::sync::Arc;

use tokio::sync::mpsc;
use vaultaire_cluster::error::Error;
use vaultaire_proto::Operation;

use crate::admin;
use crate::operator::context::AdminContext;
use crate::verify::{Options, Verifier};

/// How many findings may wait to be ignored.
const EVENTS_MAX: usize = 64;

/// Lets deletions begin after a recovery, once sweeps can find all that no row knows.
pub async fn let_unknown_go(ctx: &AdminContext) -> Result<admin::LetUnknownGoResponse, Error> {
    ctx.ensure_groups()?;
    ctx.refresh_targets().await?;
    let (proposer, registry) = (ctx.proposer.clone(), Arc::clone(&ctx.registry));
    let targets = Arc::clone(&ctx.targets);
    let options = Options { adopts: true, ..Options::default() };
    // Nobody waits for single findings here.
    let (events, mut ignored) = mpsc::channel(EVENTS_MAX);
    let adopted = Verifier::new(proposer, registry, targets, options, events).adopt_epochs();
    let (adopted, ()) = tokio::join!(adopted, async { while ignored.recv().await.is_some() {} });
    adopted?;
    ctx.propose("deletions", Operation::LetUnknownGo).await?;
    Ok(admin::LetUnknownGoResponse {})
}
