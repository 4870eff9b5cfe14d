//! Access control. A bucket's owner may do everything that no policy denies, and everybody else only
//! what a policy or an ACL allows. A *restricted* user, such as one with a policy of its own, may do only what
//! policies allow, in its own buckets too. The policy of an access key or a session can only narrow that.
//!
//! Every operation on a bucket begins here. A decision can depend on the object's ACL or tags, so
//! operations get versions only from [`object`], which returns the version that it authorized.

pub mod account;
pub mod actions;
pub mod facts;
pub mod links;
pub mod new_object;
pub mod object;
pub mod rules;
pub(crate) mod evaluation;
pub mod grants;
mod link_scope;
pub mod inherited_keys;
pub mod locks;
pub mod policy_text;
pub mod principal;

use tokio::time::Instant;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::object::Version;
use vaultaire_proto::policy::account_text;
use vaultaire_proto::policy::actions::{OPERATE, VIEW};
use vaultaire_proto::row::{Bucket, BucketPhase};
use vaultaire_proto::{BucketName, Consistency, ObjectKey};

use self::account::AccountAction;
use self::evaluation::Evaluation;
use crate::auth::{self, Identity};
use crate::call::{Call, Context};
use crate::error::Error;
use crate::error::code::Code;
use crate::operation::{self, S3Operation};
use crate::{alias, function_request, limits};

/// The permissions that a request needs: actions on its bucket, or on one of the bucket's objects.
#[derive(Clone, Copy, Debug)]
pub struct Wanted<'a> {
    pub call: &'a Call,
    pub identity: &'a Identity,
    pub actions: &'static [&'static str],
    pub key: Option<&'a ObjectKey>,
    /// The version of that key, as the request names it.
    pub version: Option<&'a str>,
    /// The value of `s3:prefix`, if it is not that of the request's query.
    pub prefix: Option<&'a str>,
    /// The ETag of an entry of DeleteObjects.
    pub if_match: Option<&'a str>,
    pub existing: Existing<'a>,
    /// Whether only the result of the request's function is wanted. Policies then see `vaultaire:Function`.
    pub runs_function: bool,
}

/// The object whose ACL and tags a decision uses.
#[derive(Clone, Copy, Debug)]
pub enum Existing<'a> {
    /// The object is read if a policy or ACL needs it. Such a decision admits a request, but authorizes no version.
    Unread,
    /// None: there is no such object.
    Version(Option<&'a Version>),
    /// The tags of an object at the source bucket of an adopted bucket.
    SourceTags(&'a [(String, String)]),
}

impl<'a> Wanted<'a> {
    /// The permissions that the request's operation needs.
    pub fn of(call: &'a Call) -> Self {
        let (key, version) = (call.key.as_ref(), call.query.get("versionId"));
        let operation = match call.operation {
            S3Operation::GetObjectTagging if call.inherits_tags => S3Operation::GetObject,
            other => other,
        };
        let actions = actions::of(operation, version.is_some());
        Self {
            call,
            identity: &call.identity,
            actions,
            key,
            version,
            prefix: None,
            if_match: None,
            existing: Existing::Unread,
            runs_function: function_request::runs_function(call),
        }
    }

    /// The permission that a request needs in order to learn whether a key has an object.
    pub fn listing(call: &'a Call, key: Option<&'a str>) -> Self {
        Self {
            actions: &["s3:ListBucket"],
            key: None,
            prefix: key,
            runs_function: false,
            ..Self::of(call)
        }
    }

    pub fn with(self, actions: &'static [&'static str], key: &'a ObjectKey) -> Self {
        Self { actions, key: Some(key), runs_function: false, ..self }
    }

    pub fn on_version(self, version: Option<&'a Version>) -> Self {
        Self { existing: Existing::Version(version), ..self }
    }

    /// The actions, plus those for the settings that a write's headers give to the new object. Otherwise a
    /// user who may only write could lock objects for ever, or make them public.
    fn with_headers(self) -> impl Iterator<Item = &'static str> {
        let headers = &self.call.headers;
        let of_headers = self.writes().then(|| actions::of_new_object(headers));
        let inherits_tags = self.call.inherits_tags;
        let is_needed = move |action: &&str| !inherits_tags || *action != "s3:PutObjectTagging";
        self.actions.iter().copied().chain(of_headers.into_iter().flatten().filter(is_needed))
    }

    fn manages_policy(self) -> bool {
        self.key.is_none() && self.actions.iter().any(|one| actions::MANAGE_POLICY.contains(one))
    }

    fn writes(self) -> bool {
        self.actions.contains(&"s3:PutObject")
    }
}

/// Why access is refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refusal {
    NotAllowed,
    Denied {
        policy: String,
        statement: String,
    },
    /// The policy of the session or of the access key does not allow it.
    BySession,
    PublicAccessBlocked,
}

/// Returns the bucket that the request names, if the sender is authorized for the operation.
pub async fn bucket(ctx: &Context, call: &mut Call) -> Result<Bucket, Error> {
    let bucket = named_bucket(ctx, call).await?;
    admit(ctx, call, &bucket).await?;
    call.authorized_generation = Some(bucket.generation);
    Ok(bucket)
}

