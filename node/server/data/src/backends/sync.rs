//! Keeps this node's registry of open backends and its write targets consistent with the catalog, including the
//! backends of other nodes. New objects go to the tiers that this node's configuration prefers. Backends are probed,
//! and unreachable ones are skipped until they respond again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use tokio::time::timeout;
use vaultaire_cluster::blobs::client::{PeerBackend, name_with_node};
use vaultaire_cluster::blobs::relay::RelayedBackend;
use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::peer::pool::PeerPool;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::{BackendRow, BackendState, NodePhase, NodeRow, Tier};
use vaultaire_proto::{BackendId, Catalog, Consistency, NodeId};
use vaultaire_router::place::{Accepts, Candidate, Disk, NodeLocation};
use vaultaire_router::targets::BackendSelector;
use vaultaire_storage::backend::{Backend, BackendKind};
use vaultaire_storage::error::Error as StorageError;
use vaultaire_storage::registry::Registry;

use crate::backends::missing::MissingBackends;
use crate::backends::outages::Outages;
use crate::backends::trials::{Trials, WriteTrial};
use crate::backends::write_to::WriteTo;

pub const PAUSE: Duration = Duration::from_secs(2);

/// A backend that takes longer than this to identify itself is skipped.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// The state of the worker: the registry and write targets that it updates, and its inputs.
#[derive(Debug)]
pub struct BackendSync {
    pub pool: Arc<PeerPool>,
    pub registry: Arc<Registry>,
    pub targets: Arc<BackendSelector>,
    /// Backends of this node that could not be opened.
    pub absent: Arc<MissingBackends>,
    pub write_to: WriteTo,
    pub trials: Trials,
    pub outages: Outages,
}

impl BackendSync {
    /// Applies the catalog's backend rows, then probes the backends.
    pub async fn step(&self, proposer: &Proposer) {
        let followed = self.follow(proposer.catalog()).await;
        self.probe().await;

        if let Err(error) = followed.and(self.mark_down(proposer).await) {
            tracing::warn!(%error, "the list of backends could not be refreshed; will retry");
        }
    }

    /// Lets repair replace the copies on disks that have been unreachable for too long.
    async fn mark_down(&self, proposer: &Proposer) -> Result<(), Error> {
        let rows = queries::backends(proposer.catalog(), Consistency::Stale).await?;
        let disks = rows.iter().filter(|row| row.node.is_some() && !row.state.is_gone());
        let is_unreachable =
            |id: &BackendId| self.registry.get(*id).is_err() || self.trials.is_silent(*id);
        let mut down =
            self.outages.update(&disks.map(|row| row.id).filter(is_unreachable).collect());

        if !down.is_empty() {
            let status = queries::cluster_status(proposer.catalog(), Consistency::Stale).await?;
            if status.maintenance_end(proposer.clock().now()).is_some() {
                down.clear();
            }
        }
        self.targets.set_down(down);
        Ok(())
    }

    /// Applies the backend rows and probes at once, because a request depends on backends that may have just recovered.
    pub async fn refresh(&self, catalog: &dyn Catalog) -> Result<(), Error> {
        self.follow(catalog).await?;
        self.probe().await;
        Ok(())
    }

    /// Like `refresh`, but first waits until this node's catalog is up to date.
    pub async fn catch_up(&self, proposer: &Proposer) -> Result<(), Error> {
        let catalog = proposer.catalog();
        // After this linearizable read, the local catalog has every change that preceded the request.
        queries::cluster_status(catalog, Consistency::Linearizable).await?;
        self.refresh(catalog).await
    }

    /// Updates the registry and the write targets from the catalog.
    pub async fn follow(&self, catalog: &dyn Catalog) -> Result<(), Error> {
        let nodes = queries::nodes(catalog, Consistency::Stale).await?;
        let rows = queries::backends(catalog, Consistency::Stale).await?;
        let (mut candidates, mut zones) = (Vec::new(), ZoneNumbers::default());
        let (_, tiers) = queries::tiers(catalog, Consistency::Stale).await?;
        let watermarks = queries::cluster_status(catalog, Consistency::Stale).await?.watermarks;
        let pools = Pools::new(&self.write_to, &rows, &tiers);
        // This node's zone is numbered first, so that its numbers also match the candidates of the previous step.
        self.targets.locate(zones.home(self.pool.node(), &nodes));
        for row in &rows {
            self.register(row);
            let Some(mut candidate) = self.candidate(row, &pools, &nodes, &mut zones) else {
                continue;
            };

            let watermark = watermarks.iter().find(|one| one.tier == row.tier());
            candidate.disk.overflow_percent = watermark.map(|one| one.relieved_percent());
            candidates.push(candidate);
        }
        let is_written = |candidate: &Candidate| candidate.takes == Accepts::NewObjects;
        let has_no_target = !candidates.iter().any(is_written);
        self.targets.replace(candidates);
        self.targets
            .set_failing(rows.iter().filter(|row| row.is_failing).map(|row| row.id).collect());
        self.targets.name_pools(pools.names);
        self.targets.refuse(has_no_target.then(|| self.write_to.advice(&rows)));
        Ok(())
    }

