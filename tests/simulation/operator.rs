//! Operators who send objects from tier to tier, sometimes based on outdated information.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use vaultaire_proto::command::{SendToTier, Target, shard_of};
use vaultaire_proto::object::{Version, VersionEntry};
use vaultaire_proto::{
    Answer, Catalog, Consistency, GroupId, ObjectKey, Operation, Query, Response,
};

use super::bootstrap::{BUCKET, SHARDS, TIERS, command};
use super::dice::Dice;
use super::node::Nodes;
use super::world::World;

/// How many of 1,000 decisions are carried out much later.
const LATE_PERMILLE: u64 = 150;

const ANSWERS_WITHIN: Duration = Duration::from_secs(10);

/// More objects than exist at a time.
const OBJECTS_MAX: usize = 100;

/// Lets several people send objects until the faults are over. Each of them has a number of its own,
/// since requests of the same person would be taken for repetitions.
pub async fn run(
    world: Arc<World>,
    nodes: Nodes,
    dice: Dice,
    operators: Range<u32>,
    calm: CancellationToken,
) {
    let sends = operators.map(|operator| {
        let (world, nodes, dice) = (&world, &nodes, &dice);
        async move {
            for count in 1_u64.. {
                sleep(dice.ms(50, 700)).await;
                let request = u128::from(operator) << 64 | u128::from(count);
                // A node that fails meanwhile never answers.
                let _ = timeout(ANSWERS_WITHIN, send(world, nodes, dice, request)).await;
            }
        }
    });
    calm.run_until_cancelled(join_all(sends)).await;
}

/// Sends a random object to a random tier, if there is one.
async fn send(world: &World, nodes: &Nodes, dice: &Dice, request: u128) {
    let running: Vec<_> = nodes.values().filter_map(|node| node.ready()).collect();
    if running.is_empty() {
        return;
    }
    let ready = dice.pick(&running);
    let shard = GroupId(1 + dice.below(u64::from(SHARDS)) as u16);
    let query = Query::Versions { shard, after: None, limit: OBJECTS_MAX };
    let Ok(Answer::Versions(found)) = ready.catalog.query(query, Consistency::Stale).await else {
        return;
    };
    let objects = found.into_iter().filter_map(|(position, entry)| match entry {
        VersionEntry::Object(version) => Some((position.key, version)),
        VersionEntry::DeleteMarker(_) => None,
    });
    let objects: Vec<(ObjectKey, Version)> = objects.collect();
    if objects.is_empty() {
        return;
    }
    let (key, version) = dice.pick(&objects).clone();
    if dice.permille(LATE_PERMILLE) {
        sleep(dice.ms(500, 5000)).await;
    }
    let tier = (*dice.pick(&TIERS)).to_owned();
    world.trace.add(format_args!("operator sends {key} to {tier}"));
    let after = version.tiered.map(|tiered| tiered.transition);
    let target = Target { bucket: BUCKET, bucket_generation: 1, key };
    let group = shard_of(target.bucket, &target.key, SHARDS);
    let operation = Operation::SendToTier {
        send: SendToTier { target, version: version.id, tier, after, risk_nano_usd: None },
        rule: None,
    };
    let mut id = request.to_be_bytes();
    id[0] = 0x0b;
    let told = ready.catalog.commit(command(group, id, operation)).await;
    let sent = matches!(told, Ok(Response::SentToTier { .. }));
    if sent {
        world.count_transition();
    }
    world.trace.add(format_args!("operator is told: {}", if sent { "sent" } else { "no" }));
}
