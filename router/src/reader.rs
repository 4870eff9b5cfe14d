//! Reads objects for operators and for a node's background workers, without checking the bucket's permissions.

use std::sync::Arc;

use http::header::{HeaderMap, HeaderName, HeaderValue};
use vaultaire_proto::catalog::{ListPage, ListedVersion};
use vaultaire_proto::object::Version;
use vaultaire_proto::object::guards::Encryption;
use vaultaire_proto::row::Bucket;
use vaultaire_proto::{BucketId, CatalogError, ObjectKey, TimeMs};
use vaultaire_storage::backend::ByteStream;

use crate::access::grants;
use crate::body::outgoing;
use crate::body::outgoing::excerpt::Excerpt;
use crate::call::Context;
use crate::encryption::lost_keys;
use crate::error::Error;
use crate::error::code::Code;
use crate::headers;
use crate::lookup::{self, Manifest};
use crate::regions::owner_permissions::{self, RuleChange};
use crate::regions::repairing;

#[derive(Clone, Debug)]
pub struct ObjectReader(Arc<Context>);

/// The current version of an object.
pub struct OpenObject {
    pub size_bytes: u64,
    pub modified: TimeMs,
    /// The response headers that clients would get.
    pub headers: Vec<(String, String)>,
    pub bytes: ByteStream,
}

impl ObjectReader {
    pub fn new(ctx: Arc<Context>) -> Self {
        Self(ctx)
    }

    /// Whether this region has lost data that other regions rely on.
    pub async fn is_repairing(&self) -> Result<bool, CatalogError> {
        repairing::is_repairing(&self.0).await
    }

    /// Whether the ACLs of a bucket's objects have an effect.
    pub fn are_acls_enabled(&self, bucket: &Bucket) -> bool {
        grants::are_enabled(&self.0, bucket)
    }

    /// Why a replication rule that a client has added must not send a change.
    pub async fn rule_obstacle(
        &self,
        source: &Bucket,
        change: RuleChange<'_>,
    ) -> Result<Option<String>, Error> {
        Box::pin(owner_permissions::obstacle(&self.0, source, change)).await
    }

    /// Opens an object. Nothing in an archive is restored for that.
    pub async fn open(&self, bucket: &Bucket, key: &ObjectKey) -> Result<OpenObject, Error> {
        let Self(ctx) = self;
        let version =
            lookup::unauthorized_version(ctx, bucket, key, None, Manifest::Include).await?;
        self.check_readable(&version)?;
        let (size_bytes, modified) = (version.size_bytes, version.modified);
        let mut headers = HeaderMap::new();
        headers::describe(&mut headers, &version, bucket.versioning);
        let header = |(name, value): (&HeaderName, &HeaderValue)| {
            Some((name.to_string(), value.to_str().ok()?.to_owned()))
        };
        let headers = headers.iter().filter_map(header).collect();
        let excerpt = Excerpt::new(bucket.id, key, version, 0..size_bytes)?;
        Ok(OpenObject { size_bytes, modified, headers, bytes: outgoing::stream(ctx, excerpt) })
    }

    /// The plain bytes of a version that was looked up with its parts: those of the part with this index, or
    /// all if it was put whole.
    pub fn blob(
        &self,
        bucket: BucketId,
        key: &ObjectKey,
        version: &Version,
        place: usize,
    ) -> Result<ByteStream, Error> {
        self.check_readable(version)?;
        Ok(outgoing::stream(&self.0, Excerpt::of_blob(bucket, key, version, place)?))
    }

    /// The same bytes for another cluster, which gets those of an SSE-C object encrypted as they are stored.
    pub fn replica_blob(
        &self,
        bucket: BucketId,
        key: &ObjectKey,
        version: &Version,
        place: usize,
    ) -> Result<ByteStream, Error> {
        if !matches!(version.attributes.guards.encryption, Some(Encryption::Customer(_))) {
            return self.blob(bucket, key, version, place);
        }

        self.check_restored(version)?;
        Ok(outgoing::stream(&self.0, Excerpt::of_stored_blob(bucket, key, version, place)?))
    }

    /// Fails if the version is in an archive and has no restored copy.
    pub fn check_restored(&self, version: &Version) -> Result<(), Error> {
        let now = self.0.clock.now();
        if version.archived.as_ref().is_some_and(|archived| !archived.is_readable(now)) {
            return Err(Error::with(
                Code::InvalidObjectState,
                "it is in an archive: run `vaultaire tier archive restore` first",
            ));
        }
        Ok(())
    }

    /// Fails unless the plain bytes can be read.
    pub fn check_readable(&self, version: &Version) -> Result<(), Error> {
        self.check_restored(version)?;
        match version.attributes.guards.encryption {
            Some(Encryption::Customer(_)) => Err(Error::with(
                Code::InvalidRequest,
                "it is encrypted with a customer-provided key (SSE-C)",
            )),
            Some(Encryption::Cluster | Encryption::Named { .. }) | None => Ok(()),
        }
    }

    /// The positions in a page of the versions whose master key is lost.
    pub async fn undecryptable(
        &self,
        bucket: BucketId,
        page: &ListPage<ListedVersion>,
    ) -> Result<Vec<u32>, Error> {
        lost_keys::positions(&self.0, bucket, page).await
    }
}
