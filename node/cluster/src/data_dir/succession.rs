//! The note in a data directory that its node is to go on as the only member of the cluster.
//! `vaultaire cluster recover` and `restore` write it; the next start carries it out.

use serde::{Deserialize, Serialize};

use crate::data_dir::files::{self, Readers};
use crate::data_dir::identity::DataDir;
use crate::error::Error;

const SUCCESSION: &str = "succession.json";

/// Exists from a restore until the node first serves clients.
const UNSERVED: &str = "restored";

/// What the next start has to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Succession {
    /// The generation that begins.
    pub generation: u32,
    /// Whether the rows come from a backup. They are no longer those of a member then.
    #[serde(default)]
    pub restored: bool,
    /// Whether a start has begun with it. The logs may say then that this node is alone.
    #[serde(default)]
    pub begun: bool,
}

impl Succession {
    pub fn of_recovered_node(generation: u32) -> Self {
        Self { generation, restored: false, begun: false }
    }

    pub fn of_backup(generation: u32) -> Self {
        Self { restored: true, ..Self::of_recovered_node(generation) }
    }
}

impl DataDir {
    pub fn succession(&self) -> Result<Option<Succession>, Error> {
        files::read_json(&self.path().join(SUCCESSION))
    }

    pub fn plan_succession(&self, succession: Succession) -> Result<(), Error> {
        files::write_json(&self.path().join(SUCCESSION), &succession, Readers::Everyone)
    }

    /// From here on there is no way back.
    pub fn begin_succession(&self, planned: Succession) -> Result<(), Error> {
        self.plan_succession(Succession { begun: true, ..planned })
    }

    /// Called once every group has begun the generation. Until then, each start begins anew. The
    /// identity file names the generation from now on, since other nodes call before tables are open.
    pub fn finish_succession(&self, begun: Succession) -> Result<(), Error> {
        self.note_generation(begun.generation)?;
        self.remove_marker(SUCCESSION)
    }

    pub fn note_restored(&self) -> Result<(), Error> {
        files::write(&self.path().join(UNSERVED), b"", Readers::Everyone)
    }

    /// Whether the metadata comes from a restore, and no client has changed it since.
    pub fn is_only_restored(&self) -> bool {
        self.path().join(UNSERVED).exists()
    }

    pub fn note_serving(&self) -> Result<(), Error> {
        self.remove_marker(UNSERVED)
    }

    /// Forgets a succession that no start has begun with.
    pub fn cancel_succession(&self) -> Result<(), Error> {
        self.remove_marker(SUCCESSION)
    }
}
