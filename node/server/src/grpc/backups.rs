//! The backup service: a backup as a stream, and what the cluster has stored by itself.

use futures::TryStreamExt;
use tonic::Request;
use vaultaire_cluster::catalog::queries;
use vaultaire_cluster::data_dir::secrets::Secret;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::status::Reply;
use vaultaire_proto::Consistency;

use crate::admin::backup_service_server::BackupService;
use crate::admin::{
    CreateBackupRequest, CreateBackupResponse, ListBackupsRequest, ListBackupsResponse,
};
use crate::backup::keys;
use crate::grpc::Handler;
use crate::grpc::call::Call;
use crate::grpc::streams::{self, Answers};
use crate::operator::backups;
use crate::operator::context::AdminContext;

/// How many pieces wait for a slow caller.
const PIECES_MAX: usize = 8;

#[tonic::async_trait]
impl BackupService for Handler {
    type CreateBackupStream = Answers<CreateBackupResponse>;

    async fn create_backup(
        &self,
        request: Request<CreateBackupRequest>,
    ) -> Reply<Self::CreateBackupStream> {
        let passphrase = Secret::new(request.into_inner().passphrase);
        Call::change("CreateBackup", "the catalog", "").answer(create(&self.ctx, passphrase).await)
    }

    async fn list_backups(&self, _: Request<ListBackupsRequest>) -> Reply<ListBackupsResponse> {
        Call::read("ListBackups").answer(backups::list(&self.ctx).await)
    }
}

async fn create(
    ctx: &AdminContext,
    passphrase: Secret,
) -> Result<Answers<CreateBackupResponse>, Error> {
    ctx.ensure_groups()?;
    keys::check(&passphrase)?;
    let status = queries::cluster_status(ctx.proposer.catalog(), Consistency::Stale).await?;
    let kept_ms = status.kept_for_backups_ms;
    let source = ctx.backup_source();
    let pieces = streams::start(&ctx.stop, PIECES_MAX, |pieces| async move {
        source.write(passphrase, &pieces).await
    });
    Ok(Box::pin(pieces.map_ok(move |chunk| CreateBackupResponse { chunk, kept_ms })))
}
