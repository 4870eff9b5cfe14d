//! A client's rule into a bucket of another name copies objects with the rights of the bucket's owner. Each
//! change is checked like the request that would make it at the destination.

use http::{HeaderMap, HeaderValue};
use vaultaire_proto::object::guards::Encryption;
use vaultaire_proto::object::{Version, VersionEntry};
use vaultaire_proto::row::Bucket;
use vaultaire_proto::row::tombstone::Removal;
use vaultaire_proto::{BucketName, ObjectKey};

use crate::access::account::{self, AccountAction};
use crate::access::rules::{self, SignerPolicies};
use crate::access::{self, Refusal, Wanted};
use crate::auth::Identity;
use crate::call::{Call, Context};
use crate::error::Error;
use crate::local::{OF_CLUSTER, bare_call};
use crate::{attributes, encryption, object_lock};

/// [`Wanted`] takes a list.
type Action = &'static [&'static str; 1];

const READ: Action = &["s3:GetObject"];
const READ_VERSION: Action = &["s3:GetObjectVersion"];
const READ_FOR_REPLICATION: Action = &["s3:GetObjectVersionForReplication"];
const READ_TAGS: Action = &["s3:GetObjectTagging"];
const WRITE: Action = &["s3:PutObject"];
const TAG: Action = &["s3:PutObjectTagging"];
const TAG_VERSION: Action = &["s3:PutObjectVersionTagging"];
const UNTAG: Action = &["s3:DeleteObjectTagging"];
const UNTAG_VERSION: Action = &["s3:DeleteObjectVersionTagging"];
const RETAIN: Action = &["s3:PutObjectRetention"];
const BYPASS: Action = &["s3:BypassGovernanceRetention"];
const HOLD: Action = &["s3:PutObjectLegalHold"];
const DELETE: Action = &["s3:DeleteObject"];
const DELETE_VERSION: Action = &["s3:DeleteObjectVersion"];
const REPLICATE: Action = &["s3:ReplicateObject"];
const REPLICATE_TAGS: Action = &["s3:ReplicateTags"];
const REPLICATE_DELETE: Action = &["s3:ReplicateDelete"];

/// One change that a rule sends.
#[derive(Clone, Copy, Debug)]
pub struct RuleChange<'a> {
    pub destination: &'a BucketName,
    pub key: &'a ObjectKey,
    /// None: a delete marker is removed.
    pub entry: Option<&'a VersionEntry>,
    pub removal: Option<Removal>,
    pub storage_class: &'a str,
    /// The named key that encrypts the replica.
    pub key_id: Option<&'a str>,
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
    let version = match change.entry {
        Some(VersionEntry::Object(version)) => Some(version),
        Some(VersionEntry::DeleteMarker(_)) | None => None,
    };

    let call = Call { ignores_source_ip: true, ..bare_call(identity, OF_CLUSTER) };
    let mut check = Check { ctx, source, change, version, call };
    let in_source = |action: Action| Some(format!("{} in bucket {}", action[0], source.name));

    if check.is_replication_denied().await? {
        return Ok(in_source(READ_FOR_REPLICATION));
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

    for action in version.map(reads_of).unwrap_or_default() {
        if check.refusal_in_source(action).await?.is_some() {
            return Ok(in_source(action));
        }
    }

    let lacking = check.lacking_at_destination().await?;
    Ok(lacking.map(|action| format!("{} in bucket {}", action[0], change.destination)))
}

