//! A succession is a disaster recovery in which this node becomes the cluster's only member and begins a new
//! cluster generation. `vaultaire cluster recover` and `restore` record it in a file of the data directory,
//! and the next start carries it out.

use serde::{Deserialize, Serialize};

use crate::data_dir::files::{self, Readers};
use crate::data_dir::identity::DataDir;
use crate::error::Error;

const SUCCESSION: &str = "succession.json";

/// Exists from a restore until the node first serves clients.
const UNSERVED: &str = "restored";

/// The recovery that the next start must carry out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Succession {
    /// The generation that begins.
    pub generation: u32,
    /// Whether the metadata comes from a backup, and not from a member's own replica.
    #[serde(default)]
    pub restored: bool,
    /// Whether a start has begun the succession. The Raft logs may then already name this node as the only member.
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

    /// Marks the succession as begun. It can no longer be cancelled.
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
