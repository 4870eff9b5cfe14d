//! Conditions of statements: an operator, a key, and the values to compare with.

use std::net::IpAddr;

use super::network::Network;
use super::pattern::Pattern;
use super::{Facts, ID_KEYS};
use crate::policy::condition_keys::is_known;
use crate::prices::calendar::{DAY_S, Date};

/// The condition `operator: { key: values }`.
#[derive(Clone, Debug)]
pub struct Condition {
    /// In lower case.
    key: String,
    test: Test,
    /// Whether it holds if no value fits.
    is_negated: bool,
    /// `…IfExists`: it holds if the request has no such key.
    if_exists: bool,
    quantifier: Quantifier,
}

/// What holds for a key with several values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Quantifier {
    /// The key has one value, or any of them counts.
    One,
    /// `ForAnyValue:`
    Any,
    /// `ForAllValues:`
    All,
}

/// Compares one value of the request. Any of the policy's values may fit.
#[derive(Clone, Debug)]
enum Test {
    Text {
        patterns: Vec<Pattern>,
        ignores_case: bool,
    },
    Number {
        compare: Compare,
        wanted: Vec<f64>,
    },
    /// In seconds since 1970.
    Date {
        compare: Compare,
        wanted: Vec<i64>,
    },
    Bool(bool),
    Address(Vec<Network>),
    /// Whether the key must be absent.
    Null(bool),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Compare {
    Equal,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

impl Compare {
    fn holds<T: PartialOrd>(self, value: &T, wanted: &T) -> bool {
        match self {
            Self::Equal => value == wanted,
            Self::Less => value < wanted,
            Self::LessOrEqual => value <= wanted,
            Self::Greater => value > wanted,
            Self::GreaterOrEqual => value >= wanted,
        }
    }
}

/// Keys whose values say who sends a request, so that a policy that compares one with fixed values
/// is not public.
const SENDER_KEYS: [&str; 5] =
    ["aws:principalaccount", "aws:sourceip", "aws:userid", "aws:username", "aws:principalarn"];

/// The keys that are [`ANONYMOUS`] at AWS in a request without a signature. Here they have that value only
/// for a condition that names it, so that `*` or `${aws:userid}` never admits such a request.
pub const SIGNER_ID_KEYS: [&str; 2] = ["aws:principalaccount", "aws:userid"];
const ANONYMOUS: &str = "anonymous";

pub const KMS_KEY_ID: &str = "s3:x-amz-server-side-encryption-aws-kms-key-id";

impl Condition {
    /// Parses a condition of a policy, or says what is wrong with it.
    pub fn parse(
        operator: &str,
        key: &str,
        values: &[String],
        has_variables: bool,
    ) -> Result<Self, String> {
        let key = key.to_ascii_lowercase();
        if !is_known(&key) {
            return Err(format!("Policy has an invalid condition key: {key} is not known here"));
        }
        let (quantifier, rest) = match operator.split_once(':') {
            None => (Quantifier::One, operator),
            Some(("ForAnyValue", rest)) => (Quantifier::Any, rest),
            Some(("ForAllValues", rest)) => (Quantifier::All, rest),
            Some(_) => return Err(unknown(operator)),
        };
        let (rest, if_exists) = match rest.strip_suffix("IfExists") {
            Some(rest) => (rest, true),
            None => (rest, false),
        };
        let (test, is_negated) = test(rest, values, has_variables)?;
        if if_exists && matches!(test, Test::Null(_)) {
            return Err(unknown(operator));
        }
        Ok(Self { key, test, is_negated, if_exists, quantifier })
    }

    /// Its key, and those of the variables that its values have.
    pub fn keys(&self) -> impl Iterator<Item = &str> {
        let patterns = match &self.test {
            Test::Text { patterns, .. } => patterns.as_slice(),
            _ => &[],
        };
        [self.key.as_str()].into_iter().chain(patterns.iter().flat_map(Pattern::variables))
    }

    /// Whether it compares the ID of a user with another value of the request, such as a prefix or a tag.
    pub(super) fn matches_id_in_data(&self) -> bool {
        let is_id = |key: &str| ID_KEYS.contains(&key);
        self.keys().any(is_id) && !self.keys().all(is_id)
    }

    /// Resolves unknown variables against the requester. `denies`: its statement is a Deny.
    pub(super) fn fail_closed(&mut self, denies: bool) {
        if let Test::Text { patterns, .. } = &mut self.test
            && denies != self.is_negated
        {
            patterns.iter_mut().for_each(Pattern::widen_unknown_variables);
        }
    }

    /// The patterns of which the value of `key` must match one.
    pub(super) fn patterns_for(&self, key: &str) -> &[Pattern] {
        match &self.test {
            Test::Text { patterns, .. } if self.key == key && !self.is_negated => patterns,
            _ => &[],
        }
    }

    pub fn holds(&self, facts: &Facts) -> bool {
        let values = facts.get(&self.key).map_or(&[][..], Vec::as_slice);
        if let Test::Null(absent) = self.test {
            return values.is_empty() == absent;
        }
        if values.is_empty() && self.names_anonymous() {
            return !self.is_negated;
        }
        if values.is_empty() {
            return match self.quantifier {
                Quantifier::All => true,
                Quantifier::Any => false,
                Quantifier::One => self.if_exists || self.is_negated,
            };
        }
        let fits = |value: &String| self.test.fits(value, facts) != self.is_negated;
        match self.quantifier {
            // A negated condition is about every value: none may be among those named.
            Quantifier::One if self.is_negated => values.iter().all(fits),
            Quantifier::All => values.iter().all(fits),
            Quantifier::One | Quantifier::Any => values.iter().any(fits),
        }
    }

    fn names_anonymous(&self) -> bool {
        let Test::Text { patterns, .. } = &self.test else { return false };

        SIGNER_ID_KEYS.contains(&self.key.as_str())
            && patterns.iter().any(|one| one.is_fixed() && one.matches(ANONYMOUS, &Facts::new()))
    }

    /// Whether releases up to command level 22 can evaluate it differently.
    pub(super) fn is_corrected(&self) -> bool {
        match &self.test {
            Test::Text { .. } if self.names_anonymous() => true,
            Test::Text { patterns, ignores_case } => {
                *ignores_case && !patterns.iter().all(Pattern::is_fixed)
            }
            Test::Address(networks) => {
                networks.iter().any(Network::spans_families)
                    && !networks.iter().any(Network::is_all_v4)
            }
            Test::Number { .. } | Test::Date { .. } | Test::Bool(_) | Test::Null(_) => false,
        }
    }

    /// Whether it limits a statement to known senders.
    pub fn names_senders(&self) -> bool {
        // Such conditions also hold for senders that have no such key.
        let needs_no_key = self.is_negated || self.if_exists || self.quantifier == Quantifier::All;
        if needs_no_key || self.names_anonymous() || !SENDER_KEYS.contains(&self.key.as_str()) {
            return false;
        }
        match &self.test {
            Test::Text { patterns, .. } => patterns.iter().all(Pattern::is_fixed),
            // A range that covers much of the Internet does not limit the senders.
            Test::Address(networks) => networks.iter().all(Network::is_narrow),
            Test::Number { .. } | Test::Date { .. } | Test::Bool(_) | Test::Null(_) => false,
        }
    }
}

fn unknown(operator: &str) -> String {
    format!("Invalid Condition type : {operator}")
}

/// The test that an operator stands for, and whether it is negated.
fn test(operator: &str, values: &[String], has_variables: bool) -> Result<(Test, bool), String> {
    let text = |has_wildcards: bool, ignores_case: bool| {
        let patterns = values.iter().map(|value| {
            let value = if ignores_case { value.to_lowercase() } else { value.clone() };
            let pattern = Pattern::parse(&value, has_variables)?;
            Ok(if has_wildcards { pattern } else { pattern.without_wildcards() })
        });
        let patterns = patterns.collect::<Result<_, String>>()?;
        Ok::<_, String>(Test::Text { patterns, ignores_case })
    };
    Ok(match operator {
        "StringEquals" => (text(false, false)?, false),
        "StringNotEquals" => (text(false, false)?, true),
        "StringEqualsIgnoreCase" => (text(false, true)?, false),
        "StringNotEqualsIgnoreCase" => (text(false, true)?, true),
        "StringLike" | "ArnLike" | "ArnEquals" => (text(true, false)?, false),
        "StringNotLike" | "ArnNotLike" | "ArnNotEquals" => (text(true, false)?, true),
        "Bool" => (Test::Bool(only_bool(operator, values)?), false),
        "Null" => (Test::Null(only_bool(operator, values)?), false),
        "IpAddress" => (Test::Address(networks(values)?), false),
        "NotIpAddress" => (Test::Address(networks(values)?), true),
        other => return compared(other, values).ok_or_else(|| unknown(other))?,
    })
}

/// The operators `Numeric…` and `Date…`. None: it is neither.
fn compared(operator: &str, values: &[String]) -> Option<Result<(Test, bool), String>> {
    let (is_date, name) = match operator.strip_prefix("Date") {
        Some(name) => (true, name),
        None => (false, operator.strip_prefix("Numeric")?),
    };
    let (compare, is_negated) = match name {
        "Equals" => (Compare::Equal, false),
        "NotEquals" => (Compare::Equal, true),
        "LessThan" => (Compare::Less, false),
        "LessThanEquals" => (Compare::LessOrEqual, false),
        "GreaterThan" => (Compare::Greater, false),
        "GreaterThanEquals" => (Compare::GreaterOrEqual, false),
        _ => return None,
    };
    let test = if is_date {
        let wanted = values.iter().map(|text| {
            date(text).ok_or_else(|| format!("{text:?} is not a date such as 2026-12-31T23:59:59Z"))
        });
        wanted.collect::<Result<_, _>>().map(|wanted| Test::Date { compare, wanted })
    } else {
        let wanted =
            values.iter().map(|text| text.parse().map_err(|_| format!("{text:?} is not a number")));
        wanted.collect::<Result<_, _>>().map(|wanted| Test::Number { compare, wanted })
    };
    Some(test.map(|test| (test, is_negated)))
}

fn only_bool(operator: &str, values: &[String]) -> Result<bool, String> {
    match values {
        [one] if one.eq_ignore_ascii_case("true") => Ok(true),
        [one] if one.eq_ignore_ascii_case("false") => Ok(false),
        _ => Err(format!("{operator} is compared with \"true\" or \"false\"")),
    }
}

fn networks(values: &[String]) -> Result<Vec<Network>, String> {
    let parse = |text: &String| {
        Network::parse(text).ok_or_else(|| format!("{text:?} is not an address such as 10.0.0.0/8"))
    };
    values.iter().map(parse).collect()
}

impl Test {
    fn fits(&self, value: &str, facts: &Facts) -> bool {
        match self {
            Self::Text { patterns, ignores_case: false } => {
                patterns.iter().any(|pattern| pattern.matches(value, facts))
            }
            Self::Text { patterns, ignores_case: true } => {
                let value = value.to_lowercase();
                patterns.iter().any(|pattern| pattern.matches_in_lower_case(&value, facts))
            }
            Self::Number { compare, wanted } => value
                .parse::<f64>()
                .is_ok_and(|value| wanted.iter().any(|wanted| compare.holds(&value, wanted))),
            Self::Date { compare, wanted } => date(value)
                .is_some_and(|value| wanted.iter().any(|wanted| compare.holds(&value, wanted))),
            Self::Bool(wanted) => {
                value.eq_ignore_ascii_case(if *wanted { "true" } else { "false" })
            }
            Self::Address(networks) => value.parse::<IpAddr>().is_ok_and(|address| {
                networks.iter().any(|network| network.contains_in_family(address))
            }),
            Self::Null(_) => false,
        }
    }
}

/// Seconds since 1970 of `1767225599`, `2026-12-31` or `2026-12-31T23:59:59+01:00`.
fn date(text: &str) -> Option<i64> {
    if let Ok(seconds) = text.parse::<i64>() {
        return Some(seconds);
    }
    let (day, time) = text.split_once('T').unwrap_or((text, "00:00Z"));
    let midnight = i64::try_from(Date::parse(day)?.day_number().checked_mul(DAY_S)?).ok()?;
    let split = time.find(['Z', '+', '-']).unwrap_or(time.len());
    let (clock, zone) = time.split_at_checked(split)?;
    let offset = match zone.split_at_checked(1) {
        None | Some(("Z", "")) => 0,
        Some(("+", offset)) => seconds(offset)?,
        Some(("-", offset)) => seconds(offset)?.checked_neg()?,
        Some(_) => return None,
    };
    midnight.checked_add(seconds(clock)?)?.checked_sub(offset)
}

/// The seconds of `23:59:59.5`, `23:59` or `2359`.
fn seconds(text: &str) -> Option<i64> {
    let text = text.split_once('.').map_or(text, |(whole, _)| whole);
    let digits: String = text.chars().filter(|character| *character != ':').collect();
    let number = |from: usize| match digits.get(from..from.checked_add(2)?) {
        Some(two) => two.parse::<i64>().ok(),
        None if digits.len() == from => Some(0),
        None => None,
    };
    if digits.len() < 4 || digits.len() > 6 || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let (hours, minutes, seconds) = (number(0)?, number(2)?, number(4)?);
    (hours < 24 && minutes < 60 && seconds <= 60).then(|| hours * 3600 + minutes * 60 + seconds)
}
