//! Converts the attributes stored with a blob, such as its object name, to and from messages between nodes.

use vaultaire_proto::wire::v1 as wire;
use vaultaire_storage::backend::BlobAttributes;
use vaultaire_storage::envelope::Envelope;

pub fn attributes_to_wire(attributes: BlobAttributes) -> wire::BlobAttributes {
    let BlobAttributes { bucket, key, version, size_bytes, content_type, encrypted_name, envelope } =
        attributes;
    let envelope = envelope.map(Envelope::encode).unwrap_or_default();
    wire::BlobAttributes {
        bucket,
        key,
        version,
        size_bytes,
        content_type,
        encrypted_name,
        envelope,
    }
}

pub fn attributes_from_wire(attributes: wire::BlobAttributes) -> BlobAttributes {
    let wire::BlobAttributes {
        bucket,
        key,
        version,
        size_bytes,
        content_type,
        encrypted_name,
        envelope,
    } = attributes;
    let envelope = Envelope::decode(&envelope);
    BlobAttributes { bucket, key, version, size_bytes, content_type, encrypted_name, envelope }
}
