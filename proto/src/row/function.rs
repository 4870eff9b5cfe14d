//! The row of a function: a WebAssembly program that an operator has installed in a bucket, to transform objects when
//! they are read or to choose their tier.

/// The name of the function that chooses tiers. Clients cannot call it.
pub const PLACEMENT: &str = "placement";

pub const FUNCTIONS_MAX: usize = 32;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Function {
    pub name: String,
    /// The key of its module in the internal bucket.
    pub module: String,
    pub sha256: [u8; 32],
    /// The content type of its results. Empty: that of the object.
    pub content_type: String,
    pub memory_bytes_max: u64,
    pub time_ms_max: u64,
    /// The arguments that anonymous readers may give. An empty one stands for none.
    pub public_arguments: Vec<String>,
    pub input: FunctionInput,
}

/// What a function reads of an object that has a `Content-Encoding`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FunctionInput {
    /// Installed before there was a choice. It reads raw bytes, and `info` warns.
    #[default]
    Unspecified,
    Decoded,
    Raw,
}