/// The bucket that the request names, before any check of access.
async fn named_bucket(ctx: &Context, call: &mut Call) -> Result<Bucket, Error> {
    let row = match call.row.take() {
        Some(row) => Some(row),
        None => read(ctx, call.bucket_name()?).await?,
    };
    existing_bucket(row, call.bucket_name()?)
}

async fn admit(ctx: &Context, call: &Call, bucket: &Bucket) -> Result<(), Error> {
    check(ctx, bucket, Wanted::of(call)).await?;
    check_owner(call, bucket)?;
    if bucket.rules.has_replication
        && let Some(regions) = &ctx.settings.regions
    {
        if operation::reads_objects(call.operation) {
            regions.check_current(bucket)?;
        }
        regions.catch_up(bucket).await;
    }
    Ok(())
}

pub fn check_owner(call: &Call, bucket: &Bucket) -> Result<(), Error> {
    expect_owner(call, "x-amz-expected-bucket-owner", bucket)
}

/// Checks that the source of a copy has the owner that the request expects.
pub fn check_source_owner(call: &Call, bucket: &Bucket) -> Result<(), Error> {
    expect_owner(call, "x-amz-source-expected-bucket-owner", bucket)
}

/// Reads a bucket's row, and checks access to it.
pub async fn reload(ctx: &Context, name: &BucketName, wanted: Wanted<'_>) -> Result<Bucket, Error> {
    let bucket = existing_bucket(read(ctx, name).await?, name)?;
    check(ctx, &bucket, wanted).await?;
    Ok(bucket)
}

/// Reads the bucket's row without checking access.
pub async fn read(ctx: &Context, name: &BucketName) -> Result<Option<Bucket>, Error> {
    let row = queries::bucket(&*ctx.catalog, Consistency::Linearizable, name.clone()).await?;
    auth::remember_region(row.as_ref());
    Ok(row)
}

fn existing_bucket(row: Option<Bucket>, name: &BucketName) -> Result<Bucket, Error> {
    row.filter(|bucket| bucket.phase != BucketPhase::Deleted)
        .ok_or_else(|| Error::new(Code::NoSuchBucket).detail("BucketName", name.as_str()))
}

/// Checks that the sender may perform all wanted actions. A Deny overrides every Allow. The denying
/// statement is logged, and never revealed to the client.
pub async fn check(ctx: &Context, bucket: &Bucket, wanted: Wanted<'_>) -> Result<(), Error> {
    refusal(ctx, bucket, wanted).await?.map_or(Ok(()), |_| Err(denied(wanted)))
}

/// Why the sender may not do what is wanted. None: it may.
pub async fn refusal(
    ctx: &Context,
    bucket: &Bucket,
    wanted: Wanted<'_>,
) -> Result<Option<Refusal>, Error> {
    let identity = wanted.identity;
    let owns = identity.user == Some(bucket.owner);
    if identity.is_revoked {
        return Ok(Some(Refusal::NotAllowed));
    }
    if ownership_decides(ctx, bucket, identity) {
        return Ok((!owns).then_some(Refusal::NotAllowed));
    }

    // The operation checks each of its objects.
    if owns && !identity.has_rules() && wanted.actions.is_empty() {
        return Ok(None);
    }

    // Boxed, to keep the future of other requests small.
    Box::pin(evaluation::refusal(ctx, bucket, wanted)).await
}

/// Whether no policy and no ACL applies, so that only the bucket's owner has access.
fn ownership_decides(ctx: &Context, bucket: &Bucket, identity: &Identity) -> bool {
    !bucket.has_policy
        && !identity.has_rules()
        && (identity.user == Some(bucket.owner) || !grants::are_enabled(ctx, bucket))
}

/// The prefixes that the sender may list: the empty one, or else those that policies name for it.
pub async fn listable_prefixes(
    ctx: &Context,
    call: &Call,
    bucket: &Bucket,
) -> Result<Vec<String>, Error> {
    let wanted = Wanted::listing(call, None);
    match refusal(ctx, bucket, wanted).await? {
        None => Ok(vec![String::new()]),
        Some(_) if call.identity.is_revoked => Ok(Vec::new()),
        Some(_) => Ok(Evaluation::new(ctx, bucket, wanted).await?.listable_prefixes()),
    }
}

/// Checks a request again after a slow body: meanwhile its key or user may have been revoked, or
/// their policies changed. The shard itself notices a change of the bucket.
pub async fn confirm(
    ctx: &Context,
    call: &Call,
    bucket: &Bucket,
    began: Instant,
) -> Result<(), Error> {
    if began.elapsed() < limits::ACCESS_GOOD_FOR {
        return Ok(());
    }

    let identity = Box::pin(call.identity.reloaded(&*ctx.catalog)).await?;
    if identity == call.identity {
        return Ok(());
    }
    check(ctx, bucket, Wanted { identity: &identity, ..Wanted::of(call) }).await
}

