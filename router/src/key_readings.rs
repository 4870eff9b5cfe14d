//! Finds the other keys that a source bucket may take a key for. A store or a proxy may resolve `a/../b` to `b`.

use std::collections::BTreeSet;

use crate::error::Error;
use crate::error::code::Code;

/// Refuses a key that may be taken for the bucket itself, or for something outside it.
pub fn other_readings(key: &str) -> Result<BTreeSet<String>, Error> {
    readings(key).filter(|others| !others.contains("")).ok_or_else(leaves_bucket)
}

pub(crate) fn leaves_bucket() -> Error {
    Error::with(
        Code::InvalidArgument,
        "In an adopted bucket, dots and slashes in a key must not resolve to the bucket root or \
         above; request such a key from the source bucket directly.",
    )
}

/// The other paths that a store may resolve this one to. None: one of them is outside the bucket.
pub(crate) fn readings(path: &str) -> Option<BTreeSet<String>> {
    let is_odd = |segment: &str| ["", ".", ".."].contains(&segment);
    let mut others = BTreeSet::new();
    if !path.strip_suffix('/').unwrap_or(path).split(['/', '\\']).any(is_odd) {
        return Some(others);
    }
    for spelling in [path.to_owned(), path.replace('\\', "/")] {
        let merged = without_empty_segments(&spelling);
        let resolved = without_dots(&spelling)?;
        others.extend([
            without_empty_segments(&resolved),
            without_dots(&merged)?,
            resolved,
            merged,
        ]);
    }
    others.remove(path);
    Some(others)
}

fn without_empty_segments(path: &str) -> String {
    path.split_inclusive('/').filter(|segment| *segment != "/").collect()
}

fn without_dots(path: &str) -> Option<String> {
    let mut kept = Vec::new();
    for segment in path.split_inclusive('/') {
        match segment.trim_end_matches('/') {
            "." => {}
            ".." => _ = kept.pop()?,
            _ => kept.push(segment),
        }
    }
    Some(kept.concat())
}
