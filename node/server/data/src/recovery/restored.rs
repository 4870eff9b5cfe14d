//! `vaultaire cluster restore`: one node continues as the cluster, from the newest metadata that it can find in backups
//! or in its data directory.
//!
//! The new tables are built and checked beside the data directory's files, so a refusal changes nothing.

mod completeness;
mod secret;

use std::path::{Path, PathBuf};

use futures::future::LocalBoxFuture;
use tempfile::NamedTempFile;
use vaultaire_cluster::data_dir::identity::DataDir;
use vaultaire_cluster::data_dir::recovery_hints::COMPARE_WITH_RECOVERY;
use vaultaire_cluster::data_dir::replaced;
use vaultaire_cluster::data_dir::secrets::{Secret, SecretCipher};
use vaultaire_cluster::data_dir::succession::Succession;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::journal::{self, handle::Journal};
use vaultaire_cluster::runtime::executor::Executor;
use vaultaire_cluster::tables::inspection;
use vaultaire_proto::row::{AccessKey, NodePhase, NodeRole, NodeRow};
use vaultaire_proto::state::{cluster_status, key_ring, remote};
use vaultaire_proto::{ClusterId, NodeId, TimeMs};
use vaultaire_runtime::config::settings::{NamedBackend, Settings};

use crate::backup::file::BackupFile;
use crate::backup::history;
use crate::backup::keys::ClusterKeys;
use crate::recovery::former_cluster::FormerCluster;
use crate::recovery::rebuild::{Base, NewTables};
use crate::recovery::replay::{self, ReplayOutcome, Scope};
use crate::recovery::sources::{self, Sources};
use crate::recovery::survey::{self, BackendSurvey};

/// The entries of a used data directory that a restore replaces.
const REPLACED: [&str; 7] =
    ["journal", "tables", "snapshots", "peer", "initialised", "joining", "identity.json"];

/// Stands for stdin in place of a file.
pub const STDIN: &str = "-";

/// The result of a restore, and of its survey of the backends.
#[derive(Debug)]
pub struct Restored {
    pub node: NodeId,
    pub generation: u32,
    pub taken_at: TimeMs,
    /// When the restored metadata last changed. Later changes are lost.
    pub changed: TimeMs,
    pub replay: ReplayOutcome,
    /// The reasons for which the operator has accepted an incomplete restore.
    pub doubts: Vec<String>,
    pub has_new_keys: bool,
    /// The removed access keys that were inactive, or had limits of their own.
    pub restricted_keys: Vec<AccessKey>,
    pub has_lost_site_key: bool,
    pub has_remotes: bool,
    pub other_nodes: usize,
    pub backends: Vec<BackendSurvey>,
}

/// The operator's arguments to the restore.
#[derive(Clone, Debug)]
pub struct RestoreRequest {
    /// `None`: the best metadata on the backends and in the data directory.
    pub backup: Option<PathBuf>,
    /// The recovery secret, or the passphrase of the backup.
    pub secret: Option<Secret>,
    pub accepts_lost_secret: bool,
    pub accepts_incomplete: bool,
    pub skips_incrementals: bool,
    /// Which node of the backup this one is, if its configuration has another name.
    pub name: Option<String>,
    /// The shared stores that the restored cluster may take over from the former one.
    pub taken_over: Vec<String>,
}

/// Restores the node into its data directory. Boxed, so that it is compiled in this crate.
pub fn restore<'run>(
    settings: &'run Settings,
    request: &'run RestoreRequest,
) -> LocalBoxFuture<'run, Result<Restored, Error>> {
    Box::pin(async move {
        let data_dir = DataDir::lock(&settings.data_dir)?;
        if request.backup.is_some() {
            ensure_unused(&data_dir)?;
        }

        let is_piped = request.backup.as_deref() == Some(Path::new(STDIN));
        let received = if is_piped { Some(receive(data_dir.path()).await?) } else { None };
        let file = received.as_ref().map(NamedTempFile::path).or(request.backup.as_deref());

        let found = Metadata::find(&data_dir, settings, request, file).await?;
        found.restore(&data_dir, settings, request).await
    })
}

/// Requires an unused data directory, because a chosen backup file may be older than the metadata it would replace.
fn ensure_unused(data_dir: &DataDir) -> Result<(), Error> {
    data_dir.ensure_unused()?;

    let path = data_dir.path();
    if !data_dir.is_founding() && (path.join("journal").exists() || path.join("tables").exists()) {
        return Err(Error::Unmet(format!(
            "{} has the journal and tables of a node without their identity.json: run the command \
             without a backup file, or choose an empty directory",
            path.display()
        )));
    }
    Ok(())
}

/// Saves a streamed backup to a temporary file in the data directory, because it must be opened twice.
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

/// The newest state of the cluster that could be found.
struct Metadata {
    new: NewTables,
    /// `None`: they are lost.
    keys: Option<ClusterKeys>,
    sources: Sources,
    outcome: ReplayOutcome,
    scope: Scope,
}

