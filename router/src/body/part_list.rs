//! Parses the body of CompleteMultipartUpload. Clients name its root element in several ways, and some send parts
//! back as ListParts described them. The parser of s3s refuses both.

use s3s::dto;
use s3s::xml::{DeError, DeResult, Deserialize, DeserializeContent, Deserializer};

use crate::markup;

#[derive(Debug)]
pub struct PartList(pub Vec<dto::CompletedPart>);

impl<'xml> Deserialize<'xml> for PartList {
    fn deserialize(xml: &mut Deserializer<'xml>) -> DeResult<Self> {
        let mut parts = Vec::new();

        xml.element(|xml, _root| {
            xml.for_each_element(|xml, name| {
                if name == b"Part" {
                    parts.push(part(xml)?);
                    return Ok(());
                }

                markup::skip_element(xml)
            })
        })?;

        Ok(Self(parts))
    }
}

fn part(xml: &mut Deserializer<'_>) -> DeResult<dto::CompletedPart> {
    let mut part = dto::CompletedPart::default();

    xml.for_each_element(|xml, name| match name {
        b"PartNumber" => read_once(xml, &mut part.part_number),
        b"ETag" => read_once(xml, &mut part.e_tag),
        b"ChecksumCRC32" => read_once(xml, &mut part.checksum_crc32),
        b"ChecksumCRC32C" => read_once(xml, &mut part.checksum_crc32c),
        b"ChecksumCRC64NVME" => read_once(xml, &mut part.checksum_crc64nvme),
        b"ChecksumSHA1" => read_once(xml, &mut part.checksum_sha1),
        b"ChecksumSHA256" => read_once(xml, &mut part.checksum_sha256),
        // These only describe the part, which its number and ETag identify.
        b"Size" | b"LastModified" => xml.text(|_| Ok(())),
        _ => Err(DeError::UnexpectedTagName),
    })?;

    Ok(part)
}

fn read_once<'xml, T>(xml: &mut Deserializer<'xml>, field: &mut Option<T>) -> DeResult
where
    T: DeserializeContent<'xml>,
{
    if field.replace(xml.content()?).is_some() {
        return Err(DeError::DuplicateField);
    }

    Ok(())
}