impl Check<'_> {
    /// Only by a Deny that is about replication, since others have never applied to a copy of the same bucket.
    async fn is_replication_denied(&self) -> Result<bool, Error> {
        let rules = rules::of(self.ctx, self.source).await?;
        let signer = SignerPolicies::of(self.ctx, &self.call.identity).await?;

        let mut policies = rules.policy.iter().chain(signer.all());
        let is_named = policies
            .any(|policy| policy.denies_apart_from(READ_FOR_REPLICATION[0], READ_VERSION[0]));
        if !is_named || self.version.is_none() {
            return Ok(false);
        }
        Ok(is_denial(self.refusal_in_source(READ_FOR_REPLICATION).await?))
    }

    async fn lacking_at_destination(&mut self) -> Result<Option<Action>, Error> {
        if let Some(version) = self.version {
            self.call.headers = headers_of(version, self.change);
        }

        for action in self.version.map_or(vec![DELETE], writes_of) {
            if self.refusal_at_destination(action).await?.is_some() {
                return Ok(Some(action));
            }
        }
        for action in replication_actions_of(self.version) {
            if is_denial(self.refusal_at_destination(action).await?) {
                return Ok(Some(action));
            }
        }

        // A change does not say which of these has caused it. The owner has used none that the source refuses.
        for action in possible_causes(self.version, self.change.removal) {
            let may_have_used = self.refusal_in_source(action).await?.is_none();
            if may_have_used && self.may_be_refused_at_destination(action).await? {
                return Ok(Some(action));
            }
        }
        Ok(None)
    }

    /// The tags that the replica has there are not known here.
    async fn may_be_refused_at_destination(&self, action: Action) -> Result<bool, Error> {
        let signer = SignerPolicies::of(self.ctx, &self.call.identity).await?;
        let depends_on_tags = signer.all().any(|policy| policy.depends_on_tags(action[0]));

        Ok(depends_on_tags && self.version.is_some_and(has_changed_tags)
            || self.refusal_at_destination(action).await?.is_some())
    }

    async fn refusal_in_source(&self, action: Action) -> Result<Option<Refusal>, Error> {
        let wanted = Wanted::of(&self.call).with(action, self.change.key).on_version(self.version);

        access::refusal(self.ctx, self.source, wanted).await
    }

    /// Sites share their policies, so the owner's bucket of that name here stands for the destination.
    async fn refusal_at_destination(&self, action: Action) -> Result<Option<Refusal>, Error> {
        let RuleChange { destination, key, .. } = self.change;
        let local = access::read(self.ctx, destination).await?;

        match local.filter(|bucket| Some(bucket.owner) == self.call.identity.user) {
            Some(bucket) => {
                access::refusal(self.ctx, &bucket, Wanted::of(&self.call).with(action, key)).await
            }
            None => {
                let resource = format!("arn:aws:s3:::{destination}/{key}");
                account::refusal(self.ctx, &self.call, AccountAction::new(action[0], &resource))
                    .await
            }
        }
    }
}

fn is_denial(refusal: Option<Refusal>) -> bool {
    matches!(refusal, Some(Refusal::Denied { .. }))
}

/// The headers of the PutObject that would write the replica.
fn headers_of(version: &Version, change: RuleChange<'_>) -> HeaderMap {
    let guards = &version.attributes.guards;
    let mut headers = HeaderMap::new();
    encryption::describe(&mut headers, &HeaderMap::new(), guards.encryption.as_ref());
    object_lock::describe(&mut headers, guards);

    let pairs = version.attributes.tags.iter().map(|(name, value)| {
        format!("{}={}", attributes::url_encode(name), attributes::url_encode(value))
    });
    let tagging = Vec::from_iter(pairs).join("&");
    let is_of_customer = matches!(guards.encryption, Some(Encryption::Customer(_)));

    let texts = [
        ("x-amz-tagging", tagging.as_str()),
        ("x-amz-storage-class", change.storage_class),
        (
            "x-amz-server-side-encryption-customer-algorithm",
            if is_of_customer { "AES256" } else { "" },
        ),
        (encryption::KMS_KEY, change.key_id.unwrap_or_default()),
    ];
    for (name, text) in texts.into_iter().filter(|(_, text)| !text.is_empty()) {
        if let Ok(value) = HeaderValue::try_from(text) {
            headers.insert(name, value);
        }
    }
    headers
}

/// A rule sends current and noncurrent versions alike.
fn reads_of(version: &Version) -> Vec<Action> {
    let mut needed = vec![READ, READ_VERSION];
    needed.extend((!version.attributes.tags.is_empty()).then_some(READ_TAGS));
    needed
}

fn writes_of(version: &Version) -> Vec<Action> {
    let history = version.lock_history();
    let guards = &version.attributes.guards;

    let mut needed = vec![WRITE];
    needed.extend((!version.attributes.tags.is_empty()).then_some(TAG));
    needed.extend(
        (guards.retention.is_some() || history.retention_changed.is_some()).then_some(RETAIN),
    );
    needed.extend((guards.legal_hold || history.hold_changed.is_some()).then_some(HOLD));
    needed
}

/// The actions that AWS checks for the rule's role. They need no Allow here.
fn replication_actions_of(version: Option<&Version>) -> Vec<Action> {
    match version {
        Some(version) if version.attributes.tags.is_empty() => vec![REPLICATE],
        Some(_) => vec![REPLICATE, REPLICATE_TAGS],
        None => vec![REPLICATE_DELETE],
    }
}

fn possible_causes(version: Option<&Version>, removal: Option<Removal>) -> Vec<Action> {
    let mut causes =
        Vec::from_iter((removal == Some(Removal::Undeleted)).then_some(DELETE_VERSION));
    let Some(version) = version else { return causes };

    if has_changed_tags(version) {
        causes.extend([TAG, TAG_VERSION]);
    }
    if has_changed_tags(version) && version.attributes.tags.is_empty() {
        causes.extend([UNTAG, UNTAG_VERSION]);
    }
    causes.extend(version.lock_history().retention_changed.is_some().then_some(BYPASS));
    causes
}

fn has_changed_tags(version: &Version) -> bool {
    version.replication.tags_changed.is_some()
}
