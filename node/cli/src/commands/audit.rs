//! `vaultaire audit`: who has changed settings or deleted objects.

use serde_json::json;
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin;
use vaultaire_runtime::grpc::names::USERS;

use crate::arguments::durations::since_ms;
use crate::client::Target;
use crate::output::{Output, bare, print_note, table, time};

/// The characters of a record's details that the table shows.
const DETAILS_SHOWN_MAX: usize = 120;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Only records that contain this text in a key, name, action, address or detail.
    text: Option<String>,
    /// Only actions of this user. If the name was reused, `NAME (deleted)` selects the previous user.
    #[arg(long)]
    user: Option<String>,
    /// Only records at or after this time: a duration before now (24h, 7d), a date in UTC
    /// (2026-12-01) or an RFC 3339 time.
    #[arg(long, value_name = "WHEN", value_parser = since_ms)]
    since: Option<u64>,
    /// The maximum number of records, newest first.
    #[arg(long, default_value = "100", value_parser = clap::value_parser!(u32).range(1..))]
    limit: u32,
    #[command(flatten)]
    target: Target,
}

pub async fn run(args: Args, output: Output) -> Result<(), Error> {
    let client = args.target.connect().await?;
    let mut request = admin::ListAuditRecordsRequest {
        page_size: args.limit,
        page_token: String::new(),
        user: args.user.map(|name| format!("{USERS}{name}")).unwrap_or_default(),
        text: args.text.unwrap_or_default(),
    };

    let since_ms = args.since.unwrap_or(0);
    let mut records = Vec::new();
    let mut has_more = true;
    while has_more && request.page_size > 0 {
        let page = client.call(request.clone()).await?;
        // Records come newest first, so the first one that is too old ends the listing.
        let is_recent = |record: &admin::AuditRecord| record.at_ms >= since_ms;
        has_more = !page.next_page_token.is_empty() && page.records.iter().all(is_recent);
        request.page_size = request.page_size.saturating_sub(page.records.len() as u32);
        request.page_token = page.next_page_token;
        records.extend(page.records.into_iter().take_while(is_recent));
    }
    if has_more && args.since.is_some() {
        print_note("note: --limit was reached, so earlier records in this period may be missing");
    }

    let value = json!({ "records": records.iter().map(to_json).collect::<Vec<_>>() });
    output.print(&value, || {
        table(
            &["TIME", "USER", "VIA", "SOURCE", "ACTION", "RESOURCE", "PRINCIPAL", "DETAILS"],
            records.iter().map(row),
        )
    })
}

fn to_json(record: &admin::AuditRecord) -> serde_json::Value {
    json!({
        "at_ms": record.at_ms,
        "user": (!record.user.is_empty()).then(|| bare(&record.user)),
        "access_key": record.access_key,
        "via": record.via,
        "address": record.address,
        "action": record.action,
        "subject": record.subject,
        "principal": record.principal,
        "details": serde_json::from_str::<serde_json::Value>(&record.details).ok(),
    })
}

fn row(record: &admin::AuditRecord) -> Vec<String> {
    let admin::AuditRecord { at_ms, user, via, address, action, subject, .. } = record.clone();
    // An object key must not be able to forge a line, or send escape sequences to the terminal.
    vec![
        time(at_ms),
        bare(&user).to_owned(),
        via,
        address,
        action,
        subject.escape_debug().to_string(),
        record.principal.escape_debug().to_string(),
        abridged(&record.details),
    ]
}

fn abridged(details: &str) -> String {
    let start: String = details.chars().take(DETAILS_SHOWN_MAX).collect();
    let ending = if start.len() < details.len() { "... (see --json)" } else { "" };
    format!("{}{ending}", start.escape_debug()).replace("\\\"", "\"")
}
