//! Puts copies back that are missing where their rows look for them, and lie elsewhere without a row: those
//! of objects that moved after the moment to which the rows were put back, by a restore, a recovery or an
//! old snapshot.
//!
//! Anybody can make an object with the size and the checksum of another one, so each match is proved: by
//! the random bytes in the header of an encrypted blob, by the version that its backend keeps beside
//! it, or by the MD5, for which it is read whole. In the cloud that costs money, so it is done there
//! on request only.

use std::collections::BTreeMap;

use futures::StreamExt;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::{PutCopy, VersionSelector};
use vaultaire_proto::object::{Blob, Body, Location, Version, VersionEntry};
use vaultaire_proto::planted::{self, PlantedFault};
use vaultaire_proto::row::{BlobOwner, BlobState};
use vaultaire_proto::{BucketId, Consistency, GroupId, ObjectKey, Operation, Response, VersionId};
use vaultaire_storage::backend::{ByteStream, collect};
use vaultaire_storage::pipeline::checksum::{Algorithms, Digests};
use vaultaire_storage::pipeline::expand::expanded;
use vaultaire_storage::pipeline::seal::{self, Header};

use crate::admin::FindingKind;
use crate::verify::Verifier;
use crate::verify::orphans::UnknownBlob;

const FRESH: Consistency = Consistency::Linearizable;

/// The missing copies that are remembered. The next run finds the places of the others.
const MISSING_MAX: usize = 1_000_000;

/// What two copies of a blob have in common, and a list of a backend tells: the shard and the size.
type Likeness = (GroupId, u64);

/// The copies that are missing, and the bytes that may be theirs.
#[derive(Debug, Default)]
pub(super) struct Reunion {
    missing: BTreeMap<Likeness, Vec<Location>>,
    missing_count: usize,
    unknown: BTreeMap<Likeness, Vec<UnknownBlob>>,
}

impl Reunion {
    /// Remembers a missing copy. Returns false if there are too many.
    pub fn misses(&mut self, copy: Location, size_bytes: u64) -> bool {
        if self.missing_count >= MISSING_MAX {
            return false;
        }
        self.missing_count += 1;
        self.missing.entry((copy.key.shard, size_bytes)).or_default().push(copy);
        true
    }

    /// Remembers unknown bytes that may be one of the missing copies. Returns false if they are not.
    pub fn finds(&mut self, unknown: &UnknownBlob) -> bool {
        let likeness = (unknown.location.key.shard, unknown.size_bytes);
        let is_like = self.missing.contains_key(&likeness);
        if is_like {
            self.unknown.entry(likeness).or_default().push(*unknown);
        }
        is_like
    }
}

/// A missing copy, and what proves that other bytes are the same.
struct MissingCopy {
    copy: Location,
    blob: Blob,
    /// The MD5 of the client's bytes, unless they are encrypted.
    md5: Option<[u8; 16]>,
    /// The version, if this blob is all there is of it.
    version: Option<String>,
}

/// What unknown bytes say of themselves.
enum Evidence {
    Salt([u8; 32]),
    Version(String),
    Md5([u8; 16]),
    /// They would have to be read, which costs money.
    Unread,
    Nothing,
}

impl MissingCopy {
    fn is_proved_by(&self, evidence: &Evidence) -> bool {
        match evidence {
            Evidence::Salt(salt) => {
                self.blob.sealing.as_ref().is_some_and(|sealing| sealing.salt == *salt)
            }
            Evidence::Version(version) => self.version.as_ref() == Some(version),
            Evidence::Md5(md5) => self.md5.as_ref() == Some(md5),
            Evidence::Unread | Evidence::Nothing => false,
        }
    }
}

impl Verifier {
    /// Puts back what can be proved, and reports the rest as missing and unknown.
    pub(super) async fn reunite(&mut self) -> Result<(), Error> {
        let Some(Reunion { mut missing, unknown, .. }) = self.reunion.take() else { return Ok(()) };
        for (likeness, candidates) in unknown {
            let mut wanted = Vec::new();
            for copy in missing.remove(&likeness).unwrap_or_default() {
                wanted.extend(self.describe_missing(copy).await?);
            }
            for candidate in candidates {
                let is_found = match wanted.is_empty() || planted::is(PlantedFault::MovedNotFound) {
                    true => false,
                    false => self.find_owner(&candidate, &mut wanted).await?,
                };
                if !is_found {
                    self.report_unknown(candidate).await?;
                }
            }
            let left = wanted.into_iter().map(|missing| missing.copy);
            missing.insert(likeness, left.collect());
        }
        for ((_, size_bytes), copies) in missing {
            for copy in copies {
                self.report_missing(copy, size_bytes).await?;
            }
        }
        Ok(())
    }

    async fn report_missing(&mut self, copy: Location, size_bytes: u64) -> Result<(), Error> {
        let row = queries::blob_row(self.proposer.catalog(), FRESH, copy).await?;
        let Some(BlobState::Live(owner)) = row.map(|row| row.state) else { return Ok(()) };
        let detail = format!("{size_bytes} bytes expected, nothing found");
        self.report_blob(FindingKind::Dangling, copy, Some(&owner), detail).await
    }

