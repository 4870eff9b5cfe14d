//! Implements the trait `Catalog` (the replicated metadata) over this node's Raft groups. A query passes the
//! group's read barrier, which makes it linearizable, and reads a point-in-time view of the rows. A command
//! goes to the group's proposer. The proto crate's `state` defines what rows mean.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::future::try_join_all;
use futures::{StreamExt, TryStreamExt, stream};
use vaultaire_proto::catalog::{ListPage, QueryScope, WAIT_MAX};
use vaultaire_proto::planted::{self, PlantedFault};
use vaultaire_proto::row::ClusterRow;
use vaultaire_proto::site::change::SiteQuery;
use vaultaire_proto::state;
use vaultaire_proto::state::listing::merge::{ListMerge, Listing};
use vaultaire_proto::state::query::answer;
use vaultaire_proto::tables::Reader;
use vaultaire_proto::{
    Answer, Catalog, CatalogError, Command, Consistency, GroupId, Operation, Query, Rejection,
    Response,
};

use crate::catalog::attempts;
use crate::catalog::recent::RecentAnswers;
use crate::raft::allowed_commands::AllowedCommands;
use crate::raft::group::Groups;
use crate::raft::replica::Replica;
use crate::runtime::executor::Executor;
use crate::tables::view::View;

/// Shards that one list reads concurrently. The threads for this are shared with all disk work.
const SHARDS_AT_ONCE: usize = 8;

#[derive(Debug)]
pub struct RaftCatalog {
    cluster: ClusterRow,
    /// Indexed by group id: the control group, then the shards.
    groups: Vec<Arc<Replica>>,
    allowed_commands: Arc<AllowedCommands>,
    recent: RecentAnswers,
}

impl RaftCatalog {
    pub fn new(cluster: ClusterRow, groups: &Groups) -> Self {
        let allowed_commands = Arc::clone(groups.allowed_commands());
        Self {
            cluster,
            groups: groups.replicas().to_vec(),
            allowed_commands,
            recent: RecentAnswers::default(),
        }
    }

    /// This node's replicas, the control group's first.
    pub fn replicas(&self) -> &[Arc<Replica>] {
        &self.groups
    }

    fn group(&self, group: GroupId) -> Result<&Arc<Replica>, CatalogError> {
        self.groups.get(usize::from(group.0)).ok_or(CatalogError::NoLeader { group })
    }

    /// Returns a form of the command that every node's release can apply. The recorded command level may be read
    /// from stale rows, because it only rises.
    fn fit(&self, command: Command) -> Result<Command, CatalogError> {
        self.refresh_level(command.operation.profile().level);
        self.allowed_commands.fit(command)
    }

    /// Reads the cluster's recorded command level, unless `level` is already known to be allowed.
    fn refresh_level(&self, level: u32) {
        if !self.allowed_commands.allow_level(level)
            && let Some(control) = self.groups.first()
        {
            self.allowed_commands
                .learn(state::cluster_status::get(&control.table.view()).command_level);
        }
    }

    /// Returns a view of a group's rows that is as recent as `consistency` demands.
    async fn view(&self, group: &Replica, consistency: Consistency) -> Result<View, CatalogError> {
        catch_up(group, consistency).await?;
        Ok(group.table.view())
    }

    /// Reads from one view of a group, on a thread for blocking work.
    pub(super) async fn read<T: Send + 'static>(
        &self,
        group: GroupId,
        consistency: Consistency,
        read: impl FnOnce(&dyn Reader) -> T + Send + 'static,
    ) -> Result<T, CatalogError> {
        let group = self.group(group)?;
        let view = self.view(group, consistency).await?;
        run_blocking(group.table.place(), move || read(&view)).await
    }

    /// A fault that tests inject: checks the precondition when proposing, though only `apply` may decide it.
    async fn condition_holds(
        &self,
        group: &Replica,
        command: &Command,
    ) -> Result<Result<(), Rejection>, CatalogError> {
        let Operation::PutVersion(put) = command.operation.innermost() else { return Ok(Ok(())) };
        let view = self.view(group, Consistency::Linearizable).await?;
        let head = state::version::head(&view, put.target.bucket, &put.target.key);
        Ok(state::guard::holds(&put.condition, head.as_ref()))
    }

    /// Merges one page of a list from all shards. All rounds read the same views, and the shards of
    /// a round are read concurrently.
    async fn list_page<L: Listing<Row: Send> + Send + 'static>(
        &self,
        list: L,
        consistency: Consistency,
    ) -> Result<ListPage<L::Row>, CatalogError> {
        let shards = self.groups.iter().filter(|group| group.id.is_shard());
        let views = try_join_all(shards.map(|group| self.view(group, consistency))).await?;
        let mut merge = ListMerge::new(list, views.len());
        loop {
            let wanted = merge.wanted();
            if wanted.is_empty() {
                return Ok(merge.finish());
            }
            let pages =
                wanted.into_iter().filter_map(|(shard, list)| {
                    let view = views.get(shard)?.clone();
                    let place = self.groups.first()?.table.place();
                    Some(async move {
                        Ok((shard, run_blocking(place, move || list.page(&view)).await?))
                    })
                });
            let mut pages = stream::iter(pages).buffer_unordered(SHARDS_AT_ONCE);
            while let Some((shard, page)) = pages.try_next().await? {
                merge.give(shard, page);
            }
        }
    }
}

#[async_trait]
impl Catalog for RaftCatalog {
    fn cluster(&self) -> &ClusterRow {
        &self.cluster
    }

