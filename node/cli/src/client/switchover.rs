//! Starts the switchover of a bucket or a site, and watches it. The cluster does the work, so the
//! switchover continues if the command ends.

use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::{Instant, sleep};
use tonic::Code;
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin::{self, Switchover, SwitchoverPhase};

use crate::applied;
use crate::client::{Client, milliseconds, refused};
use crate::output::{Output, time};

const POLL_PAUSE: Duration = Duration::from_millis(200);

/// Calls fail while a leader is elected.
const SILENCE_MAX: Duration = Duration::from_secs(30);

#[derive(Debug, clap::Args)]
pub struct Checks {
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
}

impl Checks {
    pub fn request(&self, to: String, hold_ms: u64) -> admin::StartSwitchoverRequest {
        admin::StartSwitchoverRequest {
            to,
            hold_ms: Some(hold_ms),
            timeout_ms: Some(milliseconds(self.timeout)),
            skips_comparison: self.no_verify,
            ignores_uploads: self.ignore_uploads,
            ..admin::StartSwitchoverRequest::default()
        }
    }
}

/// Returns the switchover once it has succeeded.
pub async fn run(
    client: &Client,
    request: admin::StartSwitchoverRequest,
    output: Output,
) -> Result<Switchover, Error> {
    let advice = "the switchover continues in the cluster; `vaultaire replication status` shows its \
        result, and --cancel stops it";
    applied::stopped_before([format!("switch over to {}", request.to)], advice);

    let id = client.call(request).await?.id;
    let ended = watch(client, id, output).await?;
    applied::clear();

    let why = match ended.phase() {
        SwitchoverPhase::Succeeded => return Ok(ended),
        SwitchoverPhase::Cancelled => format!(
            "the block on {} was cancelled or replaced during the switchover, so {} may lack later \
             writes: do not redirect clients",
            subject(&ended),
            ended.to
        ),
        _ => ended.failure.clone(),
    };
    let state = match block_end(&ended) {
        Some(end) => format!("Writes stay blocked until {end}"),
        None => format!("Writes to {} are accepted here", subject(&ended)),
    };
    Err(Error::Unmet(format!("{why}. {state}")))
}

async fn watch(client: &Client, id: u64, output: Output) -> Result<Switchover, Error> {
    let line = output.activity("switchover: ");
    let mut last_answer = Instant::now();
    loop {
        match client.call(admin::ListSwitchoversRequest {}).await {
            Ok(answer) => {
                let found = answer.switchovers.into_iter().find(|one| one.id == id);
                let found = found.ok_or_else(|| {
                    let why = "another switchover has replaced this one, or the bucket was deleted";
                    Error::Unmet(why.to_owned())
                })?;

                let Some(progress) = progress(&found) else { return Ok(found) };
                line.set_message(progress);
                last_answer = Instant::now();
            }
            Err(error) if last_answer.elapsed() >= SILENCE_MAX => return Err(error),
            Err(_) => {}
        }
        sleep(POLL_PAUSE).await;
    }
}

/// None: the switchover has ended.
fn progress(switchover: &Switchover) -> Option<String> {
    let Switchover { to, buckets, compared_buckets, .. } = switchover;
    match switchover.phase() {
        SwitchoverPhase::CatchingUp => Some(format!("waiting for {to} to catch up")),
        SwitchoverPhase::Confirming if *buckets == 0 => {
            Some(format!("writes are blocked; sending the last ones to {to}"))
        }
        SwitchoverPhase::Confirming => {
            Some(format!("writes are blocked; compared {compared_buckets} of {buckets} bucket(s)"))
        }
        _ => None,
    }
}

fn subject(switchover: &Switchover) -> &str {
    if switchover.bucket.is_empty() { "the shared buckets" } else { &switchover.bucket }
}

fn block_end(switchover: &Switchover) -> Option<String> {
    let end = match (switchover.writes_blocked_until_ms?, switchover.bucket.as_str()) {
        (u64::MAX, "") => "a failback, or `vaultaire site switchover --cancel`".to_owned(),
        (u64::MAX, bucket) => format!("`vaultaire replication switchover {bucket} --cancel`"),
        (until_ms, _) => time(until_ms),
    };
    Some(end)
}

pub fn success(done: &Switchover) -> String {
    let to = &done.to;
    let subject = subject(done);
    let result = if done.compares {
        format!("{to} has all current objects of {subject}")
    } else {
        format!("{to} has received the backlog of {subject}, without a comparison")
    };
    let state = match block_end(done) {
        Some(end) => format!("writes are blocked here until {end}"),
        None => "writes are accepted here again".to_owned(),
    };

    let mut lines = vec![format!("{result}: redirect clients there now; {state}")];
    lines.push(if done.bucket.is_empty() {
        "excluded and adopted buckets were not compared, and are not blocked".to_owned()
    } else {
        format!("if an earlier switchover blocks writes in {to}, first run the command there with --cancel")
    });
    if done.unreplicated_versions > 0 {
        let count = done.unreplicated_versions;
        lines.push(format!("{count} noncurrent version(s) or delete marker(s) are only here"));
    }
    if done.omits_attributes {
        let note = "tags and locks were not compared with another S3 service or an older release";
        lines.push(note.to_owned());
    }
    lines.join("\n")
}

/// The last switchover of the site, and of one bucket or all.
pub async fn recent(client: &Client, bucket: Option<&str>) -> Result<Vec<Switchover>, Error> {
    let mut all = match client.try_call(&admin::ListSwitchoversRequest {}).await {
        Ok(answer) => answer.into_inner().switchovers,
        // A node of an earlier release stores none.
        Err(status) if status.code() == Code::Unimplemented => Vec::new(),
        Err(status) => return Err(refused(status)),
    };
    all.retain(|one| one.bucket.is_empty() || bucket.is_none_or(|name| one.bucket == name));
    Ok(all)
}

pub fn status_line(switchover: &Switchover) -> String {
    let at = time(switchover.phase_began_ms);
    let state = progress(switchover).unwrap_or_else(|| match switchover.phase() {
        SwitchoverPhase::Succeeded => format!("succeeded at {at}"),
        SwitchoverPhase::Cancelled => format!("cancelled at {at}"),
        _ => format!("failed at {at}: {}", switchover.failure),
    });
    format!("switchover of {} to {}: {state}", subject(switchover), switchover.to)
}

pub fn to_json(switchover: &Switchover) -> Value {
    let phase = switchover.phase().as_str_name().trim_start_matches("SWITCHOVER_PHASE_");
    json!({
        "bucket": Some(&switchover.bucket).filter(|name| !name.is_empty()),
        "to": switchover.to,
        "phase": phase.to_lowercase(),
        "phase_began_ms": switchover.phase_began_ms,
        "failure": switchover.failure,
        "buckets": switchover.buckets,
        "compared_buckets": switchover.compared_buckets,
        "writes_blocked_until_ms": switchover.writes_blocked_until_ms,
    })
}
