//! `vaultaire tier`: what tiers hold and cost, and whether objects move between them.

use std::path::PathBuf;

use clap::Subcommand;
use serde_json::{Value, json};
use vaultaire_cluster::error::Error;
use vaultaire_learner::live::terms::COPIES_COUNTED;
use vaultaire_proto::money::NanoUsd;
use vaultaire_server::admin;
use vaultaire_server::grpc::names::TIERS;

use crate::client::{NodeArgs, TierClient, refused};
use crate::output::{Output, bare, bytes, table, time};

pub type Args = NodeArgs<Command>;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// List tiers with what they hold and cost, and what is moving.
    ///
    /// A tier is the name of backends: `hot` is all disks that are called hot, on whatever node.
    List,
    /// Say what a tier costs.
    Price {
        /// The name of backends, such as cold.
        tier: String,
        /// A tier of the cluster's price book, such as GLACIER_IR.
        price: String,
    },
    /// Give the cluster a price book, or show the one that it has.
    Prices {
        /// A file, or the name of one that `vaultaire prices show` shows.
        book: Option<String>,
        /// What tiers cost by the new book, such as hot=Hot cold=Cool. Others keep the name of their
        /// price, and `cold=` leaves a tier without one.
        #[arg(value_name = "TIER=PRICE", value_parser = assignment)]
        prices: Vec<String>,
    },
    /// Move nothing between tiers until `resume`. Moving objects wait, and can be read as ever.
    Pause,
    /// Let objects move again.
    Resume,
}

pub async fn run(args: Args, output: Output) -> Result<(), Error> {
    let client = args.target.tiers().await?;
    match args.command {
        Command::List => list(client, output).await,
        Command::Price { tier, price } => set_price(client, output, &tier, price).await,
        Command::Prices { book: None, .. } => show_book(client, output).await,
        Command::Prices { book: Some(book), prices } => {
            set_book(client, output, &book, &prices).await
        }
        Command::Pause => pause(client, output, true).await,
        Command::Resume => pause(client, output, false).await,
    }
}

async fn list(mut client: TierClient, output: Output) -> Result<(), Error> {
    let request = admin::ListTiersRequest {};
    let listed = client.list_tiers(request).await.map_err(refused)?.into_inner();
    let value = json!({
        "tiers": listed.tiers.iter().map(to_json).collect::<Vec<_>>(),
        "moving_objects": listed.moving_objects,
        "moving_bytes": listed.moving_bytes,
        "paused_since_ms": listed.paused_since_ms,
        "price_book": listed.price_book,
    });
    output.print(&value, || {
        let rows = listed.tiers.iter().map(|tier| {
            vec![
                bare(&tier.name).to_owned(),
                tier.storage_class.clone(),
                tier.price.clone(),
                tier.storage_nano_usd
                    .map_or_else(String::new, |price| NanoUsd(i128::from(price)).to_string()),
                tier.backends.to_string(),
                tier.live_blobs.to_string(),
                bytes(tier.live_bytes),
                if tier.takes_new_objects { "new objects go here" } else { "" }.to_owned(),
            ]
        });
        let header = ["TIER", "CLASS", "PRICE", "$/GB/MONTH", "BACKENDS", "BLOBS", "SIZE", ""];
        let (objects, size) = (listed.moving_objects, bytes(listed.moving_bytes));
        let moving = match (objects, listed.paused_since_ms) {
            (0, None) => "nothing is on its way".to_owned(),
            (objects, None) => format!("{objects} object(s) of {size} are on their way"),
            (objects, Some(since)) => {
                format!("{objects} object(s) of {size} wait: {}", paused_text(since))
            }
        };
        format!("{}\n{COPIES_COUNTED}\n\n{moving}", table(&header, rows))
    })
}

fn paused_text(since_ms: u64) -> String {
    format!("moves are paused since {}; `vaultaire tier resume` lets them go on", time(since_ms))
}

fn to_json(tier: &admin::Tier) -> Value {
    json!({
        "name": bare(&tier.name),
        "storage_class": tier.storage_class,
        "price": tier.price,
        "storage_nano_usd": tier.storage_nano_usd,
        "backends": tier.backends,
        "live_blobs": tier.live_blobs,
        "live_bytes": tier.live_bytes,
        "takes_new_objects": tier.takes_new_objects,
    })
}

async fn set_price(
    mut client: TierClient,
    output: Output,
    tier: &str,
    price: String,
) -> Result<(), Error> {
    let request = admin::SetTierPriceRequest { name: format!("{TIERS}{tier}"), price };
    let set = client.set_tier_price(request).await.map_err(refused)?.into_inner().tier;
    let set = set.unwrap_or_default();
    output.print(&to_json(&set), || match set.price.as_str() {
        "" => format!("{tier} has no price: objects in it stay where they are"),
        price => format!("{tier} costs what {price} costs"),
    })
}

async fn show_book(mut client: TierClient, output: Output) -> Result<(), Error> {
    let request = admin::GetPriceBookRequest {};
    let text = client.get_price_book(request).await.map_err(refused)?.into_inner().text;
    output.print(&json!({ "price_book": text }), || match text.is_empty() {
        true => "the cluster has no price book: `vaultaire tier prices NAME|FILE` gives it one; `vaultaire prices show` shows \
                 those that come along"
            .to_owned(),
        false => text.clone(),
    })
}

fn assignment(text: &str) -> Result<String, String> {
    match text.split_once('=') {
        Some((tier, _)) if !tier.is_empty() && !text.contains('\n') => Ok(text.to_owned()),
        Some(_) | None => Err("a tier and its price are meant, such as cold=GLACIER_IR".to_owned()),
    }
}

async fn set_book(
    mut client: TierClient,
    output: Output,
    book: &str,
    prices: &[String],
) -> Result<(), Error> {
    let path = PathBuf::from(book);
    let text = match path.exists() {
        true => {
            std::fs::read_to_string(&path).map_err(|source| Error::file("read", &path, source))?
        }
        false => format!("builtin/{book}"),
    };
    let lines: String = prices.iter().map(|price| format!("{TIERS}{price}\n")).collect();
    let request = admin::SetPriceBookRequest { text: lines + &text };
    let name = client.set_price_book(request).await.map_err(refused)?.into_inner().name;
    output.print(&json!({ "price_book": name }), || match prices {
        [] => format!("tiers cost what {name} says; `vaultaire tier price TIER PRICE` says which of its prices is whose"),
        prices => format!("tiers cost what {name} says: {}", prices.join(", ")),
    })
}

async fn pause(mut client: TierClient, output: Output, paused: bool) -> Result<(), Error> {
    let request = admin::PauseTransitionsRequest { paused };
    let since = client.pause_transitions(request).await.map_err(refused)?.into_inner().since_ms;
    output.print(&json!({ "paused_since_ms": since }), || match since {
        Some(since) => paused_text(since),
        None => "objects move between tiers again".to_owned(),
    })
}
