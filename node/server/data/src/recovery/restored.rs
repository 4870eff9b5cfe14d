//! `vaultaire cluster restore`: a new node goes on with the rows of a backup.

use std::path::{Path, PathBuf};

use tempfile::NamedTempFile;
use vaultaire_cluster::data_dir::identity::DataDir;
use vaultaire_cluster::data_dir::secrets::{Sealer, Secret};
use vaultaire_cluster::data_dir::succession::Succession;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::peer::authority::Authority;
use vaultaire_cluster::raft::startup::{Origin, cluster_id};
use vaultaire_cluster::runtime::executor::Executor;
use vaultaire_cluster::tables::Store;
use vaultaire_cluster::tables::meta::Meta;
use vaultaire_cluster::tables::stream::Rows;
use vaultaire_proto::row::{NodePhase, NodeRole, NodeRow};
use vaultaire_proto::{NodeId, TimeMs};
use vaultaire_runtime::config::settings::{NamedBackend, Settings};

use crate::backup::file::BackupFile;
use crate::recovery::former_cluster::FormerCluster;
use crate::recovery::replay::replay;
use crate::recovery::survey::{self, BackendSurvey};

/// Stands for stdin in place of a file.
pub const STDIN: &str = "-";

/// What was restored, and what the backends have of it.
#[derive(Debug)]
pub struct Restored {
    pub node: NodeId,
    pub generation: u32,
    pub taken_at: TimeMs,
    /// When the rows changed last. Later changes are lost.
    pub changed: TimeMs,
    /// How many entries of the log the cluster had stored since the backup.
    pub replayed: u64,
    pub backends: Vec<BackendSurvey>,
}

/// What an operator says.
#[derive(Clone, Debug)]
pub struct RestoreRequest {
    pub backup: PathBuf,
    pub passphrase: Secret,
    /// Which node of the backup this one is, if its configuration has another name.
    pub name: Option<String>,
    /// The shared stores that the former cluster loses.
    pub taken_over: Vec<String>,
}

/// Makes an unused data directory that of a node with the rows of a backup. After a failed attempt, it
/// is unused again.
pub async fn restore(settings: &Settings, request: &RestoreRequest) -> Result<Restored, Error> {
    let data_dir = DataDir::lock(&settings.data_dir)?;
    data_dir.ensure_unused()?;
    let received = match request.backup.as_path() {
        path if path == Path::new(STDIN) => Some(receive(data_dir.path()).await?),
        _ => None,
    };
    let backup = received.as_ref().map_or(request.backup.as_path(), NamedTempFile::path);
    let restored = go_on(&data_dir, settings, request, backup).await;
    if restored.is_err()
        && matches!(data_dir.identity(), Ok(None))
        && let Err(error) = data_dir.discard_founding()
    {
        tracing::warn!(%error, "the partial restore could not be removed; the next attempt removes it");
    }
    restored
}

/// A backup is read twice, so one that comes as a stream is written beside the rows first.
async fn receive(data_dir: &Path) -> Result<NamedTempFile, Error> {
    let folder = data_dir.to_owned();
    let received = Executor::Threads.run_aside(move || {
        let mut file = NamedTempFile::new_in(folder)?;
        std::io::copy(&mut std::io::stdin().lock(), &mut file)?;
        Ok::<_, std::io::Error>(file)
    });
    let fail = |source| Error::file("write a backup into", data_dir, source);
    received.await.map_err(|error| Error::engine("receiving the backup", error))?.map_err(fail)
}

async fn go_on(
    data_dir: &DataDir,
    settings: &Settings,
    request: &RestoreRequest,
    backup: &Path,
) -> Result<Restored, Error> {
    let file = BackupFile::open(backup)?;
    let (cluster, header) = (file.cluster()?, file.header.clone());
    let keys = header.keys.open(&request.passphrase)?;
    check(file).await?;
    data_dir.begin_founding()?;
    if !data_dir.is_founding() {
        return Err(Error::Unmet(format!(
            "{} has the journal and tables of a node without their identity.json: restore that \
             file, or choose an empty directory",
            data_dir.path().display()
        )));
    }
    cluster_id(data_dir.path(), &Origin::Joined { cluster, fresh: true })?;
    let store = install(backup.to_owned(), data_dir.path().join("tables")).await?;
    let authority = keys.authority()?;
    let succession = plan(&store, authority.as_ref(), settings, request).await;
    close(store).await?;
    let Plan { node, generation, changed, replayed, backends } = succession?;
    if let Some(authority) = &authority {
        authority.save(data_dir.path())?;
    }
    Sealer::save(&settings.secrets_path(), &Secret::new(keys.secrets_key))?;
    data_dir.plan_succession(Succession::of_backup(generation))?;
    // Written last, as it says that everything else is there. A cluster that had no peers makes its
    // authority when it gets some.
    data_dir.finish_restore(cluster, node, authority.is_some() && settings.peer.is_some())?;
    let taken_at = TimeMs(header.taken_at_ms);
    Ok(Restored { node, generation, taken_at, changed, replayed, backends })
}

