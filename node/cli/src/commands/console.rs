//! `vaultaire console`: a link that signs one browser in, so that nobody types the admin token there.

use std::time::Duration;

use serde_json::json;
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin;
use vaultaire_runtime::config::gc::millis;
use vaultaire_runtime::grpc::names::USERS;

use crate::client::Target;
use crate::client::sign_in::create;
use crate::output::{Output, bare};

#[derive(Debug, clap::Args)]
pub struct Args {
    /// The user whose bucket permissions apply [default: the first user of the cluster].
    #[arg(long)]
    user: Option<String>,
    /// How long the link is valid, up to 1h.
    #[arg(long, default_value = "60s", value_parser = humantime::parse_duration)]
    valid: Duration,
    #[command(flatten)]
    target: Target,
}

pub async fn run(args: Args, output: Output) -> Result<(), Error> {
    let user = args.user.map(|name| format!("{USERS}{name}")).unwrap_or_default();
    let admin::CreateSignInCodeResponse { code, url, user, expires_ms } =
        create(&args.target, user, millis(args.valid)).await?;
    let (user, valid) = (bare(&user), humantime::format_duration(args.valid));
    output.print(&json!({ "url": url, "code": code, "user": user, "expires_ms": expires_ms }), || {
        format!("Open this link within {valid}. It works once, and signs you in as {user}, with full administrative permissions:\n\n  {url}\n\nIf you reach the console at another address, enter this code there:\n\n  {code}")
    })
}