    /// Adds a backend of another node to the registry, or removes one that is lost or removed. A
    /// failure is only logged, so that it affects no other backend.
    fn register(&self, row: &BackendRow) {
        if row.state.is_gone() {
            // A node with a list of disks becomes healthy without this disk, and needs no restart.
            if row.disk.is_some() || self.absent.is_unlisted(row.id) {
                self.absent.forget(row.id);
            }
            if self.registry.remove(row.id).is_some() {
                tracing::warn!(backend = row.name, id = %row.id, state = ?row.state, "a backend is not used any more");
            }
            return;
        }
        // This node's own backends are opened at startup, or later by `MissingBackends`.
        if row.node == Some(self.pool.node()) || self.absent.why(row.id).is_some() {
            return;
        }
        let known = self.registry.get(row.id).ok();
        // A disk's name includes its node, which changes if the disk is moved to another node.
        let name = row.node.map(|node| name_with_node(&row.name, node));
        let has_moved =
            |known: &Arc<dyn Backend>| name.as_ref().is_some_and(|name| name != known.name());
        if known.as_ref().is_some_and(has_moved) {
            drop(self.registry.remove(row.id));
        } else if known.is_some() {
            return;
        }
        self.add(row);
    }

    fn add(&self, row: &BackendRow) {
        let Some(kind) = BackendKind::parse(&row.kind) else {
            tracing::warn!(backend = row.name, kind = row.kind, node = ?row.node, "a backend has a kind that this release does not support; upgrade this node");
            return;
        };
        let (id, pool) = (row.id, Arc::clone(&self.pool));
        let backend: Arc<dyn Backend> = match row.node {
            Some(node) => {
                let name = name_with_node(&row.name, node);
                Arc::new(PeerBackend { id, name, kind, node, pool })
            }
            None => Arc::new(RelayedBackend::new(id, &row.name, kind, pool)),
        };
        match self.registry.insert(backend) {
            Ok(()) => {
                tracing::info!(backend = row.name, node = ?row.node, "another node's backend can be reached from here");
            }
            Err(error) => {
                tracing::warn!(backend = row.name, node = ?row.node, %error, "another node's backend cannot \
                    be reached from here: this node has its own backend of that name");
            }
        }
    }

    /// Decides which writes a backend accepts: none unless all shards know it and its node is not leaving.
    fn candidate(
        &self,
        row: &BackendRow,
        pools: &Pools,
        nodes: &[NodeRow],
        zones: &mut ZoneNumbers,
    ) -> Option<Candidate> {
        if row.state.is_gone() {
            return None;
        }
        let pool = pools.names.iter().position(|name| name == row.tier())?;
        let leaves = |node: &NodeRow| match node.phase {
            NodePhase::Leaving | NodePhase::Removed => true,
            NodePhase::Member | NodePhase::Joining | NodePhase::Changing => false,
        };
        let gone = nodes.iter().any(|node| row.node == Some(node.id) && leaves(node));
        let takes = match row.state == BackendState::Active && row.settled && !gone {
            false => Accepts::Nothing,
            true if pool < pools.written => Accepts::NewObjects,
            true => Accepts::Copies,
        };
        Some(Candidate {
            backend: row.id,
            pool,
            home: row.node.map(|node| zones.home(node, nodes)),
            local: row.node.is_none_or(|node| node == self.pool.node()),
            takes,
            disk: Disk::of(row),
        })
    }

