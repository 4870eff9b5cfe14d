//! The parts of a request that only callers within the process can set, such as the console and replication.

use http::HeaderMap;
use s3s::Body;
use vaultaire_proto::Operation as Command;
use vaultaire_proto::row::identity::Entity;

use crate::access;
use crate::auth::Identity;
use crate::call::{Call, Context};
use crate::error::Error;
use crate::error::code::Code;
use crate::host::{ClientAddress, ClientConnection};
use crate::operation::S3Operation;
use crate::query::Query;

/// The header with the revision that a bucket must still have for a change to be applied.
pub const IF_REVISION: &str = "x-vaultaire-if-revision";

/// The header with the digest that an object must still have to be deleted, tagged or replaced by a copy.
pub const IF_SOURCE: &str = "x-vaultaire-if-source";

pub(crate) fn if_source(call: &Call) -> Option<u64> {
    call.header(IF_SOURCE).filter(|_| call.identity.is_local)?.parse().ok()
}

/// The header with the ETag that the source of a copy shows.
pub const SOURCE_ETAG: &str = "x-vaultaire-source-etag";

/// The cluster's own work crosses no network, so policies that demand TLS let it pass.
pub(crate) const OF_CLUSTER: ClientConnection =
    ClientConnection { tls_version: Some("1.3"), ip: None };

pub(crate) fn bare_call(identity: Identity, connection: ClientConnection) -> Call {
    Call {
        id: String::new(),
        operation: S3Operation::ListBuckets,
        bucket: None,
        key: None,
        query: Query::default(),
        headers: HeaderMap::new(),
        body: Body::empty(),
        trailers: None,
        identity,
        row: None,
        address: ClientAddress { connection, ..ClientAddress::default() },
        inherits_tags: false,
        copy_headers: None,
        object_facts: None,
        copied_source: None,
        authorized_generation: None,
        ignored_keys: None,
    }
}

/// Makes a change of a bucket conditional on the revision in [`IF_REVISION`], if a local client sent one.
pub(crate) async fn with_expected_revision(
    ctx: &Context,
    call: &Call,
    command: Command,
) -> Result<Command, Error> {
    let Some(text) = call.header(IF_REVISION).filter(|_| call.identity.is_local) else {
        return Ok(command);
    };
    let revision = text.parse().map_err(|_| Error::argument(IF_REVISION, "must be a number"))?;

    let bucket = access::read(ctx, call.bucket_name()?).await?;
    let bucket = bucket.ok_or_else(|| Error::new(Code::NoSuchBucket))?;
    Ok(command.if_revision(Entity::Bucket(bucket.id), revision))
}
