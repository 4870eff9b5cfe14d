//! `vaultaire tier archive restore`: makes archived objects readable, after showing what that costs.

use indicatif::ProgressBar;
use serde_json::{Value, json};
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin;
use vaultaire_runtime::grpc::names::BUCKETS;

use crate::arguments::s3_url::parse;
use crate::client::{Target, refused};
use crate::output::{Output, bytes, dollars, table};

/// Temporarily restore archived objects so that they can be read.
///
/// Without --speed, the command only shows the cost and duration of each retrieval tier.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// An object, such as s3://photos/2013/a.jpg.
    url: String,
    /// Treat the URL as a prefix, and restore all objects under it.
    #[arg(long)]
    prefix: bool,
    /// The number of days to keep restored copies.
    #[arg(long, default_value_t = 7)]
    days: u32,
    /// Start the restore with this retrieval tier: bulk, standard or expedited.
    #[arg(long)]
    speed: Option<String>,
    #[command(flatten)]
    target: Target,
}

pub async fn run(args: Args, output: Output) -> Result<(), Error> {
    let (bucket, key) = parse(&args.url, args.prefix)?;
    let request = admin::RestoreObjectsRequest {
        bucket: format!("{BUCKETS}{bucket}"),
        key: key.to_owned(),
        is_prefix: args.prefix,
        days: args.days,
        speed: args.speed.clone().unwrap_or_default(),
    };
    let client = args.target.connect().await?;
    let mut updates = client.call(request).await?;
    let bar = if output.is_watched() { ProgressBar::new_spinner() } else { ProgressBar::hidden() };
    let mut last = admin::RestoreObjectsResponse::default();
    while let Some(update) = updates.message().await.map_err(refused)? {
        last = update;
        bar.set_message(format!("{} archived object(s)", last.objects));
        bar.tick();
    }
    bar.finish_and_clear();
    if !last.done {
        return Err(Error::interrupted(
            "the node stopped before all objects were processed: run the command again against \
             another node; requested restores continue",
        ));
    }
    output.print(&to_json(&args, &last), || summary(&args, &last))
}

fn to_json(args: &Args, seen: &admin::RestoreObjectsResponse) -> Value {
    let offers = seen.offers.iter().map(
        |offer| json!({ "speed": offer.speed, "hours": offer.hours, "nano_usd": offer.nano_usd }),
    );
    json!({
        "objects": seen.objects,
        "size_bytes": seen.size_bytes,
        "readable_objects": seen.readable_objects,
        "unpriced_objects": seen.unpriced_objects,
        "offers": offers.collect::<Vec<_>>(),
        "days": args.days,
        "speed": args.speed,
    })
}

fn summary(args: &Args, seen: &admin::RestoreObjectsResponse) -> String {
    let (objects, size) = (seen.objects, bytes(seen.size_bytes));
    if let Some(speed) = &args.speed {
        return format!(
            "{objects} object(s), {size}, are being restored ({speed}); {} others are readable or \
             already being restored",
            seen.readable_objects
        );
    }
    if objects == 0 {
        return "no object needs to be restored".to_owned();
    }
    let rows = seen.offers.iter().map(|offer| {
        vec![offer.speed.clone(), dollars(offer.nano_usd), format!("{} h", offer.hours)]
    });
    let offers = match seen.offers.is_empty() {
        true => "the price is unknown: set tier prices with `vaultaire tier price`".to_owned(),
        false => table(&["SPEED", "PRICE", "MAX DURATION"], rows),
    };
    format!(
        "{objects} object(s), {size}, are archived; to restore them for {} \
         day(s):\n{offers}\nNothing was restored: choose a retrieval tier with --speed",
        args.days
    )
}
