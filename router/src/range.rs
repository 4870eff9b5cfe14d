//! Byte ranges of reads. A header with anything but one valid range is ignored, as S3 does. A range
//! outside of the object is a 416.

use std::ops::Range;

use crate::call::Call;
use crate::condition::{self, Validators};
use crate::error::Error;
use crate::error::code::Code;

/// A requested range of bytes, before the size of the object is known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RangeSpec {
    /// From the first byte to the last, inclusive.
    Between(u64, u64),
    From(u64),
    /// This many bytes at the end.
    Last(u64),
}

/// The bytes that a GET or HEAD asks for by `Range` and `If-Range`. `None`: all of them, with status 200.
pub fn requested(
    call: &Call,
    validators: Validators,
    size_bytes: u64,
) -> Result<Option<Range<u64>>, Error> {
    let header =
        call.header("range").filter(|_| condition::range_applies(&call.headers, validators));
    match header.and_then(parse) {
        // The end of an empty object is the whole of it.
        Some(RangeSpec::Last(1..)) if size_bytes == 0 => Ok(None),
        Some(asked) => asked.resolve(size_bytes).map(Some),
        None => Ok(None),
    }
}

/// Parses a `Range` header. Returns `None` if it is to be ignored.
pub fn parse(text: &str) -> Option<RangeSpec> {
    let spec = text.trim().strip_prefix("bytes=")?.trim();
    let (first, last) = spec.split_once('-')?;
    let number = |text: &str| text.trim().parse::<u64>().ok();
    match (first.trim(), last.trim()) {
        ("", last) => number(last).map(RangeSpec::Last),
        (first, "") => number(first).map(RangeSpec::From),
        (first, last) => {
            let (first, last) = (number(first)?, number(last)?);
            (first <= last).then_some(RangeSpec::Between(first, last))
        }
    }
}

impl RangeSpec {
    /// The bytes of an object of `size_bytes` that the range means.
    pub fn resolve(self, size_bytes: u64) -> Result<Range<u64>, Error> {
        let range = match self {
            Self::Between(first, last) => first..last.saturating_add(1).min(size_bytes),
            Self::From(first) => first..size_bytes,
            Self::Last(count) => size_bytes.saturating_sub(count)..size_bytes,
        };
        if range.start >= range.end {
            return Err(outside(size_bytes));
        }
        Ok(range)
    }
}

fn outside(size_bytes: u64) -> Error {
    Error::new(Code::InvalidRange)
        .detail("ActualObjectSize", size_bytes.to_string())
        .header("content-range", format!("bytes */{size_bytes}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_are_cut_or_refused() {
        for (text, expected) in [
            ("bytes=0-3", Some(0..4)),
            ("bytes=5-100", Some(5..10)),
            ("bytes=5-", Some(5..10)),
            ("bytes=-3", Some(7..10)),
            ("bytes=-30", Some(0..10)),
            ("bytes=9-9", Some(9..10)),
            ("bytes=10-", None),
            ("bytes=10-20", None),
            ("bytes=-0", None),
            ("bytes=0-18446744073709551615", Some(0..10)),
        ] {
            assert_eq!(parse(text).unwrap().resolve(10).ok(), expected, "{text}");
        }
        assert!(parse("bytes=0-0").unwrap().resolve(0).is_err());
        assert!(parse("bytes=-1").unwrap().resolve(0).is_err());
    }

    #[test]
    fn nonsense_is_ignored() {
        for text in [
            "",
            "bytes",
            "bytes=",
            "bytes=-",
            "bytes=5-2",
            "bytes=a-b",
            "bytes=0-1,3-4",
            "items=0-1",
        ] {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
