//! Reads a header that a request may send only once.

use http::HeaderMap;
use http::header::AsHeaderName;

/// The value of a header that was sent once.
pub(crate) fn value(headers: &HeaderMap, name: impl AsHeaderName) -> Option<&str> {
    let mut values = headers.get_all(name).into_iter();
    str::from_utf8(values.next().filter(|_| values.next().is_none())?.as_bytes()).ok()
}
