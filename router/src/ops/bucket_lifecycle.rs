//! The lifecycle rules of a bucket: PutBucketLifecycleConfiguration, GetBucketLifecycleConfiguration
//! and DeleteBucketLifecycle. A worker carries them out.

use http::StatusCode;
use s3s::dto;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::changes::BucketChange;
use vaultaire_proto::row::Bucket;
use vaultaire_proto::row::lifecycle::{
    LifecycleFilter, LifecycleRule, LifecycleState, LifecycleTransition,
};
use vaultaire_proto::{Consistency, Operation as Command, TimeMs};

use crate::access::{self, rules};
use crate::body::xml;
use crate::call::{Call, Context};
use crate::error::Error;
use crate::error::code::Code;
use crate::operation::S3Operation;
use crate::ops::bucket_policy;
use crate::reply::{self, Reply};
use crate::tags::{self, Tagged};
use crate::{http_date, limits};

/// The header that says whether small objects transition. Terraform waits until it reads back what it sent.
const SMALLEST_TRANSITION: &str = "x-amz-transition-default-minimum-object-size";
const NO_SMALL_ONES: &str = "all_storage_classes_128K";
const SMALL_ONES_TO_ARCHIVES: &str = "varies_by_storage_class";

const DAY_MS: u64 = 24 * 60 * 60 * 1000;

pub async fn handle(ctx: &Context, mut call: Call) -> Result<Reply, Error> {
    let bucket = access::bucket(ctx, &mut call).await?;
    let is_absent = bucket.rules.lifecycle == LifecycleState::Absent;
    let (lifecycle, mut answer) = match call.operation {
        S3Operation::GetBucketLifecycleConfiguration => {
            let lifecycle = rules::extras(ctx, bucket.id).await?.lifecycle;
            if lifecycle.is_empty() {
                let error = Error::new(Code::NoSuchLifecycleConfiguration);
                return Err(error.detail("BucketName", bucket.name.as_str()));
            }
            let rules = lifecycle.iter().cloned().map(shown).collect();
            let mut answer = reply::xml(&dto::GetBucketLifecycleConfigurationOutput {
                rules: Some(rules),
                transition_default_minimum_object_size: None,
            })?;
            describe_smallest(&mut answer, &lifecycle);
            return Ok(answer);
        }
        S3Operation::PutBucketLifecycleConfiguration => {
            let asked: dto::BucketLifecycleConfiguration = xml::required(ctx, &mut call).await?;
            let (mut lifecycle, archives_small) = (read(asked)?, archives_small(&call)?);
            lifecycle.iter_mut().for_each(|rule| rule.archives_small = archives_small);
            check_transitions(ctx, &bucket, &lifecycle).await?;
            (lifecycle, reply::empty(StatusCode::OK))
        }
        // `ops.rs` sends no other operation but the deletion here.
        _ if bucket_policy::is_redundant(&bucket, is_absent) => {
            return Ok(reply::empty(StatusCode::NO_CONTENT));
        }
        _ => (Vec::new(), reply::empty(StatusCode::NO_CONTENT)),
    };
    if call.operation == S3Operation::PutBucketLifecycleConfiguration {
        describe_smallest(&mut answer, &lifecycle);
    }
    let change = BucketChange::to_lifecycle(lifecycle);
    let set = Command::ChangeBucket { bucket: bucket.id, change };
    // Once every shard knows the change, nothing expires by the former rules.
    bucket_policy::set_access(ctx, &call, set).await?;
    Ok(answer)
}

/// Parses rules for a preview of their effect.
pub fn parse(text: &str) -> Result<Vec<LifecycleRule>, Error> {
    read(xml::parse(text.as_bytes())?)
}

/// Reads the rules of a bucket that is imported. MinIO allows a rule without a filter, for all objects, and omits the
/// days of a transition if they are 0.
pub fn parse_imported(text: &str) -> Result<Vec<LifecycleRule>, Error> {
    let mut asked: dto::BucketLifecycleConfiguration = xml::parse(text.as_bytes())?;
    for rule in asked.rules.iter_mut().filter(|rule| rule.filter.is_none()) {
        rule.prefix.get_or_insert_default();
    }

    for rule in &mut asked.rules {
        for transition in rule.transitions.iter_mut().flatten().filter(|one| one.date.is_none()) {
            transition.days.get_or_insert(0);
        }
        for transition in rule.noncurrent_version_transitions.iter_mut().flatten() {
            transition.noncurrent_days.get_or_insert(0);
        }
    }
    read(asked)
}

