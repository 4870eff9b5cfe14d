//! Compares restored metadata with the blobs on the backends before the node serves, and counts the differences.
//! `vaultaire verify` lists them later.

use std::sync::Arc;

use vaultaire_cluster::error::Error;
use vaultaire_cluster::tables::table::Table;
use vaultaire_cluster::tables::view::View;
use vaultaire_proto::object::Location;
use vaultaire_proto::row::{BlobRow, BlobState};
use vaultaire_proto::state::{key, rows};
use vaultaire_proto::{BackendKey, BlobKey, NodeId};
use vaultaire_runtime::config::settings::Settings;
use vaultaire_storage::backend::{Backend, LIST_PAGE_MAX};
use vaultaire_storage::error::Error as StorageError;
use vaultaire_storage::identity::ANY_GENERATION;
use vaultaire_storage::registry;

use crate::backends::existing;
use crate::recovery::former_cluster::FormerCluster;

const REPLACED: &str = "holds another backend of this cluster, such as a replacement made after the \
    backup; keep its data, and follow the steps that `vaultaire server` prints";

/// The result of comparing one backend with the metadata.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BackendSurvey {
    pub name: String,
    pub is_cloud: bool,
    /// Blobs that objects refer to, and that are there.
    pub found: u64,
    /// Blobs that objects refer to, and that are not there.
    pub missing: u64,
    /// Blobs without a catalog row.
    pub unknown: u64,
    /// Why the backend could not be read. Empty if it could.
    pub problem: String,
}

/// Surveys every configured backend that the catalog knows.
pub async fn of(
    tables: &[Arc<Table>],
    former: &FormerCluster,
    settings: &Settings,
    node: NodeId,
) -> Result<Vec<BackendSurvey>, Error> {
    let shards: Vec<View> = tables[1..].iter().map(|table| table.view()).collect();
    let mut surveys = Vec::new();
    for named in &settings.backends {
        let Some(opening) = former.opening(named, node, ANY_GENERATION) else { continue };
        let survey = BackendSurvey { name: opening.name.clone(), ..BackendSurvey::default() };
        surveys.push(match registry::open(&named.config, opening).await {
            Ok(backend) => look_through(&backend, former, &shards, survey).await,
            Err(StorageError::IdentityMismatch { .. })
                if existing::stored_identity(named, former.cluster.cluster).await?.is_some() =>
            {
                BackendSurvey { problem: REPLACED.to_owned(), ..survey }
            }
            Err(error) => BackendSurvey { problem: error.to_string(), ..survey },
        });
    }
    Ok(surveys)
}

async fn look_through(
    backend: &Arc<dyn Backend>,
    former: &FormerCluster,
    shards: &[View],
    mut survey: BackendSurvey,
) -> BackendSurvey {
    survey.is_cloud = !backend.kind().is_of_node();

    let cluster = former.cluster.cluster;
    let prefix = format!("w/{cluster}/");
    let mut after: Option<BackendKey> = None;
    loop {
        let page = match backend.list(&prefix, after.as_ref(), LIST_PAGE_MAX).await {
            Ok(page) => page,
            Err(error) => return BackendSurvey { problem: error.to_string(), ..survey },
        };
        let Some(last) = page.last() else { break };
        after = Some(last.key.clone());
        for listed in &page {
            let Some(blob) = BlobKey::from_backend_key(&listed.key, cluster) else { continue };
            match state(shards, Location { backend: backend.id(), key: blob }) {
                Some(BlobState::Live(_)) => survey.found += 1,
                Some(BlobState::Pack(usage)) => survey.found += u64::from(usage.live_members),
                // Garbage and deleted blobs belong to no object.
                Some(BlobState::Garbage { .. } | BlobState::Spent) => {}
                None => survey.unknown += 1,
            }
        }
    }
    let counted = shards.iter().flat_map(|shard| rows::shard_backends(shard));
    let here = counted.filter(|(id, _)| *id == backend.id()).map(|(_, row)| row.live_blobs);
    survey.missing = here.sum::<u64>().saturating_sub(survey.found);
    survey
}

fn state(shards: &[View], at: Location) -> Option<BlobState> {
    let shard = usize::from(at.key.shard.0).checked_sub(1)?;
    let row: BlobRow = rows::get(shards.get(shard)?, &key::blob(at))?;
    Some(row.state)
}
