//! The rows of a bucket's S3 lifecycle configuration. The crate's top-level `lifecycle.rs` evaluates them.

use crate::time::TimeMs;

/// Whether a bucket's rules are carried out.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum LifecycleState {
    /// There are no rules.
    #[default]
    Absent,
    /// The rules are new, and it has not been checked yet how much they would delete at once.
    Unchecked,
    /// They would remove so much that they wait for an operator.
    Held,
    Active,
}

/// One rule. Each of its actions is optional.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LifecycleRule {
    /// Unique in the bucket.
    pub id: String,
    pub is_enabled: bool,
    pub filter: LifecycleFilter,
    /// Current objects expire this long after they were written.
    pub expire_days: Option<u32>,
    /// Current objects expire at this time.
    pub expire_at: Option<TimeMs>,
    /// Delete markers expire once their key has no other version.
    pub expires_markers: bool,
    /// Noncurrent versions expire this long after they were replaced.
    pub noncurrent_days: Option<u32>,
    /// How many noncurrent versions are kept, however old they are.
    pub kept_versions: u32,
    /// Incomplete uploads are aborted this long after their start.
    pub upload_days: Option<u32>,
    /// The transitions of current objects.
    pub transitions: Vec<LifecycleTransition>,
    /// The transitions of noncurrent versions.
    pub noncurrent_transitions: Vec<LifecycleTransition>,
    /// Whether small objects go to `GLACIER` and `DEEP_ARCHIVE` too, as AWS's `varies_by_storage_class` has it.
    pub archives_small: bool,
}

/// When objects go to a tier.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LifecycleTransition {
    /// So long after the object was written, or after the version was replaced.
    pub days: Option<u32>,
    /// At this time. One of the two is given.
    pub at: Option<TimeMs>,
    /// How many newer noncurrent versions stay where they are.
    pub kept_versions: u32,
    /// As the client named it.
    pub storage_class: String,
}

/// Which objects a rule is about: those for which all of this holds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LifecycleFilter {
    /// None: every key.
    pub prefix: Option<String>,
    pub tags: Vec<(String, String)>,
    pub larger_than: Option<u64>,
    pub smaller_than: Option<u64>,
    /// Whether the client sent the prefix without a filter around it, as in the first version of S3's API. It is
    /// returned in the same form.
    pub is_bare: bool,
}

impl LifecycleRule {
    /// The length of all texts together.
    pub fn text_bytes(&self) -> usize {
        let LifecycleFilter { prefix, tags, .. } = &self.filter;
        let tags = tags.iter().map(|(key, value)| key.len() + value.len());
        let classes = self.all_transitions().map(|transition| transition.storage_class.len());
        self.id.len()
            + prefix.as_ref().map_or(0, String::len)
            + tags.sum::<usize>()
            + classes.sum::<usize>()
    }

    pub fn all_transitions(&self) -> impl Iterator<Item = &LifecycleTransition> {
        self.transitions.iter().chain(&self.noncurrent_transitions)
    }
}
