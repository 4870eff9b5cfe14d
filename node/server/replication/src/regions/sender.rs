//! The worker that replicates the shards that this node leads to other regions. It runs one shipment (a sending task)
//! for each shard and remote, so that an unresponsive region delays no other.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio_util::task::AbortOnDropHandle;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::runtime::throttle::Throttle;
use vaultaire_data::region_clients;
use vaultaire_data::region_clients::RegionClients;
use vaultaire_data::region_clients::pace::UNLIMITED;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::replication::LinkChange;
use vaultaire_proto::row::link::{LinkProgress, Links};
use vaultaire_proto::row::replication::Remote;
use vaultaire_proto::{BucketId, Consistency, GroupId, Operation, TimeMs};
use vaultaire_router::reader::ObjectReader;
use vaultaire_runtime::metrics::LinkGauges;
use vaultaire_runtime::workers::WorkerContext;

use crate::regions::gaps;
use crate::regions::shipment::Shipment;

pub const PAUSE: Duration = Duration::from_millis(250);

#[derive(Debug)]
pub struct ReplicaSender {
    clients: Arc<RegionClients>,
    reader: ObjectReader,
    limit: Arc<Throttle>,
    shipments: BTreeMap<(GroupId, String), RunningShipment>,
    /// How many replicas had crossed when this node looked last.
    crossed: BTreeMap<(GroupId, BucketId), u64>,
}

/// A running shipment task, which is aborted on drop.
#[derive(Debug)]
struct RunningShipment {
    remote: Remote,
    /// Whether any bucket replicates to the remote. Otherwise the task only tells the remote that none does any more.
    has_links: bool,
    task: AbortOnDropHandle<()>,
}

impl ReplicaSender {
    pub fn new(clients: Arc<RegionClients>, reader: ObjectReader) -> Self {
        let limit = Arc::new(Throttle::new(UNLIMITED));
        Self { clients, reader, limit, shipments: BTreeMap::new(), crossed: BTreeMap::new() }
    }

    /// Sets the bandwidth limit that all shipments share.
    pub fn limited(self, limit: Arc<Throttle>) -> Self {
        Self { limit, ..self }
    }

    pub async fn step(&mut self, context: &WorkerContext) {
        self.shipments
            .retain(|(shard, _), running| (context.leads)(*shard) && !running.task.is_finished());
        self.crossed.retain(|(shard, _), _| (context.leads)(*shard));
        let mut gauges = BTreeMap::new();
        for shard in context.proposer.shards().filter(|shard| (context.leads)(*shard)) {
            if let Err(error) = self.look(context, shard, &mut gauges).await {
                tracing::warn!(%shard, %error, "replication could not be processed; will retry");
            }
        }
        context.metrics.replication_links(gauges);
    }

    async fn look(
        &mut self,
        context: &WorkerContext,
        shard: GroupId,
        gauges: &mut BTreeMap<(String, String), LinkGauges>,
    ) -> Result<(), Error> {
        let catalog = context.proposer.catalog();
        let mut links = queries::links(catalog, Consistency::Stale, shard, None).await?;
        for LinkProgress { link, .. } in links.links.iter().filter(|one| one.link.needs_purge()) {
            let purge = Operation::ChangeLink {
                bucket: link.bucket,
                link: link.id,
                change: LinkChange::Purge,
            };
            context.proposer.commit(shard, purge).await?;
        }

        // Progress reports also tell a region how long it has been absent, so a disabled link needs them too.
        let noted = links.links.iter().filter(|progress| !progress.link.is_removed);
        let noted: BTreeSet<String> = noted.map(|progress| progress.link.remote.clone()).collect();
        links.links.retain(|progress| progress.link.is_reported());
        gaps::forget_repaired_losses(&context.proposer, shard, &links).await?;
        self.measure(context, shard, &links, gauges).await?;
        if noted.is_empty() && self.shipments.is_empty() {
            return Ok(());
        }
        let mut remotes = region_clients::all(catalog, Consistency::Stale).await?;
        remotes.retain(|remote| !remote.is_paused);
        self.shipments.retain(|(of, _), running| *of != shard || remotes.contains(&running.remote));
        for remote in remotes {
            let name = (shard, remote.name.clone());
            let has_links = noted.contains(&remote.name);
            if has_links == self.shipments.get(&name).is_some_and(|running| running.has_links) {
                continue;
            }
            let region = self.clients.of(&remote)?;
            let shipment =
                Shipment::new(context.clone(), self.reader.clone(), shard, &remote.name, region)
                    .limited(Arc::clone(&self.limit));
            let task = if has_links {
                tokio::spawn(shipment.run())
            } else {
                tokio::spawn(shipment.send_final_report())
            };
            self.shipments.insert(
                name,
                RunningShipment { remote, has_links, task: AbortOnDropHandle::new(task) },
            );
        }
        Ok(())
    }

    async fn measure(
        &mut self,
        context: &WorkerContext,
        shard: GroupId,
        links: &Links,
        gauges: &mut BTreeMap<(String, String), LinkGauges>,
    ) -> Result<(), Error> {
        let (catalog, stale) = (context.proposer.catalog(), Consistency::Stale);
        let now = context.proposer.clock().now();
        for progress in &links.links {
            let link = &progress.link;
            let Some(bucket) = queries::bucket_by_id(catalog, stale, link.bucket).await? else {
                continue;
            };
            let sum = gauges.entry((bucket.name.to_string(), link.remote.clone())).or_default();
            sum.lag_ms = sum.lag_ms.max(progress.lag_ms(now));
            sum.waiting += link.new.count + link.existing.count;
            sum.failed += link.failed.count;
            sum.held += link.held.count;
            sum.skipped += link.skipped;
            sum.is_blocked |= links.problem(link).is_some();
            let is_foreign = links.contact(&link.remote).is_some_and(|contact| contact.is_foreign);
            sum.may_have_lost_writes |= is_foreign && link.lost_at > TimeMs(0);
            let row = queries::shard_bucket(catalog, stale, shard, link.bucket).await?;
            let crossed = row.and_then(|row| row.shared).map_or(0, |shared| shared.crossed);
            let before = self.crossed.insert((shard, link.bucket), crossed).unwrap_or(crossed);
            context.metrics.replicas_crossed(bucket.name.as_str(), crossed.saturating_sub(before));
        }
        Ok(())
    }
}
