//! All nodes are rolled back to one moment, and the objects are not: they lie in a store of their own. No
//! row knows what was written since. It may be somebody's only copy of an acknowledged object, so nobody
//! may delete it before an operator says so.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;
use vaultaire_data::recovery::marks;
use vaultaire_proto::GroupId;

use super::Site;
use super::load::Load;
use crate::audit::{self, Place};
use crate::bootstrap::SHARDS;
use crate::history::History;

/// How long clients go on after the copies at most.
const FORGOTTEN_MS_MAX: u64 = 6000;

/// Longer than it takes to close all write epochs and to sweep them for the last time.
const SWEPT_IN: Duration = Duration::from_secs(60);

pub async fn strike(site: &mut Site) -> Option<Duration> {
    let world = Arc::clone(&site.world);
    let dice = world.dice.fork("rewind");
    let converged = audit::converge(&world, &site.nodes).await?;
    let load = Load::begin(site, History::default());
    sleep(site.plan.chaos).await;
    let copies = site.nodes.iter().map(|(id, node)| (*id, node.data())).collect();
    sleep(dice.ms(FORGOTTEN_MS_MAX / 2, FORGOTTEN_MS_MAX)).await;
    load.end().await;
    // What is acknowledged right before the loss looks like an unfinished upload.
    sleep(marks::PAUSE * 2).await;
    let known = known(site).await?;

    let there = site.rollback(copies, &dice).await;
    if !site.settle().await?.is_empty() {
        world.fail("a node stops although all have the same log".to_owned());
        return None;
    }
    let unknown = &(&known & &there) - &self::known(site).await?;
    site.count("a copy that no row knows any more", unknown.len() as u64);
    for node in site.nodes.values() {
        if let Some(ready) = node.ready() {
            ready.gateway.open_all((1..=SHARDS).map(GroupId)).await;
        }
    }
    sleep(SWEPT_IN).await;
    let deleted = &unknown - &audit::listed(&world).await;
    if !deleted.is_empty() {
        let of = unknown.len();
        let what = "copies of acknowledged objects are deleted, since no row knows them any more";
        world.fail(format!("{} of {of} {what}", deleted.len()));
        return None;
    }
    Some(converged)
}

/// The places of all copies that the rows refer to.
async fn known(site: &Site) -> Option<BTreeSet<Place>> {
    let ready = site.nodes.values().find_map(|node| node.ready())?;
    audit::wanted(&ready).await.map_err(|why| site.world.fail(why)).ok()
}
