//! Saves and reads the recovery secret. It is read from the node's key file, and never crosses the admin port.

use std::io::Write;
use std::path::Path;

use serde_json::{Value, json};
use vaultaire_cluster::data_dir::files;
use vaultaire_cluster::data_dir::secrets::{Sealer, Secret};
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin;

use crate::client::Target;
use crate::output::{Output, STDOUT};
use crate::{applied, keys};

pub async fn save(target: &Target, path: &Path, output: Output) -> Result<(), Error> {
    let client = target.connect().await?;
    let ring = client.call(admin::GetKeyRingRequest {}).await?;
    let secret = keys::checked_sealer(&ring)?.text();

    if path == Path::new(STDOUT) {
        // A closed pipe is an error here: nobody would have the secret.
        let mut stdout = std::io::stdout();
        let written = stdout.write_all(secret.expose().as_bytes()).and_then(|()| stdout.flush());
        written.map_err(|source| Error::file("write", path, source))?;
        return client.call(admin::NoteRecoverySecretRequest {}).await.map(drop);
    }

    keys::write_new(path, secret.expose().as_bytes())?;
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

/// Reads a recovery secret, a key export or a passphrase.
pub fn read(path: &Path) -> Result<Secret, Error> {
    let Some(bytes) = files::read(path)? else {
        return Err(Error::Usage(format!("{} does not exist", path.display())));
    };
    parse(&bytes)
        .ok_or_else(|| Error::Usage(format!("{} contains no passphrase or secret", path.display())))
}

fn parse(bytes: &[u8]) -> Option<Secret> {
    // Editors on Windows add a byte order mark, or save as UTF-16. A secret and an export are ASCII.
    let ascii = bytes.iter().filter(|byte| (1..0x80).contains(*byte)).map(|byte| char::from(*byte));
    let ascii = String::from_iter(ascii);

    let export: Value = serde_json::from_str(&ascii).unwrap_or_default();
    let key = export["secrets_key"].as_str().unwrap_or(&ascii).trim();
    if Sealer::of_text(Path::new(""), key).is_ok() {
        return Some(Secret::new(key));
    }

    let passphrase = String::from_utf8_lossy(bytes);
    Some(passphrase.trim()).filter(|text| !text.is_empty()).map(Secret::new)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_read_as_editors_save_it() {
        let key = "5e".repeat(32);
        let marked = format!("\u{feff}{key}\r\n");
        let wide = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let export = json!({ "secrets_key": key }).to_string();

        for bytes in [marked.into_bytes(), wide, export.into_bytes()] {
            assert_eq!(parse(&bytes).unwrap().expose(), key);
        }
        assert_eq!(parse("größer als zwölf\n".as_bytes()).unwrap().expose(), "größer als zwölf");
        assert!(parse(b" \n").is_none());
    }
}
