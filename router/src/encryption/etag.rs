//! The ETags of SSE-C and SSE-KMS objects and parts. Listings show them to callers who cannot read the
//! data, and an MD5 would let such a caller confirm a guess of the content.

use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;
use vaultaire_proto::level::KMS_DETAILS_LEVEL;
use vaultaire_storage::pipeline::encrypt::MasterKey;

use crate::body::store::UncommittedBlob;
use crate::call::Context;

/// Separates this use of a key from the others.
const PURPOSE: &[u8] = b"vaultaire etag";

/// Replaces the MD5 of an encrypted blob by a digest that only the key can compute. `part_label` is empty
/// for a whole object.
pub fn conceal(ctx: &Context, written: &mut UncommittedBlob, key: &MasterKey, part_label: &str) {
    let Some(blob_encryption) = &written.blob.blob_encryption else { return };

    let mut hmac = Hmac::<Sha256>::new_from_slice(key.expose()).expect("any length is a key");
    hmac.update(PURPOSE);
    hmac.update(&written.md5);
    if part_label.is_empty() {
        // Otherwise a caller could upload a guess under the same named key, and compare the ETags.
        hmac.update(&blob_encryption.salt);
    } else {
        // All attempts to upload a part must give one ETag, since any of them may be the last.
        hmac.update(part_label.as_bytes());
    }

    let mut etag = [0; 16];
    etag.iter_mut().zip(hmac.finalize().into_bytes()).for_each(|(to, from)| *to = from);

    if written.blob.has_customer_key() {
        written.md5 = etag;
    } else {
        assign(ctx, written, etag);
    }
}

/// Gives an encrypted blob another ETag, and keeps its MD5 for uploads to other stores. Does nothing
/// while a node cannot store that.
pub fn assign(ctx: &Context, written: &mut UncommittedBlob, etag: [u8; 16]) {
    if let Some(blob_encryption) = &mut written.blob.blob_encryption
        && etag != written.md5
        && ctx.catalog.supports(KMS_DETAILS_LEVEL)
    {
        blob_encryption.content_md5 = Some(written.md5);
        written.md5 = etag;
    }
}
