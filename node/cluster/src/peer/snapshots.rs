//! Fetches the rows of a group from another node, for a stopped replica whose tables are corrupt.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::runtime::Handle;
use tokio::time::timeout;
use tonic::Streaming;
use vaultaire_proto::NodeId;
use vaultaire_proto::wire::v1 as wire;
use vaultaire_proto::wire::v1::snapshot_part::Part;

use crate::error::Error;
use crate::peer::calls::client;
use crate::peer::pool::{ConnectionPurpose, PeerPool};
use crate::runtime::executor::{Executor, blocking};
use crate::tables::meta::Meta;
use crate::tables::stream::Rows;
use crate::tables::table::Table;

const SILENCE_MAX: Duration = Duration::from_secs(30);

/// Replaces the rows of `table`. After an error, they are unchanged.
pub async fn fetch(pool: &PeerPool, from: NodeId, table: Arc<Table>) -> Result<(), Error> {
    let asked = wire::FetchSnapshotRequest { group: table.group().0.into() };
    let mut client = client(pool, from, ConnectionPurpose::Bulk).map_err(failed)?;
    let call = timeout(SILENCE_MAX, client.fetch_snapshot(pool.request(from, None, asked)));
    let response = call.await.map_err(failed)?.map_err(|status| failed(status.message()))?;

    let mut parts = response.into_inner();
    let runtime = Handle::current();
    blocking(&Executor::Threads, move || {
        let chunks = std::iter::from_fn(|| runtime.block_on(next_chunk(&mut parts)).transpose());
        let (meta, rows) = Rows::open(chunks)?;
        table.install(&Meta { installed: meta.applied, ..meta }, rows)
    })
    .await
}

async fn next_chunk(parts: &mut Streaming<wire::SnapshotPart>) -> Result<Option<Bytes>, Error> {
    let message = timeout(SILENCE_MAX, parts.message()).await.map_err(failed)?;
    match message.map_err(|status| failed(status.message()))?.and_then(|part| part.part) {
        Some(Part::Chunk(chunk)) => Ok(Some(chunk)),
        Some(Part::Head(_)) | None => Ok(None),
    }
}

fn failed(why: impl std::fmt::Display) -> Error {
    Error::engine("fetching a snapshot", why)
}