/// How a cluster goes on from restored rows.
struct Plan {
    node: NodeId,
    generation: u32,
    changed: TimeMs,
    replayed: u64,
    backends: Vec<BackendSurvey>,
}

/// Decides which node goes on, and in which generation, if it may. Then brings the rows up to date, and
/// says what the backends have.
async fn plan(
    store: &Store,
    authority: Option<&Authority>,
    settings: &Settings,
    request: &RestoreRequest,
) -> Result<Plan, Error> {
    let read = || {
        FormerCluster::read(store)?.ok_or_else(|| {
            Error::Found(
                "the backup has no metadata of the control group; use another backup".to_owned(),
            )
        })
    };
    let former = read()?;
    ensure_meant(&former, settings, &request.taken_over)?;
    let node = chosen(&former.nodes, settings, request.name.as_deref())?;
    let members: Vec<&NodeRow> = former.others(NodeId(0));
    let silent = former.ensure_silent(authority, node, &members, settings).await;
    silent.map_err(|error| {
        Error::Unmet(format!(
            "{error}. To test a backup while its cluster runs, restore it on a machine that cannot reach these nodes"
        ))
    })?;
    let generation = former.next_generation(settings, node).await?;
    let replayed = replay(store, &former, settings, node).await?;
    let former = read()?;

    // The replayed changes may have added a store.
    ensure_meant(&former, settings, &request.taken_over)?;
    let (changed, backends) = (former.changed, survey::of(store, &former, settings, node).await?);
    Ok(Plan { node, generation, changed, replayed, backends })
}

/// A cluster that still runs where this machine does not reach it would end with its stores.
fn ensure_meant(
    former: &FormerCluster,
    settings: &Settings,
    taken_over: &[String],
) -> Result<(), Error> {
    let is_shared = |named: &&NamedBackend| {
        let is_known = former.backends.iter().any(|row| row.name == named.name);
        !named.kind().is_of_node() && is_known
    };
    let mut shared: Vec<&str> =
        settings.backends.iter().filter(is_shared).map(|named| named.name.as_str()).collect();
    shared.sort_unstable();
    if shared.iter().all(|name| taken_over.iter().any(|said| said == name)) {
        return Ok(());
    }
    let names = shared.join(",");
    Err(Error::Unmet(format!(
        "nothing was changed. The restored cluster would take over {names}, which stops the \
         original cluster if it still runs. To test a backup, leave these backends out of the \
         configuration; if the original cluster is lost, use --take-over {names}"
    )))
}

/// Reads the whole file once, so that a damaged one changes nothing.
async fn check(mut file: BackupFile) -> Result<(), Error> {
    let checked = Executor::Threads.run_aside(move || file.verify());
    checked.await.map_err(|error| Error::engine("reading the backup", error))?
}

async fn install(backup: PathBuf, tables: PathBuf) -> Result<Store, Error> {
    let installed = Executor::Threads.run_aside(move || {
        let store = Store::open(&tables)?;
        let mut file = BackupFile::open(&backup)?;
        for group in file.header.groups() {
            let (meta, rows) = Rows::open(file.next_group())?;
            let meta = Meta { installed: meta.applied, ..meta };
            store.table(group)?.install(&meta, rows)?;
        }
        Ok::<_, Error>(store)
    });
    installed.await.map_err(|error| Error::engine("restoring the metadata", error))?
}

async fn close(store: Store) -> Result<(), Error> {
    let closed = Executor::Threads.run_aside(move || store.close()).await;
    closed.map_err(|error| Error::engine("closing the tables", error))
}

/// The node of the backup that this one is: its disks belong to it. Another machine may be any.
fn chosen(nodes: &[NodeRow], settings: &Settings, said: Option<&str>) -> Result<NodeId, Error> {
    let name = said.unwrap_or(&settings.node_name);
    let can_go_on =
        |row: &&NodeRow| row.phase != NodePhase::Removed && row.role != NodeRole::Gateway;
    let found = nodes.iter().filter(can_go_on).find(|row| row.name == name);
    let first = nodes.iter().find(|row| can_go_on(row) && said.is_none());
    found.or(first).map(|row| row.id).ok_or_else(|| {
        let known: Vec<&str> =
            nodes.iter().filter(can_go_on).map(|row| row.name.as_str()).collect();
        Error::Usage(format!("the backup has no node {name}; it has {}", known.join(", ")))
    })
}
