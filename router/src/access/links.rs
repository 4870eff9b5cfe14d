//! Decides whether a share link may be created and used. A link acts as a long-lived presigned request of its
//! creator, so the same checks (*guards*) apply at its creation and at every use. A link that fails one is
//! suspended. The bucket's owner can *restore* a link of an earlier release, which exempts it from some guards.

use std::collections::BTreeSet;
use std::fmt;
use std::net::IpAddr;

use vaultaire_proto::catalog::queries;
use vaultaire_proto::policy::Policy;
use vaultaire_proto::policy::actions::{OPERATE, SHARE};
use vaultaire_proto::row::Bucket;
use vaultaire_proto::row::share::{Share, ShareStanding, guards_digest};
use vaultaire_proto::{Consistency, ObjectKey, TimeMs};

use super::evaluation::Evaluation;
use super::{Wanted, actions, facts, rules};
use crate::auth::Identity;
use crate::call::{Call, Context};
use crate::error::Error;
use crate::operation::S3Operation;

/// Each address that is tried costs one evaluation of the link.
const NAMED_ADDRESSES_MAX: usize = 32;

/// Allows for the duration of the check, so that a lifetime equal to an age limit is accepted.
const AGE_TOLERANCE_MS: u64 = 1000;

/// Why a link may not be created, or is suspended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkRefusal {
    SharingDisabled,
    LifetimeExceeded,
    UserDisabled,
    NarrowedCredentials,
    NoSharePermission,
    ShareDenied,
    PrefixBlocked,
    PresignedDenied,
    NoReadAccess,
}

impl LinkRefusal {
    /// Whether the bucket's owner can exempt a link of an earlier release from this guard.
    pub fn is_restorable(&self) -> bool {
        matches!(self, Self::ShareDenied | Self::PrefixBlocked | Self::PresignedDenied)
    }
}

impl fmt::Display for LinkRefusal {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::SharingDisabled => "Share links are turned off for this bucket or cluster; see `vaultaire bucket share settings`.",
            Self::LifetimeExceeded => "The link exceeds the maximum lifetime; create one that expires earlier. `vaultaire bucket share settings` shows the maximum.",
            Self::UserDisabled => "The link's user is disabled or deleted; create the link as another user.",
            Self::NarrowedCredentials => "A key or session with its own policy cannot create links; use a presigned URL.",
            Self::NoSharePermission => "No policy allows vaultaire:Share for this user; ask the bucket owner or an administrator.",
            Self::ShareDenied => "A policy denies vaultaire:Share for this user; ask the bucket owner or an administrator.",
            Self::PrefixBlocked => "Block Public Access is on, so sharing a prefix requires \
                vaultaire:Share in the bucket policy; ask the bucket owner, or share single \
                objects.",
            Self::PresignedDenied => "A policy restricts presigned requests (s3:authType or s3:signatureAge), which includes this link; choose a shorter lifetime, or ask the bucket owner.",
            Self::NoReadAccess => "The link's user has no permission to read what it shares; ask the bucket owner.",
        })
    }
}

/// Returns the link with its current standing. A restored link loses its exemption when the guards change.
pub(crate) async fn current(ctx: &Context, link: Share) -> Result<Share, Error> {
    if link.standing != ShareStanding::Restored {
        return Ok(link);
    }

    let creator = Identity::of_user(&*ctx.catalog, link.user).await?;
    let extras = rules::extras(ctx, link.bucket).await?;
    if link.exemption == guards_digest(&extras, creator.policies_changed) {
        return Ok(link);
    }
    Ok(Share { standing: ShareStanding::Legacy, exemption: 0, ..link })
}

/// The link as if it were about to expire.
pub(crate) fn at_final_age(link: &Share, now: TimeMs) -> Share {
    let age_ms = link.expires.since_ms(link.created).saturating_sub(AGE_TOLERANCE_MS);
    Share { created: TimeMs(now.0.saturating_sub(age_ms)), expires: now, ..link.clone() }
}

/// One address of each network that the policies of the link's bucket and user name.
pub(crate) async fn named_addresses(ctx: &Context, link: &Share) -> Result<Vec<IpAddr>, Error> {
    let (own, groups) =
        queries::user_rules(&*ctx.catalog, Consistency::Linearizable, link.user).await?;
    let extras = rules::extras(ctx, link.bucket).await?;
    let mut policies = vec![extras.policy, own.policy];
    policies.extend(groups.into_iter().map(|group| group.policy));

    let words = policies.iter().flat_map(|policy| policy.split(['"', '/', '\\']));
    let addresses: BTreeSet<IpAddr> = words.filter_map(|word| word.parse().ok()).collect();
    Ok(addresses.into_iter().take(NAMED_ADDRESSES_MAX).collect())
}

