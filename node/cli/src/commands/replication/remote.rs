//! `vaultaire replication remote`: manages remotes, the clusters and S3 services that buckets replicate to. The
//! destination cluster creates a token, with which the sending cluster is configured.

use std::path::PathBuf;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use clap::Subcommand;
use serde::{Deserialize, Serialize};
use serde_json::json;
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin;
use vaultaire_runtime::replication::backlog;

use crate::arguments::endpoint::{self, EndpointArgs};
use crate::arguments::files::read_text;
use crate::client::{Client, NodeArgs};
use crate::output::{Output, provider, table};

/// Distinguishes a token from other secrets, and identifies its format.
const TOKEN_PREFIX: &str = "vaultaire-remote-1.";

pub type Args = NodeArgs<Command>;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create a secret token that allows another region to replicate to this cluster.
    Token {
        /// The name of the source region.
        name: String,
    },
    /// Add a replication target, or change its URL or credentials.
    Set(Box<SetArgs>),
    /// List remotes.
    List,
    /// Pause replication to a remote. Versions are queued until `resume`.
    Pause { name: String },
    /// Resume replication to a remote, after `pause` or a restore.
    Resume {
        name: String,
        /// Resume a restored site although its objects have the ACLs of the backup.
        #[arg(long)]
        accept_acls: bool,
    },
    /// Send to a remote again after this region was absent for more than 30 days.
    ///
    /// The remote may have forgotten what it removed in that time. Check the differences with
    /// `vaultaire replication verify` first.
    Rejoin { name: String },
    /// Delete a remote that no bucket replicates to, and the recovery points that it has reported.
    Delete { name: String },
}

#[derive(Debug, clap::Args)]
pub struct SetArgs {
    name: String,
    /// The S3 endpoint of the remote, such as https://s3.us.example.com. It must not fail over to
    /// this region.
    #[arg(long)]
    url: String,
    /// A file containing the output of `vaultaire replication remote token` on the remote.
    #[arg(long, value_name = "FILE", required_unless_present_any = ["access_key", "s3_region"])]
    token_file: Option<PathBuf>,
    /// With --admin: a file containing the admin credential (--token-file in other commands).
    #[arg(long, value_name = "FILE", env = "VAULTAIRE_TOKEN_FILE")]
    admin_token_file: Option<PathBuf>,
    /// Instead of a token: an access key of the remote's user `remote@NAME`, or of another S3
    /// service.
    #[arg(long, requires = "secret_key_file")]
    access_key: Option<String>,
    /// A file containing the secret key.
    #[arg(long, requires = "access_key")]
    secret_key_file: Option<PathBuf>,
    /// The remote is another S3 service (AWS, Ceph, MinIO) in this region. It receives only the
    /// latest version of each key. Without --access-key, each node uses its AWS credential chain,
    /// including its role.
    #[arg(long, value_name = "REGION")]
    s3_region: Option<String>,
    /// Send no encryption headers to the S3 service. Replicas get the destination bucket's default
    /// encryption, or none.
    #[arg(long, requires = "s3_region")]
    no_encryption_headers: bool,
    /// Send no object tags to the S3 service.
    #[arg(long, requires = "s3_region")]
    no_tags: bool,
    /// A PEM file of CA certificates for the remote [default: those in the token, or else the
    /// system's].
    #[arg(long)]
    ca_file: Option<PathBuf>,
    #[command(flatten)]
    connection: EndpointArgs,
}

#[derive(Default, Deserialize, Serialize)]
struct Token {
    access_key: String,
    secret_key: String,
    authority: String,
}

