//! The key ring: the cluster's keys for encrypting objects, in the control group. The keys are themselves encrypted
//! before they are proposed. None is ever deleted, since stored objects need it.

use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::{ClusterStatus, RingKey};
use crate::state::context::{ApplyResult, Context};
use crate::state::key::{self, Prefix};
use crate::state::{cluster_status, rows, site};
use crate::tables::Reader;

/// All keys, oldest first.
pub fn all(reader: &dyn Reader) -> Vec<RingKey> {
    rows::all(reader, &key::all(Prefix::RingKey))
}

/// Adds a key, unless another one got the number first.
pub(crate) fn add(context: &mut Context<'_>, number: u32, encrypted_key: &[u8]) -> ApplyResult {
    let newest = all(context.tables).last().map_or(0, |row| row.number);
    if encrypted_key.is_empty() {
        return Err(Rejection::Malformed);
    }
    if newest.checked_add(1) != Some(number) {
        return Err(Rejection::AlreadyExists);
    }
    let row = RingKey { number, encrypted_key: encrypted_key.to_vec(), created: context.now };
    rows::put(context.tables, key::ring_key(number), &row);
    Ok(Response::Done)
}

/// Records that all existing keys up to `number` have been exported.
pub(crate) fn note_export(context: &mut Context<'_>, number: u32) -> Response {
    let newest = all(context.tables).last().map_or(0, |row| row.number);
    let status = cluster_status::get(context.tables);
    let exported_ring_key = status.exported_ring_key.max(number.min(newest));
    let response = cluster_status::put(context, ClusterStatus { exported_ring_key, ..status });

    site::mirroring::refresh(context);
    response
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::Operation;
    use crate::state::tests::control::Control;

    #[test]
    fn keys_are_numbered_without_gaps_and_two_nodes_cannot_both_add_one() {
        let mut control = Control::new();
        let add = |number| Operation::AddRingKey { number, encrypted_key: vec![1] };
        assert_eq!(control.run(add(2)), Response::Rejected(Rejection::AlreadyExists));
        assert_eq!(control.run(add(1)), Response::Done);
        assert_eq!(control.run(add(1)), Response::Rejected(Rejection::AlreadyExists));
        assert_eq!(control.run(add(2)), Response::Done);
        assert_eq!(all(&control.tables).len(), 2);
        for (number, exported) in [(1, 1), (9, 2), (1, 2)] {
            control.run(Operation::NoteKeyExport { number });
            assert_eq!(cluster_status::get(&control.tables).exported_ring_key, exported);
        }
    }
}