    /// `None`: nothing needs it any more.
    async fn describe_missing(&self, copy: Location) -> Result<Option<MissingCopy>, Error> {
        let catalog = self.proposer.catalog();
        let Some(row) = queries::blob_row(catalog, FRESH, copy).await? else { return Ok(None) };
        let BlobState::Live(owner) = row.state else { return Ok(None) };
        let Some(blob) = queries::blob_of(catalog, FRESH, copy.key.shard, copy).await? else {
            return Ok(None);
        };
        let is_it = |blob: &Blob| blob.copies.contains(&copy);
        let (md5, version) = match owner {
            BlobOwner::Version { bucket, key, version } => {
                match self
                    .version(bucket, &key, version)
                    .await?
                    .map(|found| (found.etag, found.body))
                {
                    Some((etag, Body::Whole(_))) => (Some(etag.md5), Some(version.to_string())),
                    Some((_, Body::Parts(parts))) => {
                        let part = parts.iter().find(|part| is_it(&part.blob));
                        (part.map(|part| part.md5), None)
                    }
                    Some((_, Body::Manifest { .. } | Body::Original { .. })) | None => (None, None),
                }
            }
            BlobOwner::Part { bucket, key, upload, number } => {
                let (after, limit) = (number.saturating_sub(1), 1);
                let found =
                    queries::parts(catalog, FRESH, bucket, key, upload, after, limit).await?;
                let parts = found.map(|(_, parts)| parts).unwrap_or_default();
                (parts.first().map(|row| row.part.md5), None)
            }
        };
        let md5 = md5.filter(|_| blob.sealing.is_none());
        Ok(Some(MissingCopy { copy, blob, md5, version }))
    }

    /// A version by its id. One of an unversioned bucket is only found as the null version.
    async fn version(
        &self,
        bucket: BucketId,
        key: &ObjectKey,
        id: VersionId,
    ) -> Result<Option<Version>, Error> {
        for selector in [VersionSelector::Id(id), VersionSelector::Null] {
            let catalog = self.proposer.catalog();
            let found = queries::version(catalog, FRESH, bucket, key.clone(), Some(selector));
            if let Some(VersionEntry::Object(found)) = found.await?
                && found.id == id
            {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    /// Puts unknown bytes in the place of the missing copy that they are. Returns whether they are one.
    async fn find_owner(
        &mut self,
        unknown: &UnknownBlob,
        wanted: &mut Vec<MissingCopy>,
    ) -> Result<bool, Error> {
        let evidence = match self.examine(unknown, wanted).await {
            Ok(evidence) => evidence,
            Err(error) => {
                tracing::debug!(location = ?unknown.location, %error, "unknown bytes cannot be read");
                return Ok(false);
            }
        };
        if let Evidence::Unread = evidence {
            self.summary.unread_bytes =
                self.summary.unread_bytes.saturating_add(unknown.size_bytes);
        }
        while let Some(at) = wanted.iter().position(|missing| missing.is_proved_by(&evidence)) {
            let missing = wanted.swap_remove(at);
            if self.put_back(unknown, &missing).await? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Finds out what proves whose bytes these are, in the cheapest way that can.
    async fn examine(
        &self,
        unknown: &UnknownBlob,
        wanted: &[MissingCopy],
    ) -> Result<Evidence, Error> {
        let (backend, key) = self.place(unknown.location)?;
        if unknown.size_bytes >= seal::HEADER_BYTES {
            let head = backend.get(&key, Some(0..seal::HEADER_BYTES)).await?;
            if let Some(header) = Header::read(&collect(head.stream).await?) {
                let evidence = Evidence::Salt(header.salt);
                if wanted.iter().any(|missing| missing.is_proved_by(&evidence)) {
                    return Ok(evidence);
                }
            }
        }
        // A release before this one cannot be asked over another node.
        let described = backend.describe(&key).await.unwrap_or_default();
        let evidence = Evidence::Version(described.attributes.version);
        if wanted.iter().any(|missing| missing.is_proved_by(&evidence)) {
            return Ok(evidence);
        }
        match wanted.iter().any(|missing| missing.md5.is_some()) {
            true if backend.kind().is_of_node() || self.options.reads_clouds => {
                let evidence = md5_of(backend.get(&key, None).await?.stream).await?;
                if wanted.iter().any(|missing| missing.is_proved_by(&evidence))
                    || wanted.iter().all(|missing| missing.blob.compression.is_none())
                {
                    return Ok(evidence);
                }
                md5_of(expanded(backend.get(&key, None).await?.stream, key.to_string()).await?)
                    .await
            }
            true => Ok(Evidence::Unread),
            false => Ok(Evidence::Nothing),
        }
    }

    async fn put_back(
        &mut self,
        unknown: &UnknownBlob,
        missing: &MissingCopy,
    ) -> Result<bool, Error> {
        let catalog = self.proposer.catalog();
        // Otherwise a sweep may be deleting them.
        if queries::cluster_status(catalog, FRESH).await?.unknown_since.is_none() {
            return Ok(false);
        }
        let blob = Blob { copies: vec![unknown.location], ..missing.blob.clone() };
        let adopt = Operation::AdoptCopy(PutCopy { blob, beside: missing.copy, replaces: true });
        if let Some(support) = &self.support {
            support.ensure(&adopt).await?;
        }
        match self.proposer.commit(missing.copy.key.shard, adopt).await? {
            Response::Done => {}
            refused => {
                tracing::debug!(?refused, "a missing copy changed while its bytes were looked at");
                return Ok(false);
            }
        }
        let row = queries::blob_row(self.proposer.catalog(), FRESH, unknown.location).await?;
        let Some(BlobState::Live(owner)) = row.map(|row| row.state) else { return Ok(true) };
        let detail = format!("{} bytes were found here again", unknown.size_bytes);
        self.report_blob(FindingKind::FoundAgain, unknown.location, Some(&owner), detail).await?;
        Ok(true)
    }
}

async fn md5_of(mut bytes: ByteStream) -> Result<Evidence, Error> {
    let mut digests = Digests::new(Algorithms { md5: true, ..Algorithms::default() });
    while let Some(chunk) = bytes.next().await {
        digests.update(&chunk?);
    }
    Ok(digests.finish().md5.map_or(Evidence::Nothing, Evidence::Md5))
}
