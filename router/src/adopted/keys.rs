//! Applies a bucket's rules for keys to a request. Permissions are checked afterwards, so they are
//! about the key that is really read or written.

use vaultaire_proto::row::key_rules::KeyRules;

use crate::attributes::url_encode;
use crate::call::Call;
use crate::copy::{SOURCE, SourceName};
use crate::error::Error;
use crate::error::code::Code;

/// The parameters of listings that are compared with keys.
const PREFIXES: [&str; 4] = ["key-marker", "marker", "prefix", "start-after"];

pub fn normalize(call: &mut Call, rules: KeyRules) {
    if rules.is_exact() {
        return;
    }
    call.key = call.key.as_ref().map(|key| rules.normalize(key));

    let mut parameters = Vec::new();
    for (name, value) in call.query.iter() {
        let value =
            if PREFIXES.contains(&name) { rules.normalize_prefix(value) } else { value.to_owned() };
        parameters.push((name.to_owned(), value));
    }
    call.query = parameters.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
}

/// `rules` are those of the bucket that is copied from.
pub fn normalize_source(
    call: &mut Call,
    source: &mut SourceName,
    rules: KeyRules,
) -> Result<(), Error> {
    let key = rules.normalize(&source.key);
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
