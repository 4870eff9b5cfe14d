//! `vaultaire site switchover` and `failback`: move the clients of all shared buckets to another site.

use std::time::Duration;

use serde_json::json;
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin;

use crate::client::switchover::{self, Checks};
use crate::client::{Client, milliseconds};
use crate::output::Output;

#[derive(Debug, clap::Args)]
pub struct SwitchoverArgs {
    /// The site that clients switch to.
    #[arg(long, value_name = "SITE", required_unless_present = "cancel")]
    to: Option<String>,
    #[command(flatten)]
    checks: Checks,
    /// Stop a switchover or failback in progress, and accept writes at this site again.
    #[arg(long, conflicts_with_all = ["to", "timeout", "no_verify", "ignore_uploads"])]
    cancel: bool,
}

#[derive(Debug, clap::Args)]
pub struct FailbackArgs {
    /// The site that clients return to.
    #[arg(long, value_name = "SITE")]
    to: String,
    /// How long to keep blocking writes here after the other site has caught up, while you redirect
    /// clients.
    #[arg(long, default_value = "5m", value_parser = humantime::parse_duration)]
    hold: Duration,
    #[command(flatten)]
    checks: Checks,
}

pub async fn switch_over(
    client: &Client,
    args: SwitchoverArgs,
    output: Output,
) -> Result<(), Error> {
    match args.to {
        Some(to) => run(client, args.checks.request(to, u64::MAX), output).await,
        None => cancel(client, output).await,
    }
}

pub async fn fail_back(client: &Client, args: FailbackArgs, output: Output) -> Result<(), Error> {
    run(client, args.checks.request(args.to, milliseconds(args.hold)), output).await
}

async fn run(
    client: &Client,
    request: admin::StartSwitchoverRequest,
    output: Output,
) -> Result<(), Error> {
    let request = admin::StartSwitchoverRequest { is_site: true, ..request };
    let done = switchover::run(client, request, output).await?;

    let value = json!({
        "site": done.to,
        "buckets": done.buckets,
        "complete_until_ms": done.complete_until_ms,
        "is_verified": done.compares,
        "unreplicated_versions": done.unreplicated_versions,
        "writes_blocked_until_ms": done.writes_blocked_until_ms,
    });
    output.print(&value, || switchover::success(&done))
}

async fn cancel(client: &Client, output: Output) -> Result<(), Error> {
    let blocked = client.call(admin::CancelSiteSwitchoverRequest {}).await?.blocked_buckets;

    output.print(&json!({ "blocked_buckets": blocked }), || {
        let remaining = blocked.iter().map(|name| {
            format!(
                "\n{name} stays blocked until `vaultaire replication switchover {name} --cancel`"
            )
        });
        format!("no switchover blocks this site{}", remaining.collect::<String>())
    })
}
