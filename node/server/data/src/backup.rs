//! Backups of the catalog: the rows of every group, and the keys that a restored cluster needs. The
//! bytes of objects stay on their backends, which keep for a while what nothing refers to any more.
//!
//! `file` is the format, `keys` seals the keys, and `create` makes a backup from running groups. `changes` are
//! what comes between two backups. The cluster stores both by itself (`keeper`), where they are `stored`, and
//! `recovery::restored` reads them.

pub mod changes;
pub mod create;
pub mod file;
pub mod keys;
pub mod stored;
pub mod keeper;

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::data_dir::secrets::Secret;
use vaultaire_cluster::error::Error;
use vaultaire_proto::Consistency;
use vaultaire_proto::catalog::queries;
use vaultaire_runtime::admin::{CreateBackupRequest, CreateBackupResponse};
use vaultaire_runtime::grpc::control::ControlPlane;
use vaultaire_runtime::grpc::handler::{Effect, reads};
use vaultaire_runtime::grpc::method::Answers;
use vaultaire_runtime::grpc::streams;
use vaultaire_runtime::passphrase::check_for_backup;
use vaultaire_runtime::{admin, handlers};
use vaultaire_storage::registry::Registry;

use crate::backup::create::BackupSource;

/// How many pieces wait for a slow caller.
const PIECES_MAX: usize = 8;

const RETENTION_WAIT_MAX: Duration = keeper::PAUSE.saturating_add(Duration::from_secs(5));
const RETENTION_POLL: Duration = Duration::from_millis(200);

/// What the calls about backups need.
#[derive(Debug)]
pub struct BackupContext {
    pub proposer: Proposer,
    pub control: ControlPlane,
    pub registry: Arc<Registry>,
    pub source: BackupSource,
    /// Whether this node's configuration retains deleted data for backups.
    pub has_backup_retention: bool,
    /// Ends long streams when the node stops.
    pub stop: CancellationToken,
}

handlers! {
    context: BackupContext;
    CreateBackupRequest => create_now, |_| Effect::on("the catalog");
    ListBackupsRequest => stored::list, reads;
}

async fn create_now(
    ctx: &BackupContext,
    request: CreateBackupRequest,
) -> Result<Answers<CreateBackupResponse>, Error> {
    ctx.control.ensure_groups()?;
    let passphrase = Secret::new(request.passphrase);
    check_for_backup(&passphrase)?;
    let kept_ms = retention_ms(ctx).await?;
    let source = ctx.source.clone();
    let pieces = streams::start(&ctx.stop, PIECES_MAX, |pieces| async move {
        source.write(passphrase, &pieces).await
    });
    Ok(pieces.map(move |chunk| CreateBackupResponse { chunk, kept_ms }))
}

/// How long the cluster retains deleted data. The leader applies a new `[backup] keep` in the next
/// step of its worker, so a backup waits for that step: until then, its data could be deleted.
async fn retention_ms(ctx: &BackupContext) -> Result<u64, Error> {
    let deadline = Instant::now() + RETENTION_WAIT_MAX;
    loop {
        let status = queries::cluster_status(ctx.proposer.catalog(), Consistency::Stale).await?;
        let is_pending = ctx.has_backup_retention && status.kept_for_backups_ms == 0;
        if !is_pending || Instant::now() >= deadline {
            return Ok(status.kept_for_backups_ms);
        }
        sleep(RETENTION_POLL).await;
    }
}
