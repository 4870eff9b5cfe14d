//! A shipment is the task that replicates one shard to one remote. It concurrently transfers queued versions, queues
//! existing ones (passes), and sends *notes*: progress reports with the recovery point of each link (a bucket and one
//! destination).
//!
//! A backlog row is removed only after a note that follows its transfer. The remote counts notes, so if it loses
//! acknowledged data, it has lost that note too, and the next note detects the loss. A rollback goes unnoticed only if
//! it happens between a transfer and its note, to a snapshot taken since the previous note, and so quickly that no note
//! fails.
//!
//! The first note asks for the last row that the remote has accepted. If the shard never had that row, the shard was
//! rolled back. It reports that in its notes, and the remote sends the shard's own versions back.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use vaultaire_cluster::error::Error;
use vaultaire_cluster::runtime::throttle::Throttle;
use vaultaire_data::region_clients;
use vaultaire_data::region_clients::pace::UNLIMITED;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::replication::{
    DELIVERIES_MAX, Delivery, LinkChange, LinkNews, ReplicasSent,
};
use vaultaire_proto::level::FOREIGN_CONTACT_LEVEL;
use vaultaire_proto::region::{
    OFFERED_MAX, ProgressReport, RegionAnswer, RegionRequest, RemoteRecoveryPoint,
};
use vaultaire_proto::row::link::{Contact, Heard, Lane, Link, LinkProgress, Links, Taken};
use vaultaire_proto::row::replication;
use vaultaire_proto::state::pass::AHEAD_MAX;
use vaultaire_proto::{BucketId, Consistency, GroupId, LinkId, Operation};
use vaultaire_router::reader::ObjectReader;
use vaultaire_runtime::workers::WorkerContext;
use vaultaire_storage::backoff::Backoff;
use vaultaire_storage::region::{Region, RegionError};

use crate::regions::board::{Job, LinkScheduler};
use crate::regions::destination::Destinations;
use crate::regions::transfer::Transfer;
use crate::regions::transfer::foreign::WriteOrder;
use crate::regions::{forwarding, rejoin, restores};

const JOBS_MAX: usize = 32;
/// The limit on concurrent jobs for existing versions, which leaves capacity for new ones.
const OLD_JOBS_MAX: usize = 24;
/// No job starts while this many deliveries wait for a note.
const UNRECORDED_MAX: usize = 4 * DELIVERIES_MAX;
/// How many refusals are committed at once.
const COMMITS_MAX: usize = 128;
/// How often the backlog is polled: while it has rows, and otherwise.
const LOOK_BUSY: Duration = Duration::from_millis(20);
const LOOK_IDLE: Duration = Duration::from_millis(100);
/// A poll reads every link, so each link lengthens the interval by this much.
const LOOK_PER_LINK: Duration = Duration::from_micros(500);
const PASS_PAUSE: Duration = Duration::from_millis(250);
/// The time between two notes: the minimum, and while idle.
const NOTE_GAP: Duration = Duration::from_millis(100);
const NOTE_IDLE: Duration = Duration::from_secs(2);
/// The timeout of a note, which may wait behind transfers that saturate the connection.
const NOTE_MAX: Duration = Duration::from_secs(15);
/// The backoff after a failed note, doubled each time. A region that comes back waits for the next note.
const REST_MIN: Duration = Duration::from_millis(500);
const BACKOFF: Backoff = Backoff::new(REST_MIN, Duration::from_secs(4));

type LinkName = (BucketId, LinkId);

/// Why a note is sent.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Occasion {
    /// The first note, which also asks for the last row that the remote has accepted.
    Contact,
    Progress,
}

pub struct Shipment {
    context: WorkerContext,
    reader: ObjectReader,
    shard: GroupId,
    remote: String,
    region: Arc<dyn Region>,
    boards: Mutex<BTreeMap<LinkName, (LinkScheduler, Arc<Transfer>)>>,
    delivered: Notify,
    limit: Arc<Throttle>,
    destinations: Destinations,
}

impl Shipment {
    pub fn new(
        context: WorkerContext,
        reader: ObjectReader,
        shard: GroupId,
        remote: &str,
        region: Arc<dyn Region>,
    ) -> Self {
        let (remote, boards, delivered) = (remote.to_owned(), Mutex::default(), Notify::new());
        let limit = Arc::new(Throttle::new(UNLIMITED));
        let destinations = Destinations::default();
        Self { context, reader, shard, remote, region, boards, delivered, limit, destinations }
    }

