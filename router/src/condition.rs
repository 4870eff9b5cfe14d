//! Conditional requests. Conditions of reads are evaluated here, with S3's precedence. Those of
//! writes are only parsed, since `apply` alone evaluates them.

use http::{HeaderMap, header};
use vaultaire_proto::command::ETagCondition;
use vaultaire_proto::{Clock, ETag, Preconditions, TimeMs};

use crate::error::Error;
use crate::error::code::Code;
use crate::{headers, http_date, limits};

/// The validators of a version, which the conditions of a read refer to.
#[derive(Clone, Copy, Debug)]
pub struct Validators {
    pub etag: ETag,
    pub modified: TimeMs,
}

/// The names of the conditional headers of one kind of read: `If-Match`, `If-None-Match`,
/// `If-Modified-Since` and `If-Unmodified-Since`.
type ConditionHeaders = [&'static str; 4];

/// The headers of GET and HEAD.
const READ: ConditionHeaders =
    ["if-match", "if-none-match", "if-modified-since", "if-unmodified-since"];

/// The headers for the source of a copy.
const COPY_SOURCE: ConditionHeaders = [
    "x-amz-copy-source-if-match",
    "x-amz-copy-source-if-none-match",
    "x-amz-copy-source-if-modified-since",
    "x-amz-copy-source-if-unmodified-since",
];

/// The outcome of a read's conditions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConditionOutcome {
    Proceed,
    NotModified,
    Failed,
}

/// Evaluates the conditions of a read. An ETag condition overrides the date beside it, and an
/// invalid date is ignored. A condition that is not readable text fails.
pub fn evaluate(
    headers: &HeaderMap,
    names: &ConditionHeaders,
    validators: Validators,
) -> ConditionOutcome {
    if !headers.keys().any(|name| names.contains(&name.as_str())) {
        return ConditionOutcome::Proceed;
    }
    let [if_match, if_none_match, if_modified_since, if_unmodified_since] = *names;
    if names.iter().flat_map(|name| headers.get_all(*name)).any(|value| value.to_str().is_err()) {
        return ConditionOutcome::Failed;
    }
    let date = |name: &str| list(headers, name).as_deref().and_then(http_date::parse);
    let modified = whole_seconds(validators.modified);
    match list(headers, if_match) {
        Some(tags) if !names_tag(&tags, validators.etag) => return ConditionOutcome::Failed,
        Some(_) => {}
        None if date(if_unmodified_since).is_some_and(|limit| modified > limit) => {
            return ConditionOutcome::Failed;
        }
        None => {}
    }
    match list(headers, if_none_match) {
        Some(tags) if names_tag(&tags, validators.etag) => ConditionOutcome::NotModified,
        Some(_) => ConditionOutcome::Proceed,
        None if date(if_modified_since).is_some_and(|limit| modified <= limit) => {
            ConditionOutcome::NotModified
        }
        None => ConditionOutcome::Proceed,
    }
}

/// Removes an `If-Modified-Since` in the future, which AWS ignores: a client with a wrong clock would
/// otherwise never see a change. A date within the permitted clock skew still counts.
pub fn remove_future_dates(headers: &mut HeaderMap, clock: &dyn Clock) {
    for [_, _, if_modified_since, _] in [READ, COPY_SOURCE] {
        let date = list(headers, if_modified_since).as_deref().and_then(http_date::parse);
        let ahead_ms = date.map_or(0, |date| date.since_ms(clock.wall()));

        if ahead_ms > u64::from(limits::CLOCK_SKEW_SECONDS_MAX) * 1000 {
            headers.remove(if_modified_since);
        }
    }
}

/// All lines of a header as one list.
fn list(headers: &HeaderMap, name: &str) -> Option<String> {
    let lines: Vec<&str> =
        headers.get_all(name).iter().map(|line| line.to_str().unwrap_or_default()).collect();
    (!lines.is_empty()).then(|| lines.join(","))
}

/// Dates in headers have no fractions of a second.
fn whole_seconds(time: TimeMs) -> TimeMs {
    TimeMs(time.0 / 1000 * 1000)
}

