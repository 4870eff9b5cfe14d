//! Recognizes configured disks and cloud buckets that already hold blobs of this cluster. After a recovery or restore,
//! machines rejoin with their disks, and the restored catalog may lack recently added backends. The identity file at
//! each location says which backend it is.

use std::path::Path;

use tokio::time::timeout;
use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::peer_services::command_level::CommandLevelCheck;
use vaultaire_cluster::runtime::executor::{Executor, blocking};
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::{BackendRow, BackendState, NodePhase};
use vaultaire_proto::{ClusterId, Consistency, GroupId, NodeId, Operation, Response};
use vaultaire_runtime::config::settings::NamedBackend;
use vaultaire_runtime::grpc::labels::full_backend;
use vaultaire_storage::backends::cloud::Cloud;
use vaultaire_storage::backends::disk::identity;
use vaultaire_storage::backends::disk::opening::OPENS_WITHIN;
use vaultaire_storage::config::BackendConfig;
use vaultaire_storage::error::Error as StorageError;
use vaultaire_storage::identity::Identity;

/// The identity at a configured location, if it names this cluster. Nothing is written there.
pub async fn stored_identity(
    named: &NamedBackend,
    cluster: ClusterId,
) -> Result<Option<Identity>, Error> {
    let cluster = cluster.to_string();
    Ok(any_identity(named).await?.filter(|found| found.cluster() == cluster))
}

/// The removed or lost backend that a configured location still holds, if any.
pub async fn find_former<'rows>(
    named: &NamedBackend,
    cluster: ClusterId,
    node: NodeId,
    rows: &'rows [BackendRow],
) -> Option<&'rows BackendRow> {
    let owner = named.kind().is_of_node().then_some(node);
    let mut same_name = rows.iter().filter(|row| row.name == named.name && row.node == owner);

    // A former disk mounted in place of its replacement is an error. A cloud backend, however, may have been replaced
    // by another node.
    let has_successor =
        owner.is_some() && same_name.clone().any(|row| !row.state.is_gone() && row.settled);
    if has_successor || !same_name.clone().any(|row| row.state.is_gone()) {
        return None;
    }

    let found = stored_identity(named, cluster).await.ok()??;
    same_name.find(|row| row.id == found.backend() && row.state.is_gone())
}

/// The identity at a configured location, of whichever cluster.
pub async fn any_identity(named: &NamedBackend) -> Result<Option<Identity>, Error> {
    let BackendConfig::Disk(disk) = &named.config else {
        let found = timeout(OPENS_WITHIN, Cloud::stored_identity(&named.name, &named.config)).await;
        let reason = "its endpoint does not respond".to_owned();
        return Ok(found.map_err(|_| StorageError::Config { name: named.name.clone(), reason })??);
    };

    read_disk(&disk.path, |path| {
        identity::found_at(path).map_err(|source| Error::file("read the identity of", path, source))
    })
    .await
}

/// Runs blocking reads of a disk that may hang.
pub async fn read_disk<T: Send + 'static>(
    path: &Path,
    read: impl FnOnce(&Path) -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    let owned = path.to_owned();
    let outcome = timeout(OPENS_WITHIN, blocking(&Executor::Threads, move || read(&owned))).await;
    outcome.unwrap_or_else(|elapsed| Err(Error::file("read", path, elapsed.into())))
}

