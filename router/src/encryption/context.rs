//! The encryption context of SSE-KMS: text pairs that a client stores with an object. Named keys have no
//! policies that could refer to it, so it is only validated, stored and returned.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use vaultaire_proto::level::KMS_DETAILS_LEVEL;
use vaultaire_proto::object::guards::Encryption;

use crate::call::{Call, Context};
use crate::error::Error;
use crate::limits;

pub const HEADER: &str = "x-amz-server-side-encryption-context";

/// Adds the request's context to the encryption of its new object.
pub fn apply(ctx: &Context, call: &Call, encryption: Option<&mut Encryption>) -> Result<(), Error> {
    let Some(text) = call.header(HEADER).filter(|text| !text.is_empty()) else { return Ok(()) };
    let pairs = parse(text)?;
    let Some(Encryption::Named { context, .. }) = encryption else {
        return Err(Error::argument(HEADER, "needs x-amz-server-side-encryption: aws:kms"));
    };

    // Some clients always send `{}`, which need not wait for the end of an upgrade.
    if !pairs.is_empty() || ctx.catalog.supports(KMS_DETAILS_LEVEL) {
        text.clone_into(context);
    }
    Ok(())
}

fn parse(text: &str) -> Result<BTreeMap<String, String>, Error> {
    let limit = limits::ENCRYPTION_CONTEXT_BYTES_MAX;
    if text.len() > limit {
        return Err(Error::argument(HEADER, format!("must have at most {limit} bytes")));
    }

    let json = BASE64.decode(text).ok();
    json.and_then(|json| serde_json::from_slice(&json).ok()).ok_or_else(|| {
        Error::argument(HEADER, "must be a JSON object with string values, encoded in base64")
    })
}
