//! `vaultaire role`: manages roles, which clients assume through STS to get temporary credentials.

pub mod session;

use std::path::PathBuf;
use std::time::Duration;

use clap::{ArgGroup, Subcommand};
use serde_json::{Value, json};
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin;

use crate::arguments::endpoint::{self, EndpointArgs};
use crate::arguments::files::read_text;
use crate::arguments::policy_file;
use crate::client::{NodeArgs, revocation};
use crate::output::{Output, table};

pub type Args = NodeArgs<Command>;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// List roles and their trusted principals.
    List,
    /// Create or replace a role. Existing sessions continue under the new policy.
    Set(Box<SetArgs>),
    /// Delete a role, and revoke its sessions. Buckets that it created are kept.
    Delete { name: String },
    /// List and revoke temporary credentials issued by STS.
    Session(session::Args),
}

#[derive(Debug, clap::Args)]
#[command(group(ArgGroup::new("trust").required(true).multiple(true)))]
#[command(group(endpoint::requiring("trust_issuer")))]
pub struct SetArgs {
    name: String,
    /// The role's IAM policy (JSON without Principal), or `-` for stdin.
    #[arg(long, value_name = "FILE")]
    policy: PathBuf,
    /// A user who may assume the role (repeatable).
    #[arg(long, value_name = "USER", group = "trust")]
    trust_user: Vec<String>,
    /// An OpenID Connect issuer (`iss` claim) whose tokens may assume the role.
    #[arg(long, value_name = "URL", group = "trust", requires_all = ["audience", "subject"])]
    trust_issuer: Option<String>,
    /// The required audience (`aud` claim).
    #[arg(long, requires = "trust_issuer")]
    audience: Option<String>,
    /// An allowed subject (`sub` claim), in which `*` is a wildcard (repeatable).
    #[arg(long, requires = "trust_issuer")]
    subject: Vec<String>,
    /// A PEM file of CA certificates for the provider, used instead of the system's.
    #[arg(long, requires = "trust_issuer")]
    ca_file: Option<PathBuf>,
    #[command(flatten)]
    connection: EndpointArgs,
    /// A file with a bearer token for the provider's discovery document and keys, as Kubernetes requires.
    #[arg(long, value_name = "FILE", requires = "trust_issuer")]
    issuer_token_file: Option<PathBuf>,
    /// The provider's public keys as a JSON Web Key Set. Nodes then never contact the provider.
    #[arg(long, value_name = "FILE", requires = "trust_issuer", conflicts_with_all = ["issuer_token_file", "ca_file", "pinned_certificate", "proxy"])]
    jwks_file: Option<PathBuf>,
    /// Store the role without first fetching the provider's keys.
    #[arg(long, requires = "trust_issuer")]
    skip_issuer_check: bool,
    /// The maximum session duration, up to 12h.
    #[arg(long, default_value = "1h", value_parser = humantime::parse_duration)]
    max_duration: Duration,
}

pub async fn run(args: Args, output: Output) -> Result<(), Error> {
    let client = args.target.connect().await?;
    match args.command {
        Command::Session(args) => session::run(args, output).await,
        Command::List => {
            let roles = client.call(admin::ListRolesRequest {}).await?.roles;
            let value = json!({ "roles": roles.iter().map(role_json).collect::<Vec<_>>() });
            output.print(&value, || {
                table(
                    &["ROLE", "ARN", "TRUSTS", "MAX DURATION", "CONNECTION"],
                    roles.iter().map(role_row),
                )
            })
        }
        Command::Set(set) => {
            endpoint::ensure_understood(&client, set.connection.is_set()).await?;

            let name = set.name.clone();
            let request = admin::PutRoleRequest { role: Some(role_of(*set)?) };
            let warning = client.call(request).await?.warning;
            let roles = client.call(admin::ListRolesRequest {}).await?.roles;
            let role = roles.iter().find(|role| role.name == name);
            let role =
                role.ok_or_else(|| Error::Unmet(format!("role {name} was deleted concurrently")))?;

            let mut value = role_json(role);
            let mut text = format!("clients assume {name} as {}", role.arn);
            if !warning.is_empty() {
                text = format!("{text}\nwarning: {warning}");
                value["warning"] = warning.into();
            }
            revocation::print(&client, output, value, text).await
        }
        Command::Delete { name } => {
            client.call(admin::DeleteRoleRequest { name: name.clone() }).await?;
            let text = format!("deleted role {name}; its sessions are revoked");
            revocation::print(&client, output, json!({ "deleted": name }), text).await
        }
    }
}

fn role_of(args: SetArgs) -> Result<admin::AccessRole, Error> {
    let authority = args.ca_file.as_deref().map(read_text).transpose()?.unwrap_or_default();
    let token = read_optional(args.issuer_token_file)?;
    let key_set = read_optional(args.jwks_file)?;
    let endpoint = Some(args.connection.read()?);
    let (audience, subjects) = (args.audience.unwrap_or_default(), args.subject);
    Ok(admin::AccessRole {
        name: args.name,
        arn: String::new(),
        policy: policy_file::read(&args.policy)?,
        trusted_users: args.trust_user,
        trusted_tokens: args.trust_issuer.map(|issuer| admin::TrustedTokens {
            issuer,
            audience,
            subjects,
            authority,
            endpoint,
            token,
            key_set,
            has_token: false,
            skip_check: args.skip_issuer_check,
        }),
        duration_max_s: u32::try_from(args.max_duration.as_secs()).unwrap_or(u32::MAX),
    })
}

/// The admin API would treat an empty file as an absent option.
fn read_optional(path: Option<PathBuf>) -> Result<String, Error> {
    let Some(path) = path else { return Ok(String::new()) };
    let text = Some(read_text(&path)?).filter(|text| !text.is_empty());
    text.ok_or_else(|| Error::Usage(format!("{} is empty", path.display())))
}

fn role_row(role: &admin::AccessRole) -> Vec<String> {
    let issuer = role.trusted_tokens.iter().map(|tokens| &tokens.issuer);
    let trusts: Vec<&str> = role.trusted_users.iter().chain(issuer).map(String::as_str).collect();
    let longest = humantime::format_duration(Duration::from_secs(role.duration_max_s.into()));
    let connection =
        role.trusted_tokens.as_ref().map(|tokens| endpoint::in_words(tokens.endpoint.as_ref()));
    let connection = connection.unwrap_or_else(|| "-".to_owned());
    vec![role.name.clone(), role.arn.clone(), trusts.join(", "), longest.to_string(), connection]
}

fn role_json(role: &admin::AccessRole) -> Value {
    let tokens = role.trusted_tokens.as_ref().map(|tokens| {
        json!({
            "issuer": tokens.issuer,
            "audience": tokens.audience,
            "subjects": tokens.subjects,
            "has_token": tokens.has_token,
            "connection": endpoint::to_json(tokens.endpoint.as_ref()),
            "has_key_set": !tokens.key_set.is_empty(),
        })
    });
    json!({
        "name": role.name,
        "arn": role.arn,
        "policy": role.policy,
        "trusted_users": role.trusted_users,
        "trusted_tokens": tokens,
        "duration_max_s": role.duration_max_s,
    })
}
