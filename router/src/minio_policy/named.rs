//! Stores MinIO's named policies in the cluster's groups. It performs no IO.
//!
//! A named policy is the group `policy+NAME`, and the users that it is attached to are its members. Groups cannot
//! contain groups, so a MinIO group has a copy of the statements of its policies. The `Id` of each stored policy
//! records its source: the document as it was written, or the names of the attached policies.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use vaultaire_proto::policy::NO_PERMISSIONS;
use vaultaire_proto::policy::actions::OPERATE;

use super::{Subject, parse, statements_of};

const GROUP_PREFIX: &str = "policy+";
const DOCUMENT_MARK: &str = "minio:";
const IMPORT_MARK: &str = "imported-for:";
const GROUP_MARK: &str = "minio-group:";

pub const OF_USERS: Subject<'static> = Subject::User { owner: None };
pub const OF_KEYS: Subject<'static> = Subject::Session { is_of_root: false };

/// The settings of a MinIO group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupSettings {
    pub policies: BTreeSet<String>,
    pub is_disabled: bool,
}

pub fn group_of(policy: &str) -> String {
    format!("{GROUP_PREFIX}{policy}")
}

pub fn policy_of(group: &str) -> Option<&str> {
    group.strip_prefix(GROUP_PREFIX)
}

/// The policies that exist without being created.
pub fn built_in() -> BTreeMap<String, Value> {
    let of_buckets = |actions: &[&str]| json!({ "Effect": "Allow", "Action": actions, "Resource": ["arn:aws:s3:::*"] });
    let of_server = |action: &str| json!({ "Effect": "Allow", "Action": [action] });

    let policies = [
        ("readwrite", vec![of_buckets(&["s3:*"])]),
        ("readonly", vec![of_buckets(&["s3:GetBucketLocation", "s3:GetObject"])]),
        ("writeonly", vec![of_buckets(&["s3:PutObject"])]),
        ("diagnostics", vec![of_server("admin:ServerInfo")]),
        ("consoleAdmin", vec![of_server("admin:*"), of_buckets(&["s3:*"])]),
    ];
    let documents = policies.map(|(name, statements)| {
        (name.to_owned(), json!({ "Version": "2012-10-17", "Statement": statements }))
    });
    BTreeMap::from(documents)
}

/// The policy to store for a document, or why it cannot have the effect that it has at MinIO.
pub fn translate(document: &Value, subject: Subject<'_>) -> Result<String, String> {
    Ok(with_id(&statements(document, subject)?, format!("{DOCUMENT_MARK}{document}")))
}

pub fn statements(document: &Value, subject: Subject<'_>) -> Result<Vec<Value>, String> {
    let mut translated = super::translate(document, subject)?;
    if let Some(omission) = translated.omissions.pop() {
        return Err(omission);
    }

    translated.statements.extend(administrative_statements(document));
    Ok(translated.statements)
}

pub fn administrative_statements(document: &Value) -> Vec<Value> {
    let written = match &document["Statement"] {
        Value::Array(statements) => statements.as_slice(),
        one => std::slice::from_ref(one),
    };
    written.iter().filter_map(administration).collect()
}

/// The stored policy as a migration imports it. Until somebody replaces it, later imports keep it up to date.
pub fn imported(stored: &str, owner: &str) -> String {
    let mut policy = parse(stored);
    let id = policy["Id"].as_str().unwrap_or_default();

    policy["Id"] = format!("{IMPORT_MARK}{owner}:{id}").into();
    policy.to_string()
}

pub fn has_import_mark(stored: &str) -> bool {
    parse(stored)["Id"].as_str().is_some_and(|id| id.starts_with(IMPORT_MARK))
}

/// Whether the policy is still as the migration of this owner has imported it.
pub fn is_imported(stored: &str, owner: &str) -> bool {
    let written = translate(&original(stored, OF_USERS), OF_USERS);
    written.is_ok_and(|written| parse(&imported(&written, owner)) == parse(stored))
}

/// The cluster does not divide administration into actions. So only an Allow of all grants it, and a Deny of any
/// withdraws it.
fn administration(statement: &Value) -> Option<Value> {
    let actions: Vec<&str> = match &statement["Action"] {
        Value::Array(actions) => actions.iter().filter_map(Value::as_str).collect(),
        one => one.as_str().into_iter().collect(),
    };

    if statement["Effect"] == "Deny" {
        let is_of_s3 = !actions.is_empty() && actions.iter().all(|one| one.starts_with("s3:"));
        return (!is_of_s3).then(super::no_administration);
    }

    let allows_all = actions.contains(&"admin:*") && statement["Condition"].is_null();
    allows_all.then(|| json!({ "Effect": "Allow", "Action": [OPERATE], "Resource": "*" }))
}

/// The document as it was written, or the stored policy if that was changed in another way.
pub fn original(stored: &str, subject: Subject<'_>) -> Value {
    let policy = parse(stored);
    let id = policy["Id"].as_str().unwrap_or_default();
    let of_import = id.strip_prefix(IMPORT_MARK).and_then(|rest| rest.split_once(':'));
    let written = of_import.map_or(id, |(_, id)| id).strip_prefix(DOCUMENT_MARK).map(parse);

    let is_in_effect = |written: &Value| {
        translate(written, subject).is_ok_and(|text| statements_of(&text) == statements_of(stored))
    };
    written.filter(is_in_effect).unwrap_or(policy)
}

/// Whether a policy that `mc admin` has not written has an effect.
fn has_statements(stored: &str) -> bool {
    !stored.is_empty() && parse(stored)["Statement"] != parse(NO_PERMISSIONS)["Statement"]
}

impl GroupSettings {
    /// `None`: the group has a policy that `mc admin` has not written.
    pub fn of(stored: &str) -> Option<Self> {
        match parse(stored)["Id"].as_str().and_then(|id| id.strip_prefix(GROUP_MARK)) {
            Some(settings) => serde_json::from_str(settings).ok(),
            None => (!has_statements(stored)).then(Self::default),
        }
    }

    /// The policy to store, given the policies of all groups. A disabled group denies every request, as at MinIO.
    pub fn policy(&self, groups: &BTreeMap<String, String>) -> String {
        let attached = self.policies.iter().filter_map(|name| groups.get(&group_of(name)));
        let mut statements: Vec<Value> =
            attached.flat_map(|stored| statements_of(stored)).collect();

        if self.is_disabled {
            statements = statements_of(&super::no_access());
        }
        with_id(&statements, format!("{GROUP_MARK}{}", json!(self)))
    }
}

fn with_id(statements: &[Value], id: String) -> String {
    let mut policy = parse(&super::document(statements));
    policy["Id"] = id.into();
    policy.to_string()
}

#[cfg(test)]
mod tests {
    use vaultaire_proto::policy::Policy;

    use super::*;

    #[test]
    fn built_in_policies_are_valid_and_only_one_administers() {
        for (name, document) in built_in() {
            let stored = translate(&document, OF_USERS).unwrap();

            Policy::parse_of_user(&stored).unwrap().check_new(true).unwrap();
            assert_eq!(original(&stored, OF_USERS), document);
            assert_eq!(stored.contains(OPERATE), name == "consoleAdmin");
        }
    }

    #[test]
    fn a_policy_that_was_edited_elsewhere_is_shown_as_it_is() {
        let stored = translate(&built_in()["readonly"], OF_USERS).unwrap();
        let edited = stored.replace("s3:GetObjectVersion", "s3:PutObject");

        assert_eq!(original(&edited, OF_USERS), parse(&edited));
    }
}
