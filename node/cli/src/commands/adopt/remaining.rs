//! `vaultaire adopt remaining`: the objects that a migration or its rollback has not transferred yet.

use serde_json::json;
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin::{ListRemainingRequest, RemainingObject};
use vaultaire_runtime::grpc::names::BUCKETS;

use crate::client::Target;
use crate::output::{Output, bytes, table};

/// More are only counted.
const SHOWN_MAX: usize = 10_000;

pub async fn run(target: &Target, name: &str, prefix: &str, output: Output) -> Result<(), Error> {
    let client = target.connect().await?;
    let mut shown = Vec::new();
    let mut count = 0;

    let mut next = Some(String::new());
    while let Some(after) = next {
        let request = ListRemainingRequest {
            name: format!("{BUCKETS}{name}"),
            prefix: prefix.to_owned(),
            after,
        };
        let page = client.call(request).await?;

        count += page.objects.len();
        shown.extend(page.objects.into_iter().take(SHOWN_MAX - shown.len()));
        next = page.continues_after;
    }

    let objects = shown.iter().map(|object| {
        let version_id = Some(&object.version_id).filter(|id| !id.is_empty());
        let mut shown =
            json!({ "key": object.key, "version_id": version_id, "size_bytes": object.size_bytes });
        if !object.reason.is_empty() {
            shown["reason"] = json!(object.reason);
        }
        shown
    });
    output.print(&json!({ "count": count, "objects": Vec::from_iter(objects) }), || {
        text(&shown, count)
    })
}

fn text(shown: &[RemainingObject], count: usize) -> String {
    if count == 0 {
        return "No indexed objects remain.".to_owned();
    }

    let has_versions = shown.iter().any(|object| !object.version_id.is_empty());
    let has_reasons = shown.iter().any(|object| !object.reason.is_empty());
    let row = |object: &RemainingObject| {
        let mut cells = vec![object.key.escape_debug().to_string(), bytes(object.size_bytes)];
        cells.extend(has_versions.then(|| object.version_id.clone()));
        cells.extend(has_reasons.then(|| object.reason.replace(char::is_control, " ")));
        cells
    };

    let mut headings = vec!["KEY", "SIZE"];
    headings.extend(has_versions.then_some("VERSION ID"));
    headings.extend(has_reasons.then_some("LAST ERROR"));
    let rows = table(&headings, shown.iter().map(row));
    let hint = if count > shown.len() { " Use --prefix to see the rest." } else { "" };
    format!("{rows}\nObjects remaining: {count}.{hint}")
}
