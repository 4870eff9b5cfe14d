//! Lists the parts of a multipart upload, and removes the upload with them.

use crate::command::Target;
use crate::id::UploadId;
use crate::row::UploadPart;
use crate::state::context::Context;
use crate::state::{key, retention, rows};
use crate::tables::Reader;

/// The parts of an open upload, in order.
pub fn list(reader: &dyn Reader, upload: UploadId) -> Vec<UploadPart> {
    rows::all(reader, &key::parts_of(upload))
}

/// Deletes the rows of an upload. Parts that are not in `kept` (sorted) become garbage.
pub(crate) fn remove_upload(
    context: &mut Context<'_>,
    target: &Target,
    upload: UploadId,
    kept: &[u16],
) {
    for row in list(context.tables, upload) {
        if kept.binary_search(&row.part.number).is_err() {
            retention::release_part(context, &row.part.blob);
        }
        context.tables.delete(&key::part(upload, row.part.number));
    }
    context.tables.delete(&key::upload(target.bucket, &target.key, upload));
}
