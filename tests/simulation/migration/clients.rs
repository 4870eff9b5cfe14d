//! Each key has one writer, so a read must get the last write that was acknowledged, or one that got no answer.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use hyper::{Response, StatusCode};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use vaultaire_proto::Consistency;
use vaultaire_proto::catalog::queries;
use vaultaire_router::service::S3Service;

use super::World;
use super::line::LATE_MAX;
use crate::dice::Dice;
use crate::front::{self, ask};
use crate::s3::element;

/// Keys that are written through the cluster, each with the longest pause between two requests, and with how many of
/// 1,000 of these are writes.
const THROUGH: [(&str, u64, u64); 10] = [
    ("busy-1", 300, 600),
    ("busy-2", 600, 600),
    ("busy-3", 1500, 500),
    ("calm-1", 2000, 200),
    ("calm-2", 3000, 200),
    ("calm-3", 3000, 100),
    ("cold-1", 3000, 0),
    ("cold-2", 6000, 0),
    ("cold-3", 30_000, 0),
    ("cold-4", 30_000, 0),
];

/// Keys that are written at the store.
pub const DIRECT: [&str; 3] = ["direct-1", "direct-2", "direct-3"];

/// The content and the tag of each key.
#[derive(Debug, Default)]
pub struct Expectations(Mutex<BTreeMap<&'static str, [Possible; 2]>>);

/// None stands for no object, or no tag.
#[derive(Clone, Debug, Default)]
struct Possible {
    acknowledged: Option<String>,
    unanswered: Vec<(Instant, Option<String>)>,
}

impl Possible {
    fn note(&mut self, began: Instant, value: Option<String>, is_acknowledged: bool) {
        if !is_acknowledged {
            return self.unanswered.push((Instant::now(), value));
        }
        // A late write to a key without a row shows only at home. A deletion that old cannot excuse a loss any more.
        self.unanswered
            .retain(|(at, late)| late.is_some() && value.is_none() || began < *at + LATE_MAX);
        self.acknowledged = value;
    }

    fn any(&self, fits: impl Fn(&Option<String>) -> bool) -> bool {
        fits(&self.acknowledged) || self.unanswered.iter().any(|(_, value)| fits(value))
    }
}

pub async fn fill(world: &World, dice: &Dice) {
    for key in THROUGH.map(|(key, ..)| key).into_iter().chain(DIRECT) {
        put(world, &world.store, key, dice).await;
    }
}

pub async fn write_directly(world: &World, key: &'static str, dice: &Dice) {
    world.count("direct write");
    put(world, &world.store, key, dice).await;
}

/// Returns the number of requests.
pub async fn run(world: &World, dice: &Dice, until: Instant) -> u64 {
    let clients = THROUGH.map(|(key, pause_ms, writes_permille)| {
        let dice = dice.fork(key);
        async move {
            let mut requests = 0;
            while Instant::now() < until && !world.has_failed() {
                match dice.permille(writes_permille) {
                    true => write_in_turn(world, key, &dice).await,
                    false => _ = read(world, &world.cluster, key).await,
                }
                requests += 1;
                sleep(dice.ms(1, pause_ms).min(until - Instant::now() + Duration::from_millis(1)))
                    .await;
            }
            requests
        }
    });
    join_all(clients).await.into_iter().sum()
}

pub async fn check_end(world: &World, sides: &[&S3Service]) {
    for key in THROUGH.map(|(key, ..)| key).into_iter().chain(DIRECT) {
        for side in sides {
            if !read(world, side, key).await {
                world.fail(format!("{key} cannot be read in the end"));
            }
        }
    }
}

async fn put(world: &World, side: &S3Service, key: &'static str, dice: &Dice) {
    let (began, content) = (Instant::now(), dice.draw().to_string());
    let answer = match dice.permille(300) {
        true => front::in_parts(side, key, &content).await,
        false => ask(side, "PUT", key, "", content.clone()).await,
    };
    note(world, (key, began), [Some(Some(content)), Some(None)], &answer);
}

/// No write may be acknowledged while the audit lasts that held writes when it began.
async fn write_in_turn(world: &World, key: &'static str, dice: &Dice) {
    let look = async || {
        let extras = queries::bucket_extras(&*world.rows.local, Consistency::Stale, world.bucket);
        let audit = extras.await.expect("a catalog in memory never fails").migration.audit;
        let content = world.expectations.0.lock()[key][0].acknowledged.clone();
        audit.filter(|audit| audit.holds_writes).map(|audit| (audit.revision, content))
    };
    let before = look().await;
    write(world, key, dice).await;
    if let Some(((held_by, former), (holding, content))) = before.zip(look().await)
        && held_by == holding
        && former != content
    {
        world.fail(format!("a write of {key} has not waited for the takeover"));
    }
}

async fn write(world: &World, key: &'static str, dice: &Dice) {
    let (began, side, tag) = (Instant::now(), &world.cluster, dice.draw().to_string());
    match dice.below(5) {
        0 => note(
            world,
            (key, began),
            [Some(None), Some(None)],
            &ask(side, "DELETE", key, "", String::new()).await,
        ),
        1 => {
            let tags = format!(
                "<Tagging><TagSet><Tag><Key>k</Key><Value>{tag}</Value></Tag></TagSet></Tagging>"
            );
            note(
                world,
                (key, began),
                [None, Some(Some(tag))],
                &ask(side, "PUT", key, "tagging=", tags).await,
            );
        }
        _ => put(world, side, key, dice).await,
    }
}

/// `changes` has the content and the tag, as far as the request sets them.
fn note(
    world: &World,
    (key, began): (&'static str, Instant),
    changes: [Option<Option<String>>; 2],
    answer: &Response<Bytes>,
) {
    let code = element(answer.body(), "Code");
    world.trace.add(format_args!("{key} gets {changes:?}: {} {code:?}", answer.status()));
    match code.as_deref() {
        Some("NoSuchKey") => return,
        None | Some("SlowDown") => {}
        Some("ServiceUnavailable" | "NoSuchUpload") if world.is_rough => {}
        Some(_) => world.fail(format!("a write of {key} is refused: {answer:?}")),
    }
    let mut all = world.expectations.0.lock();
    for (possible, value) in all.entry(key).or_default().iter_mut().zip(changes) {
        value.into_iter().for_each(|value| possible.note(began, value, code.is_none()));
    }
}

/// Checks its line in a list, its content and its tag. Returns whether all were answered.
async fn read(world: &World, side: &S3Service, key: &'static str) -> bool {
    let get = async |key: &str, query: &str| ask(side, "GET", key, query, String::new()).await;
    let answers =
        [get("", &format!("prefix={key}")).await, get(key, "").await, get(key, "tagging=").await];
    if answers.iter().any(|answer| answer.status() == StatusCode::SERVICE_UNAVAILABLE) {
        return false;
    }
    let [list, object, tagging] = answers;
    let content = (object.status() != StatusCode::NOT_FOUND)
        .then(|| String::from_utf8_lossy(object.body()).into_owned());
    let (is_listed, tag) =
        (element(list.body(), "Key").is_some(), element(tagging.body(), "Value"));
    let [contents, tags] = world.expectations.0.lock()[key].clone();
    let is_right = contents.any(|value| *value == content)
        && contents.any(|value| value.is_some() == is_listed)
        // An object that got no answer has no tag, whenever it shows.
        && (tags.any(|value| *value == tag) || tag.is_none() && !contents.unanswered.is_empty());
    if !is_right {
        world.fail(format!("{key} has {content:?} with the tag {tag:?} (listed: {is_listed}), and may have {contents:?} with {tags:?}"));
    }
    true
}