impl Metadata {
    async fn find(
        data_dir: &DataDir,
        settings: &Settings,
        request: &RestoreRequest,
        file: Option<&Path>,
    ) -> Result<Self, Error> {
        let chosen = file.map(BackupFile::open).transpose()?;
        let cluster = match &chosen {
            Some(chosen) => chosen.cluster()?,
            None => sources::cluster_of(settings).await?,
        };
        let sources = Sources::find(&settings.backends, cluster).await;

        let (bases, scope) = match file {
            Some(path) if request.skips_incrementals => (vec![Base::File(path)], Scope::Nothing),
            Some(path) => (vec![Base::File(path)], Scope::Chosen),
            None => (ranked_bases(data_dir, cluster, &sources)?, Scope::All),
        };
        let headers = match &chosen {
            Some(chosen) => vec![&chosen.header],
            None => {
                sources.backups().into_iter().filter_map(|backup| backup.header.as_ref()).collect()
            }
        };

        let keys = match secret::find_keys(&headers, request.secret.as_ref(), settings) {
            Err(_) if request.accepts_lost_secret => None,
            found => Some(found?),
        };
        let cipher = keys.as_ref().map(ClusterKeys::cipher).transpose()?;

        let new = first_usable(&settings.data_dir, bases, cipher.as_ref()).await?;
        if let Some(cipher) = &cipher {
            cipher.ensure_opens(&key_ring::all(&new.tables[0].view()))?;
        }
        let outcome = new.replay(&sources, cipher.as_ref(), scope).await?;
        Ok(Self { new, keys, sources, outcome, scope })
    }

    async fn restore(
        mut self,
        data_dir: &DataDir,
        settings: &Settings,
        request: &RestoreRequest,
    ) -> Result<Restored, Error> {
        let node = self.node(settings, request)?;
        if self.new.header.is_none() {
            self.replay_own_journal(data_dir.path(), node).await?;
        }

        let former = self.former()?;
        ensure_takeover_confirmed(&former, settings, &request.taken_over)?;
        self.ensure_stopped(&former, node, settings).await?;

        let doubts = completeness::doubts(
            &self.new.tables[0].view(),
            &self.sources,
            &self.outcome,
            self.scope,
        );
        if !doubts.is_empty() && !request.accepts_incomplete {
            return Err(completeness::refusal(&self.outcome, &doubts));
        }

        // An earlier recovery that was never reconciled may have lost changes.
        let was_reconciled =
            cluster_status::get(&self.new.tables[0].view()).unreconciled_since.is_none();

        // The backends are opened again below.
        self.sources = Sources::default();
        let has_new_keys = self.keys.is_none();
        let restored = Restored {
            node,
            generation: former.next_generation(settings, node).await?,
            taken_at: self
                .new
                .header
                .as_ref()
                .map_or(former.changed, |header| TimeMs(header.taken_at_ms)),
            changed: former.changed,
            replay: ReplayOutcome {
                from_log_mirror: self.outcome.from_log_mirror
                    && doubts.is_empty()
                    && was_reconciled,
                ..self.outcome.clone()
            },
            doubts,
            has_new_keys,
            restricted_keys: if has_new_keys {
                secret::restricted_keys(&self.new.tables[0])
            } else {
                Vec::new()
            },
            has_lost_site_key: has_new_keys && secret::has_site_key(&self.new.tables[0]),
            has_remotes: !remote::all(&self.new.tables[0].view()).is_empty(),
            other_nodes: former.others(node).len(),
            backends: survey::of(&self.new.tables, &former, settings, node).await?,
        };

        self.commit(data_dir, settings, former.cluster.cluster, &restored).await?;
        Ok(restored)
    }

    fn former(&self) -> Result<FormerCluster, Error> {
        let empty = || {
            Error::Problem(
                "the backup has no metadata of the control group; use another backup".to_owned(),
            )
        };
        FormerCluster::of_tables(&self.new.tables)?.ok_or_else(empty)
    }

    /// Finds this node's ID. A reinstalled machine may have another name, but its disks still identify the node.
    fn node(&self, settings: &Settings, request: &RestoreRequest) -> Result<NodeId, Error> {
        let former = self.former()?;
        let is_here = |id| self.sources.examined.iter().any(|source| source.backend.id() == id);
        let owner = former.backends.iter().filter(|row| is_here(row.id)).find_map(|row| row.node);

        let is_member = |id: &NodeId| former.others(NodeId(0)).iter().any(|row| row.id == *id);
        match owner.filter(is_member) {
            Some(owner) if request.name.is_none() => Ok(owner),
            Some(_) | None => chosen(&former.nodes, settings, request.name.as_deref()),
        }
    }

    /// After a power failure, the node's journal has entries that its tables lack.
    async fn replay_own_journal(&mut self, data_dir: &Path, node: NodeId) -> Result<(), Error> {
        let owner = journal::Identity { cluster: self.former()?.cluster.cluster.0, node: node.0 };
        let Ok(journal) = Journal::inspect(&data_dir.join("journal"), owner) else { return Ok(()) };

        let tables = &self.new.tables;
        let ends = Vec::from_iter(
            tables
                .iter()
                .map(|table| journal.state(table.group().0).last.unwrap_or_default().index),
        );
        while let Some(groups) = history::read_log(&journal, &history::of_tables(tables)?, &ends)?
            && groups.iter().any(|group| !group.entries.is_empty())
        {
            for (table, group) in tables.iter().zip(groups) {
                self.outcome.entries += replay::apply(table, group.entries).await?;
            }
        }
        Ok(())
    }

