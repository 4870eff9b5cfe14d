//! `vaultaire cluster init`, `join` and `token`: creates a cluster, and admits nodes to it.

use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::json;
use vaultaire_cluster::data_dir::identity::DataDir;
use vaultaire_cluster::error::Error;
use vaultaire_proto::row::NodeRole;
use vaultaire_runtime::admin;

use crate::arguments::join_token;
use crate::client::{Client, operations};
use crate::installation::config_or_installed;
use crate::output::Output;
use crate::process::membership::{ensure_no_cluster, join_cluster, peer_of};
use crate::process::stopped::StoppedNode;

pub async fn init(config: Option<PathBuf>, output: Output) -> Result<(), Error> {
    let node = StoppedNode::of_file(config_or_installed(config)?);
    let settings = node.settings_as_owner()?;
    peer_of(&settings)?;

    let data_dir = DataDir::lock(&settings.data_dir)?;
    data_dir.ensure_unused()?;
    ensure_no_cluster(&settings).await?;
    data_dir.allow_founding()?;

    output.print(&json!({ "data_dir": settings.data_dir }), || {
        format!(
            "{0} is initialized for a new cluster. Start the node with\n\n  {1}\n\n\
             then save its recovery secret with `vaultaire backup secret FILE`, and create join \
             tokens for the other nodes with `vaultaire cluster token --data-dir {0}`",
            settings.data_dir.display(),
            node.start_command(),
        )
    })
}

pub async fn join(
    config: Option<PathBuf>,
    member: Option<String>,
    token_file: &Path,
    role: NodeRole,
    output: Output,
) -> Result<(), Error> {
    let token = join_token::read(token_file)?;
    let stopped = StoppedNode::of_file(config_or_installed(config)?);
    let settings = stopped.settings_as_owner()?;

    let configured = peer_of(&settings)?.join.map(|join| join.member);
    let member = member.or(configured).ok_or_else(|| {
        Error::Usage("give the peer address of a member with --member, as host:port".to_owned())
    })?;

    let (node, cluster) = join_cluster(settings, &member, token.expose(), role).await?;
    let value = json!({ "node": node.0, "cluster_id": cluster.to_string() });
    output.print(&value, || {
        let start = stopped.start_command();
        format!("this is node {node} of cluster {cluster}: start it with\n\n  {start}")
    })
}

/// Removes a stopped node without its disks, so that a new node can take its name and the disks.
pub async fn remove_for_rejoin(
    client: &Client,
    node_name: &str,
    output: Output,
) -> Result<(), Error> {
    let members = client.call(admin::ListMembersRequest {}).await?.members;
    let named = Vec::from_iter(members.iter().filter(|member| member.node_name == node_name));
    if named.is_empty() {
        return Err(Error::Usage(format!(
            "no node is named {node_name}: `vaultaire cluster members` lists the names"
        )));
    }

    // If the command is repeated, the node has been removed already.
    for member in named.into_iter().filter(|member| member.phase() != admin::MemberPhase::Removed) {
        let request = admin::RemoveMemberRequest {
            name: member.name.clone(),
            keep_disks: true,
            ..admin::RemoveMemberRequest::default()
        };
        let removal = client.call(request).await?;
        operations::wait(client.clone(), output, &removal.operation).await?;
    }
    Ok(())
}

pub async fn token(
    client: Client,
    valid: Duration,
    many: bool,
    output: Output,
) -> Result<(), Error> {
    let valid_ms = u64::try_from(valid.as_millis()).unwrap_or(u64::MAX);
    let request = admin::CreateJoinTokenRequest { valid_ms, many };
    let made = client.call(request).await?;
    let value = json!({ "token": made.token, "expires_at_ms": made.expires_at_ms });
    // Alone on its line, so that it can be written to a file.
    output.print(&value, || made.token.clone())
}

pub async fn revoke_tokens(client: Client, output: Output) -> Result<(), Error> {
    client.call(admin::RevokeJoinTokensRequest {}).await?;
    output.print(&json!({ "revoked": true }), || {
        "all join tokens are revoked; nodes that have joined remain members".to_owned()
    })
}
