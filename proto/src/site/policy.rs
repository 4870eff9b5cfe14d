//! Policy documents between sites: the form that means the same at every site, and the merge of
//! concurrent versions. Neither result permits more than its input.

pub mod renaming;
pub mod users;

use serde_json::{Map, Value, json};

use crate::policy::{ID_KEYS, NO_PERMISSIONS};
use crate::row::role;

/// The `Id` of a document that [`portable`] has made stricter.
pub const NARROWED_ID: &str = "NarrowedForOtherSites";

const VERSION: &str = "2012-10-17";

type Statement = Map<String, Value>;

/// A document with every Deny of the versions, and each Allow that all of them have. Empty: no
/// statement remains.
pub fn intersection(versions: &[&[u8]]) -> String {
    let mut documents: Vec<Vec<Statement>> = versions.iter().map(|text| statements(text)).collect();
    for statement in documents.iter_mut().flatten() {
        statement.remove("Sid");
    }

    let mut kept: Vec<Statement> = Vec::new();
    for statement in documents.iter().flatten() {
        let is_common = documents.iter().all(|document| document.contains(statement));
        if (is_deny(statement) || is_common) && !kept.contains(statement) {
            kept.push(statement.clone());
        }
    }

    if kept.is_empty() {
        return String::new();
    }
    json!({ "Version": VERSION, "Statement": kept }).to_string()
}

/// A policy of a group, role or key. An empty one would be refused, or would limit nothing.
pub fn or_no_permissions(policy: String) -> String {
    if policy.is_empty() { NO_PERMISSIONS.to_owned() } else { policy }
}

/// A document without IDs of users, which belong to other users at other sites. Principals get their
/// names. A condition or resource that depends on an ID cannot be translated: its Allow is dropped, and
/// its Deny applies to every ID.
pub fn portable(text: &str, name_of: &dyn Fn(u64) -> Option<String>) -> String {
    let original = statements(text.as_bytes());
    let mut is_narrowed = false;
    let mut kept = Vec::new();
    for mut statement in original.iter().cloned() {
        let had_condition = remove_id_conditions(&mut statement);
        let had_resource = widen_id_resources(&mut statement);
        let had_id = had_condition || had_resource;
        is_narrowed |= had_id;
        if (is_deny(&statement) || !had_id) && name_principals(&mut statement, name_of) {
            kept.push(statement);
        }
    }

    if kept == original {
        return text.to_owned();
    }
    if kept.is_empty() && is_narrowed {
        kept.extend(original.first().map(without_effect));
    }
    if kept.is_empty() {
        return String::new();
    }

    let mut document: Statement = serde_json::from_str(text).unwrap_or_default();
    document.insert("Statement".to_owned(), json!(kept));
    if is_narrowed {
        document.insert("Id".to_owned(), json!(NARROWED_ID));
    }
    Value::Object(document).to_string()
}

/// A statement that applies to no request. A document needs one, and other sites need the document to
/// report it and to delete it.
fn without_effect(original: &Statement) -> Statement {
    let mut statement = original.clone();
    widen_id_resources(&mut statement);
    if statement.remove("NotPrincipal").is_some() || statement.contains_key("Principal") {
        statement.insert("Principal".to_owned(), json!("*"));
    }

    let never = json!({ "NumericLessThan": { "aws:EpochTime": "0" } });
    statement.insert("Effect".to_owned(), json!("Deny"));
    statement.insert("Condition".to_owned(), never);
    statement
}

/// Whether a bucket policy may refer to a user by name. `apply` uses this, so the result must not depend
/// on the policy parser of a release.
pub fn mentions_user(text: &str, name: &str) -> bool {
    text.contains(&format!("/{name}\"")) || text.contains(&format!("\"{name}\""))
}

pub fn has_deny(text: &[u8]) -> bool {
    statements(text).iter().any(is_deny)
}

fn statements(text: &[u8]) -> Vec<Statement> {
    let document: Value = serde_json::from_slice(text).unwrap_or_default();
    let all = document.get("Statement").map(elements).unwrap_or_default();
    all.iter().filter_map(Value::as_object).cloned().collect()
}

/// Policies allow one value wherever they allow a list.
fn elements(value: &Value) -> Vec<Value> {
    value.as_array().cloned().unwrap_or_else(|| vec![value.clone()])
}

fn is_deny(statement: &Statement) -> bool {
    statement.get("Effect").is_some_and(|effect| effect == "Deny")
}

