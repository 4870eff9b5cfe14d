//! A client's rule into a bucket of another name copies objects with the rights of the bucket's owner. They
//! are checked for each version, as AWS checks those of the rule's role.

use http::HeaderMap;
use vaultaire_proto::object::{Version, VersionEntry};
use vaultaire_proto::row::Bucket;
use vaultaire_proto::{BucketName, ObjectKey};

use crate::access::{self, Wanted};
use crate::auth::Identity;
use crate::call::{Call, Context};
use crate::encryption;
use crate::error::Error;
use crate::local::{OF_CLUSTER, bare_call};

const READ: &[&str] = &["s3:GetObject"];
const READ_VERSION: &[&str] = &["s3:GetObjectVersion"];
const READ_TAGS: &[&str] = &["s3:GetObjectTagging"];
const WRITE: &[&str] = &["s3:PutObject"];
const TAG: &[&str] = &["s3:PutObjectTagging"];
const RETAIN: &[&str] = &["s3:PutObjectRetention"];
const HOLD: &[&str] = &["s3:PutObjectLegalHold"];
const DELETE: &[&str] = &["s3:DeleteObject"];

/// The first permission that the owner lacks. Without an entry, a delete marker is being removed.
pub async fn missing(
    ctx: &Context,
    source: &Bucket,
    destination: &BucketName,
    key: &ObjectKey,
    entry: Option<&VersionEntry>,
) -> Result<Option<String>, Error> {
    let identity = Identity::of_user(ctx, source.owner).await?;
    if identity.is_revoked {
        return Ok(Some("an enabled user".to_owned()));
    }

    // Such an owner could lift every denial in both bucket policies.
    if !identity.is_restricted() {
        return Ok(None);
    }

    let mut call = bare_call(identity, OF_CLUSTER);
    let version = match entry {
        Some(VersionEntry::Object(version)) => Some(version),
        Some(VersionEntry::DeleteMarker(_)) | None => None,
    };

    for actions in version.map(reads_of).unwrap_or_default() {
        let read = Wanted::of(&call).with(actions, key).on_version(version);
        if access::refusal(ctx, source, read).await?.is_some() {
            return Ok(Some(format!("{} in bucket {}", actions[0], source.name)));
        }
    }

    // A policy may allow only encrypted writes.
    let encryption = version.and_then(|version| version.attributes.guards.encryption.as_ref());
    encryption::describe(&mut call.headers, &HeaderMap::new(), encryption);

    for actions in version.map_or(vec![DELETE], writes_of) {
        if !may_write(ctx, &call, destination, key, actions).await? {
            return Ok(Some(format!("{} in bucket {destination}", actions[0])));
        }
    }
    Ok(None)
}

/// A rule sends current and noncurrent versions alike.
fn reads_of(version: &Version) -> Vec<&'static [&'static str]> {
    let mut needed = vec![READ, READ_VERSION];
    needed.extend((!version.attributes.tags.is_empty()).then_some(READ_TAGS));
    needed
}

fn writes_of(version: &Version) -> Vec<&'static [&'static str]> {
    let history = version.lock_history();
    let guards = &version.attributes.guards;

    let mut needed = vec![WRITE];
    needed.extend((!version.attributes.tags.is_empty()).then_some(TAG));
    needed.extend(
        (guards.retention.is_some() || history.retention_changed.is_some()).then_some(RETAIN),
    );
    needed.extend((guards.legal_hold || history.hold_changed.is_some()).then_some(HOLD));
    needed
}

/// Sites share their policies, so the owner's bucket of that name here stands for the destination.
async fn may_write(
    ctx: &Context,
    call: &Call,
    destination: &BucketName,
    key: &ObjectKey,
    actions: &'static [&'static str],
) -> Result<bool, Error> {
    let local = access::read(ctx, destination).await?;

    match local.filter(|bucket| Some(bucket.owner) == call.identity.user) {
        Some(bucket) => {
            Ok(access::refusal(ctx, &bucket, Wanted::of(call).with(actions, key)).await?.is_none())
        }
        None => {
            access::allows_on_account(ctx, call, actions[0], &format!("{destination}/{key}")).await
        }
    }
}
