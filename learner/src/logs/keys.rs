//! Decodes the URL-encoded keys of provider logs.

use std::borrow::Cow;

/// What a plus sign stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Plus {
    Itself,
    Space,
}

/// Decodes a key of a server access log. S3 encodes the path as the client sent it, already
/// encoded: a space becomes `%2520`. So it is decoded twice. Lines about S3's own actions may be
/// encoded only once. For them this changes only keys that contain a `%` with two hexadecimal
/// digits, and always in the same way.
pub fn of_a_server_log(key: &str) -> Cow<'_, str> {
    match decoded(key, Plus::Space) {
        Cow::Borrowed(once) => decoded(once, Plus::Itself),
        Cow::Owned(once) => Cow::Owned(decoded(&once, Plus::Itself).into_owned()),
    }
}

/// Decodes once. Invalid escapes are left alone, and so is a text that would not be UTF-8.
pub fn decoded(text: &str, plus: Plus) -> Cow<'_, str> {
    let is_coded = |byte: &u8| *byte == b'%' || (*byte == b'+' && plus == Plus::Space);
    if !text.as_bytes().iter().any(is_coded) {
        return Cow::Borrowed(text);
    }
    let mut decoded = Vec::with_capacity(text.len());
    let mut rest = text.as_bytes();
    while let Some((first, after)) = rest.split_first() {
        let (byte, after) = match first {
            b'%' => escaped(after).unwrap_or((*first, after)),
            b'+' if plus == Plus::Space => (b' ', after),
            _ => (*first, after),
        };
        decoded.push(byte);
        rest = after;
    }
    String::from_utf8(decoded).map_or(Cow::Borrowed(text), Cow::Owned)
}

/// The byte of two hexadecimal digits, and the rest.
fn escaped(digits: &[u8]) -> Option<(u8, &[u8])> {
    let (digits, after) = digits.split_at_checked(2)?;
    let mut byte = [0_u8];
    hex::decode_to_slice(digits, &mut byte).ok()?;
    Some((byte[0], after))
}

/// The decoded value of a parameter in the query of a URI.
pub fn query_value<'a>(uri: &'a str, name: &str) -> Option<Cow<'a, str>> {
    let (_, query) = uri.split_once('?')?;
    let mut fields = query.split('&').filter_map(|field| field.split_once('='));

    let (_, value) = fields.find(|(field, _)| field.eq_ignore_ascii_case(name))?;
    Some(decoded(value, Plus::Itself))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_decoded_as_often_as_they_were_encoded() {
        assert_eq!(of_a_server_log("photos/2019/08/puppy.jpg"), "photos/2019/08/puppy.jpg");
        assert_eq!(of_a_server_log("my%2520holiday.jpg"), "my holiday.jpg");
        assert_eq!(of_a_server_log("my%20holiday.jpg"), "my holiday.jpg");
        assert_eq!(of_a_server_log("a%252Bb"), "a+b");
        assert_eq!(of_a_server_log("a%2Bb"), "a+b");
        assert_eq!(of_a_server_log("100%2525"), "100%");
        assert_eq!(of_a_server_log("gr%25C3%25BC%25C3%259Fe"), "grüße");
        assert_eq!(decoded("my+holiday", Plus::Space), "my holiday");
        assert_eq!(decoded("my+holiday", Plus::Itself), "my+holiday");
    }

    #[test]
    fn what_is_no_encoding_stays() {
        for text in ["100%", "%zz", "%4", "%ff", "a%C3"] {
            assert_eq!(decoded(text, Plus::Itself), text);
        }
    }
}
