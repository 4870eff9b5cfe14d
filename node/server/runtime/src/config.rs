//! Configuration. `file` is the TOML file, with sections in `access_log`, `gc`, `repair`,
//! `replication` and `tiering`; `settings` is the complete result, and `tls` makes the S3 port's TLS of
//! it, with the operator's `certificate` or the node's own.

pub mod access_log;
pub mod backup;
pub mod cache;
pub mod certificate;
pub mod environment;
pub mod file;
pub mod functions;
pub mod gc;
pub mod http;
pub mod memory;
pub mod repair;
pub mod replication;
pub mod settings;
pub mod tiering;
pub mod tls;
