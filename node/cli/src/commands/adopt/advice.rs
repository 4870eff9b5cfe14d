//! The advice that `vaultaire adopt` prints about access control, in the cluster and at the source bucket.

use serde_json::json;
use vaultaire_runtime::admin::Adoption;
use vaultaire_storage::provider::Provider;

use crate::output::adoption::Line;
use crate::output::bare;

const WRITES: [&str; 9] = [
    "s3:PutObject",
    "s3:DeleteObject",
    "s3:DeleteObjectVersion",
    "s3:PutObjectTagging",
    "s3:PutObjectVersionTagging",
    "s3:DeleteObjectTagging",
    "s3:DeleteObjectVersionTagging",
    "s3:PutObjectRetention",
    "s3:PutObjectLegalHold",
];

/// How an application can keep its key. It needs its own user: as the bucket's owner, a read-only key could delete.
pub fn for_applications(adoption: &Adoption) -> Vec<Line> {
    let name = bare(&adoption.name);
    let policy = json!({
        "Version": "2012-10-17",
        "Statement": [{
            "Effect": "Allow",
            "Action": ["s3:GetObject", "s3:ListBucket"],
            "Resource": [format!("arn:aws:s3:::{name}"), format!("arn:aws:s3:::{name}/*")],
        }],
    });

    let text = "point an application at this cluster with AWS_ENDPOINT_URL_S3. To keep its \
                credentials, give it a user of its own, with the permissions that it had:";
    vec![
        ("next", text.to_owned()),
        (
            "",
            "vaultaire access-key create --name APP --access-key KEY --secret-key-file FILE"
                .to_owned(),
        ),
        ("", "vaultaire user policy APP --file policy.json".to_owned()),
        ("", format!("policy.json for a reader: {policy}")),
    ]
}

/// What to do when a migration begins.
pub fn for_migration(adoption: &Adoption) -> Vec<Line> {
    let clients = "all clients, including readers, must now use the cluster";
    let events = "the source no longer sends notifications for new objects; configure them in this \
                  cluster after the cutover. It would report moved objects as deleted, so deletions \
                  there wait while the cluster can see a rule for that";
    let backups = "only the cluster's metadata locates moved objects. Without a [backup] section, \
                   use --keep-originals until you have taken a backup after the moves";

    let mut lines = vec![("clients", clients.to_owned())];
    lines.extend(against_writers(adoption));
    lines.push(("events", events.to_owned()));
    lines.push(("backups", backups.to_owned()));
    lines
}

/// Advice on blocking direct writes to the source bucket. MinIO rejects the policy condition that AWS needs, and at
/// SeaweedFS it can lock the cluster out too.
fn against_writers(adoption: &Adoption) -> Vec<Line> {
    let is_at = |provider: Provider| {
        adoption.store.as_ref().is_some_and(|store| store.provider == provider.to_string())
    };
    let source_bucket = &adoption.source_bucket;
    let mut statement = json!({ "Effect": "Deny", "Action": WRITES, "Resource": format!("arn:aws:s3:::{source_bucket}/*") });

    if is_at(Provider::Amazon) {
        statement["Principal"] = json!("*");
        statement["Condition"] =
            json!({ "ArnNotEquals": { "aws:PrincipalArn": "ARN_OF_THE_CLUSTERS_USER_OR_ROLE" } });
        let text = "to block others, add this statement to the source bucket's policy:";
        return vec![("writers", text.to_owned()), ("", statement.to_string())];
    }

    if is_at(Provider::Minio) {
        let policy = json!({ "Version": "2012-10-17", "Statement": [statement] });
        let text = "to block others, save this as deny.json, and attach it to each MinIO user except \
                    the cluster's. It cannot restrict the root user:";
        return vec![
            ("writers", text.to_owned()),
            ("", policy.to_string()),
            ("", format!("mc admin policy create ALIAS deny-{source_bucket} deny.json")),
            ("", format!("mc admin policy attach ALIAS deny-{source_bucket} --user USER")),
        ];
    }

    let text = "at the source, revoke the permission to write, delete, tag and lock in this bucket \
                from every key except the cluster's";
    vec![("writers", text.to_owned())]
}
