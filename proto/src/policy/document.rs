//! Reads policies from JSON. What AWS refuses is refused here, with its reason: a policy that is
//! stored has to work as it was meant.

use std::fmt;

use serde::de::value::MapAccessDeserializer;
use serde::de::{self, Deserialize, Deserializer, IntoDeserializer, MapAccess, SeqAccess, Visitor};

use super::actions::{self, Level, MANAGE_OWN_KEYS, OPERATE, SHARE, VIEW};
use super::condition::{BUCKET_OWNER_GROUP, Condition, FUNCTION};
use super::pattern::Pattern;
use super::{Choice, Effect, POLICY_BYTES_MAX, Policy, PrincipalName, Principals, Statement};
use crate::row::role;

/// What a resource begins with, in each of AWS's partitions.
const RESOURCES: [&str; 4] =
    ["arn:aws:s3:::", "arn:aws-cn:s3:::", "arn:aws-us-gov:s3:::", "arn:aws-eusc:s3:::"];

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

/// A statement as it is written.
#[derive(serde::Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct Written {
    sid: Option<String>,
    effect: String,
    principal: Option<WrittenPrincipal>,
    not_principal: Option<WrittenPrincipal>,
    action: Option<OneOrMany<String>>,
    not_action: Option<OneOrMany<String>>,
    resource: Option<OneOrMany<String>>,
    not_resource: Option<OneOrMany<String>>,
    #[serde(default)]
    condition: Pairs<Pairs<OneOrMany<Value>>>,
}

/// AWS lets a single element stand without its list.
enum OneOrMany<T> {
    One(T),
    Many(Vec<T>),
}

/// Written out, since derived code would hide which element is wrong.
impl<'de, T: Deserialize<'de>> Deserialize<'de> for OneOrMany<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Elements<T>(std::marker::PhantomData<T>);

        impl<'de, T: Deserialize<'de>> Visitor<'de> for Elements<T> {
            type Value = OneOrMany<T>;

            fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                formatter.write_str("one element or a list")
            }

            fn visit_str<E: de::Error>(self, text: &str) -> Result<Self::Value, E> {
                T::deserialize(text.into_deserializer()).map(OneOrMany::One)
            }

            fn visit_bool<E: de::Error>(self, value: bool) -> Result<Self::Value, E> {
                T::deserialize(value.into_deserializer()).map(OneOrMany::One)
            }

            fn visit_u64<E: de::Error>(self, value: u64) -> Result<Self::Value, E> {
                T::deserialize(value.into_deserializer()).map(OneOrMany::One)
            }

            fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Self::Value, A::Error> {
                T::deserialize(MapAccessDeserializer::new(map)).map(OneOrMany::One)
            }

            fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Self::Value, A::Error> {
                let mut elements = Vec::new();
                while let Some(element) = list.next_element()? {
                    elements.push(element);
                }
                Ok(OneOrMany::Many(elements))
            }
        }

        deserializer.deserialize_any(Elements(std::marker::PhantomData))
    }
}

impl<T> OneOrMany<T> {
    fn into_vec(self) -> Vec<T> {
        match self {
            Self::One(one) => vec![one],
            Self::Many(many) => many,
        }
    }
}

#[derive(serde::Deserialize)]
#[serde(untagged)]
enum WrittenPrincipal {
    Anyone(String),
    Kinds(Pairs<OneOrMany<String>>),
}

/// A value of a condition. People write numbers and booleans with quotes or without.
#[derive(serde::Deserialize)]
#[serde(untagged)]
enum Value {
    Text(String),
    Bool(bool),
    Number(serde_json::Number),
}

impl fmt::Display for Value {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Text(text) => formatter.write_str(text),
            Self::Bool(value) => write!(formatter, "{value}"),
            Self::Number(value) => write!(formatter, "{value}"),
        }
    }
}

/// The members of an object. One that is written twice counts twice, where a map would drop it.
struct Pairs<T>(Vec<(String, T)>);

impl<T> Default for Pairs<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Pairs<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Members<T>(std::marker::PhantomData<T>);

        impl<'de, T: Deserialize<'de>> Visitor<'de> for Members<T> {
            type Value = Pairs<T>;

            fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                formatter.write_str("an object")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Pairs<T>, A::Error> {
                let mut members = Vec::new();
                while let Some(member) = map.next_entry()? {
                    members.push(member);
                }
                Ok(Pairs(members))
            }
        }

        deserializer.deserialize_map(Members(std::marker::PhantomData))
    }
}

/// What a policy belongs to, which decides what it has to name.
#[derive(Clone, Copy, Debug)]
enum Subject<'a> {
    /// Its statements name users, and resources in this bucket.
    Bucket(&'a str),
    /// A user or a group. Its statements are about whoever has it, and may name any bucket.
    User,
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
        if let Some(name) = self.unknown_variables().next() {
            return Err(PolicyError(format!(
                "Policy has an unknown variable: ${{{name}}}; use a condition key such as aws:username, aws:userid or jwt:sub"
            )));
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
        let statements = written.into_iter().zip(1_usize..).map(|(written, number)| {
            let name = written.sid.clone().unwrap_or_else(|| format!("statement {number}"));
            statement(written, &name, subject, has_variables)
                .map_err(|why| PolicyError(format!("{why} ({name})")))
        });
        Ok(Self::new(statements.collect::<Result<_, _>>()?))
    }
}

