//! What happens to bytes on their way. Going in, they are hashed, compressed and encrypted; `decode` takes
//! them the same way back. Whoever only copies them uses `verify`.

pub mod blocks;
pub mod checksum;
pub mod compress;
pub mod decode;
pub mod expand;
pub mod frames;
pub mod hash;
pub mod encrypt;
pub mod verify;
