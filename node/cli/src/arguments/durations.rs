//! Converts durations and times into the milliseconds of the admin API.

use std::time::Duration;

use chrono::{DateTime, NaiveDate, NaiveTime, Utc};
use vaultaire_runtime::config::gc::millis;

/// Refuses zero, which the admin API takes for "no limit".
pub fn lifetime_ms(text: &str) -> Result<u64, String> {
    let lifetime = humantime::parse_duration(text).map_err(|error| error.to_string())?;
    if lifetime < Duration::from_secs(1) {
        return Err("the duration must be at least one second".to_owned());
    }
    Ok(millis(lifetime))
}

pub(crate) fn since_ms(text: &str) -> Result<u64, &'static str> {
    parse_since(text, Utc::now()).ok_or("expected a duration such as 24h, a date such as 2026-12-01, or a time such as 2026-12-01T08:00:00Z")
}

/// Milliseconds since 1970. An earlier time counts as 1970.
pub fn parse_since(text: &str, now: DateTime<Utc>) -> Option<u64> {
    let at_ms = if let Ok(time) = DateTime::parse_from_rfc3339(text) {
        time.timestamp_millis()
    } else if let Ok(date) = NaiveDate::parse_from_str(text, "%Y-%m-%d") {
        date.and_time(NaiveTime::MIN).and_utc().timestamp_millis()
    } else {
        let age = humantime::parse_duration(text).ok()?;
        let age_ms = i64::try_from(age.as_millis()).unwrap_or(i64::MAX);
        now.timestamp_millis().saturating_sub(age_ms)
    };
    Some(u64::try_from(at_ms).unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn since_is_a_duration_a_date_or_a_time() {
        const HOUR_MS: u64 = 3_600_000;
        let now = DateTime::UNIX_EPOCH + chrono::Duration::hours(100);

        assert_eq!(parse_since("2d", now), Some(52 * HOUR_MS));
        assert_eq!(parse_since("1970-01-02", now), Some(24 * HOUR_MS));
        assert_eq!(parse_since("1970-01-02T08:00:00+02:00", now), Some(30 * HOUR_MS));
        assert_eq!(parse_since("100years", now), Some(0));
        for invalid in ["", "yesterday", "24", "1970-13-01"] {
            assert_eq!(parse_since(invalid, now), None, "{invalid}");
        }
    }
}
