//! Lets a server with an empty data directory join its cluster by itself, for machines that are made
//! from one template. It waits for its token as long as it takes, and answers `/livez` meanwhile.

use std::time::Duration;

use tokio::time::Instant;
use vaultaire_cluster::data_dir::discovery;
use vaultaire_cluster::data_dir::identity::DataDir;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::peer_services::join::is_member_at;
use vaultaire_proto::row::NodeRole;
use vaultaire_runtime::config::settings::{SelfJoin, Settings};

use crate::process::liveness::Liveness;
use crate::process::membership::join_cluster;

const PAUSE: Duration = Duration::from_secs(2);

/// How often the log says what the node waits for.
const LOG_EVERY: Duration = Duration::from_secs(30);

/// Locks the data directory, once the node belongs to a cluster or may found one. Between two
/// attempts it is free, so that `vaultaire cluster init` can be run on it.
pub async fn lock(settings: &Settings) -> Result<DataDir, Error> {
    let join = settings.peer.as_ref().and_then(|peer| peer.join.as_ref());
    let Some(join) = join else { return DataDir::lock(&settings.data_dir) };
    if let Some(ready) = ready(settings)? {
        return Ok(ready);
    }
    let alive = Liveness::serve(settings).await?;
    let joined = wait(settings, join).await;
    // The node opens the same port next.
    alive.stop().await;
    joined
}

fn ready(settings: &Settings) -> Result<Option<DataDir>, Error> {
    let data_dir = DataDir::lock(&settings.data_dir)?;
    let is_ready = data_dir.identity()?.is_some() || data_dir.may_found();
    Ok(is_ready.then_some(data_dir))
}

async fn wait(settings: &Settings, join: &SelfJoin) -> Result<DataDir, Error> {
    let mut logged: Option<Instant> = None;
    loop {
        match ready(settings) {
            Ok(Some(ready)) => return Ok(ready),
            Ok(None) => {}
            // `cluster init` or `cluster join` runs on the directory.
            Err(Error::DataDirInUse { .. }) => {
                tokio::time::sleep(PAUSE).await;
                continue;
            }
            Err(error) => return Err(error),
        }

        let why = match discovery::read_token(&join.token_file)? {
            None => format!("{} has no token yet", join.token_file.display()),
            Some(token) => {
                let (settings, token) = (settings.clone(), token.expose());
                match join_cluster(settings, &join.member, token, NodeRole::Voter).await {
                    Ok((node, cluster)) => {
                        tracing::info!(%node, %cluster, "this node has joined its cluster");
                        continue;
                    }
                    Err(error) => error.to_string(),
                }
            }
        };
        if logged.is_none_or(|at| at.elapsed() >= LOG_EVERY) {
            logged = Some(Instant::now());
            if is_member_at(&join.member).await {
                tracing::warn!(
                    why,
                    "waiting to join the running cluster; if this node has lost its metadata, join with a token from `vaultaire cluster token --replace {}`",
                    settings.node_name
                );
            } else {
                tracing::warn!(
                    why,
                    "waiting to join a cluster, of which no node answers; if there has never been one, run `vaultaire cluster init` on one node"
                );
            }
        }
        tokio::time::sleep(PAUSE).await;
    }
}
