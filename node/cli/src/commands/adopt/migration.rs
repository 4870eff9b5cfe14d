//! The `vaultaire adopt` subcommands and status lines for a bucket that is migrating into the cluster (mode `own`).

use clap::{Subcommand, ValueEnum};
use serde_json::{Value, json};
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin::{
    self, Adoption, Migration, MigrationAudit, MigrationOrder, OutOfBandWriteDecision,
};
use vaultaire_runtime::grpc::names::BUCKETS;

use super::remaining;
use crate::client::Target;
use crate::output::adoption::Line;
use crate::output::{Output, bare, bytes, dollars, table, time};

/// Further writes are not shown, but are still counted and resolved.
const OUT_OF_BAND_WRITES_SHOWN_MAX: usize = 1000;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Compare a migrating bucket with its source now. This also runs weekly.
    Compare { name: String },
    /// List or resolve out-of-band writes to the source of a migrating bucket.
    Resolve {
        name: String,
        /// Only keys with this prefix.
        #[arg(long, default_value = "", hide_default_value = true)]
        prefix: String,
        /// Which object to keep. The other one is deleted, unless the bucket is versioned.
        #[arg(long, value_name = "SIDE")]
        keep: Option<Side>,
    },
    /// List the objects that are only in the source bucket, or during a rollback those that are not
    /// written back yet.
    Remaining {
        name: String,
        /// Only keys with this prefix.
        #[arg(long, default_value = "", hide_default_value = true)]
        prefix: String,
    },
    /// Suspend the mass-deletion guard on the source of a migrating bucket for one hour.
    #[command(alias = "release-brake")]
    AllowDeletions { name: String },
    /// Complete a migration after all objects have been moved out of the source bucket.
    Finish {
        name: String,
        /// The source bucket no longer exists: skip its cleanup and the final comparison.
        #[arg(long, alias = "store-is-gone")]
        source_lost: bool,
        /// With --keep-originals, finish even if the source may have objects that it does not list.
        /// Those are not migrated.
        #[arg(long, conflicts_with = "source_lost")]
        accept_unlisted: bool,
    },
}

#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum Side {
    /// The object that was written directly to the source bucket.
    #[value(alias = "store")]
    Source,
    /// The object that the cluster currently serves.
    Cluster,
}

pub async fn run(command: &Command, target: &Target, output: Output) -> Result<(), Error> {
    let (name, order, text) = match command {
        Command::Resolve { name, prefix, keep } => {
            return resolve(target, (name, prefix), *keep, output).await;
        }
        Command::Remaining { name, prefix } => {
            return remaining::run(target, name, prefix, output).await;
        }
        Command::Compare { name } => {
            (name, MigrationOrder::Compare, "is being compared with its source bucket")
        }
        Command::AllowDeletions { name } => (
            name,
            MigrationOrder::ReleaseBrake,
            "may delete from its source bucket without the mass-deletion guard for one hour",
        ),
        Command::Finish { name, source_lost: true, .. } => {
            (name, MigrationOrder::FinishWithoutStore, "is becoming a regular bucket")
        }
        Command::Finish { name, accept_unlisted: true, .. } => (
            name,
            MigrationOrder::FinishAcceptingUnlisted,
            "becomes a regular bucket after a final comparison with the source's listing. Objects \
             that the source does not list stay behind, so keep the source bucket",
        ),
        Command::Finish { name, .. } => (
            name,
            MigrationOrder::Finish,
            "becomes a regular bucket after a final comparison. Keep the source bucket while it \
             is listed as adopted. With --keep-originals, archived copies are checked only by \
             size unless you restore them",
        ),
    };
    let request =
        admin::OrderMigrationRequest { name: format!("{BUCKETS}{name}"), order: order.into() };
    let warning = target.connect().await?.call(request).await?.warning;

    let mut value = json!({ "name": name });
    let mut text = format!("{name} {text}; see `vaultaire adopt status`.");
    if !warning.is_empty() {
        text = format!("{text}\nWarning: {warning}");
        value["warning"] = json!(warning);
    }
    output.print(&value, || text)
}

