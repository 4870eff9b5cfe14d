//! Object Lock in requests and responses: parses retentions and legal holds, applies the bucket's default, and sets
//! the response headers. The shard, and not this file, decides whether a lock prevents a deletion.

use http::HeaderMap;
use http::header::HeaderValue;
use vaultaire_proto::TimeMs;
use vaultaire_proto::object::guards::{Guards, Retention, RetentionMode};
use vaultaire_proto::row::Bucket;
use vaultaire_proto::row::rules::DefaultRetention;

use crate::call::{Call, Context};
use crate::error::Error;
use crate::error::code::Code;
use crate::http_date;
use crate::operation::S3Operation;

pub const MODE: &str = "x-amz-object-lock-mode";
pub const UNTIL: &str = "x-amz-object-lock-retain-until-date";
pub const HOLD: &str = "x-amz-object-lock-legal-hold";
pub const BYPASS: &str = "x-amz-bypass-governance-retention";
const FOR_BUCKET: &str = "x-amz-bucket-object-lock-enabled";

const DAY_MS: u64 = 24 * 60 * 60 * 1000;

/// Whether CreateBucket asks for Object Lock.
pub fn is_for_bucket(headers: &HeaderMap) -> bool {
    headers.get(FOR_BUCKET).is_some_and(|value| value.as_bytes().eq_ignore_ascii_case(b"true"))
}

/// The locks of a new object: those that the request asks for, or the bucket's default.
pub fn lock_new(
    ctx: &Context,
    call: &Call,
    bucket: &Bucket,
    guards: &mut Guards,
) -> Result<(), Error> {
    let (mode, until, hold) = (call.header(MODE), call.header(UNTIL), call.header(HOLD));
    let Some(lock) = bucket.rules.lock else {
        return match (mode, until, hold) {
            (None, None, None) => Ok(()),
            _ => Err(missing()),
        };
    };
    guards.legal_hold = hold.map(parse_hold).transpose()?.unwrap_or(false);
    let now = ctx.clock.now();
    guards.retention = match (mode, until) {
        (None, None) => lock.retention.map(|default| from_now(default, sent_at(ctx, call))),
        (Some(mode), Some(until)) => {
            let until = http_date::parse_any(until).ok_or_else(|| {
                Error::argument(UNTIL, "must be a date such as 2030-01-31T00:00:00Z")
            })?;
            Some(checked(Retention { mode: parse_mode(mode)?, until }, now)?)
        }
        _ => {
            return Err(Error::with(
                Code::InvalidArgument,
                format!("{UNTIL} and {MODE} must both be supplied"),
            ));
        }
    };
    Ok(())
}

/// The cluster's time may lag while it waits for an operator to confirm the clocks, which must not shorten a
/// retention. A signature is only accepted if its sender agrees with this machine's clock.
fn sent_at(ctx: &Context, call: &Call) -> TimeMs {
    let is_dated = call.identity.user.is_some() && call.operation != S3Operation::PostObject;
    match is_dated {
        true => ctx.clock.now().max(ctx.clock.wall()),
        false => ctx.clock.now(),
    }
}

pub fn from_now(default: DefaultRetention, now: TimeMs) -> Retention {
    // As at AWS, a year has 365 days here.
    let days = u64::from(default.days) + 365 * u64::from(default.years);
    Retention { mode: default.mode, until: now.plus_ms(days.saturating_mul(DAY_MS)) }
}

pub fn missing() -> Error {
    Error::with(Code::InvalidRequest, "Bucket is missing Object Lock Configuration")
}

pub fn parse_mode(text: &str) -> Result<RetentionMode, Error> {
    match text {
        "GOVERNANCE" => Ok(RetentionMode::Governance),
        "COMPLIANCE" => Ok(RetentionMode::Compliance),
        _ => Err(Error::with(Code::InvalidArgument, "Unknown wormMode directive.")),
    }
}

pub fn mode_name(mode: RetentionMode) -> &'static str {
    match mode {
        RetentionMode::Governance => "GOVERNANCE",
        RetentionMode::Compliance => "COMPLIANCE",
    }
}

pub fn parse_hold(text: &str) -> Result<bool, Error> {
    match text {
        "ON" => Ok(true),
        "OFF" => Ok(false),
        _ => Err(Error::with(Code::InvalidArgument, "Legal Hold must be either of 'ON' or 'OFF'")),
    }
}

/// Refuses a retention that is over before it begins.
pub fn checked(retention: Retention, now: TimeMs) -> Result<Retention, Error> {
    match retention.until > now {
        true => Ok(retention),
        false => {
            Err(Error::with(Code::InvalidArgument, "The retain until date must be in the future!"))
        }
    }
}

/// Sets the headers that tell how a version is locked.
pub fn describe(headers: &mut HeaderMap, guards: &Guards) {
    if let Some(retention) = guards.retention {
        headers.insert(MODE, HeaderValue::from_static(mode_name(retention.mode)));
        if let Ok(until) = HeaderValue::try_from(http_date::iso8601(retention.until)) {
            headers.insert(UNTIL, until);
        }
    }
    if guards.legal_hold {
        headers.insert(HOLD, HeaderValue::from_static("ON"));
    }
}
