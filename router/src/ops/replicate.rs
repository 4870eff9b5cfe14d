//! Replicate: the one request that other regions send for cross-region replication. It is not part of S3. It is a
//! separate operation because a release without it then refuses the request, whereas it would ignore an extra header
//! and store a second, ordinary version.
//!
//! The version is described by a message at the start of the body, not by path and headers: those would
//! change keys such as `a/../b`, and metadata beyond ASCII.

pub mod destination;
pub mod lag;
mod locks;
pub mod notes;
pub mod reads;
pub mod removals;
pub mod tiers;
pub mod versions;

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use futures::{StreamExt, TryStreamExt, stream};
use s3s::Body;
use sha2::{Digest, Sha256};
use vaultaire_proto::Consistency;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::region::{
    LENGTH_BYTES, MESSAGE_BYTES_MAX, PARAMETER, RegionAnswer, RegionCall, RegionRequest,
};
use vaultaire_proto::row::replication::USER_PREFIX;
use vaultaire_proto::stored::Stored;
use vaultaire_storage::backend::ByteStream;
use vaultaire_storage::error::Error as StorageError;

use self::destination::Destination;
use self::notes::Sender;
use crate::access::rules;
use crate::call::{Call, Context};
use crate::error::Error;
use crate::error::code::Code;
use crate::reply::Reply;

pub async fn handle(ctx: &Arc<Context>, mut call: Call) -> Result<Reply, Error> {
    let user = rules::user_name(ctx, call.identity.signer()?).await?;
    let name = user.strip_prefix(USER_PREFIX).ok_or_else(|| {
        let message = "Access Denied: only other regions send replicas, with a key from `vaultaire replication remote token`.";
        Error::with(Code::AccessDenied, message)
    })?;
    if !queries::knows_regions(&*ctx.catalog, Consistency::Stale).await? {
        return Err(Error::with(
            Code::NotImplemented,
            "Not every node accepts replicas yet; nothing was done.",
        ));
    }
    let (RegionCall { from, request }, payload) = read(&mut call).await?;
    let (call, sender) = (&call, Sender { name, cluster: from });
    let open = async |bucket| Destination::open(ctx, call, bucket).await;
    let answer: RegionAnswer = match request {
        RegionRequest::Greet => {
            notes::check_is_known_site(ctx, sender).await?;
            notes::greet(ctx, sender, None, Vec::new()).await?
        }
        RegionRequest::Inspect { to, storage_classes, needs_lock } => {
            notes::check_is_another(ctx, sender)?;
            let destination = open(to).await?;
            let prices = destination.inspect(&storage_classes, needs_lock).await?;
            notes::greet(ctx, sender, Some(&destination.bucket), prices).await?
        }
        RegionRequest::Site { encrypted } => answer_site(ctx, call, &encrypted).await?,
        RegionRequest::Offer { to, replicas } => {
            versions::offer(&open(to).await?, replicas).await?
        }
        RegionRequest::Put { to, replica } => {
            versions::put(&open(to).await?, replica, payload).await?
        }
        RegionRequest::Begin { to, replica } => versions::begin(&open(to).await?, replica).await?,
        RegionRequest::PutPart { to, key, version, part } => {
            versions::put_part(&open(to).await?, (&key, version), part, payload).await?
        }
        RegionRequest::Complete { to, replica } => {
            versions::complete(&open(to).await?, replica).await?
        }
        RegionRequest::Remove { to, removal } => {
            removals::remove(&open(to).await?, sender, removal).await?
        }
        RegionRequest::Note(note) => notes::note(ctx, sender, note).await?,
        RegionRequest::CatchUp { destination } => {
            notes::catch_up(ctx, sender, &destination).await?
        }
        RegionRequest::Lag => lag::report(ctx, sender).await?,
        RegionRequest::List { of, after } => reads::list(&open(of).await?, after).await?,
        RegionRequest::Fetch { of, key, version, null, place } => {
            let wanted = reads::WantedBytes { key, version, null, place };
            return reads::fetch(ctx, call, sender, of, &wanted).await;
        }
    };
    Ok(Reply::new(Body::from(answer.encode())))
}

/// Reads the message, and returns it with the bytes that follow.
async fn read(call: &mut Call) -> Result<(RegionCall, ByteStream), Error> {
    let mut body = call.take_body();
    let mut start = BytesMut::new();
    let length = take(&mut body, &mut start, LENGTH_BYTES).await?;
    let length = length.iter().fold(0, |length, byte| length << 8 | usize::from(*byte));
    if length > MESSAGE_BYTES_MAX {
        return Err(Error::new(Code::MaxMessageLengthExceeded));
    }
    let message = take(&mut body, &mut start, length).await?;
    if call.query.get(PARAMETER) != Some(&hex::encode(Sha256::digest(&message))) {
        return Err(Error::argument(PARAMETER, "must be the SHA-256 of the message"));
    }
    // A request that only a newer release understands has to wait until this cluster is upgraded too.
    let message = RegionCall::decode(&message)
        .map_err(|error| Error::with(Code::NotImplemented, error.to_string()))?;
    let rest = body.map_err(|source| StorageError::Body { source });
    let payload = stream::iter([Ok(start.freeze())]).chain(rest);
    Ok((message, Box::pin(payload.try_filter(|chunk| std::future::ready(!chunk.is_empty())))))
}

async fn take(body: &mut Body, read: &mut BytesMut, length: usize) -> Result<Bytes, Error> {
    while read.len() < length {
        let chunk = body.next().await.ok_or_else(|| Error::new(Code::IncompleteBody))?;
        read.extend_from_slice(&chunk.map_err(|error| Error::from_body(error.as_ref()))?);
    }
    Ok(read.split_to(length).freeze())
}

pub async fn answer_site(
    ctx: &Context,
    call: &Call,
    encrypted: &[u8],
) -> Result<RegionAnswer, Error> {
    let sites = ctx.settings.sites.as_ref().ok_or_else(|| Error::new(Code::NotImplemented))?;
    let encrypted = sites.answer(&call.identity.access_key, encrypted).await?;
    Ok(RegionAnswer::Site { encrypted })
}
