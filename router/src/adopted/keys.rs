//! Normalizes the object keys of a request, such as `a//b`, in a bucket that does so as its source bucket does.
//! Permissions are checked afterwards, so they apply to the key that is really read or written. A `Deny` also
//! applies to the spelling that was sent.

use vaultaire_proto::ObjectKey;
use vaultaire_proto::row::Bucket;
use vaultaire_proto::row::key_rules::KeyRules;

use crate::access::{self, Wanted};
use crate::attributes::url_encode;
use crate::call::{Call, Context};
use crate::copy::{SOURCE, SourceName};
use crate::error::Error;
use crate::error::code::Code;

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
