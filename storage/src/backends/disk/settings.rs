//! What opens a disk.

use std::path::PathBuf;

use vaultaire_proto::BackendId;

use crate::identity::{Claim, ExpectedIdentity};

/// Where a disk is, and which backend it should be, in a cluster without a recovered node.
#[derive(Clone, Debug)]
pub struct Settings {
    pub id: BackendId,
    pub name: String,
    /// The folder. Its parent must exist.
    pub path: PathBuf,
    /// The cluster that owns it, as text.
    pub cluster: String,
    /// The generation of the cluster.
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
