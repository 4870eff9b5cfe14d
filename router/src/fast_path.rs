//! The fast path, which bypasses the s3s library for most requests. It verifies the signature of a request that the
//! gate has parsed, and reads the signer, the bucket and, for a GET or HEAD, the version at once. It refuses no
//! signature: a request that it cannot verify goes to s3s, and so do bodies in aws-chunked encoding. All S3
//! operations try it first, so a signature gets the same verdict whatever the operation.

pub mod body;
pub mod signature;

#[cfg(test)]
mod tests;

use std::sync::Arc;

use http::request::Parts;
use http_body::Body as _;
use quick_cache::sync::Cache;
use s3s::Body;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::{AccessKey, Bucket};
use vaultaire_proto::{BucketId, BucketName, Consistency};

use crate::auth::Identity;
use crate::call::Context;
use crate::error::Error;
use crate::gate::{ParsedRequest, chunked};
use crate::lookup::{self, FoundEntry};
use crate::operation::S3Operation;
use crate::ops::get_object;
use crate::{limits, traffic};
use signature::{Claim, SigningKey};

const FRESH: Consistency = Consistency::Linearizable;
const HASH_OF_NOTHING: &[u8; 64] =
    b"e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";

pub struct FastPath {
    /// Signing keys by credential, each with the encrypted secret that it was derived from.
    signing_keys: Cache<String, Arc<(Vec<u8>, SigningKey)>>,
    /// The id and the generation that each bucket had last.
    buckets: Cache<BucketName, (BucketId, u64)>,
}

/// The rows for a request whose signature is right. Its access remains to be checked.
pub struct VerifiedRequest {
    pub identity: Identity,
    pub bucket: Option<Bucket>,
    /// None: the version remains to be read.
    pub entry: Option<FoundEntry>,
}

impl Default for FastPath {
    fn default() -> Self {
        Self {
            signing_keys: Cache::new(limits::SECRETS_CACHED_MAX),
            buckets: Cache::new(limits::BUCKETS_CACHED_MAX),
        }
    }
}

impl FastPath {
    /// After this call, `body` verifies its own hash. `None`: the request has to go through s3s.
    pub async fn verify(
        &self,
        ctx: &Context,
        head: &Parts,
        parsed: &ParsedRequest,
        body: &mut Body,
    ) -> Result<Option<VerifiedRequest>, Error> {
        let ParsedRequest { operation, bucket: name, key, query, .. } = parsed;
        let Some(size_bytes) = plain_size(*operation, head, body) else { return Ok(None) };
        let fits = |claim: &Claim<'_>| {
            size_bytes > 0 || claim.body_hash.is_none_or(|hash| hash == *HASH_OF_NOTHING)
        };
        let Some(claim) = Claim::of(head, query).filter(fits) else { return Ok(None) };
        let known =
            self.signing_keys.get(claim.credential).filter(|known| claim.is_signed_with(&known.1));
        let expected = name.as_ref().and_then(|name| self.buckets.get(name));
        // No version is read ahead for an unverified sender, since it may have 10,000 parts.
        let reads_ahead = known.is_some()
            && matches!(operation, S3Operation::GetObject | S3Operation::HeadObject)
            && !query.has("versionId");
        let entry = async {
            let Some(((id, _), key)) = expected.zip(key.as_ref()).filter(|_| reads_ahead) else {
                return Ok(None);
            };
            let manifest = get_object::manifest(*operation, query, &head.headers);
            Ok(Some(lookup::entry(ctx, id, key, None, manifest).await))
        };
        let bucket = async {
            let Some(name) = name else { return Ok(None) };
            queries::bucket(&*ctx.catalog, FRESH, name.clone()).await
        };
        let (signer, bucket, entry) = futures::try_join!(
            queries::access_key(&*ctx.catalog, FRESH, claim.access_key.to_owned()),
            bucket,
            entry,
        )?;
        let Some(signer) = signer else { return Ok(None) };
        let is_verified = known.is_some_and(|known| known.0 == signer.encrypted_secret);
        if !is_verified && !self.verify_anew(ctx, &claim, &signer) {
            return Ok(None);
        }
        if let Some(hash) = claim.body_hash.filter(|_| size_bytes > 0) {
            *body = body::checked(std::mem::take(body), size_bytes, hash);
        }
        // The version may have been read before the bucket, so it counts only if that has not changed since
        // an earlier request.
        let found = bucket
            .as_ref()
            .filter(|row| is_self_contained(row))
            .map(|row| (row.id, row.generation));
        if let Some(name) = name.as_ref().filter(|_| found != expected) {
            match found {
                Some(found) => self.buckets.insert(name.clone(), found),
                None => _ = self.buckets.remove(name),
            }
        }
        let entry = entry.filter(|_| found == expected);
        Ok(Some(VerifiedRequest { identity: Identity::of(signer), bucket, entry }))
    }

    fn verify_anew(&self, ctx: &Context, claim: &Claim<'_>, signer: &AccessKey) -> bool {
        let key = ctx.secrets.decrypt(signer).map(|secret| claim.signing_key(secret.expose()));
        let Some(key) = key.filter(|key| claim.is_signed_with(key)) else { return false };
        self.signing_keys
            .insert(claim.credential.to_owned(), Arc::new((signer.encrypted_secret.clone(), key)));
        true
    }
}

/// The length of the body, if the request is of a kind that can take the fast path.
fn plain_size(operation: S3Operation, head: &Parts, body: &Body) -> Option<u64> {
    match operation {
        S3Operation::GetObject | S3Operation::HeadObject => body.is_end_stream().then_some(0),
        S3Operation::Sts | S3Operation::PostObject => None,
        _ if chunked::is_announced(&head.headers) => None,
        _ => body.size_hint().exact().filter(|size| *size == traffic::length(&head.headers)),
    }
}

/// Reads of other buckets may first ask their source buckets, or wait for other regions.
fn is_self_contained(bucket: &Bucket) -> bool {
    bucket.rules.is_ordinary() && !bucket.rules.has_replication
}
