//! Access control. A bucket's owner may do everything that no policy denies, and everybody else only
//! what a policy or an access control list allows. A user with policies of its own may do only what
//! policies allow, with its own buckets too. Every operation on a bucket begins here, and so does
//! its repetition after the bucket's configuration changed. The policy of a session narrows all that.

pub mod actions;
pub mod facts;
pub mod rules;

use futures::FutureExt;
use tokio::time::Instant;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::object::Version;
use vaultaire_proto::object::guards::Permission;
use vaultaire_proto::policy::condition::EXISTING_TAG;
use vaultaire_proto::policy::{Decision, Policy, Principal, Request, account_text};
use vaultaire_proto::row::{Bucket, BucketPhase};
use vaultaire_proto::{BucketName, Consistency, ObjectKey};

use self::facts::Asker;
use self::rules::SignerPolicies;
use crate::access_cache::Rules;
use crate::acl::{self, Needed};
use crate::auth::{self, Identity};
use crate::call::{Call, Context};
use crate::error::Error;
use crate::error::code::Code;
use crate::{adopted, limits, query};

/// What a request needs permission for: actions on its bucket, or on one of the bucket's objects.
#[derive(Clone, Copy, Debug)]
pub struct Wanted<'a> {
    pub call: &'a Call,
    pub identity: &'a Identity,
    pub actions: &'static [&'static str],
    pub key: Option<&'a ObjectKey>,
    /// The version of that key, as the request names it.
    pub version: Option<&'a str>,
    /// A key of conditions with its value, which the headers and the query of the request do not tell.
    pub fact: Option<(&'static str, &'a str)>,
}

impl<'a> Wanted<'a> {
    /// What the operation of a request needs.
    pub fn of(call: &'a Call) -> Self {
        let (key, version) = (call.key.as_ref(), call.query.get("versionId"));
        let actions = actions::of(call.operation, version.is_some());
        Self { call, identity: &call.identity, actions, key, version, fact: None }
    }

    /// What it needs to learn whether a key has an object.
    pub fn listing(call: &'a Call, key: Option<&'a str>) -> Self {
        let fact = key.map(|key| ("s3:prefix", key));
        Self { actions: &["s3:ListBucket"], key: None, fact, ..Self::of(call) }
    }

    pub fn with(self, actions: &'static [&'static str], key: &'a ObjectKey) -> Self {
        Self { actions, key: Some(key), ..self }
    }

    /// The actions, and those for what the headers of a write give to the new object. Otherwise who
    /// may only write could lock objects for ever, or show them to everyone.
    fn with_headers(self) -> impl Iterator<Item = &'static str> {
        let headers = &self.call.headers;
        let of_headers = self.writes().then(|| actions::of_new_object(headers));
        self.actions.iter().copied().chain(of_headers.into_iter().flatten())
    }

    fn writes(self) -> bool {
        self.actions.contains(&"s3:PutObject")
    }
}

/// Why access is refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refusal {
    NotAllowed,
    Denied { policy: String, statement: String },
    BySession,
    PublicAccessBlocked,
}

/// The bucket that the request names, if its sender may do there what it asks for.
pub async fn bucket(ctx: &Context, call: &mut Call) -> Result<Bucket, Error> {
    let row = match call.row.take() {
        Some(row) => Some(row),
        None => read(ctx, call.bucket_name()?).await?,
    };
    let bucket = allow(ctx, row, call.bucket_name()?, Wanted::of(call)).await?;
    check_owner(call, &bucket)?;
    if bucket.rules.has_replication
        && let Some(regions) = &ctx.settings.regions
    {
        regions.catch_up(&bucket).await;
    }
    Ok(bucket)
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
    allow(ctx, read(ctx, name).await?, name, wanted).await
}

/// The bucket's row, whoever owns it.
pub async fn read(ctx: &Context, name: &BucketName) -> Result<Option<Bucket>, Error> {
    let row = queries::bucket(&*ctx.catalog, Consistency::Linearizable, name.clone()).await?;
    auth::remember_region(row.as_ref());
    Ok(row)
}

async fn allow(
    ctx: &Context,
    row: Option<Bucket>,
    name: &BucketName,
    wanted: Wanted<'_>,
) -> Result<Bucket, Error> {
    let bucket = row
        .filter(|bucket| bucket.phase != BucketPhase::Deleted)
        .ok_or_else(|| Error::new(Code::NoSuchBucket).detail("BucketName", name.as_str()))?;
    check(ctx, &bucket, wanted).await?;
    Ok(bucket)
}

/// Checks that the sender may do everything that is wanted. What denies it wins over all that allows
/// it; which statement that was is logged, and never told to the client.
pub async fn check(ctx: &Context, bucket: &Bucket, wanted: Wanted<'_>) -> Result<(), Error> {
    refusal(ctx, bucket, wanted).await?.map_or(Ok(()), |_| Err(denied(wanted.call)))
}

