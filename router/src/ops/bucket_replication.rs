//! The replication rules of a bucket: PutBucketReplication, GetBucketReplication and
//! DeleteBucketReplication. The role names a *remote*, another cluster that an operator has registered:
//! `arn:aws:iam::000000000000:role/NAME`. A destination may name another remote, as the region of its ARN.

mod operators;
mod permission;

use std::collections::BTreeSet;

use http::StatusCode;
use s3s::dto;
use s3s::xml::Serializer;
use vaultaire_proto::command::changes::BucketChange;
use vaultaire_proto::row::Versioning;
use vaultaire_proto::row::lifecycle::LifecycleFilter;
use vaultaire_proto::row::replication::{RULE_PREFIX, Replication, ReplicationRule};
use vaultaire_proto::{BucketName, Operation as Command, Rejection};

use crate::access::{self, rules};
use crate::body::xml;
use crate::call::{Call, Context};
use crate::error::Error;
use crate::error::code::Code;
use crate::markup::Markup;
use crate::operation::S3Operation;
use crate::ops::bucket_policy;
use crate::reply::{self, Reply};
use crate::tags::{self, Tagged};
use crate::{encryption, headers, limits};

const ENABLED: &str = "Enabled";
const DISABLED: &str = "Disabled";
const ID_LEN_MAX: usize = 255;

pub async fn handle(ctx: &Context, mut call: Call) -> Result<Reply, Error> {
    let bucket = access::bucket(ctx, &mut call).await?;
    let former = rules::extras(ctx, bucket.id).await?.replication;
    let (new, status) = match call.operation {
        S3Operation::PutBucketReplication => {
            let mut new = read(xml::required(ctx, &mut call).await?)?;
            refuse_reserved_ids(&new.rules, &former.rules)?;
            keep_unchanged(&mut new.rules, &former.rules);
            operators::keep(&mut new, operators::rules(ctx, &former).await?)?;
            check_limits(&new.rules)?;
            let of_owner =
                permission::check(ctx, &call, &bucket, (&former.rules, &mut new.rules)).await?;
            if bucket.versioning != Versioning::Enabled {
                return Err(Rejection::Unversioned.into());
            }
            let regions = ctx.settings.regions.as_ref().ok_or(Rejection::NoSuchRemote)?;
            regions.check_rules(&bucket, &new.rules, &of_owner).await?;
            (new, StatusCode::OK)
        }
        S3Operation::DeleteBucketReplication => {
            let kept = operators::rules(ctx, &former).await?;
            (operators::after_deletion(&bucket, &former, kept)?, StatusCode::NO_CONTENT)
        }
        _ if former.rules.is_empty() => {
            let error = Error::new(Code::ReplicationConfigurationNotFoundError);
            return Err(error.detail("BucketName", bucket.name.as_str()));
        }
        _ => return Ok(reply::raw_xml(shown(&former))),
    };
    // The request that this one repeats may have ended before every shard knew the rules.
    if new != former || !bucket.settled && bucket.rules.has_replication {
        let change =
            Command::ChangeBucket { bucket: bucket.id, change: BucketChange::Replication(new) };
        bucket_policy::set_access(ctx, &call, change).await?;
    }
    Ok(reply::empty(status))
}

/// Clients may send back the rules of site replication, but add none with such an ID.
fn refuse_reserved_ids(new: &[ReplicationRule], former: &[ReplicationRule]) -> Result<(), Error> {
    let is_added = |rule: &ReplicationRule| former.iter().all(|one| one.id != rule.id);
    if new.iter().any(|rule| rule.id.starts_with(RULE_PREFIX) && is_added(rule)) {
        return Err(invalid(format!(
            "Rule IDs that start with {RULE_PREFIX} are reserved; choose another ID."
        )));
    }
    Ok(())
}

/// Clients change one rule by sending all of them back. The others must keep the state that only
/// `vaultaire bucket replicate` sets, and that S3's document cannot express.
fn keep_unchanged(new: &mut [ReplicationRule], former: &[ReplicationRule]) {
    for rule in new {
        let Some(same) = former.iter().find(|one| as_s3_shows(one) == as_s3_shows(rule)) else {
            continue;
        };

        if same.xml.is_empty() {
            rule.clone_from(same);
        } else {
            rule.restores_archives = same.restores_archives;
            rule.is_delegated = same.is_delegated;
        }
    }
}

/// A rule without what differs after GetBucketReplication and PutBucketReplication.
pub fn as_s3_shows(rule: &ReplicationRule) -> ReplicationRule {
    let prefix = rule.filter.prefix.clone().filter(|prefix| !prefix.is_empty());
    let filter = LifecycleFilter { prefix, ..rule.filter.clone() };
    ReplicationRule {
        filter,
        restores_archives: false,
        is_delegated: false,
        xml: String::new(),
        ..rule.clone()
    }
}

