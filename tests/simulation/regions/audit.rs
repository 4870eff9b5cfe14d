//! What must hold between two regions: of their recovery points at any time, and of their versions in the end.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use vaultaire_proto::catalog::{ListItem, ListVersions, ListedVersion, queries};
use vaultaire_proto::object::VersionEntry;
use vaultaire_proto::object::replication_status::ReplicationStatus;
use vaultaire_proto::row::link::{LANES, Link, Links};
use vaultaire_proto::row::replication;
use vaultaire_proto::{Consistency, GroupId, TimeMs};

use super::client::Written;
use super::site::{SHARDS, Site};
use super::{NAMES, World};

const FRESH: Consistency = Consistency::Linearizable;
const NEVER_FAILS: &str = "a catalog in memory never fails";
const WATCH_PAUSE: Duration = Duration::from_millis(250);
/// Writes that have begun are over by then.
const LAST_WRITES_MS: u64 = 200;
/// A row that has failed rests for at most a minute.
const CONVERGES_WITHIN: Duration = Duration::from_secs(90);

/// No read of the rows waits, so each look sees both regions at one moment.
pub async fn watch_recovery_points(world: Arc<World>) {
    while !world.has_failed() {
        sleep(WATCH_PAUSE).await;
        let lists = [versions(&world.sites[0]).await, versions(&world.sites[1]).await];
        for (from, to) in [(0, 1), (1, 0)] {
            let mut until = received_recovery_point(&world.sites[to]).await;
            // A sender cannot know at once that the other region was rolled back.
            if world.sites[to].life().number == 1 {
                until = until.max(sent_recovery_point(&world.sites[from]).await);
            }
            let there: BTreeSet<_> =
                lists[to].iter().map(|one| (&one.key, one.entry.id())).collect();
            let missing = lists[from].iter().find(|ListedVersion { key, entry, .. }| {
                is_own(entry)
                    && Some(entry.modified()) <= until
                    && !there.contains(&(key, entry.id()))
            });
            if let Some(ListedVersion { key, entry, .. }) = missing {
                let (id, written) = (entry.id(), entry.modified());
                world.fail(format!(
                    "{} lacks {key} {id} of {written}, and the mark is {until:?}",
                    NAMES[to]
                ));
            }
        }
    }
}

/// Waits until both marks have passed all writes, and compares. Returns how long that took.
pub async fn check_end(world: &World) -> Option<Duration> {
    let began = Instant::now();
    let last = world.sites.each_ref().map(|site| site.now().plus_ms(LAST_WRITES_MS));
    loop {
        sleep(Duration::from_secs(1)).await;
        if world.has_failed() {
            return None;
        }
        if has_sent_all(world, 0, last[0]).await && has_sent_all(world, 1, last[1]).await {
            break;
        }
        if began.elapsed() > CONVERGES_WITHIN {
            let links = [links(&world.sites[0]).await, links(&world.sites[1]).await];
            world.fail(format!("the regions have not sent all: {links:?}"));
            return None;
        }
    }
    let converged = began.elapsed();
    let [eu, us] = [shown(&world.sites[0]).await, shown(&world.sites[1]).await];
    if let Some(at) = (0..eu.len().max(us.len())).find(|at| eu.get(*at) != us.get(*at)) {
        world.fail(format!("eu shows {:?}, and us {:?}", eu.get(at), us.get(at)));
    }
    let mut contents = BTreeSet::new();
    if let Some(twice) =
        eu.iter().find(|one| one.content.as_ref().is_some_and(|own| !contents.insert(own)))
    {
        world.fail(format!("one write has made two versions: {twice:?}"));
    }
    let stored: BTreeMap<_, _> =
        eu.iter().map(|one| ((&*one.key, &one.version), &one.content)).collect();
    for life in world.sites.iter().map(Site::life) {
        life.rows.local.violations().into_iter().for_each(|violation| world.fail(violation));
        for written @ Written { key, version, content } in life.written.lock().iter() {
            if stored.get(&(*key, version)) != Some(&content) {
                world.fail(format!("{written:?} was acknowledged, and is lost"));
            }
        }
    }
    Some(converged)
}

/// Whether nothing waits, and the receiver's mark has passed a time.
async fn has_sent_all(world: &World, from: usize, until: TimeMs) -> bool {
    let is_empty = |link: &Link| LANES.into_iter().all(|lane| link.backlog(lane).count == 0);
    let shards = links(&world.sites[from]).await;
    shards.iter().flat_map(|links| &links.links).all(|progress| is_empty(&progress.link))
        && received_recovery_point(&world.sites[1 - from]).await >= Some(until)
}

/// A version as clients see it.
#[derive(Debug, PartialEq, Eq)]
struct Shown {
    key: String,
    version: String,
    modified: TimeMs,
    tags: Vec<(String, String)>,
    content: Option<String>,
    etag: Option<String>,
    /// What a read without a version id finds, if this is the newest.
    current: Option<String>,
}

async fn shown(site: &Site) -> Vec<Shown> {
    let (life, mut all) = (site.life(), Vec::new());
    let read = async |key: &str, query: &str| {
        let answer = life.ask("GET", key, query, String::new()).await;
        answer
            .status()
            .is_success()
            .then(|| String::from_utf8_lossy(answer.body()).trim_end().to_owned())
    };
    for ListedVersion { key, entry, latest } in versions(site).await {
        let (key, version) = (key.to_string(), entry.id().to_string());
        let content = read(&key, &format!("versionId={version}")).await;
        let current = if latest { read(&key, "").await } else { None };
        let (modified, tags) = (entry.modified(), entry.tags().to_vec());
        let etag = entry.object().map(|version| version.etag.to_string());
        all.push(Shown { key, version, modified, tags, content, etag, current });
    }
    all
}

fn is_own(entry: &VersionEntry) -> bool {
    entry.replication() != ReplicationStatus::Replica
}

async fn versions(site: &Site) -> Vec<ListedVersion> {
    let list = ListVersions { bucket: site.bucket, limit: 1_000_000, ..ListVersions::default() };
    let page = queries::list_versions(&*site.life().rows, FRESH, list).await.expect(NEVER_FAILS);
    let listed = page.items.into_iter().filter_map(|item| match item {
        ListItem::Entry(listed) => Some(listed),
        ListItem::Prefix(_) => None,
    });
    listed.collect()
}

/// Of each shard.
async fn links(site: &Site) -> Vec<Links> {
    let mut all = Vec::new();
    for shard in (1..=SHARDS).map(GroupId) {
        all.push(queries::links(&*site.life().rows, FRESH, shard, None).await.expect(NEVER_FAILS));
    }
    all
}

async fn sent_recovery_point(sender: &Site) -> Option<TimeMs> {
    let shards = links(sender).await;
    shards
        .iter()
        .flat_map(|links| links.links.iter().map(|progress| links.recovery_point(progress)))
        .min()?
}

async fn received_recovery_point(receiver: &Site) -> Option<TimeMs> {
    let notes =
        queries::recovery_point_notes(&*receiver.life().rows, FRESH).await.expect(NEVER_FAILS);
    replication::recovery_points(&notes).first()?.1.until
}
