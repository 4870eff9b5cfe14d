//! Patterns of policies: `*` stands for any text, `?` for one character, and `${name}` for a value
//! of the request.

use std::borrow::Cow;

use super::{Facts, ID_KEYS};
use crate::policy::condition_keys;
use crate::row::role::TrustedTokens;

/// A pattern of an action, a resource, or a condition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pattern(Vec<Piece>);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Piece {
    Text(String),
    OneCharacter,
    AnyText,
    Variable { name: String, default: Option<String> },
}

impl Pattern {
    /// Parses a pattern. Policies of AWS's older version have no variables.
    pub fn parse(text: &str, has_variables: bool) -> Result<Self, String> {
        let mut pieces = Vec::new();
        let mut rest = text;
        while let Some(character) = rest.chars().next() {
            rest = rest.get(character.len_utf8()..).unwrap_or_default();
            match character {
                '*' => pieces.push(Piece::AnyText),
                '?' => pieces.push(Piece::OneCharacter),
                '$' if has_variables && rest.starts_with('{') => {
                    let (inner, after) =
                        rest.get(1..).and_then(|rest| rest.split_once('}')).ok_or_else(|| {
                            format!("the variable in {text:?} has no closing bracket")
                        })?;
                    pieces.push(variable(inner));
                    rest = after;
                }
                other => match pieces.last_mut() {
                    Some(Piece::Text(text)) => text.push(other),
                    _ => pieces.push(Piece::Text(other.into())),
                },
            }
        }
        Ok(Self(pieces))
    }

    /// The same pattern, in which stars and question marks are plain text.
    pub fn without_wildcards(self) -> Self {
        let pieces = self.0.into_iter().map(|piece| match piece {
            Piece::AnyText => Piece::Text("*".to_owned()),
            Piece::OneCharacter => Piece::Text("?".to_owned()),
            other => other,
        });
        Self(pieces.collect())
    }

    pub fn begins_with(&self, start: &str) -> bool {
        matches!(self.0.first(), Some(Piece::Text(text)) if text.starts_with(start))
    }

    /// Whether the whole text fits. If a variable has no value, nothing does.
    pub fn matches(&self, text: &str, facts: &Facts) -> bool {
        self.with_values(facts).is_some_and(|pieces| fits(&pieces, text))
    }

    /// The same for a pattern and a text in lower case. The values of variables are converted too.
    pub(super) fn matches_in_lower_case(&self, text: &str, facts: &Facts) -> bool {
        let Some(mut pieces) = self.with_values(facts) else { return false };
        if let Cow::Owned(pieces) = &mut pieces {
            for piece in pieces {
                if let Piece::Text(value) = piece {
                    *value = value.to_lowercase();
                }
            }
        }
        fits(&pieces, text)
    }

    /// Lets every unknown variable without a default match any text.
    pub(super) fn widen_unknown_variables(&mut self) {
        for piece in &mut self.0 {
            if let Piece::Variable { name, default: None } = piece
                && !condition_keys::is_known(name)
            {
                *piece = Piece::AnyText;
            }
        }
    }

    pub(super) fn has_id_variable(&self) -> bool {
        self.variables().any(|name| ID_KEYS.contains(&name))
    }

    /// Lets every variable whose value is the ID of a user match any text.
    pub(super) fn widen_id_variables(&mut self) {
        for piece in &mut self.0 {
            if matches!(piece, Piece::Variable { name, .. } if ID_KEYS.contains(&name.as_str())) {
                *piece = Piece::AnyText;
            }
        }
    }

    /// The text before the first wildcard. None: a variable has no value.
    pub(super) fn literal_prefix(&self, facts: &Facts) -> Option<String> {
        let pieces = self.with_values(facts)?;
        let texts = pieces.iter().map_while(|piece| match piece {
            Piece::Text(text) => Some(text.as_str()),
            Piece::OneCharacter | Piece::AnyText | Piece::Variable { .. } => None,
        });
        Some(texts.collect())
    }

