//! Cargo requires a target in every package. `Cargo.toml` explains the purpose of this package.

fn main() {}
