//! `vaultaire replication`: how far buckets have got in other regions.

mod failed;
mod verify;

use std::time::Duration;

use clap::Subcommand;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin::{self, ExistingVersions, ReceivedMark, ReplicationLink};
use vaultaire_runtime::grpc::names::BUCKETS;

use crate::client::{Client, NodeArgs};
use crate::output::{Output, bytes, table, time};

const WAIT_PAUSE: Duration = Duration::from_millis(200);

pub type Args = NodeArgs<Command>;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Show the replication lag, backlog and recovery point for each destination.
    Status { bucket: Option<String> },
    /// Wait until all earlier writes have been replicated.
    Wait {
        bucket: String,
        /// Only this remote.
        #[arg(long, value_name = "REMOTE")]
        to: Option<String>,
        /// The maximum time to wait.
        #[arg(long, default_value = "10m", value_parser = humantime::parse_duration)]
        timeout: Duration,
    },
    /// Compare the object versions of the source and destination buckets.
    Verify {
        bucket: String,
        /// Only this remote.
        #[arg(long, value_name = "REMOTE")]
        to: Option<String>,
    },
    /// Replicate the delete markers blocked by the mass-deletion guard, and suspend the guard for
    /// one hour.
    #[command(alias = "release")]
    AllowDeletions { bucket: String },
    /// List the versions that could not be replicated, with the reason for each.
    Failed {
        bucket: String,
        /// Only this remote.
        #[arg(long, value_name = "REMOTE")]
        to: Option<String>,
    },
    /// Retry failed versions now.
    Retry { bucket: String },
    /// Block writes until the destination has caught up, so that clients can switch regions without
    /// data loss.
    #[command(alias = "hand-over")]
    Switchover(SwitchoverArgs),
}

#[derive(Debug, clap::Args)]
pub struct SwitchoverArgs {
    bucket: String,
    /// The remote that clients switch to.
    #[arg(long, value_name = "REMOTE", required_unless_present = "cancel")]
    to: Option<String>,
    /// How long to keep blocking writes after the destination has caught up, while you redirect
    /// clients.
    #[arg(long, default_value = "10s", value_parser = humantime::parse_duration)]
    hold: Duration,
    /// Keep blocking writes until --cancel.
    #[arg(long, alias = "stay", conflicts_with = "hold")]
    hold_until_cancel: bool,
    /// Abort and accept writes again if the destination has not caught up within this time.
    #[arg(long, default_value = "5m", value_parser = humantime::parse_duration)]
    timeout: Duration,
    /// Accept writes again.
    #[arg(long, conflicts_with_all = ["hold", "hold_until_cancel", "timeout"])]
    cancel: bool,
}

pub async fn run(args: Args, output: Output) -> Result<(), Error> {
    let client = args.target.connect().await?;
    match args.command {
        Command::Status { bucket } => status(&client, bucket.as_deref(), output).await,
        Command::Wait { bucket, to, timeout } => {
            let until_ms = wait(&client, &bucket, to.as_deref(), timeout).await?;
            let value = json!({ "bucket": bucket, "complete_until_ms": until_ms });
            output.print(&value, || {
                format!("all writes to {bucket} until {} have been replicated", time(until_ms))
            })
        }
        Command::Verify { bucket, to } => verify::run(&client, &bucket, to, output).await,
        Command::AllowDeletions { bucket } => requeue(&client, &bucket, true, output).await,
        Command::Failed { bucket, to } => failed::run(&client, &bucket, to, output).await,
        Command::Retry { bucket } => requeue(&client, &bucket, false, output).await,
        Command::Switchover(args) => switchover(&client, args, output).await,
    }
}

async fn ask(
    client: &Client,
    bucket: Option<&str>,
) -> Result<admin::GetReplicationStatusResponse, Error> {
    let bucket = bucket.map(|name| format!("{BUCKETS}{name}")).unwrap_or_default();
    client.call(admin::GetReplicationStatusRequest { bucket }).await
}

