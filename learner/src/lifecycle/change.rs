//! A recommended change to the lifecycle rules of some buckets, independent of the output format (JSON or Terraform).

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::Serialize;
use serde_json::Value;

use crate::lifecycle::file::LifecycleFile;
use crate::provider::Provider;
use crate::text::size;

/// Incomplete multipart uploads are aborted after this many days. Their parts are billed, although no object listing
/// shows them.
pub const UPLOAD_DAYS: u32 = 7;

/// The names of the rules that abort uploads and delete noncurrent versions.
pub const UPLOADS: &str = "unfinished uploads";
pub const VERSIONS: &str = "former versions";

/// The longest name of a rule is 255 characters, and a number may have to follow.
const NAME_CHARS_MAX: usize = 240;

#[derive(Clone, Debug, Default)]
pub struct Change {
    pub buckets: Vec<String>,
    pub rules: Vec<NewRule>,
    pub present: Arc<LifecycleFile>,
    /// The indexes of the current rules whose transitions are removed.
    pub dropped: BTreeSet<usize>,
    /// Those rules keep their transitions to these storage classes.
    pub kept_classes: Vec<String>,
    /// Noncurrent versions are deleted after this many days. None: that stays as it is.
    pub versions_days: Option<u32>,
    /// Whether the new rules of a JSON configuration also move noncurrent versions.
    pub moves_noncurrent: bool,
}

/// A rule that moves the objects of a folder.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct NewRule {
    pub bucket: String,
    /// The key prefix. Empty: the whole bucket.
    pub prefix: String,
    /// Objects up to this size stay. None: the provider's minimum holds.
    pub larger_than: Option<u64>,
    pub transitions: Vec<NamedTransition>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct NamedTransition {
    pub days: u32,
    pub storage_class: String,
}

impl NewRule {
    /// For example `STANDARD_IA after 30 days, GLACIER_IR after 90 days`.
    pub fn in_words(&self) -> String {
        let named = |transition: &NamedTransition| match transition.days {
            0 => format!("{} at once", transition.storage_class),
            days => format!("{} after {days} days", transition.storage_class),
        };
        let sizes =
            self.larger_than.map(|bytes| format!("from {} on", size(i128::from(bytes) + 1)));
        self.transitions.iter().map(named).chain(sizes).collect::<Vec<_>>().join(", ")
    }

    pub fn name(&self) -> String {
        let prefix = if self.prefix.is_empty() { "everything" } else { self.prefix.as_str() };
        format!("colder: {prefix}").chars().take(NAME_CHARS_MAX).collect()
    }
}

impl Change {
    pub fn rules_of(&self, bucket: &str) -> impl Iterator<Item = &NewRule> {
        self.rules.iter().filter(move |rule| rule.bucket == bucket)
    }

    /// The current rules of a bucket that must be written again, because a new configuration replaces the old one.
    pub fn kept(&self, provider: Provider, bucket: &str) -> impl Iterator<Item = Value> {
        self.present.configuration(bucket).filter_map(move |(place, rule)| {
            if self.dropped.contains(&place) {
                rule.without_transitions(provider, &self.kept_classes)
            } else {
                Some(rule.written.clone())
            }
        })
    }

    /// The same change with new rules for only one bucket.
    pub fn of_bucket(&self, bucket: &str) -> Self {
        Self {
            buckets: vec![bucket.to_owned()],
            rules: self.rules_of(bucket).cloned().collect(),
            present: Arc::clone(&self.present),
            dropped: self.dropped.clone(),
            kept_classes: self.kept_classes.clone(),
            versions_days: self.versions_days,
            moves_noncurrent: self.moves_noncurrent,
        }
    }

    pub fn dropped_names(&self) -> impl Iterator<Item = &str> {
        self.dropped.iter().map(|place| self.present.rules[*place].name.as_str())
    }

    /// After how many days a new rule deletes a bucket's noncurrent versions. None: it gets no such rule.
    pub fn new_versions_days(&self, bucket: &str) -> Option<u32> {
        self.versions_days.filter(|days| self.present.takes_expiration(bucket, *days))
    }

    /// Says which current rules an expiration of noncurrent versions after `days` overrides. None: it overrides none.
    pub fn overridden_in_words(&self, days: u32) -> Option<String> {
        let buckets =
            self.buckets.iter().filter(|bucket| self.present.takes_expiration(bucket, days));
        let rules = buckets.flat_map(|bucket| self.present.longer_retentions(bucket, days));

        let names = names_in_words(rules.map(|rule| rule.name))?;
        Some(format!("the new expiration deletes noncurrent versions earlier than {names}"))
    }

