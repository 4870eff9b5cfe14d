//! Prepares a data directory to create a cluster, or to join one.

use std::path::Path;

use vaultaire_cluster::data_dir::identity::DataDir;
use vaultaire_cluster::data_dir::secrets::SecretCipher;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::gateway::roster;
use vaultaire_cluster::peer::token::Token;
use vaultaire_cluster::peer_services::join::{self, Applicant};
use vaultaire_proto::row::NodeRole;
use vaultaire_proto::{ClusterId, NodeId};
use vaultaire_runtime::config::settings::{NodeKind, Peer, Settings};

use crate::applied;
use crate::process::stopped::StoppedNode;

/// The settings of a node that does not run.
pub fn read_settings(config: &Path) -> Result<Settings, Error> {
    StoppedNode::of_file(config.to_owned()).settings()
}

/// How the other nodes reach a node, which must be configured.
pub fn peer_of(settings: &Settings) -> Result<Peer, Error> {
    let why = "is missing: add a [peer] section whose `addr` the other nodes can reach";
    settings.peer.clone().ok_or_else(|| Error::setting("peer", why))
}

pub fn allow_founding(config: &Path) -> Result<Settings, Error> {
    let settings = read_settings(config)?;
    peer_of(&settings)?;
    let data_dir = DataDir::lock(&settings.data_dir)?;
    data_dir.allow_founding()?;
    Ok(settings)
}

/// Joins the cluster that `member` belongs to, and prepares the data directory of `settings`.
pub async fn join_cluster(
    settings: Settings,
    member: &str,
    token: &str,
    role: NodeRole,
) -> Result<(NodeId, ClusterId), Error> {
    let peer = peer_of(&settings)?;
    let token = Token::parse(token)?;
    settings.check_backends(match role {
        NodeRole::Voter | NodeRole::Learner => NodeKind::Storage,
        NodeRole::Gateway => NodeKind::Gateway,
    })?;
    let data_dir = DataDir::lock(&settings.data_dir)?;
    data_dir.ensure_unused()?;
    data_dir.discard_founding()?;
    let secrets_path = settings.secrets_path();
    let applicant = Applicant { name: settings.node_name, address: peer.advertise, role };
    let admission = join::request_admission(member, &token, applicant).await?;
    applied::record(format!("admit this node to the cluster as node {}", admission.node));

    admission.authority.save(data_dir.path())?;
    SecretCipher::save(&secrets_path, &admission.encryption_key)?;
    let gateway = role == NodeRole::Gateway;
    if gateway {
        roster::save(data_dir.path(), &admission.members)?;
    }
    // Written last, because it shows that all other files exist.
    data_dir.join(admission.cluster, admission.node, gateway, admission.generation)?;
    Ok((admission.node, admission.cluster))
}
