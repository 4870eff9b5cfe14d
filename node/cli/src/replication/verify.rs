//! `vaultaire replication verify`: prints in which versions two regions differ.

use std::collections::BTreeMap;

use futures::StreamExt;
use serde::Serialize;
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin::{self, DifferenceKind};
use vaultaire_runtime::grpc::names::BUCKETS;

use crate::client::{Client, refused};
use crate::output::{Output, table};

/// So many differences are named for each remote. All are counted.
const NAMED_MAX: usize = 1000;

#[derive(Default, Serialize)]
struct Comparison {
    equal: u64,
    waiting: u64,
    unasked: u64,
    only_here: u64,
    only_there: u64,
    unequal: u64,
    differences: Vec<Difference>,
}

#[derive(Serialize)]
struct Difference {
    key: String,
    version: String,
    kind: &'static str,
}

pub async fn run(
    client: &Client,
    bucket: &str,
    to: Option<String>,
    output: Output,
) -> Result<(), Error> {
    let request = admin::CompareRegionsRequest {
        bucket: format!("{BUCKETS}{bucket}"),
        remote: to.unwrap_or_default(),
    };
    let (mut pages, mut remotes) =
        (client.call(request).await?.0, BTreeMap::<String, Comparison>::new());
    while let Some(page) = pages.next().await {
        let page = page.map_err(refused)?;
        remotes.entry(page.remote.clone()).or_default().add(page);
    }
    output.print(&serde_json::json!({ "bucket": bucket, "remotes": remotes }), || {
        remotes
            .iter()
            .map(|(remote, found)| found.text(bucket, remote))
            .collect::<Vec<_>>()
            .join("\n\n")
    })?;
    match remotes.values().map(|found| found.only_here + found.only_there + found.unequal).sum() {
        0_u64 => Ok(()),
        count => Err(Error::Found(format!("{count} version(s) differ"))),
    }
}

impl Comparison {
    fn add(&mut self, page: admin::CompareRegionsResponse) {
        self.equal += page.equal;
        self.waiting += page.waiting;
        self.unasked += page.unasked;
        for difference in page.differences {
            let (count, kind) = match difference.kind() {
                DifferenceKind::OnlyHere => (&mut self.only_here, "only here"),
                DifferenceKind::OnlyThere => (&mut self.only_there, "only there"),
                DifferenceKind::Unequal | DifferenceKind::Unspecified => {
                    (&mut self.unequal, "unequal")
                }
            };
            *count += 1;
            if self.differences.len() < NAMED_MAX {
                self.differences.push(Difference {
                    key: difference.key,
                    version: difference.version,
                    kind,
                });
            }
        }
    }

    fn text(&self, bucket: &str, remote: &str) -> String {
        let row = |one: &Difference| {
            vec![one.kind.to_owned(), one.version.clone(), format!("{:?}", one.key)]
        };
        let mut lines = Vec::new();
        if !self.differences.is_empty() {
            lines.push(table(&["DIFFERENCE", "VERSION", "KEY"], self.differences.iter().map(row)));
        }
        lines.push(format!("{remote}: {} version(s) are the same in both", self.equal));
        let others = [
            (self.waiting, "are pending replication".to_owned()),
            (self.unasked, "are excluded by the replication rules".to_owned()),
            (
                self.only_here,
                format!(
                    "are only here: `vaultaire bucket replicate {bucket} --to {remote} --existing` replicates them"
                ),
            ),
            (
                self.only_there,
                "are only there: they were written there, or removed here".to_owned(),
            ),
            (self.unequal, "have the same version ID but different content".to_owned()),
        ];
        lines.extend(
            others
                .into_iter()
                .filter(|(count, _)| *count > 0)
                .map(|(count, what)| format!("  {count} {what}")),
        );
        lines.join("\n")
    }
}
