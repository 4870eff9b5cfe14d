//! Errors about the source bucket of a migration. Moves, repair and the migration itself report them.

use vaultaire_cluster::error::Error;
use vaultaire_proto::row::Bucket;

pub fn with_out_of_band_writes(Bucket { name, .. }: &Bucket, out_of_band_writes: u64) -> String {
    format!(
        "{out_of_band_writes} key(s) were changed directly in the source bucket, so no more objects are moved \
         out of it; `vaultaire adopt resolve {name}` lists them"
    )
}

pub fn failed(error: vaultaire_router::error::Error) -> Error {
    Error::Unmet(error.message().to_owned())
}
