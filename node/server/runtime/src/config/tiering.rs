//! `[tiering]`: how fast objects move between tiers.

use bytesize::ByteSize;
use serde::Deserialize;
use vaultaire_cluster::error::Error;

use super::gc;
use crate::config::settings::TieringSettings;

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TieringSection {
    /// Bandwidth limit for copying between tiers. Default: `"128MiB"`. Moves out of the source of a
    /// migration are limited only if `[tiering]` sets one of its two limits.
    #[serde(default, deserialize_with = "gc::size")]
    pub bytes_per_second: Option<ByteSize>,
    /// Rate limit for the Raft commands of moves. An object needs one command; a large object needs
    /// one for every few hundred parts. Default: `500`.
    pub commands_per_second: Option<u64>,
}

impl TieringSection {
    /// Fills in the defaults, and checks the values.
    pub fn settle(self) -> Result<TieringSettings, Error> {
        let usual = TieringSettings::default();
        let bytes = self.bytes_per_second.map_or(usual.bytes_per_second, |size| size.as_u64());
        let commands = self.commands_per_second.unwrap_or(usual.commands_per_second);
        for (key, rate) in [("bytes_per_second", bytes), ("commands_per_second", commands)] {
            if rate == 0 {
                let why = "must be more than zero; `vaultaire tier pause` stops all moves";
                return Err(Error::setting(format!("tiering.{key}"), why));
            }
        }

        Ok(TieringSettings {
            bytes_per_second: bytes,
            commands_per_second: commands,
            limits_migrations: self.bytes_per_second.is_some()
                || self.commands_per_second.is_some(),
        })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use crate::config::file::Config;
    use crate::config::settings::TieringSettings;

    #[test]
    fn rates_are_more_than_zero() {
        let settle = |text: &str| Config::parse(text).unwrap().tiering.settle();
        assert_eq!(settle("").unwrap(), TieringSettings::default());
        let slow =
            settle("[tiering]\nbytes_per_second = \"1MiB\"\ncommands_per_second = 5").unwrap();
        let expected = TieringSettings {
            bytes_per_second: 1 << 20,
            commands_per_second: 5,
            limits_migrations: true,
        };
        assert_eq!(slow, expected);
        for text in ["bytes_per_second = \"0B\"", "commands_per_second = 0"] {
            let error = settle(&format!("[tiering]\n{text}")).unwrap_err().to_string();
            assert!(error.contains("vaultaire tier pause"), "{error}");
        }
    }
}
