//! Encodes a blob's label: its bucket, key, version and envelope (facts for recovery), stored beside its
//! bytes. The catalog has the same information. Labels let objects be re-created after the catalog is lost.

use crc_fast::crc32_iscsi as crc32c;

use crate::backend::BlobAttributes;
use crate::envelope::Envelope;
use crate::pipeline::encrypt::{self, MasterKey};

/// The first byte identifies the format. A plain label continues with bucket, version, size and key,
/// separated by zero bytes. Only the key may contain a zero.
const PLAIN: u8 = 1;
const ENCRYPTED: u8 = 2;

/// Followed by the envelope, a plain or encrypted label, and the CRC-32C of all bytes before it.
const ENVELOPED: u8 = 3;

/// Returns no bytes if there are no attributes to store.
pub fn encode(attributes: &BlobAttributes) -> Vec<u8> {
    let names = encode_names(attributes);
    let Some(envelope) = attributes.envelope else { return names };

    let mut label = [&[ENVELOPED][..], &envelope.encode(), &names].concat();
    label.extend(crc32c(&label).to_le_bytes());
    label
}

fn encode_names(attributes: &BlobAttributes) -> Vec<u8> {
    match &attributes.encrypted_name {
        Some(encrypted) if encrypted.is_empty() => Vec::new(),
        Some(encrypted) => [&[ENCRYPTED], encrypted.as_slice()].concat(),
        None => plain(attributes),
    }
}

fn plain(attributes: &BlobAttributes) -> Vec<u8> {
    let BlobAttributes { bucket, key, version, size_bytes, .. } = attributes;
    if key.is_empty() {
        return Vec::new();
    }
    let size = size_bytes.map(|size| size.to_string()).unwrap_or_default();
    let text = [bucket.as_str(), version, &size, key].join("\0");
    [&[PLAIN], text.as_bytes()].concat()
}

/// `None`: it is no label, a corrupt one, or one in a newer format.
pub fn decode(label: &[u8]) -> Option<BlobAttributes> {
    if label.first() != Some(&ENVELOPED) {
        return decode_names(label);
    }

    let (checked, checksum) = label.split_last_chunk()?;
    if crc32c(checked) != u32::from_le_bytes(*checksum) {
        return None;
    }

    let (envelope, names) = Envelope::split(checked.get(1..)?)?;
    Some(BlobAttributes { envelope: Some(envelope), ..decode_names(names).unwrap_or_default() })
}

fn decode_names(label: &[u8]) -> Option<BlobAttributes> {
    let (format, rest) = label.split_first()?;
    match *format {
        ENCRYPTED => Some(BlobAttributes {
            encrypted_name: Some(rest.to_vec()),
            ..BlobAttributes::default()
        }),
        PLAIN => {
            let text = std::str::from_utf8(rest).ok()?;
            let mut fields = text.splitn(4, '\0').map(str::to_owned);
            let (bucket, version, size) = (fields.next()?, fields.next()?, fields.next()?);
            Some(BlobAttributes {
                bucket,
                version,
                size_bytes: size.parse().ok(),
                key: fields.next()?,
                ..BlobAttributes::default()
            })
        }
        _ => None,
    }
}

/// Encrypts the names of an encrypted blob with its master key. Without an envelope the nonce is fixed, so
/// the names of such a blob may be encrypted only once.
pub fn encrypt(attributes: &BlobAttributes, master: &MasterKey, salt: &[u8; 32]) -> BlobAttributes {
    let names = plain(attributes);
    let encrypted = if attributes.envelope.is_some() {
        encrypt::encrypt_name(master, salt, &names)
    } else {
        encrypt::encrypt_text(master, salt, &names)
    };
    BlobAttributes { encrypted_name: Some(encrypted), ..attributes.clone() }
}

/// Decrypts the names of an encrypted blob. `None`: it has none, or this is the wrong key.
pub fn open(encrypted_name: &[u8], master: &MasterKey, salt: &[u8; 32]) -> Option<BlobAttributes> {
    let names = encrypt::open_name(master, salt, encrypted_name)
        .or_else(|_| encrypt::open_text(master, salt, encrypted_name));
    decode_names(&names.ok()?)
}

#[cfg(test)]
mod tests {
    use vaultaire_proto::TimeMs;
    use vaultaire_proto::object::Blob;

    use super::*;

    #[test]
    fn a_corrupt_label_with_an_envelope_names_no_object() {
        let envelope = Some(Envelope::of(&Blob::default(), TimeMs(5)));
        let attributes = BlobAttributes { key: "k".to_owned(), envelope, ..Default::default() };
        let label = encode(&attributes);
        assert_eq!(decode(&label), Some(attributes));

        for place in 0..label.len() {
            let mut corrupt = label.clone();
            corrupt[place] ^= 8;
            assert_eq!(decode(&corrupt), None);
        }
    }

    #[test]
    fn labels_are_read_as_they_were_written() {
        let attributes = BlobAttributes {
            bucket: "b".to_owned(),
            key: "a\0b/\u{e9}".to_owned(),
            version: "part 3 of upload u".to_owned(),
            size_bytes: Some(7),
            ..BlobAttributes::default()
        };
        assert_eq!(decode(&encode(&attributes)), Some(attributes.clone()));
        assert_eq!(encode(&BlobAttributes::default()), Vec::<u8>::new());
        assert_eq!((decode(&[]), decode(&[PLAIN, b'b']), decode(&[9, 9])), (None, None, None));

        let (master, salt) = (MasterKey::new(1, [7; 32]), [3; 32]);
        let label = encode(&encrypt(&attributes, &master, &salt));
        assert!(!label.windows(6).any(|part| part == b"upload"), "no plain name lies there");
        let encrypted = decode(&label).unwrap().encrypted_name.unwrap();
        assert_eq!(open(&encrypted, &master, &salt), Some(attributes));
        assert_eq!(open(&encrypted, &MasterKey::new(1, [8; 32]), &salt), None);
    }
}