fn statement(
    written: Written,
    name: &str,
    subject: Subject<'_>,
    has_variables: bool,
) -> Result<Statement, String> {
    let effect = match written.effect.as_str() {
        "Allow" => Effect::Allow,
        "Deny" => Effect::Deny,
        other => return Err(format!("Invalid effect: {other}; it is Allow or Deny")),
    };
    let principals = match subject {
        Subject::Bucket(_) => {
            let (principal, is_inverted) =
                either(written.principal, written.not_principal, "Principal")?;
            if is_inverted && effect == Effect::Allow {
                return Err("Allow with NotPrincipal is not allowed: it would name everybody else"
                    .to_owned());
            }
            Principals { named: principals(principal)?, is_inverted }
        }
        Subject::User if written.principal.is_some() || written.not_principal.is_some() => {
            return Err("Policy document should not specify a principal: it is about the user or group that has it".to_owned());
        }
        Subject::User => Principals { named: vec![PrincipalName::Anyone], is_inverted: false },
    };
    let (actions, not_actions) = either(written.action, written.not_action, "Action")?;
    let (resources, not_resources) = either(written.resource, written.not_resource, "Resource")?;
    let (actions, resources) = (actions.into_vec(), resources.into_vec());
    let is_foreign = !not_actions && actions.iter().all(|action| is_foreign(action, subject));
    let actions =
        Choice { patterns: action_patterns(&actions, subject)?, is_inverted: not_actions };
    let name = name.to_owned();
    if is_foreign {
        // Its resources and conditions are those of another service.
        let resources = Choice { patterns: Vec::new(), is_inverted: false };
        return Ok(Statement {
            name,
            effect,
            principals,
            actions,
            resources,
            conditions: Vec::new(),
        });
    }
    if !not_actions && !not_resources {
        check_levels(&actions, &resources)?;
    }
    let resources = resources.iter().map(|text| resource(text, subject, has_variables));
    let resources =
        Choice { patterns: resources.collect::<Result<_, _>>()?, is_inverted: not_resources };
    let mut conditions = Vec::new();
    for (operator, keys) in written.condition.0 {
        for (key, values) in keys.0 {
            let values: Vec<String> = values.into_vec().iter().map(Value::to_string).collect();
            conditions.push(Condition::parse(&operator, &key, &values, has_variables)?);
        }
    }
    Ok(Statement { name, effect, principals, actions, resources, conditions })
}

/// Takes an element or its `Not…`. Exactly one of them must be there.
fn either<T>(plain: Option<T>, inverted: Option<T>, name: &str) -> Result<(T, bool), String> {
    match (plain, inverted) {
        (Some(plain), None) => Ok((plain, false)),
        (None, Some(inverted)) => Ok((inverted, true)),
        (None, None) => Err(format!("Missing required field {name}")),
        (Some(_), Some(_)) => Err(format!("{name} and Not{name} exclude each other")),
    }
}

fn principals(written: WrittenPrincipal) -> Result<Vec<PrincipalName>, String> {
    let invalid = |text: &str| format!("Invalid principal in policy: {text:?}");
    let kinds = match written {
        WrittenPrincipal::Anyone(text) if text == "*" => return Ok(vec![PrincipalName::Anyone]),
        WrittenPrincipal::Anyone(text) => return Err(invalid(&text)),
        WrittenPrincipal::Kinds(kinds) => kinds.0,
    };
    let mut named = Vec::new();
    for (kind, texts) in kinds {
        for text in texts.into_vec() {
            named.push(match kind.as_str() {
                "AWS" if text == "*" => PrincipalName::Anyone,
                "AWS" => user(&text).ok_or_else(|| invalid(&text))?,
                "CanonicalUser" => PrincipalName::Id(text.parse().map_err(|_| invalid(&text))?),
                "Service" | "Federated" => PrincipalName::Foreign,
                other => return Err(invalid(other)),
            });
        }
    }
    if named.is_empty() { Err(invalid("")) } else { Ok(named) }
}

