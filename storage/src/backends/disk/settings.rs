//! The parameters for opening a disk backend: its path and its expected identity.

use std::path::PathBuf;

use vaultaire_proto::BackendId;

use crate::identity::{Claim, ExpectedIdentity};

/// A disk's path and expected identity, in a cluster that was never recovered from a single node.
#[derive(Clone, Debug)]
pub struct Settings {
    pub id: BackendId,
    pub name: String,
    /// The folder. Its parent must exist.
    pub path: PathBuf,
    /// The cluster that owns it, as text.
    pub cluster: String,
    /// The cluster's generation, which each disaster recovery increases.
    pub generation: u32,
    /// Whether a fresh folder may become this backend.
    pub expect: ExpectedIdentity,
}

impl From<Settings> for Claim {
    fn from(settings: Settings) -> Self {
        let Settings { id, name, cluster, generation, expect, .. } = settings;
        Self { id, name, cluster, generation, recovered_node: None, expect }
    }
}

#[cfg(test)]
impl Settings {
    pub fn of_test(path: &std::path::Path, expect: ExpectedIdentity) -> Self {
        let (name, cluster) = ("disk".to_owned(), "c".to_owned());
        Self { id: BackendId(1), name, path: path.to_owned(), cluster, generation: 1, expect }
    }
}
