//! Starts a node's Raft groups from its data directory: recovers the journal and tables, or founds (creates) a
//! one-node cluster in a new directory. The next start completes a founding that was interrupted.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures::future::try_join_all;
use rand::RngExt;
use tokio::task::JoinHandle;
use tokio_util::sync::{CancellationToken, DropGuard};
use vaultaire_proto::command::InitCluster;
use vaultaire_proto::id::SHARDS_MAX;
use vaultaire_proto::row::ClusterRow;
use vaultaire_proto::state::{self, clock};
use vaultaire_proto::{
    Clock, ClusterId, Command, GroupId, NodeId, Operation, Rejection, RequestId, Response,
};

use super::directory::Directory;
use super::positions::PositionClient;
use super::replica::{NodeServices, Replica};
use super::sync_batcher::SyncBatcher;
use super::{codec, objections, takeover};
use crate::data_dir::files::{self, Readers};
use crate::data_dir::recovery_hints;
use crate::error::Error;
use crate::journal::handle::Journal;
use crate::journal::{Identity, Report};
use crate::machine::Machine;
use crate::peer::calls::Peers;
use crate::raft::objections::superseded;
use crate::runtime::clock::NodeClock;
use crate::runtime::executor::blocking;
use crate::runtime::random::NodeRng;
use crate::runtime::throttle::Throttle;
use crate::tables::Store;
use crate::tables::table::Table;

/// How long the first command of a group stays valid.
const FOUNDING_NOT_AFTER_MS: u64 = 10 * 60 * 1000;

/// The file that names the cluster of journal and tables. It is written before either of them.
pub const CLUSTER_FILE: &str = "cluster";

#[derive(Debug)]
pub struct GroupsConfig {
    /// The directory for `journal` and `tables`.
    pub data_dir: PathBuf,
    /// The node that owns the directory: the same at every start.
    pub node: NodeId,
    /// Stamps new entries, and learns the stamps of applied ones.
    pub clock: Arc<NodeClock>,
    /// As returned by [`cluster_id`].
    pub cluster: ClusterId,
    pub origin: Origin,
    pub peers: Arc<dyn Peers>,
    /// Where calls from peers find the groups.
    pub directory: Arc<Directory>,
    /// Provides the disk, the table engine and the threads.
    pub machine: Arc<dyn Machine>,
    /// The rate limit for snapshots that this node sends.
    pub snapshot_bytes_per_second: u64,
    /// In a disaster recovery, the cluster generation that this node begins as the only member.
    pub succession: Option<u32>,
}

/// How an empty log is interpreted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Origin {
    /// Found a cluster of one node. An interrupted founding continues under its first cluster id.
    Found(InitCluster),
    /// The node has joined a cluster, which has not contacted it yet. `fresh`: its first start.
    Joined { cluster: ClusterId, fresh: bool },
    /// The log was lost: this node has run here before.
    Lost,
}

/// Journal, tables and tasks of a node whose groups are being started.
pub struct Startup {
    pub services: NodeServices,
    pub store: Arc<Store>,
    pub tasks: Vec<JoinHandle<()>>,
    pub founded: bool,
    /// Where the log of each group ended, before this start added anything.
    pub log_ends: BTreeMap<GroupId, u64>,
    /// The last term of each group that this node had heard of then.
    pub terms: BTreeMap<GroupId, u64>,
    /// The tables of the shards, from when they are open to when their groups start.
    shards: Vec<Arc<Table>>,
    /// The other nodes with a log, when this one ran last.
    others: Vec<NodeId>,
    /// Stops the tasks if the start fails, or if the groups are dropped without a shutdown.
    pub guard: DropGuard,
    config: GroupsConfig,
}

impl Startup {
    pub async fn open(config: GroupsConfig) -> Result<(Self, Report), Error> {
        let directory = config.data_dir.clone();
        let identity = Identity { cluster: config.cluster.0, node: config.node.0 };
        let (machine, place) = (Arc::clone(&config.machine), config.machine.place());
        let opener = Arc::clone(&machine);
        let opened = blocking(&place, move || open(&*opener, &directory, identity));
        let (journal, report, store) = opened.await?;
        let journal = Arc::new(journal);
        let stop = CancellationToken::new();
        let guard = stop.clone().drop_guard();
        let services = NodeServices {
            node: config.node,
            clock: Arc::clone(&config.clock),
            peers: Arc::clone(&config.peers),
            positions: Arc::new(PositionClient::new(Arc::clone(&config.peers))),
            machine,
            sync_batcher: Arc::new(SyncBatcher::new(Arc::downgrade(&journal))),
            journal,
            throttle: Arc::new(Throttle::new(config.snapshot_bytes_per_second)),
            stop,
        };
        let (store, tasks) = (Arc::new(store), Vec::new());
        let (others, log_ends, terms) = (Vec::new(), BTreeMap::new(), BTreeMap::new());
        let startup = Self {
            services,
            store,
            tasks,
            founded: false,
            log_ends,
            terms,
            shards: Vec::new(),
            others,
            guard,
            config,
        };
        Ok((startup, report))
    }

