//! The state of a version whose data is in an archive tier: its storage class and its restore.

use crate::time::TimeMs;

/// The retrieval speed of a restore, with S3's names. The slowest costs least.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum RestoreSpeed {
    Bulk,
    #[default]
    Standard,
    Expedited,
}

impl RestoreSpeed {
    pub const ALL: [Self; 3] = [Self::Bulk, Self::Standard, Self::Expedited];

    /// The name in price books.
    pub fn name(self) -> &'static str {
        match self {
            Self::Bulk => "bulk",
            Self::Standard => "standard",
            Self::Expedited => "expedited",
        }
    }

    /// The fastest speed up to this one that an archive has. The coldest class of AWS has no
    /// expedited restores.
    pub fn offered_by(self, storage_class: &str) -> Self {
        match storage_class {
            "DEEP_ARCHIVE" => self.min(Self::Standard),
            _ => self,
        }
    }

    /// Reads a name in any letter case.
    pub fn parse(text: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|speed| speed.name().eq_ignore_ascii_case(text))
    }
}

/// The bytes of a version are in an archive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Archived {
    /// The archive's class, as S3 clients know it.
    pub storage_class: String,
    /// None: there is no restored copy, and none was requested.
    pub restore: Option<Restore>,
}

/// A copy that can be read for a while, or will be soon.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Restore {
    /// Unique, since it comes from the command's log position.
    pub number: u64,
    pub requested: TimeMs,
    pub days: u32,
    pub speed: RestoreSpeed,
    /// Whether the restore is still in progress.
    pub is_underway: bool,
    /// None: there is no copy yet.
    pub readable_until: Option<TimeMs>,
}

impl Restore {
    pub fn is_readable(&self, now: TimeMs) -> bool {
        self.readable_until.is_some_and(|until| now < until)
    }
}

impl Archived {
    /// Whether there is a restored copy.
    pub fn is_readable(&self, now: TimeMs) -> bool {
        self.restore.is_some_and(|restore| restore.is_readable(now))
    }
}
