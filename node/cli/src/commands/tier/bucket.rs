//! `vaultaire tier bucket`: configures automatic tiering for a bucket, and its loss budget: the most that moving
//! objects may cost compared with not moving them. In shadow mode, savings are only estimated.

mod rule;

use std::path::PathBuf;

use serde_json::{Value, json};
use vaultaire_cluster::error::Error;
use vaultaire_proto::money::NanoUsd;
use vaultaire_runtime::admin;
use vaultaire_runtime::grpc::names::{BUCKETS, TIERS};

use crate::arguments::functions;
use crate::client::{Client, Target};
use crate::output::{self, Output, all_bare, bare};

/// Configure automatic tiering for a bucket. It starts in shadow mode, which only estimates
/// savings.
#[derive(Debug, clap::Args)]
pub struct Args {
    name: String,
    /// The tiers that objects may move between [default: all tiers with a price].
    #[arg(long, value_delimiter = ',', value_name = "TIER,...")]
    tiers: Vec<String>,
    /// Start moving objects.
    #[arg(long)]
    live: bool,
    /// Stop moving objects, but keep estimating savings.
    #[arg(long, conflicts_with = "live")]
    shadow: bool,
    /// Disable automatic tiering. Objects remain in their current tiers.
    #[arg(long, conflicts_with_all = ["live", "shadow", "tiers", "risk"])]
    off: bool,
    /// The loss budget: the maximum extra cost compared with not moving objects, in months of the
    /// bucket's current hot-tier cost or in dollars [default: the current budget, or 3months].
    #[arg(long, value_name = "1month|2.50usd", value_parser = risk, allow_hyphen_values = true)]
    risk: Option<Risk>,
    /// Use this WebAssembly module to choose tiers, within the same budget. Remove it with
    /// `vaultaire bucket function delete placement`.
    #[arg(long, value_name = "FILE", conflicts_with = "off")]
    policy: Option<PathBuf>,
}

/// The loss budget.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Risk {
    Millimonths(u32),
    NanoUsd(u64),
}

fn risk(text: &str) -> Result<Risk, String> {
    let wrong = || {
        format!(
            "{text} is neither months, such as 1month or 0.5month, nor dollars, such as 2.50usd"
        )
    };
    let plain = text.trim().to_ascii_lowercase();
    let months = ["months", "month"].iter().find_map(|unit| plain.strip_suffix(unit));
    if let Some(months) = months {
        // Thousandths of a month are exact enough for a forecast.
        let months = NanoUsd::from_dollars(months.trim()).ok_or_else(wrong)?;
        return match u32::try_from(months.0 / 1_000_000) {
            // The admin API reads zero millimonths as "keep the current budget".
            Ok(0) => Ok(Risk::NanoUsd(0)),
            months => months.map(Risk::Millimonths).map_err(|_| wrong()),
        };
    }
    let dollars =
        plain.strip_suffix("usd").or_else(|| plain.strip_prefix('$')).ok_or_else(wrong)?;
    let dollars = NanoUsd::from_dollars(dollars.trim()).ok_or_else(wrong)?;
    u64::try_from(dollars.0).map(Risk::NanoUsd).map_err(|_| wrong())
}

pub async fn run(args: Args, target: &Target, output: Output) -> Result<(), Error> {
    let client = target.connect().await?;
    let bucket = format!("{BUCKETS}{}", args.name);
    let request = admin::GetTieringRequest { bucket: bucket.clone() };
    let former = client.call(request).await?.tiering.unwrap_or_default();

    // Without options, show the tiering settings. A bucket that has none enters shadow mode.
    let has_options =
        args.live || args.shadow || args.off || !args.tiers.is_empty() || args.risk.is_some();
    let changes_settings = has_options || former.tiers.is_empty();
    let settings = changes_settings.then(|| requested_settings(bucket, &args, &former));

    let tiering = match (&args.policy, settings) {
        (None, None) => former,
        (None, Some(settings)) => set(&client, settings).await?,
        (Some(module), None) => {
            client.call(functions::rule_request(&args.name, module)?).await?;
            former
        }
        (Some(module), Some(settings)) => {
            let rule = functions::rule_request(&args.name, module)?;
            rule::install_with_settings(&client, rule, former.live, settings).await?
        }
    };
    output.print(&to_json(&tiering), || summary(&args.name, &tiering))
}

fn requested_settings(
    bucket: String,
    args: &Args,
    former: &admin::Tiering,
) -> admin::SetTieringRequest {
    let (risk_millimonths, risk_nano_usd) = match args.risk {
        None => (0, None),
        Some(Risk::Millimonths(months)) => (months, None),
        Some(Risk::NanoUsd(amount)) => (0, Some(amount)),
    };

    admin::SetTieringRequest {
        bucket,
        tiers: args.tiers.iter().map(|tier| format!("{TIERS}{tier}")).collect(),
        live: args.live || (former.live && !args.shadow),
        risk_millimonths,
        off: args.off,
        risk_nano_usd,
    }
}

async fn set(client: &Client, request: admin::SetTieringRequest) -> Result<admin::Tiering, Error> {
    Ok(client.call(request).await?.tiering.unwrap_or_default())
}

fn to_json(tiering: &admin::Tiering) -> Value {
    json!({
        "bucket": bare(&tiering.bucket),
        "tiers": all_bare(&tiering.tiers),
        "live": tiering.live,
        "budget_nano_usd": tiering.budget_nano_usd,
        "risked_nano_usd": tiering.risked_nano_usd,
        "allowed_nano_usd": tiering.allowed_nano_usd,
    })
}

fn summary(name: &str, tiering: &admin::Tiering) -> String {
    if tiering.tiers.is_empty() {
        return format!(
            "automatic tiering is off for {name}; objects remain in their current tiers"
        );
    }
    let tiers = all_bare(&tiering.tiers).join(", ");
    let dollars = |amount: u64| output::dollars(i64::try_from(amount).unwrap_or(i64::MAX));
    let budget = dollars(tiering.budget_nano_usd);
    match tiering.live {
        true => format!(
            "objects of {name} move between {tiers}; the maximum loss compared with not moving \
             them is {budget}, excluding reads repeated within a day; {} of {} is at risk",
            dollars(tiering.risked_nano_usd),
            dollars(tiering.allowed_nano_usd),
        ),
        false => format!(
            "{name} is in shadow mode, so nothing moves: `vaultaire tier plan` plans now, and \
             `vaultaire costs savings` estimates the savings with the tiers {tiers}; with --live, \
             objects move, and the maximum loss is {budget}"
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_budget_is_rounded() {
        let tiers = vec![format!("{TIERS}cold"), format!("{TIERS}hot")];
        let tiering = admin::Tiering { tiers, budget_nano_usd: 205_662, ..Default::default() };

        assert!(summary("photos", &tiering).ends_with("the maximum loss is $0.0002"));
    }

    #[test]
    fn a_risk_is_months_or_dollars() {
        assert_eq!(risk("1month"), Ok(Risk::Millimonths(1000)));
        assert_eq!(risk("0.25 months"), Ok(Risk::Millimonths(250)));
        assert_eq!(risk("2.50usd"), Ok(Risk::NanoUsd(2_500_000_000)));
        assert_eq!(risk("0month"), Ok(Risk::NanoUsd(0)));
        assert_eq!(risk("$2"), Ok(Risk::NanoUsd(2_000_000_000)));
        for wrong in ["1", "month", "-1usd", "much"] {
            assert!(risk(wrong).is_err(), "{wrong}");
        }
    }
}
