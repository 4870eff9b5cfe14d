//! `vaultaire replication switchover`: blocks writes until clients would find the same objects in another
//! region. An empty queue does not prove that, so the two buckets are compared as well.

use std::time::Duration;

use serde_json::json;
use tokio::time::{Instant, sleep, timeout_at};
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin;
use vaultaire_runtime::grpc::names::BUCKETS;

use super::comparison::{self, Comparison, Differences};
use super::{ask, milliseconds, verify, wait};
use crate::applied;
use crate::client::Client;
use crate::output::Output;

/// The block outlasts the command's timeout by this much.
const BLOCK_MARGIN: Duration = Duration::from_secs(60);
/// For so long a failed comparison is repeated, if writes of other regions may be on their way.
const SETTLE_MAX: Duration = Duration::from_secs(10);
const SETTLE_PAUSE: Duration = Duration::from_secs(1);
/// So many keys of each sort are named in an error.
const NAMED_MAX: usize = 3;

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
    /// Abort and accept writes again if the destination has not caught up and been compared within
    /// this time.
    #[arg(long, default_value = "5m", value_parser = humantime::parse_duration)]
    timeout: Duration,
    /// Only wait for the replication backlog, and do not compare the buckets.
    #[arg(long)]
    no_verify: bool,
    /// Continue although multipart uploads are open. Their clients must start them again.
    #[arg(long)]
    ignore_uploads: bool,
    /// Accept writes again.
    #[arg(long, conflicts_with_all = ["hold", "hold_until_cancel", "timeout", "no_verify", "ignore_uploads"])]
    cancel: bool,
}

/// The refusal ends by itself, so a command that is killed does not leave a bucket that nobody can write.
pub async fn run(client: &Client, args: Args, output: Output) -> Result<(), Error> {
    let step = args.to.as_ref().filter(|_| !args.cancel).map(|to| format!("switch over to {to}"));
    let advice = format!(
        "`vaultaire replication status {0}` shows whether writes are blocked; repeat the command, \
         or run `vaultaire replication switchover {0} --cancel` to accept writes here",
        args.bucket
    );
    switch_over(client, args, output).await.inspect_err(|_| applied::stopped_before(step, &advice))
}

async fn switch_over(client: &Client, args: Args, output: Output) -> Result<(), Error> {
    let bucket = &args.bucket;
    let block = async |duration: Duration| {
        let bucket = format!("{BUCKETS}{bucket}");
        client
            .call(admin::HandOverBucketRequest { bucket, duration_ms: milliseconds(duration) })
            .await
    };
    let Some(to) = args.to.as_deref().filter(|_| !args.cancel) else {
        block(Duration::ZERO).await?;
        return output
            .print(&json!({ "bucket": bucket }), || format!("{bucket} accepts writes again"));
    };

    // Clients are refused only for what they write meanwhile.
    wait(client, bucket, Some(to), args.timeout).await?;
    check_uploads(client, &args).await?;

    // Clients may have moved after an earlier switchover, so only --cancel ends its block.
    let was_held = blocked_until(client, bucket).await? == Some(u64::MAX);
    if !was_held {
        block(args.timeout.saturating_add(BLOCK_MARGIN)).await?;
    }
    let own_block = blocked_until(client, bucket).await?;

    let caught_up = catch_up(client, &args, to).await;
    if own_block.is_none() || blocked_until(client, bucket).await? != own_block {
        return Err(Error::Unmet(format!(
            "the block on {bucket} was cancelled or replaced during the switchover, so {to} may lack \
             later writes: do not redirect clients. `vaultaire replication status {bucket}` shows \
             whether writes are blocked now"
        )));
    }

    let is_held = was_held || args.hold_until_cancel;
    if !was_held {
        let hold = if is_held { Duration::MAX } else { args.hold };
        block(if caught_up.is_ok() { hold } else { Duration::ZERO }).await?;

        // The block has been undone, as the error says.
        if caught_up.is_err() {
            applied::clear();
        }
    }
    let (until_ms, found) = caught_up.map_err(|error| with_state(error, bucket, was_held))?;

    let value = json!({
        "bucket": bucket,
        "remote": to,
        "complete_until_ms": until_ms,
        "is_verified": found.is_some(),
    });
    output.print(&value, || success(&args, to, found.as_ref(), is_held))
}

/// The end of the block on a bucket's writes, in milliseconds since the Unix epoch.
async fn blocked_until(client: &Client, bucket: &str) -> Result<Option<u64>, Error> {
    let links = ask(client, Some(bucket)).await?.links;
    Ok(links.iter().find_map(|link| link.writes_blocked_until_ms))
}

/// Adds to a failure whether the bucket accepts writes.
fn with_state(error: Error, bucket: &str, is_held: bool) -> Error {
    let Error::Unmet(why) = error else { return error };
    let state = if is_held {
        format!("Writes stay blocked until `vaultaire replication switchover {bucket} --cancel`")
    } else {
        format!("{bucket} accepts writes here again")
    };
    Error::Unmet(format!("{why}. {state}"))
}

