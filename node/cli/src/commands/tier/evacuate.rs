//! `vaultaire tier evacuate`: moves all objects from one tier to another, and lists them in a local manifest file.
//! The cluster does the work as a long-running operation (`stored`). Until all nodes are upgraded, the command
//! drives the moves itself, page by page (`pages`).

pub mod check;
pub mod manifest;
mod node;
mod pages;
mod stored;

use std::path::PathBuf;
use std::time::Duration;

use serde_json::{Value, json};
use vaultaire_cluster::error::Error;
use vaultaire_proto::money::NanoUsd;
use vaultaire_runtime::admin;
use vaultaire_runtime::grpc::names::TIERS;

use self::manifest::{Manifest, ManifestHeader};
use self::node::Node;
use self::pages::Work;
use crate::applied;
use crate::client::Target;
use crate::output::{Output, bytes, dollars, print_note};

const HOUR_S: u64 = 3600;

const RESTORED_DAYS: u32 = 7;

/// Move all objects from one tier to another, and write a manifest.
///
/// Objects remain available throughout. The source tier keeps its data until every object has been
/// moved, read back and recorded in the manifest, a local file that `vaultaire tier verify-manifest`
/// checks offline. The cluster continues if the command is interrupted: run it again to write the manifest.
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
    let advice = "unless it was cancelled, repeat the command with the same manifest, which continues where it stopped";
    evacuate(args, output).await.inspect_err(|_| applied::stopped_before([step], advice))
}

async fn evacuate(args: Args, output: Output) -> Result<(), Error> {
    let tier = |name: &str| format!("{TIERS}{name}");
    let (from, to, speed) = (tier(&args.from), tier(&args.to), args.speed.clone());
    let mut node = Node::new(args.target.clone());
    let request = admin::PlanEvacuationRequest { from: from.clone(), to: to.clone(), speed };
    let plan = output.while_showing("reading all versions", node.call(&request)).await?;
    let takes = duration(&plan);
    ensure_within(&args, &plan, takes)?;
    for cause in &plan.refilled_by {
        print_note(&format!("{cause} will fill {} again: change or remove it", args.from));
    }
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
    let manifest = Manifest::open(&path, &header)?;
    let bar = output.bar("{wide_bar} {pos} of {len} versions, {eta} left", plan.versions);
    let mut work = Work { node, from, to, speed: args.speed.clone(), bar };
    let (total, backups) = if plan.can_start {
        stored::evacuate(&mut work, manifest, restored_days(&plan)).await?
    } else {
        work.evacuate(manifest, (plan.archived_versions > 0).then(|| restored_days(&plan))).await?
    };

    // The evacuation is complete, so no later error may ask to continue it.
    applied::clear();
    print_note(&format!(
        "tier {} still accepts objects: drain and remove its backends before you delete their storage",
        args.from
    ));

    let value = json!({
        "from": args.from,
        "to": args.to,
        "manifest": path,
        "versions": total.versions,
        "size_bytes": total.size_bytes,
        "upload_parts": plan.upload_parts,
        "backups": backups,
        "refilled_by": plan.refilled_by,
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

/// How long restored copies are kept: a week longer than it takes to move all of them.
fn restored_days(plan: &admin::PlanEvacuationResponse) -> u32 {
    let days = duration(plan).as_secs() / (24 * HOUR_S);
    u32::try_from(days).unwrap_or(u32::MAX).saturating_add(RESTORED_DAYS)
}

/// The longest expected duration: restores from archives first, then the copying at the rate of one node.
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
        "refilled_by": plan.refilled_by,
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
        Some(amount) => format!(
            "\nrestoring, reading, writing, reading back and early deletion cost {}",
            dollars(amount)
        ),
        None => "\nthe cost is unknown: set tier prices with `vaultaire tier price`".to_owned(),
    };
    if plan.egress_nano_usd > 0 {
        text += &format!(
            "\negress from cloud backends to the nodes costs up to {} more",
            dollars(plan.egress_nano_usd)
        );
    }
    text
}