/// Like `confirm`, after a slow XML body. Later checks, such as those of each key of DeleteObjects, use the
/// current identity too.
pub async fn confirm_after_document(
    ctx: &Context,
    call: &mut Call,
    began: Instant,
) -> Result<(), Error> {
    if began.elapsed() < limits::ACCESS_GOOD_FOR {
        return Ok(());
    }

    call.identity = Box::pin(call.identity.reloaded(&*ctx.catalog)).await?;
    call.row = None;
    let Some(generation) = call.authorized_generation else { return Ok(()) };

    // The operation holds the bucket's former row, and would make its later checks against that.
    let bucket = Box::pin(reload(ctx, call.bucket_name()?, Wanted::of(call))).await?;
    if bucket.generation != generation {
        return Err(Error::slow_down(
            "The bucket's settings changed during the request; try again.",
        ));
    }
    Ok(())
}

/// Fails only if a policy denies what is wanted, or if the key or session is limited to something else.
pub async fn check_not_denied(
    ctx: &Context,
    bucket: &Bucket,
    wanted: Wanted<'_>,
) -> Result<(), Error> {
    match refusal(ctx, bucket, wanted).await? {
        Some(Refusal::Denied { .. } | Refusal::BySession) => Err(denied(wanted)),
        Some(Refusal::NotAllowed | Refusal::PublicAccessBlocked) | None => Ok(()),
    }
}

/// Checks an action that is on no existing bucket. Only the signer's policies can forbid it.
pub async fn check_account(
    ctx: &Context,
    call: &Call,
    action: &str,
    bucket: &str,
) -> Result<(), Error> {
    call.identity.signer()?;
    if allows_on_account(ctx, call, action, bucket).await? {
        return Ok(());
    }

    let message = format!("Access Denied: no policy of this user allows {action}.");
    Err(Error::with(Code::AccessDenied, message))
}

pub async fn allows_on_account(
    ctx: &Context,
    call: &Call,
    action: &str,
    bucket: &str,
) -> Result<bool, Error> {
    account::allows(ctx, call, AccountAction::new(action, &format!("arn:aws:s3:::{bucket}"))).await
}

/// Whether a policy of the user allows an action on the cluster.
pub async fn allows_on_cluster(ctx: &Context, call: &Call, action: &str) -> Result<bool, Error> {
    let is_allowed = call.identity.is_restricted()
        && account::allows(ctx, call, AccountAction::new(action, "*")).await?;
    if !is_allowed || action != OPERATE {
        return Ok(is_allowed);
    }

    // Operating includes viewing everything, so a Deny of the view action removes both permissions.
    let refusal = account::refusal(ctx, call, AccountAction::new(VIEW, "*")).await?;
    Ok(!matches!(refusal, Some(Refusal::Denied { .. })))
}

/// Hides whether an object exists from senders who may not list its key. Visitors of a website may learn
/// that for every key that they may read.
pub async fn hide_absence(
    ctx: &Context,
    bucket: &Bucket,
    wanted: Wanted<'_>,
    error: Error,
) -> Error {
    if error.is(Code::NoSuchVersion)
        && let Some(key) = wanted.key
        && let Err(invalid) =
            Box::pin(alias::check(ctx, bucket, key.as_str(), wanted.version)).await
    {
        return invalid;
    }

    let call = wanted.call;
    let tells = error.is(Code::NoSuchKey) || error.is(Code::NoSuchVersion);
    let may_list = call.identity.user == Some(bucket.owner) && !call.identity.is_narrowed();
    if !tells || call.address.is_website || may_list {
        return error;
    }

    match refusal(ctx, bucket, Wanted::listing(call, wanted.key.map(ObjectKey::as_str))).await {
        Ok(None) => error,
        // The message must be the one for an object that exists.
        Ok(Some(_)) => denied(wanted),
        Err(failure) => failure,
    }
}

fn denied(wanted: Wanted<'_>) -> Error {
    if wanted.call.identity.user.is_none() {
        return Error::with(
            Code::AccessDenied,
            "Access Denied: sign the request with an access key.",
        );
    }

    let actions: Vec<&str> = wanted.with_headers().collect();
    let message = match actions.as_slice() {
        [] => "Access Denied: only the bucket owner can perform this operation.".to_owned(),
        [action] => {
            format!("Access Denied: you are not authorized to perform {action} on this resource.")
        }
        several => format!(
            "Access Denied: you are not authorized to perform one or more of {} on this resource.",
            several.join(", ")
        ),
    };
    Error::with(Code::AccessDenied, message)
}

fn expect_owner(call: &Call, header: &str, bucket: &Bucket) -> Result<(), Error> {
    match call.headers.get(header) {
        Some(expected)
            if *expected != bucket.owner.to_string()
                && *expected != account_text(bucket.owner.0) =>
        {
            Err(Error::with(
                Code::AccessDenied,
                format!("Access Denied: {header} names another owner."),
            ))
        }
        Some(_) | None => Ok(()),
    }
}
