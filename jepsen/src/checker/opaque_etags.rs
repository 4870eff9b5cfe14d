//! Replaces the entity tags of SSE-KMS objects by the MD5 of their bodies.
//!
//! The checks of a key identify a body by its MD5. Under a named key, the server chooses another
//! entity tag for each write. Such a tag must still belong to one body only.

use std::collections::BTreeMap;

use super::register::full_name;
use super::registers::Registers;
use super::{Violation, ViolationKind};
use crate::operation::{Answer, Bytes, End, Operation, ReadResult, WriteResult};
use crate::workload::script::VERSIONED_BUCKET;

/// Whether a run gives this bucket named keys.
pub fn applies_to(bucket: &str) -> bool {
    bucket == VERSIONED_BUCKET
}

#[derive(Debug, Default)]
pub struct OpaqueEtags {
    /// The number of the body that each entity tag first came with.
    bodies: BTreeMap<String, u64>,
}

impl OpaqueEtags {
    pub fn replace(
        &mut self,
        operation: &mut Operation,
        registers: &Registers,
    ) -> Option<Violation> {
        let Operation { call, end: End::Ok(answer), .. } = operation else { return None };
        if !applies_to(&call.bucket) {
            return None;
        }

        let (etag, number) = match answer {
            Answer::Done(WriteResult { etag: Some(etag), .. }) => {
                (etag, call.request.body()?.number)
            }
            Answer::Found(ReadResult { etag, bytes: Bytes::Body(number), .. }) => (etag, *number),
            _ => return None,
        };
        let opaque = std::mem::replace(etag, registers.etag_of(number)?.to_owned());

        let first = *self.bodies.entry(opaque.clone()).or_insert(number);
        (first != number).then(|| {
            let detail = format!("etag {opaque} came with value {first} and with value {number}");
            Violation::new(ViolationKind::WrongBytes, &full_name(&call.bucket, &call.key), detail)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checker::sample;
    use crate::operation::Request;

    #[test]
    fn an_opaque_etag_belongs_to_one_body() {
        let mut registers = Registers::default();
        registers.declare(VERSIONED_BUCKET, "k", 1, "md5 of 1");
        registers.declare(VERSIONED_BUCKET, "k", 2, "md5 of 2");

        let found = |etag: &str, number| {
            let bytes = Bytes::Body(number);
            End::Ok(Answer::Found(ReadResult { etag: etag.to_owned(), bytes, position: None }))
        };
        let mut etags = OpaqueEtags::default();
        let mut read = |etag, number| {
            let mut operation = sample::operation(1, Request::Get, found(etag, number));
            VERSIONED_BUCKET.clone_into(&mut operation.call.bucket);
            let is_violation = etags.replace(&mut operation, &registers).is_some();
            (operation.end, is_violation)
        };

        assert_eq!(read("x", 1), (found("md5 of 1", 1), false));
        assert_eq!(read("y", 1), (found("md5 of 1", 1), false));
        assert_eq!(read("x", 2), (found("md5 of 2", 2), true));
    }
}
