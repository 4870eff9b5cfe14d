//! Waits for the node, and prints its endpoints. For a new cluster, it also prints the first access key, the recovery
//! secret and the command for the other nodes.

use std::path::Path;
use std::time::Duration;

use serde::Serialize;
use tokio::time::{Instant, sleep};
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin;
use vaultaire_runtime::config::settings::{S3_PORT, Settings, Tls};
use vaultaire_runtime::grpc::names::USERS;

use super::apply::credentials_marker;
use super::certificate::CA_FILE;
use super::options::{address, host_of};
use super::plan::Plan;
use crate::client::{Client, Target, key_export};
use crate::output::Output;

const FIRST_USER: &str = "admin";
const TOKEN_VALID_MS: u64 = 60 * 60 * 1000;

/// A node of a large cluster needs longer to receive the metadata, and continues after this command has ended.
const MEMBER_WAIT_MAX: Duration = Duration::from_secs(120);
const MEMBER_PAUSE: Duration = Duration::from_millis(250);

#[derive(Serialize)]
struct Summary {
    node_name: String,
    /// Whether the node has caught up with its cluster.
    is_member: bool,
    s3_url: String,
    console_url: String,
    ca_file: Option<&'static str>,
    #[serde(flatten)]
    first: Option<FirstCredentials>,
}

#[derive(Serialize)]
struct FirstCredentials {
    user: &'static str,
    access_key: String,
    secret_key: String,
    recovery_secret: String,
    join_token: String,
}

pub async fn print(plan: &Plan, output: Output) -> Result<(), Error> {
    let Plan { settings, .. } = plan;
    let client = Target::local(&settings.data_dir).connect().await?;
    let waiting = wait_for_membership(&client, &settings.node_name);
    let is_member = output.while_showing("waiting for the node", waiting).await?;

    let marker = credentials_marker(&settings.data_dir);
    let first = if marker.exists() { Some(first_credentials(&client).await?) } else { None };

    let url = |has_tls: bool, port: u16| {
        let host = settings.peer.as_ref().map_or("localhost", |peer| host_of(&peer.advertise));
        format!("{}://{}", if has_tls { "https" } else { "http" }, address(host, port))
    };
    let summary = Summary {
        node_name: settings.node_name.clone(),
        is_member,
        s3_url: url(settings.tls != Tls::Off, settings.s3_addr.port()),
        console_url: url(settings.console.tls.is_some(), settings.http_addr.port()),
        ca_file: Path::new(CA_FILE).exists().then_some(CA_FILE),
        first,
    };
    output.print(&summary, || to_text(&summary, settings))?;

    // Backups need the secret from now on, so this follows its output.
    if summary.first.is_some() {
        client.call(admin::NoteRecoverySecretRequest {}).await?;
        std::fs::remove_file(&marker).map_err(|source| Error::file("remove", &marker, source))?;
    }

    if !is_member {
        let why = "the join is not complete, and continues in the background. A large cluster needs \
            longer to send its metadata. `vaultaire info` on another node shows whether the cluster \
            can reach this one";
        return Err(Error::Unmet(why.to_owned()));
    }
    Ok(())
}

/// Returns whether the node is a full member. Fails if its cluster never answers.
async fn wait_for_membership(client: &Client, node_name: &str) -> Result<bool, Error> {
    let deadline = Instant::now() + MEMBER_WAIT_MAX;
    let is_own = |member: &admin::Member| {
        member.node_name == node_name && member.phase() == admin::MemberPhase::Member
    };

    loop {
        let listed = client.call(admin::ListMembersRequest {}).await;
        let is_member = listed.map(|listed| listed.members.iter().any(is_own));

        if matches!(is_member, Ok(true)) || Instant::now() >= deadline {
            return is_member;
        }
        sleep(MEMBER_PAUSE).await;
    }
}

async fn first_credentials(client: &Client) -> Result<FirstCredentials, Error> {
    let ring = client.call(admin::GetKeyRingRequest {}).await?;
    let recovery_secret = key_export::checked_cipher(&ring)?.text();

    let request = admin::CreateJoinTokenRequest { valid_ms: TOKEN_VALID_MS, many: true };
    let join_token = client.call(request).await?.token;

    let request = admin::CreateKeyRequest {
        user: format!("{USERS}{FIRST_USER}"),
        ..admin::CreateKeyRequest::default()
    };
    let created = client.call(request).await?;

    Ok(FirstCredentials {
        user: FIRST_USER,
        access_key: created.key.unwrap_or_default().access_key,
        secret_key: created.secret_key,
        recovery_secret: recovery_secret.expose().trim().to_owned(),
        join_token,
    })
}

fn to_text(summary: &Summary, settings: &Settings) -> String {
    let Summary { node_name, s3_url, console_url, .. } = summary;
    let state = if summary.is_member { "is running" } else { "is running, but is still joining" };

    let mut text = format!(
        "{node_name} {state}.\n\n  S3 endpoint      {s3_url}\n  Console          {console_url}\n"
    );
    if let Some(ca_file) = summary.ca_file {
        text += &format!(
            "  CA certificate   {ca_file} (clients must trust it, as with AWS_CA_BUNDLE)\n"
        );
    }
    let Some(first) = &summary.first else { return text };

    let FirstCredentials { user, access_key, secret_key, recovery_secret, join_token } = first;
    text += &format!(
        "\n  User             {user}\n  Access key       {access_key}\n  Secret key       {secret_key}\n  \
         Recovery secret  {recovery_secret}\n\n\
         The secret key is not shown again. Save the recovery secret away from these servers now: \
         backups are encrypted with it, and no restore works without it.\n"
    );

    if let Some(peer) = &settings.peer {
        text += &format!(
            "\nTo add a node, run this on it within one hour:\n\n  \
             vaultaire setup --name HOST --disk DIR{} --member {} --token {join_token}\n",
            shared_options(settings),
            peer.advertise
        );
    }
    text
}

/// The options that the other nodes should repeat.
fn shared_options(settings: &Settings) -> String {
    let mut options = String::new();

    if let Some(url) = &settings.console.s3_public_url {
        options += &format!(" --public-name {}", host_of(url));
    }
    if settings.s3_addr.port() != S3_PORT {
        options += &format!(" --port {}", settings.s3_addr.port());
    }
    if !Path::new(CA_FILE).exists() {
        options += " --cert-file FILE --key-file FILE";
    }
    options
}
