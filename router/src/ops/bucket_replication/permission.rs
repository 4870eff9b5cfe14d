//! Decides who may add a replication rule. A rule copies whatever is written to the bucket, so its author must have
//! every permission on both buckets, or be trusted with `iam:PassRole` as at AWS. A *delegated* rule is not limited
//! by the bucket owner's own access. A *link* is a bucket with one replication destination.

use vaultaire_proto::LinkId;
use vaultaire_proto::level::EVALUATOR_LEVEL;
use vaultaire_proto::policy::actions::{OPERATE, PASS_ROLE};
use vaultaire_proto::policy::{Policy, role_resource};
use vaultaire_proto::row::Bucket;
use vaultaire_proto::row::replication::ReplicationRule;

use crate::access::account::{self, AccountAction};
use crate::access::rules::SignerPolicies;
use crate::access::{self, Refusal, Wanted, evaluation};
use crate::call::{Call, Context};
use crate::error::Error;
use crate::error::code::Code;

/// Why a user may add a rule.
enum Authority {
    Operator,
    PassRole,
    Owner,
    /// An unrestricted owner, with a key or session whose policy allows `iam:PassRole`. That policy can only
    /// take permissions away.
    NarrowedOwner,
}

/// Marks the delegated rules. Returns the links whose destination must confirm that the owner may write there.
pub async fn check(
    ctx: &Context,
    call: &Call,
    bucket: &Bucket,
    (former, new): (&[ReplicationRule], &mut [ReplicationRule]),
) -> Result<Vec<LinkId>, Error> {
    call.identity.signer()?;

    // Once a rule that withholds versions is removed, the other rules of its link may send them.
    let widened = former.iter().filter(|rule| rule.withholds() && !new.contains(rule));
    let widened = Vec::from_iter(widened.map(ReplicationRule::link));

    let kept = Vec::from_iter(former.iter().filter(|rule| new.contains(rule)).cloned());

    let mut of_owner = Vec::new();
    for rule in new.iter_mut().filter(|rule| rule.is_enabled) {
        if former.contains(rule) && (rule.withholds() || !widened.contains(&rule.link())) {
            continue;
        }

        let authority = authority(ctx, call, bucket, rule).await?;
        let is_operator = matches!(authority, Some(Authority::Operator));
        let is_delegated = match authority {
            Some(Authority::Operator) => true,
            Some(Authority::PassRole) => may_delegate(ctx, call, bucket, rule).await?,
            Some(Authority::Owner) => {
                of_owner.push(rule.link());
                false
            }
            Some(Authority::NarrowedOwner) => {
                may_delegate(ctx, call, bucket, rule).await?;
                of_owner.push(rule.link());
                false
            }
            None => {
                let message = format!(
                    "Access Denied: this rule needs an operator, the bucket's owner with s3:* on buckets {} and {} and no Deny, or {PASS_ROLE} on arn:aws:iam::*:role/{}. A Deny of {PASS_ROLE} overrides all three.",
                    bucket.name, rule.destination, rule.remote
                );
                return Err(Error::with(Code::AccessDenied, message));
            }
        };

        if !former.contains(rule) {
            rule.is_delegated = is_delegated && ctx.catalog.supports(EVALUATOR_LEVEL);
        }
        if !is_operator {
            check_existing_objects(rule, &kept)?;
        }
    }
    Ok(of_owner)
}

/// The backlog does not record which rule has queued a version. So a rule with fewer limits would send the existing
/// objects that this one has queued.
fn check_existing_objects(rule: &ReplicationRule, kept: &[ReplicationRule]) -> Result<(), Error> {
    let has_fewer_limits = |other: &&ReplicationRule| {
        other.link() == rule.link()
            && (prefix(other).starts_with(prefix(rule)) || prefix(rule).starts_with(prefix(other)))
            && (other.xml.is_empty() || other.is_delegated && !rule.is_delegated)
            && !other.sends_existing
            && !other.is_of_site()
    };
    let Some(other) = kept.iter().find(has_fewer_limits).filter(|_| rule.sends_existing) else {
        return Ok(());
    };

    let message = format!(
        "Access Denied: rule {:?} has the same destination and more permissions, and omits existing objects. Ask an operator to replicate them.",
        other.id
    );
    Err(Error::with(Code::AccessDenied, message))
}

fn prefix(rule: &ReplicationRule) -> &str {
    rule.filter.prefix.as_deref().unwrap_or_default()
}

async fn authority(
    ctx: &Context,
    call: &Call,
    bucket: &Bucket,
    rule: &ReplicationRule,
) -> Result<Option<Authority>, Error> {
    let role = role_resource(&rule.remote);
    let refusal = account::refusal(ctx, call, AccountAction::new(PASS_ROLE, &role)).await?;
    if matches!(refusal, Some(Refusal::Denied { .. })) {
        return Ok(None);
    }

    if access::allows_on_cluster(ctx, call, OPERATE).await? {
        return Ok(Some(Authority::Operator));
    }

    // An unrestricted user has every permission, but only in its own buckets.
    if refusal.is_none() && call.identity.is_restricted() {
        return Ok(Some(Authority::PassRole));
    }

    // Only the owner could lift a Deny in the policies of the buckets.
    if call.identity.user != Some(bucket.owner) {
        return Ok(None);
    }
    if has_every_permission(ctx, call, bucket, rule).await? {
        return Ok(Some(Authority::Owner));
    }
    Ok(refusal.is_none().then_some(Authority::NarrowedOwner))
}

/// Refuses a rule that would let its author read a copy of what is denied in the source, or change through the
/// source what is denied in the destination. The owner's own rule is accepted, but not as a delegated one.
async fn may_delegate(
    ctx: &Context,
    call: &Call,
    bucket: &Bucket,
    rule: &ReplicationRule,
) -> Result<bool, Error> {
    if rule.destination == bucket.name {
        return Ok(true);
    }

    let prefix = prefix(rule);
    let source = format!("arn:aws:s3:::{}/{prefix}", bucket.name);
    let destination = format!("arn:aws:s3:::{}/{prefix}", rule.destination);

    let mut actions = vec![
        ("s3:GetObject", &source, &destination),
        ("s3:GetObjectVersion", &source, &destination),
        ("s3:PutObject", &destination, &source),
    ];
    actions.extend(rule.sends_markers.then_some(("s3:DeleteObject", &destination, &source)));

    for (action, limited, other) in actions {
        if evaluation::denies_only_below(ctx, bucket, Wanted::of(call), action, (limited, other))
            .await?
        {
            // `regions/owner_permissions.rs` then applies the owner's policies to each version.
            if call.identity.user == Some(bucket.owner)
                && call.identity.narrowing_policies().next().is_none()
            {
                return Ok(false);
            }

            let message = format!(
                "Access Denied: a policy denies you {action} on objects in {limited}*, and this rule would bypass it. Choose a narrower prefix, or ask an operator to add the rule."
            );
            return Err(Error::with(Code::AccessDenied, message));
        }
    }
    Ok(true)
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
