//! Rewrites a missing or damaged `secrets.key` from the running node, which may hold the last copy of the secret.

use std::path::Path;
use std::time::Duration;

use vaultaire_cluster::data_dir::files;
use vaultaire_cluster::data_dir::secrets::SecretCipher;
use vaultaire_cluster::error::Error;

pub const PAUSE: Duration = Duration::from_secs(5);

/// Leaves a configured `secrets_file` to its operator. Health reports every file that stays damaged.
pub fn step(cipher: &SecretCipher, data_dir: &Path) {
    // Without its journal, the directory may be a mount point, where the secret must not be left behind.
    let is_own =
        cipher.path() == SecretCipher::path_in(data_dir) && data_dir.join("journal").exists();
    if !is_own || cipher.matches_file() {
        return;
    }

    let path = cipher.path().display();
    match rewrite(cipher) {
        Ok(()) => {
            tracing::warn!(%path, "the key file was missing or damaged, and was written again; check this disk")
        }
        Err(error) => {
            tracing::debug!(%path, %error, "the key file could not be written; will retry")
        }
    }
}

/// The former content is kept, since it may be the secret of another cluster.
fn rewrite(cipher: &SecretCipher) -> Result<(), Error> {
    let path = cipher.path();
    if path.exists() {
        files::rename(path, &path.with_extension("key.damaged"))?;
    }
    SecretCipher::save(path, &cipher.text())
}
