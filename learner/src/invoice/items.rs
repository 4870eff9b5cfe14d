//! The provider-independent categories (items) into which the rows of a real bill are classified.

use std::borrow::Cow;

use crate::pricing::ChargeKind;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Item {
    /// A charge that this crate also computes. The class has its name from the price books, and is None if the row
    /// does not state it.
    Priced { kind: ChargeKind, class: Option<&'static str>, measure: Measure },
    /// Any other billed feature, under its own name.
    Feature(Cow<'static, str>),
    /// Tax, a credit or a discount. Its period is often the whole month, so it does not show which days the bill
    /// covers.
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

    /// An item that has only the provider's own name.
    pub fn unknown(name: &str) -> Self {
        Self::Feature(Cow::Owned(name.to_owned()))
    }
}

/// Whether a text has some words, in any letter case.
pub fn has(text: &str, words: &str) -> bool {
    text.as_bytes().windows(words.len()).any(|part| part.eq_ignore_ascii_case(words.as_bytes()))
}

/// Returns the value of the first table entry whose words occur in the text.
pub fn first_of<T: Copy>(text: &str, table: &[(&str, T)]) -> Option<T> {
    table.iter().find(|(words, _)| has(text, words)).map(|(_, value)| *value)
}
