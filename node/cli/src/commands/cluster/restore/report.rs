//! Prints the result of `vaultaire cluster restore`, and the operator's next steps.

use serde_json::{Value, json};
use vaultaire_data::recovery::restored::Restored;
use vaultaire_proto::row::AccessKey;

use super::objects::ObjectReport;
use crate::client::reconcile::held_rules_advice;
use crate::output::{bytes, table, time};

pub fn to_json(restored: &Restored, objects: Option<&ObjectReport>) -> Value {
    let backends = restored.backends.iter().map(|backend| {
        json!({
            "backend": backend.name,
            "found": backend.found,
            "missing": backend.missing,
            "unknown": backend.unknown,
            "problem": backend.problem,
        })
    });

    let restricted_keys = restored.restricted_keys.iter().map(|key| {
        json!({
            "access_key": key.access_key,
            "inactive": key.is_inactive,
            "expires_ms": key.limits.expires.map(|expires| expires.0),
            "policy": key.limits.policy,
        })
    });

    json!({
        "node": restored.node.0,
        "generation": restored.generation,
        "taken_at_ms": restored.taken_at.0,
        "changed_at_ms": restored.changed.0,
        "complete_until_ms": restored.replay.complete_until.0,
        "from_log_mirror": restored.replay.from_log_mirror,
        "replayed_entries": restored.replay.entries,
        "accepted": restored.doubts,
        "has_new_keys": restored.has_new_keys,
        "restricted_keys": restricted_keys.collect::<Vec<_>>(),
        "has_lost_site_key": restored.has_lost_site_key,
        "backends": backends.collect::<Vec<_>>(),
        "objects": objects,
    })
}

pub fn to_text(restored: &Restored, objects: Option<&ObjectReport>, start_command: &str) -> String {
    let mut paragraphs = vec![metadata_text(restored)];
    paragraphs.push(objects.map_or_else(|| survey_table(restored), objects_text));

    let steps = next_steps(restored, objects, start_command);
    let steps = (1..).zip(steps).map(|(number, step)| format!("\n  {number}. {step}"));
    paragraphs.push(format!("Next:{}", String::from_iter(steps)));
    paragraphs.join("\n\n")
}

fn metadata_text(restored: &Restored) -> String {
    let node = restored.node;
    let until = time(restored.replay.complete_until.0);
    if restored.replay.from_log_mirror {
        return format!(
            "Restored node {node} to the end of its log mirror, which was last written at {until}. A running \
             node writes the mirror at least every minute. If the node served longer, the mirror's disk had \
             failed first, and later changes are lost: repeat any revocations."
        );
    }

    let newer = restored.replay.newer.map(|newer| {
        format!(
            " The backends have a newer backup, from {}. To use it instead, run this command without a \
             backup file before you start the node.",
            time(newer.0)
        )
    });
    format!(
        "Restored node {node} of the cluster as it was at {until}. Access keys, policies, ACLs, share links, locks, \
         versioning and lifecycle rules are also as of that time, including any that were removed later: review them. \
         Multipart uploads that were completed later are open again: list them with \
         `aws s3api list-multipart-uploads`.{}",
        newer.unwrap_or_default()
    )
}

fn survey_table(restored: &Restored) -> String {
    let rows = restored.backends.iter().map(|backend| {
        let mut cells = vec![backend.name.clone()];
        cells.extend([backend.found, backend.missing, backend.unknown].map(|count| {
            if backend.problem.is_empty() { count.to_string() } else { "?".to_owned() }
        }));
        cells.push(backend.problem.clone());
        cells
    });
    table(&["BACKEND", "FOUND", "MISSING", "UNKNOWN", "PROBLEM"], rows)
}

fn objects_text(objects: &ObjectReport) -> String {
    let counts = [
        (objects.relinked, "moved blob(s) were relinked."),
        (
            objects.salvaged,
            "newer object(s) were salvaged, without their headers and tags. They can include objects that were deleted later.",
        ),
        (objects.missing, "blob copies are missing."),
        (objects.unreadable, "blob copies cannot be read."),
        (
            objects.inconsistent,
            "version(s) lack their master key or have inconsistent metadata; `vaultaire verify` names them.",
        ),
        (objects.unlisted_backends, "backend(s) cannot be reached."),
        (objects.unrecovered, "unknown blob(s) may hold objects that are not salvaged."),
        (objects.open_uploads, "or more open multipart upload(s) may have been completed later."),
    ];
    let mut lines = Vec::from_iter(
        counts
            .iter()
            .filter(|(count, _)| *count > 0)
            .map(|(count, text)| format!("{count} {text}")),
    );
    lines.extend(objects.notes.iter().map(|note| format!("  {note}")));

    if objects.salvaged > 0 {
        lines.push(format!("The first {} salvaged object(s):", objects.salvaged_objects.len()));
        lines
            .extend(objects.salvaged_objects.iter().map(|url| format!("  {}", url.escape_debug())));
    }

    if objects.is_complete() {
        lines.push("The data of every restored object is on its backends.".to_owned());
    }
    lines.join("\n")
}

