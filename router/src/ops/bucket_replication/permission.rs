//! Who may add a replication rule. A rule copies whatever is written to the bucket, so its author must have
//! every permission on both buckets, or be trusted with `iam:PassRole` as at AWS.

use vaultaire_proto::policy::actions::{OPERATE, PASS_ROLE};
use vaultaire_proto::policy::{Policy, role_resource};
use vaultaire_proto::row::Bucket;
use vaultaire_proto::row::replication::ReplicationRule;

use crate::access::account::{self, AccountAction};
use crate::access::rules::SignerPolicies;
use crate::access::{self, Refusal};
use crate::call::{Call, Context};
use crate::error::Error;
use crate::error::code::Code;

pub async fn check(
    ctx: &Context,
    call: &Call,
    bucket: &Bucket,
    (former, new): (&[ReplicationRule], &[ReplicationRule]),
) -> Result<(), Error> {
    call.identity.signer()?;

    for rule in new.iter().filter(|rule| rule.is_enabled && !former.contains(rule)) {
        if !may_add(ctx, call, bucket, rule).await? {
            let message = format!(
                "Access Denied: this rule needs an operator, the bucket's owner with s3:* on buckets {} and {} and no Deny, or {PASS_ROLE} on arn:aws:iam::*:role/{}. A Deny of {PASS_ROLE} overrides all three.",
                bucket.name, rule.destination, rule.remote
            );
            return Err(Error::with(Code::AccessDenied, message));
        }
    }
    Ok(())
}

async fn may_add(
    ctx: &Context,
    call: &Call,
    bucket: &Bucket,
    rule: &ReplicationRule,
) -> Result<bool, Error> {
    let is_owner = call.identity.user == Some(bucket.owner);
    let role = role_resource(&rule.remote);

    // An unrestricted user has every permission, but only in its own buckets.
    let has_own_permissions = is_owner || call.identity.is_restricted();
    match account::refusal(ctx, call, AccountAction::new(PASS_ROLE, &role)).await? {
        Some(Refusal::Denied { .. }) => return Ok(false),
        None => return Ok(has_own_permissions),
        Some(_) => {}
    }

    // Only the owner could lift a Deny in the policies of the buckets.
    Ok(access::allows_on_cluster(ctx, call, OPERATE).await?
        || is_owner && has_every_permission(ctx, call, bucket, rule).await?)
}

async fn has_every_permission(
    ctx: &Context,
    call: &Call,
    bucket: &Bucket,
    rule: &ReplicationRule,
) -> Result<bool, Error> {
    if !SignerPolicies::of(ctx, &call.identity).await?.all().all(Policy::has_only_plain_grants) {
        return Ok(false);
    }

    for name in [&bucket.name, &rule.destination] {
        for path in [name.to_string(), format!("{name}/*")] {
            if !access::allows_on_account(ctx, call, "s3:*", &path).await? {
                return Ok(false);
            }
        }
    }
    Ok(true)
}
