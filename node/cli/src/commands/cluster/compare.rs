//! `vaultaire cluster compare`: checks that all nodes have the same metadata.

use serde_json::{Value, json};
use vaultaire_cluster::data_dir::recovery_hints::REJOIN;
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin;

use crate::client::Client;
use crate::output::{Output, bare, table};

/// How many digits of a digest the table has.
const DIGEST_SHOWN: usize = 12;

pub async fn run(client: Client, output: Output) -> Result<(), Error> {
    let request = admin::CompareReplicasRequest {};
    let groups = output
        .while_showing("comparing the metadata of all nodes", client.call(request))
        .await?
        .groups;
    output.print(&json!({ "groups": groups.iter().map(to_json).collect::<Vec<_>>() }), || {
        text(&groups)
    })?;
    let replicas = || groups.iter().flat_map(|group| &group.replicas);
    let differ: Vec<_> = replicas().filter(|replica| replica.differs).collect();
    if let Some(one) = differ.first() {
        return Err(Error::Problem(format!(
            "the metadata of {} replica(s) differs from the majority, including one on node {}: {REJOIN}",
            differ.len(),
            bare(&one.node)
        )));
    }
    match replicas().find(|replica| !replica.error.is_empty()) {
        Some(silent) => Err(Error::Unmet(format!(
            "node {} could not be compared: {}; try again",
            bare(&silent.node),
            silent.error
        ))),
        None => Ok(()),
    }
}

fn text(groups: &[admin::GroupComparison]) -> String {
    let rows = groups.iter().flat_map(|group| {
        group.replicas.iter().map(|replica| {
            let result = match (replica.error.is_empty(), replica.differs) {
                (false, _) => replica.error.clone(),
                (true, true) => "differs".to_owned(),
                (true, false) => "same".to_owned(),
            };
            let digest: String = hex::encode(&replica.hash).chars().take(DIGEST_SHOWN).collect();
            vec![
                bare(&group.group).to_owned(),
                bare(&replica.node).to_owned(),
                replica.index.to_string(),
                replica.rows.to_string(),
                digest,
                result,
            ]
        })
    });
    table(&["GROUP", "NODE", "INDEX", "RECORDS", "DIGEST", "RESULT"], rows)
}

fn to_json(group: &admin::GroupComparison) -> Value {
    let replicas = group.replicas.iter().map(|replica| {
        json!({
            "node": bare(&replica.node),
            "index": replica.index,
            "rows": replica.rows,
            "hash": hex::encode(&replica.hash),
            "differs": replica.differs,
            "error": (!replica.error.is_empty()).then_some(&replica.error),
        })
    });
    json!({ "group": bare(&group.group), "replicas": replicas.collect::<Vec<_>>() })
}
