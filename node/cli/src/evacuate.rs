//! `vaultaire evacuate`: moves everything from one tier to another, and keeps a record of it here.

pub mod check;
pub mod manifest;

use std::path::PathBuf;
use std::time::Duration;

use indicatif::ProgressBar;
use serde_json::{Value, json};
use tokio::time::Instant;
use tonic::{Code, Status};
use vaultaire_cluster::error::Error;
use vaultaire_proto::money::NanoUsd;
use vaultaire_runtime::admin;
use vaultaire_runtime::grpc::method::Method;
use vaultaire_runtime::grpc::names::TIERS;

use self::manifest::{Manifest, ManifestHeader};
use crate::applied;
use crate::client::{Client, Target, refused};
use crate::output::{Output, bytes, dollars, print_note};

/// How long a call is repeated while nodes are restarted, and how often.
const RETRY_FOR: Duration = Duration::from_secs(600);
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// How many versions one call moves.
const BATCH: usize = 1000;

const HOUR_S: u64 = 3600;

const RESTORED_DAYS: u32 = 7;

/// Move all objects from one tier to another, and write a manifest.
///
/// Objects remain available throughout. The source tier keeps its data until every object has been
/// moved, read back and recorded in the manifest, a local file that `vaultaire verify-manifest`
/// checks offline. To resume after an interruption, run the command again with the same manifest.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The tier to empty.
    from: String,
    /// The destination tier.
    #[arg(long, value_name = "TIER")]
    to: String,
    /// The manifest file [default: FROM-to-TIER.jsonl in the current directory].
    #[arg(long, value_name = "FILE")]
    manifest: Option<PathBuf>,
    /// Do not start if the estimated duration exceeds this, such as 3days.
    #[arg(long, value_parser = humantime::parse_duration)]
    deadline: Option<Duration>,
    /// Do not start if the estimated cost exceeds this amount.
    #[arg(long, value_name = "DOLLARS", value_parser = usd)]
    max_usd: Option<i64>,
    /// The retrieval tier for archived objects: bulk, standard or expedited.
    #[arg(long, default_value = "bulk")]
    speed: String,
    /// Estimate the amount of data, cost and duration without moving anything.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    target: Target,
}

fn usd(text: &str) -> Result<i64, String> {
    let plain = text.trim_start_matches('$');
    let amount = NanoUsd::from_dollars(plain).and_then(|amount| i64::try_from(amount.0).ok());
    amount.ok_or_else(|| format!("{text} is not an amount in dollars, such as 250 or 2.50"))
}

pub async fn run(args: Args, output: Output) -> Result<(), Error> {
    let step = format!("empty tier {}, and resume its garbage collection", args.from);
    let advice = "repeat the command with the same manifest, which continues where it stopped";
    evacuate(args, output).await.inspect_err(|_| applied::stopped_before([step], advice))
}