async fn status(client: &Client, bucket: Option<&str>, output: Output) -> Result<(), Error> {
    let admin::GetReplicationStatusResponse { links, received, .. } = ask(client, bucket).await?;
    let mark_json = |mark: &ReceivedMark| json!({ "bucket": mark.bucket, "from": mark.sender, "complete_until_ms": mark.complete_until_ms, "except": mark.except });
    let value = json!({
        "links": links.iter().map(to_json).collect::<Vec<_>>(),
        "received": received.iter().map(mark_json).collect::<Vec<_>>(),
    });
    output.print(&value, || {
        let mark_row = |one: &ReceivedMark| {
            vec![one.bucket.clone(), one.sender.clone(), mark(one.complete_until_ms, one.except)]
        };
        let header = ["BUCKET", "TO", "LAG", "PENDING", "COMPLETE UNTIL", "EXISTING", "NOTE"];
        let sent = (!links.is_empty()).then(|| table(&header, links.iter().map(row)));
        let received = (!received.is_empty())
            .then(|| table(&["BUCKET", "FROM", "COMPLETE UNTIL"], received.iter().map(mark_row)));
        let tables: Vec<String> = [sent, received].into_iter().flatten().collect();
        match tables.is_empty() {
            true => "no bucket is replicated; set up replication with `vaultaire bucket replicate`"
                .to_owned(),
            false => tables.join("\n\n"),
        }
    })
}

pub fn waiting(link: &ReplicationLink) -> String {
    match link.waiting {
        0 => "0".to_owned(),
        count => format!("{count} ({})", bytes(link.waiting_bytes)),
    }
}

fn mark(until_ms: Option<u64>, except: u64) -> String {
    match (until_ms, except) {
        (None, _) => "-".to_owned(),
        (Some(until_ms), 0) => time(until_ms),
        (Some(until_ms), _) => format!("{}, except {except}", time(until_ms)),
    }
}

fn existing(link: &ReplicationLink) -> &'static str {
    match link.existing() {
        ExistingVersions::Unspecified => "none",
        ExistingVersions::Copying => "copying",
        ExistingVersions::Refilling => "refilling",
        ExistingVersions::Done => "done",
    }
}

fn is_copying(link: &ReplicationLink) -> bool {
    matches!(link.existing(), ExistingVersions::Copying | ExistingVersions::Refilling)
}

fn row(link: &ReplicationLink) -> Vec<String> {
    let to = match link.destination == link.bucket {
        true => link.remote.clone(),
        false => format!("{}/{}", link.remote, link.destination),
    };
    let lag = match link.lag_ms {
        ..60_000 => format!("{:.1} s", link.lag_ms as f64 / 1000.0),
        lag_ms => humantime::format_duration(Duration::from_secs(lag_ms / 60_000 * 60)).to_string(),
    };
    let existing = match link.existing() {
        _ if is_copying(link) => format!("{}, {} %", existing(link), link.existing_percent),
        ExistingVersions::Done => existing(link).to_owned(),
        _ => "-".to_owned(),
    };
    let crossed = (link.crossed > 0)
        .then(|| format!("{} version(s) were written concurrently in both regions", link.crossed));
    let notes: Vec<String> = Some(link.note.clone())
        .filter(|note| !note.is_empty())
        .into_iter()
        .chain(crossed)
        .collect();
    vec![
        link.bucket.clone(),
        to,
        lag,
        waiting(link),
        mark(link.complete_until_ms, link.parked + link.held),
        existing,
        notes.join("; "),
    ]
}

fn to_json(link: &ReplicationLink) -> Value {
    json!({
        "bucket": link.bucket,
        "remote": link.remote,
        "destination": link.destination,
        "lag_ms": link.lag_ms,
        "waiting": link.waiting,
        "waiting_bytes": link.waiting_bytes,
        "parked": link.parked,
        "held": link.held,
        "crossed": link.crossed,
        "complete_until_ms": link.complete_until_ms,
        "existing": existing(link),
        "existing_percent": link.existing_percent,
        "is_paused": link.is_paused,
        "note": link.note,
    })
}

