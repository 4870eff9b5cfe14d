//! What scans need to know of a version row.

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

/// The current version of a key that is or was versioned has two rows, of which one counts.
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