async fn resolve(
    target: &Target,
    (name, prefix): (&str, &str),
    keep: Option<Side>,
    output: Output,
) -> Result<(), Error> {
    let decision = match keep {
        None => OutOfBandWriteDecision::Unspecified,
        Some(Side::Source) => OutOfBandWriteDecision::KeepStore,
        Some(Side::Cluster) => OutOfBandWriteDecision::KeepCluster,
    };
    let mut request = admin::ResolveOutOfBandWritesRequest {
        name: format!("{BUCKETS}{name}"),
        prefix: prefix.to_owned(),
        decision: decision.into(),
        after: String::new(),
    };
    let (client, mut shown, mut resolved, mut left) = (target.connect().await?, Vec::new(), 0, 0);
    loop {
        let page = client.call(request.clone()).await?.out_of_band_writes;
        let Some(last) = page.last() else { break };
        request.after.clone_from(&last.key);
        let (decided, open): (Vec<_>, Vec<_>) =
            page.into_iter().partition(|out_of_band_write| out_of_band_write.is_resolved);
        (resolved, left) = (resolved + decided.len(), left + open.len());
        shown.extend(open.into_iter().take(OUT_OF_BAND_WRITES_SHOWN_MAX - shown.len()));
    }
    let keys = shown.iter().map(|out_of_band_write| json!({ "key": out_of_band_write.key, "size_bytes": out_of_band_write.size_bytes, "modified_ms": out_of_band_write.modified_ms }));
    output.print(
        &json!({ "resolved": resolved, "left": left, "keys": Vec::from_iter(keys) }),
        || match left {
            0 => format!("Keys resolved: {resolved}. None remain."),
            _ => format!(
                "{}\nKeys resolved: {resolved}. Remaining for \
             `vaultaire adopt resolve {name} --keep source|cluster`: {left}.",
                table(&["KEY", "IN SOURCE BUCKET"], shown.iter().map(row))
            ),
        },
    )?;
    match keep.is_some() && left > 0 {
        true => Err(Error::Problem(
            "some keys changed again or are in use; review them, and run the command again"
                .to_owned(),
        )),
        false => Ok(()),
    }
}

fn row(out_of_band_write: &admin::OutOfBandWrite) -> Vec<String> {
    let written = out_of_band_write
        .size_bytes
        .zip(out_of_band_write.modified_ms)
        .map(|(size, at)| format!("{}, written {}", bytes(size), time(at)));
    vec![
        out_of_band_write.key.escape_debug().to_string(),
        written.unwrap_or_else(|| "deleted".to_owned()),
    ]
}

pub fn lines(adoption: &Adoption) -> Vec<Line> {
    let (name, Some(migration)) = (bare(&adoption.name), &adoption.migration) else {
        return Vec::new();
    };
    let Migration { originals, pending_write_backs, stale_objects, .. } = migration;
    let stage = match migration.stage.as_str() {
        "indexing" => {
            "indexing the source bucket; it stays in shared mode until a comparison finds no difference".to_owned()
        }
        "returning" if migration.is_versioned => "rolling back the migration".to_owned(),
        "returning" => format!(
            "rolling back the migration, {pending_write_backs} keys remaining; objects that are written \
             back get a new Last-Modified date"
        ),
        "finishing" => "completing the migration".to_owned(),
        _ => "migrating; new writes are not copied to the source bucket".to_owned(),
    };
    let mut lines = vec![
        ("stage", stage),
        (
            "originals",
            format!(
                "{originals} indexed objects, {}, are only in the source bucket",
                bytes(migration.original_bytes)
            ),
        ),
    ];
    if migration.is_versioned {
        lines.extend(version_lines(adoption, migration));
    }

    let fate = if migration.keeps_originals { "are kept" } else { "are pending deletion" };
    lines.extend((*stale_objects > 0).then(|| {
        ("", format!("{stale_objects} stale source objects (moved, overwritten or deleted) {fate}"))
    }));
    lines.extend(
        migration.deletions_wait_until_ms.map(|until| ("waiting", waiting(name, migration, until))),
    );
    if !migration.refusal.is_empty() {
        lines.push(("not moved", migration.refusal.clone()));
        lines.push(("", format!("`vaultaire adopt remaining {name}` lists all such objects")));
    }
    if migration.accepts_unverified {
        let text = "objects that do not match their ETag or checksum are moved all the same";
        lines.push(("warning", text.to_owned()));
    }
    lines.extend(
        migration
            .last_audit
            .iter()
            .filter(|audit| !audit.is_first)
            .map(|audit| ("compared", findings(audit, &migration.stage))),
    );
    lines.extend(
        migration
            .audit
            .iter()
            // The final comparison begins only after the deletions.
            .filter(|audit| {
                !audit.is_first && (audit.objects > 0 || migration.stage != "finishing")
            })
            .map(|audit| ("comparing", findings(audit, &migration.stage))),
    );
    if !migration.normalizes.is_empty() {
        let spellings = migration.normalizes.join(", ").replace('_', " ");
        lines.push((
            "keys",
            format!("normalized as at the source, also after the migration: {spellings}"),
        ));
        lines.push(("", "other sites and regions do not normalize keys".to_owned()));
    }
    if !migration.checks_conditions {
        let text = "the source ignores conditional requests, so an out-of-band write is lost if the cluster deletes or overwrites that key at the same time";
        lines.push(("warning", text.to_owned()));
    }
    match (migration.stage.as_str(), originals) {
        ("owned", 0) if !adoption.problems.is_empty() => {}
        ("owned", 0) => {
            lines.push(("next", format!("vaultaire adopt finish {name}")));
            if *stale_objects > 0 || migration.is_versioned {
                let text = "this verifies the moved objects first, archived ones only by size; keep the source bucket until it completes";
                lines.push(("", text.to_owned()));
            }
        }
        ("owned", _) => {
            lines.push(("next", format!("vaultaire tier move s3://{name}/ --prefix --to TIER")));
            let transfer = migration
                .transfer_nano_usd
                .map_or("the source's data transfer fees".to_owned(), dollars);
            lines.push((
                "costs",
                format!("{transfer} if the objects leave their provider, plus retrieval fees for cold storage classes, and the fees of a cloud tier for uploading and reading back each object"),
            ));
        }
        _ => {}
    }
    lines
}

