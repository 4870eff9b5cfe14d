//! One version or delete marker of a key, while its evidence is being joined.

use crate::logs::version_id::VersionId;
use crate::logs::versions::evidence::RowKind;
use crate::logs::versions::history::{KnownVersion, ListedVersion};

/// A version or a delete marker.
#[derive(Clone, Debug, Default)]
pub struct Link {
    pub version: KnownVersion,
    pub id: Option<VersionId>,
    pub is_marker: bool,
    /// The index of the PUT or DELETE that created it.
    pub access: Option<usize>,
    /// How the latest inventory with it lists it.
    pub listed_as: Option<RowKind>,
    /// Whether any inventory lists it as the current version.
    pub was_listed_current: bool,
    /// When an inventory says that it became noncurrent.
    pub stated_noncurrent_s: Option<u64>,
    /// The line that permanently deletes it.
    pub deleted_line: u32,
}

/// The first and the last second of the log.
#[derive(Clone, Copy, Debug)]
pub struct LogTimes {
    pub first_s: u64,
    pub last_s: u64,
}

impl Link {
    /// `size_bytes` is that of a line which may refer to this link.
    pub fn may_have_size(&self, size_bytes: Option<u64>) -> bool {
        self.version.size_bytes.zip(size_bytes).is_none_or(|(own, other)| own == other)
    }

    pub fn listed(kind: RowKind, version: KnownVersion, listed: ListedVersion) -> Self {
        Self {
            version: KnownVersion { listed: Some(listed), ..version },
            is_marker: kind == RowKind::DeleteMarker,
            listed_as: Some(kind),
            was_listed_current: kind == RowKind::Current,
            ..Self::default()
        }
    }

    /// Takes over what a later inventory says of the same version.
    pub fn take_listing(&mut self, listed: &Self) {
        self.id = self.id.or(listed.id);
        self.was_listed_current |= listed.was_listed_current;

        let at_s = |link: &Self| link.version.listed.map(|listed| listed.at_s);
        if at_s(listed) > at_s(self) {
            self.version.size_bytes = listed.version.size_bytes.or(self.version.size_bytes);
            self.version.listed = listed.version.listed;
            self.listed_as = listed.listed_as;
            self.stated_noncurrent_s = listed.stated_noncurrent_s;
        }
    }
}
