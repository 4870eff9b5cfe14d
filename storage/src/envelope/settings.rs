//! The storage class and Object Lock settings that an object had when a blob of it was written. They are
//! stored in the blob's label, so that salvage (re-creating objects whose metadata is lost) can restore them.
//! A later change of the lock reaches the label only with the next move or repair.
//!
//! | Bytes, little-endian | |
//! |---|---|
//! | 0 | the position of the class in `CLASSES` |
//! | 1 | flags: 1 governance retention, 2 compliance retention, 4 legal hold |
//! | 2 to 7 | the end of the retention, in milliseconds |

use bytes::{Buf, BufMut};
use vaultaire_proto::TimeMs;
use vaultaire_proto::object::Attributes;
use vaultaire_proto::object::guards::{Guards, Retention, RetentionMode};

pub(super) const BYTES: usize = 8;

/// Positions are stored, so a new class goes at the end. The first is STANDARD.
const CLASSES: [&str; 8] = [
    "",
    "REDUCED_REDUNDANCY",
    "STANDARD_IA",
    "ONEZONE_IA",
    "INTELLIGENT_TIERING",
    "GLACIER_IR",
    "GLACIER",
    "DEEP_ARCHIVE",
];

const GOVERNANCE: u8 = 1;
const COMPLIANCE: u8 = 2;
const LEGAL_HOLD: u8 = 4;

/// Six bytes reach beyond the year 9999, the last that an S3 date can name.
const TIME_BYTES: usize = 6;
const TIME_MAX_MS: u64 = (1 << 48) - 1;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Settings {
    class: u8,
    retention: Option<Retention>,
    legal_hold: bool,
}

impl Settings {
    /// A class that only another provider has counts as STANDARD.
    pub(super) fn of(attributes: &Attributes) -> Self {
        let class = (0..).zip(CLASSES).find(|(_, name)| *name == attributes.storage_class);

        Self {
            class: class.map_or(0, |(position, _)| position),
            retention: attributes.guards.retention,
            legal_hold: attributes.guards.legal_hold,
        }
    }

    pub fn to_attributes(self) -> Attributes {
        let Self { class, retention, legal_hold } = self;
        let class = CLASSES.get(usize::from(class)).copied().unwrap_or_default();

        Attributes {
            storage_class: class.to_owned(),
            guards: Guards { retention, legal_hold, ..Guards::default() },
            ..Attributes::default()
        }
    }

    pub(super) fn encode(self, fields: &mut Vec<u8>) {
        let mode = match self.retention.map(|retention| retention.mode) {
            None => 0,
            Some(RetentionMode::Governance) => GOVERNANCE,
            Some(RetentionMode::Compliance) => COMPLIANCE,
        };
        let until_ms = self.retention.map_or(0, |retention| retention.until.0);

        fields.put_u8(self.class);
        fields.put_u8(mode + u8::from(self.legal_hold) * LEGAL_HOLD);
        fields.put_uint_le(until_ms.min(TIME_MAX_MS), TIME_BYTES);
    }

    pub(super) fn split(bytes: &[u8]) -> Option<(Self, &[u8])> {
        let (mut fields, rest) = bytes.split_at_checked(BYTES)?;
        let class = fields.get_u8();
        let flags = fields.get_u8();
        let until = TimeMs(fields.get_uint_le(TIME_BYTES));

        let mode = match flags & (GOVERNANCE | COMPLIANCE) {
            0 => None,
            GOVERNANCE => Some(RetentionMode::Governance),
            _ => Some(RetentionMode::Compliance),
        };
        let retention = mode.map(|mode| Retention { mode, until });

        Some((Self { class, retention, legal_hold: flags & LEGAL_HOLD != 0 }, rest))
    }
}
