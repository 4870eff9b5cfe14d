//! Tags of objects and buckets, from headers and XML, with S3's rules.

use s3s::dto;
use s3s::xml::{DeError, DeResult, Deserialize, Deserializer};

use crate::error::Error;
use crate::error::code::Code;
use crate::query::Query;
use crate::{limits, markup};

/// The kind of resource that has the tags.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tagged {
    Object,
    Bucket,
}

impl Tagged {
    fn tags_max(self) -> usize {
        match self {
            Self::Object => limits::TAGS_MAX,
            Self::Bucket => limits::BUCKET_TAGS_MAX,
        }
    }
}

/// The document that sets tags. SDKs omit an empty `TagSet`, which s3s requires.
#[derive(Debug)]
pub struct Tagging(pub dto::TagSet);

impl<'xml> Deserialize<'xml> for Tagging {
    fn deserialize(xml: &mut Deserializer<'xml>) -> DeResult<Self> {
        let mut tag_set = None;

        xml.named_element("Tagging", |xml| {
            xml.for_each_element(|xml, name| match name {
                b"TagSet" if tag_set.is_some() => Err(DeError::DuplicateField),
                b"TagSet" => xml.list_content("Tag").map(|tags| tag_set = Some(tags)),
                _ => markup::skip_element(xml),
            })
        })?;

        Ok(Self(tag_set.unwrap_or_default()))
    }
}

/// Reads an object's tags from the value of `x-amz-tagging`.
pub fn of_header(value: &str) -> Result<Vec<(String, String)>, Error> {
    let query = Query::parse(value).ok_or_else(|| Error::new(Code::InvalidTag))?;
    let tags = query.iter().map(|(key, value)| (key.to_owned(), value.to_owned()));
    check(tags.collect(), Tagged::Object)
}

/// Reads tags from XML.
pub fn of_xml(tag_set: dto::TagSet, tagged: Tagged) -> Result<Vec<(String, String)>, Error> {
    let tags = tag_set.into_iter().map(|tag| {
        let key = tag.key.ok_or_else(|| Error::new(Code::MalformedXML))?;
        Ok((key, tag.value.ok_or_else(|| Error::new(Code::MalformedXML))?))
    });
    check(tags.collect::<Result<_, Error>>()?, tagged)
}

/// Writes tags as XML. A set has no order, so it is sorted to be the same in every response.
pub fn to_xml(mut tags: Vec<(String, String)>) -> dto::TagSet {
    tags.sort_unstable();
    let tags = tags.into_iter();
    tags.map(|(key, value)| dto::Tag { key: Some(key), value: Some(value) }).collect()
}

fn check(tags: Vec<(String, String)>, tagged: Tagged) -> Result<Vec<(String, String)>, Error> {
    let max = tagged.tags_max();
    if tags.len() > max {
        let message = format!("{tagged:?} tags cannot be greater than {max}");
        return Err(
            Error::with(Code::InvalidTag, message).detail("TagCount", tags.len().to_string())
        );
    }
    for (place, (key, value)) in tags.iter().enumerate() {
        let lengths_fit = (1..=limits::TAG_KEY_CHARS_MAX).contains(&key.chars().count())
            && value.chars().count() <= limits::TAG_VALUE_CHARS_MAX;
        let repeated = tags.iter().take(place).any(|(other, _)| other == key);
        if !lengths_fit || repeated || key.starts_with("aws:") {
            return Err(Error::new(Code::InvalidTag).detail("TagKey", key.as_str()));
        }
    }
    Ok(tags)
}