fn archives_small(call: &Call) -> Result<bool, Error> {
    match call.header(SMALLEST_TRANSITION) {
        None | Some(NO_SMALL_ONES) => Ok(false),
        Some(SMALL_ONES_TO_ARCHIVES) => Ok(true),
        Some(_) => Err(Error::with(
            Code::InvalidRequest,
            format!("{SMALLEST_TRANSITION} must be {NO_SMALL_ONES} or {SMALL_ONES_TO_ARCHIVES}"),
        )),
    }
}

fn describe_smallest(answer: &mut Reply, rules: &[LifecycleRule]) {
    let archives_small = rules.iter().any(|rule| rule.archives_small);
    let value = if archives_small { SMALL_ONES_TO_ARCHIVES } else { NO_SMALL_ONES };
    reply::set_header(answer, SMALLEST_TRANSITION, value);
}

/// Refuses transitions to tiers that do not exist, and in a bucket with automatic, cost-based tiering: the
/// two would undo each other's moves.
async fn check_transitions(
    ctx: &Context,
    bucket: &Bucket,
    rules: &[LifecycleRule],
) -> Result<(), Error> {
    let classes: Vec<&str> = rules
        .iter()
        .flat_map(LifecycleRule::all_transitions)
        .map(|transition| transition.storage_class.as_str())
        .collect();
    if classes.is_empty() {
        return Ok(());
    }
    let targets = &ctx.settings.targets;
    let (_, configured) = queries::tiers(&*ctx.catalog, Consistency::Linearizable).await?;
    let is_unknown = |class: &&&str| targets.tier_of(class, &configured).is_none();
    if let Some(class) = classes.iter().find(is_unknown) {
        return Err(Error::with(
            Code::InvalidStorageClass,
            format!(
                "No tier has the storage class {class:?}; `vaultaire tier list` shows all, or an \
                 operator can map it to a tier in `s3.storage_classes`. Nothing was changed."
            ),
        ));
    }
    let is_archive = |class: &&&str| {
        let tier = targets.tier_of(class, &configured);
        let of_name = configured.iter().find(|row| Some(&row.name) == tier.as_ref());
        of_name.is_some_and(|row| row.archive_class().is_some())
    };
    if let Some(class) = classes.iter().find(is_archive)
        && rules::extras(ctx, bucket.id).await?.archive.is_none()
    {
        return Err(Error::with(
            Code::InvalidStorageClass,
            format!(
                "{class:?} is an archive, and objects of this bucket may not go there: allow it \
                 with `vaultaire tier archive rules {} --allow`. Nothing was changed.",
                bucket.name
            ),
        ));
    }
    let tierings = queries::tierings(&*ctx.catalog, Consistency::Linearizable).await?;
    match tierings.iter().any(|(id, tiering)| *id == bucket.id && tiering.live) {
        false => Ok(()),
        true => Err(Error::with(
            Code::InvalidBucketState,
            "This bucket uses automatic tiering, and transition rules would undo its moves; turn \
             it off with `vaultaire tier bucket` first. Nothing was changed.",
        )),
    }
}

fn malformed() -> Error {
    Error::new(Code::MalformedXML)
}

fn invalid(message: impl Into<String>) -> Error {
    Error::with(Code::InvalidArgument, message.into())
}

