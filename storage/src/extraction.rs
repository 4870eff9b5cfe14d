//! The metadata with which a client makes MinIO extract a tar archive instead of storing it.
//!
//! No request to another store carries it: MinIO would write every key in the archive with the
//! cluster's credentials, whatever the permissions of the client.

pub const HEADER: &str = "x-amz-meta-snowball-auto-extract";