    pub fn limited(self, limit: Arc<Throttle>) -> Self {
        Self { limit, ..self }
    }

    /// Runs until it is dropped. No object data is read while the remote accepts no notes.
    pub async fn run(self) {
        let mut rest = REST_MIN;
        loop {
            let error = match self.make_contact().await {
                Ok(()) => {
                    rest = REST_MIN;
                    let Err(error) = tokio::try_join!(
                        self.send_rows(),
                        self.send_notes(),
                        self.continue_passes()
                    );
                    error
                }
                Err(error) => error,
            };
            self.boards.lock().clear();
            if let Err(error) = self.record_failure(error.to_string()).await {
                tracing::warn!(shard = %self.shard, remote = self.remote, %error, "the state of a remote was not recorded");
            }
            sleep(rest).await;
            rest = BACKOFF.after(rest);
        }
    }

    /// Sends the first note. No version is sent before it shows whether the shard was rolled back, because new rows
    /// would hide the lost ones.
    async fn make_contact(&self) -> Result<(), Error> {
        // Linearizable, because a new leader must not present an older receipt than the former one did.
        queries::links(
            self.context.proposer.catalog(),
            Consistency::Linearizable,
            self.shard,
            None,
        )
        .await?;
        self.note(Occasion::Contact).await.map(drop)
    }

    /// Tells the remote that no link is left, so that it stops showing a recovery point that will never advance.
    pub async fn send_final_report(self) {
        if let Err(error) = self.note(Occasion::Progress).await {
            tracing::debug!(shard = %self.shard, remote = self.remote, %error, "the recovery point could not be updated on a remote");
        }
    }

    /// The shard's links to the remote, as this node has them.
    async fn links(&self) -> Result<Links, Error> {
        let mut all =
            queries::links(self.context.proposer.catalog(), Consistency::Stale, self.shard, None)
                .await?;
        all.links
            .retain(|LinkProgress { link, .. }| link.remote == self.remote && link.is_reported());
        Ok(all)
    }

    /// The links whose rows are sent. A disabled link keeps its rows, and only appears in notes.
    async fn enabled_links(&self) -> Result<Vec<LinkProgress>, Error> {
        let mut links = self.links().await?.links;
        links.retain(|progress| !progress.link.is_disabled);
        Ok(links)
    }

    /// The worker ends a paused shipment only at its next step. Changes made until then must not be sent.
    async fn is_paused(&self) -> Result<bool, Error> {
        let remotes =
            region_clients::all(self.context.proposer.catalog(), Consistency::Stale).await?;
        Ok(remotes.iter().any(|remote| remote.name == self.remote && remote.is_paused))
    }

    async fn send_rows(&self) -> Result<Infallible, Error> {
        let (mut jobs, mut old_jobs, mut turn) = (JoinSet::new(), 0, None);
        let mut look_at = Instant::now();
        loop {
            if Instant::now() >= look_at {
                look_at = Instant::now() + self.read_rows().await?;
            }
            while jobs.len() < JOBS_MAX {
                let next = match self.next_job(true, &mut turn) {
                    None if old_jobs < OLD_JOBS_MAX => {
                        self.next_job(false, &mut turn).map(|job| (job, 1))
                    }
                    new => new.map(|job| (job, 0)),
                };
                let Some(((link, transfer, job), old)) = next else { break };
                old_jobs += old;
                jobs.spawn(async move { (link, old, transfer.run(job).await, transfer) });
            }
            tokio::select! {
                biased;
                Some(ended) = jobs.join_next() => {
                    let (link, old, outcomes, transfer) = ended.map_err(|error| Error::engine("a transfer", error))?;
                    old_jobs -= old;
                    // The link may have been removed and made again meanwhile.
                    if let Some((board, own)) = self.boards.lock().get_mut(&link)
                        && Arc::ptr_eq(own, &transfer)
                    {
                        board.finish(outcomes, Instant::now());
                    }
                    self.delivered.notify_one();
                }
                () = sleep_until(look_at) => {}
            }
        }
    }

