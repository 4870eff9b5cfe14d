//! `tier bucket --policy` with new settings. The rule and the settings are separate commits, which
//! are ordered so that objects move only under the former pair or the requested pair:
//!
//! 1. The node validates the settings, and changes nothing.
//! 2. A live bucket enters shadow mode.
//! 3. The rule is installed. Only this step validates the module, so a refusal undoes step 2.
//! 4. The settings are committed, unless step 2 has done that.

use std::fs;
use std::path::Path;

use tonic::Code;
use vaultaire_cluster::error::Error;
use vaultaire_proto::row::function::PLACEMENT;
use vaultaire_runtime::admin;

use super::set;
use crate::client::{Client, changes, refused};
use crate::output::bare;
use crate::{applied, function};

const ADVICE: &str =
    "repeat the command with --live or --shadow, whichever the bucket should be in";

pub async fn install_with_settings(
    client: &Client,
    module: &Path,
    former: admin::Tiering,
    settings: admin::SetTieringRequest,
) -> Result<admin::Tiering, Error> {
    fs::metadata(module).map_err(|source| Error::file("read", module, source))?;
    validate(client, &settings).await?;

    // A failure after step 2 must name these, and step 4 unless step 2 replaces it.
    let needs_last_step = settings.live || !former.live;
    let last_step = needs_last_step.then(|| changes::tiering(&settings));
    let rule_step = format!("install function {PLACEMENT}");
    let remaining: Vec<String> =
        [Some(rule_step), last_step.clone()].into_iter().flatten().collect();

    let mut tiering = former.clone();
    if former.live {
        let shadow = admin::SetTieringRequest { live: false, ..settings.clone() };
        let entered = set(client, shadow).await;
        tiering = entered.inspect_err(|_| applied::stopped_before(remaining.clone(), ADVICE))?;
    }

    if let Err(error) = function::put_rule(client, bare(&settings.bucket), module).await {
        applied::stopped_before(remaining, ADVICE);

        // A rule that may yet be committed must not find the bucket live.
        if former.live && !applied::is_uncertain() && restore(client, former).await.is_ok() {
            applied::clear();
        }
        return Err(error);
    }

    if !needs_last_step {
        return Ok(tiering);
    }
    set(client, settings).await.inspect_err(|_| applied::stopped_before(last_step, ADVICE))
}

/// This is a method of its own because an earlier release would ignore a flag and commit.
async fn validate(client: &Client, settings: &admin::SetTieringRequest) -> Result<(), Error> {
    let request = admin::ValidateTieringRequest { settings: Some(settings.clone()) };
    match client.try_call(&request).await {
        Ok(_) => Ok(()),
        Err(status) if status.code() == Code::Unimplemented => Err(Error::Admin(
            "the node's release cannot change a rule and the settings together: upgrade the node, \
             or run the command with --shadow, then with only --policy, then with the other options"
                .to_owned(),
        )),
        Err(status) => Err(refused(status)),
    }
}

async fn restore(client: &Client, former: admin::Tiering) -> Result<admin::Tiering, Error> {
    let request = admin::SetTieringRequest {
        bucket: former.bucket,
        tiers: former.tiers,
        live: former.live,
        risk_nano_usd: Some(former.budget_nano_usd),
        ..admin::SetTieringRequest::default()
    };
    set(client, request).await
}
