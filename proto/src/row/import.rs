//! What `vaultaire migrate` records about a bucket, and the settings that it copies from the source.
//! The record outlasts the adoption. The state of the objects is in `custody`.

use crate::row::lifecycle::LifecycleRule;
use crate::row::quota::Quota;
use crate::row::{CorsRule, PublicAccessBlock};
use crate::time::TimeMs;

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
    /// These four apply with the first record.
    pub policy: String,
    pub public_access: Option<PublicAccessBlock>,
    pub tags: Vec<(String, String)>,
    pub cors: Vec<CorsRule>,
    /// These three apply when the record becomes complete, since an adopted bucket cannot have them.
    pub lifecycle: Vec<LifecycleRule>,
    pub encrypts: bool,
    pub quota: Quota,
}

impl ImportedSettings {
    /// The length of all texts together.
    pub fn text_bytes(&self) -> usize {
        let tags: usize = self.tags.iter().map(|(name, value)| name.len() + value.len()).sum();
        let cors: usize = self.cors.iter().map(CorsRule::text_bytes).sum();
        let lifecycle: usize = self.lifecycle.iter().map(LifecycleRule::text_bytes).sum();
        self.policy.len() + tags + cors + lifecycle
    }
}
