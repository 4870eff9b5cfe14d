//! Stops a client's replication rule where access has been withdrawn since it was added.
//!
//! As at AWS, the rule itself is the permission to copy, so only an explicit Deny stops it. Nothing here stops a
//! change of tags or locks, which may be what protects the replica.

use vaultaire_proto::object::{Version, VersionEntry};
use vaultaire_proto::policy::condition::EXISTING_TAG;
use vaultaire_proto::policy::{Facts, Principal, Request};
use vaultaire_proto::row::{Bucket, role};
use vaultaire_proto::{BucketName, ObjectKey};

use crate::access::account::{self, AccountAction};
use crate::access::{Refusal, facts, rules};
use crate::auth::Identity;
use crate::call::{Call, Context};
use crate::error::Error;
use crate::local::{OF_CLUSTER, bare_call};

const READ_FOR_REPLICATION: &str = "s3:GetObjectVersionForReplication";
const PRINCIPAL_ARN: &str = "aws:principalarn";

/// A version or delete marker that a rule sends.
#[derive(Clone, Copy, Debug)]
pub struct RuleChange<'a> {
    pub remote: &'a str,
    pub destination: &'a BucketName,
    pub key: &'a ObjectKey,
    /// None: a delete marker is removed.
    pub entry: Option<&'a VersionEntry>,
}

/// Why the change is not sent, with the next step.
pub async fn obstacle(
    ctx: &Context,
    source: &Bucket,
    change: RuleChange<'_>,
) -> Result<Option<String>, Error> {
    let version = match change.entry {
        Some(VersionEntry::Object(version)) => Some(version),
        Some(VersionEntry::DeleteMarker(_)) | None => None,
    };

    if let Some(version) = version
        && is_denied_by_bucket(ctx, source, change, version).await?
    {
        return Ok(Some(format!(
            "the policy of bucket {} denies {READ_FOR_REPLICATION}",
            source.name
        )));
    }
    if *change.destination == source.name {
        return Ok(None);
    }

    let identity = Identity::of_user(ctx, source.owner).await?;
    if identity.is_revoked {
        return Ok(Some(format!(
            "the owner of bucket {} is disabled: transfer the buckets in both regions",
            source.name
        )));
    }

    let call = Call { ignored_keys: Some(is_of_request), ..bare_call(identity, OF_CLUSTER) };
    let actions: &[_] = match version {
        Some(_) => &[
            ("s3:GetObject", &source.name),
            ("s3:GetObjectVersion", &source.name),
            ("s3:PutObject", change.destination),
        ],
        None => &[("s3:DeleteObject", change.destination)],
    };

    for (action, bucket) in actions {
        let resource = format!("arn:aws:s3:::{bucket}/{}", change.key);
        let wanted =
            AccountAction { owner: Some(source.owner), ..AccountAction::new(action, &resource) };

        if let Some(Refusal::Denied { .. }) = account::refusal(ctx, &call, wanted).await? {
            return Ok(Some(format!(
                "a policy of the bucket's owner denies {action} in bucket {bucket}"
            )));
        }
    }
    Ok(None)
}

/// The rule acts as the role with the name of its remote. A Deny of `s3:*` is meant for clients, and has never
/// stopped a rule.
async fn is_denied_by_bucket(
    ctx: &Context,
    source: &Bucket,
    change: RuleChange<'_>,
    version: &Version,
) -> Result<bool, Error> {
    let rules = rules::of(ctx, source).await?;
    let Some(policy) = &rules.policy else { return Ok(false) };

    let name = format!("{}{}", role::USER_PREFIX, change.remote);
    let mut facts = Facts::from([(PRINCIPAL_ARN.to_owned(), vec![facts::user_arn(&name)])]);
    for (tag, value) in &version.attributes.tags {
        let key = format!("{EXISTING_TAG}{}", tag.to_ascii_lowercase());
        facts.entry(key).or_default().push(value.clone());
    }

    // No user has this ID, and a role of that name is another principal.
    let principal = Principal::User { id: u64::MAX, name: "" };
    let resource = format!("arn:aws:s3:::{}/{}", source.name, change.key);
    let request =
        Request { principal, action: READ_FOR_REPLICATION, resource: &resource, facts: &facts };

    Ok(policy.denies_by_name(&request, |key| key == PRINCIPAL_ARN || key.starts_with(EXISTING_TAG)))
}

/// Tags replicate, so a Deny of reads by tag protects the replica too.
fn is_of_request(key: &str) -> bool {
    key.starts_with("s3:") && key != "s3:resourceaccount"
        || ["aws:sourceip", "aws:referer", "aws:useragent"].contains(&key)
}
