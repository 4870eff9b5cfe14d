//! Repairs replication between sites after one was restored or rolled back. A site sends only its own writes, so the
//! writes that it has lost may have reached only some sites. Every site that notices the loss therefore offers its
//! recent versions to the others.

use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::replication::LinkChange;
use vaultaire_proto::row::link::{Heard, LinkProgress, Links};
use vaultaire_proto::row::replication::RULE_PREFIX;
use vaultaire_proto::{Consistency, GroupId, Operation};

const STALE: Consistency = Consistency::Stale;

/// Offers recent versions to the other sites if the remote's answer `heard` shows a loss. Call this before the shard
/// records `heard`, so that a new leader finds the same loss if this one fails. `links` are the shard's links to
/// `remote`.
pub async fn offer_after_loss(
    proposer: &Proposer,
    shard: GroupId,
    remote: &str,
    links: &Links,
    heard: Heard,
) -> Result<(), Error> {
    if !links.heard(remote).is_some_and(|former| shows_loss(former, heard)) {
        return Ok(());
    }

    for LinkProgress { link, .. } in &links.links {
        let extras = queries::bucket_extras(proposer.catalog(), STALE, link.bucket).await?;
        let mut rules = extras.replication.rules;
        rules.retain(|rule| rule.id.starts_with(RULE_PREFIX) && rule.xml.is_empty());
        if rules.iter().all(|rule| rule.link() != link.id) {
            continue;
        }

        for rule in rules.iter().filter(|rule| rule.remote != remote) {
            let change = LinkChange::BeginRecentPass;
            let begin = Operation::ChangeLink { bucket: link.bucket, link: rule.link(), change };
            proposer.commit_accepted("site replication", shard, begin).await?;
        }
    }
    Ok(())
}

/// Another cluster replaces a site only after its removal, which has offered the versions already.
fn shows_loss(former: Heard, new: Heard) -> bool {
    new.cluster == former.cluster
        && (new.receipt.history != former.receipt.history
            || new.rolled_back_at > former.rolled_back_at)
}
