//! Finds the metadata backups on the configured backends of a stopped node. The backends' identity files say which
//! cluster they belong to, so no metadata is needed.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::join_all;
use vaultaire_cluster::data_dir::identity;
use vaultaire_cluster::data_dir::recovery_hints::COMPARE_WITH_RECOVERY;
use vaultaire_cluster::error::Error;
use vaultaire_proto::ClusterId;
use vaultaire_runtime::config::settings::{NamedBackend, Settings};
use vaultaire_storage::backend::{Backend, BackendKind};
use vaultaire_storage::config::BackendConfig;
use vaultaire_storage::identity::{ANY_GENERATION, Claim, ExpectedIdentity};
use vaultaire_storage::registry;

use crate::backends::existing::{self, read_disk};
use crate::backup::changes::{self, StoredObject};
use crate::backup::file::Header;
use crate::backup::mirror::{MirrorFile, failure};
use crate::backup::stored;

/// How many of the newest full backups on each backend are considered.
const BACKUPS_MAX: usize = 3;

#[derive(Debug, Default)]
pub struct Sources {
    pub examined: Vec<Source>,
    /// The backends that could not be examined, each with the reason.
    pub failures: Vec<String>,
}

#[derive(Debug)]
pub struct Source {
    pub backend: Arc<dyn Backend>,
    pub backups: Vec<FullBackup>,
    /// The incremental backups of all catalog generations, the oldest first.
    pub increments: Vec<StoredObject>,
    pub mirrors: Vec<MirrorFile>,
    /// The IDs of mirrors that have failed on other disks.
    pub failed_mirrors: Vec<String>,
}

#[derive(Clone, Debug)]
pub struct FullBackup {
    pub backend: Arc<dyn Backend>,
    pub object: StoredObject,
    /// `None`: it is corrupt.
    pub header: Option<Header>,
}

impl Sources {
    pub async fn find(backends: &[NamedBackend], cluster: ClusterId) -> Self {
        let mut sources = Self::default();
        let can_have_backups = |named: &&NamedBackend| {
            named.kind() != BackendKind::Memory && named.config.archive_class().is_none()
        };

        for named in backends.iter().filter(can_have_backups) {
            match open(named, cluster).await {
                Ok(source) => sources.examined.push(source),
                Err(error) => sources.failures.push(format!("{}: {error}", place(named))),
            }
        }
        sources
    }

    /// All full backups, the newest first. At equal times, one on a disk comes first, since it costs less to read.
    pub fn backups(&self) -> Vec<&FullBackup> {
        let mut all = Vec::from_iter(self.examined.iter().flat_map(|source| &source.backups));
        all.sort_by_key(|backup| {
            let generation = backup.header.as_ref().map(|header| header.generation);
            Reverse((generation, backup.object.taken_at, backup.backend.kind().is_of_node()))
        });
        all
    }
}

impl Source {
    /// Lists the backups on an open backend, except the log mirror, which is not stored as a blob.
    pub async fn of(backend: Arc<dyn Backend>, cluster: ClusterId) -> Result<Self, Error> {
        let mut backups = Vec::new();
        for object in stored::stored(&backend, cluster).await?.into_iter().rev().take(BACKUPS_MAX) {
            let header = stored::header(&backend, &object).await?;
            backups.push(FullBackup { backend: Arc::clone(&backend), object, header });
        }

        let increments = changes::list(&backend, &changes::prefix(cluster)).await?;
        Ok(Self { backend, backups, increments, mirrors: Vec::new(), failed_mirrors: Vec::new() })
    }
}

