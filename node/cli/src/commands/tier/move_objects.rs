//! `vaultaire tier move`: sends objects to a tier by hand.

use indicatif::ProgressBar;
use serde_json::{Value, json};
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin;
use vaultaire_runtime::grpc::names::{BUCKETS, TIERS};

use crate::arguments::s3_url::parse;
use crate::client::{Target, refused};
use crate::output::{Output, bytes};

/// Move an object, or all objects under a prefix, to another tier.
///
/// Objects can be read, overwritten and deleted while they move. Queued moves continue if the
/// command is interrupted.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// An object, such as s3://photos/2023/a.jpg.
    url: String,
    /// The destination tier, as shown by `vaultaire tier list`.
    #[arg(long, value_name = "TIER")]
    to: String,
    /// Treat the URL as a prefix, and move all objects under it.
    #[arg(long)]
    prefix: bool,
    /// Move this version instead of the current one.
    #[arg(long, conflicts_with = "prefix")]
    version_id: Option<String>,
    /// Show how much data would move without moving it.
    #[arg(long)]
    dry_run: bool,
    /// Wait until all objects have moved.
    #[arg(long, conflicts_with = "dry_run")]
    wait: bool,
    #[command(flatten)]
    target: Target,
}

pub async fn run(args: Args, output: Output) -> Result<(), Error> {
    let (bucket, key) = parse(&args.url, args.prefix)?;
    let request = admin::SendToTierRequest {
        bucket: format!("{BUCKETS}{bucket}"),
        key: key.to_owned(),
        is_prefix: args.prefix,
        version_id: args.version_id.clone().unwrap_or_default(),
        tier: format!("{TIERS}{}", args.to),
        validate_only: args.dry_run,
        wait: args.wait,
    };
    let client = args.target.connect().await?;
    let mut updates = client.call(request).await?;
    let bar = if output.is_watched() { ProgressBar::new_spinner() } else { ProgressBar::hidden() };
    let mut last = admin::SendToTierResponse::default();
    while let Some(update) = updates.message().await.map_err(refused)? {
        last = update;
        bar.set_message(match last.left_objects {
            0 => format!("{} object(s) queued", last.objects),
            left => format!("{left} of {} object(s) remaining", last.objects + last.there_objects),
        });
        bar.tick();
    }
    bar.finish_and_clear();
    if !last.done {
        return Err(Error::interrupted(
            "the node stopped before all objects were queued: run the command again against \
             another node; queued moves continue",
        ));
    }
    output.print(&to_json(&args, &last), || summary(&args, &last))
}

fn to_json(args: &Args, sent: &admin::SendToTierResponse) -> Value {
    json!({
        "tier": args.to,
        "objects": sent.objects,
        "size_bytes": sent.size_bytes,
        "there_objects": sent.there_objects,
        "deleted_objects": sent.deleted_objects,
        "dry_run": args.dry_run,
        "arrived": args.wait,
    })
}

fn summary(args: &Args, sent: &admin::SendToTierResponse) -> String {
    let (objects, size, tier) = (sent.objects, bytes(sent.size_bytes), &args.to);
    let there = match sent.there_objects {
        0 => String::new(),
        there => format!("; {there} were already there or queued"),
    };
    match (args.dry_run, args.wait) {
        (true, _) => format!("{objects} object(s), {size}, would move to {tier}{there}"),
        (false, true) if sent.deleted_objects > 0 => format!(
            "{objects} object(s), {size}, were queued for {tier}{there}; {} were deleted or \
             replaced in the meantime, and all others have moved",
            sent.deleted_objects
        ),
        (false, true) => format!("{objects} object(s), {size}, moved to {tier}{there}"),
        (false, false) => format!(
            "{objects} object(s), {size}, are being moved to {tier}{there}; `vaultaire tier list` \
             shows the progress"
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_names_an_object_or_what_keys_begin_with() {
        assert_eq!(parse("s3://b/a/b.jpg", false).ok(), Some(("b", "a/b.jpg")));
        assert_eq!(parse("s3://b", true).ok(), Some(("b", "")));
        for wrong in ["b/a", "s3://b", "s3://b/", "https://b/a"] {
            assert!(matches!(parse(wrong, false), Err(Error::Usage(_))), "{wrong}");
        }
    }
}
