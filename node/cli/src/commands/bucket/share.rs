//! `vaultaire bucket share`: links that give anybody read access until they expire or are revoked.

use std::time::Duration;

use serde_json::json;
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin;
use vaultaire_runtime::config::gc::millis;
use vaultaire_runtime::grpc::names::{BUCKETS, USERS};

use crate::arguments::durations::lifetime_ms;
use crate::arguments::s3_url;
use crate::client::{Client, ConditionalArgs, Conditions};
use crate::output::{Output, bare, table, time};

pub type Args = ConditionalArgs<Command>;

#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Create a share link to an object, or to a prefix if the URL ends with a slash.
    Create {
        /// An object or prefix, such as s3://photos/2023/a.jpg.
        url: String,
        /// How long the link is valid, up to the maximum in `vaultaire bucket share settings`.
        #[arg(long, default_value = "30d", value_parser = humantime::parse_duration)]
        valid: Duration,
        /// The user whose permissions the link uses [default: the bucket owner].
        #[arg(long)]
        user: Option<String>,
        /// Share this version instead of the current one.
        #[arg(long)]
        version_id: Option<String>,
    },
    /// List share links and their status.
    List {
        /// Only links of this user.
        user: Option<String>,
        /// Only links to this bucket.
        #[arg(long)]
        bucket: Option<String>,
    },
    /// Reactivate a suspended link from an earlier release by exempting it from the bucket's
    /// sharing restrictions.
    Restore { user: String, id: String },
    /// Show or change whether links are allowed, and their maximum lifetime.
    Settings(SettingsArgs),
    /// Revoke a link.
    Delete { user: String, id: String },
}

#[derive(Debug, clap::Args)]
pub struct SettingsArgs {
    /// The settings of this bucket [default: of the cluster]. The stricter ones apply.
    #[arg(long)]
    bucket: Option<String>,
    /// Reject new links, and suspend existing ones.
    #[arg(long, conflicts_with = "enable")]
    disable: bool,
    /// Allow links again.
    #[arg(long)]
    enable: bool,
    /// The maximum lifetime of a link, such as 7d, up to 10y.
    #[arg(long, value_parser = lifetime_ms)]
    max_lifetime: Option<u64>,
}

pub async fn run(args: Args, output: Output) -> Result<(), Error> {
    let reader = args.target.connect().await?;
    let client = reader.with(args.conditions.clone());
    let named = |user: String| format!("{USERS}{user}");
    match args.command {
        Command::Create { url, valid, user, version_id } => {
            let (bucket, key) = s3_url::parse(&url, true)?;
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
                format!("{url}\nThe link is shown only once. It is valid until {}; revoke it with `vaultaire bucket share delete {user} {}`.", time(share.expires_ms), share.id)
            })
        }
        Command::Settings(wanted) => settings(&reader, wanted, args.conditions, output).await,
        Command::Restore { user, id } => {
            client.call(admin::RestoreShareRequest { user: named(user), id: id.clone() }).await?;
            output.print(&json!({ "restored": id }), || format!("restored link {id}"))
        }
        Command::List { user, bucket } => {
            let request = admin::ListSharesRequest {
                user: user.map(named).unwrap_or_default(),
                bucket: bucket.map(|name| format!("{BUCKETS}{name}")).unwrap_or_default(),
            };
            let shares = client.call(request).await?.shares;
            let value = json!({ "shares": shares.iter().map(to_json).collect::<Vec<_>>() });
            output.print(&value, || {
                table(&["ID", "TARGET", "EXPIRES", "USER", "STATUS"], shares.iter().map(row))
            })
        }
        Command::Delete { user, id } => {
            client.call(admin::DeleteShareRequest { user: named(user), id: id.clone() }).await?;
            output.print(&json!({ "deleted": id }), || format!("revoked link {id}"))
        }
    }
}

async fn settings(
    client: &Client,
    args: SettingsArgs,
    mut conditions: Conditions,
    output: Output,
) -> Result<(), Error> {
    // The settings of the cluster do not replicate.
    let is_revocation_for_sites = args.disable && args.bucket.is_some();

    let bucket = args.bucket.map(|name| format!("{BUCKETS}{name}")).unwrap_or_default();
    let read = admin::GetShareSettingsRequest { bucket: bucket.clone() };
    let mut current = client.call(read.clone()).await?;

    if args.disable || args.enable || args.max_lifetime.is_some() {
        let former = current.settings.unwrap_or_default();
        let settings = Some(admin::ShareSettings {
            is_disabled: args.disable || former.is_disabled && !args.enable,
            lifetime_max_ms: args.max_lifetime.unwrap_or(former.lifetime_max_ms),
        });
        conditions.if_revision.get_or_insert(current.revision);

        let asked = json!([hex::encode(&bucket), args.disable, args.enable, args.max_lifetime]);
        conditions.fingerprint = Some(asked.to_string().parse().expect("this JSON is ASCII"));

        client.with(conditions).call(admin::SetShareSettingsRequest { bucket, settings }).await?;
        current = client.call(read).await?;
    }

    let admin::ShareSettings { is_disabled, lifetime_max_ms } =
        current.effective.unwrap_or_default();
    let value = json!({
        "is_disabled": is_disabled,
        "lifetime_max_ms": lifetime_max_ms,
        "revision": current.revision.to_string(),
    });
    let status = match (is_disabled, current.settings.unwrap_or_default().is_disabled) {
        (false, _) => "enabled",
        (true, true) => "disabled",
        (true, false) => "disabled for the whole cluster",
    };
    let lifetime = humantime::format_duration(Duration::from_millis(lifetime_max_ms));
    let text = format!("share links       {status}\nmaximum lifetime  {lifetime}");

    if is_revocation_for_sites {
        return crate::client::revocation::print(client, output, value, text).await;
    }
    output.print(&value, || text)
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
        "user": bare(&share.user),
        "suspension": (!share.suspension.is_empty()).then_some(&share.suspension),
        "is_restorable": share.is_restorable,
    })
}

fn row(share: &admin::Share) -> Vec<String> {
    let opens = format!("s3://{}/{}", bare(&share.bucket), share.key.escape_debug());
    let status = match share.suspension.as_str() {
        "" => "active".to_owned(),
        why if share.is_restorable => {
            format!("suspended until `vaultaire bucket share restore`: {why}")
        }
        why => format!("suspended: {why}"),
    };
    vec![share.id.clone(), opens, time(share.expires_ms), bare(&share.user).to_owned(), status]
}
