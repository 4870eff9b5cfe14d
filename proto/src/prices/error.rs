//! The error for an invalid price book, with the location of the problem.

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BookError {
    #[error("it is not a price book: {0}; `vaultaire costs prices show builtin` prints a template")]
    Format(String),
    #[error(
        "{place}: {problem}; a tier must list all of its prices, with \"0\" for those that are free"
    )]
    Tier { place: String, problem: String },
    #[error("{place} is {found:?}; {wanted}")]
    Value { place: String, found: String, wanted: &'static str },
    #[error("{place} is {found:?}; {wanted}: {known}")]
    Unknown { place: String, found: String, wanted: &'static str, known: String },
    #[error("{place}: {why}")]
    Implausible { place: String, why: &'static str },
}
