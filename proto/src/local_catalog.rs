//! A catalog without Raft, for tests of the code above it: the real state machine over tables in
//! memory, with one lock around all groups.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use async_trait::async_trait;

use crate::catalog::{Answer, Catalog, CatalogError, Consistency, ListPage, Query, QueryScope};
use crate::command::{Command, Entry, InitCluster, Operation};
use crate::id::{ClusterId, GroupId, RequestId};
use crate::level::COMMAND_LEVEL;
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::ClusterRow;
use crate::state;
use crate::state::invariants::{self, Violation};
use crate::state::listing::merge::{self, ListMerge, Listing};
use crate::state::query;
use crate::tables::{MemTables, Reader};
use crate::time::{Clock, TimeMs};

#[derive(Debug)]
pub struct LocalCatalog {
    cluster: ClusterRow,
    clock: Arc<dyn Clock>,
    groups: Mutex<Groups>,
}

#[derive(Clone, Debug)]
struct Groups {
    /// Indexed by the number of the group.
    tables: Vec<MemTables>,
    index: u64,
}

impl LocalCatalog {
    pub fn new(shards: u16, clock: Arc<dyn Clock>) -> Self {
        Self::of_cluster(ClusterId([0x1c; 16]), shards, clock)
    }

    pub fn of_cluster(cluster: ClusterId, shards: u16, clock: Arc<dyn Clock>) -> Self {
        let init = InitCluster {
            cluster,
            generation: 1,
            shards,
            region: "us-east-1".to_owned(),
            token_key: vec![7; 32],
        };
        let mut groups = Groups { tables: Vec::new(), index: 0 };
        for group in 0..=shards {
            groups.tables.push(MemTables::default());
            let command = Command {
                group: GroupId(group),
                request: RequestId([0; 16]),
                not_after: TimeMs(u64::MAX),
                operation: Operation::InitCluster(init.clone()),
            };
            groups.apply(clock.now(), command);
        }
        let cluster = state::cluster(&groups.tables[0]).expect("every group was initialised");
        Self { cluster, clock, groups: Mutex::new(groups) }
    }

    /// What a copy of all files of the cluster would hold.
    pub fn copy(&self) -> Self {
        let groups = Mutex::new(self.groups().clone());
        Self { cluster: self.cluster.clone(), clock: Arc::clone(&self.clock), groups }
    }

    pub fn violations(&self) -> Vec<Violation> {
        self.groups().tables.iter().flat_map(|tables| invariants::check(tables)).collect()
    }

    fn groups(&self) -> MutexGuard<'_, Groups> {
        match self.groups.lock() {
            Ok(groups) => groups,
            // A panic in `apply` is a bug that its own test reports, and need not fail others.
            Err(poisoned) => poisoned.into_inner(),
        }
    }
}

impl Groups {
    fn apply(&mut self, now: TimeMs, command: Command) -> Response {
        self.index = self.index.saturating_add(1);
        let index = self.index;
        let group = command.group;
        let Some(tables) = self.tables.get_mut(usize::from(group.0)) else {
            return Response::Rejected(Rejection::Malformed);
        };
        let entry = Entry { stamped_at: now, commands: vec![command] };
        let mut responses = state::apply_entry(tables, group, index, &entry);
        responses.pop().unwrap_or(Response::Rejected(Rejection::Malformed))
    }
}

#[async_trait]
impl Catalog for LocalCatalog {
    fn cluster(&self) -> &ClusterRow {
        &self.cluster
    }

    fn supports(&self, level: u32) -> bool {
        level <= COMMAND_LEVEL
    }

    async fn query(&self, query: Query, _consistency: Consistency) -> Result<Answer, CatalogError> {
        let groups = self.groups();
        let shards: Vec<&dyn Reader> =
            groups.tables.iter().skip(1).map(|tables| tables as &dyn Reader).collect();
        Ok(match query.scope(self.cluster.shards) {
            QueryScope::Group(group, query) => match groups.tables.get(usize::from(group.0)) {
                Some(tables) => query::answer(tables, &query),
                None => return Err(CatalogError::NoLeader { group }),
            },
            QueryScope::Objects(list) => Answer::List(merged(list, &shards)),
            QueryScope::Versions(list) => Answer::ListVersions(merged(list, &shards)),
            QueryScope::Uploads(list) => Answer::ListUploads(merged(list, &shards)),
        })
    }

    async fn commit_within(&self, command: Command, _: Duration) -> Result<Response, CatalogError> {
        let now = self.clock.now();
        Ok(self.groups().apply(now, command))
    }
}

fn merged<L: Listing>(list: L, shards: &[&dyn Reader]) -> ListPage<L::Row> {
    merge::in_turn(ListMerge::new(list, shards.len()), shards)
}
