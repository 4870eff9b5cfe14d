//! The changes that an import of identities makes, and their execution, one command at a time. `user import` and
//! `vaultaire migrate` differ only in the rule that decides on a conflict. Repeating an interrupted import completes it.

use std::collections::BTreeMap;

use vaultaire_cluster::data_dir::secrets::Credentials;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::changes::UserRulesChange;
use vaultaire_proto::command::identity::{ChangeIdentity, IdentityChange};
use vaultaire_proto::row::identity::Entity;
use vaultaire_proto::row::quota::Quota;
use vaultaire_proto::row::{AccessKey, Bucket, CorsRule};
use vaultaire_proto::settle::settle_bucket;
use vaultaire_proto::{Consistency, Operation, TimeMs, UserId};
use vaultaire_runtime::accounts::{create_key, ensure_user};
use vaultaire_runtime::grpc::names;

use crate::quotas::{self, QuotaOwner};
use crate::users::export::UserPermissions;
use crate::users::{IdentityContext, revisions};

/// One change, of the group, user or bucket with this name. `at_ms` is its time in the other cluster.
#[derive(Debug)]
pub enum Step {
    Group {
        name: String,
        policy: String,
        at_ms: u64,
    },
    DeleteGroup {
        name: String,
        at_ms: u64,
    },
    User {
        name: String,
        identities: UserPermissions,
        at_ms: u64,
    },
    /// A restricted user, who has its policy and groups from the start.
    UserWithRules {
        name: String,
        policy: String,
        groups: Vec<String>,
    },
    UserStatus {
        name: String,
        is_disabled: bool,
        at_ms: u64,
    },
    RestrictUser {
        name: String,
    },
    DeleteUser {
        name: String,
        at_ms: u64,
    },
    UserPolicy {
        name: String,
        policy: String,
        at_ms: u64,
    },
    UserGroups {
        name: String,
        groups: Vec<String>,
        at_ms: u64,
    },
    UserQuota {
        name: String,
        quota: Quota,
    },
    BucketPolicy {
        name: String,
        policy: String,
        at_ms: u64,
    },
    BucketCors {
        name: String,
        rules: Vec<CorsRule>,
    },
    BucketQuota {
        name: String,
        quota: Quota,
    },
    Key {
        name: String,
        credentials: Credentials,
        row: Box<AccessKey>,
        at_ms: u64,
    },
    ReplaceKey {
        name: String,
        credentials: Credentials,
        row: Box<AccessKey>,
    },
    KeyStatus {
        access_key: String,
        is_inactive: bool,
        at_ms: u64,
    },
    DeleteKey {
        access_key: String,
    },
}

/// Where the steps come from, which decides their time and their conditions.
pub enum Origin {
    /// A change keeps its original time, so that later changes in its own region supersede it.
    Export,
    /// A restored group, membership or policy is a new change, which must win in other regions too.
    Rollback,
    /// Every change is new, and fails if its subject no longer has the revision that the plan saw.
    Server(BTreeMap<Entity, u64>),
}

struct Executor<'a> {
    ctx: &'a IdentityContext,
    origin: Origin,
    is_upgraded: bool,
}

impl Step {
    /// None: the step changes a bucket.
    pub fn entity(&self) -> Option<Entity> {
        Some(match self {
            Self::Group { name, .. } | Self::DeleteGroup { name, .. } => {
                Entity::Group(name.clone())
            }
            Self::User { name, .. }
            | Self::UserWithRules { name, .. }
            | Self::UserStatus { name, .. }
            | Self::RestrictUser { name }
            | Self::DeleteUser { name, .. }
            | Self::UserPolicy { name, .. }
            | Self::UserGroups { name, .. }
            | Self::UserQuota { name, .. } => Entity::User(name.clone()),
            Self::Key { credentials: Credentials { access_key, .. }, .. }
            | Self::ReplaceKey { credentials: Credentials { access_key, .. }, .. }
            | Self::KeyStatus { access_key, .. }
            | Self::DeleteKey { access_key } => Entity::Key(access_key.clone()),
            Self::BucketPolicy { .. } | Self::BucketCors { .. } | Self::BucketQuota { .. } => {
                return None;
            }
        })
    }
}

