//! `[functions]`: where this node runs the functions of buckets.

use std::path::PathBuf;

use serde::Deserialize;

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FunctionsSection {
    /// Where `vaultaire-functions` listens. Default: the node starts that program from its own folder, when it
    /// is first needed.
    pub socket: Option<PathBuf>,
}
