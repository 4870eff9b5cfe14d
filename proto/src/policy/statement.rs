//! Interprets the elements of one statement.
//!
//! An entry that is valid at AWS and has no effect here causes a warning, provided that ignoring it
//! grants nothing. A Deny that cannot be enforced is refused, and so is a misspelled name.

use super::actions::{self, ASSUME_ROLE, Level, MANAGE_OWN_KEYS, OPERATE, SHARE, VIEW};
use super::condition::{Condition, KMS_KEY_ID};
use super::pattern::Pattern;
use super::resource::{self, Arn};
use super::{Choice, Effect, Facts, Findings, PrincipalName, Principals, Statement, unsupported};
use crate::policy::condition_keys::{self, OBJECT_CREATION, PASSED_TO_SERVICE, ROLE_SESSION_NAME};
use crate::policy::syntax::{OneOrMany, Pairs, Subject, Value, Written, WrittenPrincipal};
use crate::row::{named_key, role};

const LEVEL_ADVICE: &str =
    "actions on objects need the resource \"bucket/*\", those on buckets \"bucket\"";

type Conditions = Pairs<Pairs<OneOrMany<Value>>>;

/// Reads the statement with this name, and adds to the findings of its policy.
pub(super) struct Reader<'a> {
    pub name: &'a str,
    pub subject: Subject<'a>,
    pub has_variables: bool,
    pub findings: &'a mut Findings,
}

/// The entries of an element, or of its `Not…`.
struct Entries {
    texts: Vec<String>,
    is_inverted: bool,
}

/// Where an action has an effect.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ActionKind {
    /// In S3, or in the cluster.
    Supported,
    /// On a role.
    Sts,
    /// In a feature of S3 that does not exist here.
    Unsupported,
    OtherService,
}

/// The spelling that requests use for a key ID, whose region and account may be one wildcard.
fn kms_key_pattern(id: &str) -> String {
    let start = id.rfind("alias/").or_else(|| id.rfind("key/")).filter(|_| id.contains('*'));
    named_key::arn_of(start.and_then(|start| id.get(start..)).unwrap_or(id))
}

