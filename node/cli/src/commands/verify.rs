//! `vaultaire verify`: checks that the metadata agrees with the blobs in the backends. It shows progress, then the
//! findings and a summary, and exits with code 1 if anything is wrong.

mod answers;
mod price;

use std::time::Duration;

use serde_json::{Value, json};
use vaultaire_cluster::error::Error;
use vaultaire_data::verify::tally::problem_count;
use vaultaire_runtime::admin;
use vaultaire_runtime::grpc::names::BACKENDS;

use self::answers::CheckResult;
use crate::client::Target;
use crate::output::findings::{Progress, finding_to_json, kind, place};
use crate::output::{Output, bare, bytes, line, print_note};

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Check only existence and size, without reading the data.
    #[arg(long)]
    no_checksums: bool,
    /// Only this backend.
    #[arg(long)]
    backend: Option<String>,
    /// Estimate the amount and cost of reads from cloud backends without verifying anything.
    #[arg(long, conflicts_with = "no_checksums")]
    dry_run: bool,
    /// Read the blobs that lack block checksums and add them, so that ranged reads are verified.
    #[arg(long, conflicts_with = "dry_run")]
    add_block_checksums: bool,
    /// Start no verification, and show the progress and result of the last long one.
    #[arg(long, conflicts_with_all = ["no_checksums", "backend", "dry_run", "add_block_checksums"])]
    attach: bool,
    #[command(flatten)]
    target: Target,
}

pub async fn run(args: Args, output: Output) -> Result<(), Error> {
    if args.dry_run {
        let reads = price::reads(&args.target, args.backend.as_deref()).await?;
        return output.print(&json!({ "reads": reads }), || match reads.is_empty() {
            true => "no data would be read from cloud backends".to_owned(),
            false => reads.iter().map(price::StoreRead::text).collect::<Vec<_>>().join("\n"),
        });
    }
    if output == Output::People && !args.no_checksums && !args.attach {
        for read in price::reads(&args.target, args.backend.as_deref()).await? {
            print_note(&format!("note: {}. With --no-checksums, no data is read", read.text()));
        }
    }

    let request = admin::VerifyRequest {
        checksums: !args.no_checksums && !args.attach,
        add_block_checksums: args.add_block_checksums,
        backend: args.backend.map(|name| format!("{BACKENDS}{name}")).unwrap_or_default(),
        outlasts_call: true,
        attach: args.attach,
        ..admin::VerifyRequest::default()
    };
    let mut shown = Progress::new(output);
    let result = answers::read(&args.target, request, |progress| shown.show(progress)).await;
    shown.finish();

    let CheckResult { summary, findings, began_ms } = result?;
    if output == Output::People {
        for finding in &findings {
            line(&finding_text(finding))?;
        }
    }

    let mut value = to_json(&summary, &findings);
    if let Some(began_ms) = began_ms {
        value["began_ms"] = json!(began_ms);
    }
    output.print(&value, || text(&summary))?;

    let left = summary.blobs_without_block_checksums;
    match problem_count(&summary) {
        0 if args.add_block_checksums && !summary.counts_block_checksums => {
            Err(Error::Unmet("this node cannot add block checksums: upgrade it first".to_owned()))
        }
        0 if args.add_block_checksums && left > 0 => Err(Error::Problem(format!(
            "{left} blob(s) got no block checksums: restore archived objects, check the others with `vaultaire verify`, and run this again"
        ))),
        0 => Ok(()),
        problems => Err(Error::Problem(format!(
            "{problems} finding(s): the metadata and the stored data do not match"
        ))),
    }
}

fn text(summary: &admin::VerifySummary) -> String {
    let verdict = match problem_count(summary) {
        0 => "healthy",
        _ => "NOT HEALTHY",
    };
    format!(
        "{verdict}: {} object(s), {} blob(s), {} read in {:.1} s
orphans {}, dangling {}, wrong checksums {}, wrong sizes {}, unreadable {}, inconsistent {}
{} unreferenced key(s) are awaiting garbage collection{}",
        summary.objects,
        summary.blobs,
        bytes(summary.checked_bytes),
        Duration::from_millis(summary.duration_ms).as_secs_f64(),
        summary.orphans,
        summary.dangling,
        summary.checksum_mismatches,
        summary.size_mismatches,
        summary.unreadable,
        summary.inconsistent,
        summary.unswept,
        coverage_text(summary),
    )
}

fn coverage_text(summary: &admin::VerifySummary) -> String {
    let mut text = String::new();
    if summary.unread_archived_blobs > 0 {
        text += &format!(
            "\n{} archived blob(s) were checked by size only; restore them to verify their checksums",
            summary.unread_archived_blobs
        );
    }
    if summary.block_checksums_added > 0 {
        text +=
            &format!("\nblock checksums were added to {} blob(s)", summary.block_checksums_added);
    }
    if summary.blobs_without_block_checksums > 0 {
        text += &format!(
            "\n{} blob(s) lack block checksums, so ranged reads of them are not verified: run `vaultaire verify --no-checksums --add-block-checksums`",
            summary.blobs_without_block_checksums
        );
    }
    text
}

fn finding_text(finding: &admin::VerifyFinding) -> String {
    let object = match finding.object_key.as_str() {
        "" => String::new(),
        key => format!(" s3://{}/{key} ({})", bare(&finding.bucket), finding.version_id),
    };
    format!("{:<10} {}{object}: {}", kind(finding), place(finding), finding.detail)
}

fn to_json(summary: &admin::VerifySummary, findings: &[admin::VerifyFinding]) -> Value {
    json!({
        "ok": problem_count(summary) == 0,
        "objects": summary.objects,
        "blobs": summary.blobs,
        "checked_bytes": summary.checked_bytes,
        "orphans": summary.orphans,
        "dangling": summary.dangling,
        "checksum_mismatches": summary.checksum_mismatches,
        "size_mismatches": summary.size_mismatches,
        "unreadable": summary.unreadable,
        "inconsistent": summary.inconsistent,
        "unswept": summary.unswept,
        "blobs_without_block_checksums": summary.blobs_without_block_checksums,
        "unread_archived_blobs": summary.unread_archived_blobs,
        "block_checksums_added": summary.block_checksums_added,
        "duration_ms": summary.duration_ms,
        "findings": findings.iter().map(finding_to_json).collect::<Vec<_>>(),
    })
}
