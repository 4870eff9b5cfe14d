//! Evaluates the policies and ACLs that apply to one request in one bucket.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::FutureExt;
use vaultaire_proto::command::VersionSelector;
use vaultaire_proto::object::Version;
use vaultaire_proto::object::guards::Permission;
use vaultaire_proto::policy::actions::{OPERATE, SHARE};
use vaultaire_proto::policy::condition::{EXISTING_TAG, FUNCTION};
use vaultaire_proto::policy::{self, Decision, Facts, Policy, Request};
use vaultaire_proto::row::Bucket;
use vaultaire_proto::{ObjectKey, VersionId};

use super::facts::{self, Asker};
use super::rules::{self, SignerPolicies};
use super::{Existing, Refusal, Wanted, links};
use crate::access_cache::Rules;
use crate::acl::{self, Needed};
use crate::call::Context;
use crate::error::Error;
use crate::functions::request::FunctionRequest;
use crate::lookup::{self, Manifest};
use crate::operation::Operation;
use crate::principal::Principal;
use crate::{adopted, query};

/// Each prefix that is tried for a listing costs one evaluation of all policies.
const NAMED_PREFIXES_MAX: usize = 100;

const VERSION_ID: &str = "s3:versionid";

/// The rules and facts for one request.
pub(super) struct Evaluation<'a> {
    bucket: &'a Bucket,
    wanted: Wanted<'a>,
    rules: Arc<Rules>,
    signer: SignerPolicies,
    principal: Option<Principal<'a>>,
    facts: Facts,
    acls_count: bool,
    /// The request uses a link that opens only objects with an Allow of `vaultaire:Share`.
    needs_share_allow: bool,
}

/// Which policies allow an action that none denies.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Grants {
    pub by_bucket: bool,
    pub by_user: bool,
}

/// Why the rules refuse what is wanted. None: they allow it.
pub(super) async fn refusal(
    ctx: &Context,
    bucket: &Bucket,
    wanted: Wanted<'_>,
) -> Result<Option<Refusal>, Error> {
    let mut evaluation = Evaluation::new(ctx, bucket, wanted).await?;
    let loaded = evaluation.load_object(ctx).await?;
    let object = match wanted.existing {
        Existing::Version(version) => version,
        Existing::Unread | Existing::OriginTags(_) => loaded.as_ref(),
    };
    Ok(evaluation.decide(object).err())
}

fn is_version_key(key: &str) -> bool {
    key == VERSION_ID
}

/// Policies name a migrated version by its alias, so a request must not evade them with its own id.
async fn name_by_alias(
    ctx: &Context,
    bucket: &Bucket,
    wanted: Wanted<'_>,
    facts: &mut Facts,
) -> Result<(), Error> {
    let id = wanted.version.and_then(|text| VersionId::parse(text).ok());
    let (Some(key), Some(id)) = (wanted.key, id.filter(|id| id.is_imported())) else {
        return Ok(());
    };

    let selector = Some(VersionSelector::Id(id));
    if let Some(entry) = lookup::entry(ctx, bucket.id, key, selector, Manifest::LeaveOut).await? {
        facts.insert(VERSION_ID.to_owned(), vec![entry.shown_id()]);
    }
    Ok(())
}

/// Whether the owner, ACL or tags of the object can change the decision.
pub(super) fn depends_on_object(
    rules: &Rules,
    signer: &SignerPolicies,
    wanted: Wanted<'_>,
    acls_count: bool,
) -> bool {
    let uses_acl = |action: &&str| matches!(acl::needed(action), Some(Needed::OfObject(_)));
    let uses_tags = |action| {
        rules.policy.iter().chain(signer.all()).any(|policy| policy.depends_on_tags(action))
    };
    let of_link = wanted.identity.link.as_ref().map(|_| SHARE);

    acls_count && wanted.actions.iter().any(uses_acl)
        || wanted.with_headers().chain(of_link).any(uses_tags)
}

