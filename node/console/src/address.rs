//! Builds the URLs of console pages.

use vaultaire_router::attributes::url_encode;

/// A URL whose query has those fields that are not empty.
pub fn link(path: &str, fields: &[(&str, &str)]) -> String {
    let mut link = path.to_owned();
    for (name, value) in fields.iter().filter(|(_, value)| !value.is_empty()) {
        link.push(if link.contains('?') { '&' } else { '?' });
        link.extend([url_encode(name), "=".to_owned(), url_encode(value)]);
    }
    link
}
