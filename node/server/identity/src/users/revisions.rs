//! Optimistic concurrency for changes of users, keys and policies. A *revision* changes with each change of an
//! entity, and a command carries its caller and the revision that the caller expects. During an upgrade, before the
//! state machine's `apply` can check revisions, they are checked here.

use vaultaire_cluster::catalog::commands::rejected;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::idempotency;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::identity::{ChangeIdentity, IdentityChange};
use vaultaire_proto::level::IDENTITY_LEVEL;
use vaultaire_proto::row::identity::{Entity, bucket_revision};
use vaultaire_proto::row::role;
use vaultaire_proto::{CatalogError, Consistency, Operation, Rejection, Response};
use vaultaire_runtime::grpc::conditions;

use crate::users::{IdentityContext, site_credentials};

const FRESH: Consistency = Consistency::Linearizable;

/// Whether the cluster has recorded that every node supports revisions and the lifecycle of users.
pub async fn is_upgraded(ctx: &IdentityContext) -> Result<bool, Error> {
    Ok(queries::knows(ctx.proposer.catalog(), IDENTITY_LEVEL).await?)
}

/// Records that support now if necessary, or fails with the reason why it cannot.
pub async fn require_upgraded(ctx: &IdentityContext) -> Result<(), Error> {
    if !is_upgraded(ctx).await? {
        ctx.control
            .propose_anywhere(
                "the command level",
                Operation::RaiseCommandLevel { command_level: IDENTITY_LEVEL },
            )
            .await?;
    }
    Ok(())
}

/// Like `require_upgraded`, for callers that also work while a node is older or unreachable.
pub async fn try_upgrade(ctx: &IdentityContext) -> Result<bool, Error> {
    match require_upgraded(ctx).await {
        Ok(()) => Ok(true),
        Err(Error::Catalog(CatalogError::Unsupported) | Error::Unmet(_)) => Ok(false),
        Err(error) => Err(error),
    }
}

/// Read it before the entity: a change in between then causes a conflict, and is not overwritten.
pub async fn current(ctx: &IdentityContext, entity: &Entity) -> Result<u64, Error> {
    if is_upgraded(ctx).await? {
        return Ok(queries::revision(ctx.proposer.catalog(), FRESH, entity.clone()).await?);
    }
    Ok(unrecorded(ctx, entity).await?.map_or(0, |changed| changed.max(1)))
}

/// Commits a command, unless the running call expects another revision of the entity.
pub async fn propose(
    ctx: &IdentityContext,
    subject: &str,
    entity: Entity,
    mut operation: Operation,
) -> Result<Response, Error> {
    site_credentials::check(ctx.proposer.catalog(), &entity, &operation).await?;
    if let Some(revision) = expected(ctx, subject, &entity).await? {
        operation = operation.if_revision(entity, revision);
    }
    ctx.control.propose_anywhere(subject, operation).await
}

/// Like `propose`, for a change that needs an upgraded cluster.
pub async fn change(
    ctx: &IdentityContext,
    subject: &str,
    entity: Entity,
    change: IdentityChange,
) -> Result<(), Error> {
    require_upgraded(ctx).await?;
    propose(ctx, subject, entity, of_caller(change)).await.map(drop)
}

pub fn of_caller(change: IdentityChange) -> Operation {
    Operation::ChangeIdentity(ChangeIdentity {
        change,
        caller: idempotency::caller_key(),
        origin_time: None,
    })
}

/// The revision for `apply` to check. None: the call expects none, or it was checked here.
pub async fn expected(
    ctx: &IdentityContext,
    subject: &str,
    entity: &Entity,
) -> Result<Option<u64>, Error> {
    let Some(revision) = conditions::revision() else { return Ok(None) };
    if is_upgraded(ctx).await? {
        return Ok(Some(revision));
    }
    if current(ctx, entity).await? != revision {
        return Err(rejected(subject, Rejection::RevisionMismatch));
    }
    Ok(None)
}

/// What `state::revision::of` answers without change records, from queries that older nodes know.
async fn unrecorded(ctx: &IdentityContext, entity: &Entity) -> Result<Option<u64>, Error> {
    let catalog = ctx.proposer.catalog();
    let user = match entity {
        Entity::User(name) | Entity::UserPolicy(name) | Entity::UserGroups(name) => name.clone(),
        Entity::Role(name) => {
            if !queries::knows_roles(catalog).await?
                || queries::roles(catalog, FRESH, Some(name.clone())).await?.is_empty()
            {
                return Ok(None);
            }
            format!("{}{name}", role::USER_PREFIX)
        }
        Entity::Group(name) => {
            let groups = queries::user_groups(catalog, FRESH).await?;
            return Ok(groups.iter().find(|group| group.name == *name).map(|group| group.changed));
        }
        Entity::Key(id) => {
            return Ok(queries::access_key(catalog, FRESH, id.clone()).await?.map(|_| 1));
        }
        Entity::Bucket(id) => {
            let row = queries::bucket_by_id(catalog, FRESH, *id).await?;
            let extras = queries::bucket_extras(catalog, FRESH, *id).await?;
            return Ok(row.map(|row| bucket_revision(&row, &extras)));
        }
        Entity::Sharing | Entity::BucketPolicy(_) => return Ok(Some(1)),
    };

    let Some(user) = queries::user_by_name(catalog, &user).await? else { return Ok(None) };
    Ok(Some(queries::user_rules(catalog, FRESH, user.id).await?.0.changed))
}
