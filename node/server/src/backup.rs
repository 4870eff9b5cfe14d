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

use vaultaire_cluster::data_dir::secrets::Secret;
use vaultaire_cluster::error::Error;
use vaultaire_proto::Consistency;
use vaultaire_proto::catalog::queries;

use crate::admin::{CreateBackupRequest, CreateBackupResponse};
use crate::grpc::context::AdminContext;
use crate::grpc::handler::{Effect, reads};
use crate::grpc::method::Answers;
use crate::grpc::streams;
use crate::handlers;

/// How many pieces wait for a slow caller.
const PIECES_MAX: usize = 8;

handlers! {
    CreateBackupRequest => create_now, |_| Effect::on("the catalog");
    ListBackupsRequest => stored::list, reads;
}

async fn create_now(
    ctx: &AdminContext,
    request: CreateBackupRequest,
) -> Result<Answers<CreateBackupResponse>, Error> {
    ctx.ensure_groups()?;
    let passphrase = Secret::new(request.passphrase);
    keys::check(&passphrase)?;
    let status = queries::cluster_status(ctx.proposer.catalog(), Consistency::Stale).await?;
    let kept_ms = status.kept_for_backups_ms;
    let source = ctx.backup_source();
    let pieces = streams::start(&ctx.stop, PIECES_MAX, |pieces| async move {
        source.write(passphrase, &pieces).await
    });
    Ok(pieces.map(move |chunk| CreateBackupResponse { chunk, kept_ms }))
}
