//! Backups of the catalog: the rows of every group, and the keys that a restored cluster needs. The
//! bytes of objects stay on their backends, which keep for a while what nothing refers to any more.
//!
//! `file` is the format, `keys` seals the keys, and `create` makes a backup from running groups. `changes` are
//! what comes between two backups. The cluster stores both by itself (`workers::backups`), and
//! `recovery::restored` reads them.

pub mod changes;
pub mod create;
pub mod file;
pub mod keys;
