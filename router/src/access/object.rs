//! Binds an access decision to one version. A key can be overwritten at any time, so a decision about
//! "the current object" says nothing about the next read. Reads get the version that was judged, and
//! writes carry a condition that `apply` checks.

use std::ops::Deref;

use vaultaire_proto::Operation as Command;
use vaultaire_proto::command::DeleteMode;
use vaultaire_proto::level::IDENTITY_LEVEL;
use vaultaire_proto::object::{self, Body, Version, VersionEntry};
use vaultaire_proto::row::Bucket;
use vaultaire_proto::state::pending_write_back::needs_write_back;

use super::rules::{self, SignerPolicies};
use super::{Existing, Wanted, check, evaluation};
use crate::access::grants;
use crate::call::{Call, Context};
use crate::error::Error;
use crate::error::code::Code;
use crate::lookup::{self, FoundEntry, Manifest};
use crate::query;

/// A version on which the request was allowed. Only this module creates one.
#[derive(Debug)]
pub struct AuthorizedVersion(Version);

impl AuthorizedVersion {
    pub fn into_version(self) -> Version {
        self.0
    }
}

impl Deref for AuthorizedVersion {
    type Target = Version;

    fn deref(&self) -> &Version {
        &self.0
    }
}

/// The bucket and the version that the request names, in one decision. `prefetched` is the current
/// version, if it was read together with the bucket.
pub async fn with_bucket(
    ctx: &Context,
    call: &mut Call,
    manifest: Manifest,
    prefetched: Option<FoundEntry>,
) -> Result<(Bucket, AuthorizedVersion), Error> {
    let bucket = super::named_bucket(ctx, call).await?;
    // Only an authorized request may wait for other regions, or learn who owns the bucket.
    if bucket.rules.has_replication || super::check_owner(call, &bucket).is_err() {
        Box::pin(super::admit(ctx, call, &bucket)).await?;
    }

    // Boxed, so that the fast path does not carry the size of the others.
    let found = match prefetched {
        Some(entry) => authorize(ctx, &bucket, Wanted::of(call), entry?).await,
        None => Box::pin(find(ctx, &bucket, Wanted::of(call), manifest)).await,
    };
    match found {
        Ok(version) => Ok((bucket, version)),
        Err(error) => {
            Err(Box::pin(super::hide_absence(ctx, &bucket, Wanted::of(call), error)).await)
        }
    }
}

/// The version that the request names.
pub async fn named(
    ctx: &Context,
    call: &Call,
    bucket: &Bucket,
    manifest: Manifest,
) -> Result<AuthorizedVersion, Error> {
    match find(ctx, bucket, Wanted::of(call), manifest).await {
        Err(error) => Err(super::hide_absence(ctx, bucket, Wanted::of(call), error).await),
        found => found,
    }
}

/// Reads the version that `wanted` names, and authorizes exactly that one.
pub async fn find(
    ctx: &Context,
    bucket: &Bucket,
    wanted: Wanted<'_>,
    manifest: Manifest,
) -> Result<AuthorizedVersion, Error> {
    let key = wanted.key.ok_or_else(|| Error::new(Code::InvalidURI))?;
    if !affects_decision(ctx, bucket, wanted).await? {
        check(ctx, bucket, wanted).await?;
        let selector = query::version(wanted.version)?;
        let entry = lookup::entry(ctx, bucket.id, key, selector, manifest).await;
        return lookup::object_of(entry, key, selector).map(AuthorizedVersion);
    }

    // A version may have 10,000 parts, which are not read for a request that is refused.
    let selector = query::version(wanted.version)?;
    let entry = lookup::entry(ctx, bucket.id, key, selector, Manifest::LeaveOut).await?;
    let version = authorize(ctx, bucket, wanted, entry).await?;
    if manifest == Manifest::LeaveOut || !matches!(version.body, Body::Manifest { .. }) {
        return Ok(version);
    }

    let entry = lookup::entry(ctx, bucket.id, key, selector, manifest).await?;
    authorize(ctx, bucket, wanted, entry).await
}

async fn authorize(
    ctx: &Context,
    bucket: &Bucket,
    wanted: Wanted<'_>,
    entry: Option<Box<VersionEntry>>,
) -> Result<AuthorizedVersion, Error> {
    let version = match entry.as_deref() {
        Some(VersionEntry::Object(version)) => Some(version),
        Some(VersionEntry::DeleteMarker(_)) | None => None,
    };
    check(ctx, bucket, wanted.on_version(version)).await?;

    let key = wanted.key.ok_or_else(|| Error::new(Code::InvalidURI))?;
    lookup::object_of(Ok(entry), key, query::version(wanted.version)?).map(AuthorizedVersion)
}

/// Whether the owner, ACL or tags of the object can change the decision about `wanted`.
pub async fn affects_decision(
    ctx: &Context,
    bucket: &Bucket,
    wanted: Wanted<'_>,
) -> Result<bool, Error> {
    if wanted.key.is_none() || super::ownership_decides(ctx, bucket, wanted.identity) {
        return Ok(false);
    }

    let rules = rules::of(ctx, bucket).await?;
    let signer = SignerPolicies::of(ctx, wanted.identity).await?;
    Ok(evaluation::depends_on_object(&rules, &signer, wanted, grants::are_enabled(ctx, bucket)))
}

/// If the permission for a command depends on the existing object, decides again on the object as it
/// is now, and makes the command conditional on it.
pub async fn guard_write(
    ctx: &Context,
    bucket: &Bucket,
    wanted: Wanted<'_>,
    command: Command,
) -> Result<Command, Error> {
    // A command on an authorized version names that version by its id.
    let is_pinned = matches!(wanted.existing, Existing::Version(Some(_)));
    if is_pinned || super::ownership_decides(ctx, bucket, wanted.identity) {
        return Ok(command);
    }
    Box::pin(guard_by_rules(ctx, bucket, wanted, command)).await
}

async fn guard_by_rules(
    ctx: &Context,
    bucket: &Bucket,
    wanted: Wanted<'_>,
    command: Command,
) -> Result<Command, Error> {
    let bypass = Wanted { actions: &["s3:BypassGovernanceRetention"], ..wanted };
    let mut dependent = Vec::new();
    for needed in [wanted].into_iter().chain(bypasses_governance(&command).then_some(bypass)) {
        if affects_decision(ctx, bucket, needed).await? {
            dependent.push(needed);
        }
    }
    let Some(key) = wanted.key.filter(|_| !dependent.is_empty()) else { return Ok(command) };

    let selector = query::version(wanted.version)?;
    let version = rules::existing(ctx, bucket.id, key, selector).await?;
    let existing = match &version {
        // The object is still in the source bucket of a migration, and so are its tags.
        Some(version) if !needs_write_back(version) => Existing::Unread,
        version => Existing::Version(version.as_ref()),
    };
    for needed in dependent {
        check(ctx, bucket, Wanted { existing, ..needed }).await?;
    }

    if !ctx.catalog.supports(IDENTITY_LEVEL) {
        return Ok(command);
    }
    let access_digest = object::access::digest(version.as_ref());
    Ok(Command::IfUnchanged { version: selector, access_digest, operation: Box::new(command) })
}

fn bypasses_governance(command: &Command) -> bool {
    match command {
        Command::DeleteVersion { mode, .. } => *mode == DeleteMode::Governed,
        Command::SetGuard(set) => set.bypasses_governance,
        _ => false,
    }
}
