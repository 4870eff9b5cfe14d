//! What one line of a log or one row of an inventory tells about a version, and its form in a temporary file.

use std::io::{self, Read};
use std::num::{NonZeroU8, NonZeroU64};

use crate::logs::classes::ClassNumber;
use crate::logs::version_id::VersionId;
use crate::spill::fields::{
    invalid, read_number, read_optional, read_text, write_bytes, write_number, write_optional,
};
use crate::spill::{Record, read_array};

/// What a logged request did to one version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VersionAction {
    /// The access of the same line created the version or delete marker.
    Created,
    /// A client permanently deleted it.
    Deleted,
    /// A lifecycle rule permanently deleted it, so it was noncurrent.
    Expired,
    Moved(ClassNumber),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RowKind {
    Noncurrent,
    Current,
    DeleteMarker,
}

/// The owner of a version. Keys of the log come first, in the order of their numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum KeyId {
    Logged(u32),
    /// The bucket, and the hash of the key.
    Unlogged(u32, u64),
}

#[derive(Clone, Debug)]
pub struct Evidence {
    pub key: KeyId,
    /// The time of a request, or when a listed version was written. None: the inventory does not say.
    pub at_s: Option<u64>,
    pub id: Option<VersionId>,
    pub size_bytes: Option<u64>,
    pub source: Source,
}

#[derive(Clone, Debug)]
pub enum Source {
    Log { action: VersionAction, line: u32 },
    Inventory(Row),
}

#[derive(Clone, Debug)]
pub struct Row {
    pub kind: RowKind,
    pub table: u64,
    pub class: ClassNumber,
    pub noncurrent_s: Option<u64>,
    pub locked_until_s: Option<u64>,
    pub idle_days_max: Option<u64>,
    /// Empty unless the version is noncurrent and the log lacks its key.
    pub key: Box<str>,
}

impl Record for Evidence {
    type Key = KeyId;

    fn key(&self) -> Self::Key {
        self.key
    }

    fn write(&self, out: &mut Vec<u8>) {
        match self.key {
            KeyId::Logged(object) => write_optional(out, Some(object.into())),
            KeyId::Unlogged(bucket, hash) => {
                write_optional(out, None);
                write_number(out, bucket.into());
                out.extend(hash.to_le_bytes());
            }
        }

        write_optional(out, self.at_s);
        out.extend(self.id.map_or(0, |id| id.0.get()).to_le_bytes());
        write_optional(out, self.size_bytes);
        self.source.write(out);
    }

    fn read(from: &mut impl Read) -> io::Result<Self> {
        let key = match read_optional(from)? {
            Some(object) => KeyId::Logged(u32::try_from(object).map_err(|_| invalid())?),
            None => KeyId::Unlogged(read_number(from)?, u64::from_le_bytes(read_array(from)?)),
        };

        Ok(Self {
            key,
            at_s: read_optional(from)?,
            id: NonZeroU64::new(u64::from_le_bytes(read_array(from)?)).map(VersionId),
            size_bytes: read_optional(from)?,
            source: Source::read(from)?,
        })
    }
}

impl Source {
    fn write(&self, out: &mut Vec<u8>) {
        let (tag, class) = match self {
            Self::Log { action: VersionAction::Created, .. } => (0, None),
            Self::Log { action: VersionAction::Deleted, .. } => (1, None),
            Self::Log { action: VersionAction::Expired, .. } => (2, None),
            Self::Log { action: VersionAction::Moved(class), .. } => (3, *class),
            Self::Inventory(Row { kind: RowKind::Noncurrent, class, .. }) => (4, *class),
            Self::Inventory(Row { kind: RowKind::Current, class, .. }) => (5, *class),
            Self::Inventory(Row { kind: RowKind::DeleteMarker, class, .. }) => (6, *class),
        };
        out.extend([tag, class.map_or(0, NonZeroU8::get)]);

        match self {
            Self::Log { line, .. } => write_number(out, (*line).into()),
            Self::Inventory(row) => {
                write_number(out, row.table);
                for number in [row.noncurrent_s, row.locked_until_s, row.idle_days_max] {
                    write_optional(out, number);
                }
                write_bytes(out, row.key.as_bytes());
            }
        }
    }

    fn read(from: &mut impl Read) -> io::Result<Self> {
        let [tag, class] = read_array(from)?;
        let class = NonZeroU8::new(class);

        let action = match tag {
            0 => VersionAction::Created,
            1 => VersionAction::Deleted,
            2 => VersionAction::Expired,
            3 => VersionAction::Moved(class),
            4 => return Self::read_row(from, RowKind::Noncurrent, class),
            5 => return Self::read_row(from, RowKind::Current, class),
            6 => return Self::read_row(from, RowKind::DeleteMarker, class),
            _ => return Err(invalid()),
        };
        Ok(Self::Log { action, line: read_number(from)? })
    }

    fn read_row(from: &mut impl Read, kind: RowKind, class: ClassNumber) -> io::Result<Self> {
        Ok(Self::Inventory(Row {
            kind,
            class,
            table: read_number(from)?,
            noncurrent_s: read_optional(from)?,
            locked_until_s: read_optional(from)?,
            idle_days_max: read_optional(from)?,
            key: read_text(from)?.into(),
        }))
    }
}