async fn evacuate(args: Args, output: Output) -> Result<(), Error> {
    let tier = |name: &str| format!("{TIERS}{name}");
    let (from, to, speed) = (tier(&args.from), tier(&args.to), args.speed.clone());
    let mut node = Node { target: args.target.clone(), client: None };
    let request = admin::PlanEvacuationRequest { from: from.clone(), to: to.clone(), speed };
    let plan = output.while_showing("reading all versions", node.call(&request)).await?;
    let takes = duration(&plan);
    ensure_within(&args, &plan, takes)?;
    if args.dry_run {
        return output.print(&plan_to_json(&args, &plan, takes), || plan_text(&args, &plan, takes));
    }
    let path = args.manifest.clone();
    let path = path.unwrap_or_else(|| format!("{}-to-{}.jsonl", args.from, args.to).into());
    let header = ManifestHeader {
        cluster: plan.cluster.clone(),
        from: args.from.clone(),
        to: args.to.clone(),
    };
    let mut manifest = Manifest::open(&path, &header)?;
    let keep = |kept| admin::KeepBytesRequest { tier: from.clone(), kept };
    node.call(&keep(true)).await?;
    let bar = output.bar("{wide_bar} {pos} of {len} versions, {eta} left", plan.versions);
    let mut work = Work { node, to, speed: args.speed.clone(), bar };
    if plan.archived_versions > 0 {
        work.restore_all(&from, restored_days(&plan)).await?;
    }
    let left = manifest.take_left();
    work.move_all(&mut manifest, left).await?;
    // What was written by rules or by hand meanwhile is found by another round.
    loop {
        let (mut page_token, mut found) = (String::new(), 0);
        loop {
            let request = admin::ListEvacueesRequest { tier: from.clone(), page_token };
            let page = work.node.call(&request).await?;
            found += page.versions.len();
            manifest.note_leaving(&page.versions)?;
            work.move_all(&mut manifest, page.versions).await?;
            page_token = page.next_page_token;
            if page_token.is_empty() {
                break;
            }
        }
        if found == 0 {
            break;
        }
    }
    let request = admin::MoveBackupsRequest { from: from.clone(), to: work.to.clone() };
    let backups = work.node.call_unless_older(&request).await?.unwrap_or_default().moved;
    work.bar.finish_and_clear();
    let total = manifest.finish()?;
    work.node.call(&keep(false)).await?;
    // The evacuation is complete, so no later error may ask to continue it.
    applied::clear();

    let value = json!({
        "from": args.from,
        "to": args.to,
        "manifest": path,
        "versions": total.versions,
        "size_bytes": total.size_bytes,
        "upload_parts": plan.upload_parts,
        "backups": backups,
    });
    output.print(&value, || {
        let backups = match backups {
            0 => String::new(),
            count => format!(
                "\n{count} metadata backup(s) were also moved; if `[backup]` refers to {}, change it to {}",
                args.from, args.to
            ),
        };
        let uploads = match plan.upload_parts {
            0 => String::new(),
            parts => format!(
                "\n{parts} part(s) of incomplete multipart uploads remain: \
                 `vaultaire backend drain {}` moves them",
                args.from
            ),
        };
        format!(
            "{} version(s), {}, moved from {} to {}; the manifest is {}{backups}{uploads}",
            total.versions,
            bytes(total.size_bytes),
            args.from,
            args.to,
            path.display()
        )
    })
}

/// The node that is asked. It may be restarted meanwhile.
struct Node {
    target: Target,
    client: Option<Client>,
}

impl Node {
    async fn call<M: Method>(&mut self, request: &M) -> Result<M::Answer, Error> {
        self.call_unless_older(request).await?.ok_or_else(|| refused(Status::unimplemented("")))
    }

