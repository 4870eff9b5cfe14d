//! Deletes and counts the versions of blobs in a backend whose bucket is versioned. A plain deletion only
//! hides a blob there, and the provider keeps billing it. If configured, the versions are deleted too.

use http::Method;
use object_store::ObjectStoreExt;
use serde::Deserialize;
use vaultaire_proto::BackendKey;

use super::Cloud;
use super::classify::Effect;
use crate::error::Error;
use crate::outbound::observe::{generic, watch};

/// How many versions of one blob are deleted. Keys are written once, so there are several only
/// after repeated requests.
const VERSIONS_MAX: usize = 100;

/// Deletes the versions of a blob, the newest first.
pub async fn delete(cloud: &Cloud, key: &BackendKey) -> Result<(), Error> {
    let path = cloud.path(key)?;
    let subject = cloud.subject("delete", key, Effect::Repeatable);
    for deleted in 0..VERSIONS_MAX {
        let newest = match watch(cloud.clients.store.head(&path)).await {
            Ok(newest) => newest,
            Err(failure) if failure.seen.status == Some(404) && deleted > 0 => return Ok(()),
            Err(failure) => {
                return match subject.classify(failure) {
                    Error::NotFound { .. } => match cloud.confirm_missing(key).await {
                        Error::NotFound { .. } => Ok(()),
                        error => Err(error),
                    },
                    error => Err(error),
                };
            }
        };
        let Some(version) = newest.version else { return cloud.delete_newest(key).await };
        let query = [("versionId", version.as_str())];
        match watch(cloud.clients.raw.request(Method::DELETE, path.as_ref(), &query)).await {
            Ok(_) => {}
            Err(failure) if failure.seen.status == Some(404) => {}
            Err(failure) => return Err(subject.classify(failure)),
        }
    }
    Err(Error::Stopped { operation: "a deletion of many versions" })
}

/// One page of ListObjectVersions. Delete markers are free.
#[derive(Debug, Deserialize)]
struct Page {
    #[serde(default, rename = "Version")]
    versions: Vec<Version>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Version {
    key: String,
}

/// Counts the remaining versions of blobs whose keys begin with `prefix`. Returns 0 if the backend is
/// configured to keep versions.
pub async fn count(cloud: &Cloud, prefix: &str) -> Result<usize, Error> {
    if cloud.keeps_versions || !cloud.clients.raw.speaks_s3() {
        return Ok(0);
    }
    let prefix = cloud.full_key(prefix);
    let query = [("versions", ""), ("prefix", prefix.as_str())];
    let list = async {
        let document = cloud.clients.raw.request(Method::GET, "", &query).await?;
        quick_xml::de::from_reader::<_, Page>(document.as_ref()).map_err(generic)
    };
    match watch(list).await {
        Ok(page) => Ok(page.versions.iter().filter(|row| row.key.starts_with(&prefix)).count()),
        // An endpoint without versioning may not support this request, and nothing else needs the
        // permission to list versions.
        Err(failure) if matches!(failure.seen.status, Some(400 | 403 | 405 | 501)) => Ok(0),
        Err(failure) => Err(cloud.bucket_subject("list versions of").classify(failure)),
    }
}
