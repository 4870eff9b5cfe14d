//! The configuration of a node. `file` parses the TOML file, whose sections have modules of their own. `settings`
//! is the validated result with all defaults. `tls` builds the TLS configuration of the ports, from the operator's
//! `certificate` or a self-signed one.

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
