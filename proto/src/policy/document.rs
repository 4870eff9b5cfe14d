//! Reads policy documents from JSON, and checks new ones. `statement` interprets their elements.

use super::actions::{MANAGE_OWN_KEYS, SHARE};
use super::statement::Reader;
use super::{Findings, POLICY_BYTES_MAX, Policy};
use crate::policy::condition_keys::{BUCKET_OWNER_GROUP, FUNCTION};
use crate::policy::syntax::{OneOrMany, Subject, Written};

/// The version of the language that has variables.
const NEWER_VERSION: &str = "2012-10-17";
const OLDER_VERSION: &str = "2008-10-17";

/// Why a policy is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct PolicyError(String);

#[derive(serde::Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct Document {
    version: Option<String>,
    #[serde(rename = "Id")]
    _id: Option<String>,
    statement: OneOrMany<Written>,
}

impl Policy {
    /// Reads the policy of a bucket.
    pub fn parse(text: &str, bucket: &str) -> Result<Self, PolicyError> {
        Self::parse_of(text, Subject::Bucket(bucket))
    }

    /// Reads the policy of a user or a group.
    pub fn parse_of_user(text: &str) -> Result<Self, PolicyError> {
        Self::parse_of(text, Subject::User)
    }

    /// Checks what only a new policy must satisfy. `is_upgraded`: every node supports command
    /// level 22.
    pub fn check_new(&self, is_upgraded: bool) -> Result<(), PolicyError> {
        if let Some(refusal) = &self.findings.refusal {
            return Err(PolicyError(refusal.clone()));
        }

        let newer = [SHARE, MANAGE_OWN_KEYS].map(str::to_ascii_lowercase);
        let mut actions = self.statements.iter().flat_map(|statement| &statement.actions.patterns);
        let needs_upgrade = actions.any(|action| newer.iter().any(|name| action.begins_with(name)))
            || self.keys().any(|key| {
                key.starts_with("jwt:") || [BUCKET_OWNER_GROUP, FUNCTION].contains(&key)
            });
        if needs_upgrade && !is_upgraded {
            return Err(PolicyError(format!(
                "Policy uses {SHARE}, {MANAGE_OWN_KEYS}, vaultaire:BucketOwnerGroup, vaultaire:Function or a jwt: key, which some nodes do not support; upgrade all nodes first"
            )));
        }
        Ok(())
    }

    /// Refuses a new policy that some nodes could not read, since they would deny all access.
    /// `is_supported`: every node supports [`super::POLICY_SYNTAX_LEVEL`].
    pub fn check_syntax(&self, is_supported: bool) -> Result<(), PolicyError> {
        match &self.findings.newer_entry {
            Some(entry) if !is_supported => Err(PolicyError(format!(
                "Policy uses {entry:?} in a way that some nodes do not support; remove it, or upgrade all nodes first"
            ))),
            Some(_) | None => Ok(()),
        }
    }

    fn parse_of(text: &str, subject: Subject<'_>) -> Result<Self, PolicyError> {
        let refuse = |why: String| Err(PolicyError(why));
        if text.len() > POLICY_BYTES_MAX {
            return refuse(format!(
                "Normalized policy document exceeds the maximum allowed size of {POLICY_BYTES_MAX} bytes"
            ));
        }
        if !text.trim_start().starts_with('{') {
            return refuse("Policies must be valid JSON and the first byte must be '{'".to_owned());
        }
        let document: Document = serde_json::from_str(text)
            .map_err(|error| PolicyError(format!("This policy contains invalid Json: {error}")))?;
        let has_variables = match document.version.as_deref() {
            Some(NEWER_VERSION) => true,
            Some(OLDER_VERSION) | None => false,
            Some(other) => {
                return refuse(format!(
                    "The policy must contain a valid version string; it is {other:?}, not {NEWER_VERSION:?}"
                ));
            }
        };
        let written = document.statement.into_vec();
        if written.is_empty() {
            return refuse("Policy has no statement".to_owned());
        }

        let mut findings = Findings::default();
        let mut statements = Vec::new();
        for (written, number) in written.into_iter().zip(1_usize..) {
            let name = written.sid.clone().unwrap_or_else(|| format!("statement {number}"));
            let reader = Reader { name: &name, subject, has_variables, findings: &mut findings };
            let statement = reader.read(written);
            statements.push(statement.map_err(|why| PolicyError(format!("{why} ({name})")))?);
        }
        Ok(Self { findings, ..Self::new(statements) })
    }
}
