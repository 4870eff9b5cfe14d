//! Stores the tiering configuration of buckets, and enforces its budget. Each planned move states its *risk*: how
//! much more it may cost than leaving the object in place. A move is refused if the summed risk would exceed the
//! bucket's allowance. Shards only add up risks; the tiering planner computes them from prices.

use crate::command::{ConfigureTiering, SetTiering};
use crate::id::BucketId;
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::{Bucket, BucketPhase, ShardTiering, Tiering};
use crate::state::context::{ApplyResult, Context};
use crate::state::key::{self, Prefix};
use crate::state::{generation, rows};
use crate::tables::{Reader, scan};

/// Every bucket with a tiering configuration.
pub fn all(reader: &dyn Reader) -> Vec<(BucketId, Tiering)> {
    scan(reader, &key::all(Prefix::Tiering))
        .filter_map(|(row_key, value)| {
            let id = row_key.get(1..)?.try_into().ok().map(u64::from_be_bytes)?;
            Some((BucketId(id), rows::decode(&row_key, &value)))
        })
        .collect()
}

/// Configures a bucket's tiering. The proposer pushes it to the shards, and the planner does so
/// again.
pub(crate) fn set(context: &mut Context<'_>, set: &SetTiering) -> ApplyResult {
    let bucket: Option<Bucket> = rows::get(context.tables, &key::bucket(set.bucket));
    if bucket.is_none_or(|row| row.phase == BucketPhase::Deleted) {
        return Err(Rejection::NoSuchBucket);
    }
    let row_key = key::tiering(set.bucket);
    let former: Tiering = rows::get(context.tables, &row_key).unwrap_or_default();
    let row = Tiering {
        generation: former.generation.saturating_add(1),
        live: set.live,
        tiers: set.tiers.clone(),
        budget_nano_usd: set.budget_nano_usd,
    };
    rows::put(context.tables, row_key, &row);
    Ok(Response::Done)
}

/// After a recovery, makes every shard accept each tiering configuration again, even if it has seen a later one.
pub(crate) fn renew(context: &mut Context<'_>) {
    for (bucket, row) in all(context.tables) {
        let generation = row.generation.saturating_add(generation::CHANGES);
        rows::put(context.tables, key::tiering(bucket), &Tiering { generation, ..row });
    }
}

/// Stores what was pushed to this shard. Within a generation the allowance only rises, as moves
/// save money, so a late push cannot lower it.
pub(crate) fn configure(context: &mut Context<'_>, configure: &ConfigureTiering) -> Response {
    let row_key = key::shard_tiering(configure.bucket);
    let former: ShardTiering = rows::get(context.tables, &row_key).unwrap_or_default();
    if former.generation > configure.generation {
        return Response::Done;
    }
    let allowed = match former.generation == configure.generation {
        true => former.allowed_nano_usd.max(configure.allowed_nano_usd),
        false => configure.allowed_nano_usd,
    };
    let row = ShardTiering {
        generation: configure.generation,
        live: configure.live,
        tiers: configure.tiers.clone(),
        allowed_nano_usd: allowed,
        risked_nano_usd: former.risked_nano_usd,
    };
    rows::put(context.tables, row_key, &row);
    Response::Done
}

/// Charges the risk of a move to the bucket's allowance. Changes nothing if it fails.
pub(crate) fn charge_risk(
    context: &mut Context<'_>,
    bucket: BucketId,
    tier: &str,
    risk_nano_usd: u64,
) -> Result<(), Rejection> {
    let row_key = key::shard_tiering(bucket);
    let row: ShardTiering = rows::get(context.tables, &row_key).ok_or(Rejection::NotTiered)?;
    if !row.live || !row.tiers.iter().any(|allowed| allowed == tier) {
        return Err(Rejection::NotTiered);
    }
    if risk_nano_usd == 0 {
        // A move without risk, such as back to a hot tier, needs no allowance.
        return Ok(());
    }
    let risked = row.risked_nano_usd.checked_add(risk_nano_usd);
    let risked = risked.filter(|sum| *sum <= row.allowed_nano_usd).ok_or(Rejection::OverBudget)?;
    rows::put(context.tables, row_key, &ShardTiering { risked_nano_usd: risked, ..row });
    Ok(())
}
