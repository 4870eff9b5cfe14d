//! The auditor of a region reads marks all the time, and after each lists what the region has. In the
//! end it reads everything. It only records: `judge` decides what should have been there.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, stream};

use super::World;
use super::calls::{self, Store};
use super::history::{
    Change, Ending, Event, Kept, Listed, Look, Outcome, RecoveryPoint, Rollback, Stack, Teller,
    folder,
};
use super::region::{Region, Status, name};
use crate::error::Error;
use crate::operation::Bytes;

const PAUSE: Duration = Duration::from_millis(300);

/// Who is asked for recovery points, in turn. The header costs least, since it takes no process.
const TELLERS: [Teller; 4] = [Teller::Header, Teller::Receiver, Teller::Header, Teller::Sender];

/// How many keys of a region are read at once in the end, and how often a read is tried.
const KEYS_AT_ONCE: usize = 16;
const ATTEMPTS_MAX: u32 = 3;

/// Version ids by their folder.
type Folders = BTreeMap<String, BTreeSet<String>>;

#[derive(Debug)]
pub struct Auditor {
    world: Arc<World>,
    region: usize,
    /// How many events of the history it has taken in.
    events_read: usize,
    /// As they were last listed.
    seen: Folders,
    /// What was acknowledged anywhere, and has not been seen here. Only these folders are listed.
    awaited: Folders,
}

impl Auditor {
    pub(super) fn new(world: Arc<World>, region: usize) -> Self {
        Self { world, region, events_read: 0, seen: Folders::new(), awaited: Folders::new() }
    }

    /// Looks again and again, until the run stops.
    pub async fn watch(mut self) -> Self {
        let world = Arc::clone(&self.world);
        for teller in TELLERS.into_iter().cycle().take_while(|_| !world.is_stopped()) {
            tokio::time::sleep(PAUSE).await;
            let began_ns = world.history.now_ns();
            let recovery_points = self.recovery_points(teller).await;
            self.follow_history();
            // The region may be down. What was listed until then is recorded all the same.
            let _ =
                self.look(began_ns, recovery_points, self.awaited.keys().cloned().collect()).await;
        }
        self
    }

    /// Reads all recovery points, and lists all folders, after all regions have said that nothing waits.
    pub async fn look_at_all(&mut self) -> Result<(), Error> {
        let began_ns = self.world.history.now_ns();
        let mut recovery_points = Vec::new();
        for teller in [Teller::Header, Teller::Receiver, Teller::Sender, Teller::Wait] {
            recovery_points.extend(self.recovery_points(teller).await);
        }
        self.follow_history();
        let folders = self.seen.keys().chain(self.awaited.keys()).cloned().collect();
        self.look(began_ns, recovery_points, folders).await.map_err(unlisted(self.region))
    }

    async fn recovery_points(&self, teller: Teller) -> Vec<RecoveryPoint> {
        let World { regions, history, .. } = &*self.world;
        let recovery_point = |from, until_ms: Option<i64>, except| {
            Some(RecoveryPoint {
                teller,
                from,
                until_ms: until_ms?,
                except,
                read_ns: history.now_ns(),
            })
        };
        let mut recovery_points = Vec::new();
        match teller {
            Teller::Header => {
                let Some(header) = regions[self.region].store.recovery_point().await else {
                    return recovery_points;
                };
                match calls::parse_recovery_point(&header) {
                    Some((until_ms, except)) => {
                        recovery_points.extend(recovery_point(None, Some(until_ms), except))
                    }
                    None => history.record(Event::Trouble(format!("`{header}` is no mark"))),
                }
            }
            Teller::Receiver => {
                let Some(status) = self.status(self.region).await else { return recovery_points };
                for from in self.world.others(self.region) {
                    let told = status.received.iter().filter(|told| told.from == name(from));
                    recovery_points.extend(told.filter_map(|told| {
                        recovery_point(Some(from), told.complete_until_ms, told.except)
                    }));
                }
            }
            Teller::Sender => {
                for from in self.world.others(self.region) {
                    let Some(status) = self.status(from).await else { continue };
                    let told = status.links.iter().filter(|told| told.remote == name(self.region));
                    recovery_points.extend(told.filter_map(|told| {
                        recovery_point(Some(from), told.complete_until_ms, told.failed + told.held)
                    }));
                }
            }
            Teller::Wait => recovery_points.extend(recovery_point(None, Some(i64::MAX), 0)),
        }
        recovery_points
    }

    /// `None` while the region is down.
    async fn status(&self, region: usize) -> Option<Status> {
        self.world.regions[region].status().await.ok()
    }

