//! `vaultaire backend recover`: reads a lost disk, to recover the objects that have no intact copy in the cluster.

use std::path::Path;

use serde_json::{Value, json};
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin;
use vaultaire_runtime::grpc::names::BACKENDS;

use super::losses::{LOSSES_MAX, to_json, version_or_upload};
use crate::client::{Client, refused};
use crate::output::{Output, bytes, table};

const TAKE_OVER: &str = "add the disk to a node's configuration as a new backend, start that node once with `vaultaire server --take-over NAME`, and run `vaultaire cluster reconcile`";

#[derive(Default)]
struct Recovered {
    copied: u64,
    copied_bytes: u64,
    failed: u64,
    /// The first of the failures.
    failures: Vec<admin::RecoveredBlob>,
    may_hold_unknown: bool,
}

impl Recovered {
    fn add(&mut self, answer: admin::RecoveredBlob) {
        if answer.may_hold_unknown {
            self.may_hold_unknown = true;
        } else if answer.problem.is_empty() {
            self.copied += 1;
            self.copied_bytes = self.copied_bytes.saturating_add(blob_of(&answer).size_bytes);
        } else {
            self.failed += 1;
            self.failures.extend((self.failures.len() < LOSSES_MAX).then_some(answer));
        }
    }

    fn text(&self) -> String {
        let mut lines = Vec::new();
        if !self.failures.is_empty() {
            let rows = self.failures.iter().map(|answer| {
                let blob = blob_of(answer);
                let version = version_or_upload(&blob);
                vec![blob.bucket, blob.object_key, version, answer.problem.clone()]
            });
            lines.push(table(&["BUCKET", "KEY", "VERSION", "PROBLEM"], rows));
        }

        lines.push(format!("recovered {} blob(s), {}", self.copied, bytes(self.copied_bytes)));
        if !self.may_hold_unknown {
            lines.push(format!(
                "If the metadata was ever rolled back to a disk snapshot, the disk may also hold later objects: {TAKE_OVER}"
            ));
        }
        lines.join("\n")
    }

    fn to_json(&self, name: &str) -> Value {
        let failures = self.failures.iter();
        let failures =
            failures.map(|answer| to_json(&blob_of(answer), ("problem", &answer.problem)));

        json!({
            "backend": name,
            "recovered": self.copied,
            "size_bytes": self.copied_bytes,
            "failed": self.failed,
            "failures": failures.collect::<Vec<_>>(),
            "may_hold_unknown": self.may_hold_unknown,
        })
    }

    fn outcome(&self) -> Result<(), Error> {
        let mut problems = Vec::new();
        if self.failed > 0 {
            problems.push(format!("{} blob(s) could not be recovered", self.failed));
        }
        if self.may_hold_unknown {
            problems.push(format!(
                "it may hold objects that were written or moved later than the restored metadata. To find them, {TAKE_OVER}"
            ));
        }

        if problems.is_empty() {
            return Ok(());
        }
        Err(Error::Problem(format!("keep the disk: {}", problems.join("; "))))
    }
}

fn blob_of(answer: &admin::RecoveredBlob) -> admin::Loss {
    answer.blob.clone().unwrap_or_default()
}

pub async fn run(client: Client, output: Output, name: &str, from: &Path) -> Result<(), Error> {
    let absolute = std::path::absolute(from).map_err(|source| Error::file("find", from, source))?;
    let directory = absolute.into_os_string().into_string().map_err(|_| {
        Error::Usage("the directory's path is not UTF-8: mount the disk elsewhere".to_owned())
    })?;

    let request = admin::RecoverBackendRequest { name: format!("{BACKENDS}{name}"), directory };
    let mut stream = client.call(request).await?;
    let mut found = Recovered::default();

    let activity = output.activity("reading the disk");
    while let Some(answer) = stream.message().await.map_err(refused)? {
        found.add(answer);
    }
    drop(activity);

    output.print(&found.to_json(name), || found.text())?;
    found.outcome()
}