/// Why the link is refused. `visit` is a request with the link and its user as the identity. `is_new`: the
/// link is not stored yet.
pub(crate) async fn refusal(
    ctx: &Context,
    mut visit: Call,
    bucket: &Bucket,
    link: &Share,
    is_new: bool,
) -> Result<Option<LinkRefusal>, Error> {
    if visit.identity.is_revoked {
        return Ok(Some(LinkRefusal::UserDisabled));
    }
    if let Some(refusal) = by_settings(ctx, bucket, link, is_new).await? {
        return Ok(Some(refusal));
    }

    visit.query = match (link.is_folder, link.version.as_str()) {
        (true, _) => [("prefix", link.key.as_str()), ("delimiter", "/")].into_iter().collect(),
        (false, version) => {
            [("versionId", version)].into_iter().filter(|_| !version.is_empty()).collect()
        }
    };
    visit.key = ObjectKey::parse(&shared_path(link)).ok();
    if link.standing != ShareStanding::Restored
        && let Some(refusal) = by_permission(ctx, &visit, bucket, link).await?
    {
        return Ok(Some(refusal));
    }
    by_read_access(ctx, visit, bucket, link).await
}

/// The key, or `prefix*`.
fn shared_path(link: &Share) -> String {
    format!("{}{}", link.key, if link.is_folder { "*" } else { "" })
}

/// For a link to a prefix, the key is a pattern, so there is no object to look up.
fn wanted_by<'a>(visit: &'a Call, link: &Share) -> Wanted<'a> {
    let actions = actions::of(S3Operation::GetObject, !link.version.is_empty());
    let wanted = Wanted { actions, ..Wanted::of(visit) };
    if link.is_folder { wanted.on_version(None) } else { wanted }
}

async fn by_settings(
    ctx: &Context,
    bucket: &Bucket,
    link: &Share,
    is_new: bool,
) -> Result<Option<LinkRefusal>, Error> {
    let cluster = queries::cluster_status(&*ctx.catalog, Consistency::Linearizable).await?;
    let settings = [cluster.sharing, rules::extras(ctx, bucket.id).await?.sharing];
    if settings.iter().any(|settings| settings.is_disabled) {
        return Ok(Some(LinkRefusal::SharingDisabled));
    }

    let end = match link.standing {
        _ if is_new => link.expires,
        ShareStanding::Authorized => ctx.clock.wall(),
        ShareStanding::Legacy | ShareStanding::Restored => return Ok(None),
    };
    let maximum_ms = settings.iter().filter_map(|settings| settings.lifetime_max_ms).min();
    let is_exceeded = maximum_ms.is_some_and(|maximum_ms| end.since_ms(link.created) > maximum_ms);
    Ok(is_exceeded.then_some(LinkRefusal::LifetimeExceeded))
}

async fn by_permission(
    ctx: &Context,
    visit: &Call,
    bucket: &Bucket,
    link: &Share,
) -> Result<Option<LinkRefusal>, Error> {
    let wanted = Wanted { actions: &[SHARE], ..wanted_by(visit, link) };
    let mut evaluation = Evaluation::new(ctx, bucket, wanted).await?;
    evaluation.load_object(ctx).await?;
    let Ok(grants) = evaluation.grants(SHARE, &evaluation.resource(Some(&shared_path(link))))
    else {
        return Ok(Some(LinkRefusal::ShareDenied));
    };
    if grants.by_bucket
        || link.user == bucket.owner
        || super::allows_on_cluster(ctx, visit, OPERATE).await?
    {
        return Ok(None);
    }

    let block = rules::of(ctx, bucket).await?.public_access;
    if link.is_folder && (block.block_policies || block.restrict_buckets) {
        return Ok(Some(LinkRefusal::PrefixBlocked));
    }

    Ok((!grants.by_user && link.needs_allow()).then_some(LinkRefusal::NoSharePermission))
}

/// Compares what the link may read with what its user may read with an `Authorization` header.
async fn by_read_access(
    ctx: &Context,
    mut visit: Call,
    bucket: &Bucket,
    link: &Share,
) -> Result<Option<LinkRefusal>, Error> {
    let by_link = may_get_and_list(ctx, &visit, bucket, link).await?;
    if by_link == [true, link.is_folder] {
        return Ok(None);
    }

    visit.identity.link = None;
    let by_header = may_get_and_list(ctx, &visit, bucket, link).await?;
    if by_header.into_iter().zip(by_link).any(|(by_header, by_link)| by_header && !by_link) {
        return Ok(Some(LinkRefusal::PresignedDenied));
    }

    // The admin API does not know the addresses of visitors. Each of their requests is checked.
    let evaluation = Evaluation::new(ctx, bucket, Wanted::of(&visit)).await?;
    let depends_on_visitor = facts::client_ip(ctx, &visit).is_none()
        && evaluation.policies().flat_map(Policy::keys).any(|key| key == "aws:sourceip");
    Ok((!by_link.contains(&true) && !depends_on_visitor).then_some(LinkRefusal::NoReadAccess))
}

async fn may_get_and_list(
    ctx: &Context,
    visit: &Call,
    bucket: &Bucket,
    link: &Share,
) -> Result<[bool; 2], Error> {
    let may_get = super::refusal(ctx, bucket, wanted_by(visit, link)).await?.is_none();
    let may_list = link.is_folder
        && super::refusal(ctx, bucket, Wanted::listing(visit, None)).await?.is_none();
    Ok([may_get, may_list])
}