/// Whether to serve the requested range: without `If-Range`, or if it names the current object. A
/// weak tag, another date or an unreadable value does not, and the whole object is served.
pub fn range_applies(headers: &HeaderMap, validators: Validators) -> bool {
    let mut lines = headers.get_all(header::IF_RANGE).iter();
    let Some(line) = lines.next() else { return true };
    let (Ok(text), None) = (line.to_str(), lines.next()) else { return false };
    match http_date::parse(text) {
        Some(date) => date == whole_seconds(validators.modified),
        None => ETag::parse(text.trim()).is_ok_and(|tag| tag == validators.etag),
    }
}

/// Fails with 304 or 412 if the conditions of a GET or HEAD do not hold.
pub fn check_read(headers: &HeaderMap, validators: Validators) -> Result<(), Error> {
    match evaluate(headers, &READ, validators) {
        ConditionOutcome::Proceed => Ok(()),
        ConditionOutcome::Failed => Err(Error::new(Code::PreconditionFailed)),
        ConditionOutcome::NotModified => Err(Error::new(Code::NotModified)
            .header("etag", headers::etag(validators.etag))
            .header("last-modified", http_date::header(validators.modified))),
    }
}

/// Fails with 412 if a condition does not hold. Copies have no 304.
pub fn check_copy_source(headers: &HeaderMap, validators: Validators) -> Result<(), Error> {
    match evaluate(headers, &COPY_SOURCE, validators) {
        ConditionOutcome::Proceed => Ok(()),
        ConditionOutcome::NotModified | ConditionOutcome::Failed => {
            Err(Error::new(Code::PreconditionFailed))
        }
    }
}

fn names_tag(list: &str, etag: ETag) -> bool {
    list.split(',').map(str::trim).any(|one| {
        let one = one.strip_prefix("W/").unwrap_or(one);
        one == "*" || ETag::parse(one).is_ok_and(|tag| tag == etag)
    })
}

/// Parses the conditions of a PUT, copy, CompleteMultipartUpload or DELETE.
pub fn parse_write(headers: &HeaderMap) -> Result<Preconditions, Error> {
    let size = headers.get("x-amz-if-match-size").map(|value| {
        let size = value.to_str().ok().and_then(|text| text.parse::<u64>().ok());
        size.ok_or_else(|| Error::argument("x-amz-if-match-size", "must be a number of bytes"))
    });
    let modified = headers.get("x-amz-if-match-last-modified-time").map(|value| {
        let time = value.to_str().ok().and_then(http_date::parse_any);
        time.ok_or_else(|| Error::argument("x-amz-if-match-last-modified-time", "must be a date"))
    });
    Ok(Preconditions {
        if_match: parse_match(headers, "if-match")?,
        // S3 itself accepts only `*`. The state machine compares any tag, as RFC 9110 says.
        if_none_match: parse_match(headers, "if-none-match")?,
        if_modified_at: modified.transpose()?,
        if_size_bytes: size.transpose()?,
        if_source: None,
    })
}

/// Parses `If-Match` or `If-None-Match`. Several lines or unreadable bytes are refused: taken for a
/// tag that matches nothing, they would let a conditional write through.
fn parse_match(headers: &HeaderMap, name: &'static str) -> Result<Option<ETagCondition>, Error> {
    let mut lines = headers.get_all(name).iter();
    let Some(line) = lines.next() else { return Ok(None) };
    match (line.to_str(), lines.next()) {
        (Ok(text), None) => Ok(Some(parse_tag(text))),
        (Ok(_) | Err(_), _) => Err(Error::argument(name, "must be one ETag, or *")),
    }
}

