//! Extracts the few values that the cluster needs from a source bucket's XML responses. Clients get those
//! responses unchanged.

use std::collections::BTreeMap;

use quick_xml::escape::unescape;

use super::refusal::SourceError;
use crate::source_bucket::xml::{children, elements};

pub(super) fn garbled() -> SourceError {
    SourceError::Unreachable("its response is not valid S3 XML".to_owned())
}

/// The raw content of all elements at a path of element names.
fn inside(document: &[u8], path: &[&str]) -> Result<Vec<String>, SourceError> {
    let Some((first, rest)) = path.split_first() else { return Ok(Vec::new()) };
    let named =
        children(document).ok_or_else(garbled)?.into_iter().filter(|(name, _)| name == first);
    let mut found = Vec::new();
    for (_, inner) in named {
        match rest.is_empty() {
            true => found.push(inner),
            false => found.extend(inside(wrapped(&inner).as_bytes(), rest)?),
        }
    }
    Ok(found)
}

pub(super) fn wrapped(inner: &str) -> String {
    format!("<a>{inner}</a>")
}

/// The texts of all elements at the end of a path of names, with their white space.
pub fn texts(document: &[u8], path: &[&str]) -> Result<Vec<String>, SourceError> {
    let plain = |inner: String| unescape(&inner).map(String::from).unwrap_or(inner);
    Ok(inside(document, path)?.into_iter().map(plain).collect())
}

/// The same for elements with children: each is returned as a map from child name to text.
pub(super) fn records(
    document: &[u8],
    path: &[&str],
) -> Result<Vec<BTreeMap<String, String>>, SourceError> {
    Ok(inside(document, path)?.iter().map(|inner| elements(wrapped(inner).as_bytes())).collect())
}

/// The answer to GetObjectTagging.
pub fn tags(document: &[u8]) -> Result<Vec<(String, String)>, SourceError> {
    let tags = records(document, &["TagSet", "Tag"])?.into_iter();
    Ok(tags
        .map(|mut tag| ["Key", "Value"].map(|name| tag.remove(name).unwrap_or_default()).into())
        .collect())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn tags_are_read_as_they_are_or_not_at_all() {
        let document = "<?xml version=\"1.0\"?>\n<Tagging xmlns=\"x\">\n <TagSet><Tag><Value> a&amp;b </Value>\
                        <Key>k</Key></Tag><Tag><Key>empty</Key><Value/></Tag></TagSet></Tagging>";
        let pairs = [("k", " a&b "), ("empty", "")].map(|(key, value)| (key.into(), value.into()));
        assert_eq!(tags(document.as_bytes()).unwrap(), pairs);
        assert_eq!(tags(b"<Tagging><TagSet/></Tagging>").unwrap(), []);
        for end in 0..document.len() {
            assert!(tags(&document.as_bytes()[..end]).is_err(), "{end}");
        }
    }
}
