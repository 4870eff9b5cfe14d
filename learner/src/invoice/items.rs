//! What a row of a bill is paid for, in the words that all providers share.

use std::borrow::Cow;

use crate::pricing::ChargeKind;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Item {
    /// Something that is worked out too. The class has the name that price books give it, and is
    /// None if the row does not tell it.
    Priced { kind: ChargeKind, class: Option<&'static str>, measure: Measure },
    /// Something else that is used, under its own name.
    Feature(Cow<'static, str>),
    /// Tax, a credit or a discount. Its time is often the whole month, and tells nothing of the days
    /// that the bill covers.
    Adjustment(Cow<'static, str>),
}

/// What the quantity of a row counts, where a price book has one price for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Measure {
    GigabyteMonths,
    GigabytesRead,
    Writes,
    Reads,
    Moves,
    Other,
}

impl Item {
    pub fn priced(kind: ChargeKind, class: &'static str, measure: Measure) -> Self {
        Self::Priced { kind, class: Some(class), measure }
    }

    pub fn classless(kind: ChargeKind) -> Self {
        Self::Priced { kind, class: None, measure: Measure::Other }
    }

    pub fn feature(name: &'static str) -> Self {
        Self::Feature(Cow::Borrowed(name))
    }

    /// For what only the provider has a name for.
    pub fn unknown(name: &str) -> Self {
        Self::Feature(Cow::Owned(name.to_owned()))
    }
}

/// Whether a text has some words, in any letter case.
pub fn has(text: &str, words: &str) -> bool {
    text.as_bytes().windows(words.len()).any(|part| part.eq_ignore_ascii_case(words.as_bytes()))
}

/// What belongs to the first of some words that a text has.
pub fn first_of<T: Copy>(text: &str, table: &[(&str, T)]) -> Option<T> {
    table.iter().find(|(words, _)| has(text, words)).map(|(_, value)| *value)
}