/// The role that names a remote.
pub fn role_of(remote: &str) -> String {
    format!("arn:aws:iam::000000000000:role/{remote}")
}

/// The last part of `arn:PARTITION:iam::ACCOUNT:role/PATH/NAME`.
pub fn role_name(role: &str) -> Option<&str> {
    match role.split(':').collect::<Vec<_>>().as_slice() {
        ["arn", _, "iam", _, _, resource] => resource.strip_prefix("role/")?.rsplit('/').next(),
        _ => None,
    }
}

fn invalid(message: impl Into<String>) -> Error {
    Error::with(Code::InvalidArgument, message.into())
}

fn read(asked: dto::ReplicationConfiguration) -> Result<Replication, Error> {
    let dto::ReplicationConfiguration { role, rules } = asked;
    let remote = role_name(&role).ok_or_else(|| {
        let example = role_of("NAME");
        invalid(format!("The role {role:?} names no remote; write {example}, with a name that `vaultaire replication remote list` shows."))
    })?;
    let rules = rules.into_iter().enumerate().map(|(place, rule)| stored(place, rule, remote));
    let rules: Vec<ReplicationRule> = rules.collect::<Result<_, _>>()?;
    if rules.is_empty() {
        return Err(Error::new(Code::MalformedXML));
    }
    check_limits(&rules)?;
    let ids: BTreeSet<&str> = rules.iter().map(|rule| rule.id.as_str()).collect();
    match ids.len() == rules.len() {
        true => Ok(Replication { role, rules }),
        false => Err(invalid("Rule Id must be unique")),
    }
}

fn check_limits(rules: &[ReplicationRule]) -> Result<(), Error> {
    let bytes: usize = rules.iter().map(ReplicationRule::text_bytes).sum();
    if rules.len() > limits::REPLICATION_RULES_MAX || bytes > limits::REPLICATION_BYTES_MAX {
        let (rules, kib) = (limits::REPLICATION_RULES_MAX, limits::REPLICATION_BYTES_MAX / 1024);
        return Err(invalid(format!(
            "A replication configuration has at most {rules} rules and {kib} KiB."
        )));
    }
    Ok(())
}

fn stored(
    place: usize,
    mut rule: dto::ReplicationRule,
    remote: &str,
) -> Result<ReplicationRule, Error> {
    // A name that does not change when the same rules are sent again.
    let id =
        rule.id.take().filter(|id| !id.is_empty()).unwrap_or_else(|| format!("rule-{}", place + 1));
    if id.chars().count() > ID_LEN_MAX {
        return Err(invalid(format!("ID length should not exceed allowed limit of {ID_LEN_MAX}")));
    }
    rule.id = Some(id.clone());
    let mut xml = Vec::new();
    Serializer::new(&mut xml).content("Rule", &rule)?;
    let criteria = rule.source_selection_criteria.as_ref();
    let selects_kms = criteria.and_then(|criteria| criteria.sse_kms_encrypted_objects.as_ref());
    let kms_key = rule.destination.encryption_configuration.as_ref();
    let key_id = kms_key.and_then(|kms| kms.replica_kms_key_id.as_deref()).unwrap_or_default();
    match (selects_kms, key_id) {
        (None, "") => {}
        (None, _) => {
            let message =
                "SseKmsEncryptedObjects must be specified if EncryptionConfiguration is present.";
            return Err(Error::with(Code::InvalidRequest, message));
        }
        (Some(kms), "") if is_on(Some(kms.status.as_str()))? => {
            let message =
                "ReplicaKmsKeyID must be specified if SseKmsEncryptedObjects tag is present.";
            return Err(Error::with(Code::InvalidRequest, message));
        }
        (Some(_), _) => {}
    }
    let skips_kms = match selects_kms {
        Some(kms) => !is_on(Some(kms.status.as_str()))?,
        None => false,
    };
    let filter = filter(&rule)?;
    let markers =
        rule.delete_marker_replication.as_ref().and_then(|markers| markers.status.as_ref());
    // Rules of the first form, without a filter, always send delete markers.
    let sends_markers =
        is_on(markers.map(|status| status.as_str()))? || markers.is_none() && filter.is_bare;
    if sends_markers && !filter.tags.is_empty() {
        let message = "Delete marker replication is not supported if any Tag filter is specified.";
        return Err(Error::with(Code::InvalidRequest, message));
    }
    let (remote, destination) = destination(&rule.destination.bucket, remote)?;
    let class = rule.destination.storage_class.as_ref().map(|class| class.as_str());
    let changes = criteria.and_then(|criteria| criteria.replica_modifications.as_ref());
    Ok(ReplicationRule {
        id,
        is_enabled: is_on(Some(rule.status.as_str()))?,
        priority: u32::try_from(rule.priority.unwrap_or(0))
            .map_err(|_| invalid("Priority must not be negative."))?,
        filter,
        remote: remote.to_owned(),
        destination,
        storage_class: class
            .filter(|class| *class != headers::STANDARD)
            .unwrap_or_default()
            .to_owned(),
        sends_markers,
        sends_existing: is_on(
            rule.existing_object_replication.as_ref().map(|existing| existing.status.as_str()),
        )?,
        restores_archives: false,
        sends_replica_changes: is_on(changes.map(|changes| changes.status.as_str()))?,
        xml: String::from_utf8_lossy(&xml).replace('\r', "&#13;"),
        key_id: encryption::key_id(key_id.as_bytes())?.to_owned(),
        skips_kms,
        is_delegated: false,
    })
}