/// While writes are blocked: returns the recovery point, and the comparison that has confirmed it.
async fn catch_up(
    client: &Client,
    args: &Args,
    to: &str,
) -> Result<(u64, Option<Comparison>), Error> {
    let began = Instant::now();
    check_uploads(client, args).await?;
    let until_ms = wait(client, &args.bucket, Some(to), args.timeout).await?;
    if args.no_verify {
        return Ok((until_ms, None));
    }

    let compared = compare(client, &args.bucket, to, until_ms);
    let found = match began.checked_add(args.timeout) {
        Some(deadline) => timeout_at(deadline, compared).await.map_err(|_| {
            Error::Unmet(format!(
                "{} could not be confirmed to be the same in {to} within {}: raise --timeout, or \
                 run `vaultaire replication verify` and pass --no-verify",
                args.bucket,
                humantime::format_duration(args.timeout)
            ))
        })?,
        None => compared.await,
    };
    Ok((until_ms, Some(found?)))
}

/// Clients that have moved already may write at the destination after `blocked_at_ms`.
async fn compare(
    client: &Client,
    bucket: &str,
    to: &str,
    blocked_at_ms: u64,
) -> Result<Comparison, Error> {
    let receives = !ask(client, Some(bucket)).await?.received.is_empty();
    let began = Instant::now();
    let mut is_repeat = false;
    loop {
        let mut remotes =
            comparison::collect(client, bucket, Some(to), Some(blocked_at_ms)).await?;
        let found = remotes.remove(to).unwrap_or_default();
        let Some(differences) = describe(&found) else { return Ok(found) };

        if !receives || is_repeat && began.elapsed() >= SETTLE_MAX {
            let mut steps = verify::advice(&found, bucket, to);
            steps.push(format!("`vaultaire replication verify {bucket} --to {to}`"));
            return Err(Error::Unmet(format!(
                "clients would not find the same {bucket} in {to}: {differences}. Run {}, or \
                 accept the differences with --no-verify",
                steps.join(" and ")
            )));
        }
        is_repeat = true;
        sleep(SETTLE_PAUSE).await;
    }
}

/// What clients would notice. A difference that the rules explain is one too.
fn describe(found: &Comparison) -> Option<String> {
    if !found.has_compared_objects {
        let count = found.differing_versions() + found.waiting + found.unasked;
        return (count > 0).then(|| format!("{count} version(s) differ"));
    }

    let sorts = [
        ("current object(s)", &found.objects),
        ("tag set(s)", &found.tags),
        ("lock(s)", &found.locks),
    ];
    let differing = sorts.into_iter().filter(|(_, differences)| differences.total() > 0);
    let texts = differing.map(|(what, differences)| {
        format!("{} {what} differ, such as {}", differences.total(), examples(differences))
    });
    Some(texts.collect::<Vec<_>>().join("; ")).filter(|text| !text.is_empty())
}

fn examples(found: &Differences) -> String {
    let named = found.differences.iter().chain(&found.named_expected).take(NAMED_MAX);
    let texts = named.map(|one| match one.cause {
        Some(cause) => format!("{:?} ({}: {cause})", one.key, one.kind),
        None => format!("{:?} ({})", one.key, one.kind),
    });
    texts.collect::<Vec<_>>().join(", ")
}

/// An upload exists only in the region in which it began, so its client could finish it nowhere.
async fn check_uploads(client: &Client, args: &Args) -> Result<(), Error> {
    if args.ignore_uploads {
        return Ok(());
    }

    let bucket = &args.bucket;
    let request = admin::ListOpenUploadsRequest { bucket: format!("{BUCKETS}{bucket}") };
    let admin::ListOpenUploadsResponse { keys, is_truncated } = client.call(request).await?;
    if keys.is_empty() && !is_truncated {
        return Ok(());
    }

    let at_least = if is_truncated { "at least " } else { "" };
    let named: Vec<String> = keys.iter().take(NAMED_MAX).map(|key| format!("{key:?}")).collect();
    Err(Error::Unmet(format!(
        "{bucket} has {at_least}{} open multipart upload(s), such as {}, which cannot be continued \
         in another region: wait for them, abort them, or pass --ignore-uploads",
        keys.len(),
        named.join(", ")
    )))
}

fn success(args: &Args, to: &str, found: Option<&Comparison>, is_held: bool) -> String {
    let bucket = &args.bucket;
    let has = match found {
        Some(_) => format!("{to} has all current objects of {bucket}"),
        None => format!("{to} has received the backlog of {bucket}, which was not compared"),
    };
    let how_long = if is_held {
        format!("until `vaultaire replication switchover {bucket} --cancel`")
    } else {
        format!("for {} more", humantime::format_duration(args.hold))
    };

    let mut text = format!("{has}: redirect clients there now; writes are blocked here {how_long}");
    if let Some(found) = found {
        if found.only_here > 0 {
            text += &format!(
                "\n{} noncurrent version(s) or delete marker(s) are only here",
                found.only_here
            );
        }
        if !found.has_compared_attributes {
            text +=
                "\ntags and locks were not compared with another S3 service or an older release";
        }
    }
    text
}