/// Reads `arn:aws:iam::123456789012:user/alice`. The account may be any, since there is one
/// namespace of users and one of roles. An account as a whole is the user with its number.
fn user(text: &str) -> Option<PrincipalName> {
    if let Ok(id) = text.parse() {
        return Some(PrincipalName::Id(id));
    }
    let mut parts = text.splitn(6, ':');
    let is_iam = parts.next() == Some("arn")
        && parts.next().is_some_and(|partition| partition.starts_with("aws"))
        && parts.next() == Some("iam")
        && parts.next() == Some("");
    let (account, resource) = parts.next().zip(parts.next()).filter(|_| is_iam)?;
    if resource == "root" {
        return account.parse().ok().map(PrincipalName::Id);
    }
    // Users and roles may be in folders, which are no part of their name.
    let (kind, path) = resource.split_once('/')?;
    let name = path.rsplit('/').next().filter(|name| !name.is_empty() && !name.contains('*'))?;
    match kind {
        "user" => Some(PrincipalName::User(name.to_owned())),
        "role" => Some(PrincipalName::User(format!("{}{name}", role::USER_PREFIX))),
        _ => None,
    }
}

/// Policies of users are often written for several services. What is not S3's or the cluster's has no
/// effect.
fn is_foreign(action: &str, subject: Subject<'_>) -> bool {
    let is_other =
        |service: &str| !service.eq_ignore_ascii_case("s3") && !service.contains(['*', '?']);
    matches!(subject, Subject::User)
        && !action.to_ascii_lowercase().starts_with(actions::CLUSTER)
        && action.split_once(':').is_some_and(|(service, _)| is_other(service))
}

fn action_patterns(texts: &[String], subject: Subject<'_>) -> Result<Vec<Pattern>, String> {
    let parse = |text: &String| {
        let lower = text.to_ascii_lowercase();
        let pattern = Pattern::parse(&lower, false)?;
        if text.eq_ignore_ascii_case(SHARE) {
            return Ok(pattern);
        }
        if matches!(subject, Subject::User) && lower.starts_with(actions::CLUSTER) {
            if text.eq_ignore_ascii_case(MANAGE_OWN_KEYS) {
                return Ok(pattern);
            }
            let is_meant =
                |name: &str| pattern.matches(&name.to_ascii_lowercase(), &super::Facts::new());
            return match is_meant(VIEW) || is_meant(OPERATE) {
                true => Ok(pattern),
                false => Err(format!(
                    "Policy has invalid action: {text:?} is not {VIEW} or {OPERATE}, nor {SHARE} or {MANAGE_OWN_KEYS}"
                )),
            };
        }
        let is_possible =
            |name: &str| matches!(subject, Subject::User) || name != actions::OF_NO_BUCKET;
        let exists = is_foreign(text, subject)
            || actions::matching(&pattern).any(|(name, _)| is_possible(name));
        let wrong = || format!("Policy has invalid action: {text:?} is no action of S3");
        if exists { Ok(pattern) } else { Err(wrong()) }
    };
    if texts.is_empty() {
        Err("Missing required field Action".to_owned())
    } else {
        texts.iter().map(parse).collect()
    }
}

/// A statement that allows `s3:ListBucket` on `photos/*` looks right and does nothing.
fn check_levels(actions: &Choice, resources: &[String]) -> Result<(), String> {
    let names = |level: Level| {
        resources.iter().any(|text| match level {
            Level::Bucket => !text.contains('/'),
            Level::Object => text.contains('/') || text.ends_with('*'),
        })
    };
    let (of_bucket, of_object) = (names(Level::Bucket), names(Level::Object));
    let is_idle = actions.patterns.iter().any(|pattern| {
        if pattern.begins_with(&SHARE.to_ascii_lowercase()) {
            return !of_object;
        }
        let mut levels = actions::matching(pattern).map(|(_, level)| level).peekable();
        levels.peek().is_some()
            && !levels.any(|level| match level {
                Level::Bucket => of_bucket,
                Level::Object => of_object,
            })
    });
    if is_idle {
        return Err("Action does not apply to any resource(s) in statement: actions on objects need the resource \"bucket/*\", those on buckets \"bucket\"".to_owned());
    }
    Ok(())
}

/// A resource must lie in the bucket that has the policy, if it is a bucket's.
fn resource(text: &str, subject: Subject<'_>, has_variables: bool) -> Result<Pattern, String> {
    let invalid = || match subject {
        Subject::Bucket(bucket) => format!(
            "Policy has invalid resource: {text:?} is not in the bucket; name \"arn:aws:s3:::{bucket}\" or \"arn:aws:s3:::{bucket}/*\""
        ),
        Subject::User => format!(
            "Policy has invalid resource: {text:?}; name a bucket as \"arn:aws:s3:::photos\" and its objects as \"arn:aws:s3:::photos/*\""
        ),
    };
    if text == "*" {
        return Pattern::parse(text, false);
    }
    let path = RESOURCES.iter().find_map(|start| text.strip_prefix(start)).ok_or_else(invalid)?;
    let Subject::Bucket(bucket) = subject else {
        return Pattern::parse(&format!("{}{path}", RESOURCES[0]), has_variables);
    };
    let named = path.split('/').next().unwrap_or_default();
    let of_bucket = Pattern::parse(named, false)?;
    if !of_bucket.matches(bucket, &super::Facts::new()) {
        return Err(invalid());
    }
    Pattern::parse(&format!("{}{path}", RESOURCES[0]), has_variables)
}
