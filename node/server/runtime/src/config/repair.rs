//! `[repair]`: the bandwidth limit of repair, the interval of the scrub, and the delay before a disk is rebuilt.

use std::time::Duration;

use bytesize::ByteSize;
use serde::Deserialize;
use vaultaire_cluster::error::Error;

use super::gc;
use crate::config::settings::RepairSettings;

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RepairSection {
    /// Bandwidth limit for copying objects off draining or lost backends. Default: `"128MiB"`.
    #[serde(default, deserialize_with = "gc::size")]
    pub bytes_per_second: Option<ByteSize>,
    /// Whether repair [slows down](../concepts/durability.md#replication-factor) while it delays
    /// clients' reads. Default: `true`.
    pub yields_to_clients: Option<bool>,
    /// Interval at which the [scrubber](../guides/backends.md#corrupt-copies-and-scrubbing) checks
    /// every copy; `"0s"` disables it. Default: `"24h"`.
    #[serde(default, deserialize_with = "gc::duration")]
    pub scrub_every: Option<Duration>,
    /// How long a disk is unreachable before its copies are
    /// [rebuilt](../operations/disks.md#automatic-rebuild) on other disks. Default: `"10m"`.
    #[serde(default, deserialize_with = "gc::duration")]
    pub rebuild_after: Option<Duration>,
}

impl RepairSection {
    /// Fills in the defaults, and checks the values.
    pub fn settle(self) -> Result<RepairSettings, Error> {
        let usual = RepairSettings::default();
        let bytes_per_second =
            self.bytes_per_second.map_or(usual.bytes_per_second, |size| size.as_u64());
        let scrub_every = self.scrub_every.unwrap_or(usual.scrub_every);
        if bytes_per_second == 0 {
            let why = "must be more than zero: lost copies would never be repaired";
            return Err(Error::setting("repair.bytes_per_second", why));
        }

        let yields_to_clients = self.yields_to_clients.unwrap_or(usual.yields_to_clients);
        let rebuild_after = self.rebuild_after.unwrap_or(usual.rebuild_after);
        Ok(RepairSettings { bytes_per_second, yields_to_clients, scrub_every, rebuild_after })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::time::Duration;

    use crate::config::file::Config;
    use crate::config::settings::RepairSettings;

    #[test]
    fn a_rate_is_a_size_and_never_zero() {
        let settle = |text: &str| Config::parse(text).unwrap().repair.settle();
        assert_eq!(settle("").unwrap(), RepairSettings::default());
        let slow = settle("[repair]\nbytes_per_second = \"1MiB\"").unwrap();
        assert_eq!(slow.bytes_per_second, 1 << 20);
        let never = settle("[repair]\nscrub_every = \"0s\"").unwrap();
        assert_eq!(never.scrub_every, Duration::ZERO);
        let error = settle("[repair]\nbytes_per_second = \"0B\"").unwrap_err().to_string();
        assert!(error.contains("repair.bytes_per_second"), "{error}");
    }
}