async fn open(named: &NamedBackend, cluster: ClusterId) -> Result<Source, Error> {
    let Some(identity) = existing::stored_identity(named, cluster).await? else {
        return Err(Error::Problem("it holds no data of this cluster".to_owned()));
    };
    let claim = Claim {
        id: identity.backend(),
        name: place(named),
        cluster: cluster.to_string(),
        generation: ANY_GENERATION,
        recovered_node: None,
        expect: ExpectedIdentity::Ours,
    };

    let mut source = Source::of(registry::open(&named.config, claim).await?, cluster).await?;
    if let BackendConfig::Disk(disk) = &named.config {
        source.mirrors = read_disk(&disk.path, MirrorFile::list).await?;
        source.mirrors.retain(MirrorFile::was_attached);
        source.failed_mirrors = read_disk(&disk.path, failure::recorded).await?;
    }
    Ok(source)
}

/// The one cluster that the configured backends belong to.
pub async fn cluster_of(settings: &Settings) -> Result<ClusterId, Error> {
    let (owners, failures) = owners(settings).await;
    let described = owners.iter().map(|(cluster, place)| format!("{place} belongs to {cluster}"));
    let details: String = described.chain(failures).map(|line| format!("\n  {line}")).collect();

    match Vec::from_iter(owners.keys()).as_slice() {
        [cluster] => {
            ClusterId::parse(cluster).map_err(|invalid| Error::engine("identity.json", invalid))
        }
        [] => Err(Error::Unmet(format!(
            "no configured backend holds data of a cluster: mount the disks, and check the buckets and \
             their credentials{details}"
        ))),
        _ => Err(Error::Unmet(format!(
            "the configured backends belong to several clusters: keep only those of the cluster to \
             restore{details}"
        ))),
    }
}

/// Fails if a node without metadata would create a new cluster over the data of an existing one.
pub async fn ensure_unclaimed(settings: &Settings) -> Result<(), Error> {
    // Only the identity file is lost. The start checks the backends against the tables.
    if identity::has_tables(&settings.data_dir) {
        return Ok(());
    }

    // Startup reports an unreadable backend later, and a restore is still possible then.
    let Some((cluster, place)) = owners(settings).await.0.pop_first() else { return Ok(()) };
    let join = if settings.peer.is_some() {
        format!(
            " If other nodes of that cluster still serve, run `vaultaire cluster token --replace NAME` on \
             one of them instead, and join with that token here. {COMPARE_WITH_RECOVERY}."
        )
    } else {
        String::new()
    };
    Err(Error::Unmet(format!(
        "{} has no metadata, but backend {place} holds data of cluster {cluster}, so no new cluster was \
         created. To bring that cluster back, run `vaultaire cluster restore --config FILE --secret-file \
         FILE`.{join} For a new cluster, configure empty backends",
        settings.data_dir.display()
    )))
}

/// Fails if a backend belongs to another cluster than the data directory, which would stop the node's start.
pub async fn ensure_of_own_cluster(settings: &Settings) -> Result<(), Error> {
    let Ok(Some(own)) = identity::cluster(&settings.data_dir) else { return Ok(()) };

    let mut owners = owners(settings).await.0;
    owners.remove(&own.to_string());

    match owners.pop_first() {
        Some((cluster, place)) => Err(Error::Unmet(format!(
            "backend {place} holds data of cluster {cluster}, and this node belongs to {own}. Mount \
             the right disk, or empty that directory if its data is no longer needed"
        ))),
        None => Ok(()),
    }
}

/// Each cluster with one of its backends, and the backends that could not be read.
async fn owners(settings: &Settings) -> (BTreeMap<String, String>, Vec<String>) {
    let mut owners = BTreeMap::new();
    let mut failures = Vec::new();

    let identities = join_all(settings.backends.iter().map(existing::any_identity)).await;
    for (named, identity) in settings.backends.iter().zip(identities) {
        match identity {
            Ok(found) => {
                owners.extend(found.map(|found| (found.cluster().to_owned(), place(named))))
            }
            Err(error) => failures.push(format!("{}: {error}", place(named))),
        }
    }
    (owners, failures)
}

fn place(named: &NamedBackend) -> String {
    let BackendConfig::Disk(disk) = &named.config else { return named.name.clone() };
    format!("{} ({})", named.name, disk.path.display())
}
