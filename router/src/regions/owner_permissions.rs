//! Stops a replication rule that a client has added, if the access that it relies on has been withdrawn since. Each
//! region applies its own users and policies.
//!
//! As at AWS, the rule itself is the permission to copy, so only an explicit Deny stops it. Nothing here stops a
//! change of tags or a stronger lock, which may be what protects the replica.

use vaultaire_proto::object::{Version, VersionEntry};
use vaultaire_proto::policy::condition_keys::EXISTING_TAG;
use vaultaire_proto::policy::{Principal, Request, account_text};
use vaultaire_proto::row::{Bucket, role};
use vaultaire_proto::{BucketName, ObjectKey, UserId};

use crate::access::Refusal;
use crate::access::account::{self, AccountAction};
use crate::access::facts::{self, Asker};
use crate::access::rules::{self, SignerPolicies};
use crate::auth::Identity;
use crate::call::{Call, Context};
use crate::error::Error;
use crate::local_call::{OF_CLUSTER, bare_call};

const READ_FOR_REPLICATION: &str = "s3:GetObjectVersionForReplication";

/// A Deny of a pattern that also covers this action, such as `s3:Get*`, is meant for the owner's own requests.
const READ_RULES: &str = "s3:GetReplicationConfiguration";

/// A version or delete marker that a rule sends.
#[derive(Clone, Copy, Debug)]
pub struct RuleChange<'a> {
    pub remote: &'a str,
    pub destination: &'a BucketName,
    pub key: &'a ObjectKey,
    pub entry: &'a VersionEntry,
    /// Otherwise the rule is delegated, and only a Deny of its own actions stops it.
    pub acts_as_owner: bool,
}

/// The effect of a change on the destination.
#[derive(Clone, Copy, Debug)]
pub enum Write {
    Object,
    DeleteMarker,
}

impl Write {
    fn client_action(self) -> &'static str {
        match self {
            Self::Object => "s3:PutObject",
            Self::DeleteMarker => "s3:DeleteObject",
        }
    }

    fn rule_action(self) -> &'static str {
        match self {
            Self::Object => "s3:ReplicateObject",
            Self::DeleteMarker => "s3:ReplicateDelete",
        }
    }
}

/// Why the source does not send the change.
pub async fn obstacle(
    ctx: &Context,
    source: &Bucket,
    change: RuleChange<'_>,
) -> Result<Option<String>, Error> {
    let version = match change.entry {
        VersionEntry::Object(version) => Some(version),
        VersionEntry::DeleteMarker(_) => None,
    };
    let write = if version.is_some() { Write::Object } else { Write::DeleteMarker };
    let tags = version.map_or(&[][..], |version| &version.attributes.tags);

    if let Some(version) = version
        && is_denied_by_bucket(ctx, source, change, version).await?
    {
        return Ok(Some(format!(
            "the policy of bucket {} denies {READ_FOR_REPLICATION}",
            source.name
        )));
    }

    let owner = Owner::of(ctx, source, change.key.as_str()).await?;
    if version.is_some() && owner.denies_rule(READ_FOR_REPLICATION, &source.name, tags).await? {
        return Ok(Some(denial(READ_FOR_REPLICATION, &source.name)));
    }
    if owner.denies_rule(write.rule_action(), change.destination, tags).await? {
        return Ok(Some(denial(write.rule_action(), change.destination)));
    }

    // A policy applies to a bucket of the same name as it does to the source, so there is no Deny to bypass.
    if *change.destination == source.name || !change.acts_as_owner {
        return Ok(None);
    }
    if owner.call.identity.is_revoked {
        return Ok(Some(disabled(&source.name)));
    }

    let reads: &[_] =
        if version.is_some() { &["s3:GetObject", "s3:GetObjectVersion"] } else { &[] };
    for action in reads {
        if owner.denies(action, &source.name, None).await?
            || owner.denies(action, &source.name, Some(tags)).await?
                && !owner.denies(action, change.destination, Some(tags)).await?
        {
            return Ok(Some(denial(action, &source.name)));
        }
    }

    let action = write.client_action();
    let is_denied = owner.denies(action, change.destination, None).await?;
    Ok(is_denied.then(|| denial(action, change.destination)))
}

/// Why the destination refuses a change.
pub async fn obstacle_at_destination(
    ctx: &Context,
    bucket: &Bucket,
    key: &ObjectKey,
    (write, tags): (Write, &[(String, String)]),
) -> Result<Option<String>, Error> {
    let owner = Owner::of(ctx, bucket, key.as_str()).await?;
    if owner.call.identity.is_revoked {
        return Ok(Some(disabled(&bucket.name)));
    }

    if owner.denies_rule(write.rule_action(), &bucket.name, tags).await? {
        return Ok(Some(denial(write.rule_action(), &bucket.name)));
    }

    let action = write.client_action();
    Ok(owner.denies(action, &bucket.name, None).await?.then(|| denial(action, &bucket.name)))
}

