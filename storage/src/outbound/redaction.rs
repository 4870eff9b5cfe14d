//! Removes secrets from a URL that an operator has entered, before listings, errors and records show it.

/// Replaces each hidden part.
pub const REDACTED: &str = "***";

/// Shorter path segments are taken for names.
const TOKEN_CHARS_MIN: usize = 16;

/// Hides the user and password, the query, the fragment, and path segments that look like tokens.
///
/// The text is not parsed as a URL, because errors show exactly those URLs that are invalid.
pub fn redact_url(text: &str) -> String {
    let scheme = text.split_inclusive("://").next().filter(|start| is_scheme(start)).unwrap_or("");
    let rest = text.strip_prefix(scheme).unwrap_or(text);

    match rest.rsplit_once('@') {
        None => format!("{scheme}{}", redact_resource(rest)),
        // Either a password has an unescaped delimiter, or the `@` is in the path or query. So the
        // secret can be on either side.
        Some((before, _)) if before.contains(['/', '?', '#']) => format!("{scheme}{REDACTED}"),
        Some((_, resource)) => format!("{scheme}{REDACTED}@{}", redact_resource(resource)),
    }
}

fn is_scheme(text: &str) -> bool {
    text.strip_suffix("://").is_some_and(|name| name.bytes().all(|b| b.is_ascii_alphanumeric()))
}

/// `text` begins with the host. A semicolon separates the fields of an Azure connection string.
fn redact_resource(text: &str) -> String {
    let (address, parameters) = text.split_at(text.find(['?', '#', ';']).unwrap_or(text.len()));
    let mut segments = address.split('/');
    let mut shown = segments.next().unwrap_or_default().to_owned();

    for segment in segments {
        shown.push('/');
        shown.push_str(if is_token(segment) { REDACTED } else { segment });
    }

    if let Some(delimiter) = parameters.chars().next() {
        shown.push(delimiter);
        shown.push_str(REDACTED);
    }
    shown
}

/// Chat and automation services authenticate a webhook by a random segment of its path.
fn is_token(segment: &str) -> bool {
    let is_word =
        |word: &str| word.len() < TOKEN_CHARS_MIN && word.bytes().all(|b| b.is_ascii_lowercase());

    segment.len() >= TOKEN_CHARS_MIN && !segment.split(['-', '_', '.']).all(is_word)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_without_secrets_is_unchanged() {
        for url in [
            "",
            "example.com:9000",
            "http://[::1]:9000/",
            "https://s3.eu-central-1.example.com/v2/object-created-events",
            "s3://photos/größe",
        ] {
            assert_eq!(redact_url(url), url);
        }
    }

    #[test]
    fn secrets_are_hidden_in_valid_and_invalid_urls() {
        for (url, shown) in [
            ("https://me:secret@host/hook", "https://***@host/hook"),
            ("https://secret@host", "https://***@host"),
            ("https://me:sec@ret@host:port", "https://***@host:port"),
            ("me:secret@host", "***@host"),
            ("me:sec://ret@host", "***"),
            ("https://me:sec/ret@host", "https://***"),
            ("https://host?to=a@b&sig=secret", "https://***"),
            ("https://host/hook?sig=secret", "https://host/hook?***"),
            ("https://host#secret", "https://host#***"),
            ("https://host/T01/a1B2c3D4e5F6g7H8/send", "https://host/T01/***/send"),
            ("https://host/qwertzuiopasdfghjk", "https://host/***"),
            ("AccountName=a;AccountKey=secret", "AccountName=a;***"),
        ] {
            assert_eq!(redact_url(url), shown);
        }
    }
}
