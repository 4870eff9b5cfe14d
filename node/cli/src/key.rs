//! `vaultaire key`: access keys and their users.

use std::path::{Path, PathBuf};

use clap::Subcommand;
use serde_json::{Value, json};
use vaultaire_cluster::data_dir::files;
use vaultaire_cluster::data_dir::secrets::Secret;
use vaultaire_cluster::error::Error;
use vaultaire_server::admin;
use vaultaire_server::grpc::names::{KEYS, USERS};

use crate::client::{Client, NodeArgs};
use crate::output::{Output, bare, table, time};

const PAGES_MAX: usize = 10_000;

pub type Args = NodeArgs<Command>;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create an access key, and its user if there is none of that name. The secret is shown once.
    Create {
        /// The user.
        #[arg(long)]
        name: String,
        /// An access key of your choice, such as one of another region; needs --secret-key-file.
        #[arg(long, requires = "secret_key_file")]
        access_key: Option<String>,
        /// The file that holds the secret of --access-key.
        #[arg(long, requires = "access_key")]
        secret_key_file: Option<PathBuf>,
    },
    /// List access keys, without their secrets.
    List {
        /// Only those of this user.
        #[arg(long)]
        name: Option<String>,
    },
    /// Delete an access key: requests signed with it are refused from then on.
    Delete { access_key: String },
}

pub async fn run(args: Args, output: Output) -> Result<(), Error> {
    let client = args.target.connect().await?;
    match args.command {
        Command::Create { name, access_key, secret_key_file } => {
            match access_key.zip(secret_key_file) {
                Some((access_key, file)) => add(client, output, &name, access_key, &file).await,
                None => create(client, output, &name).await,
            }
        }
        Command::List { name } => list(client, output, name.as_deref()).await,
        Command::Delete { access_key } => delete(client, output, &access_key).await,
    }
}

async fn create(client: Client, output: Output, name: &str) -> Result<(), Error> {
    let request =
        admin::CreateKeyRequest { user: format!("{USERS}{name}"), request_id: String::new() };
    let created = client.call(request).await?;
    let key = created.key.unwrap_or_default();
    let value = json!({
        "name": name,
        // A text, as owner ids are in S3's answers.
        "user_id": key.user_id.to_string(),
        "access_key": key.access_key,
        "secret_key": created.secret_key,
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
) -> Result<(), Error> {
    let secret_key = read_secret(secret_key_file)?.expose().to_owned();
    let request = admin::AddKeyRequest { user: format!("{USERS}{name}"), access_key, secret_key };
    let key = client.call(request).await?.key.unwrap_or_default();
    output.print(&to_json(&key), || format!("user        {name}\naccess key  {}", key.access_key))
}

/// The secret or passphrase in a file, without what editors put around it.
pub fn read_secret(path: &Path) -> Result<Secret, Error> {
    let fail = |why: &str| Error::Usage(format!("{}: {why}", path.display()));
    let bytes = files::read(path)?.ok_or_else(|| fail("there is no such file"))?;
    let text = String::from_utf8(bytes).map_err(|_| fail("it is no text in UTF-8"))?;
    match text.trim_start_matches('\u{feff}').trim() {
        "" => Err(fail("it is empty")),
        secret => Ok(Secret::new(secret)),
    }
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
            vec![bare(&key.user).to_owned(), key.access_key.clone(), time(key.created_ms)]
        });
        table(&["USER", "ACCESS KEY", "CREATED"], rows)
    })
}

async fn delete(client: Client, output: Output, access_key: &str) -> Result<(), Error> {
    let request =
        admin::DeleteKeyRequest { name: format!("{KEYS}{access_key}"), request_id: String::new() };
    client.call(request).await?;
    output.print(&json!({ "deleted": access_key }), || format!("deleted access key {access_key}"))
}

fn to_json(key: &admin::Key) -> Value {
    json!({
        "name": bare(&key.user),
        "user_id": key.user_id.to_string(),
        "access_key": key.access_key,
        "created_ms": key.created_ms,
    })
}