/// The links of a bucket to one remote or to all, and the cluster's time.
async fn links(
    client: &Client,
    bucket: &str,
    to: Option<&str>,
) -> Result<(Vec<ReplicationLink>, u64), Error> {
    let admin::GetReplicationStatusResponse { mut links, now_ms, .. } =
        ask(client, Some(bucket)).await?;
    links.retain(|link| to.is_none_or(|to| link.remote == to));
    match links.is_empty() {
        true => Err(Error::Unmet(format!(
            "{bucket} does not replicate to {}",
            to.unwrap_or("any region")
        ))),
        false => Ok((links, now_ms)),
    }
}

/// Returns the time until which everything has arrived.
async fn wait(
    client: &Client,
    bucket: &str,
    to: Option<&str>,
    timeout: Duration,
) -> Result<u64, Error> {
    let (began, (mut found, until_ms)) = (Instant::now(), links(client, bucket, to).await?);
    loop {
        let is_behind =
            |link: &&ReplicationLink| link.complete_until_ms < Some(until_ms) || is_copying(link);
        let stuck = match found.iter().find(is_behind) {
            Some(link) if link.is_paused || began.elapsed() >= timeout => Some(link),
            Some(_) => {
                sleep(WAIT_PAUSE).await;
                found = links(client, bucket, to).await?.0;
                continue;
            }
            None => found.iter().find(|link| link.parked + link.held > 0),
        };
        let Some(link) = stuck else { return Ok(until_ms) };
        let why = if link.note.is_empty() {
            format!("{} still pending", waiting(link))
        } else {
            link.note.clone()
        };
        return Err(Error::Unmet(format!(
            "{bucket} is not fully replicated to {}: {why}",
            link.remote
        )));
    }
}

async fn requeue(client: &Client, bucket: &str, held: bool, output: Output) -> Result<(), Error> {
    let count = client
        .call(admin::RequeueReplicasRequest { bucket: format!("{BUCKETS}{bucket}"), held })
        .await?
        .count;
    output.print(&json!({ "bucket": bucket, "count": count }), || match held {
        true => format!("{count} delete marker(s) queued for replication; the mass-deletion guard is suspended for one hour"),
        false => format!("{count} version(s) queued for retry"),
    })
}

/// The refusal ends by itself, so a command that is killed does not leave a bucket that nobody can write.
async fn switchover(client: &Client, args: SwitchoverArgs, output: Output) -> Result<(), Error> {
    let SwitchoverArgs { bucket, to, hold, hold_until_cancel, timeout, cancel } = args;
    let refuse = async |duration: Duration| {
        let duration_ms = u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
        client
            .call(admin::HandOverBucketRequest {
                bucket: format!("{BUCKETS}{bucket}"),
                duration_ms,
            })
            .await
    };
    let Some(to) = to.filter(|_| !cancel) else {
        refuse(Duration::ZERO).await?;
        return output
            .print(&json!({ "bucket": bucket }), || format!("{bucket} accepts writes again"));
    };
    // Clients are refused only for what they write meanwhile.
    wait(client, &bucket, Some(&to), timeout).await?;
    refuse(timeout.saturating_add(Duration::from_secs(60))).await?;
    let waited = wait(client, &bucket, Some(&to), timeout).await;
    let hold = if hold_until_cancel { Duration::MAX } else { hold };
    refuse(if waited.is_ok() { hold } else { Duration::ZERO }).await?;
    output.print(&json!({ "bucket": bucket, "remote": to, "complete_until_ms": waited? }), || {
        let how_long = match hold_until_cancel {
            true => format!("until `vaultaire replication switchover {bucket} --cancel`"),
            false => format!("for {} more", humantime::format_duration(hold)),
        };
        format!(
            "{to} has all of {bucket}: redirect clients there now; writes are blocked here {how_long}"
        )
    })
}
