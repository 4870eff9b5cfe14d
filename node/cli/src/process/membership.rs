//! Prepares a data directory to create a cluster, or to join one.

use std::path::Path;

use futures::future::join_all;
use vaultaire_cluster::data_dir::identity::DataDir;
use vaultaire_cluster::data_dir::secrets::SecretCipher;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::gateway::roster;
use vaultaire_cluster::peer::token::Token;
use vaultaire_cluster::peer_services::join::{self, Applicant};
use vaultaire_data::recovery::sources;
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

/// Fails if a new cluster on this node would be a second one: its disks hold the data of a cluster, or a configured
/// peer answers.
pub async fn ensure_no_cluster(settings: &Settings) -> Result<(), Error> {
    let members = settings
        .peer
        .iter()
        .flat_map(|peer| peer.join.iter().map(|join| &join.member).chain(&peer.seeds));
    let probes =
        members.map(|member| async move { join::is_member_at(member).await.then_some(member) });

    if let Some(member) = join_all(probes).await.into_iter().flatten().next() {
        return Err(Error::Unmet(format!(
            "a cluster already answers at {member}, so no new one was created. Join it with a token \
             from `vaultaire cluster token` on one of its nodes; if this node has lost its metadata, \
             add `--replace {}` there. For a separate cluster, remove `peer.join` and `peer.seeds`",
            settings.node_name
        )));
    }

    sources::ensure_unclaimed(&without_clouds(settings)).await
}

/// Fails if a disk belongs to another cluster than the node.
pub async fn ensure_own_disks(settings: &Settings) -> Result<(), Error> {
    sources::ensure_of_own_cluster(&without_clouds(settings)).await
}

/// The credentials of a cloud may be readable only by the service, whose start checks the cloud.
fn without_clouds(settings: &Settings) -> Settings {
    let mut local = settings.clone();
    local.backends.retain(|named| named.kind().is_of_node());
    local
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