/// Registers the backend at a configured location for this node, if the catalog lacks that backend or its former node
/// was removed.
pub async fn take(
    proposer: &Proposer,
    support: &CommandLevelCheck,
    node: NodeId,
    named: &NamedBackend,
    taken_over: &[String],
) -> Result<Option<BackendRow>, Error> {
    let Some(found) = stored_identity(named, proposer.catalog().cluster().cluster).await? else {
        return Ok(None);
    };
    let backend = found.backend();

    // Read after the identity, which another node may have written for a new store a moment ago.
    let rows = queries::backends(proposer.catalog(), Consistency::Linearizable).await?;
    let fences_former =
        !named.kind().is_of_node() && found.generation() < proposer.catalog().cluster().generation;
    let operation = match rows.iter().find(|row| row.id == backend) {
        None if fences_former && !taken_over.contains(&named.name) => {
            return Err(Error::Unmet(format!(
                "backend {0} belongs to the cluster from before the recovery; a takeover stops \
                 that cluster if it still runs. If it is lost, start once with `vaultaire server \
                 --take-over {0}`; otherwise remove the section",
                named.name
            )));
        }
        None => Operation::RecoverBackend {
            backend,
            name: named.name.clone(),
            kind: named.kind().as_str().to_owned(),
            node: named.kind().is_of_node().then_some(node),
        },
        Some(row) if has_moved(proposer, named, row).await? => {
            Operation::MoveBackend { backend, node }
        }
        Some(_) => return Ok(None),
    };

    support.ensure(&operation).await?;
    let subject = format!("backend {}", named.name);
    match proposer.commit_accepted(&subject, GroupId::CONTROL, operation).await? {
        Response::Backend(row) => {
            tracing::info!(backend = row.name, "this node takes over a backend with its blobs");
            Ok(Some(row))
        }
        _ => Err(Error::UnexpectedAnswer { question: "take over a backend" }),
    }
}

/// Whether this is the disk of a removed node.
async fn has_moved(
    proposer: &Proposer,
    named: &NamedBackend,
    row: &BackendRow,
) -> Result<bool, Error> {
    if row.state.is_gone() {
        return Ok(false);
    }

    let nodes = queries::nodes(proposer.catalog(), Consistency::Linearizable).await?;
    let was_removed =
        |of: NodeId| nodes.iter().any(|node| node.id == of && node.phase == NodePhase::Removed);
    let Some(former) = row.node.filter(|former| was_removed(*former)) else { return Ok(false) };

    if row.name != named.name && row.disk.is_some() {
        let why = format!(
            "is the directory of the disk {} that node {former} had: list it in `paths` of [backends.{}]",
            row.name,
            row.tier()
        );
        return Err(Error::setting(format!("backends.{}.path", named.name), why));
    }
    if row.name != named.name {
        let why = format!(
            "is the directory of the backend {} that node {former} had: name it [backends.{}]",
            row.name, row.name
        );
        return Err(Error::setting(format!("backends.{}.path", named.name), why));
    }
    Ok(true)
}

/// Explains an identity mismatch in which the location holds a lost disk, or the replacement of the backend that the
/// catalog has under this name.
pub async fn explain_mismatch(
    named: &NamedBackend,
    cluster: ClusterId,
    rows: &[BackendRow],
) -> Result<(), Error> {
    let Some(found) = stored_identity(named, cluster).await? else { return Ok(()) };
    if let Some(row) = rows.iter().find(|row| row.id == found.backend()) {
        if row.state != BackendState::Lost || !named.kind().is_of_node() {
            return Ok(());
        }

        let lost = full_backend(row);
        return Err(Error::Unmet(format!(
            "[backends.{0}] holds the disk {lost}, which was declared lost. Do not erase it: mount \
             it at another path, put an empty directory at this one, and start the node. Then run \
             `vaultaire backend recover {lost} --from DIRECTORY`. To use the disk as a new \
             backend after that, start once with `--take-over {0}`",
            named.name
        )));
    }

    Err(Error::Unmet(format!(
        "[backends.{0}] holds blobs of this cluster, but not the backend {0} that the restored \
         metadata knows. Keep its data. If it has replaced that backend: remove the section and \
         its name in `write_to` (add an empty disk of another name if no backend is left), start \
         the node, and run `vaultaire backend remove {0} --lost`, with the --accept-loss that it \
         asks for. Then restart with the section, and run `vaultaire cluster reconcile`, which \
         relinks the objects that the removal counted as lost",
        named.name
    )))
}
