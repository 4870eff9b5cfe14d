//! What `vaultaire migrate` records about a bucket, and the settings that it copies from the source.
//! The record outlasts the adoption. The state of the objects is in `migration`.

use md5::{Digest, Md5};
use serde_json::{Map, Value, json};

use crate::row::lifecycle::LifecycleRule;
use crate::row::quota::Quota;
use crate::row::{CorsRule, PublicAccessBlock};
use crate::time::TimeMs;

/// An imported policy begins with this text. A digest of its other elements follows.
const MARK_START: &str = r#"{"Id":"migrated-"#;
const MARK_END: &str = r#"","#;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ImportRecord {
    /// The URL of the source bucket.
    pub source: String,
    /// The lifecycle rules that were enabled at the source. The operator disables them for the cutover.
    pub enabled_rules: Vec<String>,
    /// The source's own time before the final comparison. Newer objects there were not migrated.
    pub compared: Option<TimeMs>,
    /// Whether the source's drives were searched for objects that it does not list.
    pub has_searched_drives: bool,
    /// The bucket is no longer adopted, and has all its settings.
    pub is_complete: bool,
}

/// An empty value is a setting that the source does not have.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ImportedSettings {
    /// These two apply whenever the bucket [follows](ImportedSettings::replaces_policy) the source.
    pub policy: String,
    pub public_access: Option<PublicAccessBlock>,
    /// They apply with the first record.
    pub tags: Vec<(String, String)>,
    /// They apply whenever the bucket [follows](ImportedSettings::replaces_cors) the source.
    pub cors: Vec<CorsRule>,
    /// These three apply when the record becomes complete, since an adopted bucket cannot have them.
    pub lifecycle: Vec<LifecycleRule>,
    pub encrypts: bool,
    pub quota: Quota,
}

impl ImportRecord {
    /// Clears the check of the source, which is valid only if the migration finishes directly after it.
    pub fn forget_check(&mut self) {
        self.compared = None;
        self.has_searched_drives = false;
    }
}

impl ImportedSettings {
    /// Whether the source's policy takes the place of the bucket's. After the first import, a
    /// bucket may have no policy because a user has deleted it.
    pub fn replaces_policy(&self, current: &str, is_first_import: bool) -> bool {
        let follows = is_imported_policy(current) || is_first_import && current.is_empty();
        follows && self.policy != current
    }

    /// The same for the CORS rules.
    pub fn replaces_cors(&self, current: &[CorsRule], is_first_import: bool) -> bool {
        let follows =
            if current.is_empty() { is_first_import } else { marked_cors(current) == current };
        follows && self.cors != current
    }

    /// Whether the source keeps its public policy from taking effect.
    pub fn restricts_public_access(&self) -> bool {
        self.public_access.is_some_and(|block| block.restrict_buckets)
    }

    /// The length of all texts together.
    pub fn text_bytes(&self) -> usize {
        let tags: usize = self.tags.iter().map(|(name, value)| name.len() + value.len()).sum();
        let cors: usize = self.cors.iter().map(CorsRule::text_bytes).sum();
        let lifecycle: usize = self.lifecycle.iter().map(LifecycleRule::text_bytes).sum();
        self.policy.len() + tags + cors + lifecycle
    }
}

/// The policy with a digest of its content as its `Id`, so that a change by a user shows. None: it
/// is not a JSON object.
pub fn marked_policy(policy: &str) -> Option<String> {
    let mut elements: Map<String, Value> = serde_json::from_str(policy).ok()?;
    elements.remove("Id");

    let text = Value::Object(elements).to_string();
    let rest = text.strip_prefix('{')?;
    Some(format!("{MARK_START}{}{MARK_END}{rest}", digest(rest)))
}

/// Whether the text is exactly as [`marked_policy`] has returned it.
pub fn is_imported_policy(policy: &str) -> bool {
    let parts = policy.strip_prefix(MARK_START).and_then(|text| text.split_once(MARK_END));
    parts.is_some_and(|(mark, rest)| mark == digest(rest))
}

/// The rules with a digest of their content as the ID of the first, so that a change by a user shows.
pub fn marked_cors(rules: &[CorsRule]) -> Vec<CorsRule> {
    let contents = rules.iter().map(|rule| {
        json!([rule.origins, rule.methods, rule.headers, rule.exposed_headers, rule.max_age_s])
    });
    let text = Value::Array(contents.collect()).to_string();

    let mut marked = rules.to_vec();
    if let Some(first) = marked.first_mut() {
        first.id = format!("migrated-{}", digest(&text));
    }
    marked
}

fn digest(text: &str) -> String {
    hex::encode(Md5::digest(text.as_bytes()))
}
