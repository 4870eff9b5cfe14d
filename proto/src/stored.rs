//! The encoding of everything that tables and logs store. `convert` implements it.

/// What is stored in tables and logs: a format version byte, then protobuf.
pub trait Stored: Sized {
    fn encode(&self) -> Vec<u8>;

    /// Reads what any supported release wrote.
    fn decode(bytes: &[u8]) -> Result<Self, DecodeError>;
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// Written by a newer release.
    #[error(
        "{what} has format version {found}; this release reads up to {supported}: upgrade this node"
    )]
    Newer { what: &'static str, found: u8, supported: u8 },
    /// Damaged, or not of this type.
    #[error("{what} cannot be read: {why}")]
    Malformed { what: &'static str, why: String },
}
