//! `vaultaire replication`: shows, and waits for, the progress of cross-region replication. A *link* is one bucket
//! with one replication destination.

mod switchover;
mod failed;
mod verify;
pub mod remote;

use std::time::Duration;

use clap::Subcommand;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin::{self, ExistingVersions, ReceivedRecoveryPoint, ReplicationLink};
use vaultaire_runtime::grpc::names::BUCKETS;
use vaultaire_runtime::replication::backlog::{self, Backlog};

use crate::client::replication::{ask, other_sources};
use crate::client::{Client, NodeArgs, milliseconds};
use crate::output::{Output, table, time};

const WAIT_PAUSE: Duration = Duration::from_millis(200);

pub type Args = NodeArgs<Command>;

#[derive(Debug, Subcommand)]
pub enum Command {
    #[command(flatten)]
    Bucket(BucketCommand),
    /// Manage remote clusters and S3 services as replication targets.
    Remote(remote::Args),
}

#[derive(Debug, Subcommand)]
pub enum BucketCommand {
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
    /// Compare the current objects, tags, locks and version history of the source and destination
    /// buckets.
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
    /// Stop reporting skipped versions, and writes that were lost in a restore. Replicates nothing.
    Acknowledge {
        bucket: String,
        /// Only this remote.
        #[arg(long, value_name = "REMOTE")]
        to: Option<String>,
    },
    /// Let clients fail back to a bucket that still lacks writes from another region.
    AllowStaleReads {
        bucket: String,
        /// How long to allow stale reads. 0s ends the permission.
        #[arg(long = "for", default_value = "24h", value_parser = humantime::parse_duration)]
        duration: Duration,
    },
    /// Block writes until the destination has caught up, so that clients can switch regions without
    /// data loss.
    #[command(alias = "hand-over")]
    Switchover(switchover::Args),
}

pub async fn run(args: Args, output: Output) -> Result<(), Error> {
    let command = match args.command {
        Command::Remote(args) => return remote::run(args, output).await,
        Command::Bucket(command) => command,
    };

    let client = args.target.connect().await?;
    match command {
        BucketCommand::Status { bucket } => status(&client, bucket.as_deref(), output).await,
        BucketCommand::Wait { bucket, to, timeout } => {
            let until_ms = wait(&client, &bucket, to.as_deref(), timeout).await?;
            let others = other_sources(&client, &bucket, to.as_deref()).await?;
            let value =
                json!({ "bucket": bucket, "complete_until_ms": until_ms, "other_sources": others });
            output.print(&value, || {
                let until = time(until_ms);
                let text = format!("all writes to {bucket} until {until} have been replicated");
                if others.is_empty() {
                    return text;
                }
                format!(
                    "{text} from this region; for the writes made in {}, run the command there",
                    others.join(", ")
                )
            })
        }
        BucketCommand::Verify { bucket, to } => verify::run(&client, &bucket, to, output).await,
        BucketCommand::AllowDeletions { bucket } => requeue(&client, &bucket, true, output).await,
        BucketCommand::Failed { bucket, to } => failed::run(&client, &bucket, to, output).await,
        BucketCommand::Retry { bucket } => requeue(&client, &bucket, false, output).await,
        BucketCommand::Acknowledge { bucket, to } => {
            acknowledge(&client, &bucket, to, output).await
        }
        BucketCommand::AllowStaleReads { bucket, duration } => {
            allow_stale_reads(&client, &bucket, duration, output).await
        }
        BucketCommand::Switchover(args) => switchover::run(&client, args, output).await,
    }
}

async fn status(client: &Client, bucket: Option<&str>, output: Output) -> Result<(), Error> {
    let admin::GetReplicationStatusResponse { links, received, warnings, .. } =
        ask(client, bucket).await?;
    let switchovers = crate::client::switchover::recent(client, bucket).await?;
    let recovery_point_json = |recovery_point: &ReceivedRecoveryPoint| json!({ "bucket": recovery_point.bucket, "from": recovery_point.sender, "complete_until_ms": recovery_point.complete_until_ms, "except": recovery_point.except });
    let mut value = json!({
        "links": links.iter().map(to_json).collect::<Vec<_>>(),
        "received": received.iter().map(recovery_point_json).collect::<Vec<_>>(),
        "warnings": warnings,
    });
    if !switchovers.is_empty() {
        value["switchovers"] = switchovers.iter().map(crate::client::switchover::to_json).collect();
    }

    output.print(&value, || {
        let mark_row = |one: &ReceivedRecoveryPoint| {
            vec![
                one.bucket.clone(),
                one.sender.clone(),
                recovery_point(one.complete_until_ms, one.except),
            ]
        };
        let header = ["BUCKET", "TO", "LAG", "PENDING", "COMPLETE UNTIL", "EXISTING", "NOTE"];
        let sent = (!links.is_empty()).then(|| table(&header, links.iter().map(row)));
        let received = (!received.is_empty())
            .then(|| table(&["BUCKET", "FROM", "COMPLETE UNTIL"], received.iter().map(mark_row)));
        let mut tables: Vec<String> = [sent, received].into_iter().flatten().collect();
        tables.extend(switchovers.iter().map(crate::client::switchover::status_line));
        tables.extend(warnings.iter().map(|warning| format!("warning: {warning}")));
        match tables.is_empty() {
            true => "no bucket is replicated; set up replication with `vaultaire bucket replicate`"
                .to_owned(),
            false => tables.join("\n\n"),
        }
    })
}