    /// Reads the backlog rows that each link's board (scheduler) needs, and returns the delay until the next poll.
    async fn read_rows(&self) -> Result<Duration, Error> {
        let (catalog, links) = (self.context.proposer.catalog(), self.enabled_links().await?);
        let names: BTreeSet<LinkName> =
            links.iter().map(|LinkProgress { link, .. }| (link.bucket, link.id)).collect();
        self.boards.lock().retain(|name, _| names.contains(name));
        for LinkProgress { link, .. } in &links {
            let name = (link.bucket, link.id);
            if !self.boards.lock().contains_key(&name) {
                let board = (LinkScheduler::default(), Arc::new(self.transfer(link).await?));
                self.boards.lock().insert(name, board);
            }
            for lane in [Lane::New, Lane::Existing, Lane::Failed] {
                let wanted = self.with_board(name, |board| board.wants(link, lane, Instant::now()));
                let Some(from) = wanted.flatten() else { continue };
                let page = queries::unsent(
                    catalog,
                    Consistency::Stale,
                    self.shard,
                    name,
                    lane,
                    from,
                    OFFERED_MAX,
                )
                .await?;
                if !page.is_empty() && self.is_paused().await? {
                    return Ok(LOOK_IDLE);
                }

                let is_at_end = page.len() < OFFERED_MAX;
                self.with_board(name, |board| board.take(lane, page, is_at_end, Instant::now()));
            }
        }
        let is_busy =
            links.iter().any(|LinkProgress { link, .. }| link.new.count > 0 || link.is_copying());
        let per_link = LOOK_PER_LINK.saturating_mul(u32::try_from(links.len()).unwrap_or(u32::MAX));
        Ok(per_link.max(if is_busy { LOOK_BUSY } else { LOOK_IDLE }))
    }

    async fn transfer(&self, link: &Link) -> Result<Transfer, Error> {
        let proposer = self.context.proposer.clone();
        let bucket =
            queries::bucket_by_id(proposer.catalog(), Consistency::Stale, link.bucket).await?;
        let name = bucket.map(|bucket| bucket.name.to_string()).unwrap_or_default();
        Ok(Transfer {
            order: WriteOrder::new(&self.context, self.shard, link),
            destination: link.destination.clone(),
            sent_bytes: self.context.metrics.replicated_bytes(name, self.remote.clone()),
            proposer,
            reader: self.reader.clone(),
            limit: Arc::clone(&self.limit),
            bucket: link.bucket,
            source: self.source(link),
            remote: self.remote.clone(),
            region: Arc::clone(&self.region),
        })
    }

    fn source(&self, link: &Link) -> u64 {
        link.source(self.context.proposer.catalog().cluster().cluster, self.shard)
    }

    fn with_board<T>(
        &self,
        name: LinkName,
        change: impl FnOnce(&mut LinkScheduler) -> T,
    ) -> Option<T> {
        self.boards.lock().get_mut(&name).map(|(board, _)| change(board))
    }

    /// A job of the first link after `turn` that has one, so that buckets take turns.
    fn next_job(
        &self,
        of_new: bool,
        turn: &mut Option<LinkName>,
    ) -> Option<(LinkName, Arc<Transfer>, Job)> {
        let (mut boards, now) = (self.boards.lock(), Instant::now());
        if boards.values().map(|(board, _)| board.deliveries.len()).sum::<usize>() >= UNRECORDED_MAX
        {
            return None;
        }
        let (earlier, later): (Vec<_>, Vec<_>) =
            boards.iter_mut().partition(|(name, _)| Some(**name) <= *turn);
        let started = later.into_iter().chain(earlier).find_map(|(name, (board, transfer))| {
            Some((*name, Arc::clone(transfer), board.start(of_new, now)?))
        })?;
        *turn = Some(started.0);
        Some(started)
    }

    async fn continue_passes(&self) -> Result<Infallible, Error> {
        loop {
            let mut links = self.enabled_links().await?;
            links.retain(|LinkProgress { link, .. }| {
                link.is_passing() && link.existing.count < AHEAD_MAX
            });
            if links.is_empty() {
                sleep(PASS_PAUSE).await;
            }
            for LinkProgress { link, .. } in links {
                let page = Operation::ChangeLink {
                    bucket: link.bucket,
                    link: link.id,
                    change: LinkChange::ContinuePass,
                };
                self.context.proposer.commit_accepted(&self.remote, self.shard, page).await?;
            }
        }
    }