impl Reader<'_> {
    pub(super) fn read(mut self, written: Written) -> Result<Statement, String> {
        let effect = match written.effect.as_str() {
            "Allow" => Effect::Allow,
            "Deny" => Effect::Deny,
            other => return Err(format!("Invalid effect: {other}; it is Allow or Deny")),
        };
        let principals = self.principals(written.principal, written.not_principal, effect)?;
        let actions = entries(written.action, written.not_action, "Action")?;
        let resources = entries(written.resource, written.not_resource, "Resource")?;
        let kinds = self.action_kinds(&actions, effect)?;
        self.note_numbers(&written.condition);

        let patterns = actions.texts.iter().map(|text| action_pattern(text));
        let patterns = patterns.collect::<Result<_, _>>()?;
        let mut statement = Statement {
            name: self.name.to_owned(),
            effect,
            principals,
            actions: Choice { patterns, is_inverted: actions.is_inverted },
            resources: no_resources(),
            conditions: Vec::new(),
        };

        // Without an action that exists here, the resources and conditions are not ours to check.
        if actions.is_inverted || kinds.contains(&ActionKind::Supported) {
            self.check_levels(&actions, &resources, effect)?;
            self.add_resources(&mut statement, &resources)?;
            self.add_conditions(&mut statement, written.condition)?;
            self.check_cluster_deny(&statement);
        } else if kinds.contains(&ActionKind::Sts) {
            self.complete_for_sts(&mut statement, &resources, written.condition);
        }

        self.check_variables(&statement);
        Ok(statement)
    }

    /// The console and the admin API check these actions for the whole cluster, and never for a bucket.
    fn check_cluster_deny(&mut self, statement: &Statement) {
        let names = |action: &str| statement.names(&action.to_ascii_lowercase());
        let denies_cluster_action = statement.effect == Effect::Deny
            && !statement.actions.is_inverted
            && (names(VIEW) || names(OPERATE));

        if denies_cluster_action && !statement.resources.includes("*", &Facts::new()) {
            self.refuse(&format!(
                "Policy has a Deny that cannot be enforced: {VIEW} and {OPERATE} apply to the whole cluster; deny them on the resource \"*\", and only {SHARE} in a bucket"
            ));
        }
    }

    /// Earlier releases stored such statements unchecked, so no error may make the policy unreadable.
    /// Instead, a Deny applies without the element that has the error, and an Allow is void.
    fn complete_for_sts(
        &mut self,
        statement: &mut Statement,
        resources: &Entries,
        conditions: Conditions,
    ) {
        let newer_entry = self.findings.newer_entry.take();
        let denies = statement.effect == Effect::Deny;

        if let Err(why) = self.add_resources(statement, resources) {
            self.refuse(&why);
            statement.resources = Choice { patterns: Vec::new(), is_inverted: denies };
        } else if denies
            && !resources.is_inverted
            && !resources.texts.iter().any(|text| is_in_iam(text))
        {
            self.refuse(
                "Policy has a Deny that names no role; name one as \"arn:aws:iam::*:role/NAME\"",
            );
        }

        if let Err(why) = self.add_conditions(statement, conditions) {
            self.refuse(&why);
            if !denies {
                statement.resources = no_resources();
            }
        }
        self.findings.newer_entry = newer_entry;
    }

    fn principals(
        &mut self,
        plain: Option<WrittenPrincipal>,
        inverted: Option<WrittenPrincipal>,
        effect: Effect,
    ) -> Result<Principals, String> {
        if self.is_of_user() {
            if plain.is_some() || inverted.is_some() {
                return Err("Policy document should not specify a principal: it is about the user or group that has it".to_owned());
            }
            return Ok(Principals { named: vec![PrincipalName::Anyone], is_inverted: false });
        }

        let (principal, is_inverted) = either(plain, inverted, "Principal")?;
        if is_inverted && effect == Effect::Allow {
            return Err(
                "Allow with NotPrincipal is not allowed: it would name everybody else".to_owned()
            );
        }

        let named = principals(principal)?;
        if named.contains(&PrincipalName::Foreign) {
            self.warn("Service and Federated principals match nobody here");
        }
        Ok(Principals { named, is_inverted })
    }

    fn action_kinds(
        &mut self,
        actions: &Entries,
        effect: Effect,
    ) -> Result<Vec<ActionKind>, String> {
        if actions.texts.is_empty() {
            return Err("Missing required field Action".to_owned());
        }

        let mut kinds = Vec::new();
        let mut ignored = Vec::new();
        for text in &actions.texts {
            let kind = self.action_kind(text)?;
            if kind == ActionKind::Unsupported {
                self.note_newer(text);
            }
            if matches!(kind, ActionKind::Unsupported | ActionKind::OtherService) {
                ignored.push(text.as_str());
            }
            if effect == Effect::Deny && !actions.is_inverted && is_use_of_kms_key(text) {
                self.refuse(&format!(
                    "Policy has a Deny that cannot be enforced: {text:?} is never checked; deny s3:GetObject and s3:GetObjectVersion, or s3:PutObject, on the encrypted objects instead"
                ));
            }
            if effect == Effect::Allow
                && !actions.is_inverted
                && text.eq_ignore_ascii_case(ASSUME_ROLE)
            {
                self.warn(
                    "an Allow of sts:AssumeRole is not sufficient; the role must trust the user",
                );
            }
            kinds.push(kind);
        }

        self.warn_of_ignored("actions", &ignored);
        Ok(kinds)
    }

    fn action_kind(&self, text: &str) -> Result<ActionKind, String> {
        let lower = text.to_ascii_lowercase();
        let covers = |name: &str| resource::matches(&lower, &name.to_ascii_lowercase());
        if text.eq_ignore_ascii_case(SHARE) {
            return Ok(ActionKind::Supported);
        }

        if self.is_of_user() && lower.starts_with(actions::CLUSTER) {
            if text.eq_ignore_ascii_case(MANAGE_OWN_KEYS) || covers(VIEW) || covers(OPERATE) {
                return Ok(ActionKind::Supported);
            }
            return Err(format!(
                "Policy has invalid action: {text:?} is not {VIEW} or {OPERATE}, nor {SHARE} or {MANAGE_OWN_KEYS}"
            ));
        }

        let service = lower.split_once(':').map(|(service, _)| service);
        if self.is_of_user()
            && service.is_some_and(|name| name != "s3" && !name.contains(['*', '?']))
        {
            let is_sts = actions::OF_STS.into_iter().any(covers) || covers(actions::PASS_ROLE);
            return Ok(if is_sts { ActionKind::Sts } else { ActionKind::OtherService });
        }

        let pattern = action_pattern(text)?;
        if actions::matching(&pattern)
            .any(|(name, _)| self.is_of_user() || name != actions::OF_NO_BUCKET)
        {
            return Ok(ActionKind::Supported);
        }
        if unsupported::has_action(&pattern) {
            return Ok(ActionKind::Unsupported);
        }
        Err(format!("Policy has invalid action: {text:?} is no action of S3"))
    }

    /// A statement that allows `s3:ListBucket` on `photos/*` looks right and does nothing. AWS refuses it
    /// only in a bucket policy.
    fn check_levels(
        &mut self,
        actions: &Entries,
        resources: &Entries,
        effect: Effect,
    ) -> Result<(), String> {
        if actions.is_inverted || resources.is_inverted {
            return Ok(());
        }

        let is_in_s3 = |text: &&String| {
            !self.is_of_user() || Arn::parse(text).is_none_or(|arn| arn.in_s3().is_some())
        };
        let in_s3: Vec<&String> = resources.texts.iter().filter(is_in_s3).collect();
        let has_role = self.is_of_user() && resources.texts.iter().any(|text| is_in_iam(text));
        let mut idle = Vec::new();
        for text in &actions.texts {
            let applies_to_role = has_role && text == "*";
            if !applies_to_role && is_idle(&action_pattern(text)?, &in_s3) {
                idle.push(text);
            }
        }
        let Some(first) = idle.first() else { return Ok(()) };

        let why = format!("Action does not apply to any resource(s) in statement: {LEVEL_ADVICE}");
        self.note_newer(first);
        match (self.subject, effect) {
            (Subject::Bucket(_), _) => return Err(why),
            (Subject::User, Effect::Deny) => self.refuse(&why),
            (Subject::User, Effect::Allow) => {
                self.warn(&format!(
                    "the actions {idle:?} apply to none of its resources; {LEVEL_ADVICE}"
                ));
            }
        }
        Ok(())
    }

    fn add_resources(
        &mut self,
        statement: &mut Statement,
        resources: &Entries,
    ) -> Result<(), String> {
        let restricts = (statement.effect == Effect::Deny) != resources.is_inverted;
        let mut patterns = Vec::new();
        let mut ignored = Vec::new();
        for text in &resources.texts {
            let spellings = match self.subject {
                _ if text == "*" => vec![text.clone()],
                Subject::Bucket(bucket) => vec![resource_of_bucket(text, bucket)?],
                Subject::User => self.resources_of_user(text, restricts)?,
            };
            if spellings.is_empty() {
                ignored.push(text.as_str());
            }
            for spelling in spellings {
                patterns.push(Pattern::parse(&spelling, self.has_variables)?);
            }
        }

        self.warn_of_ignored("resources", &ignored);
        statement.resources = Choice { patterns, is_inverted: resources.is_inverted };
        Ok(())
    }

    /// `restricts`: a request that matches the entry gets less access.
    fn resources_of_user(&mut self, text: &str, restricts: bool) -> Result<Vec<String>, String> {
        let invalid = || {
            format!(
                "Policy has invalid resource: {text:?}; name a bucket as \"arn:aws:s3:::photos\", its objects as \"arn:aws:s3:::photos/*\" and a role as \"arn:aws:iam::*:role/NAME\""
            )
        };
        let arn = Arn::parse(text).ok_or_else(invalid)?;
        if arn.is_malformed_bucket() {
            return Err(invalid());
        }

        if resource::plain_path(text).is_none() {
            self.note_newer(text);
        }
        Ok(arn.in_s3().into_iter().chain(arn.in_iam(restricts)).collect())
    }

    fn add_conditions(
        &mut self,
        statement: &mut Statement,
        written: Conditions,
    ) -> Result<(), String> {
        let mut conditions = Vec::new();
        let mut missing = Vec::new();
        for (operator, keys) in written.0 {
            for (key, values) in keys.0 {
                let mut values: Vec<String> =
                    values.into_vec().iter().map(Value::to_string).collect();
                let lower = key.to_ascii_lowercase();
                if !condition_keys::is_known(&lower) {
                    self.note_newer(&key);
                }

                if lower == "aws:principalarn" {
                    self.add_principal_spellings(&mut values, &operator, statement.effect);
                }

                if lower == KMS_KEY_ID && (operator.contains("String") || operator.contains("Arn"))
                {
                    values.extend(Vec::from_iter(values.iter().map(|id| kms_key_pattern(id))));
                }

                let own_key = equivalent_key(&lower, &values);
                if self.is_unsupported_key(own_key) {
                    missing.push(key);
                } else {
                    conditions.push(Condition::parse(
                        &operator,
                        own_key,
                        &values,
                        self.has_variables,
                    )?);
                }
            }
        }

        if missing.is_empty() {
            statement.conditions = conditions;
            return Ok(());
        }
        if statement.effect == Effect::Deny {
            return Err(format!(
                "Policy has a Deny that cannot be enforced: the condition keys {missing:?} are not supported; use a key such as aws:SourceIp, aws:PrincipalArn or s3:ResourceAccount"
            ));
        }

        // A negated condition holds for an absent key, and could grant more than it does at AWS.
        self.warn(&format!(
            "this Allow has no effect, because the condition keys {missing:?} are not supported"
        ));
        statement.resources = no_resources();
        Ok(())
    }

    /// The written values remain, because they decide whether the statement is public.
    fn add_principal_spellings(
        &mut self,
        values: &mut Vec<String>,
        operator: &str,
        effect: Effect,
    ) {
        let restricts = (effect == Effect::Deny) != operator.contains("Not");
        let has_wildcards = operator.contains("Arn") || operator.contains("Like");

        let mut spellings = Vec::new();
        for text in values.iter().filter(|text| has_wildcards || !text.contains(['*', '?'])) {
            if !resource::selects_by_account(text) {
                let spelling = resource::of_principal(text, restricts, self.has_variables);
                self.findings.has_respelled_principal |= spelling.is_some();
                spellings.extend(spelling);
            } else if restricts {
                spellings.extend(Arn::parse(text).and_then(|arn| arn.in_iam(restricts)));
            } else {
                self.findings.has_respelled_principal = true;
                self.warn(&format!(
                    "{text:?} matches nobody, because each user is a separate account; use aws:PrincipalAccount for one account, or \"*\" as the account for all"
                ));
            }
        }
        values.extend(spellings);
    }

    /// `key` is in lower case.
    fn is_unsupported_key(&self, key: &str) -> bool {
        let is_of_other_service = key
            .split_once(':')
            .is_some_and(|(service, _)| !["aws", "s3", "jwt", "vaultaire"].contains(&service));
        !condition_keys::is_known(key)
            && (unsupported::has_key(key) || is_of_other_service && self.is_of_user())
    }

    fn check_variables(&mut self, statement: &Statement) {
        for key in statement.keys() {
            if [OBJECT_CREATION, PASSED_TO_SERVICE, ROLE_SESSION_NAME].contains(&key) {
                self.note_newer(key);
            }
            if condition_keys::is_known(key) {
                continue;
            }

            if statement.effect == Effect::Allow && unsupported::has_key(key) {
                self.warn(&format!(
                    "the variable ${{{}}} never has a value here",
                    key.escape_debug()
                ));
            } else {
                self.refuse(&format!(
                    "Policy has an unknown variable: ${{{key}}}; use a condition key such as aws:username, aws:userid or jwt:sub"
                ));
            }
        }
    }

    /// Earlier releases read a fraction or a negative number only in quotes or in a list.
    fn note_numbers(&mut self, conditions: &Conditions) {
        for (_, values) in conditions.0.iter().flat_map(|(_, keys)| &keys.0) {
            if let OneOrMany::One(Value::Number(number)) = values
                && !number.is_u64()
            {
                self.note_newer(&number.to_string());
            }
        }
    }

    fn is_of_user(&self) -> bool {
        matches!(self.subject, Subject::User)
    }

    fn note_newer(&mut self, entry: &str) {
        self.findings.newer_entry.get_or_insert_with(|| entry.to_owned());
    }

    fn refuse(&mut self, why: &str) {
        self.findings.refusal.get_or_insert_with(|| format!("{why} ({})", self.name));
    }

    fn warn(&mut self, text: &str) {
        let warning = format!("{}: {text}", self.name.escape_debug());
        if !self.findings.warnings.contains(&warning) {
            self.findings.warnings.push(warning);
        }
    }

    fn warn_of_ignored(&mut self, element: &str, entries: &[&str]) {
        if !entries.is_empty() {
            self.warn(&format!("the {element} {entries:?} have no effect here"));
        }
    }
}

