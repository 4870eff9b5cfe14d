//! The additional permission checks for requests that are forwarded to an adopted bucket's source bucket. That store
//! sees only the cluster's access key, and may interpret object keys and headers differently.

use tokio::time::Instant;
use vaultaire_proto::row::Bucket;
use vaultaire_proto::row::source_bucket::AdoptionMode;

use crate::access::{self, Wanted};
use crate::call::{Call, Context};
use crate::encryption::{KMS_KEY, customer};
use crate::error::Error;
use crate::error::code::Code;
use crate::operation::S3Operation;
use crate::{acl, key_readings, limits, object_lock, source_errors, source_keys};

pub async fn to_read(ctx: &Context, call: &mut Call) -> Result<Bucket, Error> {
    let bucket = access::bucket(ctx, call).await?;
    let wanted = Wanted::of(call);
    check_version(wanted.version)?;
    source_keys::check_other_readings(ctx, &bucket, wanted).await?;
    if let Some((folder, rest)) =
        call.query.get("prefix").and_then(|prefix| prefix.rsplit_once('/'))
        && call.key.is_none()
    {
        for folder in
            key_readings::readings(&format!("{folder}/")).ok_or_else(key_readings::leaves_bucket)?
        {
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
    call.key.as_ref().map_or(Ok(()), source_keys::check_not_ownership_marker)?;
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
        Some(_) | None => Err(source_errors::changing()),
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
    source_keys::check_other_readings(ctx, bucket, wanted).await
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
            assert_eq!(Vec::from_iter(key_readings::other_readings(key).unwrap()), others, "{key}");
        }
        for key in ["/", ".", "..", "a/..", "../other/key", "a/../../other", "/../x", "..\\x"] {
            assert!(key_readings::other_readings(key).is_err(), "{key}");
        }
    }
}
