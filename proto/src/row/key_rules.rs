//! How a migrated bucket normalizes keys.
//!
//! Some stores accept several keys for one object: MinIO treats `/a` as `a`. Applications come to depend on that, so
//! a bucket keeps the rules of its source. Its rows have only normalized keys.

use crate::name::ObjectKey;

/// The default changes no key, like Amazon S3.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KeyRules {
    pub strips_leading_slashes: bool,
    pub merges_slashes: bool,
    pub resolves_dots: bool,
    pub converts_backslashes: bool,
}

impl KeyRules {
    /// Changes every key that some rules change.
    pub const ALL: Self = Self {
        strips_leading_slashes: true,
        merges_slashes: true,
        resolves_dots: true,
        converts_backslashes: true,
    };

    pub fn is_exact(self) -> bool {
        self == Self::default()
    }

    /// A key that would resolve to the bucket itself, or leave it, stays as it is.
    pub fn normalize(self, key: &ObjectKey) -> ObjectKey {
        if self.is_exact() {
            return key.clone();
        }

        let path = self.resolve(&self.with_slashes(key.as_str()));
        path.and_then(|path| ObjectKey::parse(&path).ok()).unwrap_or_else(|| key.clone())
    }

    /// The last segment of a prefix is incomplete: `a/.` matches `a/.profile`.
    pub fn normalize_prefix(self, prefix: &str) -> String {
        let text = self.with_slashes(prefix);
        let Some((folder, rest)) = text.rsplit_once('/') else { return text };

        match self.resolve(&format!("{folder}/")) {
            Some(folder) => format!("{folder}{rest}"),
            None => prefix.to_owned(),
        }
    }

    fn with_slashes(self, text: &str) -> String {
        if self.converts_backslashes { text.replace('\\', "/") } else { text.to_owned() }
    }

    /// None: the path leaves the bucket.
    fn resolve(self, path: &str) -> Option<String> {
        let mut kept = Vec::new();

        for segment in path.split_inclusive('/') {
            match segment.trim_end_matches('/') {
                "" if kept.is_empty() && self.strips_leading_slashes => {}
                "" if !kept.is_empty() && self.merges_slashes => {}
                "." if self.resolves_dots => {}
                ".." if self.resolves_dots => _ = kept.pop()?,
                _ => kept.push(segment),
            }
        }
        Some(kept.concat())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn each_rule_changes_only_its_own_spelling() {
        let leading = KeyRules { strips_leading_slashes: true, ..KeyRules::default() };

        for (key, without_leading, clean) in [
            ("a/b/", "a/b/", "a/b/"),
            ("//a/b", "a/b", "a/b"),
            ("/a//b", "a//b", "a/b"),
            ("a/./b/../c", "a/./b/../c", "a/c"),
            ("a\\b", "a\\b", "a/b"),
            ("/", "/", "/"),
            ("../a", "../a", "../a"),
        ] {
            let key = ObjectKey::parse(key).unwrap();
            assert_eq!(KeyRules::default().normalize(&key), key);
            assert_eq!(leading.normalize(&key).as_str(), without_leading);
            assert_eq!(KeyRules::ALL.normalize(&key).as_str(), clean);
        }
    }

    #[test]
    fn a_prefix_keeps_its_last_segment() {
        for (prefix, clean) in
            [("", ""), ("/", ""), ("/a//b", "a/b"), ("a/.", "a/."), ("a/./", "a/")]
        {
            assert_eq!(KeyRules::ALL.normalize_prefix(prefix), clean);
        }
    }
}
