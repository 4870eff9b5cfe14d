//! The ETag of a function's result. Its first half identifies the inputs, so a cache can revalidate
//! without a run. Its second half identifies the output, so a range can be tied to one result.

use http::header::{IF_MATCH, IF_NONE_MATCH, IF_RANGE};
use http::{HeaderMap, HeaderName};
use vaultaire_proto::object::Version;
use vaultaire_proto::row::function::Function;
use vaultaire_proto::{ETag, ObjectKey};

use crate::field_hasher::FieldHasher;
use crate::functions::decoding::Encoding;

const HALF: usize = 8;

/// The ETag looks like that of a multipart upload, so that no client takes it for an MD5.
///
/// Nothing derived from the object's content is hashed. A reader of a redacted result could otherwise
/// test guesses of the original against the ETag.
pub fn of_inputs(
    function: &Function,
    arguments: &[String],
    key: &ObjectKey,
    version: &Version,
    encodings: &[Encoding],
) -> ETag {
    let mut fields = FieldHasher::default();
    fields.text(key.as_str());
    fields.bytes(&version.id.to_bytes());
    fields.number(version.modified.0);
    fields.text(version.attributes.headers.content_type.as_deref().unwrap_or_default());

    fields.bytes(&function.sha256);
    fields.text(&function.content_type);
    arguments.iter().for_each(|argument| fields.text(argument));
    encodings.iter().for_each(|encoding| fields.number(*encoding as u64));
    ETag { md5: fields.digest(), parts: 1 }
}

pub fn of_result(inputs: ETag, output: &[u8]) -> ETag {
    let mut fields = FieldHasher::default();
    fields.bytes(output);

    let mut etag = inputs;
    etag.md5[HALF..].copy_from_slice(&fields.digest()[HALF..]);
    etag
}

/// The ETag in the request's conditions that belongs to a result of these inputs.
pub fn known_to_client(headers: &HeaderMap, inputs: ETag) -> Option<ETag> {
    let mut named = listed(headers, IF_MATCH).chain(listed(headers, IF_NONE_MATCH)).flatten();
    named.find(|etag| etag.md5[..HALF] == inputs.md5[..HALF])
}

/// Whether the request accepts a range of one specific result only.
pub fn is_pinned(headers: &HeaderMap) -> bool {
    [IF_MATCH, IF_RANGE].into_iter().any(|name| {
        let mut etags = listed(headers, name);
        matches!((etags.next(), etags.next()), (Some(Some(_)), None))
    })
}

/// None stands for an entry that is not an ETag, such as `*`.
fn listed(headers: &HeaderMap, name: HeaderName) -> impl Iterator<Item = Option<ETag>> {
    let lines = headers.get_all(name).into_iter().map(|line| line.to_str().unwrap_or_default());
    let entries = lines.flat_map(|line| line.split(','));
    entries.map(|entry| ETag::parse(entry.trim().trim_start_matches("W/")).ok())
}