fn next_steps(
    restored: &Restored,
    objects: Option<&ObjectReport>,
    start_command: &str,
) -> Vec<String> {
    let mut steps = vec![format!("Start the node: {start_command}")];
    let mut add_if = |applies: bool, step: &str| steps.extend(applies.then(|| step.to_owned()));

    add_if(
        restored.has_lost_site_key,
        "This site has lost its keys, and receives no revocations: keep clients away, and use it only to copy the \
         objects that other sites lack. Then run `vaultaire site remove NAME --force` at another site, and join a \
         new, empty cluster. That also brings back the replicated encrypted objects and access keys.",
    );
    add_if(
        !restored.replay.from_log_mirror,
        "Before clients can reach the node, repeat the revocations made after the restored time. Until then, \
         those users can read all objects that they could before, and newer ones.",
    );
    add_if(
        restored.has_new_keys,
        "The former secret is lost, so objects with SSE-S3 or SSE-KMS CANNOT BE READ. Save the new one with \
         `vaultaire backup secret FILE`. Create each access key again with `vaultaire access-key create`, and \
         set the credentials of remotes, webhooks and adopted buckets again.",
    );
    add_if(
        !restored.restricted_keys.is_empty(),
        &format!(
            "These access keys were restricted. Create them only with the same --policy and --valid, and leave \
             out the inactive ones:{}",
            String::from_iter(restored.restricted_keys.iter().map(restrictions))
        ),
    );
    add_if(
        objects.is_none() && restored.backends.iter().any(|one| !one.problem.is_empty()),
        "Objects on the backends with a problem CANNOT BE READ. Attach those backends. For each disk that will \
         not return, run `vaultaire backend remove NAME --lost`.",
    );
    add_if(
        restored.other_nodes > 0,
        "Other nodes must join again, each with a new `data_dir`; their disks keep their data.",
    );

    if let Some(objects) = objects {
        add_if(
            objects.unread_bytes > 0,
            &format!(
                "Missing blobs may be among {} in clouds. `vaultaire cluster reconcile --read-clouds` reads them, \
                 at the provider's price.",
                bytes(objects.unread_bytes)
            ),
        );
        add_if(
            objects.unlisted_backends + objects.unreadable > 0,
            "For each disk in `vaultaire backend list` that will not return, run `vaultaire backend remove NAME \
             --lost`. Then restart the node, so that it uses its empty disks. They must not be on the root file system.",
        );
        add_if(
            objects.not_salvaged + objects.unrecovered > 0,
            "List the remaining objects with `vaultaire cluster salvage s3://BUCKET/ --dry-run`, and salvage them. A bucket that is newer \
             than the backup must first be created by its owner.",
        );
        add_if(
            objects.open_uploads > 0,
            "If a client had completed an open upload, complete it again: `aws s3api list-multipart-uploads` and \
             `list-parts` show its ID and parts.",
        );
    }

    add_if(
        objects.is_none_or(|objects| objects.deletions_paused),
        "Garbage collection is paused until you have reviewed the unknown blobs: vaultaire cluster reconcile",
    );

    let held_rules = objects.and_then(|objects| held_rules_advice(objects.held_buckets));
    add_if(held_rules.is_some(), &held_rules.unwrap_or_default());

    // This comes last, because it lets a load balancer send clients to a restored site.
    add_if(
        restored.has_remotes,
        "Replication to other regions is paused: run `vaultaire replication remote resume NAME` for each. \
         At a third-party S3 service, that makes writes after the restored time noncurrent, so first copy back those that you need.",
    );
    steps
}

fn restrictions(key: &AccessKey) -> String {
    let policy = Vec::from_iter(key.limits.policy.lines().map(str::trim)).join(" ");
    let parts = [
        key.is_inactive.then(|| "inactive".to_owned()),
        key.limits.expires.map(|expires| format!("valid until {}", time(expires.0))),
        (!policy.is_empty()).then(|| format!("policy {policy}")),
    ];
    format!(
        "\n       {}: {}",
        key.access_key,
        Vec::from_iter(parts.into_iter().flatten()).join(", ")
    )
}
