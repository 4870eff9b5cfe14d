//! `vaultaire role session`: lists and revokes temporary credentials.

use clap::Subcommand;
use serde_json::{Value, json};
use vaultaire_cluster::error::Error;
use vaultaire_identity::roles::ROLES;
use vaultaire_runtime::admin;
use vaultaire_runtime::grpc::names::USERS;

use crate::client::{NodeArgs, revocation};
use crate::output::{Output, table, time};

pub type Args = NodeArgs<Command>;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// List up to 1,000 sessions, those that expire last.
    List(Holder),
    /// Revoke all sessions of a role or user on every node. `vaultaire access-key delete` revokes a
    /// single session.
    Revoke(Holder),
}

#[derive(Debug, clap::Args)]
#[group(required = true, multiple = false)]
pub struct Holder {
    /// The sessions of this role.
    #[arg(long)]
    role: Option<String>,
    /// The sessions that this user obtained with GetSessionToken or AssumeRole.
    #[arg(long)]
    user: Option<String>,
}

impl Holder {
    fn name(self) -> String {
        match self.role {
            Some(role) => format!("{ROLES}{role}"),
            None => format!("{USERS}{}", self.user.unwrap_or_default()),
        }
    }
}

pub async fn run(args: Args, output: Output) -> Result<(), Error> {
    let client = args.target.connect().await?;
    match args.command {
        Command::List(holder) => {
            let sessions =
                client.call(admin::ListSessionsRequest { holder: holder.name() }).await?.sessions;
            let value =
                json!({ "sessions": sessions.iter().map(session_json).collect::<Vec<_>>() });
            output.print(&value, || {
                table(
                    &["ACCESS KEY", "NAME", "EXPIRES", "REQUESTED BY"],
                    sessions.iter().map(session_row),
                )
            })
        }
        Command::Revoke(holder) => {
            let holder = holder.name();
            client.call(admin::RevokeSessionsRequest { holder: holder.clone() }).await?;
            let text = format!(
                "all sessions of {holder} are revoked; authorized clients can still request new ones"
            );
            revocation::print(&client, output, json!({ "revoked": holder }), text).await
        }
    }
}

fn session_row(session: &admin::Session) -> Vec<String> {
    let issuer = match (session.issuer.as_str(), session.web_subject.as_str()) {
        ("", "") => "a token".to_owned(),
        (access_key, "") => access_key.to_owned(),
        (_, subject) => format!("{} at {}", subject.escape_debug(), session.web_issuer),
    };
    vec![session.access_key.clone(), session.name.clone(), time(session.expires_ms), issuer]
}

fn session_json(session: &admin::Session) -> Value {
    json!({
        "access_key": session.access_key,
        "name": session.name,
        "created_ms": session.created_ms,
        "expires_ms": session.expires_ms,
        "policy": session.policy,
        "issuer": session.issuer,
        "web_issuer": session.web_issuer,
        "web_subject": session.web_subject,
    })
}
