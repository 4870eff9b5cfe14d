//! The additional permission checks for requests that are forwarded to an adopted bucket's source bucket. That store
//! sees only the cluster's access key, and may interpret object keys and headers differently.

use std::collections::BTreeSet;

use tokio::time::Instant;
use vaultaire_proto::ObjectKey;
use vaultaire_proto::row::Bucket;
use vaultaire_proto::row::source_bucket::AdoptionMode;
use vaultaire_storage::source_bucket::ownership_marker;

use crate::access::{self, Wanted};
use crate::call::{Call, Context};
use crate::encryption::{KMS_KEY, customer};
use crate::error::Error;
use crate::error::code::Code;
use crate::operation::S3Operation;
use crate::{acl, gate, limits, object_lock};

pub async fn to_read(ctx: &Context, call: &mut Call) -> Result<Bucket, Error> {
    let bucket = access::bucket(ctx, call).await?;
    let wanted = Wanted::of(call);
    check_version(wanted.version)?;
    check_other_readings(ctx, &bucket, wanted).await?;
    if let Some((folder, rest)) =
        call.query.get("prefix").and_then(|prefix| prefix.rsplit_once('/'))
        && call.key.is_none()
    {
        for folder in readings(&format!("{folder}/")).ok_or_else(leaves_bucket)? {
            let prefix = format!("{folder}{rest}");
            access::check(ctx, &bucket, Wanted { prefix: Some(&prefix), ..wanted }).await?;
        }
    }
    for names in [&customer::OF_OBJECT, &customer::OF_SOURCE] {
        customer::key(ctx, call, names)?;
    }
    Ok(bucket)
}

pub async fn to_write(ctx: &Context, call: &mut Call) -> Result<Bucket, Error> {
    let bucket = to_read(ctx, call).await?;
    check_shared(call, &bucket)?;
    call.key.as_ref().map_or(Ok(()), check_not_ownership_marker)?;
    acl::of_new(ctx, call, &bucket).await?;
    let wanted = Wanted::of(call);
    // The cluster's access key may use any KMS key of its account, so naming one needs the permission to set
    // the bucket's default key.
    if call.headers.contains_key(KMS_KEY) {
        let actions = &["s3:PutEncryptionConfiguration"];
        access::check(ctx, &bucket, Wanted { actions, key: None, ..wanted }).await?;
    }
    if call.operation != S3Operation::DeleteObjects {
        check_bypass(ctx, &bucket, wanted).await?;
    }
    Ok(bucket)
}

/// Checks a write's permissions again if its body took long.
pub async fn confirm(
    ctx: &Context,
    call: &Call,
    bucket: &Bucket,
    began: Instant,
) -> Result<(), Error> {
    if began.elapsed() < limits::ACCESS_GOOD_FOR {
        return Ok(());
    }
    let now = access::reload(ctx, &bucket.name, Wanted::of(call)).await?;
    if now.id != bucket.id {
        return Err(Error::new(Code::NoSuchBucket));
    }
    check_shared(call, &now)?;
    access::confirm(ctx, call, &now, began).await
}

pub fn check_not_ownership_marker(key: &ObjectKey) -> Result<(), Error> {
    match key.as_str() == ownership_marker::KEY {
        true => Err(Error::with(
            Code::AccessDenied,
            "Access Denied: this key is the cluster's ownership marker.",
        )),
        false => Ok(()),
    }
}

/// The source bucket of a migrating bucket still gets restores, and the rest of uploads that were begun there.
fn check_shared(call: &Call, bucket: &Bucket) -> Result<(), Error> {
    let continues = call.query.has("uploadId") || call.operation == S3Operation::RestoreObject;
    match bucket.rules.adoption {
        Some(AdoptionMode::ReadOnly) => Err(Error::with(
            Code::AccessDenied,
            format!(
                "Access Denied: the bucket is adopted as read-only; an operator allows writes \
                 with `vaultaire adopt {} --mode shared`.",
                bucket.name
            ),
        )),
        Some(mode) if continues || !mode.is_owned() => Ok(()),
        Some(_) | None => Err(changing()),
    }
}