/// Why the sender may not do what is wanted. None: it may.
pub async fn refusal(
    ctx: &Context,
    bucket: &Bucket,
    wanted: Wanted<'_>,
) -> Result<Option<Refusal>, Error> {
    let identity = wanted.identity;
    let owns = identity.user == Some(bucket.owner);
    let is_limited = identity.policies_changed > 0;
    let acls_count = acl::counts(ctx, bucket);
    let is_narrowed = is_limited || identity.has_session_policy();
    if !bucket.has_policy && !is_narrowed && (owns || !acls_count) {
        return Ok((!owns).then_some(Refusal::NotAllowed));
    }
    // Otherwise a mistake in the policy could lock out the only one who can mend it.
    let mends = wanted.actions.iter().all(|action| actions::MANAGE_POLICY.contains(action));
    if owns && !is_narrowed && mends {
        return Ok(None);
    }
    // Boxed, so that other requests do not carry its size.
    Box::pin(refusal_by_rules(ctx, bucket, wanted)).await
}

async fn refusal_by_rules(
    ctx: &Context,
    bucket: &Bucket,
    wanted: Wanted<'_>,
) -> Result<Option<Refusal>, Error> {
    let (identity, acls_count) = (wanted.identity, acl::counts(ctx, bucket));
    let (owns, is_limited) = (identity.user == Some(bucket.owner), identity.policies_changed > 0);
    let rules = rules::of(ctx, bucket).await?;
    let signer = SignerPolicies::of(ctx, identity).await?;
    let of_bucket = rules.policy.iter().map(|policy| ("the bucket's policy", policy));
    let of_user = signer.of_user.iter().map(|own| (own.source.as_str(), &own.policy));
    let policies = of_bucket.chain(of_user);
    let name = match identity.user {
        Some(user) => Some(rules::user_name(ctx, user).await?),
        None => None,
    };
    let principal = match (&name, identity.user) {
        (Some(name), Some(user)) => Principal::User { id: user.0, name },
        _ => Principal::Anonymous,
    };
    let mut all = rules.policy.iter().chain(signer.all());
    let asker = Asker { principal, owner: Some(bucket.owner) };
    let mut facts = facts::of(ctx, wanted.call, asker, all.clone().flat_map(Policy::keys));
    facts.extend(wanted.fact.map(|(key, value)| (key.to_owned(), vec![value.to_owned()])));
    let asks_for_tags = all.any(Policy::asks_for_tags);
    let (object, tags) = match wanted.key.filter(|_| asks_for_tags || acls_count && !owns) {
        Some(key) if bucket.rules.adoption.is_some() => {
            (None, adopted::tags(ctx, bucket, key, wanted.version).boxed().await?)
        }
        Some(key) => {
            let object =
                rules::existing(ctx, bucket.id, key, query::version(wanted.version)?).await?;
            let tags = object.iter().flat_map(|object| object.attributes.tags.clone()).collect();
            (object, tags)
        }
        None => (None, Vec::new()),
    };
    for (name, value) in tags {
        let name = format!("{EXISTING_TAG}{}", name.to_ascii_lowercase());
        facts.entry(name).or_default().push(value);
    }
    let resource = match wanted.key {
        Some(key) => ["arn:aws:s3:::", bucket.name.as_str(), "/", key.as_str()].concat(),
        None => ["arn:aws:s3:::", bucket.name.as_str()].concat(),
    };
    for action in wanted.with_headers() {
        let request = Request { principal, action, resource: &resource, facts: &facts };
        if !signer.session_allows(&request) {
            tracing::info!(action, %resource, "the policy of a session does not allow a request");
            return Ok(Some(Refusal::BySession));
        }
        let mut is_allowed = owns && !is_limited;
        for (source, policy) in policies.clone() {
            match policy.decide(&request) {
                Decision::Denied(statement) => {
                    tracing::info!(source, statement, action, %resource, "a policy denies a request");
                    return Ok(Some(Refusal::Denied {
                        policy: source.to_owned(),
                        statement: statement.to_owned(),
                    }));
                }
                Decision::Allowed(_) => {
                    is_allowed |= identity.user.is_some() || !rules.ignores_anonymous;
                }
                Decision::Silent => {}
            }
        }
        let by_acl = || acls_count && is_granted(&rules, bucket, wanted, object.as_ref(), action);
        if !is_allowed && !by_acl() {
            let is_blocked = identity.user.is_none() && rules.ignores_anonymous;
            return Ok(Some(if is_blocked {
                Refusal::PublicAccessBlocked
            } else {
                Refusal::NotAllowed
            }));
        }
    }
    Ok(None)
}