    fn follow_history(&mut self) {
        let events = self.world.history.events();
        for (at, event) in events.iter().enumerate().skip(self.events_read) {
            if let Event::Operation(operation) = event
                && let Some(version) = operation.written()
            {
                let awaited = self.awaited.entry(folder(&operation.key).to_owned()).or_default();
                awaited.insert(version.to_owned());
            }
            if let Event::Rollback(rollback) = event {
                if rollback.region == self.region {
                    for (folder, seen) in &self.seen {
                        self.awaited
                            .entry(folder.clone())
                            .or_default()
                            .extend(seen.iter().cloned());
                    }
                }
                abandon(&mut self.awaited, rollback, &events[..at]);
            }
        }
        self.events_read = events.len();
    }

    /// Lists the newest folder first, since a false mark is soon made true.
    async fn look(
        &mut self,
        began_ns: u64,
        recovery_points: Vec<RecoveryPoint>,
        wanted: BTreeSet<String>,
    ) -> Result<(), Outcome> {
        let (world, mut folders, mut done) = (Arc::clone(&self.world), BTreeMap::new(), Ok(()));
        for folder in wanted.into_iter().rev() {
            match world.regions[self.region].store.list(&folder).await {
                Ok(lines) => drop(folders.insert(folder.clone(), self.take_in(folder, lines))),
                Err(outcome) => {
                    done = Err(outcome);
                    break;
                }
            }
        }
        let span = world.history.since(began_ns);
        world.history.record(Event::Look(Look {
            region: self.region,
            span,
            recovery_points,
            folders,
        }));
        done
    }

    fn take_in(&mut self, folder: String, mut lines: Vec<Listed>) -> Change {
        let now: BTreeSet<String> = lines.iter().map(|line| line.version.clone()).collect();
        if self.awaited.get(&folder).is_some_and(|awaited| awaited.is_subset(&now)) {
            self.awaited.remove(&folder);
        }
        let before = self.seen.entry(folder).or_default();
        lines.retain(|line| !before.contains(&line.version));
        let gone = before.difference(&now).cloned().collect();
        *before = now;
        Change { new: lines, gone }
    }
}

/// Stops waiting for the writes that may be lost for good.
fn abandon(awaited: &mut Folders, rollback: &Rollback, events: &[Event]) {
    for write in rollback.at_stake(events) {
        if let Some(version) = write.written()
            && let Some(awaited) = awaited.get_mut(folder(&write.key))
        {
            awaited.remove(version);
        }
    }
}

/// Lists the whole bucket, and reads each of the wanted keys with all its versions.
pub async fn read(region: &Region, is_wanted: impl Fn(&str) -> bool) -> Result<Ending, Error> {
    let lines = insist(|| region.store.list("")).await.map_err(unlisted(region.number))?;
    let mut keys: BTreeMap<String, Vec<Listed>> = BTreeMap::new();
    for line in lines.into_iter().filter(|line| is_wanted(&line.key)) {
        keys.entry(line.key.clone()).or_default().push(line);
    }
    let reads = stream::iter(keys).map(|(key, lines)| async move {
        let stack = read_key(&region.store, &key, lines).await;
        (key, stack)
    });
    Ok(Ending { region: region.number, keys: reads.buffer_unordered(KEYS_AT_ONCE).collect().await })
}

async fn read_key(store: &Store, key: &str, lines: Vec<Listed>) -> Stack {
    let mut versions = Vec::new();
    for listed in lines {
        let read = match listed.etag {
            Some(_) => insist(|| store.read(key, &listed.version)).await,
            None => Ok((Bytes::NotRead, None)),
        };
        versions.push(match read {
            Ok((bytes, tag)) => Kept { listed, bytes: Ok(bytes), tag },
            Err(outcome) => Kept { listed, bytes: Err(format!("{outcome:?}")), tag: None },
        });
    }
    let current = insist(|| store.current(key)).await.map_err(|outcome| format!("{outcome:?}"));
    Stack { versions, current }
}

/// Repeats a read that got no answer. A refusal is one.
pub async fn insist<T, F: Future<Output = Result<T, Outcome>>>(
    read: impl Fn() -> F,
) -> Result<T, Outcome> {
    for _ in 1..ATTEMPTS_MAX {
        match read().await {
            Err(Outcome::Failed(_) | Outcome::Unknown(_)) => tokio::time::sleep(PAUSE).await,
            answered => return answered,
        }
    }
    read().await
}

pub fn unlisted(region: usize) -> impl FnOnce(Outcome) -> Error {
    move |outcome| Error::command(format!("listing {}", name(region)), format!("{outcome:?}"))
}
