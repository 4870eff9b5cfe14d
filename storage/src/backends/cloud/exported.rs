//! A cloud bucket as the destination of an export. Objects are written under their own keys and with their
//! own headers, so that any program can read them without Vaultaire.

use bytes::Bytes;
use futures::StreamExt;
use object_store::path::Path;
use object_store::{
    Attribute, AttributeValue, Attributes, GetOptions, ObjectStore, ObjectStoreExt,
    PutMultipartOptions, PutOptions, PutPayload, WriteMultipart,
};
use vaultaire_proto::{BackendId, TimeMs, transfer};

use super::classify::{Effect, RequestSubject};
use super::client::{Clients, Http};
use super::parts::PartCutter;
use super::{amazon, attributes, azure, google};
use crate::backend::{BackendKind, ByteStream};
use crate::config::BackendConfig;
use crate::error::Error;
use crate::outbound::observe::{Failure, watch};

/// How many parts of one object are sent at once.
const PARTS_IN_FLIGHT_MAX: usize = 2;

const METADATA_PREFIX: &str = "x-amz-meta-";

/// The user metadata that holds the [`VersionMark`] of an exported object.
const MARK: &str = "vaultaire-exported";

/// The limit of S3 for the names and values of an object's user metadata. Other providers allow more.
const METADATA_BYTES_MAX: usize = 2048;

#[derive(Debug)]
pub struct ExportBucket {
    name: String,
    kind: BackendKind,
    prefix: String,
    storage_class: Option<String>,
    clients: Clients,
}

impl ExportBucket {
    /// Sends no request yet. The process must have installed its TLS provider.
    pub fn open(name: &str, config: &BackendConfig) -> Result<Self, Error> {
        let refuse = |reason: &str| Error::Config { name: name.to_owned(), reason: reason.into() };
        let clients = match config {
            BackendConfig::S3(config) => amazon::clients(name, config, Http::to_s3(name, config)?)?,
            BackendConfig::Azure(config) => {
                azure::clients(name, config, Http::to_azure(name, config)?)?
            }
            BackendConfig::Google(config) => {
                google::clients(name, config, Http::to_google(name, config)?)?
            }
            BackendConfig::Disk(_) | BackendConfig::Memory(_) => {
                return Err(refuse("it is not a bucket"));
            }
        };
        let settings = config.store().ok_or_else(|| refuse("it is not a bucket"))?;
        Ok(Self {
            name: name.to_owned(),
            kind: config.kind(),
            prefix: settings.location.prefix,
            storage_class: settings.storage_class,
            clients,
        })
    }

    pub async fn read_small(&self, key: &str) -> Result<Option<Bytes>, Error> {
        let path = self.path(key)?;
        let read = async { self.clients.store.get(&path).await?.bytes().await };
        self.found(watch(read).await, "read")
    }

    pub async fn find(&self, key: &str) -> Result<Option<ExistingObject>, Error> {
        let path = self.path(key)?;
        let options = GetOptions { head: true, ..GetOptions::default() };
        let found = watch(self.clients.store.get_opts(&path, options)).await;

        Ok(self.found(found, "look at")?.map(|object| {
            let mark = object.attributes.get(&self.mark_attribute());
            let version = mark.map(|mark| VersionMark(mark.as_ref().to_owned()));
            ExistingObject { size_bytes: object.meta.size, version }
        }))
    }

    pub async fn put(&self, object: &PlainObject, body: ByteStream) -> Result<(), Error> {
        let path = self.path(&object.key)?;
        let part_bytes = transfer::part_bytes(object.size_bytes);
        let attributes = self.attributes(object);
        if object.size_bytes > part_bytes {
            return self.put_parts(&path, attributes, part_bytes, body).await;
        }
        // Asking for one byte more than the size verifies that the body ends there.
        let only = PartCutter::of(body).next(object.size_bytes + 1).await?;
        let options = PutOptions { attributes, ..PutOptions::default() };
        let payload = PutPayload::from_iter(only.chunks);
        let put = watch(self.clients.uploads.put_opts(&path, payload, options)).await;
        put.map(drop).map_err(|failure| self.failed(failure, "write"))
    }

    async fn put_parts(
        &self,
        path: &Path,
        attributes: Attributes,
        part_bytes: u64,
        mut body: ByteStream,
    ) -> Result<(), Error> {
        let options = PutMultipartOptions { attributes, ..PutMultipartOptions::default() };
        let begun = watch(self.clients.uploads.put_multipart_opts(path, options)).await;
        let begun = begun.map_err(|failure| self.failed(failure, "start an upload"))?;
        let part_bytes = usize::try_from(part_bytes).unwrap_or(usize::MAX);
        let mut upload = WriteMultipart::new_with_chunk_size(begun, part_bytes);
        let sent: Result<(), Error> = async {
            while let Some(chunk) = body.next().await {
                let chunk = chunk?;
                let room = watch(upload.wait_for_capacity(PARTS_IN_FLIGHT_MAX)).await;
                room.map_err(|failure| self.failed(failure, "write"))?;
                upload.put(chunk);
            }
            Ok(())
        }
        .await;
        if let Err(error) = sent {
            // Parts that cannot be removed now expire by the bucket's own rules.
            let _ = upload.abort().await;
            return Err(error);
        }
        let done = watch(upload.finish()).await;
        done.map(drop).map_err(|failure| self.failed(failure, "complete the upload"))
    }

