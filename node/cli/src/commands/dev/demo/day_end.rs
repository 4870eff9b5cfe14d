//! Waits until the cluster has done the work of a simulated day: the access log, the plan and its moves.

use std::cell::Cell;
use std::time::{Duration, Instant};

use vaultaire_cluster::error::Error;
use vaultaire_learner::live::savings::Savings;
use vaultaire_learner::logs::csv;
use vaultaire_proto::prices::calendar::DAY_S;
use vaultaire_runtime::admin;

use crate::client::{Client, refused};

const POLL: Duration = Duration::from_millis(100);

/// A wait ends after this time without progress. A person may have stopped a node to see what happens.
const STALL_MAX: Duration = Duration::from_secs(60);

/// A wait also ends after this many failed calls in a row, because the stopped node may be the one that is asked.
const FAILURES_MAX: u32 = 20;

pub struct DayEnd<'client> {
    client: &'client Client,
    /// The moves that did not end on an earlier day. No later day waits for them.
    stalled_moves: u64,
}

impl<'client> DayEnd<'client> {
    pub fn new(client: &'client Client) -> Self {
        Self { client, stalled_moves: 0 }
    }

    pub async fn wait_for_log(&self, began_s: u64, requests: u64) {
        let mut wait = Wait::until(0);
        loop {
            let logged = logged_since(self.client, began_s).await.ok();
            if !wait.continues(logged.map(|logged| requests.saturating_sub(logged))).await {
                return;
            }
        }
    }

    pub async fn wait_for_tiering(&mut self, began_s: u64) {
        let mut wait = Wait::until(0);
        loop {
            let planned_s = ledger(self.client).await.map(|savings| savings.until);
            let days_behind = planned_s.map(|until_s| began_s.saturating_sub(until_s) / DAY_S);
            if !wait.continues(days_behind).await {
                break;
            }
        }

        let mut wait = Wait::until(self.stalled_moves);
        while wait.continues(moving_objects(self.client).await.ok()).await {}
        self.stalled_moves = wait.left.unwrap_or(0);
    }
}

pub async fn ledger(client: &Client) -> Option<Savings> {
    let found = client.call(admin::GetSavingsRequest {}).await.ok()?;
    serde_json::from_str(&found.savings_json).ok()
}

/// A wait for a count to fall.
struct Wait {
    goal: u64,
    /// The lowest count so far.
    left: Option<u64>,
    progressed_at: Instant,
    failures: u32,
}

impl Wait {
    fn until(goal: u64) -> Self {
        Self { goal, left: None, progressed_at: Instant::now(), failures: 0 }
    }

    /// Takes the present count, or `None` if it could not be read. Pauses if the count must be read again.
    async fn continues(&mut self, count: Option<u64>) -> bool {
        self.failures = if count.is_some() { 0 } else { self.failures + 1 };
        if count.is_some_and(|count| self.left.is_none_or(|left| count < left)) {
            self.left = count;
            self.progressed_at = Instant::now();
        }

        let is_reached = count.is_some_and(|count| count <= self.goal);
        if is_reached || self.failures >= FAILURES_MAX || self.progressed_at.elapsed() > STALL_MAX {
            return false;
        }

        tokio::time::sleep(POLL).await;
        true
    }
}

/// The number of requests since a time that the nodes have stored in the access log.
async fn logged_since(client: &Client, since_s: u64) -> Result<u64, Error> {
    let mut chunks = client.call(admin::ReadAccessLogRequest {}).await?;
    let mut tables = Vec::new();
    let mut is_log = false;

    while let Some(chunk) = chunks.message().await.map_err(refused)? {
        if !chunk.name.is_empty() {
            is_log = chunk.name.ends_with(".csv.gz");
        }
        if is_log {
            tables.extend(chunk.chunk);
        }
    }
    if tables.is_empty() {
        return Ok(0);
    }

    let count = Cell::new(0);
    let select = |at_s: u64, _: &str| -> Option<String> {
        count.set(count.get() + u64::from(at_s >= since_s));
        None
    };
    csv::select_lines(&tables, &select).map_err(|error| Error::engine("the access log", error))?;
    Ok(count.get())
}

async fn moving_objects(client: &Client) -> Result<u64, Error> {
    let tiers = client.call(admin::ListTiersRequest::default()).await?;
    Ok(if tiers.paused_since_ms.is_some() { 0 } else { tiers.moving_objects })
}
