//! `[gc]`: how long unreferenced data is kept, and how fast garbage collection may delete it.

use std::time::Duration;

use bytesize::ByteSize;
use serde::{Deserialize, Deserializer};
use vaultaire_cluster::error::Error;

use crate::config::settings::GcSettings;

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Gc {
    /// How long an uncommitted upload is kept after its write epoch closed. Must exceed the slowest
    /// upload. Default: `"15m"`.
    #[serde(default, deserialize_with = "duration")]
    pub upload_grace: Option<Duration>,
    /// How long the data of overwritten or deleted objects stays readable. Default: `"10m"`.
    #[serde(default, deserialize_with = "duration")]
    pub drain: Option<Duration>,
    /// Times after a write epoch closes at which it is swept again for orphaned blobs, in ascending
    /// order. Default: `["1h", "24h", "7d"]`.
    #[serde(default, deserialize_with = "durations")]
    pub resweep: Option<Vec<Duration>>,
    /// Rate limit for blob deletions, per backend. Default: `500`.
    pub deletes_per_second: Option<u32>,
    /// Percentage of a backend's live bytes that may be deleted within an hour; 100 disables the
    /// [mass-deletion guard](../concepts/durability.md#mass-deletion-guard). Also the percentage of
    /// a bucket that new [lifecycle rules](../guides/lifecycle.md) may remove at once. Default:
    /// `50`.
    pub brake_percent: Option<u32>,
    /// Amount that the mass-deletion guard always allows within an hour. Default: `"64GiB"`.
    #[serde(default, deserialize_with = "size")]
    pub brake_floor: Option<ByteSize>,
}

/// Reads a duration such as `15m`.
pub(super) fn duration<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Duration>, D::Error> {
    let text = String::deserialize(from)?;
    parse_duration(&text).map(Some).map_err(serde::de::Error::custom)
}

fn durations<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Vec<Duration>>, D::Error> {
    let texts = Vec::<String>::deserialize(from)?;
    let parsed: Result<Vec<Duration>, String> =
        texts.iter().map(|text| parse_duration(text)).collect();
    parsed.map(Some).map_err(serde::de::Error::custom)
}

fn parse_duration(text: &str) -> Result<Duration, String> {
    humantime::parse_duration(text).map_err(|error| {
        format!("`{text}` is not a time such as \"15m\", \"24h\" or \"7d\": {error}")
    })
}

pub(super) fn size<'de, D: Deserializer<'de>>(from: D) -> Result<Option<ByteSize>, D::Error> {
    let text = String::deserialize(from)?;
    let parsed = text.parse().map_err(|error| {
        format!("`{text}` is not a size such as \"64GiB\", \"500MB\" or \"0B\": {error}")
    });
    parsed.map(Some).map_err(serde::de::Error::custom)
}

impl Gc {
    /// Fills in the defaults, and checks the values.
    pub fn settle(self) -> Result<GcSettings, Error> {
        let defaults = GcSettings::default();
        let resweep_ms = match self.resweep {
            Some(times) => times.into_iter().map(millis).collect(),
            None => defaults.resweep_ms,
        };
        let floor = self.brake_floor.map(|size| size.as_u64());
        let garbage = GcSettings {
            upload_grace_ms: self.upload_grace.map_or(defaults.upload_grace_ms, millis),
            drain_ms: self.drain.map_or(defaults.drain_ms, millis),
            resweep_ms,
            deletes_per_second: self.deletes_per_second.unwrap_or(defaults.deletes_per_second),
            guard_percent: self.brake_percent.unwrap_or(defaults.guard_percent),
            guard_floor_bytes: floor.unwrap_or(defaults.guard_floor_bytes),
        };
        check(&garbage)?;
        Ok(garbage)
    }
}

fn check(garbage: &GcSettings) -> Result<(), Error> {
    if !garbage.resweep_ms.is_sorted() {
        let why =
            "must be in ascending order: each time is measured from the end of the write epoch";
        return Err(Error::setting("gc.resweep", why));
    }
    if garbage.deletes_per_second == 0 {
        return Err(Error::setting("gc.deletes_per_second", "must be more than zero"));
    }
    if garbage.guard_percent > 100 {
        let percent = garbage.guard_percent;
        let rule = "a percentage of a backend's live bytes, from 0 to 100; 100 disables the mass-deletion guard";
        return Err(Error::setting("gc.brake_percent", format!("{percent} is not {rule}")));
    }
    Ok(())
}

pub fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;
    use crate::config::file::Config;

    #[test]
    fn times_are_written_as_people_write_them() {
        let config =
            Config::parse("[gc]\nupload_grace = \"90s\"\nresweep = [\"1h\", \"7d\"]").unwrap();
        let garbage = config.gc.settle().unwrap();
        assert_eq!(garbage.upload_grace_ms, 90_000);
        assert_eq!(garbage.resweep_ms, [3_600_000, 7 * 24 * 3_600_000]);
        assert_eq!(garbage.drain_ms, GcSettings::default().drain_ms);
        let error = Config::parse("[gc]\ndrain = \"soon\"").unwrap_err();
        assert!(error.contains("such as \"15m\""), "{error}");
        let empty = Config::parse("[gc]\nresweep = []").unwrap();
        assert!(empty.gc.settle().unwrap().resweep_ms.is_empty());
        let falling = Config::parse("[gc]\nresweep = [\"2h\", \"1h\"]").unwrap();
        assert!(falling.gc.settle().is_err());
    }

    #[test]
    fn the_guard_is_a_share_and_a_size() {
        let settle = |text: &str| Config::parse(&format!("[gc]\n{text}")).unwrap().gc.settle();
        let deletion_guard = |text: &str| {
            let garbage = settle(text).unwrap();
            (garbage.guard_percent, garbage.guard_floor_bytes)
        };
        assert_eq!(deletion_guard(""), (50, 64 << 30));
        assert_eq!(deletion_guard("brake_percent = 0\nbrake_floor = \"0B\""), (0, 0));
        assert_eq!(
            deletion_guard("brake_percent = 100\nbrake_floor = \"500MB\""),
            (100, 500_000_000)
        );
        let error = settle("brake_percent = 101").unwrap_err().to_string();
        assert!(error.contains("gc.brake_percent: 101") && error.contains("0 to 100"), "{error}");
        let error = Config::parse("[gc]\nbrake_floor = \"much\"").unwrap_err();
        assert!(error.contains("line 2: `much`") && error.contains("\"64GiB\""), "{error}");
    }
}
