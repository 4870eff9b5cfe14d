//! Compares IAM policies statement by statement, without evaluating a request, for the safety checks of a user
//! import. Comparisons are conservative: `covers` is true, and `may_overlap` is false, only if that is certain.

use std::fmt;
use std::marker::PhantomData;

use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;
use vaultaire_proto::policy::actions::CLUSTER;
use vaultaire_proto::policy::{Decision, Facts, Policy, Principal, Request};

/// The version of the policy language that has variables.
const VERSION: &str = "2012-10-17";

/// The condition keys whose values are IDs of users.
pub const ID_KEYS: [&str; 3] = ["aws:userid", "aws:principalaccount", "s3:resourceaccount"];

/// The statements of a policy that can affect a request.
#[derive(Clone, Debug, Default)]
pub struct Statements(Vec<Statement>);

#[derive(Clone, Debug)]
pub struct Statement {
    written: Written,
    /// A policy that denies everything to the statement's principals. None: it has no principals.
    principals: Option<Policy>,
}

impl Statements {
    /// A policy that cannot be read denies everything, as it does for requests.
    pub fn parse(text: &str) -> Self {
        if text.is_empty() {
            return Self::default();
        }

        let written = read(text).unwrap_or_else(|_| vec![Written::on_everything("Deny")]);
        let effective = written.into_iter().filter(|one| !one.is_for_other_services());
        Self(effective.map(Statement::new).collect())
    }

    pub fn iter(&self) -> impl Iterator<Item = &Statement> {
        self.0.iter()
    }

    /// Whether this policy certainly permits nothing that the other does not.
    pub fn is_within(&self, other: &Self) -> bool {
        self.iter().all(|one| one.is_deny() || other.includes(one))
            && other.iter().all(|one| !one.is_deny() || self.includes(one))
    }

    /// A policy within both: every Deny of either, and each Allow that both have.
    pub fn intersection(&self, other: &Self) -> Self {
        let mut common = Self::default();
        for one in self.iter().chain(other.iter()) {
            let is_kept = one.is_deny() || self.includes(one) && other.includes(one);
            if is_kept && !common.includes(one) {
                common.0.push(one.clone());
            }
        }
        common
    }

    /// Whether it identifies a user by an ID. In another cluster, that ID may be a different user's.
    pub fn uses_ids(&self) -> bool {
        self.iter().any(|one| one.names_user_ids() || one.has_id_condition())
    }

    /// The policy document. Empty: there are no statements.
    pub fn to_text(&self) -> String {
        if self.0.is_empty() {
            return String::new();
        }

        let statement = List(self.iter().map(|one| one.written.clone()).collect());
        to_json(&Document { version: Some(VERSION.to_owned()), statement })
    }

    pub fn includes(&self, other: &Statement) -> bool {
        self.iter().any(|one| one.covers(other) && one.written.has_principals_of(&other.written))
    }
}

impl Statement {
    /// The access that an unrestricted user has to a bucket that it owns.
    pub fn of_owner() -> Self {
        Self::new(Written::on_everything("Allow"))
    }

    fn new(written: Written) -> Self {
        let probe = Written {
            principal: written.principal.clone(),
            not_principal: written.not_principal.clone(),
            ..Written::on_everything("Deny")
        };
        let text = to_json(&Document { version: None, statement: List(vec![probe]) });
        Self { principals: Policy::parse(&text, "any").ok(), written }
    }

    pub fn is_deny(&self) -> bool {
        self.written.effect != "Allow"
    }

    pub fn names_user_ids(&self) -> bool {
        self.principals.as_ref().is_some_and(|policy| policy.numbers().next().is_some())
    }

    /// Whether a condition compares a user's ID with a number. Comparisons with variables are portable.
    pub fn has_id_condition(&self) -> bool {
        let operators = self.written.condition.iter().flat_map(|operators| &operators.0);
        let mut keys = operators.flat_map(|(_, keys)| &keys.0);
        keys.any(|(key, values)| {
            ID_KEYS.contains(&key.to_ascii_lowercase().as_str()) && values.0.iter().any(is_number)
        })
    }