    /// Whether a text that begins with `prefix` can fit. A wildcard is assumed to match the rest of the prefix.
    pub(super) fn may_match_below(&self, prefix: &str, facts: &Facts) -> bool {
        let has_wildcard =
            self.0.iter().any(|piece| matches!(piece, Piece::AnyText | Piece::OneCharacter));

        self.literal_prefix(facts).is_some_and(|start| {
            start.starts_with(prefix) || has_wildcard && prefix.starts_with(&start)
        })
    }

    /// The names of its variables.
    pub fn variables(&self) -> impl Iterator<Item = &str> {
        self.0.iter().filter_map(|piece| match piece {
            Piece::Variable { name, .. } => Some(name.as_str()),
            Piece::Text(_) | Piece::OneCharacter | Piece::AnyText => None,
        })
    }

    /// Whether the pattern stands for the same single text in every request.
    pub fn is_fixed(&self) -> bool {
        self.0.iter().all(|piece| matches!(piece, Piece::Text(_)))
    }

    /// Replaces variables by their values, whose own stars and question marks are plain text: a user
    /// called `*` must not match everybody's folder.
    fn with_values(&self, facts: &Facts) -> Option<Cow<'_, [Piece]>> {
        if !self.0.iter().any(|piece| matches!(piece, Piece::Variable { .. })) {
            return Some(Cow::Borrowed(&self.0));
        }
        let mut pieces = Vec::with_capacity(self.0.len());
        for piece in &self.0 {
            match piece {
                Piece::Variable { name, default } => {
                    let value = facts.get(name).and_then(|values| match values.as_slice() {
                        [value] => Some(value),
                        // The id of a role session, followed by that of its role.
                        [value, _] if name == "aws:userid" => Some(value),
                        _ => None,
                    });
                    pieces.push(Piece::Text(value.or(default.as_ref())?.clone()));
                }
                other => pieces.push(other.clone()),
            }
        }
        Some(Cow::Owned(pieces))
    }
}

/// `${aws:username}`, `${aws:username, 'nobody'}`, or an escaped `${*}`, `${?}`, `${$}`.
fn variable(inner: &str) -> Piece {
    let mut characters = inner.chars();
    if let (Some(escaped @ ('*' | '?' | '$')), None) = (characters.next(), characters.next()) {
        return Piece::Text(escaped.into());
    }
    let (name, default) = match inner.split_once(',') {
        Some((name, default)) => (name, Some(default.trim().trim_matches('\'').to_owned())),
        None => (inner, None),
    };
    Piece::Variable { name: name.trim().to_ascii_lowercase(), default }
}

/// Compares from left to right. After a mismatch, the last star takes one more character. So the
/// time grows with the product of both lengths at worst.
fn fits(mut pieces: &[Piece], mut text: &str) -> bool {
    // What follows the last star, and the text that it was last compared with.
    let mut star: Option<(&[Piece], &str)> = None;
    loop {
        let rest = match pieces.first() {
            None if text.is_empty() => return true,
            Some(Piece::AnyText) if pieces.len() == 1 => return true,
            Some(Piece::AnyText) => {
                pieces = pieces.get(1..).unwrap_or_default();
                star = Some((pieces, text));
                continue;
            }
            Some(Piece::Text(wanted)) => text.strip_prefix(wanted.as_str()),
            Some(Piece::OneCharacter) => without_first(text),
            Some(Piece::Variable { .. }) | None => None,
        };
        if let Some(rest) = rest {
            (pieces, text) = (pieces.get(1..).unwrap_or_default(), rest);
            continue;
        }
        let Some((after, compared)) = star else { return false };
        let Some(shorter) = without_first(compared) else { return false };
        (pieces, text) = (after, shorter);
        star = Some((after, shorter));
    }
}

fn without_first(text: &str) -> Option<&str> {
    let mut characters = text.chars();
    characters.next().map(|_| characters.as_str())
}

impl TrustedTokens {
    pub fn has_subject(&self, subject: &str) -> bool {
        let mut patterns = self.subjects.iter().filter_map(|text| Pattern::parse(text, false).ok());
        patterns.any(|pattern| pattern.matches(subject, &Facts::new()))
    }
}
