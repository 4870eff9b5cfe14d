//! Who may add a replication rule. A rule reads and writes with the rights of the bucket's owner, so it
//! must not lend them to its author. AWS requires `iam:PassRole` for that reason.

use vaultaire_proto::policy::actions::OPERATE;
use vaultaire_proto::row::Bucket;
use vaultaire_proto::row::replication::ReplicationRule;

use crate::access;
use crate::access::rules::SignerPolicies;
use crate::call::{Call, Context};
use crate::error::Error;
use crate::error::code::Code;

pub async fn check(
    ctx: &Context,
    call: &Call,
    bucket: &Bucket,
    (former, new): (&[ReplicationRule], &[ReplicationRule]),
) -> Result<(), Error> {
    let is_owner = call.identity.signer()? == bucket.owner;
    let has_owner_rights = is_owner && call.identity.narrowing_policies().next().is_none();

    let added = Vec::from_iter(new.iter().filter(|rule| !former.contains(rule)));
    if added.is_empty() || access::allows_on_cluster(ctx, call, OPERATE).await? {
        return Ok(());
    }

    if let Some(rule) =
        added.iter().find(|rule| rule.destination != bucket.name && !has_owner_rights)
    {
        let message = format!(
            "Access Denied: a rule that replicates into bucket {} needs an operator, or the bucket's owner with a key that has no policy of its own.",
            rule.destination
        );
        return Err(Error::with(Code::AccessDenied, message));
    }

    // A rule into the same bucket copies every object, and the other region may lack the Deny.
    let signer = SignerPolicies::of(ctx, &call.identity).await?;
    let is_denied = signer.all().any(|policy| policy.may_deny_reads(bucket.name.as_str()));
    if is_denied && added.iter().any(|rule| rule.destination == bucket.name) {
        let message = "Access Denied: a policy of this user denies reading some objects of the bucket, so an operator must add the rule.";
        return Err(Error::with(Code::AccessDenied, message));
    }
    Ok(())
}
