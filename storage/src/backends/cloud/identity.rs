//! Stores and verifies a cloud backend's identity: an object that names the cluster, the backend and the
//! cluster's generation (a counter of disaster recoveries). It keeps a cluster from deleting blobs in a bucket
//! that is not its own; see `crate::identity`. The backend neither lists nor deletes this object.

use std::sync::LazyLock;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use object_store::list::PaginatedListOptions;
use object_store::{GetOptions, PutMode, UpdateVersion};
use tokio::time::error::Elapsed;
use tokio::time::{Instant, timeout};
use tracing::{error, warn};
use vaultaire_proto::BackendKey;

use super::classify::Effect;
use super::{Cloud, own_rules, upload};
use crate::backend::{BlobAttributes, one_chunk_stream};
use crate::error::{Class, Error};
use crate::identity::{ExpectedIdentity, Identity, IdentityPlace, NAME, Standing, parse};
use crate::outbound::observe::watch;

const IDENTITY_BYTES_MAX: u64 = 64 * 1024;

/// How many attempts to replace an outdated identity are made before the store counts as unavailable.
const REPLACEMENTS_MAX: usize = 4;

/// How long another node may take between reading and replacing an identity, at a store without conditional
/// writes. If it takes longer, the check before the next deletion detects the change.
const SETTLES_WITHIN: Duration = Duration::from_secs(10);

/// How long a start waits for a store that was in use before.
const START_WAIT_MAX: Duration = Duration::from_secs(10);

/// A store can restart without its volume and offer an empty bucket of the same name. Writes notice that within this
/// time, for one request. That suffices for moves, whose sources are kept; the router confirms each upload itself.
const TRUSTED_FOR: Duration = Duration::from_secs(60);

static KEY: LazyLock<BackendKey> =
    LazyLock::new(|| BackendKey::parse(NAME).expect("the name is a valid key"));

/// Verifies that the prefix belongs to this backend. An empty prefix is claimed, if `expect` allows that.
pub async fn establish(cloud: &Cloud, expect: ExpectedIdentity) -> Result<(), Error> {
    let read_max = match expect {
        ExpectedIdentity::FreshOrOurs => Duration::MAX,
        ExpectedIdentity::Ours => START_WAIT_MAX,
    };

    match verify_within(cloud, read_max).await {
        Err(Error::IdentityMissing { .. }) => {}
        // A node can start while an endpoint that it has used before is down. Nothing is written or
        // swept there before its identity was verified.
        Err(error) if expect == ExpectedIdentity::Ours && error.class() == Class::Transient => {
            warn!(backend = %cloud.id, name = cloud.name, %error, "opened without verifying its identity: the endpoint does not answer");
            return Ok(());
        }
        settled => {
            if settled.is_ok() {
                for rule in visible_harmful_rules(cloud).await.unwrap_or_default() {
                    error!(
                        backend = cloud.name,
                        rule, "the bucket's own rules may delete or archive stored data"
                    );
                }
            }
            return settled;
        }
    }
    match expect {
        ExpectedIdentity::Ours => {
            let reason = "the cluster has used this backend before";
            return Err(cloud.identity.missing(&place(cloud), reason));
        }
        ExpectedIdentity::FreshOrOurs if !is_fresh(cloud).await? => {
            // Another node may have written the identity since it was read.
            return match verify(cloud).await {
                Err(Error::IdentityMissing { .. }) => Err(cloud.identity.occupied(&place(cloud))),
                settled => settled,
            };
        }
        ExpectedIdentity::FreshOrOurs => {}
    }
    if let Some(reason) = visible_harmful_rules(cloud).await?.pop() {
        return Err(Error::Config { name: cloud.name.clone(), reason });
    }
    let text = Bytes::from(cloud.identity.to_text());
    let size = text.len() as u64;
    let (attributes, body) = (BlobAttributes::default(), one_chunk_stream(text));
    match upload::put(cloud, &KEY, &attributes, Some(size), body).await {
        // If another node was first, or the outcome is unknown, the stored identity decides. If the
        // endpoint ignores conditions, the last writer wins, and the other one notices before its
        // first sweep.
        Ok(_) | Err(Error::AlreadyExists { .. } | Error::OutcomeUnknown { .. }) => {
            verify(cloud).await
        }
        Err(error) => Err(error),
    }
}

/// Credentials limited to object operations cannot read the lifecycle rules, and are still accepted.
async fn visible_harmful_rules(cloud: &Cloud) -> Result<Vec<String>, Error> {
    match own_rules::harmful(cloud).await {
        Err(error @ Error::Denied { .. }) => {
            warn!(backend = cloud.name, %error,
                "the lifecycle rules of the bucket are not checked; make sure that none expires or archives blobs");
            Ok(Vec::new())
        }
        outcome => outcome,
    }
}

