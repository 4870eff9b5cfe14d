//! `vaultaire encryption key`: manages the named keys that S3 clients select with `aws:kms`.

use std::path::PathBuf;

use clap::Subcommand;
use serde_json::{Value, json};
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin;

use crate::arguments::endpoint::{self, EndpointArgs};
use crate::arguments::files::read_text;
use crate::client::Target;
use crate::output::{Output, table, time};

#[derive(Debug, Subcommand)]
pub enum Command {
    /// List named keys.
    List,
    /// Create a named key, protected by the cluster or by an external key manager.
    Create {
        name: String,
        #[command(flatten)]
        manager: ManagerArgs,
    },
    /// Change the address or token of a key's key manager, and rewrap the key.
    #[command(mut_arg("vault_url", |url| url.required(true)))]
    SetManager {
        name: String,
        #[command(flatten)]
        manager: ManagerArgs,
    },
    /// Re-encrypt a key with the latest version of the key manager's key. Objects are not
    /// rewritten.
    Rewrap { name: String },
    /// Delete a key that no object, upload or bucket uses.
    Delete { name: String },
}

#[derive(Debug, clap::Args)]
#[command(group(endpoint::requiring("vault_url")))]
pub struct ManagerArgs {
    /// The URL of a Vault or OpenBao transit engine, such as https://vault.example.com/v1/transit.
    #[arg(long, requires = "vault_token_file")]
    vault_url: Option<String>,
    /// The name of the transit key [default: the name of this key].
    #[arg(long, requires = "vault_url")]
    vault_key: Option<String>,
    /// A file containing a token with permission to encrypt and decrypt with the transit key.
    #[arg(long, requires = "vault_url")]
    vault_token_file: Option<PathBuf>,
    /// A PEM file of CA certificates for the key manager, used instead of the system's.
    #[arg(long, requires = "vault_url")]
    ca_file: Option<PathBuf>,
    #[command(flatten)]
    connection: EndpointArgs,
}

impl ManagerArgs {
    fn read(self, name: &str) -> Result<Option<admin::NewKeyManager>, Error> {
        let Some((url, token_file)) = self.vault_url.zip(self.vault_token_file) else {
            return Ok(None);
        };
        Ok(Some(admin::NewKeyManager {
            url,
            key: self.vault_key.unwrap_or_else(|| name.to_owned()),
            token: read_text(&token_file)?,
            authority: self.ca_file.as_deref().map(read_text).transpose()?.unwrap_or_default(),
            endpoint: Some(self.connection.read()?),
        }))
    }
}

pub async fn run(target: &Target, command: Command, output: Output) -> Result<(), Error> {
    let client = target.connect().await?;
    match command {
        Command::List => list(client.call(admin::GetKeyRingRequest {}).await?, output),
        Command::Create { name, manager } => {
            endpoint::ensure_understood(&client, manager.connection.is_set()).await?;

            let manager = manager.read(&name)?;
            client.call(admin::CreateNamedKeyRequest { name: name.clone(), manager }).await?;
            output.print(&json!({ "name": name }), || {
                format!(
                    "clients can request aws:kms with the key ID {name}.\nThis key is not in any \
                     export yet: run `vaultaire encryption export FILE`."
                )
            })
        }
        Command::SetManager { name, manager } => {
            endpoint::ensure_understood(&client, manager.connection.is_set()).await?;

            let manager = manager.read(&name)?;
            let request = admin::SetKeyManagerRequest { name: name.clone(), manager };
            let warning = Some(client.call(request).await?.warning).filter(|text| !text.is_empty());
            output.print(&json!({ "name": name, "warning": warning }), || {
                let outcome = warning.as_ref().map_or_else(
                    || rewrapped(&name),
                    |why| format!("warning: the key was not rewrapped: {why}"),
                );
                format!("updated the key manager of key {name}\n{outcome}")
            })
        }
        Command::Rewrap { name } => {
            client.call(admin::RewrapNamedKeyRequest { name: name.clone() }).await?;
            output.print(&json!({ "name": name }), || rewrapped(&name))
        }
        Command::Delete { name } => {
            let deletion = client.call(admin::DeleteNamedKeyRequest { name: name.clone() });
            output.while_showing("searching for objects that use the key", deletion).await?;
            output.print(&json!({ "deleted": name }), || format!("deleted key {name}"))
        }
    }
}

fn rewrapped(name: &str) -> String {
    format!(
        "key {name} is rewrapped. Existing exports and backups still need the earlier version of the \
         manager's key: run `vaultaire encryption export FILE` and take a backup before you retire it."
    )
}

fn list(ring: admin::GetKeyRingResponse, output: Output) -> Result<(), Error> {
    let keys = || ring.named.iter().filter(|key| !key.is_deleted);
    let listed: Vec<Value> =
        keys().map(|key| to_json(key, ring.problems.get(&key.number))).collect();

    output.print(&json!({ "keys": listed }), || {
        let mut lines = vec![table(&["KEY", "CREATED", "MANAGED BY"], keys().map(row))];
        lines.extend(keys().filter_map(|key| ring.problems.get(&key.number).cloned()));
        lines.join("\n")
    })
}

fn row(key: &admin::NamedKey) -> Vec<String> {
    let keeper = key.manager.as_ref().map(|manager| {
        let connection = manager
            .endpoint
            .as_ref()
            .map(|options| format!(" ({})", endpoint::in_words(Some(options))));
        format!("{} as {}{}", manager.url, manager.key, connection.unwrap_or_default())
    });
    vec![key.name.clone(), time(key.created_ms), keeper.unwrap_or_else(|| "the cluster".to_owned())]
}

fn to_json(key: &admin::NamedKey, problem: Option<&String>) -> Value {
    let manager =
        key.manager.as_ref().map(|manager| json!({ "url": manager.url, "key": manager.key }));
    let connection =
        key.manager.as_ref().map(|manager| endpoint::to_json(manager.endpoint.as_ref()));
    json!({ "name": key.name, "created_ms": key.created_ms, "manager": manager, "connection": connection, "problem": problem })
}