fn no_resources() -> Choice {
    Choice { patterns: Vec::new(), is_inverted: false }
}

fn action_pattern(text: &str) -> Result<Pattern, String> {
    Pattern::parse(&text.to_ascii_lowercase(), false)
}

/// Whether an action of KMS covers one that AWS checks to read or write an SSE-KMS object.
fn is_use_of_kms_key(text: &str) -> bool {
    let lower = text.to_ascii_lowercase();
    lower.starts_with("kms:")
        && ["kms:decrypt", "kms:generatedatakey"]
            .into_iter()
            .any(|name| resource::matches(&lower, name))
}

fn is_in_iam(text: &str) -> bool {
    text == "*" || Arn::parse(text).is_some_and(|arn| arn.in_iam(true).is_some())
}

/// Site replication does not know that `aws:ResourceAccount` holds the ID of a user. So that key is
/// supported only in the usual comparison, which contains no ID.
fn equivalent_key<'a>(key: &'a str, values: &[String]) -> &'a str {
    let is_own_account = |value: &String| value.eq_ignore_ascii_case("${aws:PrincipalAccount}");
    if key == "aws:resourceaccount" && values.iter().all(is_own_account) {
        "s3:resourceaccount"
    } else {
        key
    }
}

/// Whether an action on buckets or objects applies to none of these resources.
fn is_idle(action: &Pattern, resources: &[&String]) -> bool {
    let is_named = |level: Level| {
        resources.iter().any(|text| match level {
            Level::Bucket => !text.contains('/'),
            Level::Object => text.contains('/') || text.ends_with('*'),
        })
    };
    if action.begins_with(&SHARE.to_ascii_lowercase()) {
        return !is_named(Level::Object);
    }

    let mut levels = actions::matching(action).map(|(_, level)| level).peekable();
    levels.peek().is_some() && !levels.any(is_named)
}

/// A resource must lie in the bucket that has the policy.
fn resource_of_bucket(text: &str, bucket: &str) -> Result<String, String> {
    let is_inside =
        |path: &&str| resource::matches(path.split('/').next().unwrap_or_default(), bucket);
    match resource::plain_path(text).filter(is_inside) {
        Some(path) => Ok(format!("{}{path}", resource::S3)),
        None => Err(format!(
            "Policy has invalid resource: {text:?} is not in the bucket; name \"arn:aws:s3:::{bucket}\" or \"arn:aws:s3:::{bucket}/*\""
        )),
    }
}

fn entries(
    plain: Option<OneOrMany<String>>,
    inverted: Option<OneOrMany<String>>,
    name: &str,
) -> Result<Entries, String> {
    let (texts, is_inverted) = either(plain, inverted, name)?;
    Ok(Entries { texts: texts.into_vec(), is_inverted })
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