/// Reads the rules from XML, and checks them as AWS does.
fn read(asked: dto::BucketLifecycleConfiguration) -> Result<Vec<LifecycleRule>, Error> {
    if asked.rules.is_empty() || asked.rules.len() > limits::LIFECYCLE_RULES_MAX {
        return Err(malformed());
    }
    let mut rules: Vec<LifecycleRule> = Vec::with_capacity(asked.rules.len());
    for rule in asked.rules {
        let mut rule = stored(rule)?;
        if rule.id.is_empty() {
            // A name that does not change when the same rules are sent again.
            rule.id = format!("rule-{}", rules.len() + 1);
        }
        if rules.iter().any(|other| other.id == rule.id) {
            return Err(invalid(format!(
                "Rule ID must be unique. Found same ID for more than one rule: {}",
                rule.id
            )));
        }
        rules.push(rule);
    }
    let bytes: usize = rules.iter().map(LifecycleRule::text_bytes).sum();
    if bytes > limits::LIFECYCLE_BYTES_MAX {
        let kib = limits::LIFECYCLE_BYTES_MAX / 1024;
        return Err(Error::with(
            Code::InvalidRequest,
            format!(
                "The names, prefixes and tags of lifecycle rules have {kib} KiB at most; shorten or merge rules."
            ),
        ));
    }
    Ok(rules)
}

fn stored(rule: dto::LifecycleRule) -> Result<LifecycleRule, Error> {
    let id = rule.id.unwrap_or_default();
    if id.chars().count() > limits::LIFECYCLE_ID_CHARS_MAX {
        return Err(invalid("ID length should not exceed allowed limit of 255"));
    }
    let is_enabled = match rule.status.as_str() {
        "Enabled" => true,
        "Disabled" => false,
        _ => return Err(malformed()),
    };
    let mut stored = LifecycleRule {
        id,
        is_enabled,
        filter: filter(rule.filter, rule.prefix)?,
        ..Default::default()
    };
    let is_by_key = stored.filter.tags.is_empty()
        && stored.filter.larger_than.is_none()
        && stored.filter.smaller_than.is_none();
    if let Some(expiration) = rule.expiration {
        let dto::LifecycleExpiration { date, days, expired_object_delete_marker } = expiration;
        stored.expire_days = days.map(|days| positive("Expiration", "Days", days)).transpose()?;
        stored.expire_at = date.as_ref().map(midnight).transpose()?;
        stored.expires_markers = expired_object_delete_marker.unwrap_or(false);
        let asked = [days.is_some(), date.is_some(), expired_object_delete_marker.is_some()];
        if asked.iter().filter(|asked| **asked).count() != 1 {
            return Err(malformed());
        }
        if stored.expires_markers && !is_by_key {
            return Err(Error::with(
                Code::InvalidRequest,
                "ExpiredObjectDeleteMarker cannot be specified with tags or object sizes.",
            ));
        }
    }
    if let Some(noncurrent) = rule.noncurrent_version_expiration {
        let name = "NoncurrentVersionExpiration";
        let days = noncurrent.noncurrent_days.ok_or_else(malformed)?;
        stored.noncurrent_days = Some(positive(name, "NoncurrentDays", days)?);
        let kept = noncurrent.newer_noncurrent_versions;
        let kept = kept.map(|kept| positive(name, "NewerNoncurrentVersions", kept)).transpose()?;
        stored.kept_versions = kept.unwrap_or(0);
    }
    if let Some(abort) = rule.abort_incomplete_multipart_upload {
        let name = "AbortIncompleteMultipartUpload";
        let days = abort.days_after_initiation.ok_or_else(malformed)?;
        stored.upload_days = Some(positive(name, "DaysAfterInitiation", days)?);
        if !is_by_key {
            return Err(Error::with(
                Code::InvalidRequest,
                "AbortIncompleteMultipartUpload cannot be specified with tags or object sizes.",
            ));
        }
    }
    for transition in rule.transitions.unwrap_or_default() {
        let dto::Transition { date, days, storage_class } = transition;
        if days.is_some() == date.is_some() {
            return Err(malformed());
        }
        let days = days.map(|days| not_negative("Transition", "Days", days)).transpose()?;
        stored.transitions.push(LifecycleTransition {
            days,
            at: date.as_ref().map(midnight).transpose()?,
            kept_versions: 0,
            storage_class: class(storage_class)?,
        });
    }
    for transition in rule.noncurrent_version_transitions.unwrap_or_default() {
        let name = "NoncurrentVersionTransition";
        let kept = transition.newer_noncurrent_versions;
        let kept = kept.map(|kept| positive(name, "NewerNoncurrentVersions", kept)).transpose()?;
        let days = transition.noncurrent_days.ok_or_else(malformed)?;
        stored.noncurrent_transitions.push(LifecycleTransition {
            days: Some(not_negative(name, "NoncurrentDays", days)?),
            at: None,
            kept_versions: kept.unwrap_or(0),
            storage_class: class(transition.storage_class)?,
        });
    }
    let acts = stored.all_transitions().next().is_some()
        || stored.expire_days.is_some()
        || stored.expire_at.is_some()
        || stored.expires_markers
        || stored.noncurrent_days.is_some()
        || stored.upload_days.is_some();
    match acts {
        true => Ok(stored),
        false => Err(Error::with(
            Code::InvalidRequest,
            "At least one action needs to be specified in a rule.",
        )),
    }
}

