//! Translates the conditions of a MinIO policy. Only those that match the same requests at MinIO and in the cluster
//! are accepted.

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::Value;
use vaultaire_proto::policy::Facts;
use vaultaire_proto::policy::condition::Condition;

use super::{Subject, texts, with_variables};

const USER_NAME: &str = "aws:username";
const SOURCE_ADDRESS: &str = "aws:SourceIp";

const KEYS: [&str; 17] = [
    "aws:CurrentTime",
    "aws:EpochTime",
    "aws:SecureTransport",
    SOURCE_ADDRESS,
    "s3:authType",
    "s3:delimiter",
    "s3:max-keys",
    "s3:object-lock-legal-hold",
    "s3:object-lock-mode",
    "s3:prefix",
    "s3:signatureversion",
    "s3:x-amz-content-sha256",
    "s3:x-amz-copy-source",
    "s3:x-amz-metadata-directive",
    "s3:x-amz-server-side-encryption",
    "s3:x-amz-server-side-encryption-customer-algorithm",
    "s3:x-amz-storage-class",
];

/// Without such a header, the key is empty at MinIO and absent in the cluster.
const NEVER_ABSENT: [&str; 2] = ["aws:Referer", "aws:UserAgent"];

/// The same for an anonymous request.
const OF_SIGNATURE: [&str; 2] = ["s3:authType", "s3:signatureversion"];

/// What MinIO assumes when it decides whether a bucket appears in the list of buckets.
const OF_BUCKET_LIST: [(&str, &str); 2] = [("s3:prefix", ""), ("s3:delimiter", "/")];

/// The values of each key of each operator.
#[derive(Clone, Default, Serialize)]
pub(super) struct Conditions(BTreeMap<String, BTreeMap<String, Vec<String>>>);

impl Conditions {
    pub(super) fn read(element: &Value, subject: Subject<'_>) -> Result<Self, String> {
        let mut conditions = Self::default();
        if element.is_null() {
            return Ok(conditions);
        }

        let malformed = || "its Condition is malformed".to_owned();
        for (operator, keys) in element.as_object().ok_or_else(malformed)? {
            for (key, values) in keys.as_object().ok_or_else(malformed)? {
                let mut rewritten = Vec::new();
                for value in texts(values)? {
                    rewritten.push(with_variables(&value, subject)?);
                }

                let own_key = if key == "aws:userid" { USER_NAME } else { key.as_str() };
                let is_supported = is_equivalent(operator, own_key, &rewritten, subject);
                let of_operator = conditions.0.entry(operator.clone()).or_default();
                if !is_supported || of_operator.insert(own_key.to_owned(), rewritten).is_some() {
                    return Err(format!("the condition {operator:?} on {key:?} is not supported"));
                }
            }
        }
        Ok(conditions)
    }

    /// Adds a condition. `key` must be one that `read` refuses, so that no existing condition is replaced.
    pub(super) fn require(&mut self, key: &str, value: &str) {
        let of_operator = self.0.entry("StringEquals".to_owned()).or_default();
        of_operator.insert(key.to_owned(), vec![value.to_owned()]);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn has_source_address(&self) -> bool {
        self.0.values().any(|keys| keys.contains_key(SOURCE_ADDRESS))
    }

    /// The conditions that remain open for a list of buckets. None: one of the others does not hold.
    pub(super) fn for_bucket_list(&self) -> Option<Self> {
        let facts: Facts = OF_BUCKET_LIST
            .into_iter()
            .map(|(key, value)| (key.to_owned(), vec![value.to_owned()]))
            .collect();

        let mut open = Self::default();
        for (operator, keys) in &self.0 {
            for (key, values) in keys {
                if !facts.contains_key(key) {
                    open.0.entry(operator.clone()).or_default().insert(key.clone(), values.clone());
                } else if !Condition::parse(operator, key, values, true).ok()?.holds(&facts) {
                    return None;
                }
            }
        }
        Some(open)
    }
}

fn is_equivalent(operator: &str, key: &str, values: &[String], subject: Subject<'_>) -> bool {
    // MinIO differs in a missing key, in the case of a variable's value, and in what is a date.
    let negates_differently =
        operator.contains("Not") && (operator.contains(':') || operator.starts_with("Numeric"));
    let folds_variable =
        operator.contains("IgnoreCase") && values.iter().any(|value| value.contains("${"));
    let is_other_date = operator.contains("Date") && key != "aws:CurrentTime";
    if negates_differently || folds_variable || is_other_date {
        return false;
    }

    let is_anonymous = matches!(subject, Subject::Anonymous { .. });
    if NEVER_ABSENT.contains(&key) || (is_anonymous && OF_SIGNATURE.contains(&key)) {
        let matches_empty = values.iter().any(|value| value.chars().all(|one| one == '*'));
        return operator.starts_with("String") && !matches_empty;
    }
    KEYS.contains(&key) || (key == USER_NAME && subject.keeps_user_name())
}