    /// Starts the control group, and initialises it in a new cluster.
    pub async fn start_control_group(&mut self) -> Result<Arc<Replica>, Error> {
        let table = self.table(GroupId::CONTROL).await?;
        self.config.peers.follow(Arc::clone(&table));
        if self.config.succession.is_none() {
            self.others = objections::others(&table, self.services.node);
        }
        self.prepare(std::slice::from_ref(&table)).await?;
        self.begin_time(&table).await?;
        let control = self.start_group(table).await?;
        self.bootstrap_or_wait(&control).await?;
        self.unless_superseded(control.recover()).await?;
        if state::cluster(&control.table.view()).is_none() {
            let foundation = self.founding_command()?;
            self.initialise(&control, foundation).await?;
            self.founded = true;
        }
        self.begin_generation(&control).await?;
        Ok(control)
    }

    /// Gives the clock the time of the last change in any group, before any group can stamp an entry.
    async fn begin_time(&mut self, control: &Table) -> Result<(), Error> {
        let view = control.view();
        let shards = state::cluster(&view).map_or(0, |cluster| cluster.shards);
        let mut last = clock::get(&view).0;
        for shard in (1..=shards).map(GroupId) {
            let table = self.table(shard).await?;
            last = last.max(clock::get(&table.view()).0);
            self.shards.push(table);
        }
        self.config.clock.starts_after(last);
        Ok(())
    }

    /// Waits for a group to catch up, or fails as soon as the cluster turns out to have been recovered without
    /// this node.
    async fn unless_superseded(
        &self,
        caught_up: impl Future<Output = Result<(), Error>>,
    ) -> Result<(), Error> {
        tokio::select! {
            biased;
            caught_up = caught_up => caught_up,
            why = self.config.peers.superseded() => Err(superseded(why)),
        }
    }

    /// Makes this node the first member of a group without members, if it is to found the cluster.
    async fn bootstrap_or_wait(&self, group: &Replica) -> Result<(), Error> {
        if group.has_members().await? {
            return Ok(());
        }
        match &self.config.origin {
            Origin::Found(_) => group.bootstrap().await,
            // The leader of the group will contact this node.
            Origin::Joined { .. } => Ok(()),
            Origin::Lost => Err(not_founded(&self.config.data_dir.join("journal"))),
        }
    }

    /// The cluster row of the control group, if it is of the expected cluster.
    pub fn cluster_row(&self, control: &Replica) -> Result<ClusterRow, Error> {
        let Some(cluster) = state::cluster(&control.table.view()) else {
            return Err(Error::Engine {
                what: "the control group",
                why:
                    "it was initialized, but has no cluster record; this is a bug, please report it"
                        .to_owned(),
            });
        };
        if cluster.cluster == self.config.cluster {
            return Ok(cluster);
        }
        Err(Error::OtherCluster {
            path: self.config.data_dir.join("tables"),
            found: cluster.cluster.to_string(),
            expected: self.config.cluster.to_string(),
            expected_by: "the file beside them",
        })
    }

    /// Starts every shard, and initialises those that an interrupted founding has left out.
    pub async fn start_shards(&mut self, cluster: &ClusterRow) -> Result<Vec<Arc<Replica>>, Error> {
        let (mut tables, mut shards) = (std::mem::take(&mut self.shards), Vec::new());
        for shard in (1..=cluster.shards).skip(tables.len()) {
            tables.push(self.table(GroupId(shard)).await?);
        }
        self.prepare(&tables).await?;
        for table in tables {
            shards.push(self.start_group(table).await?);
        }
        let startup = &*self;
        let recovered = shards.iter().map(|shard| startup.recover_shard(shard, cluster));
        try_join_all(recovered).await?;
        Ok(shards)
    }

    async fn recover_shard(&self, shard: &Replica, cluster: &ClusterRow) -> Result<(), Error> {
        self.bootstrap_or_wait(shard).await?;
        self.unless_superseded(shard.recover()).await?;
        if state::cluster(&shard.table.view()).is_some() {
            return self.begin_generation(shard).await;
        }
        let ClusterRow { cluster, generation, shards, region, token_key, recovered_node: _ } =
            cluster.clone();
        self.initialise(shard, InitCluster { cluster, generation, shards, region, token_key }).await
    }

    async fn table(&self, group: GroupId) -> Result<Arc<Table>, Error> {
        let store = Arc::clone(&self.store);
        blocking(&self.config.machine.place(), move || store.table(group)).await
    }

    /// Ensures that these groups may start: no other node objects, or, in a disaster recovery, this node becomes
    /// their only member.
    async fn prepare(&mut self, tables: &[Arc<Table>]) -> Result<(), Error> {
        let journal = &self.services.journal;
        self.log_ends.extend(tables.iter().map(|table| {
            let logged = journal.state(table.group().0).last.map_or(0, |last| last.index);
            (table.group(), logged.max(table.applied().map_or(0, |applied| applied.index)))
        }));
        self.terms.extend(tables.iter().filter_map(|table| {
            let vote = journal.state(table.group().0).vote?;
            Some((table.group(), codec::decode_vote(&vote).ok()?.leader_id.term))
        }));
        let (peers, journal) = (&*self.config.peers, &self.services.journal);
        if self.config.succession.is_none() {
            return objections::ensure_none(peers, journal, &self.others, tables).await;
        }
        for table in tables {
            takeover::claim(journal, table, self.services.node).await?;
        }
        Ok(())
    }

