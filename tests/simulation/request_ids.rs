//! Makes the request IDs of the S3 front end follow from the seed.
//!
//! The router draws them from the operating system, and they become part of the metadata. Each is
//! replaced by a seeded one. Equal IDs stay equal on all nodes, so a router that reuses one is found.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use parking_lot::Mutex;
use vaultaire_cluster::catalog::raft::RaftCatalog;
use vaultaire_proto::row::ClusterRow;
use vaultaire_proto::{
    Answer, Catalog, CatalogError, Command, Consistency, Query, RequestId, Response,
};

use super::dice::Dice;

#[derive(Debug)]
pub struct RequestIds {
    dice: Dice,
    replacements: Mutex<BTreeMap<[u8; 16], RequestId>>,
}

impl RequestIds {
    pub fn new(dice: Dice) -> Self {
        Self { dice, replacements: Mutex::default() }
    }

    fn replace(&self, id: RequestId) -> RequestId {
        *self.replacements.lock().entry(id.0).or_insert_with(|| RequestId(self.dice.bytes()))
    }
}

/// A node's catalog, as its S3 front end sees it.
#[derive(Debug)]
pub struct RepeatableCatalog {
    pub catalog: Arc<RaftCatalog>,
    pub request_ids: Arc<RequestIds>,
}

#[async_trait]
impl Catalog for RepeatableCatalog {
    fn cluster(&self) -> &ClusterRow {
        self.catalog.cluster()
    }

    fn supports(&self, level: u32) -> bool {
        self.catalog.supports(level)
    }

    async fn query(&self, query: Query, consistency: Consistency) -> Result<Answer, CatalogError> {
        self.catalog.query(query, consistency).await
    }

    async fn commit_within(
        &self,
        command: Command,
        wait: Duration,
    ) -> Result<Response, CatalogError> {
        let request = self.request_ids.replace(command.request);
        self.catalog.commit_within(Command { request, ..command }, wait).await
    }
}
