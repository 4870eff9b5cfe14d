//! The decoded query of a request. `+` is a space, as for SDKs and the signature check of s3s.

use std::borrow::Cow;
use std::collections::BTreeSet;

use percent_encoding::percent_decode;
use vaultaire_proto::VersionId;
use vaultaire_proto::object::selector::VersionSelector;

use crate::error::Error;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Query(Vec<(String, String)>);

impl Query {
    /// Returns `None` if a part is not UTF-8.
    pub fn parse(text: &str) -> Option<Self> {
        let mut pairs = Vec::new();
        for pair in text.split('&').filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            pairs.push((decode(name)?.into_owned(), decode(value)?.into_owned()));
        }
        Some(Self(pairs))
    }

    /// The first value of a parameter. The gate refuses requests that repeat one with an effect.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|(given, _)| given == name).map(|(_, value)| value.as_str())
    }

    /// Whether a parameter was sent, with or without a value.
    pub fn has(&self, name: &str) -> bool {
        self.get(name).is_some()
    }

    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// A parameter with an effect that was sent twice. A URL can hold some 30,000 from a client that
    /// is not yet authenticated, so they are not compared with each other.
    pub fn repeated(&self, has_effect: impl Fn(&str) -> bool) -> Option<&str> {
        let mut seen = BTreeSet::new();
        let names = self.0.iter().map(|(name, _)| name.as_str());
        names.filter(|name| has_effect(name)).find(|name| !seen.insert(*name))
    }
}

impl<'a> FromIterator<(&'a str, &'a str)> for Query {
    fn from_iter<I: IntoIterator<Item = (&'a str, &'a str)>>(pairs: I) -> Self {
        Self(pairs.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect())
    }
}

/// Parses `versionId`, which may be the alias of a migrated version.
pub fn version(text: Option<&str>) -> Result<Option<VersionSelector>, Error> {
    match text {
        None => Ok(None),
        Some("null") => Ok(Some(VersionSelector::Null)),
        Some(text) => {
            let id = VersionId::of_name(text).ok_or_else(|| invalid_version(text))?;
            Ok(Some(VersionSelector::Id(id)))
        }
    }
}

pub fn invalid_version(text: &str) -> Error {
    Error::argument("versionId", "Invalid version id specified").detail("ArgumentValue", text)
}

fn decode(text: &str) -> Option<Cow<'_, str>> {
    if !text.bytes().any(|byte| matches!(byte, b'+' | b'%')) {
        return Some(Cow::Borrowed(text));
    }
    let spaced = text.replace('+', " ");
    percent_decode(spaced.as_bytes()).decode_utf8().ok().map(|text| Cow::Owned(text.into_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queries_are_decoded_once() {
        let query = Query::parse("prefix=a+b%2Bc&delimiter=%2F&versions&&x=%C3%BC").unwrap();
        assert_eq!(query.get("prefix"), Some("a b+c"));
        assert_eq!(query.get("delimiter"), Some("/"));
        assert_eq!(query.get("versions"), Some(""));
        assert_eq!(query.get("x"), Some("ü"));
        assert!(!query.has("y"));
        assert_eq!(query.repeated(|_| true), None);
        let twice = Query::parse("a=1&b=2&a=3").unwrap();
        assert_eq!(twice.repeated(|_| true), Some("a"));
        assert_eq!(twice.repeated(|name| name != "a"), None);
        assert_eq!(Query::parse("a=%FF"), None);
    }

    #[test]
    fn a_long_query_is_not_compared_with_itself() {
        let names = (0..300_000).map(|name| format!("{name}&")).collect::<String>();
        let query = Query::parse(&names).unwrap();
        let began = std::time::Instant::now();
        assert_eq!(query.repeated(|_| true), None);
        // Comparing every pair would take minutes.
        assert!(began.elapsed().as_secs() < 60);
    }
}
