//! Translates the resources of a MinIO policy statement into ARNs that match the same buckets and objects.
//!
//! In the policy of a user, MinIO compares a pattern with `bucket/` for a request on a bucket. So
//! `photos/*` names the bucket too, and `*-logs` names none.

use std::collections::BTreeSet;

use serde_json::Value;
use vaultaire_proto::policy::Facts;
use vaultaire_proto::policy::pattern::Pattern;

use super::actions::Target;
use super::{Effect, Subject, either, with_variables};

const ARN: &str = "arn:aws:s3:::";
const WILDCARDS: [char; 2] = ['*', '?'];

/// `Resource` or `NotResource` of a statement.
pub(super) struct Resources {
    /// The patterns, without their ARN prefix.
    patterns: Vec<String>,
    is_inverted: bool,
    is_of_bucket_policy: bool,
}

/// Which way a translation errs where it cannot be exact.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Bound {
    MatchesLess,
    MatchesMore,
}

impl Resources {
    pub(super) fn read(statement: &Value, subject: Subject<'_>) -> Result<Self, String> {
        let (written, is_inverted) = either(statement, "Resource")?;

        let mut patterns = Vec::new();
        for text in &written {
            let pattern = match text.strip_prefix(ARN) {
                Some(pattern) => pattern,
                None if text == "*" => "*",
                None => return Err(format!("the resource {text:?} is not supported")),
            };
            patterns.push(with_variables(pattern, subject)?);
        }

        let is_of_bucket_policy = matches!(subject, Subject::Anonymous { .. });
        Ok(Self { patterns, is_inverted, is_of_bucket_policy })
    }

    /// Whether the statement applies to a request that names no bucket.
    pub(super) fn include_server(&self) -> bool {
        let is_named = self.patterns.iter().any(|text| {
            Pattern::parse(text, false).is_ok_and(|pattern| pattern.matches("/", &Facts::new()))
        });
        is_named != self.is_inverted
    }

    /// The element and its ARNs. None: the statement applies to no such resource.
    pub(super) fn translated(
        &self,
        target: Target,
        effect: Effect,
    ) -> Option<(&'static str, Vec<String>)> {
        let grants_by_matching = (effect == Effect::Allow) != self.is_inverted;
        let bound = if grants_by_matching { Bound::MatchesLess } else { Bound::MatchesMore };

        let mut patterns = BTreeSet::new();
        for pattern in &self.patterns {
            match target {
                Target::Bucket => patterns.extend(self.buckets(pattern, bound)),
                Target::Objects => patterns.extend(objects(pattern, bound)),
                Target::ObjectsOfBucket => patterns.extend(self.objects_of_buckets(pattern, bound)),
            }
        }

        let arns: Vec<String> = patterns.iter().map(|pattern| format!("{ARN}{pattern}")).collect();
        match (self.is_inverted, arns.is_empty()) {
            (false, true) => None,
            (false, false) => Some(("Resource", arns)),
            (true, true) => Some(("Resource", vec!["*".to_owned()])),
            (true, false) => Some(("NotResource", arns)),
        }
    }

    fn buckets(&self, pattern: &str, bound: Bound) -> Option<String> {
        if self.is_of_bucket_policy {
            return (!pattern.contains('/')).then(|| pattern.to_owned());
        }
        if let Some((bucket, key)) = pattern.split_once('/') {
            return key.chars().all(|one| one == '*').then(|| bucket.to_owned());
        }

        match bound {
            // A `?` can stand for the slash after the name.
            Bound::MatchesMore => Some(pattern.replace('?', "*")),
            Bound::MatchesLess => {
                (pattern.ends_with('*') || !pattern.contains(WILDCARDS)).then(|| pattern.to_owned())
            }
        }
    }

    /// In front of `/*`, a wildcard could also match the beginning of a key in another bucket.
    fn objects_of_buckets(&self, pattern: &str, bound: Bound) -> Option<String> {
        let buckets = self.buckets(pattern, bound)?;
        let is_exact = !buckets.trim_end_matches('*').contains(WILDCARDS);
        (is_exact || bound == Bound::MatchesMore).then(|| format!("{buckets}/*"))
    }
}

fn objects(pattern: &str, bound: Bound) -> Vec<String> {
    if pattern.contains(WILDCARDS) {
        return vec![pattern.to_owned()];
    }
    if !pattern.contains('/') {
        return Vec::new();
    }

    // MinIO also applies a pattern without wildcards to the same key with a slash at its end.
    match bound {
        Bound::MatchesLess => vec![pattern.to_owned()],
        Bound::MatchesMore => vec![pattern.to_owned(), format!("{pattern}/")],
    }
}
