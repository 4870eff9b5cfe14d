//! `vaultaire site mirror`: makes all deletions in shared buckets replicate between sites, with optional exceptions.

use serde_json::json;
use vaultaire_cluster::error::Error;
use vaultaire_proto::row::mirror::RECOVERY_DAYS;
use vaultaire_runtime::admin;

use crate::client::Client;
use crate::output::{Output, table};

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Keep the deletions and expiration rules of this bucket local (repeatable).
    #[arg(long, value_name = "BUCKET")]
    except: Vec<String>,
    /// Show the effect on each bucket without changing anything.
    #[arg(long)]
    dry_run: bool,
}

pub async fn run(client: &Client, args: Args, output: Output) -> Result<(), Error> {
    let request =
        admin::MirrorSitesRequest { excepted_buckets: args.except, validate_only: args.dry_run };
    let buckets = client.call(request).await?.buckets;

    let values = buckets.iter().map(|plan| {
        json!({
            "bucket": plan.bucket,
            "is_mirrored": plan.is_mirrored,
            "deleted_versions": plan.deleted_versions,
            "notes": plan.notes,
        })
    });
    let value = json!({ "is_dry_run": args.dry_run, "buckets": Vec::from_iter(values) });

    output.print(&value, || {
        let rows = buckets.iter().map(|plan| {
            let state = if plan.is_mirrored { "yes" } else { "no" };
            let deleted = plan.deleted_versions.to_string();
            vec![plan.bucket.clone(), state.to_owned(), deleted, plan.notes.join("; ")]
        });
        let outcome = if args.dry_run { "nothing was changed" } else { "the sites now mirror these buckets" };

        format!(
            "{}\n\nTO DELETE counts the copies of versions that a client has deleted at another site. Mirroring deletes them too, unless they are locked, and keeps them for {RECOVERY_DAYS} days.\n{outcome}",
            table(&["BUCKET", "MIRRORED", "TO DELETE", "NOTES"], rows)
        )
    })
}