impl<'a> Evaluation<'a> {
    pub(super) async fn new(
        ctx: &Context,
        bucket: &'a Bucket,
        wanted: Wanted<'a>,
    ) -> Result<Self, Error> {
        let rules = rules::of(ctx, bucket).await?;
        let signer = SignerPolicies::of(ctx, wanted.identity).await?;
        let principal = match wanted.identity.user {
            Some(_) => Some(
                Principal::for_policies(ctx, wanted.identity, &signer, rules.policy.as_ref())
                    .await?,
            ),
            None => None,
        };

        let keys = rules.policy.iter().chain(signer.all()).flat_map(Policy::keys);
        let asker = Asker { principal: principal.as_ref(), owner: Some(bucket.owner) };
        let mut facts = facts::of(ctx, wanted.call, asker, keys);
        facts.extend(wanted.prefix.map(|prefix| ("s3:prefix".to_owned(), vec![prefix.to_owned()])));

        // A batch ignores the header, and enforces the ETag of each entry.
        if wanted.call.operation == Operation::DeleteObjects {
            facts.remove("s3:if-match");
            facts.extend(
                wanted.if_match.map(|etag| ("s3:if-match".to_owned(), vec![etag.to_owned()])),
            );
        }

        if wanted.runs_function {
            let value = FunctionRequest::parse(&wanted.call.query)?.policy_value();
            facts.insert(FUNCTION.to_owned(), vec![value]);
        }

        // DeleteObjects and the source of a copy name their versions outside the query.
        facts.remove(VERSION_ID);
        let asks_for_version =
            rules.policy.iter().chain(signer.all()).flat_map(Policy::keys).any(is_version_key);
        if let Some(version) = wanted.version.filter(|_| asks_for_version) {
            facts.insert(VERSION_ID.to_owned(), vec![version.to_owned()]);
            Box::pin(name_by_alias(ctx, bucket, wanted, &mut facts)).await?;
        }

        let asks_for_groups =
            rules.policy.iter().chain(signer.all()).any(facts::asks_for_owner_groups);
        if asks_for_groups {
            facts::add_owner_groups(ctx, &mut facts, bucket.owner).await?;
        }

        let acls_count = acl::counts(ctx, bucket);
        let is_blocked = rules.public_access.block_policies || rules.public_access.restrict_buckets;
        let needs_share_allow = links::guarded(wanted.identity).is_some_and(|link| {
            (link.needs_allow() || link.is_folder && is_blocked) && link.user != bucket.owner
        }) && !super::allows_on_cluster(ctx, wanted.call, OPERATE).await?;

        Ok(Self { bucket, wanted, rules, signer, principal, facts, acls_count, needs_share_allow })
    }

    /// Adds the object's tags to the facts. Returns the version if it had to be read.
    pub(super) async fn load_object(&mut self, ctx: &Context) -> Result<Option<Version>, Error> {
        let Self { bucket, wanted, .. } = *self;
        let Some(key) = wanted.key else { return Ok(None) };
        if !depends_on_object(&self.rules, &self.signer, wanted, self.acls_count) {
            return Ok(None);
        }

        match wanted.existing {
            Existing::Version(None) => {}
            Existing::Version(Some(version)) => self.add_tags(&version.attributes.tags),
            Existing::OriginTags(tags) => self.add_tags(tags),
            Existing::Unread if bucket.rules.adoption.is_some() => {
                self.add_tags(&adopted::tags(ctx, bucket, key, wanted.version).boxed().await?);
            }
            Existing::Unread => {
                let selector = query::version(wanted.version)?;
                let version = rules::existing(ctx, bucket.id, key, selector).await?;
                return Ok(version.inspect(|version| self.add_tags(&version.attributes.tags)));
            }
        }
        Ok(None)
    }

    fn add_tags(&mut self, tags: &[(String, String)]) {
        for (name, value) in tags {
            let name = format!("{EXISTING_TAG}{}", name.to_ascii_lowercase());
            self.facts.entry(name).or_default().push(value.clone());
        }
    }

    fn decide(&self, object: Option<&Version>) -> Result<(), Refusal> {
        let identity = self.wanted.identity;
        let resource = self.resource(self.wanted.key.map(ObjectKey::as_str));
        if identity.link.as_ref().is_some_and(|link| !links::covers(link, self.bucket, self.wanted))
        {
            return Err(Refusal::NotAllowed);
        }
        // A link to a prefix must not expose an object below it that may not be shared.
        if let Some(link) = links::guarded(identity)
            && self.wanted.key.is_some()
        {
            let grants = self.grants(SHARE, &resource)?;
            let block = self.rules.public_access;
            let needs_bucket_policy =
                link.is_folder && (block.block_policies || block.restrict_buckets);
            let is_allowed = grants.by_bucket || grants.by_user && !needs_bucket_policy;
            if self.needs_share_allow && !is_allowed {
                return Err(Refusal::NotAllowed);
            }
        }

        let by_ownership = identity.user == Some(self.bucket.owner) && !identity.is_restricted();
        let is_blocked = identity.user.is_none() && self.rules.ignores_anonymous;
        for action in self.wanted.with_headers() {
            let grants = self.grants(action, &resource)?;
            let by_policy = grants.by_user || grants.by_bucket && !is_blocked;
            if !by_ownership && !by_policy && !self.acl_allows(action, object) {
                return Err(if is_blocked {
                    Refusal::PublicAccessBlocked
                } else {
                    Refusal::NotAllowed
                });
            }
        }
        Ok(())
    }