pub async fn run(args: Args, output: Output) -> Result<(), Error> {
    let admin_token_file = match &args.command {
        Command::Set(set) => set.admin_token_file.as_ref(),
        _ => None,
    };
    let target = match admin_token_file {
        Some(path) => args.target.with_token_file(path),
        None => args.target,
    };
    let client = target.connect().await?;
    match args.command {
        Command::Token { name } => {
            let admin::CreateRemoteTokenResponse { access_key, secret_key, authority } =
                client.call(admin::CreateRemoteTokenRequest { name }).await?;
            let text = json!(Token { access_key, secret_key, authority }).to_string();
            let token = format!("{TOKEN_PREFIX}{}", BASE64.encode(text));
            output.print(&json!({ "token": token }), || token.clone())
        }
        Command::Set(args) => set(client, *args, output).await,
        Command::List => list(client, output).await,
        Command::Pause { name } => {
            let request =
                admin::PauseRemoteRequest { name: name.clone(), paused: true, accept_acls: false };
            client.call(request).await?;
            let text = || {
                format!(
                    "replication to {name} is paused until `vaultaire replication remote resume {name}`"
                )
            };
            output.print(&json!({ "name": name, "is_paused": true }), text)
        }
        Command::Rejoin { name } => {
            client.call(admin::RejoinRemoteRequest { name: name.clone() }).await?;
            let text =
                || format!("rejoined {name}; `vaultaire replication status` shows the progress");
            output.print(&json!({ "name": name }), text)
        }
        Command::Resume { name, accept_acls } => resume(client, name, accept_acls, output).await,
        Command::Delete { name } => {
            client.call(admin::DeleteRemoteRequest { name: name.clone() }).await?;
            crate::output::print_note(&format!(
                "this does not stop {name} from sending here: `vaultaire user disable remote@{name}` does"
            ));
            output.print(&json!({ "deleted": name }), || format!("deleted remote {name}"))
        }
    }
}

fn parse_token(text: &str) -> Option<Token> {
    let (_, rest) = text.split_once(TOKEN_PREFIX)?;
    // Mail breaks long lines, and `--json` ends with a quote.
    let encoded: String = rest
        .chars()
        .take_while(|letter| *letter != '"')
        .filter(|letter| !letter.is_whitespace())
        .collect();
    serde_json::from_slice(&BASE64.decode(encoded).ok()?).ok()
}

async fn set(client: Client, args: SetArgs, output: Output) -> Result<(), Error> {
    let has_options = args.connection.is_set() || args.no_encryption_headers || args.no_tags;
    endpoint::ensure_understood(&client, has_options).await?;

    let SetArgs {
        name,
        url,
        token_file,
        access_key,
        secret_key_file,
        ca_file,
        s3_region,
        connection,
        ..
    } = args;
    let is_foreign = s3_region.is_some();
    let Token { access_key, secret_key, authority } = match (access_key.zip(secret_key_file), token_file) {
        (Some((access_key, path)), _) => Token { access_key, secret_key: read_text(&path)?, ..Token::default() },
        (None, Some(_)) if is_foreign => {
            return Err(Error::Usage("a token is for another Vaultaire region; with --s3-region, use --access-key or the nodes' own AWS credentials".to_owned()));
        }
        (None, Some(path)) => parse_token(&read_text(&path)?).ok_or_else(|| {
            Error::Usage(format!("{} contains no complete token; create one in the other region with `vaultaire replication remote token NAME`", path.display()))
        })?,
        (None, None) => Token::default(),
    };
    let authority = ca_file.as_deref().map_or(Ok(authority), read_text)?;
    let request = admin::PutRemoteRequest {
        name: name.clone(),
        url,
        access_key,
        secret_key,
        authority,
        s3_region,
        endpoint: Some(connection.read()?),
        omits_encryption: args.no_encryption_headers,
        omits_tags: args.no_tags,
    };
    let admin::PutRemoteResponse { round_trip_ms, takes_replicas, clock_ahead_ms, is_paused } =
        client.call(request).await?;
    let value = json!({
        "name": name,
        "round_trip_ms": round_trip_ms,
        "takes_replicas": takes_replicas,
        "clock_ahead_ms": (takes_replicas && !is_foreign).then_some(clock_ahead_ms),
        "is_paused": is_paused,
    });
    output.print(&value, || {
        let side = if clock_ahead_ms < 0 { "behind" } else { "ahead" };
        let state = match takes_replicas {
            true if is_foreign => "a generic S3 service, which receives the latest version of each key".to_owned(),
            true => format!("accepts replicas, clock {} ms {side}", clock_ahead_ms.abs()),
            false => "but runs an older release: the credentials were not checked, and versions are queued until it is upgraded".to_owned(),
        };
        let pause = if is_paused { format!("\nreplication is paused until `vaultaire replication remote resume {name}`") } else { String::new() };
        format!("{name}: reached in {round_trip_ms} ms, {state}{pause}")
    })
}

