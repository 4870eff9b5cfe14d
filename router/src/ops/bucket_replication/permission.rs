//! Who may add a replication rule. A rule reads and writes with the rights of the bucket's owner, so it
//! must not lend them to its author. AWS requires `iam:PassRole` for that reason.

use vaultaire_proto::policy::actions::OPERATE;
use vaultaire_proto::row::Bucket;
use vaultaire_proto::row::replication::ReplicationRule;

use crate::access;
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

    // A copy of the same bucket is what the permission to configure replication is for.
    let added = new.iter().find(|rule| rule.destination != bucket.name && !former.contains(rule));
    let Some(rule) = added else { return Ok(()) };
    if has_owner_rights || access::allows_on_cluster(ctx, call, OPERATE).await? {
        return Ok(());
    }

    let message = format!(
        "Access Denied: a rule that replicates into bucket {} needs an operator, or the bucket's owner with a key that has no policy of its own.",
        rule.destination
    );
    Err(Error::with(Code::AccessDenied, message))
}
