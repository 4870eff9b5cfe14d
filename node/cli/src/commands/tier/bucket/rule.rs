//! `vaultaire tier bucket --policy` installs a WebAssembly tiering rule together with new settings. These are
//! separate commits, which are ordered so that objects move only under the former pair or the requested pair:
//!
//! 1. The node validates the settings and compiles the rule, and changes nothing.
//! 2. A live bucket enters shadow mode, with the new settings.
//! 3. The rule is installed.
//! 4. The settings are committed.

use tonic::Code;
use vaultaire_cluster::error::Error;
use vaultaire_proto::row::function::PLACEMENT;
use vaultaire_runtime::admin;
use vaultaire_runtime::grpc::method::Method;

use super::set;
use crate::applied;
use crate::client::{Client, changes, refused};

const ADVICE: &str =
    "repeat the command with --live or --shadow, whichever the bucket should be in";

pub async fn install_with_settings(
    client: &Client,
    rule: admin::PutFunctionRequest,
    is_live: bool,
    settings: admin::SetTieringRequest,
) -> Result<admin::Tiering, Error> {
    validate(client, admin::ValidateTieringRequest { settings: Some(settings.clone()) }).await?;
    validate(client, admin::CheckFunctionRequest { put: Some(rule.clone()) }).await?;

    let settings_step = changes::tiering(&settings);
    let mut remaining = vec![format!("install function {PLACEMENT}")];
    if settings.live || !is_live {
        remaining.push(settings_step.clone());
    }
    let stopped_before_rule = |_: &Error| applied::stopped_before(remaining.clone(), ADVICE);

    if is_live {
        let shadow = admin::SetTieringRequest { live: false, ..settings.clone() };
        set(client, shadow).await.inspect_err(stopped_before_rule)?;
    }
    client.call(rule).await.inspect_err(stopped_before_rule)?;

    set(client, settings).await.inspect_err(|_| applied::stopped_before([settings_step], ADVICE))
}

/// Validation has methods of its own, because an earlier release would ignore a flag and commit.
async fn validate(client: &Client, request: impl Method) -> Result<(), Error> {
    match client.try_call(&request).await {
        Ok(_) => Ok(()),
        Err(status) if status.code() == Code::Unimplemented => Err(Error::other_release(
            "the node's release cannot change a rule and the settings together: upgrade the node, \
             or run the command with --shadow, then with only --policy, then with the other options",
        )),
        Err(status) => Err(refused(status)),
    }
}