    fn supports(&self, level: u32) -> bool {
        self.refresh_level(level);
        self.allowed_commands.allow_level(level)
    }

    /// Futures that wait are boxed, so that the queries of a GET on a single node do not carry their size.
    async fn query(&self, query: Query, consistency: Consistency) -> Result<Answer, CatalogError> {
        Ok(match query.scope(self.cluster.shards) {
            QueryScope::Group(group, query) => {
                let group = self.group(group)?;
                catch_up(group, consistency).await?;
                match reads_few_rows(&query) {
                    true => self.recent.answer(&group.table, &query),
                    false => {
                        let view = group.table.view();
                        Box::pin(run_blocking(group.table.place(), move || answer(&view, &query)))
                            .await?
                    }
                }
            }
            QueryScope::Objects(list) => {
                Answer::List(Box::pin(self.list_page(list, consistency)).await?)
            }
            QueryScope::Versions(list) => {
                Answer::ListVersions(Box::pin(self.list_page(list, consistency)).await?)
            }
            QueryScope::Uploads(list) => {
                Answer::ListUploads(Box::pin(self.list_page(list, consistency)).await?)
            }
        })
    }

    async fn commit_within(
        &self,
        command: Command,
        wait: Duration,
    ) -> Result<Response, CatalogError> {
        let group = self.group(command.group)?;
        let command = self.fit(command)?;
        if planted::is(PlantedFault::ConditionAtProposer)
            && let Err(rejection) = self.condition_holds(group, &command).await?
        {
            return Ok(Response::Rejected(rejection));
        }
        attempts::retry_command(group.id, wait, || group.proposer.propose(command.clone())).await
    }
}

/// Waits until the rows of a group are as recent as `consistency` demands.
async fn catch_up(group: &Replica, consistency: Consistency) -> Result<(), CatalogError> {
    if consistency == Consistency::Linearizable && !group.barrier.is_sole_voter() {
        Box::pin(attempts::retry_query(group.id, WAIT_MAX, || group.barrier.pass())).await?;
    }
    Ok(())
}

/// Whether a query reads a few rows, which is cheaper than to hand it to another thread. Others may
/// read many rows from a cold disk, and do it on a thread for blocking work.
fn reads_few_rows(query: &Query) -> bool {
    match query {
        Query::Cluster
        | Query::ClusterStatus
        | Query::Bucket(_)
        | Query::BucketExtras(_)
        | Query::BucketById(_)
        | Query::AccessKey(_)
        | Query::StoredKey(_)
        | Query::Revision(_)
        | Query::User(_)
        | Query::UserRules(_)
        | Query::KeyRing
        | Query::Outboxes { .. }
        | Query::Remotes
        | Query::Sites(SiteQuery::Members | SiteQuery::Entry { .. })
        | Query::Roles { name: Some(_) }
        | Query::Shares { id: Some(_), .. }
        | Query::NamedKeys { name: Some(_) }
        | Query::Links { bucket: Some(_), .. }
        | Query::Version { .. }
        | Query::SelectedParts { .. }
        | Query::CompletedCall(_)
        | Query::TombstoneOf { .. }
        | Query::PlacesOf { .. }
        | Query::Upload { .. }
        | Query::Epoch { .. }
        | Query::ShardTiering { .. }
        | Query::Blobs { limit: ..=1, .. }
        | Query::SourceTotals { .. }
        | Query::ShardBucket { .. } => true,
        Query::Buckets { .. }
        | Query::UnsettledBuckets { .. }
        | Query::AccessKeys { .. }
        | Query::Users { .. }
        | Query::DeletedUser(_)
        | Query::ChangeRecords { .. }
        | Query::Sites(_)
        | Query::SsoBindings { .. }
        | Query::UserGroups
        | Query::Webhooks
        | Query::Inventories { .. }
        | Query::PendingEvents { .. }
        | Query::RecoveryPointNotes
        | Query::Switchovers
        | Query::StoredOperations
        | Query::DeletedBuckets
        | Query::ErasedElsewhere { .. }
        | Query::Links { .. }
        | Query::Unsent { .. }
        | Query::Tombstones { .. }
        | Query::Taken { .. }
        | Query::PendingWriteBacks { .. }
        | Query::StaleObjects { .. }
        | Query::OutOfBandWrites { .. }
        | Query::WritePermits { .. }
        | Query::Roles { name: None }
        | Query::Sessions { .. }
        | Query::Shares { id: None, .. }
        | Query::AuditRecords { .. }
        | Query::NamedKeys { name: None }
        | Query::Backends
        | Query::Nodes
        | Query::Tiers
        | Query::Tierings
        | Query::Parts { .. }
        | Query::List(_)
        | Query::ListVersions(_)
        | Query::ListUploads(_)
        | Query::Epochs { .. }
        | Query::Garbage { .. }
        | Query::GarbageAfter { .. }
        | Query::DamagedCopies { .. }
        | Query::ImportedFrom { .. }
        | Query::Blobs { .. }
        | Query::SweepView { .. }
        | Query::Versions { .. }
        | Query::ShardBackends { .. }
        | Query::Transitions { .. }
        | Query::Restores { .. }
        | Query::ExpiredRestores { .. }
        | Query::Successors { .. }
        | Query::SourcesOf { .. }
        | Query::BlobOf { .. } => false,
    }
}

async fn run_blocking<T: Send + 'static>(
    place: &Executor,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, CatalogError> {
    place.run(work).await.map_err(|_| CatalogError::Stopped)
}