pub async fn stored(cloud: &Cloud) -> Result<Option<Identity>, Error> {
    match read(cloud).await {
        Ok((text, _version)) => parse(&text, &place(cloud)).map(Some),
        Err(Error::NotFound { .. }) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Verifies that the prefix is this backend.
pub async fn verify(cloud: &Cloud) -> Result<(), Error> {
    verify_within(cloud, Duration::MAX).await
}

/// `read_max` limits only the reads, because a replacement must not be abandoned halfway.
async fn verify_within(cloud: &Cloud, read_max: Duration) -> Result<(), Error> {
    let outcome = read_and_verify(cloud, read_max).await;
    match outcome.as_ref().map_err(Error::class) {
        Ok(()) => *cloud.verified_at.lock() = Some(Instant::now()),
        Err(Class::Operator | Class::Corrupt) => *cloud.verified_at.lock() = None,
        Err(_) => {}
    }
    outcome
}

/// Reads and verifies the identity. One from an earlier generation is replaced and then read again, because
/// another node may have replaced it too.
async fn read_and_verify(cloud: &Cloud, read_max: Duration) -> Result<(), Error> {
    let timed_out = |elapsed: Elapsed| Error::Unavailable {
        backend: cloud.id,
        operation: "get",
        subject: KEY.to_string(),
        source: elapsed.into(),
    };

    for _attempt in 0..REPLACEMENTS_MAX {
        let (text, version) = match timeout(read_max, read(cloud)).await.map_err(timed_out)? {
            Err(Error::NotFound { .. }) => {
                return Err(cloud.identity.missing(&place(cloud), "the backend is to have one"));
            }
            found => found?,
        };
        match cloud.identity.verify(&text, &place(cloud))? {
            Standing::Current => return Ok(()),
            Standing::Outdated => replace(cloud, version).await?,
        }
    }
    Err(Error::Unavailable {
        backend: cloud.id,
        operation: "replace",
        subject: KEY.to_string(),
        source: "other nodes keep replacing it".into(),
    })
}

/// The stored identity, with the ETag and version for a conditional replacement.
async fn read(cloud: &Cloud) -> Result<(Bytes, UpdateVersion), Error> {
    let failed = |failure| cloud.subject("get", &KEY, Effect::None).classify(failure);
    let path = cloud.path(&KEY)?;
    let getting = cloud.clients.store.get_opts(&path, GetOptions::default());
    let got = watch(getting).await.map_err(failed)?;
    if got.meta.size > IDENTITY_BYTES_MAX {
        let reason =
            format!("it has {} bytes, which is too large for an identity file", got.meta.size);
        return Err(Error::Corrupt { subject: format!("{}/{NAME}", cloud.address), reason });
    }
    let version =
        UpdateVersion { e_tag: got.meta.e_tag.clone(), version: got.meta.version.clone() };
    Ok((watch(got.bytes()).await.map_err(failed)?, version))
}

/// Replaces an outdated identity. Two separately recovered nodes may do so at once, and a conditional write
/// lets only one succeed. A store without conditional writes keeps the last write, so this function then
/// waits until a competing write must have finished, before the caller reads the result.
async fn replace(cloud: &Cloud, replaced: UpdateVersion) -> Result<(), Error> {
    let text = Bytes::from(cloud.identity.to_text());
    let failed = |failure| cloud.subject("replace", &KEY, Effect::Repeatable).classify(failure);
    if cloud.conditional_put.load(Ordering::Relaxed) {
        let mode = PutMode::Update(replaced);
        match upload::put_reserved(cloud, &KEY, text.clone(), mode).await {
            Ok(()) => return Ok(()),
            Err(failure) => match failure.seen.status {
                // Somebody else has replaced or removed it, or is about to.
                Some(404 | 409 | 412) => return Ok(()),
                Some(501) => cloud.conditional_put.store(false, Ordering::Relaxed),
                _ => return Err(failed(failure)),
            },
        }
    }
    upload::put_reserved(cloud, &KEY, text, PutMode::Overwrite).await.map_err(failed)?;
    tokio::time::sleep(SETTLES_WITHIN).await;
    Ok(())
}

/// Verifies the identity before a write, unless that was done recently.
pub async fn ensure_verified(cloud: &Cloud) -> Result<(), Error> {
    let is_recent = cloud.verified_at.lock().is_some_and(|at| at.elapsed() < TRUSTED_FOR);
    if is_recent { Ok(()) } else { verify(cloud).await }
}

/// Whether a key is that of the identity, not of a blob.
pub fn is_key(key: &BackendKey) -> bool {
    *key == *KEY
}

/// Whether the prefix is empty, without even foreign objects. A sweep would not touch those, but a
/// second cluster that has no identity yet would look the same.
async fn is_fresh(cloud: &Cloud) -> Result<bool, Error> {
    let options = PaginatedListOptions { max_keys: Some(1), ..PaginatedListOptions::default() };
    let page = watch(cloud.clients.store.list_paginated(Some(&cloud.full_key("")), options)).await;
    let page = page.map_err(|failure| cloud.bucket_subject("list").classify(failure))?;
    Ok(page.result.objects.is_empty())
}

fn place(cloud: &Cloud) -> IdentityPlace {
    IdentityPlace { name: format!("backend {} at {}", cloud.name, cloud.address), kind: cloud.kind }
}
