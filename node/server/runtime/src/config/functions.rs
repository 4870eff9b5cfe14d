//! `[functions]`: where this node runs the functions of buckets.

use std::path::PathBuf;

use serde::Deserialize;

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FunctionsSection {
    /// Socket on which `vaultaire-functions` listens. Default: the node starts that program on
    /// first use, from the directory of its own executable.
    pub socket: Option<PathBuf>,
}
