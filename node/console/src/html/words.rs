//! Formats numbers, times and names for console pages. All times are in UTC, as in logs.

use std::time::Duration;

use chrono::{DateTime, NaiveDateTime};
use vaultaire_learner::text;

pub const DAY_MS: u64 = 24 * 60 * 60 * 1000;

pub fn size(bytes: u64) -> String {
    text::size(bytes.into())
}

pub fn grouped(number: u64) -> String {
    text::grouped(number.into())
}

pub fn counted(number: u64, noun: &str) -> String {
    format!("{} {noun}{}", grouped(number), if number == 1 { "" } else { "s" })
}

/// One object costs millionths of a dollar, and tiers have to be told apart by that.
pub fn money(nano_usd: i64) -> String {
    match nano_usd {
        1..10_000_000 => {
            format!("${:.*}", (10 - nano_usd.ilog10() as usize).min(9), nano_usd as f64 / 1e9)
        }
        _ => text::money(nano_usd.into()),
    }
}

pub fn time(ms: u64) -> String {
    formatted(ms, "%Y-%m-%d %H:%M:%S UTC")
}

/// 0 does not prove that a key is unused: uses are stored with a delay, and earlier releases stored none.
pub fn last_use(ms: u64) -> String {
    if ms == 0 { "not recorded".to_owned() } else { time(ms) }
}

pub fn formatted(ms: u64, format: &str) -> String {
    let time = i64::try_from(ms).ok().and_then(DateTime::from_timestamp_millis);
    time.map(|time| time.format(format).to_string()).unwrap_or_default()
}

/// Reads what a browser's field for a time sends. The whole of its second counts.
pub fn parse_time(text: &str) -> Option<u64> {
    let time = ["%Y-%m-%dT%H:%M:%S", "%Y-%m-%dT%H:%M"]
        .iter()
        .find_map(|format| NaiveDateTime::parse_from_str(text, format).ok())?;
    (time.and_utc().timestamp_millis() + 999).try_into().ok()
}

/// Formats a duration in its two largest units.
pub fn duration(ms: u64) -> String {
    let whole = humantime::format_duration(Duration::from_secs(ms / 1000)).to_string();
    whole.split(' ').take(2).collect::<Vec<_>>().join(" ")
}

/// An exact duration that `humantime` can parse again.
pub fn lifetime(ms: u64) -> String {
    match (ms / DAY_MS, ms % DAY_MS) {
        (1, 0) => "1 day".to_owned(),
        (days, 0) => format!("{days} days"),
        _ => humantime::format_duration(Duration::from_millis(ms)).to_string(),
    }
}

/// For display only: a whole number of years is not exact, because leap days vary.
pub fn rounded_lifetime(ms: u64) -> String {
    let days = ms / DAY_MS;
    let years = days / 365;
    let leap_days = days % 365;
    if years > 0 && leap_days <= years.div_ceil(4) {
        return counted(years, "year");
    }
    lifetime(ms)
}

/// `photos` for `buckets/photos`.
pub fn bare(resource: &str) -> &str {
    resource.split_once('/').map_or(resource, |(_, name)| name)
}

/// `read only` for protobuf's `ADOPTION_MODE_READ_ONLY`.
pub fn variant(name: &str) -> String {
    name.splitn(3, '_').last().unwrap_or_default().to_lowercase().replace('_', " ")
}

/// Up to the last slash of a key.
pub fn folder_of(key: &str) -> &str {
    key.trim_end_matches(|character| character != '/')
}

/// Quotes a text as one shell word.
pub fn quoted(text: &str) -> String {
    match !text.is_empty()
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"/:._-@".contains(&byte))
    {
        true => text.to_owned(),
        false => format!("'{}'", text.replace('\'', "'\\''")),
    }
}

pub fn s3_url(bucket: &str, key: &str) -> String {
    quoted(&format!("s3://{bucket}/{key}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_amounts_keep_two_digits() {
        assert_eq!(
            [0, 7, 23_400, 4_000_000, 1_250_000_000].map(money),
            ["$0.00", "$0.000000007", "$0.000023", "$0.0040", "$1.25"]
        );
    }

    #[test]
    fn only_whole_years_are_shown_as_years() {
        assert_eq!(
            [7, 365, 400, 3653].map(|days| rounded_lifetime(days * DAY_MS)),
            ["7 days", "1 year", "400 days", "10 years"]
        );
    }

    #[test]
    fn a_key_stays_text_in_a_command() {
        assert_eq!(s3_url("b", "it's $(x)"), r"'s3://b/it'\''s $(x)'");
    }
}
