//! Whether versions in a bucket can be locked, and for how long new ones are:
//! PutObjectLockConfiguration and GetObjectLockConfiguration.

use http::StatusCode;
use s3s::dto;
use vaultaire_proto::command::changes::BucketChange;
use vaultaire_proto::row::Versioning;
use vaultaire_proto::row::rules::{DefaultRetention, ObjectLock};
use vaultaire_proto::{Operation as Command, Rejection};

use crate::body::xml;
use crate::call::{Call, Context};
use crate::error::Error;
use crate::error::code::Code;
use crate::markup::Markup;
use crate::operation::S3Operation;
use crate::ops::bucket_policy;
use crate::reply::{self, Reply};
use crate::{access, object_lock};

/// The longest default retention, as at AWS.
const DAYS_MAX: u32 = 36_500;
const YEARS_MAX: u32 = 100;

pub async fn handle(ctx: &Context, mut call: Call) -> Result<Reply, Error> {
    let bucket = access::bucket(ctx, &mut call).await?;
    if call.operation == S3Operation::GetObjectLockConfiguration {
        return match bucket.rules.lock {
            Some(lock) => Ok(shown(lock)),
            None => {
                let error = Error::new(Code::ObjectLockConfigurationNotFoundError);
                Err(error.detail("BucketName", bucket.name.as_str()))
            }
        };
    }
    let asked: dto::ObjectLockConfiguration = xml::required(ctx, &mut call).await?;
    let lock = parse(asked)?;
    if bucket.versioning != Versioning::Enabled {
        return Err(needs_versioning());
    }
    if !bucket_policy::is_redundant(&bucket, bucket.rules.lock == Some(lock)) {
        let change = BucketChange::Lock(lock);
        let set = Command::ChangeBucket { bucket: bucket.id, change };
        match bucket_policy::set_access(ctx, &call, set).await {
            // Versioning was suspended since the check above.
            Err(error) if error.is_rejection(Rejection::Malformed) => {
                return Err(needs_versioning());
            }
            outcome => outcome?,
        }
    }
    Ok(reply::empty(StatusCode::OK))
}

fn needs_versioning() -> Error {
    Error::with(
        Code::InvalidBucketState,
        "Versioning must be 'Enabled' on the bucket to apply a Object Lock configuration",
    )
}

fn parse(asked: dto::ObjectLockConfiguration) -> Result<ObjectLock, Error> {
    let malformed = || Error::new(Code::MalformedXML);
    let enabled = asked.object_lock_enabled.ok_or_else(malformed)?;
    if enabled.as_str() != "Enabled" {
        return Err(malformed());
    }
    let Some(rule) = asked.rule else { return Ok(ObjectLock::default()) };
    let default = rule.default_retention.ok_or_else(malformed)?;
    let mode = default.mode.ok_or_else(malformed)?;
    let mode = object_lock::parse_mode(mode.as_str()).map_err(|_| malformed())?;
    let period = |count: Option<i32>, most: u32| match count.map(u32::try_from) {
        None => Ok(0),
        Some(Ok(count)) if (1..=most).contains(&count) => Ok(count),
        Some(_) => Err(Error::new(Code::InvalidRetentionPeriod)),
    };
    let (days, years) = (period(default.days, DAYS_MAX)?, period(default.years, YEARS_MAX)?);
    match (days, years) {
        (0, 0) | (1.., 1..) => Err(malformed()),
        _ => Ok(ObjectLock { retention: Some(DefaultRetention { mode, days, years }) }),
    }
}

fn shown(lock: ObjectLock) -> Reply {
    let mut xml = Markup::new();
    xml.open_root("ObjectLockConfiguration").element("ObjectLockEnabled", "Enabled");
    if let Some(default) = lock.retention {
        xml.open("Rule").open("DefaultRetention");
        xml.element("Mode", object_lock::mode_name(default.mode));
        match default.days {
            0 => xml.element("Years", &default.years.to_string()),
            days => xml.element("Days", &days.to_string()),
        };
        xml.close("DefaultRetention").close("Rule");
    }
    xml.close("ObjectLockConfiguration");
    reply::raw_xml(xml.finish())
}
