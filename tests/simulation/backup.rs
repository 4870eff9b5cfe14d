//! Backups of a simulated cluster. They are taken group by group while clients write, in the order of
//! `vaultaire_data::backup`, and become the rows of a new node as in `vaultaire_data::recovery::restored`. The
//! keys and the file around the rows are left out.

use std::sync::Arc;

use bytes::Bytes;
use tokio::time::sleep;
use vaultaire_cluster::catalog::attempts;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::journal::disk::simulated::Image;
use vaultaire_cluster::tables::meta::Meta;
use vaultaire_cluster::tables::stream::{Chunks, Rows};
use vaultaire_data::backup::file;
use vaultaire_proto::GroupId;
use vaultaire_proto::catalog::WAIT_MAX;

use super::bootstrap::SHARDS;
use super::dice::Dice;
use super::node::{NodeData, RunningNode};
use super::rows;

/// How long it may take to write the rows of a group. The next one changes meanwhile.
const WRITTEN_MS_MAX: u64 = 1500;

/// The rows of each group, as they were at different moments.
pub struct Backup(Vec<(GroupId, Vec<Bytes>)>);

impl Backup {
    pub async fn take(from: &RunningNode, dice: &Dice) -> Result<Self, Error> {
        let mut groups = Vec::new();
        for group in file::groups(SHARDS) {
            let replica = &from.groups.replicas()[usize::from(group.0)];
            attempts::retry_query(group, WAIT_MAX, || replica.barrier.pass()).await?;
            let view = replica.table.view();
            let meta = replica.table.meta_of(&view)?;
            groups.push((group, Chunks::new(&view, &meta).collect()));
            sleep(dice.ms(0, WRITTEN_MS_MAX)).await;
        }
        Ok(Self(groups))
    }

    /// The data of a node that goes on with these rows. Its log is empty.
    pub fn restore(&self) -> Result<NodeData, Error> {
        let mut groups = rows::Groups::new();
        for (group, chunks) in &self.0 {
            let (meta, mut new) = Rows::open(chunks.iter().cloned().map(Ok))?;
            let meta = Meta { installed: meta.applied, ..meta };
            groups.insert(*group, Arc::new(rows::installed(&meta, &mut new)?));
        }
        Ok(NodeData { files: Image::default(), rows: groups })
    }
}