async fn list(client: Client, output: Output) -> Result<(), Error> {
    let remotes = client.call(admin::ListRemotesRequest {}).await?.remotes;
    let to_json = |remote: &admin::Remote| {
        json!({
            "name": remote.name,
            "url": remote.url,
            "access_key": remote.access_key,
            "is_paused": remote.is_paused,
            "s3_region": remote.s3_region,
            "connection": endpoint::to_json(remote.endpoint.as_ref()),
            "omits_encryption": remote.omits_encryption,
            "omits_tags": remote.omits_tags,
            "store": remote.store.as_ref().map(provider::to_json),
        })
    };
    let row = |admin::Remote { name, url, access_key, is_paused, s3_region, endpoint, .. }| {
        let kind = s3_region.map_or("Vaultaire".to_owned(), |region| format!("S3 in {region}"));
        let key = if access_key.is_empty() { "each node's own".to_owned() } else { access_key };
        let state = if is_paused { "paused" } else { "active" };
        vec![name, kind, url, key, state.to_owned(), endpoint::in_words(endpoint.as_ref())]
    };

    output.print(&json!({ "remotes": remotes.iter().map(to_json).collect::<Vec<_>>() }), || {
        let rows = remotes.iter().cloned().map(row);
        let mut text = table(&["REMOTE", "KIND", "URL", "ACCESS KEY", "STATE", "CONNECTION"], rows);
        text.extend(remotes.iter().map(|one| provider::notes(&one.name, one.store.as_ref())));
        text
    })
}

/// Resumes replication to a remote, and prints the backlog that will now be sent.
async fn resume(
    client: Client,
    name: String,
    accept_acls: bool,
    output: Output,
) -> Result<(), Error> {
    let mut links = client.call(admin::GetReplicationStatusRequest::default()).await?.links;
    links.retain(|link| link.remote == name);
    client
        .call(admin::PauseRemoteRequest { name: name.clone(), paused: false, accept_acls })
        .await?;
    let waiting: u64 = links.iter().map(|link| link.waiting).sum();
    output.print(&json!({ "name": name, "is_paused": false, "waiting": waiting }), || {
        let lines = links
            .iter()
            .map(|link| format!("\n  {}: {} pending", link.bucket, backlog::pending(link)));
        format!("replication to {name} has resumed{}", lines.collect::<String>())
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn a_token_is_read_however_it_was_saved() {
        let token = Token { access_key: "VTKEY".to_owned(), ..Token::default() };
        let token = format!("{TOKEN_PREFIX}{}", BASE64.encode(json!(token).to_string()));
        let utf16 =
            format!("\u{feff}{token}\r\n").encode_utf16().flat_map(u16::to_le_bytes).collect();
        let (start, end) = token.split_at(40);
        let texts = [
            format!("\u{feff}{token}\r\n"),
            format!("{start}\n{end}"),
            json!({ "token": token }).to_string(),
        ];
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("token");
        for bytes in texts.map(String::into_bytes).into_iter().chain([utf16]) {
            std::fs::write(&path, bytes).unwrap();
            assert_eq!(parse_token(&read_text(&path).unwrap()).unwrap().access_key, "VTKEY");
        }
        assert!(parse_token(start).is_none());
    }
}