    /// The path of an object. The library would change some keys.
    fn path(&self, key: &str) -> Result<Path, Error> {
        let full =
            if self.prefix.is_empty() { key.to_owned() } else { format!("{}/{key}", self.prefix) };
        match Path::parse(&full) {
            Ok(path) if path.as_ref() == full => Ok(path),
            _ => Err(Error::Config {
                name: self.name.clone(),
                reason: format!(
                    "the key {key:?} cannot be written there: it has an empty name between slashes, or one of dots alone"
                ),
            }),
        }
    }

    /// The headers that the store keeps.
    fn attributes(&self, object: &PlainObject) -> Attributes {
        let mut kept = Attributes::new();
        for (name, value) in &object.headers {
            let attribute = match name.as_str() {
                "cache-control" => Attribute::CacheControl,
                "content-disposition" => Attribute::ContentDisposition,
                "content-encoding" => Attribute::ContentEncoding,
                "content-language" => Attribute::ContentLanguage,
                "content-type" => Attribute::ContentType,
                crate::extraction::HEADER => continue,
                other => match other.strip_prefix(METADATA_PREFIX) {
                    Some(own) => Attribute::Metadata(attributes::name_at(self.kind, own)),
                    None => continue,
                },
            };
            kept.insert(attribute, AttributeValue::from(value.clone()));
        }
        if let Some(class) = &self.storage_class {
            kept.insert(Attribute::StorageClass, AttributeValue::from(class.clone()));
        }

        // An object that was itself exported has the mark of another version.
        kept.remove(&self.mark_attribute());
        let mark = VersionMark::of(&object.etag, object.modified);
        if let Some(VersionMark(mark)) = mark.filter(|mark| has_room_for(object, mark)) {
            kept.insert(self.mark_attribute(), AttributeValue::from(mark));
        }
        kept
    }

    fn mark_attribute(&self) -> Attribute {
        Attribute::Metadata(attributes::name_at(self.kind, MARK))
    }

    fn found<T>(
        &self,
        outcome: Result<T, Failure>,
        operation: &'static str,
    ) -> Result<Option<T>, Error> {
        match outcome {
            Ok(found) => Ok(Some(found)),
            Err(failure) if failure.is_missing() || is_missing_blob(&failure) => Ok(None),
            Err(failure) => Err(self.failed(failure, operation)),
        }
    }

    fn failed(&self, failure: Failure, operation: &'static str) -> Error {
        let (backend, name) = (BackendId(0), self.name.as_str());
        let effect = Effect::Repeatable;
        RequestSubject { backend, name, operation, key: None, effect }.classify(failure)
    }
}

/// The object's own metadata takes precedence. Some stores count the prefix of each name towards the limit.
fn has_room_for(object: &PlainObject, VersionMark(mark): &VersionMark) -> bool {
    let own = object.headers.iter().filter(|(name, _)| name.starts_with(METADATA_PREFIX));
    let own_bytes: usize = own.map(|(name, value)| name.len() + value.len()).sum();

    own_bytes + METADATA_PREFIX.len() + MARK.len() + mark.len() <= METADATA_BYTES_MAX
}

/// Azure has its own error code for a missing blob.
fn is_missing_blob(failure: &Failure) -> bool {
    failure.seen.code.as_deref() == Some("BlobNotFound")
}

/// An object to export, with the metadata that S3 clients see.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlainObject {
    pub key: String,
    pub size_bytes: u64,
    pub modified: TimeMs,
    /// Without quotes.
    pub etag: String,
    /// Such as `content-type` and `x-amz-meta-owner`, in lower case.
    pub headers: Vec<(String, String)>,
}

/// Identifies the version that was exported: the ETag stands for its data, and the time for its metadata. The order of
/// two times proves nothing, because deleting a version makes an older one current.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VersionMark(String);

impl VersionMark {
    /// `None` without an ETag, which nodes of earlier releases do not list.
    pub fn of(etag: &str, modified: TimeMs) -> Option<Self> {
        (!etag.is_empty()).then(|| Self(format!("{etag}/{}", modified.0)))
    }
}

/// The object that the destination already has under a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExistingObject {
    pub size_bytes: u64,
    /// `None`: it is unknown which version this is.
    pub version: Option<VersionMark>,
}

impl ExistingObject {
    /// Whether this is known to be the given version.
    pub fn is_current(&self, size_bytes: u64, etag: &str, modified: TimeMs) -> bool {
        let is_marked = self.version.is_some() && self.version == VersionMark::of(etag, modified);
        is_marked && self.size_bytes == size_bytes
    }
}
