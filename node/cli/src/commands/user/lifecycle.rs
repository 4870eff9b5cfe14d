//! `vaultaire user`: creating, listing, disabling and deleting users, and their SSO accounts.

use std::path::PathBuf;

use serde_json::{Value, json};
use tonic::Code;
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin;
use vaultaire_runtime::grpc::names::USERS;

use crate::arguments::policy_file;
use crate::client::{Client, refused, revocation};
use crate::output::{Output, bare, optional_time, table};

const PAGES_MAX: usize = 10_000;

#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Create a user. A new user has only the permissions that policies grant.
    Create(CreateArgs),
    /// List users.
    List,
    /// Show a user's status, policy and groups.
    Show { name: String },
    /// Disable a user's keys and sign-ins, and revoke the user's sessions and share links.
    Disable { name: String },
    /// Enable a disabled user.
    Enable { name: String },
    /// Permanently delete a user who owns no bucket, with its keys, sessions and share links.
    Delete { name: String },
    /// Limit a user to what policies allow, even in buckets that the user owns.
    Restrict { name: String },
    /// Allow a user without a policy or groups to create and use their own buckets.
    Unrestrict { name: String },
    /// Link an SSO account to a user, replacing any existing link.
    Link {
        name: String,
        /// The issuer (`iss` claim) of the account's tokens.
        #[arg(long, value_name = "URL")]
        issuer: String,
        /// The subject (`sub` claim) of the account's tokens.
        #[arg(long, allow_hyphen_values = true)]
        subject: String,
    },
    /// Unlink a user's SSO account, and revoke the user's sessions.
    Unlink { name: String },
}

#[derive(Debug, clap::Args)]
pub struct CreateArgs {
    name: String,
    /// An IAM policy (JSON without Principal), or `-` for stdin.
    #[arg(long, value_name = "FILE")]
    policy: Option<PathBuf>,
    /// Add the user to this group (repeatable).
    #[arg(long = "group", value_name = "GROUP")]
    groups: Vec<String>,
    /// Allow the user to create and use their own buckets without a policy.
    #[arg(long, conflicts_with_all = ["policy", "groups"])]
    unrestricted: bool,
}

pub async fn run(client: &Client, command: Command, output: Output) -> Result<(), Error> {
    let set_status = |name: &str, is_disabled| {
        client.call(admin::SetUserStatusRequest { user: resource(name), is_disabled })
    };
    let restrict = |name: &str, is_restricted| {
        client.call(admin::SetUserRestrictedRequest { user: resource(name), is_restricted })
    };
    let link = |name: &str, sso| client.call(admin::LinkUserRequest { user: resource(name), sso });
    let done = |name: &str, outcome: &str| {
        output.print(&json!({ "name": name }), || format!("user {name} {outcome}"))
    };
    let revoked = |name: &str, outcome: &str| {
        revocation::print(client, output, json!({ "name": name }), format!("user {name} {outcome}"))
    };

    match command {
        Command::Create(args) => create(client, args, output).await,
        Command::List => list(client, output).await,
        Command::Show { name } => show(client, &name, output).await,
        Command::Disable { name } => {
            set_status(&name, true).await?;
            let text = format!(
                "user {name} is disabled: access keys are rejected, and sessions, share links, join tokens and site tokens are revoked"
            );
            revocation::print(client, output, json!({ "name": name }), text).await
        }
        Command::Enable { name } => {
            set_status(&name, false).await?;
            done(&name, "is enabled")
        }
        Command::Delete { name } => {
            client.call(admin::DeleteUserRequest { user: resource(&name) }).await?;
            let text = format!("deleted user {name}");
            revocation::print(client, output, json!({ "deleted": name }), text).await
        }
        Command::Restrict { name } => {
            restrict(&name, true).await?;
            revoked(&name, "may do only what policies and ACLs allow").await
        }
        Command::Unrestrict { name } => {
            restrict(&name, false).await?;
            done(&name, "may create and use their own buckets")
        }
        Command::Link { name, issuer, subject } => {
            link(&name, Some(admin::SsoAccount { issuer, subject })).await?;
            revoked(&name, "is linked to this SSO account").await
        }
        Command::Unlink { name } => {
            link(&name, None).await?;
            revoked(
                &name,
                "has no SSO account; a Deny on jwt:sub or jwt:iss no longer applies to its access keys and share links",
            ).await
        }
    }
}

