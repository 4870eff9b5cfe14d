//! Backups of the catalog: the rows of every group, and the keys that a restored cluster needs. The
//! bytes of objects stay on their backends.
//!
//! `create` writes a full backup in the format of `file`, using `keys` and `encryption`. `changes` are incremental
//! backups. The log `mirror` is a synchronous copy of a sole voter's newest log entries. `history` proves that one
//! backup continues another. The `keeper` worker writes backups to backends, `stored` accesses them there, and
//! `recovery` restores from them.

pub mod file;
pub mod keys;
pub mod encryption;
pub mod create;
pub mod changes;
pub mod mirror;
pub mod history;
pub mod stored;
pub mod keeper;

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::data_dir::secrets::Secret;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::level::DEFAULT_BACKUPS_LEVEL;
use vaultaire_proto::{Consistency, Operation, TimeMs};
use vaultaire_runtime::admin::{self, CreateBackupRequest, CreateBackupResponse};
use vaultaire_runtime::grpc::control::ControlPlane;
use vaultaire_runtime::grpc::handler::{Effect, reads};
use vaultaire_runtime::grpc::method::Answers;
use vaultaire_runtime::grpc::streams;
use vaultaire_runtime::handlers;
use vaultaire_runtime::passphrase::check_for_backup;
use vaultaire_storage::registry::Registry;

use crate::backup::create::{BackupOptions, BackupSource};
use crate::backup::file::ChainLabel;
use crate::backup::keeper::BackupKeeper;

/// How many chunks of a backup are buffered for a slow caller.
const PIECES_MAX: usize = 8;

const RETENTION_WAIT_MAX: Duration = keeper::PAUSE.saturating_add(Duration::from_secs(10));
const RETENTION_POLL: Duration = Duration::from_millis(200);

/// The context of the admin calls for backups.
#[derive(Debug)]
pub struct BackupContext {
    pub proposer: Proposer,
    pub control: ControlPlane,
    pub registry: Arc<Registry>,
    pub source: BackupSource,
    pub keeper: Arc<BackupKeeper>,
    /// Whether this node's configuration retains deleted data for backups.
    pub has_backup_retention: bool,
    /// Ends long streams when the node stops.
    pub stop: CancellationToken,
}

handlers! {
    context: BackupContext;
    CreateBackupRequest => create_now, |_| Effect::on("the catalog");
    ListBackupsRequest => stored::list, reads;
    SetCloudBackupsRequest => set_cloud_backups, |request| Effect::on(if request.enabled { "on" } else { "off" });
    ReleaseRetainedDataRequest => release_retained, |_| Effect::on("the data that backups retain");
    NoteRecoverySecretRequest => note_recovery_secret, |_| Effect::on("the recovery secret");
}

async fn set_cloud_backups(
    ctx: &BackupContext,
    request: admin::SetCloudBackupsRequest,
) -> Result<admin::SetCloudBackupsResponse, Error> {
    ctx.control
        .propose("cloud backups", Operation::SetCloudBackups { enabled: request.enabled })
        .await?;
    Ok(admin::SetCloudBackupsResponse {})
}

/// Releases only the data that no scheduled destination's newest backup needs.
async fn release_retained(
    ctx: &BackupContext,
    _: admin::ReleaseRetainedDataRequest,
) -> Result<admin::ReleaseRetainedDataResponse, Error> {
    if !ctx.has_backup_retention {
        let why = "nothing was released, because this node has no backup schedule: run the command on a node \
                   that has one. To end the retention, set `[backup] keep = \"0s\"` on every node, and restart them";
        return Err(Error::Unmet(why.to_owned()));
    }

    ctx.keeper.flush().await;
    let Some(TimeMs(until_ms @ 1..)) = ctx.keeper.scheduled_until().await? else {
        let why = "nothing was released, because this node has not stored a scheduled backup in every \
                   destination: check `vaultaire backup list`, or run the command on another node";
        return Err(Error::Unmet(why.to_owned()));
    };

    let release = Operation::ReleaseRetained { until: TimeMs(until_ms) };
    ctx.control.propose("the data that backups retain", release).await?;
    Ok(admin::ReleaseRetainedDataResponse { until_ms })
}

async fn note_recovery_secret(
    ctx: &BackupContext,
    _: admin::NoteRecoverySecretRequest,
) -> Result<admin::NoteRecoverySecretResponse, Error> {
    ctx.control
        .propose("the recovery secret", Operation::NoteRecoverySecret { saved: true })
        .await?;
    Ok(admin::NoteRecoverySecretResponse {})
}

async fn create_now(
    ctx: &BackupContext,
    request: CreateBackupRequest,
) -> Result<Answers<CreateBackupResponse>, Error> {
    ctx.control.ensure_groups()?;
    let passphrase = Secret::new(request.passphrase);
    check_for_backup(&passphrase)?;
    let kept_ms = retention_ms(ctx).await?;
    let options = BackupOptions {
        passphrase: Some(passphrase),
        is_encrypted: queries::knows(ctx.proposer.catalog(), DEFAULT_BACKUPS_LEVEL).await?,
        chain: ChainLabel::default(),
    };

    let source = ctx.source.clone();
    let pieces = streams::start(&ctx.stop, PIECES_MAX, |pieces| async move {
        source.write(options, &pieces).await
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
