//! `[access_log]`: whether this node logs what clients do, and how often it stores that log.

use std::time::Duration;

use serde::Deserialize;
use vaultaire_cluster::error::Error;

use super::gc;

/// The default interval. A crash loses at most this much of the log.
const EVERY: Duration = Duration::from_secs(5 * 60);

/// A shorter interval would only make the stored parts smaller.
const EVERY_MIN: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AccessLogSection {
    /// Record object requests, from which [tiering and savings](../guides/tiering.md) are computed.
    /// Default: `true`.
    pub enabled: Option<bool>,
    /// Interval at which the log is stored. A crash loses the entries that are not stored yet.
    /// Default: `"5m"`.
    #[serde(default, deserialize_with = "gc::duration")]
    pub every: Option<Duration>,
}

impl AccessLogSection {
    /// How often the log is stored; `None` if none is kept.
    pub fn settle(self) -> Result<Option<Duration>, Error> {
        let every = self.every.unwrap_or(EVERY);
        if every < EVERY_MIN {
            let why = "must be at least one second; enabled = false disables the log";
            return Err(Error::setting("access_log.every", why));
        }
        Ok(self.enabled.unwrap_or(true).then_some(every))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;
    use crate::config::file::Config;

    #[test]
    fn a_log_is_kept_unless_somebody_says_no() {
        let settle = |text: &str| Config::parse(text).unwrap().access_log.settle();
        assert_eq!(settle("").unwrap(), Some(EVERY));
        assert_eq!(settle("[access_log]\nenabled = false").unwrap(), None);
        let often = settle("[access_log]\nevery = \"2s\"").unwrap();
        assert_eq!(often, Some(Duration::from_secs(2)));
        let error = settle("[access_log]\nevery = \"0s\"").unwrap_err().to_string();
        assert!(error.contains("enabled = false"), "{error}");
    }
}