    /// Probes the health and free space of the disks of all nodes. Cloud backends charge for each request, so they are
    /// probed rarely, and after a failed or slow request. Later requests then need not discover the outage themselves.
    async fn probe(&self) {
        let is_of_other_node = |one: &Arc<dyn Backend>| one.is_relayed() && one.kind().is_of_node();
        let is_doubtful = |one: &Arc<dyn Backend>| self.targets.is_doubtful(one.id());

        // A cloud backend that is reached through another node is unavailable while that node is.
        let may_lack_node =
            self.registry.all().into_iter().any(|one| is_of_other_node(&one) && is_doubtful(&one));
        let is_asked = |one: &Arc<dyn Backend>| {
            let is_free = is_of_other_node(one) || one.kind() == BackendKind::Disk;
            let has_failed = is_doubtful(one)
                || self.trials.has_failed_write(one.id())
                || self.trials.is_silent(one.id());
            let is_due = !one.is_relayed() && self.trials.is_probe_due(one.id());
            is_free || has_failed || is_due || (one.is_relayed() && may_lack_node)
        };
        let probes = self.registry.all().into_iter().filter(is_asked).map(|backend| async move {
            let id = backend.id();
            let answer = timeout(PROBE_TIMEOUT, backend.space()).await;
            self.trials.note_answer(&*backend, matches!(answer, Ok(Ok(_))));
            match answer {
                Ok(Ok(space)) => {
                    // The blobs that went to the cloud just before may have gone to another bucket.
                    if self.trials.take_missing_identity(id) {
                        self.targets.damaged.request_scrub(id);
                    }

                    let trial = self.trials.try_write(&*backend, self.targets.is_doubtful(id));
                    match trial.await {
                        WriteTrial::None => {}
                        WriteTrial::Good => self.targets.set_unwritable(id, None),
                        WriteTrial::Failed { why, is_proof: true } => {
                            self.targets.set_unwritable(id, Some(why));
                        }
                        // The backend stays suspect until repeated failures confirm the fault.
                        WriteTrial::Failed { why, is_proof: false } => {
                            self.targets.measured(id, space);
                            return self.targets.suspect(id, &why);
                        }
                    }
                    self.targets.measured(id, space);
                    self.targets.answers(id);
                    if backend.is_relayed() {
                        self.targets.clear(id);
                    }
                }
                Ok(Err(error)) => {
                    let is_missing = matches!(error, StorageError::IdentityMissing { .. });
                    if is_missing && !backend.kind().is_of_node() {
                        self.trials.note_missing_identity(id);
                    }
                    self.targets.suspect(id, &error.to_string());
                }
                Err(_) => self.targets.suspect(
                    id,
                    "it does not answer: check its disk, its node and the network between them",
                ),
            }
        });
        join_all(probes).await;

        for id in self.registry.all().iter().map(|backend| backend.id()) {
            if self.trials.is_silent(id) || self.trials.has_failed_write(id) {
                self.targets.failed_uploads.forget(id);
            }
        }

        // An unavailable local disk is treated like the disk of an unreachable node.
        let is_down = |id: &BackendId| self.absent.why(*id).is_some() || self.trials.is_silent(*id);
        let mut away = self.trials.away();
        away.extend(self.targets.own_disks().into_iter().filter(is_down));
        self.targets.set_away(away);

        let clouds = self.registry.all().into_iter().filter(|one| !one.kind().is_of_node());
        let silent = clouds.map(|one| one.id()).filter(|id| self.trials.is_silent(*id));
        self.targets.set_silent_clouds(silent.collect());
    }
}

struct Pools {
    /// The names of all tiers: first those for new objects in order of preference, then the others.
    names: Vec<String>,
    /// How many of the leading names accept new objects.
    written: usize,
}

impl Pools {
    /// Archive tiers never accept new objects, because clients could not read them there.
    fn new(write_to: &WriteTo, rows: &[BackendRow], tiers: &[Tier]) -> Self {
        let archives: Vec<&str> = tiers
            .iter()
            .filter(|tier| tier.archive_class().is_some())
            .map(|tier| tier.name.as_str())
            .collect();
        let instant = rows.iter().filter(|row| !archives.contains(&row.tier())).cloned();
        let mut names = write_to.names(&instant.collect::<Vec<_>>());
        names.retain(|name| !archives.contains(&name.as_str()));
        let written = names.len();

        let mut others: BTreeSet<String> = rows.iter().map(|row| row.tier().to_owned()).collect();
        others.retain(|tier| !names.contains(tier));
        names.extend(others);
        Self { names, written }
    }
}

/// Numbers the names of zones and regions for the duration of one step.
#[derive(Debug, Default)]
struct ZoneNumbers(BTreeMap<String, u32>);

impl ZoneNumbers {
    fn home(&mut self, node: NodeId, nodes: &[NodeRow]) -> NodeLocation {
        let row = nodes.iter().find(|row| row.id == node);
        let (zone, region) = row.map_or(("", ""), |row| (&*row.zone, &*row.region));
        NodeLocation { node, zone: self.number(zone), region: self.number(region) }
    }

