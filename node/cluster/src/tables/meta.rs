//! The reserved row in each Raft group's tables: the last applied log position, and the membership at that
//! point. It is written in the same batch as the other rows, so they always match.

use std::path::Path;

use vaultaire_proto::level::supported_command_level;

use crate::data_dir::recovery_hints;
use crate::error::Error;
use crate::journal::Position;

/// Sorts before every other row, since those start with a letter.
pub const META_KEY: &[u8] = &[0];

/// The format of a keyspace after a command was applied that older releases do not know. They would
/// read its rows and drop the parts that they do not know.
const FORMAT: u8 = 3;

/// The format until then, so that an older release can still be started.
const FORMAT_WITHOUT_LEVEL: u8 = 2;

/// The highest command level that releases with the older format can apply.
const LEVEL_WITHOUT_FORMAT: u32 = 3;

/// The format before `installed` was added.
const FORMAT_WITHOUT_INSTALLED: u8 = 1;

/// The format, and flags for the positions that are present.
const HEAD_BYTES: usize = 1 + 1;

const POSITION_BYTES: usize = 8 + 8;

const HAS_APPLIED: u8 = 1;
const HAS_INSTALLED: u8 = 2;

/// A log position that was applied.
pub type Applied = Position;

/// The content of the reserved row.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Meta {
    pub applied: Option<Applied>,
    /// The snapshot from another node with which these rows began. The log may begin after it.
    pub installed: Option<Applied>,
    /// The highest command level that was applied. A release that does not support it must not start.
    pub command_level: u32,
    /// The last applied membership, encoded by `raft::codec`.
    pub membership: Vec<u8>,
}

impl Meta {
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(HEAD_BYTES + 2 * POSITION_BYTES + self.membership.len());
        let has = |position: Option<Applied>, flag| if position.is_some() { flag } else { 0 };
        let has_new_level = self.command_level > LEVEL_WITHOUT_FORMAT;
        bytes.push(if has_new_level { FORMAT } else { FORMAT_WITHOUT_LEVEL });
        bytes.push(has(self.applied, HAS_APPLIED) | has(self.installed, HAS_INSTALLED));
        for position in [self.applied, self.installed] {
            let position = position.unwrap_or_default();
            bytes.extend_from_slice(&position.term.to_be_bytes());
            bytes.extend_from_slice(&position.index.to_be_bytes());
        }
        if has_new_level {
            bytes.extend_from_slice(&self.command_level.to_be_bytes());
        }
        bytes.extend_from_slice(&self.membership);
        bytes
    }

    /// Reads what any supported release wrote. Errors name `path`.
    pub fn decode(bytes: &[u8], path: &Path) -> Result<Self, Error> {
        let damaged = |problem: String| Error::Damaged {
            path: path.to_owned(),
            problem,
            advice: recovery_hints::RESTORE,
        };
        let cut = || damaged(format!("cut short ({} bytes of its reserved row)", bytes.len()));
        let format = match bytes.first() {
            Some(&format @ (FORMAT | FORMAT_WITHOUT_LEVEL | FORMAT_WITHOUT_INSTALLED)) => format,
            Some(&found) if found > FORMAT => {
                return Err(Error::DataDirNewer {
                    path: path.to_owned(),
                    found: u32::from(found),
                    supported: u32::from(FORMAT),
                });
            }
            Some(_) | None => return Err(damaged("without a readable format version".to_owned())),
        };
        let (&[_, flags], rest) = bytes.split_first_chunk::<HEAD_BYTES>().ok_or_else(cut)?;
        let (applied, rest) = position(rest, flags & HAS_APPLIED != 0).ok_or_else(cut)?;
        let (installed, rest) = match format {
            FORMAT_WITHOUT_INSTALLED => (None, rest),
            _ => position(rest, flags & HAS_INSTALLED != 0).ok_or_else(cut)?,
        };
        let (command_level, membership) = match format {
            FORMAT => {
                let (command_level, membership) = rest.split_first_chunk::<4>().ok_or_else(cut)?;
                (u32::from_be_bytes(*command_level), membership)
            }
            _ => (0, rest),
        };
        if command_level > supported_command_level() {
            return Err(Error::RowsNewer {
                path: path.to_owned(),
                found: command_level,
                supported: supported_command_level(),
            });
        }
        Ok(Self { applied, installed, command_level, membership: membership.to_vec() })
    }
}

/// Reads a position, which counts only if `present`, and returns the rest of the bytes.
fn position(bytes: &[u8], present: bool) -> Option<(Option<Applied>, &[u8])> {
    let (term, rest) = bytes.split_first_chunk::<8>()?;
    let (index, rest) = rest.split_first_chunk::<8>()?;
    let (term, index) = (u64::from_be_bytes(*term), u64::from_be_bytes(*index));
    Some((present.then_some(Applied { term, index }), rest))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use proptest::prelude::*;
    use vaultaire_proto::level::COMMAND_LEVEL;

    use super::*;

    proptest! {
        #[test]
        fn what_is_encoded_is_decoded(
            applied: Option<(u64, u64)>,
            installed: Option<(u64, u64)>,
            command_level in prop_oneof![Just(0), Just(COMMAND_LEVEL)],
            membership: Vec<u8>,
        ) {
            let of = |(term, index)| Applied { term, index };
            let meta = Meta { applied: applied.map(of), installed: installed.map(of), command_level, membership };
            prop_assert_eq!(Meta::decode(&meta.encode(), Path::new("rows")).unwrap(), meta);
        }
    }

    #[test]
    fn the_format_before_is_still_read() {
        let mut bytes = vec![1, 1];
        bytes.extend_from_slice(&7_u64.to_be_bytes());
        bytes.extend_from_slice(&9_u64.to_be_bytes());
        bytes.extend_from_slice(b"members");
        let applied = Some(Applied { term: 7, index: 9 });
        let expected =
            Meta { applied, installed: None, command_level: 0, membership: b"members".to_vec() };
        assert_eq!(Meta::decode(&bytes, Path::new("rows")).unwrap(), expected);
    }

    #[test]
    fn an_older_release_goes_on_until_something_new_was_applied() {
        let meta = |command_level| Meta { command_level, ..Meta::default() };
        assert_eq!(meta(LEVEL_WITHOUT_FORMAT).encode().first(), Some(&FORMAT_WITHOUT_LEVEL));
        assert_eq!(meta(COMMAND_LEVEL).encode().first(), Some(&FORMAT));
        let newer = Meta::decode(&meta(COMMAND_LEVEL + 1).encode(), Path::new("rows")).unwrap_err();
        assert!(matches!(newer, Error::RowsNewer { .. }), "{newer}");
    }

    #[test]
    fn newer_and_short_rows_are_refused() {
        let mut bytes = Meta::default().encode();
        for cut in [&bytes[..10], &[]] {
            assert!(matches!(Meta::decode(cut, Path::new("rows")), Err(Error::Damaged { .. })));
        }
        bytes[0] = FORMAT + 1;
        assert!(matches!(Meta::decode(&bytes, Path::new("rows")), Err(Error::DataDirNewer { .. })));
    }
}