    async fn begin_generation(&self, group: &Replica) -> Result<(), Error> {
        let Some(generation) = self.config.succession else { return Ok(()) };
        let begin = Operation::BeginGeneration { generation, recovered_node: self.services.node };
        self.commit(group, begin).await?;
        tracing::warn!(group = %group.id, generation, "quorum recovery: this node continues as the only member");
        Ok(())
    }

    async fn start_group(&mut self, table: Arc<Table>) -> Result<Arc<Replica>, Error> {
        let (group, tasks) = Replica::start(table.group(), table, &self.services).await?;
        tasks.into_iter().for_each(|task| self.spawn(task));
        let group = Arc::new(group);
        self.config.directory.insert(Arc::clone(&group));
        Ok(group)
    }

    /// Runs a task until the groups are stopped.
    pub fn spawn(&mut self, task: impl Future<Output = ()> + Send + 'static) {
        self.tasks.push(tokio::spawn(task));
    }

    fn founding_command(&self) -> Result<InitCluster, Error> {
        let Origin::Found(foundation) = self.config.origin.clone() else {
            return Err(not_founded(&self.config.data_dir.join("journal")));
        };
        if foundation.shards == 0 || foundation.shards > SHARDS_MAX {
            return Err(Error::Setting {
                key: "shards".to_owned(),
                why: format!("{} is not a number from 1 to {SHARDS_MAX}", foundation.shards),
            });
        }
        Ok(InitCluster { cluster: self.config.cluster, ..foundation })
    }

    /// Commits the first command of a new group.
    async fn initialise(&self, group: &Replica, init: InitCluster) -> Result<(), Error> {
        self.commit(group, Operation::InitCluster(init)).await
    }

    async fn commit(&self, group: &Replica, operation: Operation) -> Result<(), Error> {
        let command = Command {
            group: group.id,
            request: RequestId(NodeRng.random()),
            not_after: self.config.clock.now().plus_ms(FOUNDING_NOT_AFTER_MS),
            operation,
        };
        match group.proposer.propose(command).await? {
            Response::Rejected(Rejection::AlreadyInitialised) => Ok(()),
            Response::Rejected(rejection) => Err(Error::Rejected {
                subject: format!("the start of group {}", group.id),
                rejection,
            }),
            _ => Ok(()),
        }
    }
}

fn open(
    machine: &dyn Machine,
    directory: &Path,
    identity: Identity,
) -> Result<(Journal, Report, Store), Error> {
    let options = machine.journal(identity);
    let (journal, report) = Journal::open(machine.disk(), &directory.join("journal"), options)
        .map_err(|error| Error::Engine { what: "the journal", why: error.to_string() })?;
    let tables = directory.join("tables");
    let store = Store::over(machine.tables(&tables)?, &tables, machine.place())?;
    Ok((journal, report, store))
}

/// The id of the cluster that journal and tables belong to. A new id is saved before anything is
/// written for it, so that an interrupted founding continues under the same id.
pub fn cluster_id(data_dir: &Path, origin: &Origin) -> Result<ClusterId, Error> {
    let directory = data_dir.join("tables");
    let path = directory.join(CLUSTER_FILE);
    if let Some(bytes) = files::read(&path)? {
        let text = String::from_utf8_lossy(&bytes);
        return ClusterId::parse(text.trim_end()).map_err(|invalid| Error::Damaged {
            path,
            problem: invalid.to_string(),
            advice: "write the id that the identity file of this data directory has into it",
        });
    }
    let cluster = match origin {
        Origin::Found(foundation) => foundation.cluster,
        Origin::Joined { cluster, fresh: true } => *cluster,
        Origin::Joined { fresh: false, .. } => return Err(wiped(&path)),
        Origin::Lost => return Err(not_founded(&path)),
    };
    files::create_private_dir(&directory)
        .map_err(|source| Error::file("create", &directory, source))?;
    files::write(&path, format!("{cluster}\n").as_bytes(), Readers::Owner)?;
    Ok(cluster)
}

/// The lost log held this node's votes: under its old id it could vote twice in one term.
fn wiped(path: &Path) -> Error {
    Error::Engine {
        what: "this node's log and tables are missing",
        why: format!("{} is missing; {}", path.display(), recovery_hints::REJOIN),
    }
}

fn not_founded(path: &Path) -> Error {
    Error::Engine {
        what: "no cluster has been initialized in this data directory",
        why: format!(
            "{} is missing; if a node ran here before, its files were lost: restore them; else start it with `vaultaire dev` once",
            path.display()
        ),
    }
}
