//! Normalizes the object keys of a request, such as `a//b`, in a bucket that does so as its source bucket does.
//! Permissions are checked afterwards, so they apply to the key that is really read or written. A `Deny` also applies
//! to the spelling that was sent.

use vaultaire_proto::ObjectKey;
use vaultaire_proto::row::Bucket;
use vaultaire_proto::row::key_rules::KeyRules;
use vaultaire_storage::source_bucket::ownership_marker;

use crate::access::{self, Wanted};
use crate::attributes::url_encode;
use crate::call::{Call, Context};
use crate::copy_source::{SOURCE, SourceName};
use crate::error::Error;
use crate::error::code::Code;
use crate::{gate, key_readings};

/// The parameters of listings that are compared with keys.
const PREFIXES: [&str; 4] = ["key-marker", "marker", "prefix", "start-after"];

/// Must be called before normalizing. Otherwise a `Deny` of `/private/*` would stop matching at a migration's cutover.
pub async fn check_spelling(ctx: &Context, bucket: &Bucket, sent: Wanted<'_>) -> Result<(), Error> {
    let rules = bucket.rules.keys;
    if rules.is_exact() {
        return Ok(());
    }

    let changes_key = sent.key.is_some_and(|key| rules.normalize(key) != *key);
    let prefix = sent.call.query.get("prefix");
    let changes_prefix = prefix.is_some_and(|prefix| rules.normalize_prefix(prefix) != prefix);
    if changes_key || changes_prefix {
        Box::pin(access::check_not_denied(ctx, bucket, sent)).await?;
    }
    Ok(())
}

pub fn normalize(call: &mut Call, rules: KeyRules) -> Result<(), Error> {
    if rules.is_exact() {
        return Ok(());
    }
    call.key = call.key.as_ref().map(|key| normalized(key, rules)).transpose()?;

    let mut parameters = Vec::new();
    for (name, value) in call.query.iter() {
        let mut value = value.to_owned();
        if PREFIXES.contains(&name) {
            refuse_parent(&value, rules)?;
            value = rules.normalize_prefix(&value);
        }
        parameters.push((name.to_owned(), value));
    }

    call.query = parameters.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
    Ok(())
}

pub fn normalized(key: &ObjectKey, rules: KeyRules) -> Result<ObjectKey, Error> {
    refuse_parent(key.as_str(), rules)?;
    Ok(rules.normalize(key))
}

/// A form's policy or a share link confines a key to a prefix, which `..` would leave afterwards.
fn refuse_parent(path: &str, rules: KeyRules) -> Result<(), Error> {
    if rules.resolves_dots && path.split(['/', '\\']).any(|segment| segment == "..") {
        let message = "This bucket normalizes keys, and accepts no segment \"..\" in them.";
        return Err(Error::with(Code::InvalidArgument, message));
    }
    Ok(())
}

/// `rules` are those of the bucket that is copied from.
pub fn normalize_source(
    call: &mut Call,
    source: &mut SourceName,
    rules: KeyRules,
) -> Result<(), Error> {
    let key = normalized(&source.key, rules)?;
    if key == source.key {
        return Ok(());
    }

    let mut header = format!("{}/{}", source.bucket, url_encode(key.as_str()));
    if let Some(version) = &source.version {
        header = format!("{header}?versionId={}", url_encode(version));
    }

    call.headers.insert(SOURCE, header.try_into().map_err(|_| Error::new(Code::InvalidArgument))?);
    source.key = key;
    Ok(())
}

/// A rollback may write the object to the source bucket, so its key needs the permissions that it would need there.
pub async fn check_key(ctx: &Context, call: &Call, bucket: &Bucket) -> Result<(), Error> {
    call.key.as_ref().map_or(Ok(()), check_not_ownership_marker)?;
    check_other_readings(ctx, bucket, Wanted::of(call)).await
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

/// A store or a proxy may resolve `a/../b` to `b`, so the request needs permission on that key too.
pub async fn check_other_readings(
    ctx: &Context,
    bucket: &Bucket,
    wanted: Wanted<'_>,
) -> Result<(), Error> {
    let Some(key) = wanted.key else { return Ok(()) };
    for other in key_readings::other_readings(key.as_str())? {
        access::check(ctx, bucket, Wanted { key: Some(&gate::object_key(&other)?), ..wanted })
            .await?;
    }
    Ok(())
}
