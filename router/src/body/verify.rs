//! Reads the length and the checksums that a request announces for its body, and verifies the body against them.

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use vaultaire_proto::object::ChecksumAlgorithm;
use vaultaire_storage::pipeline::checksum::Sums;

use crate::call::Call;
use crate::checksum::{self, AnnouncedChecksum};
use crate::error::Error;
use crate::error::code::Code;
use crate::trailers::Trailers;

/// The length of the payload. An aws-chunked request has a header of its own for it.
pub fn announced_length(call: &Call) -> Result<Option<u64>, Error> {
    let name = if call.headers.contains_key("x-amz-decoded-content-length") {
        "x-amz-decoded-content-length"
    } else {
        "content-length"
    };
    let length = call.header(name).map(|text| text.trim().parse::<u64>()).transpose();
    length.map_err(|_| Error::argument(name, "must be a number of bytes"))
}

/// Reads `Content-MD5`.
pub fn content_md5(call: &Call) -> Result<Option<[u8; 16]>, Error> {
    let Some(value) = call.headers.get("content-md5") else {
        return Ok(None);
    };
    let md5 = BASE64.decode(value.as_bytes()).ok().and_then(|md5| <[u8; 16]>::try_from(md5).ok());
    md5.map(Some).ok_or_else(|| Error::new(Code::InvalidDigest))
}

/// Checks the sums of a whole body against every checksum that came with it.
pub fn check(
    sums: &Sums,
    content_md5: Option<[u8; 16]>,
    announced: AnnouncedChecksum,
    trailers: Option<&Trailers>,
) -> Result<(), Error> {
    if content_md5.is_some() && content_md5 != sums.md5 {
        return Err(Error::new(Code::BadDigest));
    }
    let announced = match announced {
        AnnouncedChecksum::Trailer(algorithm) => {
            AnnouncedChecksum::Value(algorithm, trailing(trailers, algorithm)?)
        }
        other => other,
    };
    match announced {
        AnnouncedChecksum::Value(algorithm, value)
            if checksum::value_of(algorithm, sums).as_ref() != Some(&value) =>
        {
            Err(checksum::mismatch(algorithm))
        }
        _ => Ok(()),
    }
}

/// The checksum in the trailer of a request.
pub fn trailing(
    trailers: Option<&Trailers>,
    algorithm: ChecksumAlgorithm,
) -> Result<Vec<u8>, Error> {
    let name = checksum::header(algorithm);
    match trailers.and_then(|trailers| trailers.get(name)) {
        Some(text) => checksum::decode(algorithm, &text),
        None => Err(Error::with(
            Code::InvalidRequest,
            format!("The trailer {name} was declared in x-amz-trailer, but was not sent."),
        )),
    }
}
