//! `vaultaire bucket replicate`: the rule by which a bucket is copied to another region.

mod cost;

use serde_json::json;
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin;
use vaultaire_runtime::grpc::names::BUCKETS;

use crate::client::Client;
use crate::client::replication;
use crate::output::{Output, bytes, provider};

#[derive(Debug, clap::Args)]
pub struct Args {
    name: String,
    /// The remote, as shown by `vaultaire replication remote list`.
    #[arg(long, value_name = "REMOTE")]
    to: String,
    /// The destination bucket [default: the same name]. Both buckets must have owners of the same
    /// name.
    #[arg(long = "as", value_name = "BUCKET")]
    destination: Option<String>,
    /// Only keys with this prefix.
    #[arg(long)]
    prefix: Option<String>,
    /// The destination tier for replicas.
    #[arg(long)]
    tier: Option<String>,
    /// Also replicate existing objects that the destination does not have.
    #[arg(long)]
    existing: bool,
    /// Restore existing archived objects in order to replicate them. Retrieval fees apply.
    #[arg(long, requires = "existing")]
    with_archives: bool,
    /// Also send the versions that clients or lifecycle rules removed at the destination.
    #[arg(long, requires = "existing")]
    restore_removed: bool,
    /// Do not replicate delete markers.
    #[arg(long)]
    no_deletions: bool,
    /// Validate the request and estimate its cost without changing anything.
    #[arg(long)]
    dry_run: bool,
    /// Stop replicating. Existing replicas are kept.
    #[arg(long, conflicts_with_all = ["prefix", "tier", "existing", "no_deletions", "dry_run"])]
    stop: bool,
}

pub async fn run(client: Client, args: Args, output: Output) -> Result<(), Error> {
    let Args { name, to, existing, dry_run, .. } = &args;
    let (bucket, destination) =
        (format!("{BUCKETS}{name}"), args.destination.clone().unwrap_or_default());
    if args.stop {
        let abandoned = client
            .call(admin::StopReplicationRequest { bucket, remote: to.clone(), destination })
            .await?
            .abandoned;
        return output.print(&json!({ "bucket": name, "remote": to, "abandoned": abandoned }), || match abandoned {
            0 => format!("{name} no longer replicates to {to}"),
            _ => format!("{name} no longer replicates to {to}; {abandoned} version(s) had not been replicated yet"),
        });
    }
    let request = admin::ReplicateBucketRequest {
        bucket,
        remote: to.clone(),
        destination,
        prefix: args.prefix.clone(),
        tier: args.tier.clone(),
        deletions: args.no_deletions.then_some(false),
        existing: *existing,
        with_archives: args.with_archives,
        validate_only: *dry_run,
        restore_removed: args.restore_removed,
    };
    let admin::ReplicateBucketResponse { objects, size_bytes, cost, store, limits } =
        output.while_showing("reading the bucket", client.call(request)).await?;

    // A plain S3 service gets the replicas too.
    let others = if *dry_run || store.is_some() {
        Some(Vec::new())
    } else {
        // The rule is in effect, so a failure of this query must not fail the command.
        replication::other_sources(&client, name, Some(to)).await.ok()
    };
    let value = json!({ "bucket": name, "other_sources": others, "remote": to, "objects": objects, "size_bytes": size_bytes, "dry_run": dry_run, "limits": limits, "cost": cost.as_ref().map(cost::json), "store": store.as_ref().map(provider::to_json) });
    output.print(&value, || {
        let held = format!("{objects} object(s), {}", bytes(size_bytes));
        let of_all = if limits.is_empty() { "" } else { "those that the rules select of " };
        let outcome = match (dry_run, existing, objects) {
            (true, ..) => {
                let cost = cost.map(|cost| cost::text(&cost, to) + "\n").unwrap_or_default();
                format!("dry run succeeded; {name} holds {held}\n{cost}nothing was changed")
            }
            (false, true, _) => format!("{name} replicates to {to}, including existing objects: {of_all}{held}; `vaultaire replication status` shows the progress"),
            (false, false, 0) => format!("{name} replicates to {to}"),
            (false, false, _) => format!("{name} replicates to {to} from now on; add --existing to also replicate existing objects: {of_all}{held}"),
        };
        outcome + &limits_note(&limits) + &provider::notes(to, store.as_ref()) + &forwarding_note(others.as_deref(), to)
    })
}

fn limits_note(limits: &[String]) -> String {
    if limits.is_empty() {
        return String::new();
    }
    format!(
        "\nnote: {}. To replicate the whole bucket, run the command with --stop, and then with --existing alone",
        limits.join("; ")
    )
}

fn forwarding_note(sources: Option<&[String]>, to: &str) -> String {
    let Some(sources) = sources else {
        return format!(
            "\nnote: the bucket's source regions could not be read; each one that `vaultaire replication status` lists needs its own rule for {to}"
        );
    };
    if sources.is_empty() {
        return String::new();
    }
    format!(
        "\nnote: writes made in {} are not forwarded; each of those regions needs its own rule for {to}",
        sources.join(", ")
    )
}
