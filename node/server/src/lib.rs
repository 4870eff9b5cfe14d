//! A running node, which combines the catalog of `vaultaire_cluster` with the S3 front end of `vaultaire_router`.
//!
//! This crate is the top layer of the server: it starts a node and serves its admin API. The lower layers
//! are the crates in the folders beside `src`: one for each feature, then `data`, then `runtime`.

pub mod admin_port;
pub mod adoption;
pub mod imports;
pub mod minio_admin;
pub mod observe;
pub mod start;