/// The text with a wildcard for each variable whose value is an ID.
fn without_id_variables(text: &str) -> String {
    let mut result = String::new();
    let mut rest = text;
    while let Some((start, tail)) = rest.split_once("${")
        && let Some((variable, end)) = tail.split_once('}')
    {
        let name = variable.split(',').next().unwrap_or_default();
        result.push_str(start);
        if is_id_key(name.trim()) {
            result.push('*');
        } else {
            result.extend(["${", variable, "}"]);
        }
        rest = end;
    }
    result + rest
}

fn is_id_key(key: &str) -> bool {
    ID_KEYS.contains(&key.to_ascii_lowercase().as_str())
}

fn has_id_variable(value: &Value) -> bool {
    value.as_str().is_some_and(|text| without_id_variables(text) != text)
}

/// Object keys replicate, so a key that contains an ID would belong to another user at another site.
/// Makes the statement cover the resources of every ID. Returns whether it has changed.
fn widen_id_resources(statement: &mut Statement) -> bool {
    let is_negated = statement.contains_key("NotResource");
    let element = if is_negated { "NotResource" } else { "Resource" };
    let resources = statement.get(element).map(elements).unwrap_or_default();
    let (with_id, mut kept): (Vec<Value>, Vec<Value>) =
        resources.into_iter().partition(has_id_variable);
    let widened: Vec<String> =
        with_id.iter().filter_map(Value::as_str).map(without_id_variables).collect();
    let Some(first) = widened.first() else { return false };

    if !is_negated {
        kept.extend(widened.iter().map(|resource| json!(resource)));
    }
    if !kept.is_empty() {
        statement.insert(element.to_owned(), Value::Array(kept));
        return true;
    }

    // No exception remains. A bucket policy, which has principals, may name only its own bucket.
    let has_principal =
        statement.contains_key("Principal") || statement.contains_key("NotPrincipal");
    let bucket = first.split('/').next().unwrap_or_default();
    let all = if has_principal { json!([bucket, format!("{bucket}/*")]) } else { json!("*") };
    statement.remove(element);
    statement.insert("Resource".to_owned(), all);
    true
}

/// Returns whether there was one. A comparison of two IDs of a request means the same at every site.
fn remove_id_conditions(statement: &mut Statement) -> bool {
    let Some(Value::Object(operators)) = statement.get_mut("Condition") else { return false };
    let is_id = |value: &Value| {
        let text = without_id_variables(&value.to_string());
        text.contains("${") || text.contains(|letter: char| letter.is_ascii_digit())
    };

    let mut has_removed = false;
    for keys in operators.values_mut().filter_map(Value::as_object_mut) {
        keys.retain(|key, values| {
            let compares_id = if is_id_key(key) {
                elements(values).iter().any(is_id)
            } else {
                elements(values).iter().any(has_id_variable)
            };
            has_removed |= compares_id;
            !compares_id
        });
    }

    if has_removed {
        operators.retain(|_, keys| keys.as_object().is_some_and(|keys| !keys.is_empty()));
        if operators.is_empty() {
            statement.remove("Condition");
        }
    }
    has_removed
}

/// Replaces IDs by names. Returns whether the statement still applies to anybody.
fn name_principals(statement: &mut Statement, name_of: &dyn Fn(u64) -> Option<String>) -> bool {
    let element = if statement.contains_key("NotPrincipal") { "NotPrincipal" } else { "Principal" };
    let Some(Value::Object(kinds)) = statement.get_mut(element) else { return true };

    let users = ["AWS", "CanonicalUser"].into_iter().filter_map(|kind| kinds.get(kind));
    let users: Vec<Value> = users.flat_map(elements).collect();
    if users.iter().all(|user| id_of(user).is_none()) {
        return true;
    }

    let named = users.into_iter().filter_map(|user| match id_of(&user) {
        Some(id) => name_of(id).map(|name| json!(arn_of(&name))),
        None => Some(user),
    });
    let named: Vec<Value> = named.collect();
    kinds.remove("CanonicalUser");
    kinds.remove("AWS");
    if !named.is_empty() {
        kinds.insert("AWS".to_owned(), Value::Array(named));
    }
    if !kinds.is_empty() {
        return true;
    }

    // All of its users were deleted, so a NotPrincipal exempts nobody.
    statement.remove(element);
    statement.insert("Principal".to_owned(), json!("*"));
    element == "NotPrincipal"
}

fn id_of(principal: &Value) -> Option<u64> {
    let text = principal.as_str()?;
    let account = text.strip_suffix(":root").and_then(|start| start.rsplit(':').next());
    account.unwrap_or(text).parse().ok()
}

