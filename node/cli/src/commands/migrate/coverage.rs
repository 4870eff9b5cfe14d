//! Decides whether a run of `vaultaire migrate` covers all buckets of the source server.
//!
//! MinIO shows a key without `s3:ListAllMyBuckets` only the buckets that it may use, and the response
//! does not say so. Only the drives or the bucket export can show that a bucket is missing.

use std::collections::BTreeSet;

use serde::Serialize;

/// What is known about buckets that are not part of the run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Coverage {
    /// The operator has selected buckets with `--bucket`.
    Selected,
    #[default]
    ListedForKey,
    MatchesExport,
    MatchesDrives,
}

/// The names of buckets in MinIO's files. None: the run does not have those files.
pub struct KnownBuckets {
    pub on_drives: Option<BTreeSet<String>>,
    pub in_export: Option<BTreeSet<String>>,
}

impl Coverage {
    pub fn statement(self) -> &'static str {
        match self {
            Self::Selected => "Buckets: only those named with --bucket.",
            Self::ListedForKey => {
                "Buckets: those that the source lists for this key. Not checked: whether it has \
                 others. For MinIO, pass --source-drive or a new --bucket-export to check that."
            }
            Self::MatchesExport => {
                "Buckets: those that the source lists for this key, which are the same as in the \
                 bucket export."
            }
            Self::MatchesDrives => "Buckets: all that are on MinIO's drives.",
        }
    }
}

impl KnownBuckets {
    /// Files that lack a listed bucket are outdated or partial, and so prove nothing.
    pub fn coverage(&self, listed: &[String]) -> Coverage {
        if !self.blockers(listed).is_empty() {
            return Coverage::ListedForKey;
        }

        let has_all = |names: &BTreeSet<String>| listed.iter().all(|name| names.contains(name));
        if self.on_drives.as_ref().is_some_and(has_all) {
            Coverage::MatchesDrives
        } else if self.in_export.as_ref().is_some_and(has_all) {
            Coverage::MatchesExport
        } else {
            Coverage::ListedForKey
        }
    }

    /// Why a migration of the listed buckets would leave others behind, with the next step.
    pub fn blockers(&self, listed: &[String]) -> Vec<String> {
        let places = [
            (&self.on_drives, "on the drives", "pass current drives"),
            (&self.in_export, "in the bucket export", "pass a new --bucket-export"),
        ];

        let mut blockers = Vec::new();
        for (names, place, update) in places {
            let Some(names) = names else { continue };
            let unlisted = Vec::from_iter(names.iter().filter(|name| !listed.contains(name)));

            if !unlisted.is_empty() {
                blockers.push(format!(
                    "the buckets {unlisted:?} are {place}, but the source does not list them for \
                     this key; use MinIO's root key, or name the buckets to migrate with --bucket. \
                     If they were deleted, {update}"
                ));
            }
        }
        blockers
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(text: &str) -> BTreeSet<String> {
        text.split(' ').map(str::to_owned).collect()
    }

    #[test]
    fn only_files_with_the_same_buckets_confirm_a_listing() {
        let listed = Vec::from_iter(names("logs photos"));

        for (on_drives, in_export, coverage, blockers) in [
            (None, None, Coverage::ListedForKey, 0),
            (Some("logs photos"), None, Coverage::MatchesDrives, 0),
            (None, Some("logs photos"), Coverage::MatchesExport, 0),
            (None, Some("logs"), Coverage::ListedForKey, 0),
            (None, Some("logs other photos"), Coverage::ListedForKey, 1),
            (Some("logs other photos"), Some("logs photos"), Coverage::ListedForKey, 1),
        ] {
            let known =
                KnownBuckets { on_drives: on_drives.map(names), in_export: in_export.map(names) };
            let found = known.blockers(&listed);

            assert_eq!(known.coverage(&listed), coverage, "{on_drives:?} {in_export:?}");
            assert_eq!(found.len(), blockers, "{found:?}");
            assert!(found.iter().all(|blocker| blocker.contains(r#"["other"]"#)), "{found:?}");
        }
    }
}
