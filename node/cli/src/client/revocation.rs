//! Prints the result of revoking access, and names the other sites (replicated clusters) that have not confirmed it.

use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::{Instant, sleep};
use tonic::{Code, Status};
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin;

use crate::client::{Client, Conditions};
use crate::output::{Output, print_note};

/// How long reachable sites get to confirm.
const WAIT_MAX: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(200);

/// The node is of a release without sites, or the caller may not know whether there are any.
const UNREPORTED: [Code; 3] = [Code::Unimplemented, Code::Unauthenticated, Code::PermissionDenied];

/// The revocation is in effect here, so the command succeeds whatever the other sites do.
pub async fn print(
    client: &Client,
    output: Output,
    mut result: Value,
    text: String,
) -> Result<(), Error> {
    match unconfirmed_sites(&client.with(Conditions::default())).await {
        Ok(sites) if sites.is_empty() => {}
        Ok(sites) => {
            print_note(&format!(
                "warning: these sites have not confirmed the revocation, and may still grant access: \
                 {}. Repeat the command there, or wait until `vaultaire site status` shows no pending \
                 changes",
                sites.join(", ")
            ));
            result["unconfirmed_sites"] = json!(sites);
        }
        Err(status) if UNREPORTED.contains(&status.code()) => {}
        Err(status) => print_note(&format!(
            "warning: if this cluster has other sites, check with `vaultaire site status` that they \
             have the revocation. The check has failed: {}",
            status.message()
        )),
    }
    output.print(&result, || text)
}

async fn unconfirmed_sites(client: &Client) -> Result<Vec<String>, Status> {
    let deadline = Instant::now() + WAIT_MAX;
    loop {
        let status = client.try_call(&admin::GetSiteStatusRequest {}).await?.into_inner();
        let admin::GetSiteStatusResponse { name, mut sites, mut directions, .. } = status;
        directions.retain(|lag| lag.from == name && lag.pending_changes > 0);

        // A pending site has no direction, but may have completed its join through another site.
        sites.retain(|site| site.is_pending || directions.iter().any(|lag| lag.to == site.name));

        if sites.iter().all(|site| !site.problem.is_empty()) || Instant::now() >= deadline {
            return Ok(sites.into_iter().map(|site| site.name).collect());
        }
        sleep(PAUSE).await;
    }
}
