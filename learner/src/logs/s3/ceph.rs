//! Maps the operations in the log of Ceph's S3 gateway to their effect on an object (Ceph documentation, "Bucket
//! Logging"). Its lines have the fields of AWS, and operations such as `REST.GET.get_obj`.

use crate::logs::s3::operations::RequestEffect;

/// None: it is no operation of Ceph. `query` is that of the request.
pub fn effect(operation: &str, query: &[u8]) -> Option<RequestEffect> {
    let (method, name) = operation.strip_prefix("REST.")?.split_once('.')?;
    if !name.starts_with(|first: char| first.is_ascii_lowercase()) {
        return None;
    }
    let is_part = query.split(|byte| *byte == b'&').any(|name| name.starts_with(b"uploadId="));
    Some(match name {
        _ if matches!(method, "HEAD" | "OPTIONS") => RequestEffect::Nothing,
        "get_obj" => RequestEffect::ReadUntold,
        // A part is no object yet.
        "put_obj" if is_part => RequestEffect::Nothing,
        "put_obj" | "post_obj" => RequestEffect::Write,
        "copy_obj" | "complete_multipart" => RequestEffect::Assemble,
        "delete_obj" => RequestEffect::Delete,
        "list_bucket" | "get_bucket_logging" | "init_multipart" | "abort_multipart" => {
            RequestEffect::Nothing
        }
        _ => RequestEffect::Unknown,
    })
}