    async fn send_notes(&self) -> Result<Infallible, Error> {
        // The first note of a new link has had no recovery points.
        let mut has_news = true;
        loop {
            let began = Instant::now();
            sleep(NOTE_GAP).await;
            if !has_news {
                tokio::select! {
                    biased;
                    () = self.delivered.notified() => {}
                    () = sleep_until(began + NOTE_IDLE) => {}
                }
            }
            has_news = self.note(Occasion::Progress).await?;
        }
    }

    /// Sends the recovery points to the remote, then records its answer and the preceding deliveries in the shard.
    /// Returns whether that may have advanced a recovery point.
    async fn note(&self, occasion: Occasion) -> Result<bool, Error> {
        let mut deliveries = self.take_deliveries();
        let links = self.links().await?;
        if self.region.foreign().is_none() {
            rejoin::ensure_present(&links, &self.remote, self.context.proposer.clock().now())?;
        }

        let (mut heard, mut buckets, mut taken) = self.exchange(&links, occasion).await?;
        if let Some(store) = self.region.foreign() {
            let here = (self.context.proposer.catalog(), self.shard);
            let former = links.heard(&self.remote);
            heard.receipt = restores::receipt(here.0, heard.receipt, former).await?;
            if former.is_some_and(|former| former.receipt.round < heard.receipt.round) {
                let lost =
                    |one: &LinkProgress| restores::lost_row(&one.link, self.source(&one.link));
                taken.extend(links.links.iter().map(lost));
            }

            let confirmed = former.map(|heard| heard.at).unwrap_or_default();
            for (progress, id) in links.links.iter().zip(&mut buckets) {
                *id = self.destinations.id(here, store, &progress.link, *id, confirmed).await?;
            }
        } else {
            let proposer = &self.context.proposer;
            forwarding::offer_after_loss(proposer, self.shard, &self.remote, &links, heard).await?;
        }

        let mut taken_from = BTreeMap::<u64, Vec<Taken>>::new();
        for row in taken {
            taken_from.entry(row.source).or_default().push(row);
        }
        let mut news = Vec::new();
        for (LinkProgress { link, .. }, destination_id) in links.links.iter().zip(buckets) {
            let name = (link.bucket, link.id);
            let problem = match destination_id {
                BucketId(0) => format!("{} has no bucket {}", self.remote, link.destination),
                _ if link.new.count == 0 && !link.is_copying() => String::new(),
                _ => self.with_board(name, |board| board.problem.clone()).unwrap_or_default(),
            };
            let deliveries = deliveries.remove(&name).unwrap_or_default();
            let taken = taken_from.remove(&self.source(link)).unwrap_or_default();
            if !deliveries.is_empty()
                || !taken.is_empty()
                || problem != link.problem
                || Some(destination_id) != link.destination_id
            {
                news.push(LinkNews {
                    bucket: link.bucket,
                    link: link.id,
                    destination_id,
                    problem,
                    deliveries,
                    taken,
                });
            }
        }
        if links.contact(&self.remote).is_some_and(|contact| !contact.problem.is_empty()) {
            tracing::info!(shard = %self.shard, remote = self.remote, "a remote accepts replicas again");
        }
        self.record(Some(heard), String::new(), news.clone()).await?;
        // The remaining deliveries belong to links that were removed.
        self.boards.lock().retain(|name, _| deliveries.get(name).is_none_or(Vec::is_empty));
        for LinkNews { bucket, link, deliveries, .. } in &news {
            self.with_board((*bucket, *link), |board| board.recorded(deliveries));
        }
        Ok(!news.is_empty())
    }

    fn take_deliveries(&self) -> BTreeMap<LinkName, Vec<Delivery>> {
        let mut room = DELIVERIES_MAX;
        let mut boards = self.boards.lock();
        let taken = boards.iter_mut().map(|(name, (board, _))| {
            let count = board.deliveries.len().min(room);
            room -= count;
            (*name, board.deliveries.drain(..count).collect())
        });
        taken.collect()
    }

