//! What a blob says of itself, as messages between nodes carry it.

use vaultaire_proto::wire::v1 as wire;
use vaultaire_storage::backend::BlobAttributes;

pub fn attributes_to_wire(attributes: BlobAttributes) -> wire::BlobAttributes {
    let BlobAttributes { bucket, key, version, size_bytes, content_type, sealed_name } = attributes;
    wire::BlobAttributes { bucket, key, version, size_bytes, content_type, sealed_name }
}

pub fn attributes_from_wire(attributes: wire::BlobAttributes) -> BlobAttributes {
    let wire::BlobAttributes { bucket, key, version, size_bytes, content_type, sealed_name } =
        attributes;
    BlobAttributes { bucket, key, version, size_bytes, content_type, sealed_name }
}