    /// Repeats a call until the node answers. `None`: its release does not know the call.
    async fn call_unless_older<M: Method>(
        &mut self,
        request: &M,
    ) -> Result<Option<M::Answer>, Error> {
        let until = Instant::now() + RETRY_FOR;
        loop {
            let error = match &self.client {
                None => match self.target.connect().await {
                    Ok(client) => {
                        self.client = Some(client);
                        continue;
                    }
                    Err(error) => error,
                },
                Some(client) => match client.try_call(request).await {
                    Ok(answer) => return Ok(Some(answer.into_inner())),
                    Err(status) if status.code() == Code::Unimplemented => return Ok(None),
                    Err(status) => {
                        let may_pass = matches!(
                            status.code(),
                            Code::Unavailable
                                | Code::Unknown
                                | Code::Aborted
                                | Code::Cancelled
                                | Code::ResourceExhausted
                                | Code::DeadlineExceeded
                        );
                        if !may_pass {
                            return Err(refused(status));
                        }
                        // After a restart the node may have another address.
                        self.client = None;
                        refused(status)
                    }
                },
            };
            if matches!(error, Error::Usage(_)) || Instant::now() > until {
                return Err(error);
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }
}

struct Work {
    node: Node,
    to: String,
    speed: String,
    bar: ProgressBar,
}

impl Work {
    /// Asks for everything that is in an archive at once: one restore after the other would take years.
    async fn restore_all(&mut self, from: &str, days: u32) -> Result<(), Error> {
        let mut page_token = String::new();
        loop {
            let request = admin::ListEvacueesRequest { tier: from.to_owned(), page_token };
            let page = self.node.call(&request).await?;
            for versions in page.versions.chunks(BATCH) {
                let names =
                    versions.iter().map(|one| admin::Evacuee { parts: Vec::new(), ..one.clone() });
                let speed = self.speed.clone();
                let request =
                    admin::RestoreEvacueesRequest { versions: names.collect(), speed, days };
                // An older node restores each page when its turn comes.
                if self.node.call_unless_older(&request).await?.is_none() {
                    return Ok(());
                }
            }
            page_token = page.next_page_token;
            if page_token.is_empty() {
                return Ok(());
            }
        }
    }

    /// Moves versions, and records where they are then.
    async fn move_all(
        &mut self,
        manifest: &mut Manifest,
        mut versions: Vec<admin::Evacuee>,
    ) -> Result<(), Error> {
        let mut reported = String::new();

        while !versions.is_empty() {
            versions.truncate(BATCH);
            // The node needs no parts.
            let names =
                versions.iter().map(|one| admin::Evacuee { parts: Vec::new(), ..one.clone() });
            let request = admin::MoveEvacueesRequest {
                to: self.to.clone(),
                versions: names.collect(),
                speed: self.speed.clone(),
            };
            let moved = self.node.call(&request).await?;
            manifest.note_arrived(&versions, &moved)?;
            let settled = moved.arrived.len() + moved.gone.len();
            self.bar.inc(u64::try_from(settled).unwrap_or(u64::MAX));
            if !moved.problem.is_empty() && moved.problem != reported {
                let note = format!("some versions cannot be moved yet: {}", moved.problem);
                self.bar.suspend(|| print_note(&note));
                reported.clone_from(&moved.problem);
            }
            if settled == 0 && !moved.problem.is_empty() {
                tokio::time::sleep(RETRY_PAUSE * 10).await;
            }
            // Those of this page that were not asked for are left too.
            versions = manifest.take_left();
        }
        Ok(())
    }
}

/// How long restored copies are kept: a week longer than it takes to move all of them.
fn restored_days(plan: &admin::PlanEvacuationResponse) -> u32 {
    let days = duration(plan).as_secs() / (24 * HOUR_S);
    u32::try_from(days).unwrap_or(u32::MAX).saturating_add(RESTORED_DAYS)
}

/// How long it takes at most: archives first, then the bytes at the pace of one node.
fn duration(plan: &admin::PlanEvacuationResponse) -> Duration {
    let restores = u64::from(plan.restore_hours) * HOUR_S;
    Duration::from_secs(restores + plan.size_bytes / plan.bytes_per_second.max(1))
}

fn ensure_within(
    args: &Args,
    plan: &admin::PlanEvacuationResponse,
    takes: Duration,
) -> Result<(), Error> {
    if let Some(deadline) = args.deadline.filter(|deadline| takes > *deadline) {
        return Err(Error::Unmet(format!(
            "the evacuation would take up to {}, but --deadline is {}: raise \
             `tiering.bytes_per_second`, or extend the deadline",
            humantime::format_duration(takes),
            humantime::format_duration(deadline)
        )));
    }
    let Some(max_usd) = args.max_usd else { return Ok(()) };
    match plan.nano_usd {
        None => Err(Error::Unmet(
            "the cost is unknown: set tier prices with `vaultaire tier price`, or omit --max-usd"
                .to_owned(),
        )),
        Some(amount) if amount.saturating_add(plan.egress_nano_usd) > max_usd => {
            Err(Error::Unmet(format!(
                "the evacuation would cost up to {}, but --max-usd is {}",
                dollars(amount.saturating_add(plan.egress_nano_usd)),
                dollars(max_usd)
            )))
        }
        Some(_) => Ok(()),
    }
}

fn plan_to_json(args: &Args, plan: &admin::PlanEvacuationResponse, takes: Duration) -> Value {
    json!({
        "from": args.from,
        "to": args.to,
        "versions": plan.versions,
        "size_bytes": plan.size_bytes,
        "archived_versions": plan.archived_versions,
        "archived_bytes": plan.archived_bytes,
        "restore_hours": plan.restore_hours,
        "nano_usd": plan.nano_usd,
        "egress_nano_usd": plan.egress_nano_usd,
        "takes_s": takes.as_secs(),
        "upload_parts": plan.upload_parts,
        "dry_run": true,
    })
}

fn plan_text(args: &Args, plan: &admin::PlanEvacuationResponse, takes: Duration) -> String {
    let mut text = format!(
        "{} version(s), {}, would move from {} to {}, within {}",
        plan.versions,
        bytes(plan.size_bytes),
        args.from,
        args.to,
        humantime::format_duration(takes)
    );
    if plan.archived_versions > 0 {
        text += &format!(
            "\n{} of them, {}, must first be restored from an archive ({}), which takes up to {} h",
            plan.archived_versions,
            bytes(plan.archived_bytes),
            args.speed,
            plan.restore_hours
        );
    }
    text += &match plan.nano_usd {
        Some(amount) => format!("\nrestoring, reading and writing costs {}", dollars(amount)),
        None => "\nthe cost is unknown: set tier prices with `vaultaire tier price`".to_owned(),
    };
    if plan.egress_nano_usd > 0 {
        text += &format!(
            "\negress to another provider or region costs up to {} more",
            dollars(plan.egress_nano_usd)
        );
    }
    text
}
