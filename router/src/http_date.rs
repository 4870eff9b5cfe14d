//! Formats and parses times in the formats of HTTP and S3.

use std::cell::RefCell;
use std::time::{Duration, UNIX_EPOCH};

use chrono::{DateTime, SecondsFormat};
use http::HeaderValue;
use s3s::dto::{Timestamp, TimestampFormat};
use vaultaire_proto::TimeMs;

/// The last moment that an HTTP date can name. For a later one, httpdate would panic.
const LAST_MS: u64 = 253_402_300_799_999;

/// `Sun, 06 Nov 1994 08:49:37 GMT`.
pub fn imf(time: TimeMs) -> String {
    httpdate::fmt_http_date(UNIX_EPOCH + Duration::from_millis(time.0.min(LAST_MS)))
}

/// [`imf`] as the value of a header.
pub fn header(time: TimeMs) -> HeaderValue {
    HeaderValue::try_from(imf(time)).unwrap_or_else(|_| HeaderValue::from_static(""))
}

/// The `Date` of an answer, formatted once a second. hyper's own stays ahead after a clock was set back, and
/// SDKs that go by it would sign all their requests with that time.
pub fn of_answer(now: TimeMs) -> HeaderValue {
    thread_local!(static LAST: RefCell<Option<(u64, HeaderValue)>> = const { RefCell::new(None) });
    let second = now.0 / 1000;
    LAST.with_borrow_mut(|last| {
        last.take_if(|(formatted, _)| *formatted != second);
        last.get_or_insert_with(|| (second, header(now))).1.clone()
    })
}

/// `1994-11-06T08:49:37.000Z`.
pub fn iso8601(time: TimeMs) -> String {
    let time = i64::try_from(time.0).ok().and_then(DateTime::from_timestamp_millis);
    time.unwrap_or_default().to_rfc3339_opts(SecondsFormat::Millis, true)
}

/// The type that s3s's XML has for times.
pub fn timestamp(time: TimeMs) -> Timestamp {
    Timestamp::from(UNIX_EPOCH + Duration::from_millis(time.0))
}

/// Parses an HTTP date in any of its three forms (RFC 9110, 5.6.7). S3 ignores anything else.
pub fn parse(text: &str) -> Option<TimeMs> {
    let text = text.trim();
    parse_as(TimestampFormat::HttpDate, text).or_else(|| obsolete(text))
}

/// `Sunday, 06-Nov-94 08:49:37 GMT` and `Sun Nov  6 08:49:37 1994`.
fn obsolete(text: &str) -> Option<TimeMs> {
    let since = httpdate::parse_http_date(text).ok()?.duration_since(UNIX_EPOCH).ok()?;
    Some(TimeMs(since.as_secs().checked_mul(1000)?))
}

/// Parses an HTTP date or an ISO 8601 one.
pub fn parse_any(text: &str) -> Option<TimeMs> {
    parse(text).or_else(|| parse_as(TimestampFormat::DateTime, text.trim()))
}

fn parse_as(format: TimestampFormat, text: &str) -> Option<TimeMs> {
    of_timestamp(&Timestamp::parse(format, text).ok()?)
}

/// Converts a time in s3s's XML. A time before 1970 becomes 0, which is before everything stored.
/// `None` would drop the condition that it belongs to.
pub fn of_timestamp(stamp: &Timestamp) -> Option<TimeMs> {
    let mut seconds = Vec::with_capacity(32);
    stamp.format(TimestampFormat::EpochSeconds, &mut seconds).ok()?;
    let text = String::from_utf8(seconds).ok()?;
    if text.starts_with('-') {
        return Some(TimeMs(0));
    }
    let (seconds, fraction) = text.split_once('.').unwrap_or((&text, ""));
    let milliseconds: String = fraction.chars().chain("000".chars()).take(3).collect();
    let seconds = seconds.parse::<u64>().ok()?;
    Some(TimeMs(seconds.checked_mul(1000)?.checked_add(milliseconds.parse().ok()?)?))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn dates_agree_with_chrono(ms in 0_u64..253_402_300_799_000) {
            let there = chrono::DateTime::from_timestamp_millis(i64::try_from(ms).unwrap()).unwrap();
            prop_assert_eq!(imf(TimeMs(ms)), there.format("%a, %d %b %Y %H:%M:%S GMT").to_string());
            prop_assert_eq!(iso8601(TimeMs(ms)), there.format("%Y-%m-%dT%H:%M:%S%.3fZ").to_string());
            prop_assert_eq!(parse(&imf(TimeMs(ms))), Some(TimeMs(ms / 1000 * 1000)));
            prop_assert_eq!(parse_any(&iso8601(TimeMs(ms))), Some(TimeMs(ms)));
        }
    }

    #[test]
    fn what_was_before_1970_is_no_later_than_that() {
        for text in
            ["Wed, 31 Dec 1969 23:59:59 GMT", "1969-12-31T23:59:59Z", "0001-01-01T00:00:00Z"]
        {
            assert_eq!(parse_any(text), Some(TimeMs(0)), "{text}");
        }
        assert_eq!(parse_any("1970-01-01T02:00:01+02:00"), Some(TimeMs(1000)));
    }

    #[test]
    fn all_three_forms_are_the_same_moment() {
        let forms = [
            "Sun, 06 Nov 1994 08:49:37 GMT",
            "Sunday, 06-Nov-94 08:49:37 GMT",
            "Sun Nov  6 08:49:37 1994",
        ];
        for text in forms {
            assert_eq!(parse(text), Some(TimeMs(784_111_777_000)), "{text}");
        }
    }

    #[test]
    fn what_is_no_date_is_none() {
        for text in ["", "yesterday", "Sun, 99 Nov 1994 08:49:37 GMT"] {
            assert_eq!(parse(text), None, "{text}");
        }
    }

    #[test]
    fn the_date_of_answers_follows_a_clock_that_is_set_back() {
        for now in [1_700_003_600_000, 1_700_000_000_000, 1_700_000_000_999, 1_700_000_001_000] {
            assert_eq!(of_answer(TimeMs(now)), imf(TimeMs(now)));
        }
    }
}