/// Commits the steps in their order. Each has a subject for messages.
pub async fn carry_out(
    ctx: &IdentityContext,
    steps: Vec<(String, Step)>,
    origin: Origin,
) -> Result<(), Error> {
    let mut executor = Executor { ctx, origin, is_upgraded: revisions::is_upgraded(ctx).await? };

    for (done, (subject, step)) in steps.into_iter().enumerate() {
        executor.run(&subject, step).await.map_err(|error| {
            Error::Unmet(format!(
                "the import stopped at {subject}, after {done} change(s); repeat the command to resume: {error}"
            ))
        })?;
        tracing::info!(subject, "imported");
    }
    Ok(())
}

impl Executor<'_> {
    async fn run(&mut self, subject: &str, step: Step) -> Result<(), Error> {
        let ctx = self.ctx;
        let entity = step.entity();

        let operation = match step {
            Step::Group { name, policy, at_ms } => {
                self.of_rules(UserRulesChange::PutGroup { name, policy }, at_ms)
            }
            Step::DeleteGroup { name, at_ms } => {
                self.of_rules(UserRulesChange::DeleteGroup { name }, at_ms)
            }
            Step::User { name, .. } if !self.is_upgraded => {
                return ensure_user(&ctx.proposer, &name).await.map(drop);
            }
            Step::User { name, identities, at_ms } => {
                let UserPermissions { sso, is_restricted, is_disabled, .. } = identities;
                let account = sso.map(Into::into);
                let user = IdentityChange::ImportUser { name, account, is_restricted, is_disabled };
                self.of_identity(user, at_ms)
            }
            Step::UserWithRules { name, policy, groups } => {
                IdentityChange::CreateUser { name, policy, groups, is_restricted: true }.into()
            }
            Step::UserStatus { name, is_disabled, at_ms } => {
                let user = self.user(&name).await?;
                self.of_identity(IdentityChange::SetUserStatus { user, is_disabled }, at_ms)
            }
            Step::RestrictUser { name } => {
                let user = self.user(&name).await?;
                IdentityChange::SetRestricted { user, is_restricted: true }.into()
            }
            Step::DeleteUser { name, at_ms } => {
                let user = self.user(&name).await?;
                self.of_identity(IdentityChange::DeleteUser { user }, at_ms)
            }
            Step::UserPolicy { name, policy, at_ms } => {
                let user = self.user(&name).await?;
                self.of_rules(UserRulesChange::UserPolicy { user, policy }, at_ms)
            }
            Step::UserGroups { name, groups, at_ms } => {
                let user = self.user(&name).await?;
                self.of_rules(UserRulesChange::UserGroups { user, groups }, at_ms)
            }
            Step::UserQuota { name, quota } => {
                let owner = QuotaOwner::User(self.user(&name).await?);
                return quotas::replace(&ctx.control, &owner, quota).await;
            }
            Step::BucketPolicy { name, policy, at_ms } => {
                return self.set_bucket_policy(subject, &name, policy, at_ms).await;
            }
            Step::BucketCors { name, rules } => {
                Operation::SetCors { bucket: self.bucket(&name).await?.id, rules }
            }
            Step::BucketQuota { name, quota } => {
                let owner = QuotaOwner::Bucket(self.bucket(&name).await?);
                return quotas::replace(&ctx.control, &owner, quota).await;
            }
            Step::Key { name, credentials, .. } if !self.is_upgraded => {
                let user = self.user(&name).await?;
                return create_key(&ctx.proposer, &ctx.cipher, user, &credentials).await.map(drop);
            }
            Step::Key { name, credentials, row, at_ms } => {
                let key = self.key(&name, credentials, *row).await?;
                // Only a key with a time of origin may belong to a disabled user.
                let at_ms = match self.origin {
                    Origin::Export | Origin::Rollback => at_ms,
                    Origin::Server(_) => ctx.proposer.clock().wall().0,
                };
                imported(IdentityChange::CreateKey { key }, at_ms)
            }
            Step::ReplaceKey { name, credentials, row } => {
                IdentityChange::ReplaceKey { key: self.key(&name, credentials, *row).await? }.into()
            }
            Step::KeyStatus { access_key, is_inactive, at_ms } => {
                self.of_identity(IdentityChange::SetKeyStatus { access_key, is_inactive }, at_ms)
            }
            Step::DeleteKey { access_key } => Operation::DeleteAccessKey { access_key },
        };
        self.commit(subject, entity, operation).await
    }

    async fn commit(
        &mut self,
        subject: &str,
        entity: Option<Entity>,
        operation: Operation,
    ) -> Result<(), Error> {
        let ctx = self.ctx;
        let (Origin::Server(expected), Some(entity)) = (&mut self.origin, entity) else {
            return ctx.control.propose(subject, operation).await;
        };

        let revision = match expected.get(&entity) {
            Some(revision) => *revision,
            // It has not changed since the upgrade.
            None => revisions::current(ctx, &entity).await?,
        };
        ctx.control.propose(subject, operation.if_revision(entity.clone(), revision)).await?;

        let revision = revisions::current(ctx, &entity).await?;
        expected.insert(entity, revision);
        Ok(())
    }

    fn of_identity(&self, change: IdentityChange, at_ms: u64) -> Operation {
        match self.origin {
            Origin::Export | Origin::Rollback => imported(change, at_ms),
            Origin::Server(_) => change.into(),
        }
    }

    fn of_rules(&self, rules: UserRulesChange, at_ms: u64) -> Operation {
        if self.keeps_times_of_grants() {
            imported(IdentityChange::ImportRules { rules }, at_ms)
        } else {
            Operation::ChangeUserRules(rules)
        }
    }

    fn keeps_times_of_grants(&self) -> bool {
        self.is_upgraded && matches!(self.origin, Origin::Export)
    }

    async fn set_bucket_policy(
        &self,
        subject: &str,
        name: &str,
        policy: String,
        at_ms: u64,
    ) -> Result<(), Error> {
        let bucket = self.bucket(name).await?.id;
        let operation = if self.keeps_times_of_grants() {
            imported(IdentityChange::ImportBucketPolicy { bucket, policy }, at_ms)
        } else {
            Operation::SetPolicy { bucket, policy }
        };
        self.ctx.control.propose(subject, operation).await?;

        let catalog = self.ctx.proposer.catalog();
        if let Some(row) = queries::bucket_by_id(catalog, Consistency::Linearizable, bucket).await?
        {
            settle_bucket(catalog, row).await?;
        }
        Ok(())
    }

    async fn key(
        &self,
        user: &str,
        Credentials { access_key, secret_key }: Credentials,
        row: AccessKey,
    ) -> Result<AccessKey, Error> {
        let encrypted_secret = self.ctx.cipher.encrypt_secret_key(&access_key, &secret_key);
        Ok(AccessKey { user: self.user(user).await?, encrypted_secret, access_key, ..row })
    }

    async fn user(&self, name: &str) -> Result<UserId, Error> {
        names::find_current_user(&self.ctx.proposer, &format!("{}{name}", names::USERS)).await
    }

    /// Finds a bucket and settles it (propagates its last change to all shards), since only then can it be changed.
    async fn bucket(&self, name: &str) -> Result<Bucket, Error> {
        let proposer = &self.ctx.proposer;
        let row = names::find_any_bucket(proposer, &format!("{}{name}", names::BUCKETS)).await?;
        Ok(settle_bucket(proposer.catalog(), row).await?)
    }
}

fn imported(change: IdentityChange, at_ms: u64) -> Operation {
    let origin_time = Some(TimeMs(at_ms));
    Operation::ChangeIdentity(ChangeIdentity { change, caller: String::new(), origin_time })
}
