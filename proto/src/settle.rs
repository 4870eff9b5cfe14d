//! Pushes a change of a bucket or backend from the control group to every shard, and only then marks its row as
//! *settled* (I10). The push is idempotent, so any node that finds an unsettled row may repeat it.

use crate::catalog::{Catalog, CatalogError, Consistency, queries};
use crate::command::{ConfigureBucket, Operation};
use crate::id::GroupId;
use crate::level::DISABLED_RULES_LEVEL;
use crate::planted::{self, PlantedFault};
use crate::quota;
use crate::response::Response;
use crate::row::events::ShardEvents;
use crate::row::replication::{ReplicationRule, ShardReplication};
use crate::row::{BackendRow, Bucket, BucketPhase, Versioning};
use crate::shard_commands::{commit_to_shards, repeatable, shards, unexpected};

/// The most pushes in one call. A delete needs two, since its outcome is pushed as well. If there
/// are more, others keep changing the bucket.
const ROUNDS_MAX: usize = 4;

/// Pushes a bucket's configuration until the row is settled, and returns the row.
pub async fn settle_bucket(catalog: &dyn Catalog, bucket: Bucket) -> Result<Bucket, CatalogError> {
    let mut bucket = bucket;
    for _ in 0..ROUNDS_MAX {
        if bucket.settled {
            return Ok(bucket);
        }
        let empty = push_bucket(catalog, &bucket).await?;
        if bucket.rules.has_quota && bucket.phase == BucketPhase::Open {
            quota::share_out(catalog, bucket.id).await?;
        }
        let settle =
            Operation::SettleBucket { bucket: bucket.id, generation: bucket.generation, empty };
        bucket = match catalog.commit(repeatable(GroupId::CONTROL, settle)).await? {
            Response::Bucket(row) => row,
            other => return Err(unexpected(GroupId::CONTROL, &other)),
        };
    }
    Ok(bucket)
}

async fn push_bucket(catalog: &dyn Catalog, bucket: &Bucket) -> Result<bool, CatalogError> {
    if bucket.rules.has_reports && bucket.phase != BucketPhase::Deleted {
        push_events(catalog, bucket).await?;
    }
    let configure = |shard: GroupId| {
        let is_last = shard.0 == catalog.cluster().shards;
        let unlearned = is_last && planted::is(PlantedFault::VersioningUnlearned);
        Operation::ConfigureBucket(ConfigureBucket {
            bucket: bucket.id,
            generation: bucket.generation,
            phase: bucket.phase,
            versioning: if unlearned { Versioning::Off } else { bucket.versioning },
            adoption: bucket.rules.adoption.filter(|mode| mode.has_rows()),
        })
    };
    let mut all_empty = true;
    let all = shards(catalog).map(|shard| (shard, configure(shard)));
    for (shard, response) in commit_to_shards(catalog, all).await? {
        match response {
            Response::Configured { empty } => all_empty &= empty,
            other => return Err(unexpected(shard, &other)),
        }
    }
    if bucket.rules.has_replication && bucket.phase != BucketPhase::Deleted {
        push_replication(catalog, bucket).await?;
    }
    Ok(all_empty)
}

/// Pushes the bucket's event notification rules to every shard.
async fn push_events(catalog: &dyn Catalog, bucket: &Bucket) -> Result<(), CatalogError> {
    let extras = queries::bucket_extras(catalog, Consistency::Linearizable, bucket.id).await?;
    let events = ShardEvents {
        generation: bucket.generation,
        bucket: bucket.name.clone(),
        owner: bucket.owner,
        rules: extras.events,
    };
    configure_shards(catalog, || Operation::ConfigureEvents {
        bucket: bucket.id,
        events: events.clone(),
    })
    .await
}

/// Pushes the bucket's replication rules to every shard.
async fn push_replication(catalog: &dyn Catalog, bucket: &Bucket) -> Result<(), CatalogError> {
    let extras = queries::bucket_extras(catalog, Consistency::Linearizable, bucket.id).await?;
    let mut rules = extras.replication.rules;
    // A shard keeps the backlog of a disabled rule that it knows. Older releases do not expect one.
    if rules.iter().any(|rule| !rule.is_enabled)
        && !queries::knows(catalog, DISABLED_RULES_LEVEL).await?
    {
        rules.retain(|rule| rule.is_enabled);
    }

    // Every write reads them, so they are kept small.
    let mut rules: Vec<_> =
        rules.into_iter().map(|rule| ReplicationRule { xml: String::new(), ..rule }).collect();
    rules.sort_by_key(|rule| std::cmp::Reverse(rule.priority));
    let is_mirrored = bucket.rules.is_mirrored && rules.iter().any(ReplicationRule::is_of_site);
    let replication = ShardReplication { generation: bucket.generation, rules, is_mirrored };
    configure_shards(catalog, || Operation::ConfigureReplication {
        bucket: bucket.id,
        replication: replication.clone(),
    })
    .await
}

/// Pushes a backend's state to every shard, and returns the row.
pub async fn settle_backend(
    catalog: &dyn Catalog,
    backend: BackendRow,
) -> Result<BackendRow, CatalogError> {
    configure_shards(catalog, || Operation::ConfigureBackend {
        backend: backend.id,
        generation: backend.generation,
        state: backend.state,
    })
    .await?;
    let settle = Operation::SettleBackend { backend: backend.id, generation: backend.generation };
    match catalog.commit(repeatable(GroupId::CONTROL, settle)).await? {
        Response::Backend(row) => Ok(row),
        other => Err(unexpected(GroupId::CONTROL, &other)),
    }
}

async fn configure_shards(
    catalog: &dyn Catalog,
    configure: impl Fn() -> Operation,
) -> Result<(), CatalogError> {
    let all = shards(catalog).map(|shard| (shard, configure()));
    for (shard, response) in commit_to_shards(catalog, all).await? {
        if response != Response::Done {
            return Err(unexpected(shard, &response));
        }
    }
    Ok(())
}
