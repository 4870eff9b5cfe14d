//! `vaultaire node status`: the node, its groups, its journal and how much it stores.

use std::time::Duration;

use serde_json::{Value, json};
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin;

use crate::client::Target;
use crate::output::{Output, backends, bare, bytes, table};

pub async fn run(target: Target, output: Output) -> Result<(), Error> {
    let client = target.connect().await?;
    let request = admin::GetStatusRequest::default();
    let status = client.call(request).await?;
    output.print(&to_json(&status), || text(&status))
}

fn text(status: &admin::GetStatusResponse) -> String {
    let counts = status.counts.unwrap_or_default();
    let journal = status.journal.clone().unwrap_or_default();
    let tables = status.tables.unwrap_or_default();
    let uptime = Duration::from_secs(status.uptime_ms / 1000);
    let cut = match journal.cut_bytes {
        0 => String::new(),
        cut => format!("\ntruncated   {cut} bytes at startup: {}", journal.cut_detail),
    };
    let groups = status.groups.iter().map(|group| {
        let index =
            |index: Option<u64>| index.map_or_else(|| "-".to_owned(), |index| index.to_string());
        vec![
            bare(&group.name).to_owned(),
            role(group).to_owned(),
            group.term.to_string(),
            bare(&group.leader).to_owned(),
            index(group.last_index),
            index(group.committed_index),
            index(group.applied_index),
            index(group.snapshot_index),
        ]
    });
    let keys = encryption(status);
    let events = match (status.events_waiting, status.events_lost) {
        (0, 0) => String::new(),
        (waiting, lost) => {
            format!(
                "\nevents      {waiting} pending delivery, {lost} lost: `vaultaire bucket webhook list`, \
                 `vaultaire analytics postgres list`"
            )
        }
    };
    let header = ["GROUP", "ROLE", "TERM", "LEADER", "LAST", "COMMITTED", "APPLIED", "SNAPSHOT"];
    format!(
        "node        {} ({}), release {}, up {}
cluster     {}, region {}, {} node(s)
usage       {} bucket(s), {} object(s), {}, {} user(s), {} key(s)
journal     {} in {} segment(s), {} records and {} syncs since startup{cut}
metadata    {}
encryption  {keys}{events}

{}

{}",
        status.node_name,
        status.node,
        status.version,
        humantime::format_duration(uptime),
        status.cluster_id,
        status.region,
        status.nodes,
        counts.buckets,
        counts.objects,
        bytes(counts.size_bytes),
        counts.users,
        counts.keys,
        bytes(journal.size_bytes),
        journal.segments,
        journal.records,
        journal.syncs,
        bytes(tables.size_bytes),
        table(&header, groups),
        backends::rows(&status.backends),
    )
}

/// Whether new objects are encrypted, and what to do if their keys would be lost with the cluster.
fn encryption(status: &admin::GetStatusResponse) -> String {
    let export = "`vaultaire encryption export FILE`";
    match (status.ring_key, status.exported_ring_key) {
        (0, _) => "off until every node runs a release that supports encryption".to_owned(),
        (_, 0) => format!("only on request: {export} enables it for all new objects"),
        (newest, exported) if exported < newest => {
            format!("on, key {exported}; key {newest} is not exported yet: {export}")
        }
        (newest, _) => format!("on, key {newest}"),
    }
}

fn to_json(status: &admin::GetStatusResponse) -> Value {
    let counts = status.counts.unwrap_or_default();
    let journal = status.journal.clone().unwrap_or_default();
    json!({
        "node": bare(&status.node),
        "node_name": status.node_name,
        "cluster_id": status.cluster_id,
        "generation": status.generation,
        "region": status.region,
        "version": status.version,
        "uptime_ms": status.uptime_ms,
        "nodes": status.nodes,
        "ring_key": status.ring_key,
        "exported_ring_key": status.exported_ring_key,
        "events_waiting": status.events_waiting,
        "events_lost": status.events_lost,
        "groups": status.groups.iter().map(group_to_json).collect::<Vec<_>>(),
        "journal": {
            "syncs": journal.syncs,
            "records": journal.records,
            "segments": journal.segments,
            "size_bytes": journal.size_bytes,
            "cut_bytes": journal.cut_bytes,
            "cut_detail": journal.cut_detail,
        },
        "tables": { "size_bytes": status.tables.unwrap_or_default().size_bytes },
        "backends": status.backends.iter().map(backends::to_json).collect::<Vec<_>>(),
        "counts": {
            "buckets": counts.buckets,
            "users": counts.users,
            "keys": counts.keys,
            "objects": counts.objects,
            "size_bytes": counts.size_bytes,
        },
    })
}

fn group_to_json(group: &admin::Group) -> Value {
    json!({
        "group": bare(&group.name),
        "role": role(group),
        "term": group.term,
        "leader": bare(&group.leader),
        "last_index": group.last_index,
        "committed_index": group.committed_index,
        "applied_index": group.applied_index,
        "purged_index": group.purged_index,
        "snapshot_index": group.snapshot_index,
    })
}

fn role(group: &admin::Group) -> &'static str {
    match group.role() {
        admin::Role::Leader => "leader",
        admin::Role::Follower => "follower",
        admin::Role::Candidate => "candidate",
        admin::Role::Learner => "learner",
        admin::Role::Shutdown => "stopped",
        admin::Role::Unspecified => "unknown",
    }
}
