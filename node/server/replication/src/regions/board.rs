//! Schedules the replication backlog of one link (a bucket and one destination). The backlog is catalog rows in
//! separate queues (lanes), such as those for new, existing and failed versions. A `LinkScheduler` tracks in memory which rows
//! are queued, in flight or backing off. If it is lost, the rows are read and sent again.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use tokio::time::Instant;
use vaultaire_proto::command::replication::Delivery;
use vaultaire_proto::planted::{self, PlantedFault};
use vaultaire_proto::row::link::{Lane, Link, Unsent};
use vaultaire_storage::backoff::Backoff;

const REST_MIN: Duration = Duration::from_secs(1);
const BACKOFF: Backoff = Backoff::new(REST_MIN, Duration::from_secs(60));
/// How soon a lane is read from its start again, for rows that have failed or changed.
const REREAD: Duration = Duration::from_secs(1);
const REREAD_FAILED: Duration = Duration::from_secs(10 * 60);
/// The most failed rows whose backoff is remembered. Others are retried sooner than necessary.
const RESTING_MAX: usize = 10_000;

/// A backlog row, and the lane that holds it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BacklogItem {
    pub lane: Lane,
    pub row: Unsent,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Job {
    /// Asks which of these versions the destination lacks.
    Offer(Vec<BacklogItem>),
    Send(BacklogItem),
}

/// The outcome of sending a row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TransferOutcome {
    /// The destination has the change, or there is nothing to send.
    Arrived,
    /// The destination lacks an old version, and may have removed it.
    Missing,
    /// The destination lacks the offered version, so it must be sent.
    Wanted,
    /// The destination refuses this version until an operator intervenes.
    Refused(String),
    /// The destination currently accepts no versions.
    Blocked(String),
    /// The destination is full. Changes that need no space are still sent, since deletions may free some.
    Full(String),
    /// Another attempt may succeed.
    Failed(String),
}

/// A pause that doubles with each failure.
#[derive(Clone, Copy, Debug)]
struct Rest {
    until: Instant,
    length: Duration,
}

impl Rest {
    fn after(former: Option<Self>, now: Instant) -> Self {
        let length = former.map_or(REST_MIN, |former| BACKOFF.after(former.length));
        Self { until: now + length, length }
    }
}

/// Paces the writes of one queue while the destination is full.
#[derive(Clone, Copy, Debug, Default)]
struct Room {
    /// None: the destination is not known to be full.
    full: Option<Rest>,
}

impl Room {
    fn is_resting(self, now: Instant) -> bool {
        self.full.is_some_and(|rest| rest.until > now)
    }

    /// Whether a write may be sent. After each pause, one write tests whether the destination is still full.
    fn admit(&mut self, now: Instant) -> bool {
        if self.is_resting(now) {
            return false;
        }
        self.full = self.full.map(|former| Rest::after(Some(former), now));
        true
    }

    /// A deletion has arrived, so the next write is tried soon.
    fn expect_space(&mut self, now: Instant) {
        if let Some(rest) = &mut self.full {
            *rest = Rest { until: rest.until.min(now + REST_MIN), length: REST_MIN };
        }
    }
}

fn needs_space(row: &Unsent) -> bool {
    row.is_whole && !row.hides
}

/// The read position in a lane.
#[derive(Clone, Copy, Debug)]
struct Cursor {
    next: u64,
    /// Whether the last page was the lane's end.
    is_at_end: bool,
    began: Instant,
}

#[derive(Debug, Default)]
pub struct LinkScheduler {
    cursors: BTreeMap<Lane, Cursor>,
    new: VecDeque<Job>,
    /// The jobs of the other lanes, which wait behind new versions.
    old: VecDeque<Job>,
    /// The numbers of the rows that were read, and whose outcome the shard has not yet recorded.
    busy: BTreeSet<u64>,
    resting: BTreeMap<u64, Rest>,
    running: usize,
    /// The backoff while the destination is blocked. One row at a time tests whether it still is.
    blocked: Option<Rest>,
    room_for_new: Room,
    room_for_old: Room,
    pub problem: String,
    pub deliveries: Vec<Delivery>,
}

impl LinkScheduler {
    /// The row number from which a lane should be read now, if any.
    pub fn wants(&mut self, link: &Link, lane: Lane, now: Instant) -> Option<u64> {
        let backlog = link.backlog(lane);
        let jobs = if lane == Lane::New { &self.new } else { &self.old };
        if backlog.count == 0 || !jobs.is_empty() {
            return None;
        }
        let start = Cursor { next: backlog.first, is_at_end: false, began: now };
        let cursor = self.cursors.entry(lane).or_insert(start);
        let is_failed = lane == Lane::Failed;
        let pause = if is_failed { REREAD_FAILED } else { REREAD };
        // The skipped rows are writes, and none may be sent yet.
        let is_resting = lane == Lane::New && self.room_for_new.is_resting(now);
        if cursor.is_at_end && now >= cursor.began + pause && !is_resting {
            *cursor = start;
        }
        let has_more = !cursor.is_at_end || !is_failed && cursor.next < link.next;
        has_more.then_some(cursor.next.max(backlog.first))
    }

