//! Converts a blob's attributes to metadata that every S3 store keeps. Metadata is ASCII, and
//! object keys are any Unicode. What does not fit is left out, since the catalog has it anyway.

use std::borrow::Cow;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use object_store::{Attribute, AttributeValue};

use crate::backend::{BackendKind, BlobAttributes};
use crate::envelope::Envelope;

const BUCKET: &str = "vaultaire-bucket";
const KEY: &str = "vaultaire-key-base64";
const VERSION: &str = "vaultaire-version";
const SIZE: &str = "vaultaire-size";
const ENVELOPE: &str = "vaultaire-envelope";
const ENCRYPTED_NAME: &str = "vaultaire-sealed-name";

/// All user metadata of a blob must stay below 2 KB; a key of 1,024 bytes still fits, also encrypted.
const VALUE_BYTES_MAX: usize = 1700;

/// Azure requires metadata names to be identifiers, without hyphens.
fn at_azure(name: &str) -> Cow<'static, str> {
    name.replace('-', "_").into()
}

/// Converts a metadata name to the form that the provider allows.
pub fn name_at(kind: BackendKind, name: &str) -> Cow<'static, str> {
    match kind {
        BackendKind::Azure => at_azure(name),
        _ => name.to_owned().into(),
    }
}

pub fn to_metadata(attributes: &BlobAttributes, kind: BackendKind) -> object_store::Attributes {
    let mut metadata = object_store::Attributes::new();
    let mut insert = |name: &'static str, value: String| {
        if !value.is_empty() && value.len() <= VALUE_BYTES_MAX && value.is_ascii() {
            metadata.insert(Attribute::Metadata(name_at(kind, name)), AttributeValue::from(value));
        }
    };

    // Releases that predate envelopes read only plain names.
    if let Some(envelope) = attributes.envelope {
        insert(ENVELOPE, URL_SAFE_NO_PAD.encode(envelope.encode()));
        if let Some(encrypted) = attributes.encrypted_name.as_ref().filter(|name| !name.is_empty())
        {
            insert(ENCRYPTED_NAME, URL_SAFE_NO_PAD.encode(encrypted));
            return metadata;
        }
    }

    insert(BUCKET, attributes.bucket.clone());
    insert(KEY, URL_SAFE_NO_PAD.encode(&attributes.key));
    insert(VERSION, attributes.version.clone());
    insert(SIZE, attributes.size_bytes.map(|size| size.to_string()).unwrap_or_default());
    let content_type = attributes.content_type.as_ref();
    if let Some(text) = content_type.filter(|text| http::HeaderValue::from_str(text).is_ok()) {
        metadata.insert(Attribute::ContentType, AttributeValue::from(text.clone()));
    }
    metadata
}

/// The attributes that a blob was sent with. Missing and foreign values are empty.
pub fn from_metadata(metadata: &object_store::Attributes) -> BlobAttributes {
    let text = |name: &'static str| {
        let value = metadata.get(&Attribute::Metadata(name.into()));
        let value = value.or_else(|| metadata.get(&Attribute::Metadata(at_azure(name))));
        value.map(|value| value.as_ref().to_owned()).unwrap_or_default()
    };
    let bytes = |name| URL_SAFE_NO_PAD.decode(text(name)).ok().filter(|bytes| !bytes.is_empty());
    let key = bytes(KEY);
    BlobAttributes {
        bucket: text(BUCKET),
        key: key.and_then(|key| String::from_utf8(key).ok()).unwrap_or_default(),
        version: text(VERSION),
        size_bytes: text(SIZE).parse().ok(),
        content_type: metadata.get(&Attribute::ContentType).map(|value| value.as_ref().to_owned()),
        encrypted_name: bytes(ENCRYPTED_NAME),
        envelope: bytes(ENVELOPE).and_then(|bytes| Envelope::decode(&bytes)),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use vaultaire_proto::TimeMs;
    use vaultaire_proto::object::Blob;

    use super::*;
    use crate::label;
    use crate::pipeline::encrypt::MasterKey;

    proptest! {
        #[test]
        fn attributes_round_trip(key in ".{0,200}", bucket in "[a-z0-9.-]{3,63}", size: Option<u64>) {
            let attributes = BlobAttributes {
                bucket,
                key,
                version: "01".to_owned(),
                size_bytes: size,
                content_type: Some("text/plain".to_owned()),
                encrypted_name: None,
                envelope: None,
            };
            for kind in [BackendKind::S3, BackendKind::Azure, BackendKind::Google] {
                let metadata = to_metadata(&attributes, kind);
                for (_name, value) in &metadata {
                    prop_assert!(value.is_ascii());
                }
                prop_assert_eq!(&from_metadata(&metadata), &attributes);
            }
        }
    }

    #[test]
    fn a_store_gets_only_the_encrypted_name_of_an_encrypted_object() {
        let master = MasterKey::new(1, [7; 32]);
        let names = BlobAttributes {
            bucket: "b".repeat(63),
            key: "k".repeat(1024),
            version: format!("part 10000 of upload {}", "u".repeat(64)),
            size_bytes: Some(5 << 30),
            envelope: Some(Envelope::of(&Blob::default(), TimeMs(1))),
            ..BlobAttributes::default()
        };

        let encrypted = label::encrypt(&names, &master, &[3; 32]);
        let stored = from_metadata(&to_metadata(&encrypted, BackendKind::S3));
        assert!(stored.key.is_empty() && stored.bucket.is_empty());
        assert_eq!(stored.envelope, names.envelope);

        let opened = label::open(&stored.encrypted_name.unwrap(), &master, &[3; 32]).unwrap();
        assert_eq!(opened.key, names.key);
    }

    #[test]
    fn what_no_header_can_hold_is_left_out() {
        let attributes = BlobAttributes {
            version: "x".repeat(VALUE_BYTES_MAX + 1),
            content_type: Some("broken\nheader".to_owned()),
            ..BlobAttributes::default()
        };
        assert!(to_metadata(&attributes, BackendKind::S3).is_empty());
    }
}