fn version_lines(adoption: &Adoption, migration: &Migration) -> Vec<Line> {
    let Migration { versions, delete_markers, .. } = migration;
    let mut lines = vec![
        (
            "versions",
            format!("{versions} versions and {delete_markers} delete markers are indexed"),
        ),
        (
            "",
            "the source bucket is not changed after the cutover, as with --keep-originals"
                .to_owned(),
        ),
    ];

    if migration.has_changes {
        let text = "no longer possible, because clients have changed the bucket since the cutover";
        lines.push(("rollback", text.to_owned()));
    }
    if adoption.store.as_ref().is_some_and(|store| store.provider == "MinIO") {
        let text = "MinIO does not list the versions of `a/b` beside `a`; those that nobody \
            requests before `adopt finish` are not migrated";
        lines.push(("warning", text.to_owned()));
    }
    lines
}

fn waiting(name: &str, migration: &Migration, until_ms: u64) -> String {
    let reason =
        if migration.waits_for_backups { "a backup may still need them" } else { "of gc.drain" };
    format!(
        "no source object is deleted before {}, because {reason}, and `adopt finish` waits for the \
         last one. To finish sooner, run `vaultaire adopt {name} --keep-originals`",
        time(until_ms)
    )
}

fn findings(audit: &MigrationAudit, stage: &str) -> String {
    let MigrationAudit { began_ms, objects, differences, example, .. } = audit;

    // The index can have a key that a client deleted through the cluster after it was listed.
    let how = if stage == "indexing" { "during indexing or directly" } else { "directly" };
    let found = match differences {
        0 => "no difference".to_owned(),
        1 => format!("{example:?} was changed {how} in the source bucket"),
        _ => format!(
            "{differences} keys were changed {how} in the source bucket, such as {example:?}"
        ),
    };
    format!("{objects} objects, started {}: {found}", time(*began_ms))
}

pub fn to_json(migration: &Migration) -> Value {
    let audit =
        |MigrationAudit { is_first, began_ms, objects, differences, example }: &MigrationAudit| json!({ "is_first": is_first, "began_ms": began_ms, "objects": objects, "differences": differences, "example": example });
    json!({
        "stage": migration.stage,
        "originals": migration.originals,
        "original_bytes": migration.original_bytes,
        "transfer_nano_usd": migration.transfer_nano_usd,
        "deviations": migration.pending_write_backs,
        "remnants": migration.stale_objects,
        "strays": migration.out_of_band_writes,
        "refusal": migration.refusal,
        "keeps_originals": migration.keeps_originals,
        "checks_conditions": migration.checks_conditions,
        "normalizes": migration.normalizes,
        "deletions_wait_until_ms": migration.deletions_wait_until_ms,
        "waits_for_backups": migration.waits_for_backups,
        "accepts_unverified": migration.accepts_unverified,
        "is_versioned": migration.is_versioned,
        "versions": migration.versions,
        "delete_markers": migration.delete_markers,
        "has_changes": migration.has_changes,
        "audit": migration.audit.as_ref().map(audit),
        "last_audit": migration.last_audit.as_ref().map(audit),
    })
}
