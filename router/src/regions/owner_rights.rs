//! Stops a client's replication rule where access has been withdrawn since it was added.
//!
//! As at AWS, the rule itself is the permission to copy, so conditions on requests do not apply to it. Nothing
//! here stops a change of tags or locks, which may be what protects the replica.

use vaultaire_proto::object::{Version, VersionEntry};
use vaultaire_proto::policy::condition::EXISTING_TAG;
use vaultaire_proto::row::Bucket;
use vaultaire_proto::{BucketName, ObjectKey};

use crate::access::account::{self, AccountAction};
use crate::access::rules::{self, SignerPolicies};
use crate::access::{self, Refusal, Wanted};
use crate::auth::Identity;
use crate::call::{Call, Context};
use crate::error::Error;
use crate::local::{OF_CLUSTER, bare_call};

/// [`Wanted`] takes a list.
type Action = &'static [&'static str; 1];

const READ: Action = &["s3:GetObject"];
const READ_VERSION: Action = &["s3:GetObjectVersion"];
const READ_FOR_REPLICATION: Action = &["s3:GetObjectVersionForReplication"];
const WRITE: Action = &["s3:PutObject"];
const DELETE: Action = &["s3:DeleteObject"];
const REPLICATE: Action = &["s3:ReplicateObject"];
const REPLICATE_DELETE: Action = &["s3:ReplicateDelete"];

/// A version or delete marker that a rule sends.
#[derive(Clone, Copy, Debug)]
pub struct RuleChange<'a> {
    pub destination: &'a BucketName,
    pub key: &'a ObjectKey,
    /// None: a delete marker is removed.
    pub entry: Option<&'a VersionEntry>,
}

struct Check<'a> {
    ctx: &'a Context,
    source: &'a Bucket,
    change: RuleChange<'a>,
    version: Option<&'a Version>,
    call: Call,
}

/// The first permission that the owner lacks.
pub async fn missing(
    ctx: &Context,
    source: &Bucket,
    change: RuleChange<'_>,
) -> Result<Option<String>, Error> {
    let identity = Identity::of_user(ctx, source.owner).await?;
    let call = Call { ignored_keys: Some(is_of_request), ..bare_call(identity, OF_CLUSTER) };
    let version = match change.entry {
        Some(VersionEntry::Object(version)) => Some(version),
        Some(VersionEntry::DeleteMarker(_)) | None => None,
    };
    let mut check = Check { ctx, source, change, version, call };

    if let Some(denied) = check.denied_replication().await? {
        return Ok(Some(denied));
    }
    if *change.destination == source.name {
        return Ok(None);
    }
    if check.call.identity.is_revoked {
        return Ok(Some("an enabled user".to_owned()));
    }

    // Such an owner could lift every denial in both bucket policies.
    if !check.call.identity.is_restricted() {
        return Ok(None);
    }

    // Tags replicate, so a Deny of reads by tag protects the replica too.
    check.call.ignored_keys = Some(|key| is_of_request(key) || key.starts_with(EXISTING_TAG));
    check.withdrawn_access().await
}

impl Check<'_> {
    /// Only by a Deny that is about replication, since one of `s3:*` is meant for clients.
    async fn denied_replication(&self) -> Result<Option<String>, Error> {
        let rules = rules::of(self.ctx, self.source).await?;
        let signer = SignerPolicies::of(self.ctx, &self.call.identity).await?;
        let is_named = |action: Action, ordinary: Action| {
            let mut policies = rules.policy.iter().chain(signer.all());
            policies.any(|policy| policy.denies_apart_from(action[0], ordinary[0]))
        };

        if self.version.is_some()
            && is_named(READ_FOR_REPLICATION, READ_VERSION)
            && is_denial(self.refusal_in_source(READ_FOR_REPLICATION).await?)
        {
            return Ok(Some(describe(READ_FOR_REPLICATION, &self.source.name)));
        }

        let (action, ordinary) =
            if self.version.is_some() { (REPLICATE, WRITE) } else { (REPLICATE_DELETE, DELETE) };
        let is_denied =
            is_named(action, ordinary) && is_denial(self.refusal_at_destination(action).await?);
        Ok(is_denied.then(|| describe(action, self.change.destination)))
    }

    async fn withdrawn_access(&self) -> Result<Option<String>, Error> {
        let reads: &[Action] = if self.version.is_some() { &[READ, READ_VERSION] } else { &[] };
        for action in reads {
            if self.refusal_in_source(action).await?.is_some() {
                return Ok(Some(describe(action, &self.source.name)));
            }
        }

        let action = if self.version.is_some() { WRITE } else { DELETE };
        let refusal = self.refusal_at_destination(action).await?;
        Ok(refusal.map(|_| describe(action, self.change.destination)))
    }

    async fn refusal_in_source(&self, action: Action) -> Result<Option<Refusal>, Error> {
        let wanted = Wanted::of(&self.call).with(action, self.change.key).on_version(self.version);

        access::refusal(self.ctx, self.source, wanted).await
    }

    /// By the owner's own policies. The other region applies the policy of its bucket.
    async fn refusal_at_destination(&self, action: Action) -> Result<Option<Refusal>, Error> {
        let resource = format!("arn:aws:s3:::{}/{}", self.change.destination, self.change.key);
        let wanted = AccountAction {
            owner: Some(self.source.owner),
            ..AccountAction::new(action[0], &resource)
        };

        account::refusal(self.ctx, &self.call, wanted).await
    }
}

fn is_of_request(key: &str) -> bool {
    let is_of_resource = key == "s3:resourceaccount" || key.starts_with(EXISTING_TAG);

    key.starts_with("s3:") && !is_of_resource
        || ["aws:sourceip", "aws:referer", "aws:useragent"].contains(&key)
}

fn is_denial(refusal: Option<Refusal>) -> bool {
    matches!(refusal, Some(Refusal::Denied { .. }))
}

fn describe(action: Action, bucket: &BucketName) -> String {
    format!("{} in bucket {bucket}", action[0])
}
