//! Walks over the copies on one backend, in some shards.

use std::collections::VecDeque;

use vaultaire_cluster::catalog::bulk::first_location;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::object::Location;
use vaultaire_proto::row::{BlobOwner, BlobRow, BlobState};
use vaultaire_proto::{BackendId, Catalog, GroupId};

use super::STALE;
use crate::repair::PAGE;

#[derive(Debug)]
pub struct Cursor {
    /// The shards that are left. The last one is being read.
    shards: Vec<GroupId>,
    after: Location,
    page: VecDeque<(Location, BlobRow)>,
}

pub enum Next {
    Copy(Location, BlobOwner),
    /// Nothing that can move, but more may follow.
    Other,
    End,
}

impl Cursor {
    pub fn new(backend: BackendId, shards: &[GroupId]) -> Self {
        Self { shards: shards.to_vec(), after: first_location(backend), page: VecDeque::new() }
    }

    /// Takes one row, or reads one page.
    pub async fn next(&mut self, catalog: &dyn Catalog) -> Result<Next, Error> {
        if let Some((copy, row)) = self.page.pop_front() {
            return Ok(match row.state {
                // A member would leave its pack without making that any smaller.
                BlobState::Live(owner) if copy.in_pack().is_none() => Next::Copy(copy, owner),
                BlobState::Live(_)
                | BlobState::Pack(_)
                | BlobState::Garbage { .. }
                | BlobState::Spent => Next::Other,
            });
        }

        let Some(shard) = self.shards.last() else { return Ok(Next::End) };
        let backend = self.after.backend;
        let page = queries::blobs(catalog, STALE, *shard, Some(self.after), PAGE).await?;
        self.page = page.into_iter().take_while(|(copy, _)| copy.backend == backend).collect();

        match self.page.back() {
            Some((last, _)) => self.after = *last,
            None => {
                self.shards.pop();
                self.after = first_location(backend);
            }
        }
        Ok(Next::Other)
    }
}
