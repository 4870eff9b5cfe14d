//! What scans need to know of a version row.

use vaultaire_proto::object::{Blob, Body, Version};

/// The blobs of a version that was read with its parts.
pub fn blobs_of(version: &Version) -> Vec<&Blob> {
    match &version.body {
        Body::Whole(blob) => vec![blob],
        Body::Parts(parts) => parts.iter().map(|part| &part.blob).collect(),
        Body::Manifest { .. } | Body::Original { .. } => Vec::new(),
    }
}