    fn number(&mut self, name: &str) -> u32 {
        let next = u32::try_from(self.0.len()).unwrap_or(u32::MAX);
        *self.0.entry(name.to_owned()).or_insert(next)
    }
}

#[cfg(test)]
mod tests {
    use vaultaire_cluster::catalog::commands::Proposer;
    use vaultaire_proto::command::members::MemberChange;
    use vaultaire_proto::id::form::BlobForm;
    use vaultaire_proto::local_catalog::LocalCatalog;
    use vaultaire_proto::object::{Blob, Location};
    use vaultaire_proto::row::{CopyPolicy, NodeRole};
    use vaultaire_proto::settle::settle_backend;
    use vaultaire_proto::time::ManualClock;
    use vaultaire_proto::{
        BackendId, BlobKey, ClusterId, EpochId, GroupId, Operation, Response, TimeMs,
    };
    use vaultaire_storage::backends::memory::Memory;

    use super::*;

    struct World {
        proposer: Proposer,
        watch: BackendSync,
    }

    impl World {
        fn new() -> Self {
            let clock = Arc::new(ManualClock::new(TimeMs(1)));
            let catalog = Arc::new(LocalCatalog::new(1, clock.clone()));
            let pool = Arc::new(PeerPool::new(ClusterId([1; 16]), NodeId(1), None));
            let (registry, targets) = (Arc::default(), Arc::default());
            let absent = Arc::new(MissingBackends::new(std::path::Path::new("none"), NodeId(1)));
            let watch = BackendSync {
                pool,
                registry,
                targets,
                absent,
                write_to: WriteTo::default(),
                trials: Trials::default(),
                outages: Outages::new(Duration::ZERO),
            };
            Self { proposer: Proposer::new(catalog, clock), watch }
        }

        /// Lets the next node in. The first needs no invitation.
        async fn admit(&self, node: u64, region: &str, zone: &str) {
            let (name, address) = (format!("node-{node}"), format!("node-{node}:1"));
            let (hash, role) = ([u8::try_from(node).unwrap(); 16], NodeRole::Voter);
            let invite = MemberChange::Invite { hash, expires_at: TimeMs(1_000) };
            let join =
                MemberChange::Join { hash, name: name.clone(), address: address.clone(), role };
            let settle = MemberChange::Settle { node: NodeId(node), phase: NodePhase::Joining };
            let joining = [invite, join, settle].into_iter().filter(|_| node > 1);
            let (node, region, zone) = (NodeId(node), region.to_owned(), zone.to_owned());
            let register =
                Operation::RegisterNode { node, incarnation: 1, name, address, zone, region };
            for operation in joining.map(Operation::ChangeMembers).chain([register]) {
                let answer = self.proposer.commit(GroupId::CONTROL, operation).await.unwrap();
                assert!(!matches!(answer, Response::Rejected(_)), "{answer:?}");
            }
        }

        /// Adds a backend of a node, or one that all nodes share if `node` is 0.
        async fn put(&self, name: &str, kind: &str, node: u64) -> BackendId {
            let (name, kind) = (name.to_owned(), kind.to_owned());
            let node = (node > 0).then_some(NodeId(node));
            self.settle(Operation::PutBackend { name, kind, state: BackendState::Active, node })
                .await
        }

        async fn set(&self, backend: BackendId, state: BackendState) {
            self.settle(Operation::SetBackendState { backend, state }).await;
        }

        /// Changes a backend, and tells all shards.
        async fn settle(&self, change: Operation) -> BackendId {
            let changed = self.proposer.commit(GroupId::CONTROL, change).await.unwrap();
            let Response::Backend(row) = changed else { panic!("{changed:?}") };
            settle_backend(self.proposer.catalog(), row).await.unwrap().id
        }

        async fn seen(&self) -> Vec<String> {
            self.watch.follow(self.proposer.catalog()).await.unwrap();
            let all = self.watch.registry.all();
            all.iter().map(|backend| backend.name().to_owned()).collect()
        }

        /// The backends that a new object would be written to.
        async fn chosen(&self) -> Option<Vec<String>> {
            self.watch.follow(self.proposer.catalog()).await.unwrap();
            let (targets, registry) = (&self.watch.targets, &self.watch.registry);
            let chosen = targets.choose(registry, CopyPolicy::default(), 0).ok()?;
            let mut names: Vec<String> =
                chosen.iter().map(|id| registry.get(*id).unwrap().name().to_owned()).collect();
            names.sort();
            Some(names)
        }
    }