fn positive(action: &str, field: &str, number: i32) -> Result<u32, Error> {
    let number = u32::try_from(number).ok().filter(|number| *number > 0);
    number
        .ok_or_else(|| invalid(format!("'{field}' for {action} action must be a positive integer")))
}

fn not_negative(action: &str, field: &str, number: i32) -> Result<u32, Error> {
    u32::try_from(number)
        .map_err(|_| invalid(format!("'{field}' for {action} action must be nonnegative")))
}

fn class(class: Option<dto::TransitionStorageClass>) -> Result<String, Error> {
    let class = class.ok_or_else(malformed)?;
    match class.as_str().len() {
        0 => Err(malformed()),
        length if length > limits::LIFECYCLE_CLASS_BYTES_MAX => Err(malformed()),
        _ => Ok(class.as_str().to_owned()),
    }
}

fn midnight(date: &dto::Date) -> Result<TimeMs, Error> {
    let time = http_date::of_timestamp(date).filter(|time| time.0.is_multiple_of(DAY_MS));
    time.ok_or_else(|| invalid("'Date' must be at midnight GMT"))
}

/// A rule has a filter, or as in the first version of the interface a prefix.
fn filter(
    filter: Option<dto::LifecycleRuleFilter>,
    bare: Option<dto::Prefix>,
) -> Result<LifecycleFilter, Error> {
    let filter = match (filter, bare) {
        (None, Some(prefix)) => {
            return Ok(LifecycleFilter {
                prefix: Some(prefix),
                is_bare: true,
                ..LifecycleFilter::default()
            });
        }
        (Some(filter), None) => filter,
        (Some(_), Some(_)) | (None, None) => return Err(malformed()),
    };
    let size = |size: Option<i64>| match size.map(u64::try_from) {
        None => Ok(None),
        Some(Ok(size)) => Ok(Some(size)),
        Some(Err(_)) => Err(invalid("An object size in a filter must not be negative.")),
    };
    let all = conditions(filter)?;
    let found = LifecycleFilter {
        prefix: all.prefix,
        tags: tags::of_xml(all.tags.unwrap_or_default(), Tagged::Object)?,
        larger_than: size(all.object_size_greater_than)?,
        smaller_than: size(all.object_size_less_than)?,
        is_bare: false,
    };
    match (found.larger_than, found.smaller_than) {
        (Some(larger), Some(smaller)) if larger >= smaller => Err(Error::with(
            Code::InvalidRequest,
            "'ObjectSizeLessThan' has to be a value greater than 'ObjectSizeGreaterThan'.",
        )),
        _ => Ok(found),
    }
}

