//! A catalog whose leaders are on other nodes.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use vaultaire_proto::local_catalog::LocalCatalog;
use vaultaire_proto::row::ClusterRow;
use vaultaire_proto::{Answer, Catalog, CatalogError, Command, Consistency, Query, Response};

/// How long a commit takes, or a read that a leader confirms.
pub const COMMIT: Duration = Duration::from_millis(20);

#[derive(Debug)]
pub struct SlowCatalog(pub Arc<LocalCatalog>);

#[async_trait]
impl Catalog for SlowCatalog {
    fn cluster(&self) -> &ClusterRow {
        self.0.cluster()
    }

    fn supports(&self, level: u32) -> bool {
        self.0.supports(level)
    }

    async fn query(&self, query: Query, consistency: Consistency) -> Result<Answer, CatalogError> {
        tokio::time::sleep(COMMIT).await;
        self.0.query(query, consistency).await
    }

    async fn commit_within(
        &self,
        command: Command,
        wait: Duration,
    ) -> Result<Response, CatalogError> {
        tokio::time::sleep(COMMIT).await;
        self.0.commit_within(command, wait).await
    }
}
