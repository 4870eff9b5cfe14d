//! `vaultaire site token` and `vaultaire site join`: one cluster creates a token, with which another joins it for
//! site replication of buckets and identities.

use std::path::Path;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use serde::{Deserialize, Serialize};
use serde_json::json;
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin;

use super::{JoinArgs, TokenArgs};
use crate::arguments::files::read_text;
use crate::client::Client;
use crate::output::{self, Output, table};

/// Distinguishes a site token from other secrets, and identifies its format.
const TOKEN_PREFIX: &str = "vaultaire-site-1.";

#[derive(Deserialize, Serialize)]
struct Token {
    url: String,
    authority: String,
    access_key: String,
    secret_key: String,
}

pub async fn token(client: &Client, args: TokenArgs, output: Output) -> Result<(), Error> {
    let name = args.name.unwrap_or_default();
    let url = args.url.unwrap_or_default();
    let request = admin::CreateSiteTokenRequest {
        address: Some(address(name, url, args.ca_file.as_deref())?),
        excluded_buckets: args.exclude,
        lifetime_ms: u64::try_from(args.valid_for.as_millis()).unwrap_or(u64::MAX),
    };
    let answer = client.call(request).await?;

    let admin::SiteToken { url, authority, access_key, secret_key } =
        answer.token.unwrap_or_default();
    let token = Token { url, authority, access_key, secret_key };
    let text = format!("{TOKEN_PREFIX}{}", BASE64.encode(json!(token).to_string()));
    let value = json!({ "token": text, "access_key": token.access_key, "expires_at_ms": answer.expires_at_ms });
    output.print(&value, || text.clone())
}

pub async fn join(client: &Client, args: JoinArgs, output: Output) -> Result<(), Error> {
    let token = parse_token(&read_text(&args.file)?).ok_or_else(|| {
        Error::Usage(format!(
            "{} contains no complete site token; create one at a site with `vaultaire site token`",
            args.file.display()
        ))
    })?;
    let request = admin::JoinSitesRequest {
        address: Some(address(args.name.clone(), args.url, args.ca_file.as_deref())?),
        token: Some(token),
        excluded_buckets: args.exclude,
        merged_users: args.merge_user,
        merged_buckets: args.merge_bucket,
        buckets_with_accepted_deletions: args.accept_deletions,
        buckets_with_accepted_revivals: args.accept_revivals,
        validate_only: args.dry_run,
    };
    let plan = client.call(request).await?;

    output.print(&to_json(&plan, args.dry_run), || in_words(&plan, &args.name))?;
    match plan.conflicts.len() {
        0 => Ok(()),
        count => Err(Error::Unmet(format!(
            "nothing was joined: resolve the {count} conflict(s), and repeat the command"
        ))),
    }
}

fn address(name: String, url: String, ca_file: Option<&Path>) -> Result<admin::SiteAddress, Error> {
    let authority = ca_file.map(read_text).transpose()?.unwrap_or_default();
    Ok(admin::SiteAddress { name, url, authority })
}

fn parse_token(text: &str) -> Option<admin::SiteToken> {
    // Mail breaks long lines, and `--json` ends the token with a quote.
    let (_, rest) = text.split_once(TOKEN_PREFIX)?;
    let encoded: String = rest.split('"').next()?.split_whitespace().collect();

    let Token { url, authority, access_key, secret_key } =
        serde_json::from_slice(&BASE64.decode(encoded).ok()?).ok()?;
    Some(admin::SiteToken { url, authority, access_key, secret_key })
}

/// None: a price is unknown.
fn total_egress(plan: &admin::JoinSitesResponse) -> Option<u64> {
    plan.transfers.iter().map(|transfer| transfer.egress_nano_usd).sum()
}

/// None: a price is unknown.
fn total_reading(plan: &admin::JoinSitesResponse) -> Option<u64> {
    plan.transfers.iter().map(|transfer| transfer.reading_nano_usd).sum()
}

fn to_json(plan: &admin::JoinSitesResponse, is_dry_run: bool) -> serde_json::Value {
    let transfer = |one: &admin::SiteTransfer| {
        json!({
            "bucket": one.bucket,
            "from": one.from,
            "to": one.to,
            "objects": one.objects,
            "size_bytes": one.size_bytes,
            "egress_nano_usd": one.egress_nano_usd,
            "reading_nano_usd": one.reading_nano_usd,
        })
    };
    json!({
        "dry_run": is_dry_run,
        "has_joined": plan.has_joined,
        "is_synchronized": plan.is_synchronized,
        "sites": plan.sites,
        "conflicts": plan.conflicts,
        "sent": plan.sent,
        "received": plan.received,
        "merged": plan.merged,
        "transfers": plan.transfers.iter().map(transfer).collect::<Vec<_>>(),
        "egress_nano_usd": total_egress(plan),
        "reading_nano_usd": total_reading(plan),
        "notes": plan.notes,
    })
}

fn in_words(plan: &admin::JoinSitesResponse, name: &str) -> String {
    let mut lines = vec![format!(
        "identities and buckets: {} to send, {} to receive, {} on both sides",
        plan.sent, plan.received, plan.merged
    )];
    if !plan.transfers.is_empty() {
        lines.extend(transfers(plan));
    }
    lines.extend(plan.notes.iter().map(|note| format!("note: {note}")));
    lines.extend(plan.conflicts.iter().map(|conflict| format!("conflict: {conflict}")));

    let sites = plan.sites.join(", ");
    if plan.is_synchronized {
        lines.push(format!(
            "{name} has joined {sites}; `vaultaire site status` shows the progress of the objects"
        ));
    } else if plan.has_joined {
        lines.push(format!("{name} has joined {sites}, but the first exchange is not complete; see `vaultaire site status`"));
    } else if plan.conflicts.is_empty() {
        lines.push(format!("{name} can join {sites}; nothing was changed"));
    }
    lines.join("\n")
}

fn transfers(plan: &admin::JoinSitesResponse) -> [String; 3] {
    let price = |amount: Option<u64>| {
        amount
            .and_then(|amount| i64::try_from(amount).ok())
            .map_or("unknown".to_owned(), output::dollars)
    };
    let row = |one: &admin::SiteTransfer| {
        vec![
            one.bucket.clone(),
            one.from.clone(),
            one.to.clone(),
            one.objects.to_string(),
            output::bytes(one.size_bytes),
            price(one.egress_nano_usd),
            price(one.reading_nano_usd),
        ]
    };

    let size = output::bytes(plan.transfers.iter().map(|one| one.size_bytes).sum());
    let cost = match total_egress(plan) {
        Some(amount) => format!("for {} of egress", price(Some(amount))),
        None => {
            "at an unknown cost: the sender's price book needs an `[[egress]]` price".to_owned()
        }
    };
    let reading = match total_reading(plan) {
        Some(amount) => format!("costs {} more", price(Some(amount))),
        None => {
            "has an unknown cost: set the sender's prices with `vaultaire tier price`".to_owned()
        }
    };

    [
        table(
            &["BUCKET", "FROM", "TO", "OBJECTS", "SIZE", "EGRESS", "READING"],
            plan.transfers.iter().map(row),
        ),
        format!("the first copy sends at most {size}, {cost}"),
        format!("reading it from the sender's tiers {reading}"),
    ]
}
