//! `vaultaire tier explain`: why an object is in its tier, or why a simulation decided as it did.

use std::path::{Path, PathBuf};

use serde::Serialize;
use serde_json::{Value, json};
use vaultaire_cluster::error::Error;
use vaultaire_learner::live::terms::COPIES_COUNTED;
use vaultaire_learner::objects::hazards::likely_spans;
use vaultaire_learner::one_zone;
use vaultaire_learner::planner::record::Record;
use vaultaire_learner::simulator::decision_files;
use vaultaire_proto::money::NanoUsd;
use vaultaire_proto::prices::Book;
use vaultaire_proto::prices::calendar::{DAY_S, Date};
use vaultaire_proto::prices::exact::ExactAmount;
use vaultaire_runtime::admin;
use vaultaire_runtime::grpc::names::BUCKETS;

use crate::arguments::{price_book, s3_url};
use crate::client::Target;
use crate::output::{Output, all_bare, bare, bytes, table, time};

const SHOWN_MAX: usize = 20;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// An object, such as s3://photos/2023/a.jpg.
    #[arg(required_unless_present = "records", conflicts_with = "records")]
    url: Option<String>,
    /// A file written by `vaultaire simulate --records`.
    #[arg(long, value_name = "FILE")]
    records: Option<PathBuf>,
    /// The price book of the simulation: a file, or the name of a built-in one.
    #[arg(long, default_value = "builtin")]
    prices: String,
    /// Show the decisions for objects with this key or key prefix.
    #[arg(long, value_name = "BUCKET/KEY", requires = "records")]
    key: Option<String>,
    #[command(flatten)]
    target: Target,
}

#[derive(Debug, Default, Serialize)]
struct ExplainedRecords {
    /// How many decisions were repeated, with the same result.
    same: u64,
    /// Those that match `--key`.
    decisions: Vec<ExplainedDecision>,
    /// How many more match.
    more: u64,
}

#[derive(Debug, Serialize)]
struct ExplainedDecision {
    #[serde(flatten)]
    record: Record,
    costs_nanousd: Vec<i128>,
}

pub async fn run(args: &Args, output: Output) -> Result<(), Error> {
    match (&args.url, &args.records) {
        (Some(url), _) => explain_object(url, &args.target, output).await,
        (None, Some(records)) => explain_records(records, args, output),
        (None, None) => Err(Error::Usage("specify an object, or --records FILE".to_owned())),
    }
}

async fn explain_object(url: &str, target: &Target, output: Output) -> Result<(), Error> {
    let (bucket, key) = s3_url::parse(url, false)?;
    let request =
        admin::ExplainObjectRequest { bucket: format!("{BUCKETS}{bucket}"), key: key.to_owned() };
    let client = target.connect().await?;
    let found = client.call(request).await?;
    let record: Option<Record> = serde_json::from_str(&found.record_json).ok();
    let tiers = all_bare(&found.tiers);
    let listed = client.call(admin::ListTiersRequest {}).await?;
    let is_hot = |tier: &admin::Tier| tier.takes_new_objects && found.tiers.contains(&tier.name);
    let was_sent =
        !found.moves_to.is_empty() || !(tiers.is_empty() || listed.tiers.iter().any(is_hot));
    let value = json!({
        "url": url,
        "size_bytes": found.size_bytes,
        "tiers": tiers,
        "since_ms": found.since_ms,
        "moves_to": bare(&found.moves_to),
        "planned": record,
        "pack": found.pack.as_ref().map(pack_to_json),
        "costs": found.costs.iter().map(cost_to_json).collect::<Vec<_>>(),
    });
    output.print(&value, || {
        let since = time(found.since_ms);
        let mut text = format!("{url} ({}) is in {}", bytes(found.size_bytes), tiers.join(" and "));
        text += &match bare(&found.moves_to) {
            "" => format!(" since {since}\n"),
            tier => format!(", and moving to {tier} since {since}\n"),
        };
        text.extend(found.pack.as_ref().map(pack_text));
        text += &match &record {
            None if !found.without_record.is_empty() => format!("{}\n", found.without_record),
            None if was_sent => {
                "no recorded plan moved the object there: `vaultaire tier move` and lifecycle \
                 rules also move objects\n"
                    .to_owned()
            }
            None => "no move is planned\n".to_owned(),
            Some(record) => {
                let date = Date::of_day(record.timestamp / DAY_S);
                // A bucket in shadow mode moves nothing.
                let sends = found.moves_to.is_empty() && tiers != [record.to.as_str()];
                let verb = if sends { "would move" } else { "moved" };
                format!(
                    "the plan of {date} {verb} it to {}, the tier with the lowest expected \
                     cost\nnext read: {}\ndeleted or overwritten: {}\n",
                    record.to,
                    likely_spans(&record.read),
                    likely_spans(&record.end)
                )
            }
        };
        let rows = found.costs.iter().map(|cost| {
            let dollars = |amount: i64| format!("${}", NanoUsd(i128::from(amount)));
            vec![
                bare(&cost.tier).to_owned(),
                dollars(cost.month_nano_usd),
                dollars(cost.move_nano_usd),
                dollars(cost.read_nano_usd),
            ]
        });
        let costs = table(&["TIER", "MONTHLY COST", "MOVE COST", "READ COST"], rows);
        format!("{text}\n{costs}\n{COPIES_COUNTED}")
    })
}

