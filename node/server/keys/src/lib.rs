//! Encryption keys: the key ring, named keys and key managers.

pub mod encryption;
