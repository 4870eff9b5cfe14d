//! The way home: rounds over all deviations, while clients make new ones. Once a round is short, writes wait for a
//! last one. They never wait for an obstacle.

use futures::{FutureExt, StreamExt, stream};
use tokio::time::{Instant, timeout};
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::{ListItem, ListUploads, queries};
use vaultaire_proto::object::VersionEntry;
use vaultaire_proto::row::custody::Deviation;
use vaultaire_proto::row::origin::AdoptionMode;
use vaultaire_proto::{GroupId, ObjectKey};

use super::remains::Deleter;
use super::steward::Progress;
use super::{Estate, FRESH, KEYS_AT_ONCE, STEP_MAX};
use crate::tiers::mover::MoveLimits;
use crate::workers::WorkerContext;

const PAGE: usize = 256;
const OBJECTS_AT_ONCE: usize = 8;

struct Round<'a> {
    context: &'a WorkerContext,
    estate: &'a Estate<'a>,
    limits: &'a MoveLimits,
    /// The first of each. One key does not keep the others from going home.
    held: Option<String>,
    failure: Option<Error>,
}

pub async fn step(
    context: &WorkerContext,
    estate: &Estate<'_>,
    deleter: &mut Deleter,
    limits: &MoveLimits,
) -> Result<Progress, Error> {
    let (began, mut round) = (
        Instant::now(),
        Round { context, estate, limits, held: None, failure: None }.run(deleter).boxed(),
    );
    if estate.mode == AdoptionMode::Returning {
        let progress = round.await?;
        if progress == Progress::Made && began.elapsed() < STEP_MAX {
            estate.enter(Some(AdoptionMode::Closing)).await?;
        }
        return Ok(progress);
    }
    let outcome = timeout(STEP_MAX, &mut round).await;
    let is_home =
        matches!(outcome, Ok(Ok(Progress::Made))) && estate.totals().await?.deviations == 0;
    let entered = estate
        .enter(Some(if is_home { AdoptionMode::Clearing } else { AdoptionMode::Returning }))
        .await;
    // A round that is cut off would leave its claims to expire.
    let outcome = match outcome {
        Ok(outcome) => outcome,
        Err(_) => round.await,
    };
    entered.and(outcome).map(|progress| {
        if is_home || progress != Progress::Made { progress } else { Progress::Idle }
    })
}

impl Round<'_> {
    async fn run(mut self, deleter: &mut Deleter) -> Result<Progress, Error> {
        // It replaces objects at the origin, and releases those here.
        self.context.may_delete().await?;
        let (catalog, row) = (self.context.proposer.catalog(), self.estate.row());
        for shard in self.context.proposer.shards() {
            let mut from = Some(String::new());
            while let Some(key) = from {
                let page = queries::deviations(catalog, FRESH, shard, row.id, key, PAGE).await?;
                from = page.get(PAGE - 1).map(|last| format!("{}\0", last.key));
                let now = queries::bucket_by_id(catalog, FRESH, row.id).await?;
                if now.and_then(|now| now.rules.adoption) != Some(self.estate.mode) {
                    return Ok(Progress::Idle);
                }
                if queries::cluster_status(catalog, FRESH).await?.transitions_paused_at.is_some() {
                    return Ok(Progress::Held(
                        "moves are paused; they go on with `vaultaire tier resume`".to_owned(),
                    ));
                }
                self.carry(shard, page, deleter).await?;
            }
        }
        self.failure.take().map_or(Ok(()), Err)?;
        Ok(self.held.take().or(self.open_upload().await?).map_or(Progress::Made, Progress::Held))
    }

    async fn carry(
        &mut self,
        shard: GroupId,
        page: Vec<Deviation>,
        deleter: &mut Deleter,
    ) -> Result<(), Error> {
        let Self { context, estate, limits, .. } = *self;
        let (mut objects, mut deleted) = (Vec::new(), Vec::new());
        for row in page {
            if let Some(why) = self.hindrance(shard, &row).await? {
                self.held.get_or_insert(format!("{:?} {why}", row.key.as_str()));
                continue;
            }
            let head = queries::version_without_parts(
                context.proposer.catalog(),
                FRESH,
                estate.row().id,
                row.key.clone(),
                None,
            );
            match head.await?.and_then(VersionEntry::object) {
                Some(head) if head.is_original() || row.is_moved && row.remnant.is_some() => {
                    objects.push((row.key, 0))
                }
                Some(head) => objects.push((row.key, head.size_bytes)),
                None => deleted.push(row),
            }
        }
        for batch in deleted.chunks(KEYS_AT_ONCE) {
            match deleter.delete(context, estate, batch).await {
                Ok(Progress::Made | Progress::Idle) => {}
                Ok(Progress::Held(why)) => _ = self.held.get_or_insert(why),
                Err(error) => _ = self.failure.get_or_insert(error),
            }
        }
        if !objects.is_empty() {
            estate.check_deed().await?;
            context.may_delete().await?;
        }
        let sends = Vec::from_iter(
            objects.into_iter().map(|(key, size_bytes)| send(estate, limits, key, size_bytes)),
        );
        let outcomes: Vec<_> =
            stream::iter(sends).buffer_unordered(OBJECTS_AT_ONCE).collect().await;
        self.failure = self.failure.take().or(outcomes.into_iter().find_map(Result::err));
        Ok(())
    }

    /// Why a key is left alone in this round.
    async fn hindrance(&self, shard: GroupId, row: &Deviation) -> Result<Option<String>, Error> {
        let (proposer, bucket) = (&self.context.proposer, self.estate.row());
        if row.is_claimed(proposer.clock().now()) {
            return Ok(Some(
                "waits for gc.drain, since a request for it got no answer and may still arrive"
                    .to_owned(),
            ));
        }
        let strays =
            queries::strays(proposer.catalog(), FRESH, shard, bucket.id, row.key.to_string(), 1)
                .await?;
        Ok(strays.iter().any(|stray| stray.key == row.key).then(|| {
            format!(
                "was changed both here and at the store; decide with `vaultaire adopt resolve {}`",
                bucket.name
            )
        }))
    }

    /// The store would not know an upload that was begun here. The mover ends those of moves.
    async fn open_upload(&self) -> Result<Option<String>, Error> {
        let list = ListUploads { bucket: self.estate.row().id, limit: 1, ..ListUploads::default() };
        let page = queries::list_uploads(self.context.proposer.catalog(), FRESH, list).await?;
        let Some(ListItem::Entry(upload)) = page.items.first() else { return Ok(None) };
        Ok(Some(format!(
            "the upload {} of {:?} is open; it must be completed, or aborted with `aws s3api abort-multipart-upload`",
            upload.id,
            upload.key.as_str()
        )))
    }
}

async fn send(
    estate: &Estate<'_>,
    limits: &MoveLimits,
    key: ObjectKey,
    size_bytes: u64,
) -> Result<bool, Error> {
    limits.bytes.take(size_bytes).await;
    let outcome = estate.bucket.send_home(&key, estate.custody.terms).await;
    outcome.map_err(|error| {
        Error::Unmet(format!("{:?} cannot go home: {}", key.as_str(), error.message()))
    })
}