fn pack_text(pack: &admin::Pack) -> String {
    let (size, others) = (bytes(pack.size_bytes), pack.live_members.saturating_sub(1));
    format!("it shares the pack {} ({size}) with {others} other(s)\n", pack.key)
}

fn pack_to_json(admin::Pack { key, size_bytes, live_members, live_bytes }: &admin::Pack) -> Value {
    json!({ "key": key, "size_bytes": size_bytes, "live_members": live_members, "live_bytes": live_bytes })
}

fn cost_to_json(cost: &admin::TierCost) -> Value {
    json!({
        "tier": bare(&cost.tier),
        "month_nano_usd": cost.month_nano_usd,
        "move_nano_usd": cost.move_nano_usd,
        "read_nano_usd": cost.read_nano_usd,
    })
}

fn explain_records(records: &Path, args: &Args, output: Output) -> Result<(), Error> {
    let book = one_zone::added_to(price_book::book(&args.prices)?);
    let mut found = ExplainedRecords::default();
    let made_again = decision_files::check_records(records, &book, |record| {
        found.same += 1;
        let name = format!("{}/{}", record.bucket, record.key);
        if args.key.as_ref().is_some_and(|wanted| name.starts_with(wanted)) {
            match found.decisions.len() < SHOWN_MAX {
                true => found.decisions.push(explain(record, &book)),
                false => found.more += 1,
            }
        }
    });
    made_again.map_err(Error::simulation)?;
    output.print(&found, || text(&found))
}

fn explain(record: Record, book: &Book) -> ExplainedDecision {
    let nanos = |cost: &i64| {
        let exact =
            ExactAmount::of_units(i128::from(*cost)).times(1 << record.dropped_bits.min(120));
        book.rounded(exact).map_or(i128::MAX, |amount| amount.0)
    };
    ExplainedDecision { costs_nanousd: record.costs.iter().map(nanos).collect(), record }
}

fn text(found: &ExplainedRecords) -> String {
    let mut text = format!("{} decisions replayed, all with the same result\n", found.same);
    for ExplainedDecision { record, costs_nanousd } in &found.decisions {
        let from = record.from.as_ref().map_or("new", |place| place.tier.as_str());
        text += &format!(
            "\n{} {}/{} ({}): {from} -> {}\n",
            Date::of_day(record.timestamp / DAY_S),
            record.bucket,
            record.key,
            bytes(record.size),
            record.to,
        );
        let rows = record.tiers.iter().zip(costs_nanousd);
        let rows = rows.map(|(tier, cost)| vec![tier.clone(), format!("${}", NanoUsd(*cost))]);
        text += &table(&["TIER", "EXPECTED YEARLY COST"], rows);
        text += &format!(
            "\nnext read: {}\ndeleted or overwritten: {}\n",
            likely_spans(&record.read),
            likely_spans(&record.end)
        );
    }
    if found.more > 0 {
        text += &format!("\nand {} more: pass a longer prefix to --key\n", found.more);
    }
    text
}