/// A store may treat an empty version ID as absent, and permission on a version does not cover the current object.
pub fn check_version(version: Option<&str>) -> Result<(), Error> {
    match version.is_some_and(|id| id.trim().is_empty()) {
        true => Err(Error::argument("versionId", "Version id cannot be the empty string")),
        false => Ok(()),
    }
}

/// Any value but `false` needs the bypass permission, since stores differ in which values they treat as true.
pub async fn check_bypass(ctx: &Context, bucket: &Bucket, wanted: Wanted<'_>) -> Result<(), Error> {
    if wanted.call.header(object_lock::BYPASS).is_none_or(|text| text.eq_ignore_ascii_case("false"))
    {
        return Ok(());
    }
    let wanted = Wanted { actions: &["s3:BypassGovernanceRetention"], ..wanted };
    access::check(ctx, bucket, wanted).await?;
    check_other_readings(ctx, bucket, wanted).await
}

/// A store or a proxy may resolve `a/../b` to `b`, so the request needs permission on that key too.
pub async fn check_other_readings(
    ctx: &Context,
    bucket: &Bucket,
    wanted: Wanted<'_>,
) -> Result<(), Error> {
    let Some(key) = wanted.key else { return Ok(()) };
    for other in other_readings(key.as_str())? {
        access::check(ctx, bucket, Wanted { key: Some(&gate::object_key(&other)?), ..wanted })
            .await?;
    }
    Ok(())
}

/// Refuses a key that may be taken for the bucket itself, or for something outside it.
pub fn other_readings(key: &str) -> Result<BTreeSet<String>, Error> {
    readings(key).filter(|others| !others.contains("")).ok_or_else(leaves_bucket)
}

fn leaves_bucket() -> Error {
    Error::with(
        Code::InvalidArgument,
        "In an adopted bucket, dots and slashes in a key must not resolve to the bucket root or \
         above; request such a key from the source bucket directly.",
    )
}

/// The other paths that a store may resolve this one to. None: one of them is outside the bucket.
fn readings(path: &str) -> Option<BTreeSet<String>> {
    let is_odd = |segment: &str| ["", ".", ".."].contains(&segment);
    let mut others = BTreeSet::new();
    if !path.strip_suffix('/').unwrap_or(path).split(['/', '\\']).any(is_odd) {
        return Some(others);
    }
    for spelling in [path.to_owned(), path.replace('\\', "/")] {
        let merged = without_empty_segments(&spelling);
        let resolved = without_dots(&spelling)?;
        others.extend([
            without_empty_segments(&resolved),
            without_dots(&merged)?,
            resolved,
            merged,
        ]);
    }
    others.remove(path);
    Some(others)
}

fn without_empty_segments(path: &str) -> String {
    path.split_inclusive('/').filter(|segment| *segment != "/").collect()
}

fn without_dots(path: &str) -> Option<String> {
    let mut kept = Vec::new();
    for segment in path.split_inclusive('/') {
        match segment.trim_end_matches('/') {
            "." => {}
            ".." => _ = kept.pop()?,
            _ => kept.push(segment),
        }
    }
    Some(kept.concat())
}

pub fn changing() -> Error {
    Error::slow_down("The bucket's migration is in a cutover; send the request again.")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_has_every_reading_that_servers_give_it() {
        for (key, others) in [
            ("a/b", &[][..]),
            ("a/", &[]),
            ("a/.b/..c\\d", &[]),
            ("/lead", &["lead"]),
            ("a//b", &["a/b"]),
            ("a/./b", &["a/b"]),
            ("a/../b/", &["b/"]),
            ("a//../b", &["a/../b", "a/b", "b"]),
            ("a/..\\b", &["a/../b", "b"]),
        ] {
            assert_eq!(Vec::from_iter(other_readings(key).unwrap()), others, "{key}");
        }
        for key in ["/", ".", "..", "a/..", "../other/key", "a/../../other", "/../x", "..\\x"] {
            assert!(other_readings(key).is_err(), "{key}");
        }
    }
}
