//! Sends object events to PostgreSQL databases, from the shards that this node leads. Events leave a shard's outbox
//! (its queue of undelivered events) only after their transaction commits. A crash therefore loses none, and those
//! that it repeats have no effect.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::try_join_all;
use serde_json::json;
use tokio_util::task::AbortOnDropHandle;
use vaultaire_cluster::error::Error;
use vaultaire_data::buckets;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::events::{PendingEvent, Webhook};
use vaultaire_proto::{Consistency, GroupId, Operation, TimeMs, UserId};
use vaultaire_router::http_date::iso8601;
use vaultaire_runtime::grpc::names::USERS;
use vaultaire_runtime::outbox;
use vaultaire_runtime::workers::WorkerContext;
use vaultaire_storage::backoff::Backoff;

use crate::inventory::context::AnalyticsContext;
use crate::inventory::run::problem;
use crate::postgres::connection::{Connection, storable};
use crate::postgres::objects::{ObjectWriter, sequencer};

pub const PAUSE: Duration = Duration::from_secs(1);

/// The pause between two transactions. It doubles with each failure.
const REST_MIN: Duration = Duration::from_millis(200);
const BACKOFF: Backoff = Backoff::new(REST_MIN, Duration::from_secs(10));

/// The most events in one transaction, from all shards together.
const REPORTS_MAX: usize = 4000;

const TABLE: (&str, &str) =
    ("changes", "at, event, bucket, key, version, size, who, address, shard, sequencer");

/// Adds a row for the events that a shard has dropped since the last such row. Its parameters are the shard, the
/// prefix of these rows' names, and the total number of dropped events.
const NOTE_GAP: &str = "INSERT INTO vaultaire.changes (at, event, size, shard, sequencer) \
    SELECT now(), 'ChangesLost', $3::int8 - told, $1::int4, $2 || $3 \
    FROM (SELECT coalesce(sum(size), 0) AS told FROM vaultaire.changes WHERE shard = $1::int4 AND sequencer BETWEEN $2 AND $2 || ':') AS gaps \
    WHERE told < $3::int8 ON CONFLICT DO NOTHING";

/// One task for each database, so that one that hangs delays no other. A change of settings starts a new task.
#[derive(Default)]
pub struct ChangeSenders(BTreeMap<(String, TimeMs), AbortOnDropHandle<()>>);

struct ChangeSender {
    ctx: Arc<AnalyticsContext>,
    worker: WorkerContext,
    row: Webhook,
    connection: Option<Connection>,
}

struct ShardReports {
    shard: GroupId,
    events: Vec<(u64, PendingEvent)>,
    lost: u64,
    has_more: bool,
}

/// Looks each user up once.
#[derive(Default)]
pub struct UserNames(BTreeMap<UserId, String>);

impl ChangeSenders {
    pub async fn step(&mut self, ctx: &Arc<AnalyticsContext>, worker: &WorkerContext) {
        if ctx.control.is_gateway {
            return;
        }
        let Ok(rows) = queries::webhooks(ctx.proposer.catalog(), Consistency::Stale).await else {
            return;
        };
        let mut former = std::mem::take(&mut self.0);
        for row in rows {
            let Some(database) = &row.database else { continue };
            let settings = (row.name.clone(), database.load.configured);
            let task =
                former.remove(&settings).filter(|task| !task.is_finished()).unwrap_or_else(|| {
                    let sender = ChangeSender {
                        ctx: Arc::clone(ctx),
                        worker: worker.clone(),
                        row,
                        connection: None,
                    };
                    AbortOnDropHandle::new(tokio::spawn(sender.run()))
                });
            self.0.insert(settings, task);
        }
    }
}

impl ChangeSender {
    async fn run(mut self) {
        let mut rest = REST_MIN;
        loop {
            tokio::time::sleep(rest).await;
            let Err(error) = self.send_all().await else {
                rest = REST_MIN;
                continue;
            };
            self.worker.metrics.events_failed();
            tracing::warn!(database = self.row.name, %error, "a database did not accept changes; will retry");
            self.note(problem(&error)).await;
            rest = BACKOFF.after(rest);
        }
    }

