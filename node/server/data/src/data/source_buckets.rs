//! Errors about the source bucket of a migration. Moves, repair and the migration itself report them.

use vaultaire_cluster::error::Error;
use vaultaire_proto::row::Bucket;

pub fn with_strays(Bucket { name, .. }: &Bucket, strays: u64) -> String {
    format!(
        "{strays} key(s) were changed directly in the source bucket, so no more objects are moved \
         out of it; `vaultaire adopt resolve {name}` lists them"
    )
}

pub fn failed(error: vaultaire_router::error::Error) -> Error {
    Error::Unmet(error.message().to_owned())
}