    /// Whether the user is among its principals. If the user's id is unknown, a Deny by id may be.
    pub fn applies_to(&self, name: &str, id: Option<u64>) -> bool {
        let Some(principals) = &self.principals else { return true };
        if id.is_none() && self.names_user_ids() {
            return self.is_deny();
        }

        let request = Request {
            principal: Principal::User { id: id.unwrap_or_default(), name },
            action: "s3:GetObject",
            resource: "",
            facts: &Facts::new(),
        };
        principals.decide(&request) != Decision::Silent
    }

    /// Whether it has the same effect on every request that the other matches, principals aside.
    pub fn covers(&self, other: &Self) -> bool {
        let own = &self.written;
        let theirs = &other.written;

        let has_actions = match (&own.action, &theirs.action) {
            (Some(wide), Some(narrow)) => wide.covers(narrow, covers_action),
            _ => own.not_action.is_some() && own.not_action == theirs.not_action,
        };
        let has_resources = match (&own.resource, &theirs.resource) {
            (Some(wide), Some(narrow)) => wide.covers(narrow, covers_pattern),
            _ => own.not_resource.is_some() && own.not_resource == theirs.not_resource,
        };
        let has_conditions = own.condition.is_none() || own.condition == theirs.condition;
        self.is_deny() == other.is_deny() && has_actions && has_resources && has_conditions
    }

    /// Whether one resource may match both statements.
    pub fn may_overlap(&self, other: &Self) -> bool {
        let (Some(own), Some(theirs)) = (&self.written.resource, &other.written.resource) else {
            return true;
        };
        own.0.iter().map(|arn| literal_prefix(arn)).any(|one| {
            let mut others = theirs.0.iter().map(|arn| literal_prefix(arn));
            others.any(|other| one.starts_with(other) || other.starts_with(one))
        })
    }
}

impl fmt::Display for Statement {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&to_json(&self.written))
    }
}

fn is_number(value: &Value) -> bool {
    let text = value.to_string();
    !text.contains("${") && text.contains(|letter: char| letter.is_ascii_digit())
}

fn covers_pattern(wide: &str, narrow: &str) -> bool {
    wide == narrow || wide.strip_suffix('*').is_some_and(|start| narrow.starts_with(start))
}

/// `*` does not allow the actions on the cluster.
fn covers_action(wide: &str, narrow: &str) -> bool {
    let wide = wide.to_ascii_lowercase();
    let narrow = narrow.to_ascii_lowercase();
    covers_pattern(&wide, &narrow) && wide.starts_with(CLUSTER) == narrow.starts_with(CLUSTER)
}

/// The bucket and key of an ARN, up to the first wildcard or variable.
fn literal_prefix(arn: &str) -> &str {
    let path = arn.split_once(":::").map_or("", |(_, path)| path);
    path.split(['*', '?', '$']).next().unwrap_or_default()
}

/// Returns the statements in the language of [`VERSION`]. In older policies, `${` is plain text.
fn read(text: &str) -> serde_json::Result<Vec<Written>> {
    let mut document: Document = serde_json::from_str(text)?;
    if document.version.as_deref() != Some(VERSION) {
        document = serde_json::from_str(&to_json(&document).replace("${", "${$}{"))?;
    }
    Ok(document.statement.0)
}

fn to_json(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("all keys of a policy are strings")
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Document {
    version: Option<String>,
    statement: List<Written>,
}

/// A statement as it is written.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct Written {
    #[serde(skip_serializing_if = "Option::is_none")]
    sid: Option<String>,
    effect: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    principal: Option<Principals>,
    #[serde(skip_serializing_if = "Option::is_none")]
    not_principal: Option<Principals>,
    #[serde(skip_serializing_if = "Option::is_none")]
    action: Option<List<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    not_action: Option<List<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    resource: Option<List<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    not_resource: Option<List<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    condition: Option<Members<Members<List<Value>>>>,
}

