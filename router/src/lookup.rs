//! Finds versions and uploads in the catalog, or returns S3's error for what is missing.

use vaultaire_proto::catalog::queries;
use vaultaire_proto::object::selector::VersionSelector;
use vaultaire_proto::object::{Version, VersionEntry};
use vaultaire_proto::row::{Bucket, Upload, UploadPart};
use vaultaire_proto::{BucketId, CatalogError, Consistency, ObjectKey, UploadId, VersionId};

use crate::call::{Call, Context};
use crate::error::Error;
use crate::error::code::Code;
use crate::{http_date, source_errors};

/// Whether the parts of a large multipart object are needed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Manifest {
    Include,
    LeaveOut,
}

/// The selected version, or the current one, for the cluster's own use. Versions that are shown to
/// a client come from `access::object`.
pub async fn unauthorized_version(
    ctx: &Context,
    bucket: &Bucket,
    key: &ObjectKey,
    selector: Option<VersionSelector>,
    manifest: Manifest,
) -> Result<Version, Error> {
    object_of(entry(ctx, bucket.id, key, selector, manifest).await, key, selector)
}

/// The catalog's result of a lookup. It is boxed, since a GET moves it several times.
pub type FoundEntry = Result<Option<Box<VersionEntry>>, CatalogError>;

pub async fn entry(
    ctx: &Context,
    bucket: BucketId,
    key: &ObjectKey,
    selector: Option<VersionSelector>,
    manifest: Manifest,
) -> FoundEntry {
    let (catalog, fresh) = (&*ctx.catalog, Consistency::Linearizable);
    let entry = match manifest {
        Manifest::Include => {
            queries::version(catalog, fresh, bucket, key.clone(), selector).await?
        }
        Manifest::LeaveOut => {
            queries::version_without_parts(catalog, fresh, bucket, key.clone(), selector).await?
        }
    };
    Ok(entry.map(Box::new))
}

/// The object, or S3's error for what was found instead.
pub fn object_of(
    found: FoundEntry,
    key: &ObjectKey,
    selector: Option<VersionSelector>,
) -> Result<Version, Error> {
    match (found?.map(|entry| *entry), selector) {
        // A migration has returned the object to its source bucket since `adopted` examined it.
        (Some(VersionEntry::Object(version)), _) if version.is_original() => {
            Err(source_errors::changing())
        }
        (Some(VersionEntry::Object(version)), _) => Ok(version),
        (None, None) => Err(Error::new(Code::NoSuchKey).detail("Key", key.as_str())),
        (None, Some(_)) => Err(Error::new(Code::NoSuchVersion).detail("Key", key.as_str())),
        (Some(VersionEntry::DeleteMarker(marker)), selector) => {
            let error = match selector {
                None => Error::new(Code::NoSuchKey).detail("Key", key.as_str()),
                Some(_) => Error::new(Code::MethodNotAllowed)
                    .header("last-modified", http_date::header(marker.modified))
                    .header("allow", "DELETE"),
            };
            let id = marker.shown_id();
            Err(error.header("x-amz-delete-marker", "true").header("x-amz-version-id", id))
        }
    }
}

/// One particular version of a key, whether or not it is the current one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PinnedVersion {
    bucket: BucketId,
    key: ObjectKey,
    id: VersionId,
    /// The version as nodes of every release select it. A later version may also be `null`, so the
    /// id is compared as well.
    selector: VersionSelector,
}

impl PinnedVersion {
    pub fn new(bucket: BucketId, key: &ObjectKey, version: &Version) -> Self {
        let selector = VersionSelector::of(version.id, version.null);
        Self { bucket, key: key.clone(), id: version.id, selector }
    }

    /// Reads the version again, with its parts. Returns `None` if it was overwritten or deleted.
    pub async fn find(&self, ctx: &Context) -> Result<Option<Version>, Error> {
        let found = queries::version(
            &*ctx.catalog,
            Consistency::Linearizable,
            self.bucket,
            self.key.clone(),
            Some(self.selector),
        );
        Ok(found.await?.and_then(VersionEntry::object).filter(|version| version.id == self.id))
    }
}

/// The upload id in the request.
pub fn upload_id(call: &Call) -> Result<UploadId, Error> {
    let text = call.query.get("uploadId").unwrap_or_default();
    UploadId::parse(text).map_err(|_| Error::new(Code::NoSuchUpload).detail("UploadId", text))
}

/// An upload in progress.
pub async fn upload(
    ctx: &Context,
    bucket: &Bucket,
    key: &ObjectKey,
    id: UploadId,
) -> Result<Upload, Error> {
    let found =
        queries::upload(&*ctx.catalog, Consistency::Linearizable, bucket.id, key.clone(), id)
            .await?;
    found.ok_or_else(|| no_such_upload(id))
}

/// A page of an upload's parts. Returns `None` if there is no such upload.
pub async fn parts(
    ctx: &Context,
    bucket: &Bucket,
    key: &ObjectKey,
    id: UploadId,
    page: (u16, usize),
) -> Result<Option<(Upload, Vec<UploadPart>)>, Error> {
    let (after, limit) = page;
    let (catalog, fresh) = (&*ctx.catalog, Consistency::Linearizable);
    Ok(queries::parts(catalog, fresh, bucket.id, key.clone(), id, after, limit).await?)
}

/// The error for an upload that does not exist, or no longer does.
pub fn no_such_upload(id: UploadId) -> Error {
    Error::new(Code::NoSuchUpload).detail("UploadId", id.to_string())
}
