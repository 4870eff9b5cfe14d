//! Rows of packs: blobs that hold several small objects.

use crate::object::{Blob, Location};
use crate::row::pack::PackUsage;
use crate::row::{BlobRow, BlobState};
use crate::state::context::Context;
use crate::state::{key, rows};

/// Whether a member that was found on a backend may become live: its pack has no row, or was itself found after a
/// rollback. Members of any other pack have been live before (I2).
pub(crate) fn takes_found(context: &Context<'_>, pack: Location) -> bool {
    context.tables.get(&key::blob(pack)).is_none()
        || find(context, pack).is_some_and(|(_, usage)| usage.is_found)
}

/// The size, the checksum and the usage of a pack that is in use.
pub(crate) fn find(context: &Context<'_>, pack: Location) -> Option<(Blob, PackUsage)> {
    let BlobRow { size_bytes, crc64nvme, state: BlobState::Pack(usage) } =
        rows::get(context.tables, &key::blob(pack))?
    else {
        return None;
    };
    Some((Blob { size_bytes, crc64nvme, ..Blob::default() }, usage))
}

pub(crate) fn update(
    context: &mut Context<'_>,
    pack: Location,
    change: impl FnOnce(&mut PackUsage),
) -> Option<(Blob, PackUsage)> {
    let (whole, mut usage) = find(context, pack)?;
    change(&mut usage);
    let row = BlobRow {
        size_bytes: whole.size_bytes,
        crc64nvme: whole.crc64nvme,
        state: BlobState::Pack(usage),
    };
    rows::put(context.tables, key::blob(pack), &row);
    Some((whole, usage))
}