/// Checks again what a request may do whose body took long: meanwhile its key may have been deleted,
/// or its user's policies changed. The shard itself notices a change of the bucket.
pub async fn confirm(
    ctx: &Context,
    call: &Call,
    bucket: &Bucket,
    began: Instant,
) -> Result<(), Error> {
    if call.identity.access_key.is_empty() || began.elapsed() < limits::ACCESS_GOOD_FOR {
        return Ok(());
    }
    let access_key = call.identity.access_key.clone();
    let row = queries::access_key(&*ctx.catalog, Consistency::Linearizable, access_key).await?;
    let row = row.ok_or_else(|| Error::new(Code::InvalidAccessKeyId))?;
    if row.policies_changed == call.identity.policies_changed {
        return Ok(());
    }
    let identity = Identity { policies_changed: row.policies_changed, ..call.identity.clone() };
    check(ctx, bucket, Wanted { identity: &identity, ..Wanted::of(call) }).await
}

/// Checks an action that is on no existing bucket. Only policies of the user can forbid it.
pub async fn check_account(
    ctx: &Context,
    call: &Call,
    action: &str,
    bucket: &str,
) -> Result<(), Error> {
    check_resource(ctx, call, action, &format!("arn:aws:s3:::{bucket}")).await
}

/// Whether a policy of the user allows an action on the cluster.
pub async fn allows_on_cluster(ctx: &Context, call: &Call, action: &str) -> bool {
    call.identity.policies_changed > 0 && check_resource(ctx, call, action, "*").await.is_ok()
}

async fn check_resource(
    ctx: &Context,
    call: &Call,
    action: &str,
    resource: &str,
) -> Result<(), Error> {
    let user = call.identity.signer()?;
    let signer = SignerPolicies::of(ctx, &call.identity).await?;
    let is_limited = call.identity.policies_changed > 0;
    if !is_limited && signer.of_session.is_none() {
        return Ok(());
    }
    let name = rules::user_name(ctx, user).await?;
    let principal = Principal::User { id: user.0, name: &name };
    let asker = Asker { principal, owner: None };
    let facts = facts::of(ctx, call, asker, signer.all().flat_map(Policy::keys));
    let request = Request { principal, action, resource, facts: &facts };
    let decisions: Vec<Decision<'_>> =
        signer.of_user.iter().map(|own| own.policy.decide(&request)).collect();
    let is_denied = decisions.iter().any(|decision| matches!(decision, Decision::Denied(_)));
    let is_allowed = decisions.iter().any(|decision| matches!(decision, Decision::Allowed(_)));
    match (is_allowed || !is_limited) && !is_denied && signer.session_allows(&request) {
        true => Ok(()),
        false => Err(Error::with(
            Code::AccessDenied,
            format!("Access Denied: no policy of this user allows {action}."),
        )),
    }
}

/// Whether an access control list allows an action.
fn is_granted(
    rules: &Rules,
    bucket: &Bucket,
    wanted: Wanted<'_>,
    object: Option<&Version>,
    action: &str,
) -> bool {
    let user = wanted.identity.user;
    // Who may write by a list owns what it writes, and so decides about the list of that.
    let action = match action {
        "s3:PutObjectAcl" if wanted.writes() => "s3:PutObject",
        other => other,
    };
    let ignores_public = rules.public_access.ignore_acls;
    let of_bucket = |needed| match &rules.acl {
        Some(acl) => acl::allows(acl, user, needed, ignores_public),
        None => user == Some(bucket.owner),
    };
    match (acl::needed(action), object) {
        (None, _) => false,
        (Some(Needed::OfBucket(needed)), _) => of_bucket(needed),
        // Who may list the bucket learns that there is no such object.
        (Some(Needed::OfObject(_)), None) => of_bucket(Permission::Read),
        (Some(Needed::OfObject(needed)), Some(object)) => match &object.attributes.guards.acl {
            Some(acl) => acl::allows(acl, user, needed, ignores_public),
            None => user == Some(object.owner),
        },
    }
}

/// Hides whether an object exists from those who may not list its key. Visitors of a website learn it of
/// every key that they may read.
pub async fn hide_absence(ctx: &Context, call: &Call, bucket: &Bucket, error: Error) -> Error {
    let tells = error.is(Code::NoSuchKey) || error.is(Code::NoSuchVersion);
    if !tells || call.address.is_website || call.identity.user == Some(bucket.owner) {
        return error;
    }
    let key = error.details().find(|(name, _)| *name == "Key").map(|(_, key)| key.to_owned());
    match check(ctx, bucket, Wanted::listing(call, key.as_deref())).await {
        Ok(()) => error,
        Err(denied) => denied,
    }
}

fn denied(call: &Call) -> Error {
    let message = match call.identity.user {
        Some(_) => {
            "Access Denied: the bucket belongs to another user, or its policy does not allow this."
        }
        None => "Access Denied: sign the request with an access key.",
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
