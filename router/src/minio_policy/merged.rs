//! The single policy into which a migration merges the named policies of a MinIO user or group. The `Sid` of each
//! statement names its source, so that `mc admin` can still replace or detach one of those policies.

use std::collections::BTreeSet;

use serde_json::Value;
use vaultaire_proto::policy::NO_PERMISSIONS;

const MARK: &str = "minio-policy:";

/// A stored policy that a migration has written, and that may have been changed since.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MergedPolicy {
    id: Value,
    statements: Vec<Value>,
}

/// The statements of a named policy as part of a merged one. A policy without any gets one that has no effect.
pub fn marked(name: &str, statements: &[Value]) -> Vec<Value> {
    let mut statements = super::statements_of(&super::document(statements));

    for (number, statement) in statements.iter_mut().enumerate() {
        statement["Sid"] = format!("{MARK}{number}:{name}").into();
    }
    statements
}

impl MergedPolicy {
    pub fn read(stored: &str) -> Self {
        Self { id: super::parse(stored)["Id"].take(), statements: super::statements_of(stored) }
    }

    /// The policy's `Id`, by which the migration recognizes it.
    pub fn id(&self) -> &str {
        self.id.as_str().unwrap_or_default()
    }

    pub fn names(&self) -> BTreeSet<String> {
        self.statements.iter().filter_map(source_of).map(str::to_owned).collect()
    }

    /// Whether some statement has an effect and names no source, as after the migration of an earlier release.
    pub fn has_unnamed_statements(&self) -> bool {
        let without_effect = super::statements_of(NO_PERMISSIONS);
        self.statements.iter().any(|one| source_of(one).is_none() && !without_effect.contains(one))
    }

    pub fn remove(&mut self, name: &str) {
        self.statements.retain(|statement| source_of(statement) != Some(name));
    }

    pub fn set(&mut self, name: &str, statements: &[Value]) {
        self.remove(name);
        self.statements.extend(marked(name, statements));
    }

    /// The same statements give the same text.
    pub fn text(&self) -> String {
        let mut policy = super::parse(&super::document(&self.statements));
        if !self.id.is_null() {
            policy["Id"] = self.id.clone();
        }
        policy.to_string()
    }
}

fn source_of(statement: &Value) -> Option<&str> {
    let (_, name) = statement["Sid"].as_str()?.strip_prefix(MARK)?.split_once(':')?;
    Some(name)
}
