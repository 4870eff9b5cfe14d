//! Reports the gaps that replication does not close by itself: versions that a link (a bucket and one destination) has
//! skipped, and writes that a restored source has lost and only its destination has. They are reported until they are
//! closed, or until an operator acknowledges them.

use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::replication::LinkChange;
use vaultaire_proto::row::link::{Contact, Link, LinkProgress, Links};
use vaultaire_proto::row::replication::{self, RecoveryPointNote, ReplicationRule};
use vaultaire_proto::{Consistency, GroupId, Operation, TimeMs};
use vaultaire_runtime::admin::{self, ReplicationLink};
use vaultaire_runtime::grpc::handler::Effect;
use vaultaire_runtime::grpc::names;
use vaultaire_runtime::handlers;

use crate::regions::ReplicationContext;

handlers! {
    context: ReplicationContext;
    AcknowledgeReplicationGapsRequest => acknowledge, |request| Effect::on(&request.bucket);
}

/// Describes the gaps of a link, with the commands that close them.
pub fn notes(
    link: &ReplicationLink,
    contact: Option<&Contact>,
    rules: &[ReplicationRule],
) -> Vec<String> {
    let ReplicationLink { bucket, remote, destination, skipped, .. } = link;
    let accept = format!("`vaultaire replication acknowledge {bucket} --to {remote}`");
    let mut notes = Vec::new();

    if *skipped > 0 {
        notes.push(format!(
            "{skipped} version(s) were skipped, because they are archived, the rule was disabled or \
             removed, or they are too old to be sent after a site was removed or restored: review them with \
             `vaultaire replication verify {bucket}`, then replicate them with `vaultaire bucket \
             replicate {bucket} --to {remote} --as {destination} --existing`, adding \
             --with-archives to restore archived ones, or accept the gap with {accept}"
        ));
    }
    if link.lost_at_ms.is_some() && contact.is_some_and(|contact| contact.is_foreign) {
        let exception = if rules.iter().all(|rule| rule.sends_existing) {
            String::new()
        } else {
            format!(
                " Objects that predate the rule are not sent, so their lost overwrites stay current \
                 until you run `vaultaire bucket replicate {bucket} --to {remote} --as \
                 {destination} --existing`."
            )
        };
        notes.push(format!(
            "this cluster was restored or rolled back, and {remote} may have later writes that were \
             lost here. Replication makes the restored versions current there again, and deletes no \
             version.{exception} Keys that were created later stay current there: copy them back \
             or delete them, then run {accept}"
        ));
    } else if link.lost_at_ms.is_some() {
        notes.push(format!(
            "this region was restored or rolled back, and {remote} has later writes that were lost \
             here: unless {remote} already replicates to this bucket, run `vaultaire bucket \
             replicate {destination} --to THIS_REGION --as {bucket} --existing` there, or accept \
             the loss with {accept}"
        ));
    }
    notes
}

/// Stops reporting a loss once the destination has sent everything that it has.
pub async fn forget_repaired_losses(
    proposer: &Proposer,
    shard: GroupId,
    links: &Links,
) -> Result<(), Error> {
    for LinkProgress { link, .. } in &links.links {
        let heard = links.heard(&link.remote).filter(|_| link.lost_at > TimeMs(0));
        let Some(heard) = heard else { continue };

        let mut notes =
            queries::recovery_point_notes(proposer.catalog(), Consistency::Stale).await?;
        notes.retain(|note| note.cluster == heard.cluster);
        if is_sent_back(link, &notes) {
            let change = LinkChange::ForgetLoss;
            let forget = Operation::ChangeLink { bucket: link.bucket, link: link.id, change };
            proposer.commit(shard, forget).await?;
        }
    }
    Ok(())
}

/// Whether the link's destination has reported a recovery point to this region since the loss.
fn is_sent_back(link: &Link, notes: &[RecoveryPointNote]) -> bool {
    let mut recovery_points = replication::recovery_points(notes).into_iter();
    notes.iter().all(|note| note.noted_at > link.lost_at)
        && recovery_points.any(|(_, recovery_point)| {
            recovery_point.bucket == link.bucket && recovery_point.until.is_some()
        })
}

async fn acknowledge(
    ctx: &ReplicationContext,
    request: admin::AcknowledgeReplicationGapsRequest,
) -> Result<admin::AcknowledgeReplicationGapsResponse, Error> {
    let bucket = names::find_bucket(&ctx.proposer, &request.bucket).await?;
    let catalog = ctx.proposer.catalog();
    let is_meant = |link: &Link| request.remote.is_empty() || request.remote == link.remote;

    let mut answer = admin::AcknowledgeReplicationGapsResponse::default();
    let mut has_links = false;
    for shard in ctx.proposer.shards() {
        let links = queries::links(catalog, Consistency::Linearizable, shard, Some(bucket.id));
        for link in links.await?.links.into_iter().map(|one| one.link).filter(is_meant) {
            has_links = true;
            if link.skipped == 0 && link.lost_at == TimeMs(0) {
                continue;
            }

            answer.skipped += link.skipped;
            answer.had_lost_writes |= link.lost_at > TimeMs(0);
            let change = LinkChange::Acknowledge;
            let operation = Operation::ChangeLink { bucket: bucket.id, link: link.id, change };
            ctx.proposer.commit_accepted(&request.bucket, shard, operation).await?;
        }
    }

    if !has_links {
        return Err(Error::Unmet(format!(
            "bucket {} does not replicate there; `vaultaire replication status` tells where it does",
            bucket.name
        )));
    }
    Ok(answer)
}
