//! Lists the objects, versions and uploads of a shard in key order, and merges the pages of several shards.

mod cursor;
pub mod merge;
mod objects;
mod uploads;
mod versions;

/// The common prefix that a key is rolled up into, if the delimiter occurs after the list's own
/// prefix.
pub fn rolled_up<'a>(key: &'a str, prefix: &str, delimiter: &str) -> Option<&'a str> {
    if delimiter.is_empty() {
        return None;
    }
    let rest = key.strip_prefix(prefix)?;
    let end = rest.find(delimiter)?.checked_add(delimiter.len())?.checked_add(prefix.len())?;
    key.get(..end)
}

/// Where a page of a list begins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PageStart {
    /// At the first key with the list's prefix.
    Prefix,
    /// Strictly after this key.
    After(String),
    /// Past every key with this prefix.
    PastPrefix(String),
}

/// Where the page after the marker `after` begins. If the marker is rolled up into a common prefix,
/// the page begins past it: it sorts before the marker, so it was listed already.
pub fn page_start(prefix: &str, delimiter: &str, after: &str) -> PageStart {
    if after.is_empty() || (after < prefix && !prefix.is_empty()) {
        return PageStart::Prefix;
    }
    match rolled_up(after, prefix, delimiter) {
        Some(common) => PageStart::PastPrefix(common.to_owned()),
        None => PageStart::After(after.to_owned()),
    }
}