    /// The ARN of the bucket, or of a key in it.
    pub(super) fn resource(&self, key: Option<&str>) -> String {
        match key {
            Some(key) => ["arn:aws:s3:::", self.bucket.name.as_str(), "/", key].concat(),
            None => ["arn:aws:s3:::", self.bucket.name.as_str()].concat(),
        }
    }

    pub(super) fn grants(&self, action: &str, resource: &str) -> Result<Grants, Refusal> {
        let principal =
            self.principal.as_ref().map_or(policy::Principal::Anonymous, Principal::in_policies);
        let request = Request { principal, action, resource, facts: &self.facts };
        let rules = &self.bucket.rules;
        if !self.signer.credentials_allow(&request, rules) {
            tracing::info!(action, %resource, "the policy of a key or session does not allow a request");
            return Err(Refusal::BySession);
        }

        let allows = |source: &str, policy: &Policy| match policy.in_bucket(rules).decide(&request)
        {
            Decision::Denied(statement) => {
                tracing::info!(source, statement, action, %resource, "a policy denies a request");
                Err(Refusal::Denied { policy: source.to_owned(), statement: statement.to_owned() })
            }
            Decision::Allowed(_) => Ok(true),
            Decision::Silent => Ok(false),
        };

        let mut grants = Grants::default();
        if let Some(policy) = &self.rules.policy {
            grants.by_bucket = allows("the bucket's policy", policy)?;
        }
        for own in self.signer.of_user.iter() {
            grants.by_user |= allows(&own.source, &own.policy)?;
        }
        Ok(grants)
    }

    fn acl_allows(&self, action: &str, object: Option<&Version>) -> bool {
        let user = self.wanted.identity.user;
        // Whoever writes by an ACL owns the new object, and so chooses its ACL.
        let action = match action {
            "s3:PutObjectAcl" if self.wanted.writes() => "s3:PutObject",
            other => other,
        };
        let ignores_public = self.rules.public_access.ignore_acls;
        let of_bucket = |needed| match &self.rules.acl {
            Some(acl) => acl::allows(acl, user, needed, ignores_public),
            None => user == Some(self.bucket.owner),
        };

        match (acl::needed(action).filter(|_| self.acls_count), object) {
            (None, _) => false,
            (Some(Needed::OfBucket(needed)), _) => of_bucket(needed),
            // Whoever may list the bucket learns that there is no such object.
            (Some(Needed::OfObject(_)), None) => of_bucket(Permission::Read),
            (Some(Needed::OfObject(needed)), Some(object)) => match &object.attributes.guards.acl {
                Some(acl) => acl::allows(acl, user, needed, ignores_public),
                None => user == Some(object.owner),
            },
        }
    }

    pub(super) fn policies(&self) -> impl Iterator<Item = &Policy> {
        self.rules.policy.iter().chain(self.signer.all())
    }

    /// Those of the prefixes named in policies that may be listed as folders.
    pub(super) fn listable_prefixes(mut self) -> Vec<String> {
        let mut named: BTreeSet<String> =
            self.policies().flat_map(|policy| policy.named_prefixes(&self.facts)).collect();
        self.facts.insert("s3:prefix".to_owned(), vec![String::new()]);
        if named.remove("") && self.decide(None).is_ok() {
            return vec![String::new()];
        }

        self.facts.insert("s3:delimiter".to_owned(), vec!["/".to_owned()]);

        let is_listable = |prefix: &String| {
            self.facts.insert("s3:prefix".to_owned(), vec![prefix.clone()]);
            self.decide(None).is_ok()
        };
        named.into_iter().take(NAMED_PREFIXES_MAX).filter(is_listable).collect()
    }
}
