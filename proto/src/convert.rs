//! Converts domain types to bytes and back. Nothing outside this folder sees the wire types. What a
//! row or a command means is decided in `state/`.

#[macro_use]
mod shape;
mod command;
mod twins;
mod migration;
pub mod details;
mod events;
mod field;
mod guards;
mod identity;
mod inventory;
mod object;
mod packs;
mod people;
mod query;
mod regions;
mod response;
mod row;
mod sites;
mod stored_operation;
mod switchover;

use prost::Message;

use self::shape::{ConversionError, Field, Wire};
use crate::command::Operation;
use crate::response::Response;
use crate::stored::{DecodeError, Stored};
use crate::wire::v1 as wire;

/// The format version of everything that is stored. Protobuf lets a newer release add fields that
/// an older one skips. This number rises when skipping them would change the meaning.
pub const FORMAT: u8 = 1;

impl<T: Wire> Stored for T {
    fn encode(&self) -> Vec<u8> {
        encode_message(&self.to_wire())
    }

    fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        decode_message(bytes, T::WHAT, T::from_wire)
    }
}

/// The responses to one log entry, in the order of its commands.
impl Stored for Vec<Response> {
    fn encode(&self) -> Vec<u8> {
        encode_message(&wire::Responses { responses: self.iter().map(Wire::to_wire).collect() })
    }

    fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        decode_message(bytes, "responses", |message: wire::Responses| {
            message.responses.into_iter().map(Wire::from_wire).collect()
        })
    }
}

/// An operation without its request id and times, so that equal requests have equal bytes. Replicas
/// keep digests of these, so a release must encode older operations as before.
impl Stored for Operation {
    fn encode(&self) -> Vec<u8> {
        encode_message(&wire::Command { operation: self.to_field(), ..wire::Command::default() })
    }

    fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        decode_message(bytes, "operation", |message: wire::Command| {
            Self::from_field(message.operation, "operation")
        })
    }
}

/// Encodes an incremental backup. It has no domain type, because the log entries in it are encoded already.
pub fn encode_changes(changes: &wire::StoredChanges) -> Vec<u8> {
    encode_message(changes)
}

pub fn decode_changes(bytes: &[u8]) -> Result<wire::StoredChanges, DecodeError> {
    decode_message(bytes, "stored changes", Ok)
}

/// Random values, for property tests.
#[cfg(test)]
pub(crate) fn values<T: Field>() -> proptest::strategy::BoxedStrategy<T> {
    T::values()
}

fn encode_message(message: &impl Message) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(message.encoded_len().saturating_add(1));
    bytes.push(FORMAT);
    message.encode(&mut bytes).expect("a vector grows as needed");
    bytes
}

fn decode_message<M: Message + Default, T>(
    bytes: &[u8],
    what: &'static str,
    read: impl FnOnce(M) -> Result<T, ConversionError>,
) -> Result<T, DecodeError> {
    let malformed = |why: &str| DecodeError::Malformed { what, why: why.to_owned() };
    let (format, body) = bytes.split_first().ok_or_else(|| malformed("it is empty"))?;
    match *format {
        0 => return Err(malformed("it begins with format version 0, which is never written")),
        FORMAT => {}
        found => return Err(DecodeError::Newer { what, found, supported: FORMAT }),
    }
    let message = M::decode(body).map_err(|error| malformed(&error.to_string()))?;
    read(message).map_err(|ConversionError(why)| malformed(&why))
}

#[cfg(test)]
mod tests;
