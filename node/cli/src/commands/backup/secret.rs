//! Saves and reads the recovery secret. It is read from the node's key file, and never crosses the admin port.

use std::io::Write;
use std::path::Path;

use serde_json::json;
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin;

use crate::client::{Target, key_export};
use crate::output::{Output, STDOUT};
use crate::{applied, output_files};

pub async fn save(target: &Target, path: &Path, output: Output) -> Result<(), Error> {
    let client = target.connect().await?;
    let ring = client.call(admin::GetKeyRingRequest {}).await?;
    let secret = key_export::checked_cipher(&ring)?.text();

    if path == Path::new(STDOUT) {
        // A closed pipe is an error here: nobody would have the secret.
        let mut stdout = std::io::stdout();
        let written = stdout.write_all(secret.expose().as_bytes()).and_then(|()| stdout.flush());
        written.map_err(|source| Error::file("write", path, source))?;
        return client.call(admin::NoteRecoverySecretRequest {}).await.map(drop);
    }

    output_files::write_new(path, secret.expose().as_bytes())?;
    applied::record(format!("write the recovery secret to {}", path.display()));
    client.call(admin::NoteRecoverySecretRequest {}).await?;

    output.print(&json!({ "file": path }), || {
        format!(
            "{} contains the recovery secret. Move it to a safe place away from these servers now: from \
             here on, all backups are encrypted, and no restore works without it.",
            path.display()
        )
    })
}
