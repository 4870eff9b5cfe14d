//! Decides whether an incoming replica may lift a legal hold or shorten a retention here. The stored policy of other
//! regions' users predates such changes and does not name their actions, so they are allowed unless a policy denies
//! them. A replication rule that acts as the bucket's owner can do only what the owner could.

use http::HeaderName;
use vaultaire_proto::Consistency;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::level::TOMBSTONES_LEVEL;
use vaultaire_proto::object::VersionEntry;
use vaultaire_proto::object::replication::LockRule;
use vaultaire_proto::region::Replica;

use super::destination::Destination;
use crate::access::{self, Refusal, Wanted};
use crate::auth::Identity;
use crate::error::Error;
use crate::local_call::{OF_CLUSTER, bare_call};
use crate::regions::owner_permissions;
use crate::{http_date, object_lock};

const BYPASS: &[&str] = &["s3:BypassGovernanceRetention"];
const HOLD: &[&str] = &["s3:PutObjectLegalHold"];
const RETENTION: &[&str] = &["s3:PutObjectRetention"];

pub(super) fn rule(to: &Destination<'_>, replica: &Replica) -> LockRule {
    if !to.ctx.catalog.supports(TOMBSTONES_LEVEL) {
        LockRule::Released
    } else if replica.has_lock_history {
        LockRule::WithHistory
    } else {
        LockRule::WithoutHistory
    }
}

/// Whether `apply` must reject the replica if it weakens a lock.
pub(super) async fn must_be_kept(to: &Destination<'_>, replica: &Replica) -> Result<bool, Error> {
    let VersionEntry::Object(sent) = &replica.entry else { return Ok(false) };
    if to.bucket.rules.lock.is_none() {
        return Ok(false);
    }

    // This Deny protects both kinds of locks.
    let bypass =
        access::refusal(to.ctx, &to.bucket, Wanted::of(to.call).with(BYPASS, &replica.key)).await?;
    if matches!(bypass, Some(Refusal::Denied { .. } | Refusal::BySession)) {
        return Ok(true);
    }

    // Sites check these permissions where the client makes the change.
    if to.is_from_site {
        return Ok(false);
    }

    let keeps_hold = is_denied(to, replica, HOLD).await?;
    let keeps_retention =
        is_denied(to, replica, BYPASS).await? || is_denied(to, replica, RETENTION).await?;
    if keeps_hold == keeps_retention {
        return Ok(keeps_hold);
    }

    let selector = Some(replica.entry.selector());
    let own = queries::version_without_parts(
        &*to.ctx.catalog,
        Consistency::Linearizable,
        to.bucket.id,
        replica.key.clone(),
        selector,
    );
    let Some(VersionEntry::Object(own)) = own.await? else { return Ok(true) };

    let now = to.ctx.clock.now();
    let Ok(Some(merged)) = own.merged_with(sent, rule(to, replica), now) else { return Ok(true) };
    let lifts_hold = own.attributes.guards.legal_hold && !merged.attributes.guards.legal_hold;

    Ok(if keeps_hold { lifts_hold } else { merged.has_shorter_retention_than(&own, now) })
}

async fn is_denied(
    to: &Destination<'_>,
    replica: &Replica,
    actions: &'static [&'static str],
) -> Result<bool, Error> {
    let of_sender = refusal(to, to.call.identity.clone(), replica, actions).await?;
    if matches!(of_sender, Some(Refusal::Denied { .. })) {
        return Ok(true);
    }
    if !to.acts_as_owner {
        return Ok(false);
    }

    let owner = Identity::of_user(&*to.ctx.catalog, to.bucket.owner).await?;
    Ok(refusal(to, owner, replica, actions).await?.is_some())
}

/// Why a request for the replica's retention, or for the release of its hold, would be refused.
async fn refusal(
    to: &Destination<'_>,
    identity: Identity,
    replica: &Replica,
    actions: &'static [&'static str],
) -> Result<Option<Refusal>, Error> {
    let mut values = Vec::new();
    if actions == HOLD {
        values.push((object_lock::HOLD, "OFF".to_owned()));
    } else if let VersionEntry::Object(version) = &replica.entry
        && let Some(retention) = version.attributes.guards.retention
    {
        values.push((object_lock::MODE, object_lock::mode_name(retention.mode).to_owned()));
        values.push((object_lock::UNTIL, http_date::iso8601(retention.until)));
    }

    let mut call = bare_call(identity, OF_CLUSTER);
    call.ignored_keys = Some(owner_permissions::is_of_connection);
    for (name, value) in values {
        call.headers.extend(value.parse().ok().map(|value| (HeaderName::from_static(name), value)));
    }
    access::refusal(to.ctx, &to.bucket, Wanted::of(&call).with(actions, &replica.key)).await
}
