//! Gives orders at any moment, fitting or not, and in the end leads the bucket home or away from its store.

use tokio::time::{Instant, sleep};
use vaultaire_cluster::error::Error;
use vaultaire_data::buckets::object_pages::ObjectPages;
use vaultaire_migration::MigrationState;
use vaultaire_migration::orders::OwnOptions;
use vaultaire_proto::catalog::{ListItem, ListUploads, queries};
use vaultaire_proto::command::migration::Occasion;
use vaultaire_proto::command::{SendToTier, Target, shard_of};
use vaultaire_proto::row::source_bucket::AdoptionMode;
use vaultaire_proto::{Consistency, Operation, Rejection};
use vaultaire_router::service::S3Service;

use super::clients::{self, DIRECT};
use super::{SHARDS, World};
use crate::dice::Dice;
use crate::front::{self, TIER};
use crate::s3::element;

pub async fn run(world: &World, dice: Dice, until: Instant) {
    while Instant::now() < until && !world.has_failed() {
        match order(world, &dice).await {
            Ok(order) => world.count(order),
            Err(error) => world.trace.add(format_args!("an order fails: {error}")),
        }
        world.trace.add(format_args!("{}", state(world).await));
        world.rows.local.violations().into_iter().for_each(|violation| world.fail(violation));
        sleep(dice.ms(100, 2500)).await;
    }
}

async fn order(world: &World, dice: &Dice) -> Result<&'static str, Error> {
    let migration = migration(world).await?;
    resolve(world, &migration).await?;
    match (migration.mode, dice.below(20)) {
        (AdoptionMode::Shared, _) => {
            let keeps_originals = Some(dice.permille(200));
            migration
                .own(OwnOptions { keeps_originals, ..OwnOptions::default() })
                .await
                .map(|()| "taken over")
        }
        (_, 0) => migration.own(OwnOptions::default()).await.map(|()| "claimed again"),
        (_, 1) | (AdoptionMode::Owned, 2..=4) => migration.roll_back().await.map(|()| "sent home"),
        (_, 5) => migration.compare().await.map(|()| "compared"),
        (_, 6) if world.is_rough => {
            clients::write_directly(world, DIRECT[dice.below(3) as usize], dice).await;
            Ok("waited")
        }
        (AdoptionMode::Owned, _) => {
            send_originals(world, &migration, dice).await.map(|()| "sent to a tier")
        }
        _ => Ok("waited"),
    }
}

/// Returns those that must have all objects now.
pub async fn conclude<'a>(world: &'a World, dice: &Dice) -> Vec<&'a S3Service> {
    let rolls_back = dice.permille(500);
    loop {
        match migration(world).await {
            Ok(migration) if rolls_back && migration.mode == AdoptionMode::Shared => {
                return vec![&world.store, &world.cluster];
            }
            Ok(migration) => _ = push_on(world, &migration, rolls_back, dice).await,
            Err(Error::Rejected { rejection: Rejection::NotAdopted, .. }) => break,
            Err(_) => {}
        }
        world.trace.add(format_args!("{}", state(world).await));
        sleep(dice.ms(2000, 4000)).await;
    }
    if let Some(key) =
        element(front::ask(&world.store, "GET", "", "", String::new()).await.body(), "Key")
    {
        world.fail(format!("{key} is left at the store"));
    }
    vec![&world.cluster]
}

async fn push_on(
    world: &World,
    migration: &MigrationState<'_>,
    rolls_back: bool,
    dice: &Dice,
) -> Result<(), Error> {
    let is_claimed = !migration.migration.obstacle.contains("--mode own");
    resolve(world, migration).await?;
    match migration.mode {
        _ if !is_claimed => migration.own(OwnOptions::default()).await,
        _ if rolls_back => migration.roll_back().await,
        AdoptionMode::Indexing | AdoptionMode::Finishing | AdoptionMode::Finished => Ok(()),
        AdoptionMode::Owned => {
            migration.keep_originals(false).await?;
            send_originals(world, migration, dice).await?;
            migration.finish(false).await
        }
        _ => migration.own(OwnOptions::default()).await,
    }
}

pub async fn state(world: &World) -> String {
    match migration(world).await {
        Ok(migration) => format!(
            "{:?} {:?} {:?}",
            migration.mode,
            migration.totals().await.ok(),
            migration.migration.obstacle
        ),
        Err(error) => error.to_string(),
    }
}

async fn migration(world: &World) -> Result<MigrationState<'_>, Error> {
    MigrationState::read(&world.context.proposer, &world.cluster.migrator(), world.bucket).await
}

/// Each key belongs to the side of its writer. Uploads that a client has given up are aborted.
async fn resolve(world: &World, migration: &MigrationState<'_>) -> Result<(), Error> {
    if world.is_rough && migration.mode.has_rows() {
        for out_of_band_write in migration.out_of_band_writes("", "", usize::MAX).await? {
            let decision = if DIRECT.contains(&out_of_band_write.key.as_str()) {
                Occasion::StoreWins
            } else {
                Occasion::ClusterWins
            };
            world.trace.add(format_args!("{decision:?}: {out_of_band_write:?}"));
            migration.resolve(&[out_of_band_write], decision).await?;
        }
    }
    let (proposer, list) = (
        &world.context.proposer,
        ListUploads { bucket: world.bucket, limit: 100, ..ListUploads::default() },
    );
    for item in queries::list_uploads(proposer.catalog(), Consistency::Stale, list).await?.items {
        if let ListItem::Entry(open) = item
            && open.id.created.is_of_version()
            && proposer.clock().now().since_ms(open.upload.created) > 30_000
        {
            front::ask(
                &world.cluster,
                "DELETE",
                open.key.as_str(),
                &format!("uploadId={}", open.id),
                String::new(),
            )
            .await;
        }
    }
    Ok(())
}

async fn send_originals(
    world: &World,
    migration: &MigrationState<'_>,
    dice: &Dice,
) -> Result<(), Error> {
    let (proposer, bucket) = (&world.context.proposer, world.bucket);
    let objects =
        ObjectPages::new(bucket, String::new()).next(proposer.catalog()).await?.unwrap_or_default();
    for object in
        objects.into_iter().filter(|object| object.version.is_original() && dice.permille(600))
    {
        let (shard, after) = (
            shard_of(bucket, &object.key, SHARDS),
            object.version.tiered.map(|sent| sent.transition),
        );
        let target =
            Target { bucket, bucket_generation: migration.row().generation, key: object.key };
        let send = SendToTier {
            target,
            version: object.version.id,
            tier: TIER.to_owned(),
            after,
            risk_nano_usd: None,
        };
        proposer.commit(shard, Operation::SendToTier { send, rule: None }).await?;
    }
    Ok(())
}