    /// Queues the rows of a page that was read. A short page is the end of its lane.
    pub fn take(&mut self, lane: Lane, page: Vec<Unsent>, is_at_end: bool, now: Instant) {
        if let Some(cursor) = self.cursors.get_mut(&lane) {
            cursor.next = page.last().map_or(cursor.next, |row| row.number + 1);
            cursor.is_at_end = is_at_end;
        }

        let mut parcels = Vec::new();
        for row in page {
            let is_resting = self.resting.get(&row.number).is_some_and(|rest| rest.until > now);
            if is_resting || self.busy.contains(&row.number) {
                continue;
            }
            // Writes that cannot be sent are skipped, so that the deletions behind them are found.
            if lane == Lane::New && needs_space(&row) && !self.room_for_new.admit(now) {
                continue;
            }
            self.busy.insert(row.number);
            parcels.push(BacklogItem { lane, row });
        }

        match lane {
            Lane::New => self.new.extend(parcels.into_iter().map(Job::Send)),
            _ if parcels.is_empty() => {}
            Lane::Existing | Lane::Failed | Lane::Held => self.old.push_back(Job::Offer(parcels)),
        }
    }

    /// Starts the next job for new versions, or else for the other lanes.
    pub fn start(&mut self, of_new: bool, now: Instant) -> Option<Job> {
        if self.blocked.is_some_and(|rest| rest.until > now || self.running > 0) {
            return None;
        }
        if !of_new && (self.old.is_empty() || !self.room_for_old.admit(now)) {
            return None;
        }
        let job = if of_new { self.new.pop_front() } else { self.old.pop_front() }?;
        self.running += 1;
        Some(job)
    }

    /// Records the outcomes of a job.
    pub fn finish(&mut self, outcomes: Vec<(BacklogItem, TransferOutcome)>, now: Instant) {
        self.running -= 1;
        for (parcel, outcome) in outcomes {
            let BacklogItem { lane, row: Unsent { number, revision, .. } } = parcel;
            let is_missing = outcome == TransferOutcome::Missing;
            let refusal = match outcome {
                TransferOutcome::Failed(_) if planted::is(PlantedFault::SentBeforeTaken) => None,
                TransferOutcome::Arrived | TransferOutcome::Missing => {
                    self.recover(&parcel.row, now);
                    None
                }
                TransferOutcome::Refused(why) => Some(why),
                TransferOutcome::Wanted => {
                    self.old.push_back(Job::Send(parcel));
                    continue;
                }
                TransferOutcome::Blocked(why) => {
                    // Concurrent jobs count as one failure.
                    if self.blocked.is_none_or(|rest| rest.until <= now) {
                        self.blocked = Some(Rest::after(self.blocked, now));
                    }
                    self.problem = why;
                    self.busy.remove(&number);
                    continue;
                }
                TransferOutcome::Full(why) => {
                    self.note_full(&parcel, now);
                    self.problem = why;
                    continue;
                }
                TransferOutcome::Failed(why) => {
                    self.rest(number, now);
                    self.problem = why;
                    continue;
                }
            };
            self.deliveries.push(Delivery { lane, number, revision, refusal, is_missing });
        }
    }

    fn recover(&mut self, row: &Unsent, now: Instant) {
        self.resting.remove(&row.number);
        self.blocked = None;

        let mut is_full = false;
        for room in [&mut self.room_for_new, &mut self.room_for_old] {
            if needs_space(row) {
                *room = Room::default();
            } else if row.hides {
                room.expect_space(now);
            }
            is_full |= room.full.is_some();
        }
        if !is_full {
            self.problem.clear();
        }
    }

    fn note_full(&mut self, BacklogItem { lane, row }: &BacklogItem, now: Instant) {
        // A plain S3 service may get a newer version of the key in the place of a deletion.
        if !needs_space(row) {
            return self.rest(row.number, now);
        }

        self.busy.remove(&row.number);
        let room = if *lane == Lane::New { &mut self.room_for_new } else { &mut self.room_for_old };
        room.full.get_or_insert_with(|| Rest::after(None, now));

        if *lane == Lane::New {
            self.new.retain(|job| match job {
                Job::Send(BacklogItem { row, .. }) if needs_space(row) => {
                    self.busy.remove(&row.number);
                    false
                }
                Job::Send(_) | Job::Offer(_) => true,
            });
        }
    }

    fn rest(&mut self, number: u64, now: Instant) {
        if self.resting.len() >= RESTING_MAX {
            self.resting.clear();
        }
        self.resting.insert(number, Rest::after(self.resting.get(&number).copied(), now));
        self.busy.remove(&number);
    }

