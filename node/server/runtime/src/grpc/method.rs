//! The types of admin API methods, shared by client and server. tonic carries their messages as bytes, so its
//! generic code is compiled once, and not for each of seventy methods whose speed does not matter.

use std::fmt;

use bytes::{Buf, BufMut, Bytes};
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt, stream};
use prost::Message;
use tonic::Status;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use vaultaire_cluster::status;

use crate::grpc::details::Details;

/// A request, which names its method. `build.rs` implements it for every method of the protobuf files.
pub trait Method: Message + Details + Default + 'static {
    const PATH: &'static str;
    /// One message, or [`Answers`].
    type Answer: Answer + 'static;
}

/// On the wire, a single message is a stream of one.
pub trait Answer: Sized + Send {
    const IS_STREAM: bool;

    fn into_messages(self) -> Answers<Bytes>;
    fn from_messages(messages: Answers<Bytes>)
    -> impl Future<Output = Result<Self, Status>> + Send;
}

/// An answer that is a stream.
pub struct Answers<T>(pub BoxStream<'static, Result<T, Status>>);

impl<T> fmt::Debug for Answers<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Answers").finish_non_exhaustive()
    }
}

impl<T: 'static> Answers<T> {
    /// The next message, or `None` after the last.
    pub async fn message(&mut self) -> Result<Option<T>, Status> {
        self.0.try_next().await
    }

    pub fn map<U>(self, convert: impl FnMut(T) -> U + Send + 'static) -> Answers<U> {
        Answers(self.0.map_ok(convert).boxed())
    }
}

impl<T: Message + Default + 'static> Answer for Answers<T> {
    const IS_STREAM: bool = true;

    fn into_messages(self) -> Answers<Bytes> {
        self.map(|message| encode(&message))
    }

    async fn from_messages(messages: Answers<Bytes>) -> Result<Self, Status> {
        Ok(Self(messages.0.map(|message| decode(message?)).boxed()))
    }
}

impl<T: Message + Default> Answer for T {
    const IS_STREAM: bool = false;

    fn into_messages(self) -> Answers<Bytes> {
        Answers(stream::iter([Ok(encode(&self))]).boxed())
    }

    async fn from_messages(messages: Answers<Bytes>) -> Result<Self, Status> {
        decode(only_message(messages).await?)
    }
}

/// Reads to the end, since a call may fail after its message.
async fn only_message(mut messages: Answers<Bytes>) -> Result<Bytes, Status> {
    match (messages.message().await?, messages.message().await?) {
        (Some(message), None) => Ok(message),
        _ => Err(status::malformed("the answer is not one message")),
    }
}

pub fn encode(message: &impl Message) -> Bytes {
    message.encode_to_vec().into()
}

pub fn decode<T: Message + Default>(message: Bytes) -> Result<T, Status> {
    T::decode(message).map_err(|error| status::malformed(&error.to_string()))
}

/// A codec that passes encoded messages through unchanged.
#[derive(Clone, Copy, Debug)]
pub struct RawCodec;

impl Codec for RawCodec {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for RawCodec {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, message: Bytes, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put(message);
        Ok(())
    }
}

impl Decoder for RawCodec {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}
