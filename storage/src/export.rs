//! The destination of an export: a folder, or a bucket of any provider. Objects are written under their own
//! keys, so that any program can read them without Vaultaire.

mod folder;

use bytes::Bytes;
use futures::StreamExt;

use self::folder::Folder;
use crate::backend::ByteStream;
use crate::backends::cloud::exported::{ExistingObject, ExportBucket, PlainObject};
use crate::config::BackendConfig;
use crate::error::Error;
use crate::identity;

/// Where objects are exported to.
#[derive(Debug)]
pub enum Destination {
    Folder(Folder),
    Bucket(Box<ExportBucket>),
}

impl Destination {
    /// Refuses a location that holds a cluster's blobs, whose keys are not object keys.
    pub async fn open(name: &str, config: &BackendConfig) -> Result<Self, Error> {
        let refuse = |reason: &str| Error::Config { name: name.to_owned(), reason: reason.into() };
        let destination = match config {
            BackendConfig::Disk(config) => Self::Folder(Folder::new(name, &config.path)),
            BackendConfig::Memory(_) => {
                return Err(refuse("nothing can be exported to the memory of a node"));
            }
            BackendConfig::S3(_) | BackendConfig::Azure(_) | BackendConfig::Google(_) => {
                Self::Bucket(Box::new(ExportBucket::open(name, config)?))
            }
        };
        let found = match &destination {
            Self::Folder(folder) => folder.read_small(identity::NAME).await?,
            Self::Bucket(bucket) => bucket.read_small(identity::NAME).await?,
        };
        match found.is_some_and(|text| identity::is_identity(&text)) {
            true => Err(refuse("a cluster has its blobs there: choose another folder or prefix")),
            false => Ok(destination),
        }
    }

    /// Looks up the object that is stored under a key.
    pub async fn find(&self, key: &str) -> Result<Option<ExistingObject>, Error> {
        match self {
            Self::Folder(folder) => folder.find(key).await,
            Self::Bucket(bucket) => bucket.find(key).await,
        }
    }

    /// Writes or replaces an object. If the body ends early, no partial object is left.
    pub async fn put(&self, object: &PlainObject, body: ByteStream) -> Result<(), Error> {
        let body = whole(object, body);
        match self {
            Self::Folder(folder) => folder.put(object, body).await,
            Self::Bucket(bucket) => bucket.put(object, body).await,
        }
    }
}

/// Makes an error of a body that is shorter or longer than its object.
fn whole(object: &PlainObject, body: ByteStream) -> ByteStream {
    let (key, size_bytes) = (object.key.clone(), object.size_bytes);
    let counted = futures::stream::try_unfold((body, 0_u64), move |(mut body, received)| {
        let key = key.clone();
        async move {
            let chunk: Option<Bytes> = body.next().await.transpose()?;
            let received = received + chunk.as_ref().map_or(0, |chunk| chunk.len() as u64);
            if received > size_bytes || (chunk.is_none() && received < size_bytes) {
                let reason = format!("{received} of {size_bytes} bytes were read");
                return Err(Error::Corrupt { subject: key, reason });
            }
            Ok(chunk.map(|chunk| (chunk, (body, received))))
        }
    });
    Box::pin(counted)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backend::one_chunk_stream;
    use crate::config::DiskConfig;

    async fn open(path: &std::path::Path) -> Result<Destination, Error> {
        Destination::open("out", &BackendConfig::Disk(DiskConfig::new(path.to_owned()))).await
    }

    fn object(key: &str, size_bytes: u64) -> PlainObject {
        let modified = vaultaire_proto::TimeMs(1_700_000_000_123);
        let etag = "e1".to_owned();
        PlainObject { key: key.to_owned(), size_bytes, modified, etag, headers: Vec::new() }
    }

    fn body(text: &'static str) -> ByteStream {
        one_chunk_stream(Bytes::from_static(text.as_bytes()))
    }

    #[tokio::test]
    async fn a_folder_gets_whole_objects_with_their_dates() {
        let folder = tempfile::tempdir().unwrap();
        let out = open(folder.path()).await.unwrap();
        let apple = object("fruit/an apple.txt", 5);
        assert_eq!(out.find(&apple.key).await.unwrap(), None);
        out.put(&apple, body("apple")).await.unwrap();
        let found = out.find(&apple.key).await.unwrap().unwrap();
        assert!(found.is_current(5, "e1", apple.modified));
        assert!(!found.is_current(6, "e1", apple.modified));
        assert!(!found.is_current(5, "e1", apple.modified.plus_ms(1)));
        assert!(!found.is_current(5, "e1", vaultaire_proto::TimeMs(apple.modified.0 - 1)));
        assert!(!found.is_current(5, "e2", apple.modified));
        assert!(!found.is_current(5, "", apple.modified));
        let path = folder.path().join("fruit/an apple.txt");
        assert_eq!(std::fs::read(path).unwrap(), b"apple");
        for cut in ["appl", "apples"] {
            let refused = out.put(&object("cut", 5), body(cut)).await.unwrap_err();
            assert!(refused.to_string().contains("of 5 bytes"), "{refused}");
        }
        assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 1, "nothing half-done");
    }

    #[tokio::test]
    async fn keys_that_no_file_can_have_are_refused() {
        let folder = tempfile::tempdir().unwrap();
        let out = open(folder.path()).await.unwrap();
        out.put(&object("a", 1), body("a")).await.unwrap();
        for key in ["../up", "a/b", "a//b", "/a", "b/", ".", "nul\0", &"x".repeat(300)] {
            let refused = out.put(&object(key, 1), body("b")).await;
            assert!(matches!(refused, Err(Error::Config { .. })), "{key:?}: {refused:?}");
        }
        assert_eq!(std::fs::read(folder.path().join("a")).unwrap(), b"a");
    }

    #[tokio::test]
    async fn the_blobs_of_a_cluster_are_left_alone() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join(identity::NAME);
        std::fs::write(&file, "an object of this name").unwrap();
        open(folder.path()).await.unwrap();
        let identity = identity::Identity::new("c1", vaultaire_proto::BackendId(1), 1);
        std::fs::write(&file, identity.to_text()).unwrap();
        assert!(open(folder.path()).await.unwrap_err().to_string().contains("another folder"));
    }
}
