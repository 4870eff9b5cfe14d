//! `vaultaire replication failed`: the versions that could not be replicated.

use serde_json::{Value, json};
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin::{self, FailedReplica};
use vaultaire_runtime::grpc::names::BUCKETS;

use crate::client::Client;
use crate::output::{Output, bytes, table};

pub async fn run(
    client: &Client,
    bucket: &str,
    to: Option<String>,
    output: Output,
) -> Result<(), Error> {
    let mut request = admin::ListFailedReplicasRequest {
        bucket: format!("{BUCKETS}{bucket}"),
        remote: to.unwrap_or_default(),
        page_token: String::new(),
    };
    let mut failed = Vec::new();
    loop {
        let page = client.call(request.clone()).await?;
        failed.extend(page.replicas);
        if page.next_page_token.is_empty() {
            break;
        }
        request.page_token = page.next_page_token;
    }
    failed.sort_by(|one, other| (&one.remote, &one.key).cmp(&(&other.remote, &other.key)));

    let versions: Vec<Value> = failed.iter().map(to_json).collect();
    output.print(&json!({ "bucket": bucket, "versions": versions }), || {
        if failed.is_empty() {
            return format!("{bucket} has no failed versions");
        }
        let listed = table(&["TO", "KEY", "VERSION", "SIZE", "REASON"], failed.iter().map(row));
        format!(
            "{listed}\n\nremove the cause and run `vaultaire replication retry {bucket}`, or \
             abandon a version by deleting it with its ID, which destroys its data"
        )
    })
}

fn to_json(replica: &FailedReplica) -> Value {
    json!({
        "remote": replica.remote,
        "destination": replica.destination,
        "key": replica.key,
        "version": replica.version,
        "size_bytes": replica.size_bytes,
        "queued_at_ms": replica.queued_at_ms,
        "reason": replica.reason,
    })
}

fn row(replica: &FailedReplica) -> Vec<String> {
    vec![
        replica.remote.clone(),
        format!("{:?}", replica.key),
        replica.version.clone(),
        bytes(replica.size_bytes),
        replica.reason.clone(),
    ]
}
