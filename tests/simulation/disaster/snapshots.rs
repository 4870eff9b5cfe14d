//! All nodes are rolled back from copies of their data, each of another moment: what a hypervisor's
//! nightly snapshots make. Objects are not in the copies, and backups keep what was replaced since.
//!
//! The log goes on where a majority of the copies ends. A node may have applied more than that. It has
//! to stop, since it would take new entries for those that it has, and an empty node joins in its place.
//! What was acknowledged before the first copy must be there afterwards. Later writes may be gone, and
//! leave bytes behind.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use vaultaire_proto::{GroupId, NodeId, ObjectKey, Operation};

use super::load::Load;
use super::{Site, succession};
use crate::audit;
use crate::dice::Dice;
use crate::history::{Action, Event, History, Outcome, Value};
use crate::linear::{self, Verdict};
use crate::members::Members;
use crate::node::NodeData;

/// The longest pause between two copies, and between the last one and the disaster.
const APART_MS_MAX: u64 = 3000;

/// How long it may take until all nodes have the same rows.
const EQUAL_MAX: Duration = Duration::from_secs(120);

const PAUSE: Duration = Duration::from_millis(500);

/// How long it may take to read all objects.
const READ_MAX: Duration = Duration::from_secs(60);

/// Longer than any run.
const KEPT_MS: u64 = 86_400_000;

pub async fn strike(site: &mut Site) -> Option<Duration> {
    let world = site.world.clone();
    let dice = world.dice.fork("snapshots");
    audit::converge(&world, &site.nodes).await?;
    let mut members = Members::of(&world, site.nodes.clone(), &dice);
    let keep = |kept_ms| Operation::KeepForBackups { kept_ms };
    members.commit(GroupId::CONTROL, keep(KEPT_MS)).await;

    let load = Load::begin(site, History::default());
    sleep(site.plan.chaos).await;
    let began = load.clients.history.now();
    let copies = copy(site, &dice).await;
    let clients = load.end().await;

    let there = site.rollback(copies, &dice).await;
    // Clients do not wait until it is clear which nodes may go on.
    let load = Load::begin_anew(site, &clients.history);
    sleep(site.plan.chaos).await;
    let others = load.end().await;
    replace_stopped(site, &mut members).await?;

    let (node, ready) = site.nodes.values().find_map(|node| Some((node, node.ready()?)))?;
    if let Err(why) = succession::abort_uploads(node, &ready).await {
        world.fail(why);
    }

    match audit::known(&*members.ready().await).await {
        Ok(known) => world.forget(&there - &known),
        Err(why) => world.fail(why),
    }

    let reader = site.nodes.values().next().expect("a cluster has nodes");
    let mut found = clients.find_all(reader, READ_MAX).await?;
    let gone = found.iter().filter(|(key, found)| !is_kept(&clients.history, key, **found, began));
    for (key, found) in gone {
        world.fail(format!("{key} was acknowledged before the first copy, and is {found:?} now"));
    }
    let new = others.find_all(reader, READ_MAX).await?;
    others.history.add_found(&new);
    found.extend(new);
    if world.has_failed() {
        return None;
    }
    members.commit(GroupId::CONTROL, keep(0)).await;
    // Deletions wait where stores know more than the rows, until an operator has looked.
    members.commit(GroupId::CONTROL, Operation::EndReconciliation).await;
    let load = Load::begin(site, History::after(&others.history, &found));
    sleep(site.plan.chaos).await;
    let clients = load.end().await;
    audit::check_all(&world, &site.nodes, &clients).await
}

/// Lets an empty node join in place of each one that stops, until all nodes have the same rows. One that
/// had applied more than the others may notice it only when it is sent an entry.
async fn replace_stopped(site: &mut Site, members: &mut Members) -> Option<()> {
    let began = Instant::now();
    loop {
        for ahead in site.settle().await? {
            site.count("a node had applied more than the others", 1);
            members.remove(ahead).await;
            members.join().await;
        }
        site.nodes = members.nodes.clone();
        let Err(why) = audit::check_equal(&site.nodes).await else { return Some(()) };
        if began.elapsed() >= EQUAL_MAX {
            site.world.fail(format!("nodes that were put back do not agree: {why}"));
            return None;
        }
        sleep(PAUSE).await;
    }
}

/// Copies the data of all nodes in random order, while clients write.
async fn copy(site: &Site, dice: &Dice) -> BTreeMap<NodeId, NodeData> {
    let (mut left, mut copies) = (Vec::from_iter(site.nodes.keys().copied()), BTreeMap::new());
    while !left.is_empty() {
        let id = left.swap_remove(dice.below(left.len() as u64) as usize);
        site.world.trace.add(format_args!("copy {id}"));
        copies.insert(id, site.nodes[&id].data());
        sleep(dice.ms(0, APART_MS_MAX)).await;
    }
    copies
}

/// Whether a key may have this value after nodes were rolled back to states that are no older than a
/// moment of the history.
fn is_kept(history: &History, key: &ObjectKey, found: Option<Value>, moment: u64) -> bool {
    let events = history.events().remove(key).unwrap_or_default();
    let (before, after): (Vec<Event>, Vec<Event>) =
        events.into_iter().partition(|event| event.began < moment);
    // A later write may be the last one that is left. What it replaced does not matter then.
    let explains = |event: &Event| match event.action {
        _ if event.outcome == Outcome::Refused => false,
        Action::Delete => found.is_none(),
        Action::Read => false,
        action => action.value() == found,
    };
    if after.iter().any(explains) {
        return true;
    }
    let mut known: Vec<Event> =
        before.into_iter().filter_map(|event| as_of(event, moment)).collect();
    let (began, ended) = (history.now(), Some(history.now()));
    let (action, outcome) = (Action::Read, Outcome::Found(found));
    known.push(Event { client: 0, action, outcome, began, ended });
    linear::check(&known) != Verdict::Violated
}

/// What was known of an operation at that moment. None if it did not matter.
fn as_of(event: Event, moment: u64) -> Option<Event> {
    if event.ended.is_some_and(|ended| ended < moment) {
        return Some(event);
    }
    match event.action {
        Action::Read => None,
        _ if event.outcome == Outcome::Refused => None,
        _ => Some(Event { outcome: Outcome::Unknown, ended: None, ..event }),
    }
}
