//! Writes this node's buffered access log lines to the internal bucket every few minutes, or earlier if there are many.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::peer_services::command_level::CommandLevelCheck;
use vaultaire_learner::logs::csv;
use vaultaire_proto::row::Bucket;
use vaultaire_proto::{Clock, NodeId, Operation, TimeMs};
use vaultaire_runtime::access_buffer::AccessLogBuffer;
use vaultaire_runtime::metrics::Metrics;

use super::objects::InternalBucket;
use super::{MOVES, PREFIX};

pub const PAUSE: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub struct AccessLogWriter {
    notes: Arc<AccessLogBuffer>,
    objects: InternalBucket,
    support: CommandLevelCheck,
    metrics: Arc<Metrics>,
    clock: Arc<dyn Clock>,
    run: NodeRun,
    every: Duration,
    /// Number of parts stored since the start of the node. The names of parts include it.
    stored: u64,
    next: Instant,
}

/// Identifies one run of a node's process. It is included in the names of log parts.
#[derive(Clone, Copy, Debug)]
pub struct NodeRun {
    pub node: NodeId,
    pub incarnation: u64,
}

impl AccessLogWriter {
    pub fn new(
        notes: Arc<AccessLogBuffer>,
        objects: InternalBucket,
        support: CommandLevelCheck,
        metrics: Arc<Metrics>,
        run: NodeRun,
        every: Duration,
    ) -> Self {
        let clock = objects.proposer.shared_clock();
        let next = Instant::now() + every;
        Self { notes, objects, support, metrics, clock, run, every, stored: 0, next }
    }

    pub async fn step(&mut self) {
        if self.next <= Instant::now() || self.notes.is_half_full() {
            self.next = Instant::now() + self.every;
            self.store().await;
        }
    }

    /// Stores all buffered lines. The node also calls this when it stops. Lines that cannot be stored are dropped and
    /// counted, so that a failure does not exhaust memory.
    pub async fn store(&mut self) {
        if self.notes.is_empty() {
            return;
        }
        let bucket = match self.bucket().await {
            Ok(bucket) => bucket,
            // Lines wait in the buffers until every node runs a release that supports the bucket.
            Err(error) => {
                tracing::debug!(%error, "the access log cannot be stored until its bucket exists");
                return;
            }
        };
        let moves = self.notes.take_moves();
        if !moves.is_empty() {
            let name = self.next_name(MOVES, "jsonl");
            if let Err(error) = self.objects.put(&bucket, &name, Bytes::from(moves)).await {
                // Little is lost, because each object's metadata also records its last move.
                tracing::warn!(%error, "tier moves could not be recorded");
            }
        }
        let (lines, dropped) = self.notes.take();
        self.metrics.accesses_dropped(dropped);
        if lines.is_empty() {
            return;
        }
        let count = lines.iter().filter(|byte| **byte == b'\n').count();
        match self.write(&bucket, lines).await {
            Ok(()) => self.metrics.accesses_stored(count),
            Err(error) => {
                self.metrics.accesses_dropped(count);
                tracing::warn!(%error, requests = count, "a part of the access log could not be stored and is lost");
            }
        }
    }

    async fn write(&mut self, bucket: &Bucket, lines: Vec<u8>) -> Result<(), Error> {
        let failed = |why: String| Error::Engine { what: "gzip", why };
        // Compressing some hundred thousand lines would block the requests on this thread for too long.
        let table = tokio::task::spawn_blocking(move || csv::compress_table(&lines)).await;
        let table = table.map_err(|error| failed(error.to_string()))?;
        let table = table.map_err(|error| failed(error.to_string()))?;
        let name = self.next_name(PREFIX, "csv.gz");
        self.objects.put(bucket, &name, Bytes::from(table)).await?;
        self.stored += 1;
        Ok(())
    }

    fn next_name(&self, prefix: &str, kind: &str) -> String {
        let now = self.notes.clock.running(self.clock.now());
        format!("{prefix}{}.{kind}", part_name(now, self.run, self.stored + 1))
    }

    async fn bucket(&self) -> Result<Bucket, Error> {
        match self.objects.bucket().await? {
            Some(bucket) if bucket.settled => Ok(bucket),
            Some(_) | None => {
                self.support.ensure(&Operation::CreateLogBucket).await?;
                self.objects.make_bucket().await
            }
        }
    }
}

/// The unique name of a log part. Names sort by time.
fn part_name(now: TimeMs, NodeRun { node, incarnation }: NodeRun, number: u64) -> String {
    let ms = i64::try_from(now.0).unwrap_or(i64::MAX);
    let time = chrono::DateTime::from_timestamp_millis(ms).unwrap_or_default();
    let time = time.format("%Y/%m/%d/%H%M%S");
    format!("{time}-node-{node}-{incarnation}-{number}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_sort_by_time_and_show_what_is_missing() {
        let at = TimeMs(1_790_000_000_000);
        let life = NodeRun { node: NodeId(3), incarnation: 8 };
        assert_eq!(part_name(at, life, 2), "2026/09/21/141320-node-3-8-2");
    }
}
