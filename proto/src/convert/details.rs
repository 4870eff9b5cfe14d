//! Encodes and decodes the protobuf message in the details of a gRPC status, which describes a failed blob request.

use prost::Message;

use crate::wire::v1::BlobFault;

pub fn encode_fault(fault: &BlobFault) -> Vec<u8> {
    fault.encode_to_vec()
}

/// None: the status is not about a blob, but for instance about the connection.
pub fn decode_fault(details: &[u8]) -> Option<BlobFault> {
    if details.is_empty() {
        return None;
    }
    BlobFault::decode(details).ok()
}