    async fn ensure_stopped(
        &self,
        former: &FormerCluster,
        node: NodeId,
        settings: &Settings,
    ) -> Result<(), Error> {
        let authority = self.keys.as_ref().map(ClusterKeys::authority).transpose()?.flatten();
        let members = former.others(NodeId(0));

        former.ensure_silent(authority.as_ref(), node, &members, settings).await.map_err(|error| {
            Error::Unmet(format!(
                "{error}. {COMPARE_WITH_RECOVERY}. To test a backup while its cluster runs, restore it on a machine \
                 that cannot reach these nodes"
            ))
        })
    }

    async fn commit(
        self,
        data_dir: &DataDir,
        settings: &Settings,
        cluster: ClusterId,
        restored: &Restored,
    ) -> Result<(), Error> {
        let is_repeatable = self.new.header.is_some();
        let keys = match self.keys {
            Some(keys) => keys,
            None => secret::replace_keys(&self.new.tables[0]).await?,
        };
        let authority = keys.authority()?;
        secret::save(&keys, &settings.secrets_path())?;

        self.new.commit(cluster, || {
            replaced::set_aside(data_dir.path(), &REPLACED)?;
            data_dir.begin_founding()
        })?;
        if let Some(authority) = &authority {
            authority.save(data_dir.path())?;
        }
        if is_repeatable {
            data_dir.note_restored()?;
        }
        data_dir.plan_succession(Succession::of_backup(restored.generation))?;

        // Written last, because it marks the restore as complete. A cluster that had no peers creates its CA when it
        // gets some.
        data_dir.finish_restore(
            cluster,
            restored.node,
            authority.is_some() && settings.peer.is_some(),
        )
    }
}

/// The full backups and the node's own tables, the newest first.
fn ranked_bases<'found>(
    data_dir: &DataDir,
    cluster: ClusterId,
    sources: &'found Sources,
) -> Result<Vec<Base<'found>>, Error> {
    let backups = sources.backups();
    let mut bases = Vec::from_iter(backups.iter().copied().map(Base::Stored));

    let groups = inspection::inspect(&data_dir.path().join("tables"))?.unwrap_or_default();
    let rows: Option<Vec<_>> = groups
        .iter()
        .map(|group| group.cluster.as_ref().filter(|row| row.cluster == cluster))
        .collect();
    if let Some(row) = rows.as_ref().and_then(|rows| rows.first()) {
        let changed = groups.iter().map(|group| group.clock).max().unwrap_or_default();
        let headers = backups.iter().filter_map(|backup| backup.header.as_ref());

        // A repeated restore starts again from the backups, which may be more complete by now.
        let generation = if data_dir.is_only_restored() { 0 } else { row.generation };
        let newer = headers
            .filter(|header| (header.generation, header.taken_at_ms) > (generation, changed.0));
        bases.insert(newer.count(), Base::OwnTables);
    }

    if bases.is_empty() {
        let failures: String = sources.failures.iter().map(|why| format!("\n  {why}")).collect();
        return Err(Error::Unmet(format!(
            "the configured backends have no backup of cluster {cluster}: add its other backends, or name a \
             file from `vaultaire backup create`{failures}"
        )));
    }
    Ok(bases)
}

async fn first_usable(
    data_dir: &Path,
    bases: Vec<Base<'_>>,
    cipher: Option<&SecretCipher>,
) -> Result<NewTables, Error> {
    let mut first_error = None;
    for base in bases {
        match NewTables::create(data_dir, base, cipher).await {
            Ok(new) => return Ok(new),
            Err(error) => first_error = first_error.or(Some(error)),
        }
    }
    Err(first_error.unwrap_or_else(|| Error::Problem("no backup was found".to_owned())))
}

/// Requires `--take-over` for all shared stores. The original cluster may still be running out of this machine's reach,
/// and would stop once its stores are taken over.
fn ensure_takeover_confirmed(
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

/// Chooses the node in the backup whose ID and disks this one takes: the one with its name, or else the first, unless
/// the operator has named a node.
fn chosen(nodes: &[NodeRow], settings: &Settings, said: Option<&str>) -> Result<NodeId, Error> {
    let name = said.unwrap_or(&settings.node_name);
    let can_continue =
        |row: &&NodeRow| row.phase != NodePhase::Removed && row.role != NodeRole::Gateway;
    let found = nodes.iter().filter(can_continue).find(|row| row.name == name);
    let first = nodes.iter().find(|row| can_continue(row) && said.is_none());
    found.or(first).map(|row| row.id).ok_or_else(|| {
        let known: Vec<&str> =
            nodes.iter().filter(can_continue).map(|row| row.name.as_str()).collect();
        Error::Usage(format!("the backup has no node {name}; it has {}", known.join(", ")))
    })
}