/// Parses the ETag in a condition of a write.
pub fn parse_tag(text: &str) -> ETagCondition {
    match text.trim() {
        "*" => ETagCondition::Any,
        text => ETag::parse(text).map_or(ETagCondition::Never, ETagCondition::ETag),
    }
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;
    use crate::test_support::headers;

    const TAG: &str = "\"00000000000000000000000000000000\"";
    const OTHER: &str = "\"11111111111111111111111111111111\"";
    const OLD: &str = "Thu, 01 Jan 1970 00:00:00 GMT";
    const BEFORE: &str = "Wed, 31 Dec 1969 23:59:59 GMT";
    const SAME: &str = "Fri, 02 Jan 1970 00:00:00 GMT";

    fn outcome(pairs: &[(&'static str, &'static str)]) -> ConditionOutcome {
        evaluate(&headers(pairs), &READ, validators())
    }

    fn validators() -> Validators {
        // Half a second past a full one, since dates have no fractions.
        Validators { etag: ETag::whole([0; 16]), modified: TimeMs(86_400_500) }
    }

    #[test]
    fn conditions_that_cannot_be_read_do_not_hold() {
        for names in [READ, COPY_SOURCE] {
            for name in names {
                let mut headers = HeaderMap::new();
                headers.insert(name, HeaderValue::from_bytes(b"\xff").unwrap());
                assert_eq!(
                    evaluate(&headers, &names, validators()),
                    ConditionOutcome::Failed,
                    "{name}"
                );
            }
        }
        let mut headers = headers(&[("if-none-match", OTHER), ("if-none-match", TAG)]);
        assert_eq!(
            evaluate(&headers, &READ, validators()),
            ConditionOutcome::NotModified,
            "lines are one list"
        );
        assert_eq!(parse_write(&headers).unwrap_err().code(), "InvalidArgument");
        headers.insert("if-none-match", HeaderValue::from_bytes(b"\xff").unwrap());
        assert_eq!(parse_write(&headers).unwrap_err().code(), "InvalidArgument");
    }

    #[test]
    fn ranges_are_served_of_the_object_that_was_meant() {
        for (if_range, applies) in [
            (TAG, true),
            (OTHER, false),
            ("W/\"00000000000000000000000000000000\"", false),
            (SAME, true),
            (OLD, false),
            ("Sat, 03 Jan 1970 00:00:00 GMT", false),
            ("nonsense", false),
        ] {
            assert!(range_applies(&HeaderMap::new(), validators()));
            let headers = headers(&[("if-range", if_range)]);
            assert_eq!(range_applies(&headers, validators()), applies, "{if_range}");
        }
    }

    #[test]
    fn precedence_is_s3s() {
        use ConditionOutcome::{Failed, NotModified, Proceed};
        for (pairs, expected) in [
            (&[][..], Proceed),
            (&[("if-match", TAG)], Proceed),
            (&[("if-match", "*")], Proceed),
            (&[("if-match", OTHER)], Failed),
            (&[("if-match", TAG), ("if-unmodified-since", OLD)], Proceed),
            (&[("if-unmodified-since", OLD)], Failed),
            (&[("if-unmodified-since", SAME)], Proceed),
            (&[("if-none-match", TAG)], NotModified),
            (&[("if-none-match", "W/\"00000000000000000000000000000000\"")], NotModified),
            (&[("if-none-match", OTHER)], Proceed),
            (&[("if-none-match", OTHER), ("if-modified-since", SAME)], Proceed),
            (&[("if-none-match", TAG), ("if-modified-since", OLD)], NotModified),
            (&[("if-modified-since", SAME)], NotModified),
            (&[("if-modified-since", OLD)], Proceed),
            (&[("if-modified-since", "whenever")], Proceed),
            (&[("if-unmodified-since", BEFORE)], Failed),
            (&[("if-modified-since", BEFORE)], Proceed),
        ] {
            assert_eq!(outcome(pairs), expected, "{pairs:?}");
        }
    }

    #[test]
    fn writes_are_translated() {
        let parse = |name, value| parse_write(&headers(&[(name, value)])).unwrap();
        let tag = ETag::parse(TAG).unwrap();
        assert_eq!(parse("if-none-match", "*").if_none_match, Some(ETagCondition::Any));
        assert_eq!(parse("if-none-match", TAG).if_none_match, Some(ETagCondition::ETag(tag)));
        assert_eq!(parse("if-match", "nonsense").if_match, Some(ETagCondition::Never));
    }
}
