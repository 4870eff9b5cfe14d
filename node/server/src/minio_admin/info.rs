//! `mc admin info`, which scripts use to wait for a server. It has the nodes, but no drives and no usage.

use std::collections::BTreeMap;

use serde_json::json;
use vaultaire_runtime::admin;

use super::caller::{Answer, Caller, plain};

pub async fn describe(caller: &Caller) -> Answer {
    let nodes = caller.ask(admin::GetInfoRequest {}).await?.nodes;
    let state = |node: &admin::NodeInfo| if node.error.is_empty() { "online" } else { "offline" };
    let network: BTreeMap<_, _> = nodes.iter().map(|node| (&node.node_name, state(node))).collect();

    let servers = nodes.iter().map(|node| {
        json!({
            "state": state(node),
            "endpoint": node.node_name,
            "uptime": node.uptime_ms / 1000,
            "version": node.version,
            "network": network,
        })
    });
    plain(&json!({
        "mode": "online",
        "region": caller.region(),
        "backend": { "backendType": "FS" },
        "servers": Vec::from_iter(servers),
    }))
}