impl Written {
    fn on_everything(effect: &str) -> Self {
        let everything = || Some(List(vec!["*".to_owned()]));
        Self {
            effect: effect.to_owned(),
            action: everything(),
            resource: everything(),
            ..Self::default()
        }
    }

    fn is_for_other_services(&self) -> bool {
        let is_other = |action: &String| {
            let action = action.to_ascii_lowercase();
            let service = action.split(':').next().unwrap_or_default();
            service != "s3" && !service.contains(['*', '?']) && !action.starts_with(CLUSTER)
        };
        self.action.as_ref().is_some_and(|actions| actions.0.iter().all(is_other))
    }

    fn has_principals_of(&self, other: &Self) -> bool {
        match (&self.principal, &other.principal) {
            (Some(Principals::Anyone(_)), _) => true,
            (Some(Principals::Named(wide)), Some(Principals::Named(narrow))) => {
                narrow.0.iter().all(|(kind, names)| {
                    let mut same_kind = wide.0.iter().filter(|(own, _)| own == kind);
                    same_kind.any(|(_, own)| own.covers(names, |one, other| one == other))
                })
            }
            (None, None) => self.not_principal == other.not_principal,
            _ => false,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
enum Principals {
    Anyone(String),
    Named(Members<List<String>>),
}

/// One value, or an array of values.
#[derive(Clone, Debug, PartialEq, Serialize)]
struct List<T>(Vec<T>);

impl List<String> {
    fn covers(&self, other: &Self, covers: fn(&str, &str) -> bool) -> bool {
        other.0.iter().all(|narrow| self.0.iter().any(|wide| covers(wide, narrow)))
    }
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for List<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        #[serde(untagged)]
        enum OneOrMany<T> {
            Many(Vec<T>),
            One(T),
        }

        Ok(match OneOrMany::deserialize(deserializer)? {
            OneOrMany::Many(many) => Self(many),
            OneOrMany::One(one) => Self(vec![one]),
        })
    }
}

/// The members of an object, sorted. A map would drop a condition whose operator is written twice.
#[derive(Clone, Debug, PartialEq)]
struct Members<T>(Vec<(String, T)>);

impl<T: Serialize> Serialize for Members<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(name, value)| (name, value)))
    }
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Members<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(MembersVisitor(PhantomData))
    }
}

struct MembersVisitor<T>(PhantomData<T>);

impl<'de, T: Deserialize<'de>> Visitor<'de> for MembersVisitor<T> {
    type Value = Members<T>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Members<T>, A::Error> {
        let mut members: Vec<(String, T)> = Vec::new();
        while let Some(member) = map.next_entry()? {
            members.push(member);
        }

        members.sort_by(|one, other| one.0.cmp(&other.0));
        Ok(Members(members))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn allowing(action: &str, rest: &str) -> Statements {
        Statements::parse(&format!(
            r#"{{"Statement": {{"Effect": "Allow", "Action": "{action}", {rest}}}}}"#
        ))
    }

    #[test]
    fn a_wildcard_covers_narrower_statements_except_actions_on_the_cluster() {
        let everything = allowing("*", r#""Resource": "*""#);
        let read = allowing("S3:GetObject", r#""Resource": ["arn:aws:s3:::photos/*"]"#);
        assert!(read.is_within(&everything));
        assert!(!everything.is_within(&read));
        assert!(!allowing("vaultaire:Operate", r#""Resource": "*""#).is_within(&everything));
    }

    #[test]
    fn a_rewritten_policy_keeps_repeated_conditions_and_plain_text() {
        let rest = r#""Resource": "arn:aws:s3:::photos/${x}", "Condition": {
            "StringEquals": {"aws:username": "ann"}, "StringEquals": {"aws:referer": "home"}}"#;
        let text = allowing("s3:GetObject", rest).to_text();
        assert_eq!(text.matches("StringEquals").count(), 2, "{text}");
        assert!(text.contains("photos/${$}{x}"), "{text}");
        assert!(Policy::parse_of_user(&text).is_ok(), "{text}");
    }
}
