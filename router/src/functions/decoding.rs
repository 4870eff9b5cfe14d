//! Removes the `Content-Encoding` of an object for a function. A redaction function would match
//! nothing in compressed bytes, and return the original.

use std::io::{self, Read};

use bytes::Bytes;
use flate2::bufread::{MultiGzDecoder, ZlibDecoder};
use vaultaire_proto::object::Version;
use vaultaire_proto::row::function::{Function, FunctionInput};

use crate::error::Error;
use crate::error::code::Code;
use crate::functions::DATA_BYTES_MAX;

const ENCODINGS_MAX: usize = 3;

/// The values are hashed into ETags.
#[derive(Clone, Copy, Debug)]
pub enum Encoding {
    Gzip = 1,
    Deflate = 2,
    Zstd = 3,
}

/// The encodings to remove for this function, outermost first.
pub fn required(function: &Function, version: &Version) -> Result<Vec<Encoding>, Error> {
    let header = match function.input {
        FunctionInput::Decoded => version.attributes.headers.content_encoding.as_deref(),
        FunctionInput::Raw | FunctionInput::Unspecified => None,
    };

    let mut encodings = Vec::new();
    for name in header.unwrap_or_default().to_ascii_lowercase().rsplit(',').map(str::trim) {
        encodings.push(match name {
            "" | "identity" => continue,
            "gzip" | "x-gzip" => Encoding::Gzip,
            "deflate" => Encoding::Deflate,
            "zstd" => Encoding::Zstd,
            _ => {
                return Err(refusal(&format!(
                    "its Content-Encoding {name:?} is not gzip, deflate or zstd"
                )));
            }
        });
    }

    if encodings.len() > ENCODINGS_MAX {
        return Err(refusal(&format!("it has more than {ENCODINGS_MAX} encodings")));
    }
    Ok(encodings)
}

/// Blocks, and holds at most two buffers of `DATA_BYTES_MAX` at a time.
pub fn decode(mut content: Bytes, encodings: &[Encoding]) -> Result<Bytes, Error> {
    for encoding in encodings {
        let decoded = encoding.decode(&content);
        content =
            decoded.map_err(|_| refusal("its content does not match its Content-Encoding"))?;

        if content.len() > DATA_BYTES_MAX {
            return Err(refusal(&format!("it expands to more than {} MiB", DATA_BYTES_MAX >> 20)));
        }
    }
    Ok(content)
}

impl Encoding {
    /// Stops one byte after the limit.
    fn decode(self, encoded: &[u8]) -> io::Result<Bytes> {
        let decoder: Box<dyn Read + '_> = match self {
            _ if encoded.is_empty() => Box::new(io::empty()),
            Self::Gzip => Box::new(MultiGzDecoder::new(encoded)),
            Self::Deflate => Box::new(ZlibDecoder::new(encoded)),
            Self::Zstd => Box::new(zstd::Decoder::with_buffer(encoded)?),
        };

        let mut decoded = Vec::new();
        decoder.take(DATA_BYTES_MAX as u64 + 1).read_to_end(&mut decoded)?;
        decoded.shrink_to_fit();
        Ok(decoded.into())
    }
}

fn refusal(why: &str) -> Error {
    Error::with(
        Code::InvalidRequest,
        format!(
            "The object cannot be decoded for the function: {why}. Upload it again, or use a function with raw input."
        ),
    )
}
