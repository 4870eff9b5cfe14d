//! `vaultaire replication verify`: prints how two regions differ in current objects, tags, locks and history.

use std::collections::BTreeMap;

use futures::StreamExt;
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin;
use vaultaire_runtime::grpc::names::BUCKETS;
use vaultaire_runtime::replication::comparison::{
    Comparison, DELETED_HERE, Difference, Differences,
};

use crate::client::{Client, refused};
use crate::output::{Output, table};

pub async fn run(
    client: &Client,
    bucket: &str,
    to: Option<String>,
    output: Output,
) -> Result<(), Error> {
    let remotes = compare(client, bucket, to).await?;
    output.print(&serde_json::json!({ "bucket": bucket, "remotes": remotes }), || {
        let texts = remotes.iter().map(|(remote, found)| text(found, bucket, remote));
        texts.collect::<Vec<_>>().join("\n\n")
    })?;

    let sum = |count: fn(&Comparison) -> u64| remotes.values().map(count).sum::<u64>();
    let counts = [
        (sum(Comparison::differing_versions), "version(s)"),
        (sum(|found| found.objects.count), "current object(s)"),
        (sum(|found| found.tags.count), "tag set(s)"),
        (sum(|found| found.locks.count), "lock(s)"),
    ];
    let found = counts.into_iter().filter(|(count, _)| *count > 0);
    let found: Vec<String> = found.map(|(count, what)| format!("{count} {what} differ")).collect();
    if found.is_empty() { Ok(()) } else { Err(Error::Problem(found.join("; "))) }
}

/// Compares with one remote or with all.
async fn compare(
    client: &Client,
    bucket: &str,
    to: Option<String>,
) -> Result<BTreeMap<String, Comparison>, Error> {
    let request = admin::CompareRegionsRequest {
        bucket: format!("{BUCKETS}{bucket}"),
        remote: to.unwrap_or_default(),
    };
    let mut pages = client.call(request).await?.0;

    let mut remotes = BTreeMap::<String, Comparison>::new();
    while let Some(page) = pages.next().await {
        let page = page.map_err(refused)?;
        remotes.entry(page.remote.clone()).or_default().add(page);
    }
    Ok(remotes)
}

fn text(found: &Comparison, bucket: &str, remote: &str) -> String {
    let named = [
        ("current object", &found.objects.differences),
        ("tags", &found.tags.differences),
        ("lock", &found.locks.differences),
        ("history", &found.differences),
    ];
    let row = |subject: &str, one: &Difference| {
        vec![subject.to_owned(), one.kind.to_owned(), one.version.clone(), format!("{:?}", one.key)]
    };
    let rows: Vec<_> = named
        .into_iter()
        .flat_map(|(subject, differences)| differences.iter().map(move |one| row(subject, one)))
        .collect();

    let mut lines = Vec::new();
    if !rows.is_empty() {
        lines.push(table(&["SUBJECT", "DIFFERENCE", "VERSION", "KEY"], rows));
    }
    lines.push(format!("{remote}:"));

    if found.has_compared_objects {
        let same = format!("{} are the same, ", found.equal_objects);
        lines.push(format!("  current objects: {same}{}", summary(&found.objects)));
        if found.objects.differences.iter().any(|one| one.kind == DELETED_HERE) {
            lines.push(format!(
                "    --existing deletes in {remote} the objects that are deleted here: if one was undeleted \
                 there on an older release, first remove its delete marker here by version ID"
            ));
        }
    }
    if found.has_compared_attributes {
        lines.push(format!("  tags: {}", summary(&found.tags)));
        lines.push(format!("  locks: {}", summary(&found.locks)));
        if found.tags.count + found.locks.count > 0 {
            lines.push(
                "    set the intended tags or locks again in each region that lacks them"
                    .to_owned(),
            );
        }
    } else {
        lines.push(
            "  tags and locks: not compared with another S3 service or an older release".to_owned(),
        );
    }

    lines.push(format!("  history: {} version(s) are the same in both", found.equal));
    lines.extend(history(found, bucket, remote));
    lines.join("\n")
}

fn summary(found: &Differences) -> String {
    let expected = found.expected.iter().map(|(cause, count)| format!(", {count} are {cause}"));
    format!("{} differ{}", found.count, expected.collect::<String>())
}

fn history(found: &Comparison, bucket: &str, remote: &str) -> impl Iterator<Item = String> {
    let commands = found.repair_commands(bucket, remote).join(" and ");
    let counts = [
        (found.waiting, "are pending replication".to_owned()),
        (found.unasked, "are excluded by the replication rules".to_owned()),
        (found.superseded, "are noncurrent, and not compared with another S3 service".to_owned()),
        (
            found.only_here,
            format!(
                "are only here: {commands} replicates them; add --restore-removed for those that were removed there"
            ),
        ),
        (found.only_there, "are only there: they were written there, or removed here".to_owned()),
        (
            found.unequal,
            "have the same version ID but different or undecryptable content".to_owned(),
        ),
    ];
    let counts = counts.into_iter().filter(|(count, _)| *count > 0);
    counts.map(|(count, what)| format!("    {count} {what}"))
}
