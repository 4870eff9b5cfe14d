//! Builds the details of an audit record: the values that an S3 request has set, if it changes permissions or the
//! protection against deletion.

use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use vaultaire_proto::Operation as Command;
use vaultaire_proto::command::DeleteMode;
use vaultaire_proto::command::changes::{BucketChange, Guard, SetGuard};
use vaultaire_proto::object::guards::{Acl, Grantee};
use vaultaire_proto::row::Versioning;
use vaultaire_proto::row::lifecycle::LifecycleRule;
use vaultaire_proto::row::replication::ReplicationRule;
use vaultaire_proto::row::rules::ObjectOwnership;

use crate::access::rules;
use crate::acl::permission_name;
use crate::call::Context;
use crate::error::Error;
use crate::http_date;
use crate::object_lock::mode_name;

/// Any bucket owner can add records, and a page of 1,000 must fit into one gRPC message.
const VALUE_BYTES_MAX: usize = 3 * 1024;

pub(super) async fn of(ctx: &Context, command: &Command) -> Result<Option<Value>, Error> {
    match command.innermost() {
        Command::ChangeBucket { change: BucketChange::Acl(list), .. }
        | Command::SetGuard(SetGuard { guard: Guard::Acl(list), .. }) => {
            Ok(Some(json!({ "grants": of_acl(ctx, list.as_ref()).await? })))
        }
        other => Ok(of_setting(other)),
    }
}

fn of_setting(command: &Command) -> Option<Value> {
    Some(match command {
        Command::SetPolicy { policy, .. } => json!({ "policy": of_policy(policy) }),
        Command::SetPublicAccess { block, .. } => json!({
            "block_public_acls": block.block_acls,
            "ignore_public_acls": block.ignore_acls,
            "block_public_policy": block.block_policies,
            "restrict_public_buckets": block.restrict_buckets,
        }),
        Command::SetVersioning { versioning, .. } => {
            json!({ "enabled": *versioning == Versioning::Enabled })
        }
        Command::ChangeBucket { change: BucketChange::Ownership(ownership), .. } => {
            json!({ "acls_enabled": *ownership != ObjectOwnership::BucketOwnerEnforced })
        }
        Command::ChangeBucket { change: BucketChange::Lock(lock), .. } => {
            let retention = lock.retention.map(
                |one| json!({ "mode": mode_name(one.mode), "days": one.days, "years": one.years }),
            );
            json!({ "default_retention": retention })
        }
        Command::ChangeBucket {
            change: BucketChange::Lifecycle(rules) | BucketChange::TieringLifecycle(rules),
            ..
        } => json!({ "rules": bounded(rules.iter().map(of_rule).collect()) }),
        Command::ChangeBucket { change: BucketChange::Replication(replication), .. } => {
            json!({ "rules": bounded(replication.rules.iter().map(of_replication_rule).collect()) })
        }
        Command::DeleteVersion { mode: DeleteMode::Governed, .. } => {
            json!({ "bypass_governance": true })
        }
        Command::SetGuard(set) => of_lock(set)?,
        _ => return None,
    })
}

fn of_policy(text: &str) -> Value {
    bounded(serde_json::from_str(text).unwrap_or_else(|_| text.into()))
}

/// A private ACL is not stored, and has no grants here.
async fn of_acl(ctx: &Context, list: Option<&Acl>) -> Result<Value, Error> {
    let mut grants = Vec::new();
    for grant in list.map_or(&[][..], |list| &list.grants) {
        let grantee = match grant.grantee {
            Grantee::User(id) => format!("users/{}", rules::user_name(ctx, id).await?),
            Grantee::Everyone => "AllUsers".to_owned(),
            Grantee::Signers => "AuthenticatedUsers".to_owned(),
        };
        grants.push(json!({ "grantee": grantee, "permission": permission_name(grant.permission) }));
    }
    Ok(bounded(grants.into()))
}

/// The part of a lifecycle rule that deletes data.
fn of_rule(rule: &LifecycleRule) -> Value {
    json!({
        "id": rule.id,
        "enabled": rule.is_enabled,
        "prefix": rule.filter.prefix,
        "tags": rule.filter.tags,
        "larger_than": rule.filter.larger_than,
        "smaller_than": rule.filter.smaller_than,
        "expiration_days": rule.expire_days,
        "expiration_date": rule.expire_at.map(http_date::iso8601),
        "noncurrent_days": rule.noncurrent_days,
    })
}

fn of_replication_rule(rule: &ReplicationRule) -> Value {
    json!({
        "id": rule.id,
        "enabled": rule.is_enabled,
        "remote": rule.remote,
        "destination": rule.destination.as_str(),
        "prefix": rule.filter.prefix,
        "tags": rule.filter.tags,
        "delete_markers": rule.sends_markers,
        "existing_objects": rule.sends_existing,
    })
}

fn bounded(value: Value) -> Value {
    let compact = value.to_string();
    if compact.len() <= VALUE_BYTES_MAX {
        return value;
    }

    format!("({} bytes, SHA-256 {})", compact.len(), hex::encode(Sha256::digest(&compact))).into()
}

fn of_lock(set: &SetGuard) -> Option<Value> {
    match set.guard {
        Guard::Acl(_) => None,
        Guard::LegalHold(is_on) => Some(json!({ "legal_hold": is_on })),
        Guard::Retention(retention) => {
            let retention = retention.map(
                |one| json!({ "mode": mode_name(one.mode), "until": http_date::iso8601(one.until) }),
            );
            Some(json!({ "retention": retention, "bypass_governance": set.bypasses_governance }))
        }
    }
}