    #[tokio::test]
    async fn the_registry_has_what_other_nodes_have() {
        let world = World::new();
        world.put("hot", "disk", 1).await;
        let second = world.put("hot", "disk", 2).await;
        let third = world.put("hot", "disk", 3).await;
        world.set(third, BackendState::Draining).await;
        assert_eq!(world.seen().await, ["hot@2", "hot@3"], "its own is opened elsewhere");
        assert_eq!(world.watch.registry.get(second).unwrap().kind(), BackendKind::Disk);
        let cloud = world.put("cloud", "s3", 0).await;
        assert_eq!(world.seen().await, ["hot@2", "hot@3", "cloud"], "over a node that has it");
        world.set(cloud, BackendState::Lost).await;
        world.set(second, BackendState::Lost).await;
        assert_eq!(world.seen().await, ["hot@3"]);
        world.set(third, BackendState::Removed).await;
        assert_eq!(world.seen().await, Vec::<String>::new());
    }

    #[tokio::test]
    async fn the_nearest_copy_that_is_well_is_read_first() {
        let world = World::new();
        let places = [("eu", "a"), ("us", "a"), ("eu", "b"), ("eu", "a")];
        let mut disks = Vec::new();
        for (node, (region, zone)) in (1..).zip(places) {
            world.admit(node, region, zone).await;
            disks.push(world.put("hot", "disk", node).await);
        }
        let [own, far, in_region, in_zone] = disks[..] else { panic!("{disks:?}") };
        let BackendSync { registry, targets, .. } = &world.watch;
        registry.insert(Arc::new(Memory::new(own, "hot"))).unwrap();
        world.watch.follow(world.proposer.catalog()).await.unwrap();
        let key = BlobKey {
            generation: 1,
            shard: GroupId(1),
            node: NodeId(1),
            epoch: EpochId(1),
            seq: 1,
            form: BlobForm::Single,
        };
        let copies = [far, in_region, in_zone, own].map(|backend| Location { backend, key });
        let blob = Blob { copies: copies.to_vec(), ..Blob::default() };
        let order = || -> Vec<BackendId> {
            targets.read_order(registry, &blob).iter().map(|copy| copy.backend).collect()
        };
        assert_eq!(order(), [own, in_zone, in_region, far]);
        targets.suspect(in_zone, "it has failed");
        assert_eq!(order(), [own, in_region, far, in_zone]);
    }

    #[tokio::test]
    async fn one_that_cannot_be_had_hides_no_other() {
        let world = World::new();
        world.put("odd", "tape", 2).await;
        world.put("hot", "disk", 2).await;
        world.put("cold", "disk", 2).await;
        world.watch.registry.insert(Arc::new(Memory::new(BackendId(99), "hot@2"))).unwrap();
        assert_eq!(world.seen().await, ["cold@2", "hot@2"]);
    }

    #[tokio::test]
    async fn where_no_name_is_said_the_first_one_stays_the_one() {
        let world = World::new();
        let first = [world.put("hot", "disk", 2).await, world.put("hot", "disk", 3).await];
        let hot = Some(vec!["hot@2".to_owned(), "hot@3".to_owned()]);
        assert_eq!(world.chosen().await, hot);
        for node in 2..=4 {
            world.put("cold", "disk", node).await;
        }
        assert_eq!(world.chosen().await, hot, "another name changes nothing");
        for id in first {
            world.set(id, BackendState::Draining).await;
        }
        let chosen = world.chosen().await.unwrap();
        assert!(chosen.len() == 2 && chosen.iter().all(|name| name.starts_with("cold@")));
    }

    #[tokio::test]
    async fn where_nothing_new_can_be_stored_it_is_said_what_to_do() {
        let mut world = World::new();
        world.put("hot", "disk", 2).await;
        assert_eq!(world.chosen().await.map(|names| names.len()), Some(1));
        assert_eq!(world.watch.targets.refusal(), None);
        world.watch.write_to.configured = vec!["warm".to_owned()];
        assert_eq!(world.chosen().await, None);
        let refusal = world.watch.targets.refusal().unwrap();
        assert!(refusal.contains("called warm") && refusal.contains("such as hot"), "{refusal}");
        world.put("warm", "disk", 2).await;
        assert_eq!(world.chosen().await, Some(vec!["warm@2".to_owned()]));
        assert_eq!(world.watch.targets.refusal(), None);
    }
}
