//! Every way in which a node or one of its commands can fail, each with what to do next. The three
//! crates of a node share it, since most errors pass through all of them to the operator.
//! `status.rs` maps these errors to gRPC codes; S3 errors belong to the router.

use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use tonic::Code;
use vaultaire_proto::{CatalogError, GroupId, Rejection};

/// What went wrong, with what, and what to do next.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A precondition is not met: the request must wait, or something else must be done first.
    #[error("{0}")]
    Unmet(String),

    /// The credential of an admin call does not suffice for its arguments.
    #[error("{0}")]
    Denied(String),

    /// Arguments of a command or an admin call that parse but make no sense.
    #[error("{0}")]
    Usage(String),

    /// A configuration file or price book that cannot be read or parsed.
    #[error("{path}: {message}")]
    Config { path: PathBuf, message: String },

    /// A setting of a file, a flag or the environment that is missing or cannot work.
    #[error("{key}: {why}")]
    Setting { key: String, why: String },

    #[error(
        "cannot write in the data directory {path}: {source}; choose another with --data-dir, or make it writable"
    )]
    DataDirUnwritable { path: PathBuf, source: io::Error },

    #[error(
        "the data directory {path} is in use by {holder}; stop that node, or choose another with --data-dir"
    )]
    DataDirInUse { path: PathBuf, holder: String },

    /// The directory holds files that no node wrote.
    #[error(
        "{path} is not empty and is not a node's data directory ({found} is in it); choose an empty one with --data-dir. If a node's vaultaire.lock was deleted, make sure that the node is stopped, and create that file again, empty. If its metadata was deleted, run `vaultaire cluster restore` or `vaultaire cluster join` with a new directory"
    )]
    DataDirForeign { path: PathBuf, found: String },

    #[error(
        "the data directory {path} has format version {found}, this release reads up to {supported}; start the newer release on it"
    )]
    DataDirNewer { path: PathBuf, found: u32, supported: u32 },

    /// A newer release has applied commands that this one does not know.
    #[error(
        "the metadata in {path} was changed by commands of level {found}, and this release \
         supports up to {supported}; start the newer release on it"
    )]
    RowsNewer { path: PathBuf, found: u32, supported: u32 },

    #[error("deletions are paused; run `vaultaire cluster gc resume`")]
    DeletionsPaused,

    #[error(
        "the data directory {path} belongs to cluster {found}, and not to {expected} as {expected_by} says; choose the right directory with --data-dir"
    )]
    OtherCluster { path: PathBuf, found: String, expected: String, expected_by: &'static str },

    #[error("{path} is {problem}; {advice}")]
    Damaged { path: PathBuf, problem: String, advice: &'static str },

    #[error("cannot {action} {path}: {source}")]
    File { action: &'static str, path: PathBuf, source: io::Error },

    #[error("cannot listen for {surface} on {addr}: {source}; {advice}")]
    Bind { surface: &'static str, addr: SocketAddr, source: io::Error, advice: String },

    /// Well-known credentials on an address that other machines can reach.
    #[error(
        "the secret key of access key {access_key} is a well-known default, and {addr} can be reached from other machines; choose other credentials, or listen on 127.0.0.1"
    )]
    DefaultCredentials { access_key: String, addr: SocketAddr },

    /// Certificates or keys that cannot be used.
    #[error("TLS: {why}")]
    Tls { why: String },

    #[error(
        "the secret of {subject} cannot be decrypted with {path}; restore the key file that \
         belongs to this data directory"
    )]
    Undecryptable { subject: String, path: PathBuf },

    /// A component failed to start, or stopped: the journal, the tables, Raft, a server or a stream.
    #[error("{what}: {why}")]
    Engine { what: &'static str, why: String },

    /// An error of the tiering planner, whose type this crate does not know.
    #[error(transparent)]
    Simulation(Box<dyn std::error::Error + Send + Sync>),

    #[error(transparent)]
    Storage(#[from] vaultaire_storage::error::Error),

    /// A backend that is configured and could not be opened.
    #[error("backend {name} cannot be reached from this node: {why}")]
    BackendAbsent { name: String, why: String },

    /// The mass-deletion guard has paused a shard's deletions on a backend.
    #[error(
        "deletions of shard {shard} on backend {backend} are held by the mass-deletion guard; \
         they resume within an hour, or `vaultaire backend list` on this node shows how to allow \
         them now"
    )]
    DeletionsHeld { shard: GroupId, backend: String },

    /// The catalog did not answer, or the outcome is unknown.
    #[error(transparent)]
    Catalog(#[from] CatalogError),

    #[error("{subject}: {rejection}")]
    Rejected { subject: String, rejection: Rejection },

    /// The catalog answered with another type than the query or command has.
    #[error("unexpected metadata response to {question}; this is a bug, please report it")]
    UnexpectedAnswer { question: &'static str },

    #[error("{address} rejected this node's join request: {why}")]
    Join { address: String, why: String },

    /// No node runs where a command looked for one.
    #[error("no node is running on {place}; start one with `{start}`")]
    NoNode { place: String, start: String },

    /// A process holds the data directory but does not answer yet.
    #[error("the node on {place} is starting or stopping and does not answer yet: {why}")]
    NodeStarts { place: String, why: String },

    /// An admin call has failed at the node, or has ended too early.
    #[error("{message}")]
    Admin { code: Code, message: String },

    /// The command found a problem, or was interrupted.
    #[error("{0}")]
    Problem(String),
}

/// The exit codes of the command line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exit {
    Failed = 1,
    Usage = 2,
    NoNode = 3,
}

impl Error {
    pub fn file(action: &'static str, path: &Path, source: io::Error) -> Self {
        Self::File { action, path: path.to_owned(), source }
    }

    pub fn setting(key: impl Into<String>, why: impl ToString) -> Self {
        Self::Setting { key: key.into(), why: why.to_string() }
    }

    pub fn engine(what: &'static str, why: impl ToString) -> Self {
        Self::Engine { what, why: why.to_string() }
    }

    /// The node has stopped during an admin call, or a stream has ended before its last message.
    pub fn interrupted(message: impl Into<String>) -> Self {
        Self::Admin { code: Code::Unavailable, message: message.into() }
    }

    /// The node and the command line are of releases that cannot do this together.
    pub fn other_release(message: impl Into<String>) -> Self {
        Self::Admin { code: Code::Unimplemented, message: message.into() }
    }

    pub fn simulation(error: impl std::error::Error + Send + Sync + 'static) -> Self {
        Self::Simulation(Box::new(error))
    }

    /// Only bad usage and a missing node have codes of their own.
    pub fn exit(&self) -> Exit {
        match self {
            Self::Usage(_) => Exit::Usage,
            Self::NoNode { .. } | Self::NodeStarts { .. } => Exit::NoNode,
            _ => Exit::Failed,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_missing_node_has_its_own_code() {
        let none = Error::NoNode { place: "x".to_owned(), start: "vaultaire dev".to_owned() };
        assert_eq!(none.exit() as u8, 3);
        assert_eq!(Error::Usage(String::new()).exit() as u8, 2);
        assert_eq!(Error::interrupted("").exit() as u8, 1);
    }
}
