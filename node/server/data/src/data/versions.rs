//! Helpers for scans over version rows: list a version's blobs, and count each version only once.

use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::{ScanPosition, queries};
use vaultaire_proto::object::{Blob, Body, Version};
use vaultaire_proto::{Catalog, Consistency};

/// The blobs of a version that was read with its parts.
pub fn blobs_of(version: &Version) -> Vec<&Blob> {
    match &version.body {
        Body::Whole(blob) => vec![blob],
        Body::Parts(parts) => parts.iter().map(|part| &part.blob).collect(),
        Body::Manifest { .. } | Body::Original { .. } => Vec::new(),
    }
}

/// Whether a scan counts the version at this row. The current version of a key that is or was versioned has two rows,
/// and only one of them counts.
pub async fn is_first_row(
    catalog: &dyn Catalog,
    consistency: Consistency,
    position: &ScanPosition,
    version: &Version,
) -> Result<bool, Error> {
    match (position.version, version.null) {
        (None, is_null) => Ok(is_null),
        (Some(_), false) => Ok(true),
        (Some(_), true) => {
            let key = position.key.clone();
            let current =
                queries::version_without_parts(catalog, consistency, position.bucket, key, None)
                    .await?;
            Ok(current.is_none_or(|current| current.id() != version.id))
        }
    }
}
