//! Reads the time at which a request was signed.

use std::borrow::Cow;

use chrono::{DateTime, NaiveDateTime};
use http::HeaderMap;
use http::header::{self, HeaderName};
use vaultaire_proto::TimeMs;

use crate::call::Call;
use crate::{auth, single_header};

/// The time in a signature of SigV4, where the signature covers it.
pub(crate) fn signed_at(call: &Call) -> Option<TimeMs> {
    if let Some(link) = auth::guarded_link(&call.identity) {
        return Some(link.created);
    }

    let text = match call.query.has("X-Amz-Signature") {
        true => call.query.get("X-Amz-Date")?.into(),
        // SigV2 signs no time of its creation, and `Date` is not covered.
        false if call.query.has("Signature") => call.header("x-amz-date")?.into(),
        false => of_headers(&call.headers)?,
    };
    let time = NaiveDateTime::parse_from_str(&text, "%Y%m%dT%H%M%SZ").ok()?;
    time.and_utc().timestamp_millis().try_into().ok().map(TimeMs)
}

const DATE: HeaderName = HeaderName::from_static("x-amz-date");

/// The time of a signature in the headers, as `20130524T000000Z`. `Date` may replace `x-amz-date`, in
/// that format or in HTTP's.
pub fn of_headers(headers: &HeaderMap) -> Option<Cow<'_, str>> {
    if let Some(time) = single_header::value(headers, DATE) {
        return Some(Cow::Borrowed(time));
    }

    let date =
        single_header::value(headers, header::DATE).filter(|_| !headers.contains_key(DATE))?;
    Some(match DateTime::parse_from_rfc2822(date) {
        Ok(time) => Cow::Owned(time.to_utc().format("%Y%m%dT%H%M%SZ").to_string()),
        Err(_) => Cow::Borrowed(date),
    })
}