/// The conditions within `And` and beside it. Some clients always send an empty `And`, `Prefix` or `Tag`.
/// A rule that lost a condition would expire more objects than it names.
fn conditions(filter: dto::LifecycleRuleFilter) -> Result<dto::LifecycleRuleAndOperator, Error> {
    fn only<T: PartialEq>(within: Option<T>, beside: Option<T>) -> Result<Option<T>, Error> {
        if within.is_some() && beside.is_some() && within != beside {
            return Err(malformed());
        }

        Ok(within.or(beside))
    }

    fn is_blank(tag: &dto::Tag) -> bool {
        [&tag.key, &tag.value].iter().all(|text| text.as_deref().is_none_or(str::is_empty))
    }

    let has_and = filter.and.is_some();
    let and = filter.and.unwrap_or_default();
    let prefix = match (and.prefix, filter.prefix) {
        (Some(empty), Some(prefix)) | (Some(prefix), Some(empty)) if empty.is_empty() => {
            Some(prefix)
        }
        (within, beside) => only(within, beside)?,
    };

    let mut tags = and.tags.unwrap_or_default();
    let adds_nothing = |tag: &dto::Tag| tags.contains(tag) || has_and && is_blank(tag);
    let beside = filter.tag.filter(|tag| !adds_nothing(tag));
    tags.extend(beside);

    Ok(dto::LifecycleRuleAndOperator {
        object_size_greater_than: only(
            and.object_size_greater_than,
            filter.object_size_greater_than,
        )?,
        object_size_less_than: only(and.object_size_less_than, filter.object_size_less_than)?,
        prefix,
        tags: Some(tags),
    })
}

fn shown(rule: LifecycleRule) -> dto::LifecycleRule {
    let days = |days: u32| i32::try_from(days).unwrap_or(i32::MAX);
    let expires = rule.expire_days.is_some() || rule.expire_at.is_some() || rule.expires_markers;
    let status = if rule.is_enabled { "Enabled" } else { "Disabled" };
    let (filter, prefix) = match rule.filter.is_bare {
        true => (None, rule.filter.prefix),
        false => (Some(shown_filter(rule.filter)), None),
    };
    dto::LifecycleRule {
        id: Some(rule.id),
        status: status.to_owned().into(),
        filter,
        prefix,
        expiration: expires.then(|| dto::LifecycleExpiration {
            date: rule.expire_at.map(http_date::timestamp),
            days: rule.expire_days.map(days),
            expired_object_delete_marker: rule.expires_markers.then_some(true),
        }),
        noncurrent_version_expiration: rule.noncurrent_days.map(|noncurrent| {
            dto::NoncurrentVersionExpiration {
                noncurrent_days: Some(days(noncurrent)),
                newer_noncurrent_versions: (rule.kept_versions > 0)
                    .then(|| days(rule.kept_versions)),
            }
        }),
        abort_incomplete_multipart_upload: rule.upload_days.map(|upload| {
            dto::AbortIncompleteMultipartUpload { days_after_initiation: Some(days(upload)) }
        }),
        noncurrent_version_transitions: some(rule.noncurrent_transitions, |transition| {
            dto::NoncurrentVersionTransition {
                newer_noncurrent_versions: (transition.kept_versions > 0)
                    .then(|| days(transition.kept_versions)),
                noncurrent_days: transition.days.map(days),
                storage_class: Some(transition.storage_class.into()),
            }
        }),
        transitions: some(rule.transitions, |transition| dto::Transition {
            date: transition.at.map(http_date::timestamp),
            days: transition.days.map(days),
            storage_class: Some(transition.storage_class.into()),
        }),
    }
}

/// None instead of an empty list, which S3 never shows.
fn some<T, U>(list: Vec<T>, shown: impl FnMut(T) -> U) -> Option<Vec<U>> {
    (!list.is_empty()).then(|| list.into_iter().map(shown).collect())
}

fn shown_filter(filter: LifecycleFilter) -> dto::LifecycleRuleFilter {
    let LifecycleFilter { prefix, tags, larger_than, smaller_than, .. } = filter;
    let size = |size: Option<u64>| size.map(|size| i64::try_from(size).unwrap_or(i64::MAX));
    let (larger, smaller) = (size(larger_than), size(smaller_than));
    let conditions = [prefix.is_some(), larger.is_some(), smaller.is_some()];
    let conditions = conditions.iter().filter(|has| **has).count() + tags.len();
    let mut tags = tags::to_xml(tags);
    let mut shown = dto::LifecycleRuleFilter::default();
    if conditions > 1 {
        shown.and = Some(dto::LifecycleRuleAndOperator {
            object_size_greater_than: larger,
            object_size_less_than: smaller,
            prefix,
            tags: (!tags.is_empty()).then_some(tags),
        });
        return shown;
    }
    shown.object_size_greater_than = larger;
    shown.object_size_less_than = smaller;
    shown.prefix = prefix;
    shown.tag = tags.pop();
    shown
}
