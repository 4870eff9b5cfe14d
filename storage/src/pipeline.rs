//! The transformations of blob data. On a write, bytes are hashed, compressed and encrypted. On a read,
//! `decode` reverses that. Code that only copies stored bytes checks them with `verify`.

pub mod blocks;
pub mod checksum;
pub mod compress;
pub mod decode;
pub mod expand;
pub mod frames;
pub mod hash;
pub mod encrypt;
pub mod verify;
