//! The little that is read of an origin's documents. Clients get them as they are.

use std::collections::BTreeMap;

use quick_xml::Reader;
use quick_xml::escape::unescape;
use quick_xml::events::Event;

use super::refusal::OriginError;

/// The name of an element, and what stands between its tags.
type Element = (String, String);

/// The children of the outermost element. None: it is no XML, or it was cut off.
pub(super) fn children(document: &[u8]) -> Option<Vec<Element>> {
    let text = str::from_utf8(document).ok()?;
    let (mut reader, mut found, mut is_inside) = (Reader::from_str(text), Vec::new(), false);
    loop {
        match reader.read_event().ok()? {
            Event::Start(start) if is_inside => {
                let span = reader.read_to_end(start.name()).ok()?;
                let inner = text.get(span.start.try_into().ok()?..span.end.try_into().ok()?)?;
                let name = String::from_utf8_lossy(start.local_name().as_ref()).into_owned();
                found.push((name, inner.to_owned()));
            }
            Event::Start(_) => is_inside = true,
            Event::Empty(_) if !is_inside => return Some(found),
            Event::Empty(empty) => {
                found.push((
                    String::from_utf8_lossy(empty.local_name().as_ref()).into_owned(),
                    String::new(),
                ));
            }
            Event::End(_) => return Some(found),
            Event::Eof => return None,
            _ => {}
        }
    }
}

/// The texts in a flat document, such as an error, by their names.
pub(super) fn elements(document: &[u8]) -> BTreeMap<String, String> {
    let texts = children(document).unwrap_or_default().into_iter();
    texts.filter_map(|(name, inner)| Some((name, unescape(&inner).ok()?.into_owned()))).collect()
}

pub(super) fn garbled() -> OriginError {
    OriginError::Unreachable("its response is not valid S3 XML".to_owned())
}

/// What stands in all elements at the end of a path of names.
fn inside(document: &[u8], path: &[&str]) -> Result<Vec<String>, OriginError> {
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
pub fn texts(document: &[u8], path: &[&str]) -> Result<Vec<String>, OriginError> {
    let plain = |inner: String| unescape(&inner).map(String::from).unwrap_or(inner);
    Ok(inside(document, path)?.into_iter().map(plain).collect())
}

/// The same for elements that hold others, each with the texts of these by their names.
pub(super) fn records(
    document: &[u8],
    path: &[&str],
) -> Result<Vec<BTreeMap<String, String>>, OriginError> {
    Ok(inside(document, path)?.iter().map(|inner| elements(wrapped(inner).as_bytes())).collect())
}

/// The answer to GetObjectTagging.
pub fn tags(document: &[u8]) -> Result<Vec<(String, String)>, OriginError> {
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