/// Whether the owner's policies allow all that a new rule can do to this destination.
pub async fn may_write(ctx: &Context, bucket: &Bucket) -> Result<bool, Error> {
    let owner = Owner::of(ctx, bucket, "*").await?;

    for write in [Write::Object, Write::DeleteMarker] {
        if owner.refusal(write.client_action(), &bucket.name, None).await?.is_some() {
            return Ok(false);
        }
    }
    Ok(true)
}

fn denial(action: &str, bucket: &BucketName) -> String {
    format!("a policy of the bucket's owner denies {action} in bucket {bucket}")
}

fn disabled(bucket: &BucketName) -> String {
    format!("the owner of bucket {bucket} is disabled: transfer the buckets in both regions")
}

/// The owner of a bucket, whose policies are asked about one key.
struct Owner<'a> {
    ctx: &'a Context,
    id: UserId,
    call: Call,
    key: &'a str,
}

impl<'a> Owner<'a> {
    async fn of(ctx: &'a Context, bucket: &Bucket, key: &'a str) -> Result<Self, Error> {
        let identity = Identity::of_user(&*ctx.catalog, bucket.owner).await?;
        Ok(Self { ctx, id: bucket.owner, call: bare_call(identity, OF_CLUSTER), key })
    }

    /// Why the owner could not do this with a request. Without `tags`, conditions on tags do not count.
    async fn refusal(
        &self,
        action: &str,
        bucket: &BucketName,
        tags: Option<&[(String, String)]>,
    ) -> Result<Option<Refusal>, Error> {
        let ignored_keys = if tags.is_some() { is_of_request } else { is_of_request_or_tag };
        let call = Call {
            ignored_keys: Some(ignored_keys),
            ..bare_call(self.call.identity.clone(), OF_CLUSTER)
        };

        let resource = format!("arn:aws:s3:::{bucket}/{}", self.key);
        let wanted = self.action(action, &resource, tags.unwrap_or_default());
        account::refusal(self.ctx, &call, wanted).await
    }

    async fn denies(
        &self,
        action: &str,
        bucket: &BucketName,
        tags: Option<&[(String, String)]>,
    ) -> Result<bool, Error> {
        Ok(matches!(self.refusal(action, bucket, tags).await?, Some(Refusal::Denied { .. })))
    }

    /// For an action that only a rule performs.
    async fn denies_rule(
        &self,
        action: &str,
        bucket: &BucketName,
        tags: &[(String, String)],
    ) -> Result<bool, Error> {
        if !self.call.identity.has_rules() {
            return Ok(false);
        }

        let resource = format!("arn:aws:s3:::{bucket}/{}", self.key);
        let is_denied = |signer: &SignerPolicies, request: &Request<'_>| {
            signer
                .all()
                .any(|policy| policy.deferring(is_of_request).denies_by_name(request, READ_RULES))
        };
        account::evaluate(self.ctx, &self.call, self.action(action, &resource, tags), is_denied)
            .await
    }

    fn action<'ask>(
        &self,
        action: &'ask str,
        resource: &'ask str,
        tags: &'ask [(String, String)],
    ) -> AccountAction<'ask> {
        AccountAction { owner: Some(self.id), tags, ..AccountAction::new(action, resource) }
    }
}

/// The rule acts as the role with the name of its remote, over TLS and without an address. A Deny of `s3:*` is
/// meant for clients, and has never stopped a rule.
async fn is_denied_by_bucket(
    ctx: &Context,
    source: &Bucket,
    change: RuleChange<'_>,
    version: &Version,
) -> Result<bool, Error> {
    let rules = rules::of(ctx, source).await?;
    let Some(policy) = &rules.policy else { return Ok(false) };

    let call = bare_call(Identity::default(), OF_CLUSTER);
    let asker = Asker { principal: None, owner: Some(source.owner) };
    let mut facts = facts::of(ctx, &call, asker, policy.keys());
    facts::add_existing_tags(&mut facts, &version.attributes.tags);

    let arn = facts::user_arn(&format!("{}{}", role::USER_PREFIX, change.remote));
    for (key, value) in [
        ("aws:principalarn", arn),
        ("aws:principaltype", "AssumedRole".to_owned()),
        ("aws:principalaccount", account_text(source.owner.0)),
    ] {
        facts.insert(key.to_owned(), vec![value]);
    }

    // No user has this ID, and a role of that name is another principal.
    let principal = Principal::User { id: u64::MAX, name: "" };
    let resource = format!("arn:aws:s3:::{}/{}", source.name, change.key);
    let request =
        Request { principal, action: READ_FOR_REPLICATION, resource: &resource, facts: &facts };

    Ok(policy.denies_by_name(&request, "s3:*"))
}

fn is_of_request_or_tag(key: &str) -> bool {
    is_of_request(key) || key.starts_with(EXISTING_TAG)
}

fn is_of_request(key: &str) -> bool {
    key.starts_with("s3:") && key != "s3:resourceaccount" && !key.starts_with(EXISTING_TAG)
        || is_of_connection(key)
}

pub fn is_of_connection(key: &str) -> bool {
    ["aws:sourceip", "aws:referer", "aws:useragent"].contains(&key)
}
