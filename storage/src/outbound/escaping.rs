//! Escapes paths and queries as AWS's signatures require.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

/// The characters that are escaped in a query, and in a path.
pub const ESCAPED: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');

pub const ESCAPED_IN_PATH: &AsciiSet = &ESCAPED.remove(b'/');

/// A query as it is signed and sent, with its question mark. Empty without parameters.
pub(crate) fn query_string(parameters: &[(&str, &str)]) -> String {
    let mut query = String::new();
    for (name, value) in parameters {
        query.push(if query.is_empty() { '?' } else { '&' });
        query.extend([*name, "="]);
        query.extend(utf8_percent_encode(value, ESCAPED));
    }
    query
}
