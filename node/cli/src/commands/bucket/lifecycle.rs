//! `vaultaire bucket lifecycle`: previews what a bucket's lifecycle rules would remove, and confirms rules that are
//! on hold because they would delete many objects.

use clap::Subcommand;
use serde_json::{Value, json};
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin;
use vaultaire_runtime::grpc::names::BUCKETS;

use crate::client::NodeArgs;
use crate::output::{Output, bytes, dollars};

pub type Args = NodeArgs<Command>;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Show what a bucket's lifecycle rules would expire and transition, and the monthly cost of
    /// the expired data.
    Preview {
        bucket: String,
        /// Evaluate the rules this many days from now, assuming no other changes.
        #[arg(long, default_value_t = 0)]
        days: u32,
    },
    /// Confirm lifecycle rules that are on hold because they would delete many objects at once.
    Confirm { bucket: String },
}

pub async fn run(args: Args, output: Output) -> Result<(), Error> {
    let client = args.target.connect().await?;
    match args.command {
        Command::Preview { bucket, days } => {
            let request = admin::PreviewLifecycleRequest {
                bucket: format!("{BUCKETS}{bucket}"),
                days,
                rules_xml: String::new(),
            };
            let preview =
                output.while_showing("reading all versions", client.call(request)).await?;
            output.print(&to_json(&preview), || text(&bucket, &preview))
        }
        Command::Confirm { bucket } => {
            let request = admin::ConfirmLifecycleRequest { bucket: format!("{BUCKETS}{bucket}") };
            client.call(request).await?;
            let value = json!({ "bucket": bucket, "state": "active" });
            output.print(&value, || format!("the lifecycle rules of {bucket} are active"))
        }
    }
}

fn text(bucket: &str, preview: &admin::PreviewLifecycleResponse) -> String {
    let amount = |amount: Option<admin::StoredAmount>| {
        let amount = amount.unwrap_or_default();
        format!("{} version(s), {}", amount.versions, bytes(amount.size_bytes))
    };
    let cost = match preview.month_nano_usd {
        Some(cost) => format!(", {} a month", dollars(cost)),
        None => String::new(),
    };
    let state = match preview.state() {
        admin::LifecycleState::Held => {
            format!(
                "on hold, because they would delete many objects at once: run \
                 `vaultaire bucket lifecycle confirm {bucket}`"
            )
        }
        admin::LifecycleState::Active => "active".to_owned(),
        admin::LifecycleState::Unchecked | admin::LifecycleState::Unspecified => {
            "new, and will be checked soon".to_owned()
        }
    };
    format!(
        "rules    {state}\ndeleted  {}{cost}\nhidden   {} by delete markers\nmoved    {} to other \
         tiers\naborted  {} incomplete multipart upload(s)\ntotal    {}",
        amount(preview.removed),
        amount(preview.hidden),
        amount(preview.moved),
        preview.uploads,
        amount(preview.all),
    )
}

fn to_json(preview: &admin::PreviewLifecycleResponse) -> Value {
    let amount = |amount: Option<admin::StoredAmount>| {
        let amount = amount.unwrap_or_default();
        json!({ "versions": amount.versions, "size_bytes": amount.size_bytes })
    };
    json!({
        "state": match preview.state() {
            admin::LifecycleState::Held => "held",
            admin::LifecycleState::Active => "active",
            admin::LifecycleState::Unchecked => "unchecked",
            admin::LifecycleState::Unspecified => "unknown",
        },
        "all": amount(preview.all),
        "removed": amount(preview.removed),
        "hidden": amount(preview.hidden),
        "moved": amount(preview.moved),
        "uploads": preview.uploads,
        "month_nano_usd": preview.month_nano_usd,
    })
}
