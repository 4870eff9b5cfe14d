//! Imports a user export into this cluster. `plan` decides the changes, and this module commits them one command at
//! a time. Repeating an interrupted import completes it.

use vaultaire_cluster::data_dir::secrets::Secret;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::changes::UserRulesChange;
use vaultaire_proto::command::identity::{ChangeIdentity, IdentityChange};
use vaultaire_proto::policy::Policy;
use vaultaire_proto::row::{AccessKey, Bucket};
use vaultaire_proto::settle::settle_bucket;
use vaultaire_proto::{Consistency, Operation, TimeMs};
use vaultaire_runtime::accounts::{create_key, ensure_user};
use vaultaire_runtime::grpc::handler::Effect;
use vaultaire_runtime::grpc::names;
use vaultaire_runtime::{admin, handlers};

use crate::quotas::{self, QuotaOwner};
use crate::users::export::{ExportFile, History, Identities, UserPermissions};
use crate::users::plan::{Plan, Step};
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
    let grant_time = if request.restore_deleted { GrantTime::Now } else { GrantTime::OfFile };
    let planner = |file: &Identities| match grant_time {
        GrantTime::Now => Plan::restoring(file, here.clone()),
        GrantTime::OfFile => Plan::new(file, &here),
    };
    let Plan { steps, differences } = if request.prune {
        planner(&wanted)?
    } else {
        Plan::without_removals(&wanted, &here, planner)?
    };
    if !request.validate_only {
        for (done, (subject, step)) in steps.into_iter().enumerate() {
            carry_out(ctx, &subject, step, grant_time).await.map_err(|error| {
                Error::Unmet(format!(
                    "the import stopped at {subject}, after {done} change(s); repeat the command to resume: {error}"
                ))
            })?;
            tracing::info!(subject, "imported");
        }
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

/// The time that an imported group, membership or policy gets.
#[derive(Clone, Copy, PartialEq, Eq)]
enum GrantTime {
    OfFile,
    /// A rollback is a new change, which must win in other regions too.
    Now,
}

async fn carry_out(
    ctx: &IdentityContext,
    subject: &str,
    step: Step,
    grant_time: GrantTime,
) -> Result<(), Error> {
    let user = async |name: &str| {
        names::find_current_user(&ctx.proposer, &format!("{}{name}", names::USERS)).await
    };
    let replay = |change, at_ms| ctx.control.propose(subject, imported(change, at_ms));
    let is_upgraded = revisions::is_upgraded(ctx).await?;
    let change = |rules, at_ms| {
        let operation = if is_upgraded && grant_time == GrantTime::OfFile {
            imported(IdentityChange::ImportRules { rules }, at_ms)
        } else {
            Operation::ChangeUserRules(rules)
        };
        ctx.control.propose(subject, operation)
    };

    match step {
        Step::Group { name, policy, at_ms } => {
            change(UserRulesChange::PutGroup { name, policy }, at_ms).await
        }
        Step::DeleteGroup { name, at_ms } => {
            change(UserRulesChange::DeleteGroup { name }, at_ms).await
        }
        Step::User { name, .. } if !is_upgraded => {
            ensure_user(&ctx.proposer, &name).await.map(drop)
        }
        Step::User { name, identities, at_ms } => {
            let UserPermissions { sso, is_restricted, is_disabled, .. } = identities;
            let account = sso.map(Into::into);
            replay(IdentityChange::ImportUser { name, account, is_restricted, is_disabled }, at_ms)
                .await
        }
        Step::UserStatus { name, is_disabled, at_ms } => {
            let user = user(&name).await?;
            replay(IdentityChange::SetUserStatus { user, is_disabled }, at_ms).await
        }
        Step::RestrictUser { name } => {
            let restrict =
                IdentityChange::SetRestricted { user: user(&name).await?, is_restricted: true };
            ctx.control.propose(subject, restrict.into()).await
        }
        Step::DeleteUser { name, at_ms } => {
            replay(IdentityChange::DeleteUser { user: user(&name).await? }, at_ms).await
        }
        Step::UserPolicy { name, policy, at_ms } => {
            change(UserRulesChange::UserPolicy { user: user(&name).await?, policy }, at_ms).await
        }
        Step::UserGroups { name, groups, at_ms } => {
            change(UserRulesChange::UserGroups { user: user(&name).await?, groups }, at_ms).await
        }
        Step::UserQuota { name, quota } => {
            quotas::replace(&ctx.control, &QuotaOwner::User(user(&name).await?), quota).await
        }
        Step::BucketPolicy { name, policy, at_ms } => {
            let bucket = bucket(ctx, &name).await?.id;
            let operation = if is_upgraded && grant_time == GrantTime::OfFile {
                imported(IdentityChange::ImportBucketPolicy { bucket, policy }, at_ms)
            } else {
                Operation::SetPolicy { bucket, policy }
            };
            ctx.control.propose(subject, operation).await?;

            let catalog = ctx.proposer.catalog();
            let row = queries::bucket_by_id(catalog, Consistency::Linearizable, bucket).await?;
            if let Some(row) = row {
                settle_bucket(catalog, row).await?;
            }
            Ok(())
        }
        Step::BucketCors { name, rules } => {
            let bucket = bucket(ctx, &name).await?.id;
            ctx.control.propose(subject, Operation::SetCors { bucket, rules }).await
        }
        Step::BucketQuota { name, quota } => {
            quotas::replace(&ctx.control, &QuotaOwner::Bucket(bucket(ctx, &name).await?), quota)
                .await
        }
        Step::Key { name, credentials, .. } if !is_upgraded => {
            create_key(&ctx.proposer, &ctx.cipher, user(&name).await?, &credentials).await.map(drop)
        }
        Step::Key { name, credentials, row, at_ms } => {
            let key = AccessKey {
                user: user(&name).await?,
                encrypted_secret: ctx
                    .cipher
                    .encrypt_secret_key(&credentials.access_key, &credentials.secret_key),
                access_key: credentials.access_key,
                ..*row
            };
            replay(IdentityChange::CreateKey { key }, at_ms).await
        }
        Step::KeyStatus { access_key, is_inactive, at_ms } => {
            replay(IdentityChange::SetKeyStatus { access_key, is_inactive }, at_ms).await
        }
        Step::DeleteKey { access_key } => {
            ctx.control.propose(subject, Operation::DeleteAccessKey { access_key }).await
        }
    }
}

/// A change keeps its original time, so that later changes in its own region supersede it.
fn imported(change: IdentityChange, at_ms: u64) -> Operation {
    let origin_time = Some(TimeMs(at_ms));
    Operation::ChangeIdentity(ChangeIdentity { change, caller: String::new(), origin_time })
}

/// Finds a bucket and settles it (propagates its last change to all shards), since only then can it be changed.
async fn bucket(ctx: &IdentityContext, name: &str) -> Result<Bucket, Error> {
    let row = names::find_any_bucket(&ctx.proposer, &format!("{}{name}", names::BUCKETS)).await?;
    Ok(settle_bucket(ctx.proposer.catalog(), row).await?)
}
