//! The offset between two clocks, and the limit beyond which a clock counts as wrong.

use std::fmt;
use std::time::Duration;

use vaultaire_proto::TimeMs;

/// How far a clock may differ from others, or from applied times, before it counts as wrong.
pub const OFF_MAX_MS: u64 = 60_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Difference {
    Ahead { ms: u64 },
    Behind { ms: u64 },
}

impl Difference {
    pub fn between(clock: TimeMs, agreed: TimeMs) -> Self {
        match clock >= agreed {
            true => Self::Ahead { ms: clock.since_ms(agreed) },
            false => Self::Behind { ms: agreed.since_ms(clock) },
        }
    }

    /// The size of the difference, in either direction.
    pub fn ms(self) -> u64 {
        let (Self::Ahead { ms } | Self::Behind { ms }) = self;
        ms
    }

    /// Whether the clock counts as wrong.
    pub fn is_large(self) -> bool {
        self.ms() > OFF_MAX_MS
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (ms, way) = match self {
            Self::Ahead { ms } => (ms, "ahead"),
            Self::Behind { ms } => (ms, "behind"),
        };
        write!(formatter, "{} {way}", humantime::format_duration(Duration::from_secs(ms / 1000)))
    }
}