fn arn_of(user: &str) -> String {
    match role::of_user(user) {
        Some(role) => format!("arn:aws:iam:::role/{role}"),
        None => format!("arn:aws:iam:::user/{user}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::policy::Policy;

    fn statement(effect: &str, action: &str, principal: Value) -> Value {
        json!({
            "Effect": effect, "Action": action, "Principal": principal,
            "Resource": "arn:aws:s3:::photos/*",
        })
    }

    fn document(statements: &[&Value]) -> String {
        json!({ "Version": VERSION, "Statement": statements }).to_string()
    }

    fn ann(id: u64) -> Option<String> {
        (id == 7).then(|| "ann".to_owned())
    }

    #[test]
    fn concurrent_policies_keep_common_allows_and_all_denies() {
        let read = statement("Allow", "s3:GetObject", json!("*"));
        let write = statement("Allow", "s3:PutObject", json!("*"));
        let deny = statement("Deny", "s3:DeleteObject", json!("*"));
        let wider = document(&[&read, &write]);
        let stricter = document(&[&read, &deny]);

        assert_eq!(intersection(&[wider.as_bytes(), stricter.as_bytes()]), stricter);
        assert_eq!(intersection(&[wider.as_bytes(), b""]), "");
        assert_eq!(intersection(&[b"", stricter.as_bytes()]), document(&[&deny]));
    }

    #[test]
    fn principals_get_names_and_unknown_ids_match_nobody() {
        let known =
            statement("Allow", "s3:GetObject", json!({ "AWS": "arn:aws:iam::000000000007:root" }));
        let unknown = statement("Allow", "s3:PutObject", json!({ "CanonicalUser": "8" }));

        let text = portable(&document(&[&known, &unknown]), &ann);
        let policy = Policy::parse(&text, "photos").unwrap();
        assert_eq!(policy.users().collect::<Vec<_>>(), ["ann"]);
        assert_eq!(statements(text.as_bytes()).len(), 1);
        assert_eq!(portable(&text, &ann), text);
    }

    #[test]
    fn a_condition_on_an_id_only_narrows() {
        let mut allow = statement("Allow", "s3:GetObject", json!("*"));
        let always = statement("Deny", "s3:PutObject", json!("*"));
        let mut deny = always.clone();
        allow["Condition"] = json!({ "StringEquals": { "aws:userid": "7" } });
        deny["Condition"] = json!({ "StringNotEquals": { "aws:userid": ["7"] } });

        let text = portable(&document(&[&allow, &deny]), &ann);
        assert_eq!(json!(statements(text.as_bytes())), json!([always]));
        assert!(text.contains(NARROWED_ID) && Policy::parse(&text, "photos").is_ok());
    }

    #[test]
    fn an_id_variable_only_narrows() {
        let home = json!("arn:aws:s3:::photos/home/${ AWS:UserId }/*");
        let mut by_resource = statement("Allow", "s3:GetObject", json!("*"));
        by_resource["Resource"] = home.clone();
        let mut by_prefix = statement("Allow", "s3:ListBucket", json!("*"));
        by_prefix["Condition"] = json!({ "StringLike": { "s3:prefix": "home/${aws:userid}/*" } });
        let mut inside = statement("Deny", "s3:DeleteObject", json!("*"));
        inside["Resource"] = home.clone();
        let outside = json!({ "Effect": "Deny", "Action": "s3:PutObject", "Principal": "*", "NotResource": home });

        let text = portable(&document(&[&by_resource, &by_prefix, &inside, &outside]), &ann);
        let resources: Vec<Value> =
            statements(text.as_bytes()).iter().map(|one| one["Resource"].clone()).collect();
        let whole_bucket = json!(["arn:aws:s3:::photos", "arn:aws:s3:::photos/*"]);
        assert_eq!(resources, [json!(["arn:aws:s3:::photos/home/*/*"]), whole_bucket]);
        assert!(text.contains(NARROWED_ID) && Policy::parse(&text, "photos").is_ok());
    }

    #[test]
    fn names_and_comparisons_of_two_ids_are_portable() {
        let mut own = statement("Allow", "s3:GetObject", json!("*"));
        own["Resource"] = json!("arn:aws:s3:::photos/${aws:username}/*");
        own["Condition"] =
            json!({ "StringEquals": { "aws:PrincipalAccount": "${s3:ResourceAccount}" } });

        let text = document(&[&own]);
        assert_eq!(portable(&text, &ann), text);
    }

    #[test]
    fn a_policy_that_loses_all_statements_remains_a_policy() {
        let mut allow = statement("Allow", "s3:GetObject", json!("*"));
        allow["Condition"] = json!({ "StringEquals": { "aws:userid": "7" } });

        let text = portable(&document(&[&allow]), &ann);
        assert!(text.contains(NARROWED_ID) && !text.contains("Allow"));
        assert!(Policy::parse(&text, "photos").is_ok());
        assert_eq!(portable(&text, &ann), text);
    }
}