    /// The first bucket that has Google's Autoclass.
    pub fn autoclass_bucket(&self) -> Option<&str> {
        let mut buckets = self.buckets.iter().map(String::as_str);
        buckets.find(|bucket| self.present.has_autoclass(bucket) == Some(true))
    }

    pub fn warnings(&self) -> Vec<String> {
        let autoclass = self.autoclass_bucket().map(|bucket| {
            format!(
                "a bucket with Autoclass, such as {bucket:?}, gets no transitions; its objects are \
                 priced in their listed classes, with retrieval fees that Autoclass does not charge"
            )
        });

        let warnings = [autoclass, self.missing_buckets_warning(), self.small_objects_warning()];
        warnings.into_iter().flatten().chain(self.expiration_warnings()).collect()
    }

    /// The setting is an option of Amazon's command, and no part of a rules file.
    fn small_objects_warning(&self) -> Option<String> {
        let bucket = self.buckets.iter().find(|bucket| self.present.archives_small(bucket))?;

        Some(format!(
            "applying any rules file stops the transitions of objects below 128 KiB to archives in \
             {bucket:?}, and the estimates include that; to keep these transitions, add \
             --transition-default-minimum-object-size varies_by_storage_class to the command"
        ))
    }

    /// A bucket without rules looks the same in a file as one whose rules could not be fetched.
    fn missing_buckets_warning(&self) -> Option<String> {
        let is_described = |bucket: &String| self.present.describes(bucket);
        if self.present.rules.is_empty() && !self.buckets.iter().any(is_described) {
            return None;
        }

        let mut missing = self.buckets.iter().filter(|bucket| !is_described(bucket));
        let first = missing.next()?;

        Some(format!(
            "--lifecycle has no rules for {} of the buckets, such as {first:?}: if they do have rules, \
             the new ones would replace those, so fetch them again",
            1 + missing.count()
        ))
    }

    /// What `--keep-versions` does not do, or does beyond the obvious.
    fn expiration_warnings(&self) -> Vec<String> {
        let Some(days) = self.versions_days else { return Vec::new() };
        let rules =
            self.buckets.iter().flat_map(|bucket| self.present.longer_retentions(bucket, days));

        let protecting =
            names_in_words(rules.filter(|rule| rule.is_selective).map(|rule| rule.name));
        let omitted = protecting.map(|names| {
            format!(
                "--keep-versions adds no expiration to a bucket with {names}, because it would also \
                 delete the versions that are kept there for longer: add expirations for the other \
                 prefixes by hand"
            )
        });
        omitted.into_iter().chain(self.overridden_in_words(days)).collect()
    }

    /// A rule for the whole bucket would override a current one that allows the uploads of a prefix more time.
    pub fn needs_uploads_rule(&self, bucket: &str) -> bool {
        let mut rules = self.present.configuration(bucket);
        let allows_longer = rules.any(|(_, rule)| rule.some_uploads_days > Some(UPLOAD_DAYS));

        self.present.uploads_days(bucket).is_none() && !allows_longer
    }

    /// Hands out names for new rules that none of a bucket's rules has.
    pub fn namer(&self, provider: Provider, bucket: &str) -> impl FnMut(&str) -> String + use<> {
        let name = |rule: Value| Some(rule.get("ID").or(rule.get("name"))?.as_str()?.to_owned());
        let mut taken: BTreeSet<String> = self.kept(provider, bucket).filter_map(name).collect();
        move |wanted| {
            let numbered = (2..).map(|number| format!("{wanted}{number}"));
            let mut names = std::iter::once(wanted.to_owned()).chain(numbered);
            names.find(|name| taken.insert(name.clone())).unwrap_or_default()
        }
    }
}

/// For example `the rules "a", "b"`. None: there is no name.
fn names_in_words<'a>(names: impl Iterator<Item = &'a str>) -> Option<String> {
    let names: BTreeSet<String> = names.map(|name| format!("{name:?}")).collect();
    let noun = if names.len() == 1 { "rule" } else { "rules" };

    (!names.is_empty()).then(|| format!("the {noun} {}", Vec::from_iter(names).join(", ")))
}
