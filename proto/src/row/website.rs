//! The rows of a bucket's S3 static website configuration.

/// Either all requests are redirected, or there is an index document.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Website {
    pub redirect_all: Option<Redirect>,
    /// What is added to a key that ends in a slash, such as `index.html`.
    pub index_suffix: Option<String>,
    /// The object that is shown with errors.
    pub error_key: Option<String>,
    /// The first matching rule applies.
    pub rules: Vec<RoutingRule>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RoutingRule {
    /// None: every key.
    pub prefix: Option<String>,
    /// The rule applies to requests that fail with this status. None: it applies before the object is looked up.
    pub error_status: Option<u32>,
    pub redirect: Redirect,
}

/// The target of a redirect. Absent fields keep the values of the request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Redirect {
    pub protocol: Option<String>,
    pub host: Option<String>,
    /// Replaces the whole key.
    pub key: Option<String>,
    /// Replaces the rule's prefix.
    pub prefix: Option<String>,
    /// None: 301.
    pub status: Option<u32>,
}

impl Website {
    /// The length of all texts together.
    pub fn text_bytes(&self) -> usize {
        let redirects = self.rules.iter().map(|rule| &rule.redirect).chain(&self.redirect_all);
        let texts = redirects.flat_map(|to| [&to.protocol, &to.host, &to.key, &to.prefix]);
        let prefixes = self.rules.iter().map(|rule| &rule.prefix);
        let all = texts.chain(prefixes).chain([&self.index_suffix, &self.error_key]);
        all.flatten().map(String::len).sum()
    }
}
