//! The policy of a bucket: PutBucketPolicy, GetBucketPolicy, GetBucketPolicyStatus and
//! DeleteBucketPolicy.

use std::collections::BTreeSet;

use http::StatusCode;
use http::header::{CONTENT_TYPE, HeaderValue};
use s3s::Body;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::level::IDENTITY_LEVEL;
use vaultaire_proto::object::guards::Acl;
use vaultaire_proto::policy::{POLICY_SYNTAX_LEVEL, Policy, account_text};
use vaultaire_proto::row::{Bucket, BucketExtras, role};
use vaultaire_proto::settle::settle_bucket;
use vaultaire_proto::{Consistency, Operation as Command, Response};

use crate::access::{self, grants, rules};
use crate::body::xml;
use crate::call::{Call, Context};
use crate::error::Error;
use crate::error::code::Code;
use crate::error::map::unexpected;
use crate::markup::Markup;
use crate::minio_policy::original;
use crate::operation::S3Operation;
use crate::reply::{self, Reply};
use crate::request_id::ScopedRequestId;
use crate::{audit, commit, limits};

pub async fn handle(ctx: &Context, mut call: Call) -> Result<Reply, Error> {
    let bucket = access::bucket(ctx, &mut call).await?;
    let policy = match call.operation {
        S3Operation::PutBucketPolicy => {
            let bytes = xml::bytes(ctx, &mut call).await?;
            let text = String::from_utf8_lossy(&bytes).into_owned();
            check(ctx, &bucket, &text).await?;

            // Taken as written, a migrated policy would begin to apply to signed requests.
            let stored = rules::extras(ctx, bucket.id).await?.policy;
            if original::is_unchanged(bucket.name.as_str(), &stored, &text) { stored } else { text }
        }
        S3Operation::DeleteBucketPolicy => String::new(),
        _ => return read(ctx, &call, &bucket, rules::extras(ctx, bucket.id).await?),
    };
    let set = Command::SetPolicy { bucket: bucket.id, policy };
    set_access(ctx, &call, set).await?;
    Ok(reply::empty(StatusCode::NO_CONTENT))
}

/// Commits a change of a bucket's access settings. Once this returns, every shard has applied it, and no request
/// that begins later is allowed by the former rules.
pub async fn set_access(ctx: &Context, call: &Call, set: Command) -> Result<(), Error> {
    change_bucket(ctx, call.request_id(), audit::of_bucket(ctx, call, set).await?).await
}

/// Whether a request needs no command. Under site replication it always needs one, since it must also win over a
/// concurrent change at another site that has not arrived yet.
pub fn is_redundant(bucket: &Bucket, is_unchanged: bool) -> bool {
    is_unchanged && !bucket.rules.has_site_replicas
}

/// Commits a change of a bucket, and returns once every shard knows it.
pub async fn change_bucket(
    ctx: &Context,
    request: ScopedRequestId,
    set: Command,
) -> Result<(), Error> {
    let Response::Bucket(row) = commit::control(ctx, request, set).await? else {
        return Err(unexpected("change of a bucket"));
    };
    settle_bucket(&*ctx.catalog, row).await?;
    Ok(())
}

fn read(ctx: &Context, call: &Call, bucket: &Bucket, extras: BucketExtras) -> Result<Reply, Error> {
    let asks_status = call.operation == S3Operation::GetBucketPolicyStatus;
    if extras.policy.is_empty() && !asks_status {
        return Err(Error::new(Code::NoSuchBucketPolicy).detail("BucketName", bucket.name.as_str()));
    }
    if asks_status {
        let policy = Policy::parse(&extras.policy, bucket.name.as_str());
        let by_acl =
            grants::are_enabled(ctx, bucket) && extras.acl.as_ref().is_some_and(Acl::is_public);
        let is_public = by_acl || policy.is_ok_and(|policy| policy.is_public());
        let mut xml = Markup::new();
        xml.open_root("PolicyStatus").element("IsPublic", &is_public.to_string());
        xml.close("PolicyStatus");
        return Ok(reply::raw_xml(xml.finish()));
    }

    let written = original::in_bucket_policy(bucket.name.as_str(), &extras.policy);
    let mut answer = Reply::new(Body::from(written.unwrap_or(extras.policy)));
    answer.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    Ok(answer)
}

async fn check(ctx: &Context, bucket: &Bucket, text: &str) -> Result<(), Error> {
    let policy = Policy::parse(text, bucket.name.as_str())
        .map_err(|error| Error::with(Code::MalformedPolicy, error.to_string()))?;
    policy
        .check_new(queries::knows(&*ctx.catalog, IDENTITY_LEVEL).await?)
        .and(policy.check_syntax(queries::knows(&*ctx.catalog, POLICY_SYNTAX_LEVEL).await?))
        .map_err(|error| Error::with(Code::MalformedPolicy, error.to_string()))?;

    for warning in policy.warnings() {
        tracing::warn!(bucket = %bucket.name, warning, "an entry of a bucket policy has no effect");
    }

    let blocks =
        rules::extras(ctx, bucket.id).await?.public_access.unwrap_or(ctx.defaults().public_access);
    if policy.is_public() && blocks.block_policies {
        return Err(Error::with(
            Code::AccessDenied,
            "Access Denied: public policies are prevented by the BlockPublicPolicy setting; change it with PutPublicAccessBlock first.",
        ));
    }
    let unknown = unknown_users(ctx, &policy).await?;
    match unknown.first() {
        None => Ok(()),
        Some(name) => Err(Error::with(
            Code::MalformedPolicy,
            format!("Invalid principal in policy: there is no {name}"),
        )),
    }
}

/// The users, roles and accounts that a policy mentions and nobody has created.
async fn unknown_users(ctx: &Context, policy: &Policy) -> Result<BTreeSet<String>, Error> {
    let named = |name: &str| match role::of_user(name) {
        Some(role) => format!("role {role:?}"),
        None => format!("user {name:?}"),
    };
    let numbered =
        |number| format!("account {}; GetCallerIdentity tells a user's", account_text(number));
    let mut unknown: BTreeSet<String> =
        policy.users().map(named).chain(policy.numbers().map(numbered)).collect();
    let mut after = None;
    while !unknown.is_empty() {
        let limit = limits::LIST_PAGE_MAX;
        let users = queries::users(&*ctx.catalog, Consistency::Linearizable, after, limit).await?;
        let Some(last) = users.last() else { break };
        after = Some(last.id);
        for user in &users {
            unknown.remove(&named(&user.name));
            unknown.remove(&numbered(user.id.0));
        }
    }
    Ok(unknown)
}
