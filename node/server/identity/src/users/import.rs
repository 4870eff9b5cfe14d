//! Imports a user export into this cluster. `plan` decides the changes, and `steps` commits them.

use vaultaire_cluster::data_dir::secrets::Secret;
use vaultaire_cluster::error::Error;
use vaultaire_proto::policy::Policy;
use vaultaire_runtime::grpc::handler::Effect;
use vaultaire_runtime::{admin, handlers};

use crate::users::export::{ExportFile, History, Identities};
use crate::users::plan::Plan;
use crate::users::steps::{self, Origin};
use crate::users::{IdentityContext, revisions, rules};

handlers! {
    context: IdentityContext;
    ImportUsersRequest => import, |request| Effect::on("all users").unless(request.validate_only);
}

async fn import(
    ctx: &IdentityContext,
    request: admin::ImportUsersRequest,
) -> Result<admin::ImportUsersResponse, Error> {
    ctx.control.ensure_groups()?;
    let file = ExportFile::parse(&request.file).map_err(Error::Usage)?;
    let mut wanted = file.open(Secret::new(request.passphrase)).await?;
    if wanted.needs_upgrade() {
        revisions::require_upgraded(ctx).await?;
    } else if !revisions::try_upgrade(ctx).await? {
        // Without the history, entries that the other cluster has deleted are reported as existing only here.
        wanted.history = History::default();
    }
    rules::check_syntax(ctx, &readable_policies(&wanted)).await?;

    let here = Identities::of(ctx).await?;
    let planner = |file: &Identities| {
        if request.restore_deleted {
            Plan::restoring(file, here.clone())
        } else {
            Plan::new(file, &here)
        }
    };
    let Plan { steps, differences } = if request.prune {
        planner(&wanted)?
    } else {
        Plan::without_removals(&wanted, &here, planner)?
    };
    if !request.validate_only {
        let origin = if request.restore_deleted { Origin::Rollback } else { Origin::Export };
        steps::carry_out(ctx, steps, origin).await?;
    }

    let Identities { cluster_id, taken_at_ms, .. } = wanted;
    Ok(admin::ImportUsersResponse { cluster_id, taken_at_ms, differences })
}

/// The policies of the file that parse. The plan reports the others.
fn readable_policies(file: &Identities) -> Vec<Policy> {
    let of_users = file.users.values().map(|user| &user.policy);
    let of_keys = file.keys.values().map(|key| &key.policy);
    let texts = file.groups.values().chain(of_users).chain(of_keys);
    let of_buckets = file.buckets.iter().map(|(name, bucket)| Policy::parse(&bucket.policy, name));

    texts.map(|text| Policy::parse_of_user(text)).chain(of_buckets).flatten().collect()
}
