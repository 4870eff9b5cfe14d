//! Protects the replication rules that only operators may change: those whose destination is a plain S3 service. S3
//! replaces or deletes all rules of a bucket at once, so these rules are carried over into the client's result.

use vaultaire_proto::Consistency;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::Bucket;
use vaultaire_proto::row::replication::{Replication, ReplicationRule};

use super::{invalid, role_of};
use crate::call::Context;
use crate::error::Error;
use crate::error::code::Code;

/// The rules of a configuration that only an operator may change.
pub async fn rules(ctx: &Context, of: &Replication) -> Result<Vec<ReplicationRule>, Error> {
    if of.rules.is_empty() {
        return Ok(Vec::new());
    }

    let mut remotes = queries::remotes(&*ctx.catalog, Consistency::Linearizable).await?;
    remotes.retain(|remote| remote.foreign_region.is_some());

    let is_foreign = |name: &str| remotes.iter().any(|remote| remote.name == name);
    Ok(of.rules.iter().filter(|rule| is_foreign(&rule.remote)).cloned().collect())
}

/// Adds the operators' rules that a new configuration omits.
pub fn keep(new: &mut Replication, of_operators: Vec<ReplicationRule>) -> Result<(), Error> {
    for kept in of_operators {
        match new.rules.iter().find(|rule| rule.id == kept.id) {
            None => new.rules.push(kept),
            // The check of new rules refuses any change to it, and names the operator's command.
            Some(rule) if rule.remote == kept.remote => {}
            Some(_) => {
                return Err(invalid(format!(
                    "The rule ID {:?} belongs to a rule that an operator has set; choose another ID.",
                    kept.id
                )));
            }
        }
    }
    Ok(())
}

/// The configuration after DeleteBucketReplication. Fails if the client has no rule to delete.
pub fn after_deletion(
    bucket: &Bucket,
    former: &Replication,
    of_operators: Vec<ReplicationRule>,
) -> Result<Replication, Error> {
    let Some(ReplicationRule { remote, .. }) = of_operators.first() else {
        return Ok(Replication::default());
    };

    // No client can remove the rules between sites either.
    if of_operators.len() == former.rules.iter().filter(|rule| !rule.is_of_site()).count() {
        let message = format!(
            "{remote} is a plain S3 service, so only an operator can remove rules for it: \
             `vaultaire bucket replicate {} --to {remote} --stop`. Nothing was changed.",
            bucket.name
        );
        return Err(Error::with(Code::AccessDenied, message));
    }

    Ok(Replication { role: role_of(remote), rules: of_operators })
}