    async fn send_all(&mut self) -> Result<(), Error> {
        loop {
            let waiting = self.waiting().await?;
            if waiting.is_empty() {
                return Ok(());
            }
            let connection =
                match self.connection.take().filter(|connection| !connection.is_closed()) {
                    Some(connection) => connection,
                    None => Connection::open(&self.ctx, &self.row).await?,
                };
            self.write(&connection, &waiting).await?;
            self.connection = Some(connection);
            self.worker
                .metrics
                .events_sent(waiting.iter().map(|reports| reports.events.len()).sum());
            let remove = |reports: &ShardReports| {
                Some(outbox::remove(
                    &self.worker,
                    reports.shard,
                    &self.row.name,
                    reports.events.last()?.0,
                ))
            };
            try_join_all(Vec::from_iter(waiting.iter().filter_map(remove))).await?;
            self.note(String::new()).await;
            if waiting.iter().all(|reports| !reports.has_more) {
                return Ok(());
            }
        }
    }

    async fn waiting(&self) -> Result<Vec<ShardReports>, Error> {
        let (catalog, name, mut waiting) =
            (self.ctx.proposer.catalog(), &self.row.name, Vec::new());
        let shards =
            Vec::from_iter(self.ctx.proposer.shards().filter(|shard| (self.worker.leads)(*shard)));
        let limit = (REPORTS_MAX / shards.len().max(1)).min(queries::PAGE);
        for shard in shards {
            let outboxes = queries::outboxes(catalog, Consistency::Stale, shard).await?;
            if let Some((_, outbox)) =
                outboxes.iter().find(|(webhook, outbox)| webhook == name && outbox.waiting > 0)
            {
                let events = queries::pending_events(
                    catalog,
                    Consistency::Stale,
                    shard,
                    name.clone(),
                    limit,
                )
                .await?;
                waiting.push(ShardReports {
                    shard,
                    has_more: events.len() == limit,
                    events,
                    lost: outbox.lost,
                });
            }
        }
        Ok(waiting)
    }

    async fn write(&self, database: &Connection, waiting: &[ShardReports]) -> Result<(), Error> {
        let (mut rows, mut users, mut keys) =
            (Vec::new(), UserNames::default(), BTreeMap::<_, BTreeSet<_>>::new());
        for ShardReports { shard, events, .. } in waiting {
            for (_, event) in events {
                let who = users.of(&self.ctx, event.initiator.user).await?;
                keys.entry(&event.bucket).or_default().insert(event.key.clone());
                rows.push(json!({
                    "at": iso8601(event.at),
                    "event": event.name,
                    "bucket": event.bucket.as_str(),
                    "key": storable(event.key.as_str()),
                    "version": (!event.null).then(|| event.version.to_string()),
                    "size": event.etag.map(|_| event.size_bytes),
                    "who": who,
                    "address": event.initiator.address,
                    "shard": shard.0,
                    "sequencer": sequencer(event.change),
                }));
            }
        }
        let objects = ObjectWriter::begin(&self.ctx, database).await?;
        database.insert(TABLE, rows).await?;
        for (bucket, keys) in keys {
            objects.refresh(bucket, keys).await?;
        }
        for ShardReports { shard, lost, .. } in waiting {
            if *lost > 0 {
                database
                    .ask(
                        NOTE_GAP,
                        &[
                            &shard.0.to_string(),
                            &format!("lost-{}-", self.row.created.0),
                            &lost.to_string(),
                        ],
                    )
                    .await?;
            }
        }
        database.commit().await
    }

    /// Records the database's current problem in the catalog, unless it is recorded already.
    async fn note(&self, problem: String) {
        let name = self.row.name.clone();
        let rows = queries::webhooks(self.ctx.proposer.catalog(), Consistency::Stale)
            .await
            .unwrap_or_default();
        if rows.iter().any(|row| {
            row.name == name && row.database.as_ref().is_some_and(|known| known.problem != problem)
        }) && let Err(error) =
            self.ctx.control.propose("a database", Operation::NoteDelivery { name, problem }).await
        {
            tracing::debug!(%error, "the status of a database could not be recorded; will retry");
        }
    }
}

impl UserNames {
    pub async fn of(
        &mut self,
        ctx: &AnalyticsContext,
        user: Option<UserId>,
    ) -> Result<Option<String>, Error> {
        let Some(user) = user else { return Ok(None) };
        if let Some(name) = self.0.get(&user) {
            return Ok(Some(name.clone()));
        }
        let name = storable(&buckets::owner(&ctx.proposer, user).await?.replacen(USERS, "", 1));
        Ok(Some(self.0.entry(user).or_insert(name).clone()))
    }
}
