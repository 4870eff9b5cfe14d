//! `vaultaire access-key`: access keys and their users.

use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use clap::Subcommand;
use serde_json::{Value, json};
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin;
use vaultaire_runtime::config::gc::millis;
use vaultaire_runtime::grpc::names::{KEYS, USERS};

use crate::arguments::durations::lifetime_ms;
use crate::arguments::files::read_secret;
use crate::arguments::policy_file;
use crate::client::{Client, ConditionalArgs, revocation};
use crate::output::{Output, bare, optional_time, table, time};

const PAGES_MAX: usize = 10_000;

pub type Args = ConditionalArgs<Command>;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create an access key, and the user if it does not exist. The secret key is shown only once.
    Create {
        /// The user name.
        #[arg(long)]
        name: String,
        /// Use this access key instead of a generated one. Requires --secret-key-file.
        #[arg(long, requires = "secret_key_file")]
        access_key: Option<String>,
        /// A file containing the secret key for --access-key.
        #[arg(long, requires = "access_key")]
        secret_key_file: Option<PathBuf>,
        #[command(flatten)]
        options: KeyOptions,
    },
    /// List access keys, without their secrets.
    List {
        /// Only the keys of this user.
        #[arg(long)]
        name: Option<String>,
    },
    /// Deactivate an access key, and revoke its sessions.
    Deactivate { access_key: String },
    /// Reactivate an access key.
    Activate { access_key: String },
    /// Delete an access key.
    Delete { access_key: String },
}

#[derive(Debug, clap::Args)]
pub struct KeyOptions {
    /// How long the key is valid, such as 90d [default: no expiry].
    #[arg(long, value_parser = lifetime_ms)]
    valid: Option<u64>,
    /// A policy that restricts the key. A request must be allowed by both this policy and the
    /// user's permissions.
    #[arg(long, value_name = "FILE")]
    policy: Option<PathBuf>,
    /// A description of the key.
    #[arg(long)]
    description: Option<String>,
}

pub async fn run(args: Args, output: Output) -> Result<(), Error> {
    let client = args.target.connect().await?.with(args.conditions);
    match args.command {
        Command::Create { name, access_key, secret_key_file, options } => {
            if options.valid.is_some() || options.policy.is_some() || options.description.is_some()
            {
                client.refuse_older_release().await?;
            }

            match access_key.zip(secret_key_file) {
                Some((access_key, file)) => {
                    add(client, output, &name, access_key, &file, options).await
                }
                None => create(client, output, &name, options).await,
            }
        }
        Command::List { name } => list(client, output, name.as_deref()).await,
        Command::Deactivate { access_key } => set_status(client, output, &access_key, true).await,
        Command::Activate { access_key } => set_status(client, output, &access_key, false).await,
        Command::Delete { access_key } => delete(client, output, &access_key).await,
    }
}

async fn create(
    client: Client,
    output: Output,
    name: &str,
    options: KeyOptions,
) -> Result<(), Error> {
    let request = admin::CreateKeyRequest {
        user: format!("{USERS}{name}"),
        request_id: String::new(),
        valid_ms: options.valid.unwrap_or_default(),
        policy: policy_file::read_optional(options.policy.as_deref())?,
        description: options.description.unwrap_or_default(),
    };
    let created = client.call(request).await?;
    let key = created.key.unwrap_or_default();
    let value = json!({
        "name": name,
        // A text, as owner ids are in S3's answers.
        "user_id": key.user_id.to_string(),
        "access_key": key.access_key,
        "secret_key": created.secret_key,
        "expires_ms": (key.expires_ms > 0).then_some(key.expires_ms),
    });
    output.print(&value, || {
        format!(
            "user        {name}\naccess key  {}\nsecret key  {}\n\nThe secret is not shown again.",
            key.access_key, created.secret_key
        )
    })
}

async fn add(
    client: Client,
    output: Output,
    name: &str,
    access_key: String,
    secret_key_file: &Path,
    options: KeyOptions,
) -> Result<(), Error> {
    let secret_key = read_secret(secret_key_file)?.expose().to_owned();
    let request = admin::AddKeyRequest {
        user: format!("{USERS}{name}"),
        access_key,
        secret_key,
        valid_ms: options.valid.unwrap_or_default(),
        policy: policy_file::read_optional(options.policy.as_deref())?,
        description: options.description.unwrap_or_default(),
        replaces_secret: false,
    };
    let key = client.call(request).await?.key.unwrap_or_default();
    output.print(&to_json(&key), || format!("user        {name}\naccess key  {}", key.access_key))
}

async fn list(client: Client, output: Output, name: Option<&str>) -> Result<(), Error> {
    let user = name.map(|name| format!("{USERS}{name}")).unwrap_or_default();
    let mut request = admin::ListKeysRequest { page_size: 0, page_token: String::new(), user };
    let mut keys = Vec::new();
    for _ in 0..PAGES_MAX {
        let page = client.call(request.clone()).await?;
        keys.extend(page.keys);
        if page.next_page_token.is_empty() {
            break;
        }
        request.page_token = page.next_page_token;
    }
    let value = json!({ "keys": keys.iter().map(to_json).collect::<Vec<_>>() });
    output.print(&value, || {
        let rows = keys.iter().map(|key| {
            vec![
                bare(&key.user).to_owned(),
                key.access_key.clone(),
                time(key.created_ms),
                status(key).to_owned(),
                optional_time(key.expires_ms),
                optional_time(key.last_used_ms),
                if key.policy.is_empty() { "-" } else { "restricted" }.to_owned(),
                key.description.clone(),
            ]
        });
        table(
            &[
                "USER",
                "ACCESS KEY",
                "CREATED",
                "STATUS",
                "EXPIRES",
                "LAST USED",
                "POLICY",
                "DESCRIPTION",
            ],
            rows,
        )
    })
}

async fn delete(client: Client, output: Output, access_key: &str) -> Result<(), Error> {
    let request =
        admin::DeleteKeyRequest { name: format!("{KEYS}{access_key}"), request_id: String::new() };
    client.call(request).await?;

    let text = format!("deleted access key {access_key}");
    revocation::print(&client, output, json!({ "deleted": access_key }), text).await
}

async fn set_status(
    client: Client,
    output: Output,
    access_key: &str,
    is_inactive: bool,
) -> Result<(), Error> {
    client
        .call(admin::SetKeyStatusRequest { name: format!("{KEYS}{access_key}"), is_inactive })
        .await?;

    let status = if is_inactive { "inactive" } else { "active" };
    let result = json!({ "access_key": access_key, "status": status });
    let text = format!("access key {access_key} is {status}");
    if is_inactive {
        return revocation::print(&client, output, result, text).await;
    }
    output.print(&result, || text)
}

fn status(key: &admin::Key) -> &'static str {
    let now_ms = millis(UNIX_EPOCH.elapsed().unwrap_or_default());
    if (1..=now_ms).contains(&key.expires_ms) {
        "expired"
    } else if key.is_inactive {
        "inactive"
    } else {
        "active"
    }
}

fn to_json(key: &admin::Key) -> Value {
    json!({
        "name": bare(&key.user),
        "user_id": key.user_id.to_string(),
        "access_key": key.access_key,
        "created_ms": key.created_ms,
        "status": status(key),
        "expires_ms": (key.expires_ms > 0).then_some(key.expires_ms),
        "last_used_ms": (key.last_used_ms > 0).then_some(key.last_used_ms),
        "policy": key.policy,
        "description": key.description,
        "revision": (key.revision > 0).then(|| key.revision.to_string()),
    })
}