    /// Sends a note, and returns the answer with the ID of each link's destination and the last rows that it accepted.
    async fn exchange(
        &self,
        links: &Links,
        occasion: Occasion,
    ) -> Result<(Heard, Vec<BucketId>, Vec<Taken>), Error> {
        let recovery_point = |progress: &LinkProgress| RemoteRecoveryPoint {
            bucket: progress.link.destination.clone(),
            id: progress.link.destination_id,
            until: links.recovery_point(progress).filter(|_| !progress.link.is_copying()),
            except: progress.link.except(),
        };
        let at = self.context.proposer.clock().now().max(links.clock);
        let asked = links.links.iter().filter(|_| occasion == Occasion::Contact);
        let note = ProgressReport {
            shard: self.shard,
            shards: self.context.proposer.catalog().cluster().shards,
            receipt: links.heard(&self.remote).map(|heard| heard.receipt).unwrap_or_default(),
            sent_at: at,
            recovery_points: links.links.iter().map(recovery_point).collect(),
            lost_at: links.contact(&self.remote).map(|contact| contact.lost_at).unwrap_or_default(),
            sources: asked.map(|progress| self.source(&progress.link)).collect(),
        };
        let error = match self.ask_twice(RegionRequest::Note(note)).await {
            Ok(RegionAnswer::Noted { cluster, receipt, is_repairing, buckets, taken })
                if buckets.len() == links.links.len() =>
            {
                let notes = queries::recovery_point_notes(
                    self.context.proposer.catalog(),
                    Consistency::Stale,
                )
                .await?;
                let rolled_back_at = replication::rolled_back_at(&notes, cluster);
                return Ok((
                    Heard { cluster, receipt, at, is_repairing, rolled_back_at },
                    buckets.into_iter().map(BucketId).collect(),
                    taken,
                ));
            }
            Ok(other) => RegionError::unexpected(&other),
            Err(error) => error,
        };
        Err(Error::Unmet(format!("{} {error}", self.remote)))
    }

    /// Retries a note once. A failed note ends all transfers, which one broken connection does not justify.
    async fn ask_twice(&self, note: RegionRequest) -> Result<RegionAnswer, RegionError> {
        let twice = async {
            match self.region.ask(note.clone(), None).await {
                Err(RegionError::Unreachable(_)) => self.region.ask(note, None).await,
                answer => answer,
            }
        };
        let late = format!("it has not answered within {} s", NOTE_MAX.as_secs());
        timeout(NOTE_MAX, twice).await.unwrap_or(Err(RegionError::Unreachable(late)))
    }

    /// Records in the shard why replication is failing, so that every node can report it.
    async fn record_failure(&self, problem: String) -> Result<(), Error> {
        let links = self.links().await?;
        let now = self.context.proposer.clock().now();
        let is_recorded = |contact: &Contact| {
            contact.problem == problem && !rejoin::is_due(contact.presence, now)
        };
        if links.contact(&self.remote).is_some_and(is_recorded) {
            return Ok(());
        }
        tracing::warn!(shard = %self.shard, remote = self.remote, problem, "replication to a remote is delayed");
        self.record(None, problem, Vec::new()).await
    }

    async fn record(
        &self,
        heard: Option<Heard>,
        problem: String,
        links: Vec<LinkNews>,
    ) -> Result<(), Error> {
        let (remote, guard_percent) = (self.remote.clone(), self.context.garbage.guard_percent);
        let is_foreign = self.region.foreign().is_some()
            && self.context.proposer.catalog().supports(FOREIGN_CONTACT_LEVEL);
        let contact =
            Contact { remote, heard, problem, guard_percent, is_foreign, ..Contact::default() };
        let mut sent = ReplicasSent { contact, links };
        let refusals = sent.split_off_refusals();

        self.commit(sent).await?;
        let commits = Vec::from_iter(refusals.into_iter().map(|refusal| self.commit(refusal)));
        stream::iter(commits).buffer_unordered(COMMITS_MAX).try_collect().await
    }

    async fn commit(&self, sent: ReplicasSent) -> Result<(), Error> {
        let operation = Operation::ReplicasSent(sent);
        self.context.proposer.commit_accepted(&self.remote, self.shard, operation).await.map(drop)
    }
}