async fn create(client: &Client, args: CreateArgs, output: Output) -> Result<(), Error> {
    let name = args.name;
    let request = admin::CreateUserRequest {
        user: resource(&name),
        policy: policy_file::read_optional(args.policy.as_deref())?,
        groups: args.groups,
        is_unrestricted: args.unrestricted,
    };
    client.call(request).await?;
    output.print(&json!({ "name": name }), || {
        format!("created user {name}; `vaultaire access-key create --name {name}` adds a key")
    })
}

async fn list(client: &Client, output: Output) -> Result<(), Error> {
    let mut request = admin::ListUsersRequest::default();
    let mut users = Vec::new();
    for _ in 0..PAGES_MAX {
        let page = client.call(request.clone()).await?;
        users.extend(page.users);
        if page.next_page_token.is_empty() {
            break;
        }
        request.page_token = page.next_page_token;
    }

    let row = |user: &admin::User| {
        vec![
            bare(&user.name).to_owned(),
            status(user).to_owned(),
            if user.is_restricted { "restricted" } else { "unrestricted" }.to_owned(),
            optional_time(user.last_used_ms),
            user.groups.join(","),
            account(user),
        ]
    };
    let header = ["USER", "STATUS", "ACCESS", "KEY LAST USED", "GROUPS", "SSO ACCOUNT"];
    let value = json!({ "users": users.iter().map(to_json).collect::<Vec<_>>() });
    output.print(&value, || table(&header, users.iter().map(row)))
}

async fn show(client: &Client, name: &str, output: Output) -> Result<(), Error> {
    let mut user = match client.try_call(&admin::GetUserRequest { user: resource(name) }).await {
        Ok(answer) => answer.into_inner().user.unwrap_or_default(),
        // A node of an earlier release knows only the policy and the groups.
        Err(status) if status.code() == Code::Unimplemented => {
            admin::User { name: resource(name), ..admin::User::default() }
        }
        Err(status) => return Err(refused(status)),
    };
    let rules = client.call(admin::GetUserRulesRequest { user: resource(name) }).await?;
    let has_policies = !rules.policy.is_empty() || !rules.groups.is_empty();
    user.is_restricted |= has_policies;
    user.groups = rules.groups;

    let mut value = to_json(&user);
    value["policy"] = json!(rules.policy);
    output.print(&value, || {
        let permissions = if has_policies {
            format!("groups  {}\npolicy  {}", user.groups.join(" "), rules.policy)
        } else if user.is_restricted {
            format!("{name} has no policy and no group: the user has only the permissions that buckets grant")
        } else {
            format!("{name} has no policy and no group: the user may use their own buckets")
        };
        format!("status  {}\nSSO     {}\n{permissions}", status(&user), account(&user))
    })
}

fn to_json(user: &admin::User) -> Value {
    json!({
        "name": bare(&user.name),
        "user_id": user.user_id.to_string(),
        "created_ms": user.created_ms,
        "status": status(user),
        "is_restricted": user.is_restricted,
        "groups": user.groups,
        "sso": user.sso.as_ref().map(|sso| json!({ "issuer": sso.issuer, "subject": sso.subject })),
        "last_used_ms": (user.last_used_ms > 0).then_some(user.last_used_ms),
        "revision": user.revision.to_string(),
    })
}

fn status(user: &admin::User) -> &'static str {
    if user.is_disabled { "disabled" } else { "enabled" }
}

fn account(user: &admin::User) -> String {
    match &user.sso {
        Some(sso) => format!("{} at {}", sso.subject.escape_debug(), sso.issuer),
        None => "-".to_owned(),
    }
}

fn resource(name: &str) -> String {
    format!("{USERS}{name}")
}