    /// Forgets deliveries once the shard has recorded them.
    pub fn recorded(&mut self, deliveries: &[Delivery]) {
        for delivery in deliveries {
            self.busy.remove(&delivery.number);
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use vaultaire_proto::row::link::{Backlog, MarkerGuard};
    use vaultaire_proto::row::tombstone::Revival;
    use vaultaire_proto::{BucketId, BucketName, LinkId, ObjectKey, TimeMs, VersionId};

    use super::*;

    fn link(count: u64) -> Link {
        Link {
            bucket: BucketId(1),
            id: LinkId(1),
            remote: "us".to_owned(),
            destination: BucketName::parse("photos").unwrap(),
            destination_id: None,
            is_removed: false,
            next: count,
            new: Backlog { count, size_bytes: 0, first: 0 },
            existing: Backlog::default(),
            failed: Backlog::default(),
            held: Backlog::default(),
            pass: None,
            deletion_guard: MarkerGuard::default(),
            problem: String::new(),
            is_disabled: false,
            skipped: 0,
            skipped_at: TimeMs(0),
            lost_at: TimeMs(0),
        }
    }

    fn row(number: u64) -> Unsent {
        Unsent {
            number,
            key: ObjectKey::parse("a").unwrap(),
            version: VersionId::default(),
            null: false,
            size_bytes: 0,
            queued_at: TimeMs(0),
            is_whole: true,
            revision: 0,
            storage_class: String::new(),
            restores: false,
            refusal: String::new(),
            removal: None,
            revival: Revival::Never,
            has_lock_history: true,
            erased_in: Vec::new(),
            hides: false,
            reports_absence: false,
        }
    }

    /// Reads what the board asks for of three rows, and starts all that it lets start.
    fn started(board: &mut LinkScheduler, now: Instant) -> Vec<BacklogItem> {
        if let Some(from) = board.wants(&link(3), Lane::New, now) {
            board.take(Lane::New, (from..3).map(row).collect(), true, now);
        }
        let jobs = std::iter::from_fn(|| board.start(true, now));
        jobs.map(|job| if let Job::Send(parcel) = job { parcel } else { panic!("{job:?}") })
            .collect()
    }

    #[test]
    fn only_a_row_that_has_failed_is_sent_again_and_later_each_time() {
        let (mut board, start) = (LinkScheduler::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        let [first, second, _still_running] = started(&mut board, start).try_into().unwrap();
        board.finish(vec![(first.clone(), TransferOutcome::Failed("cut".to_owned()))], start);
        board.finish(vec![(second, TransferOutcome::Arrived)], start);
        assert_eq!(started(&mut board, start), []);
        assert_eq!(started(&mut board, at(1)), std::slice::from_ref(&first));
        board.finish(vec![(first.clone(), TransferOutcome::Failed("cut".to_owned()))], at(1));
        assert_eq!(started(&mut board, at(2)), []);
        assert_eq!(started(&mut board, at(3)), [first]);
        assert_eq!(board.deliveries.iter().map(|one| one.number).collect::<Vec<_>>(), [1]);
    }

    #[test]
    fn deletions_pass_the_writes_that_a_full_destination_refuses() {
        let (mut board, start) = (LinkScheduler::default(), Instant::now());
        let numbers = |board: &mut LinkScheduler, count: u64, now| {
            if let Some(from) = board.wants(&link(count), Lane::New, now) {
                let page = (from..count).map(|number| Unsent { hides: number == 5, ..row(number) });
                board.take(Lane::New, page.collect(), true, now);
            }
            let numbers = std::iter::from_fn(|| match board.start(true, now)? {
                Job::Send(parcel) => Some(parcel.row.number),
                Job::Offer(_) => None,
            });
            numbers.collect::<Vec<_>>()
        };
        let finish = |board: &mut LinkScheduler, row, outcome, now| {
            board.finish(vec![(BacklogItem { lane: Lane::New, row }, outcome)], now);
        };
        let full = || TransferOutcome::Full("full".to_owned());

        for number in numbers(&mut board, 3, start) {
            finish(&mut board, row(number), full(), start);
        }
        assert_eq!(numbers(&mut board, 7, start), [5]);
        finish(&mut board, Unsent { hides: true, ..row(5) }, TransferOutcome::Arrived, start);
        assert_eq!((numbers(&mut board, 7, start).len(), board.problem.as_str()), (0, "full"));

        assert_eq!(numbers(&mut board, 7, start + REST_MIN), [0]);
        finish(&mut board, row(0), TransferOutcome::Arrived, start + REST_MIN);
        assert_eq!(numbers(&mut board, 7, start + 2 * REST_MIN), [1, 2, 3, 4, 6]);
        assert_eq!(board.problem, "");
    }

    #[test]
    fn a_blocked_destination_is_tried_with_one_row_until_it_takes_one() {
        let (mut board, start) = (LinkScheduler::default(), Instant::now());
        for parcel in started(&mut board, start) {
            board.finish(vec![(parcel, TransferOutcome::Blocked("full".to_owned()))], start);
        }
        assert_eq!((started(&mut board, start).len(), board.problem.as_str()), (0, "full"));
        let [probe] = started(&mut board, start + REST_MIN).try_into().unwrap();
        board.finish(vec![(probe, TransferOutcome::Arrived)], start + REST_MIN);
        assert_eq!((started(&mut board, start + REST_MIN).len(), board.problem.as_str()), (2, ""));
    }
}
