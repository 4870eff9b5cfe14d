//! `backend recover` copies the objects that have no intact copy from a lost disk.

use std::path::Path;

use serde_json::{Value, json};
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin;
use vaultaire_runtime::grpc::names::BACKENDS;

use super::losses::{LOSSES_MAX, to_json, version_or_upload};
use crate::client::{Client, refused};
use crate::output::{Output, bytes, table};

const SCOPE: &str = "If the metadata was ever rolled back, the disk may also hold later objects, which --list-unknown names";

#[derive(Default)]
struct Recovered {
    copied: u64,
    copied_bytes: u64,
    failed: u64,
    /// The first of the failures.
    failures: Vec<admin::RecoveredBlob>,
    /// All of them, because the operator must decide about each.
    unknown: Vec<admin::RecoveredBlob>,
}

impl Recovered {
    fn add(&mut self, answer: admin::RecoveredBlob) {
        if !answer.unknown_key.is_empty() {
            self.unknown.push(answer);
        } else if answer.problem.is_empty() {
            self.copied += 1;
            self.copied_bytes = self.copied_bytes.saturating_add(blob_of(&answer).size_bytes);
        } else {
            self.failed += 1;
            self.failures.extend((self.failures.len() < LOSSES_MAX).then_some(answer));
        }
    }

    fn text(&self, lists_unknown: bool) -> String {
        let mut lines = Vec::new();
        if !self.failures.is_empty() {
            let rows = self.failures.iter().map(|answer| {
                let blob = blob_of(answer);
                let version = version_or_upload(&blob);
                vec![blob.bucket, blob.object_key, version, answer.problem.clone()]
            });
            lines.push(table(&["BUCKET", "KEY", "VERSION", "PROBLEM"], rows));
        }
        if !self.unknown.is_empty() {
            let rows = self.unknown.iter().map(|answer| {
                let blob = blob_of(answer);
                let size = bytes(blob.size_bytes);
                vec![
                    answer.unknown_key.clone(),
                    blob.bucket,
                    blob.object_key,
                    size,
                    answer.problem.clone(),
                ]
            });
            lines.push(table(&["UNKNOWN BLOB", "BUCKET", "KEY", "SIZE", "PROBLEM"], rows));
        }

        lines.push(format!("recovered {} blob(s), {}", self.copied, bytes(self.copied_bytes)));
        if !lists_unknown && self.unknown.is_empty() {
            lines.push(SCOPE.to_owned());
        }
        lines.join("\n")
    }

    fn to_json(&self, name: &str) -> Value {
        let entry =
            |answer: &admin::RecoveredBlob| to_json(&blob_of(answer), ("problem", &answer.problem));
        let unknown = self.unknown.iter().map(|answer| {
            let mut value = entry(answer);
            value["backend_key"] = json!(answer.unknown_key);
            value
        });

        json!({
            "backend": name,
            "recovered": self.copied,
            "size_bytes": self.copied_bytes,
            "failed": self.failed,
            "failures": self.failures.iter().map(entry).collect::<Vec<_>>(),
            "unknown": unknown.collect::<Vec<_>>(),
        })
    }

    fn outcome(&self) -> Result<(), Error> {
        let mut problems = Vec::new();
        if self.failed > 0 {
            problems.push(format!("{} blob(s) could not be recovered", self.failed));
        }
        if !self.unknown.is_empty() {
            problems.push(format!(
                "the metadata does not know {} blob(s), which were not copied. They are objects that \
                 were deleted or replaced, or that are later than the restored metadata: extract \
                 those that you need from the disk, and upload them again",
                self.unknown.len()
            ));
        }

        if problems.is_empty() {
            return Ok(());
        }
        Err(Error::Found(format!("keep the disk: {}", problems.join("; "))))
    }
}

fn blob_of(answer: &admin::RecoveredBlob) -> admin::Loss {
    answer.blob.clone().unwrap_or_default()
}

pub async fn run(
    client: Client,
    output: Output,
    name: &str,
    from: &Path,
    list_unknown: bool,
) -> Result<(), Error> {
    let absolute = std::path::absolute(from).map_err(|source| Error::file("find", from, source))?;
    let directory = absolute.into_os_string().into_string().map_err(|_| {
        Error::Usage("the directory's path is not UTF-8: mount the disk elsewhere".to_owned())
    })?;

    let request =
        admin::RecoverBackendRequest { name: format!("{BACKENDS}{name}"), directory, list_unknown };
    let mut stream = client.call(request).await?;
    let mut found = Recovered::default();
    while let Some(answer) = stream.message().await.map_err(refused)? {
        found.add(answer);
    }

    output.print(&found.to_json(name), || found.text(list_unknown))?;
    found.outcome()
}
