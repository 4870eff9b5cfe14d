//! Remembers how far the copies on lost backends were examined for replicated versions.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use vaultaire_proto::object::Location;
use vaultaire_proto::{BackendId, GroupId};

/// For each lost backend and shard, the position up to which no copy belongs to a replicated version; `None` at the
/// end. A lost backend gets no new copies, so no row is examined twice.
#[derive(Debug, Default)]
pub struct LostCopies(pub(crate) Mutex<BTreeMap<(BackendId, GroupId), Option<Location>>>);