fn is_on(status: Option<&str>) -> Result<bool, Error> {
    match status {
        Some(ENABLED) => Ok(true),
        Some(DISABLED) | None => Ok(false),
        Some(_) => Err(Error::with(Code::MalformedXML, "Status must be Enabled or Disabled.")),
    }
}

fn filter(rule: &dto::ReplicationRule) -> Result<LifecycleFilter, Error> {
    let Some(dto::ReplicationRuleFilter { and, prefix, tag }) = rule.filter.clone() else {
        return Ok(LifecycleFilter {
            prefix: rule.prefix.clone(),
            is_bare: true,
            ..LifecycleFilter::default()
        });
    };
    let (prefix, tags) = match (and, prefix, tag, &rule.prefix) {
        (Some(and), None, None, None) => (and.prefix, and.tags.unwrap_or_default()),
        (None, prefix, None, None) => (prefix, Vec::new()),
        (None, None, Some(tag), None) => (None, vec![tag]),
        _ => {
            return Err(Error::with(
                Code::MalformedXML,
                "A rule has one of Prefix, Tag and And, within its Filter.",
            ));
        }
    };
    Ok(LifecycleFilter {
        prefix,
        tags: tags::of_xml(tags, Tagged::Object)?,
        ..LifecycleFilter::default()
    })
}

/// The remote and the bucket in `arn:PARTITION:s3:REMOTE::BUCKET`.
fn destination<'a>(arn: &'a str, of_role: &'a str) -> Result<(&'a str, BucketName), Error> {
    let named = match *arn.split(':').collect::<Vec<_>>() {
        ["arn", _, "s3", "", _, bucket] => {
            BucketName::parse(bucket).ok().map(|name| (of_role, name))
        }
        ["arn", _, "s3", remote, _, bucket] => {
            BucketName::parse(bucket).ok().map(|name| (remote, name))
        }
        _ => None,
    };
    named.ok_or_else(|| invalid(format!("Invalid bucket ARN {arn:?}; write arn:aws:s3:::BUCKET.")))
}

fn shown(replication: &Replication) -> String {
    let mut xml = Markup::new();
    xml.open_root("ReplicationConfiguration").element("Role", &replication.role);
    for rule in &replication.rules {
        match rule.xml.as_str() {
            "" => show_rule(&mut xml, rule, role_name(&replication.role)),
            put => xml.verbatim(put),
        }
    }
    xml.close("ReplicationConfiguration");
    xml.finish()
}

/// Writes the XML of a rule that an operator's command has created.
fn show_rule(xml: &mut Markup, rule: &ReplicationRule, of_role: Option<&str>) {
    let status = |is_on| if is_on { ENABLED } else { DISABLED };
    let switch = |xml: &mut Markup, name, is_on| {
        xml.open(name).element("Status", status(is_on)).close(name);
    };
    xml.open("Rule").element("ID", &rule.id).element("Priority", &rule.priority.to_string());
    xml.open("Filter")
        .element("Prefix", rule.filter.prefix.as_deref().unwrap_or_default())
        .close("Filter");
    xml.element("Status", status(rule.is_enabled)).open("SourceSelectionCriteria");
    switch(xml, "ReplicaModifications", rule.sends_replica_changes);
    xml.close("SourceSelectionCriteria");
    switch(xml, "ExistingObjectReplication", rule.sends_existing);
    switch(xml, "DeleteMarkerReplication", rule.sends_markers);
    let region = if of_role == Some(&rule.remote) { "" } else { &rule.remote };
    xml.open("Destination")
        .element("Bucket", &format!("arn:aws:s3:{region}::{}", rule.destination));
    if !rule.storage_class.is_empty() {
        xml.element("StorageClass", &rule.storage_class);
    }
    xml.close("Destination").close("Rule");
}
