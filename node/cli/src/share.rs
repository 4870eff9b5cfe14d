//! `vaultaire share`: links that last as long as is wanted, and can be withdrawn.

use std::time::Duration;

use serde_json::json;
use vaultaire_cluster::error::Error;
use vaultaire_server::admin;
use vaultaire_server::config::gc::millis;
use vaultaire_server::grpc::names::{BUCKETS, USERS};

use crate::client::NodeArgs;
use crate::output::{Output, bare, table, time};
use crate::transition;

#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Make a link to an object, or to a folder if the address ends with a slash.
    Create {
        /// Such as s3://photos/2023/a.jpg.
        url: String,
        /// How long it works, up to ten years.
        #[arg(long, default_value = "30d", value_parser = humantime::parse_duration)]
        valid: Duration,
        /// With whose rights visitors read [default: the bucket's owner].
        #[arg(long)]
        user: Option<String>,
        /// One version instead of whichever is current.
        #[arg(long)]
        version_id: Option<String>,
    },
    /// List the links of a user.
    List { user: String },
    /// Withdraw a link.
    Delete { user: String, id: String },
}

pub async fn run(args: NodeArgs<Command>, output: Output) -> Result<(), Error> {
    let client = args.target.connect().await?;
    let named = |user: String| format!("{USERS}{user}");
    match args.command {
        Command::Create { url, valid, user, version_id } => {
            let (bucket, key) = transition::parse(&url, true)?;
            let request = admin::CreateShareRequest {
                user: user.map(named).unwrap_or_default(),
                bucket: format!("{BUCKETS}{bucket}"),
                key: key.to_owned(),
                is_folder: url.ends_with('/'),
                version_id: version_id.unwrap_or_default(),
                valid_ms: millis(valid),
            };
            let admin::CreateShareResponse { share, url, user } = client.call(request).await?;
            let (share, user) = (share.unwrap_or_default(), bare(&user));
            output.print(&json!({ "url": url, "user": user, "share": to_json(&share) }), || {
                format!("{url}\nIt is shown only now, and works until {} or `vaultaire share delete {user} {}`.", time(share.expires_ms), share.id)
            })
        }
        Command::List { user } => {
            let shares = client.call(admin::ListSharesRequest { user: named(user) }).await?.shares;
            let value = json!({ "shares": shares.iter().map(to_json).collect::<Vec<_>>() });
            output.print(&value, || table(&["ID", "OPENS", "UNTIL"], shares.iter().map(row)))
        }
        Command::Delete { user, id } => {
            client.call(admin::DeleteShareRequest { user: named(user), id: id.clone() }).await?;
            output.print(&json!({ "deleted": id }), || format!("link {id} is withdrawn"))
        }
    }
}

fn to_json(share: &admin::Share) -> serde_json::Value {
    json!({
        "id": share.id,
        "bucket": bare(&share.bucket),
        "key": share.key,
        "is_folder": share.is_folder,
        "version_id": share.version_id,
        "created_ms": share.created_ms,
        "expires_ms": share.expires_ms,
    })
}

fn row(share: &admin::Share) -> Vec<String> {
    let opens = format!("s3://{}/{}", bare(&share.bucket), share.key.escape_debug());
    vec![share.id.clone(), opens, time(share.expires_ms)]
}
