//! `vaultaire replication switchover`: moves the clients of one bucket to another region.

use std::time::Duration;

use serde_json::json;
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin;
use vaultaire_runtime::grpc::names::BUCKETS;

use crate::client::switchover::{self, Checks};
use crate::client::{Client, milliseconds};
use crate::output::Output;

#[derive(Debug, clap::Args)]
#[group(id = "switchover")]
pub struct Args {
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
    #[command(flatten)]
    checks: Checks,
    /// Stop a switchover in progress, and accept writes again.
    #[arg(long, conflicts_with_all = ["hold", "hold_until_cancel", "timeout", "no_verify", "ignore_uploads"])]
    cancel: bool,
}

pub async fn run(client: &Client, args: Args, output: Output) -> Result<(), Error> {
    let name = args.bucket;
    let bucket = format!("{BUCKETS}{name}");
    let Some(to) = args.to.filter(|_| !args.cancel) else {
        client.call(admin::BlockBucketWritesRequest { bucket, duration_ms: 0 }).await?;
        return output.print(&json!({ "bucket": name }), || format!("{name} accepts writes again"));
    };

    let hold_ms = if args.hold_until_cancel { u64::MAX } else { milliseconds(args.hold) };
    let request = admin::StartSwitchoverRequest { bucket, ..args.checks.request(to, hold_ms) };
    let done = switchover::run(client, request, output).await?;

    let value = json!({
        "bucket": name,
        "remote": done.to,
        "complete_until_ms": done.complete_until_ms,
        "is_verified": done.compares,
    });
    output.print(&value, || switchover::success(&done))
}