fn recovery_point(until_ms: Option<u64>, except: u64) -> String {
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
        _ if backlog::is_copying(link) => {
            format!("{}, {} %", existing(link), link.existing_percent)
        }
        ExistingVersions::Done => existing(link).to_owned(),
        _ => "-".to_owned(),
    };
    let crossed = (link.crossed > 0)
        .then(|| format!("{} version(s) were written concurrently in both regions", link.crossed));
    let problem = match link.note.as_str() {
        "" => link.is_disabled.then(|| "the rule is disabled".to_owned()),
        note => Some(note.to_owned()),
    };
    let switchover = link.writes_blocked_until_ms.map(|until_ms| {
        let end = match until_ms {
            u64::MAX => format!("`vaultaire replication switchover {} --cancel`", link.bucket),
            _ => time(until_ms),
        };
        format!("switchover: writes are blocked until {end}")
    });
    let notes: Vec<String> = [switchover, problem, crossed].into_iter().flatten().collect();
    vec![
        link.bucket.clone(),
        to,
        lag,
        backlog::pending(link),
        recovery_point(link.complete_until_ms, backlog::exceptions(link)),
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
        "parked": link.failed,
        "held": link.held,
        "skipped": link.skipped,
        "crossed": link.crossed,
        "complete_until_ms": link.complete_until_ms,
        "existing": existing(link),
        "existing_percent": link.existing_percent,
        "is_paused": link.is_paused,
        "is_disabled": link.is_disabled,
        "lost_at_ms": link.lost_at_ms,
        "writes_blocked_until_ms": link.writes_blocked_until_ms,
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
    links.retain(backlog::is_in_use);
    match links.is_empty() {
        true => Err(Error::Unmet(format!(
            "{bucket} does not replicate to {}",
            to.unwrap_or("any region")
        ))),
        false => Ok((links, now_ms)),
    }
}

/// Returns the recovery point: the time up to which all writes have been replicated.
async fn wait(
    client: &Client,
    bucket: &str,
    to: Option<&str>,
    timeout: Duration,
) -> Result<u64, Error> {
    let began = Instant::now();
    let (mut found, until_ms) = links(client, bucket, to).await?;
    loop {
        match backlog::check(&found, until_ms) {
            Backlog::Delivered => return Ok(until_ms),
            Backlog::Pending(_) if began.elapsed() < timeout => sleep(WAIT_PAUSE).await,
            Backlog::Pending(why) | Backlog::Stalled(why) => return Err(Error::Unmet(why)),
        }
        found = links(client, bucket, to).await?.0;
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

async fn acknowledge(
    client: &Client,
    bucket: &str,
    to: Option<String>,
    output: Output,
) -> Result<(), Error> {
    let request = admin::AcknowledgeReplicationGapsRequest {
        bucket: format!("{BUCKETS}{bucket}"),
        remote: to.unwrap_or_default(),
    };
    let admin::AcknowledgeReplicationGapsResponse { skipped, had_lost_writes } =
        client.call(request).await?;

    let value = json!({ "bucket": bucket, "skipped": skipped, "had_lost_writes": had_lost_writes });
    output.print(&value, || {
        let lost = if had_lost_writes { " and the lost writes" } else { "" };
        format!(
            "{skipped} skipped version(s){lost} are no longer reported; `vaultaire replication \
             verify {bucket}` shows what still differs. At another S3 service, it checks neither \
             noncurrent versions nor keys that exist only there"
        )
    })
}

async fn allow_stale_reads(
    client: &Client,
    bucket: &str,
    duration: Duration,
    output: Output,
) -> Result<(), Error> {
    let duration_ms = milliseconds(duration);
    let request =
        admin::AllowStaleReadsRequest { bucket: format!("{BUCKETS}{bucket}"), duration_ms };
    client.call(request).await?;

    output.print(&json!({ "bucket": bucket, "duration_ms": duration_ms }), || {
        if duration.is_zero() {
            return format!("the next failback waits for {bucket} again");
        }
        format!(
            "for {}, failback does not wait for {bucket}, and clients may read older versions here \
             than in other regions",
            humantime::format_duration(duration)
        )
    })
}
