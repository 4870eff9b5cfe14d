//! Reads the recovery secret from a file or from standard input.

use std::path::Path;

use serde_json::Value;
use vaultaire_cluster::data_dir::files;
use vaultaire_cluster::data_dir::secrets::{Secret, SecretCipher};
use vaultaire_cluster::error::Error;

/// Reads a recovery secret, a key export or a passphrase.
pub fn read(path: &Path) -> Result<Secret, Error> {
    let Some(bytes) = files::read(path)? else {
        return Err(Error::Usage(format!("{} does not exist", path.display())));
    };
    parse(&bytes)
        .ok_or_else(|| Error::Usage(format!("{} contains no passphrase or secret", path.display())))
}

pub fn parse(bytes: &[u8]) -> Option<Secret> {
    // Editors on Windows add a byte order mark, or save as UTF-16. A secret and an export are ASCII.
    let ascii = bytes.iter().filter(|byte| (1..0x80).contains(*byte)).map(|byte| char::from(*byte));
    let ascii = String::from_iter(ascii);

    let export: Value = serde_json::from_str(&ascii).unwrap_or_default();
    let key = export["secrets_key"].as_str().unwrap_or(&ascii).trim();
    if SecretCipher::of_text(Path::new(""), key).is_ok() {
        return Some(Secret::new(key));
    }

    let passphrase = String::from_utf8_lossy(bytes);
    Some(passphrase.trim()).filter(|text| !text.is_empty()).map(Secret::new)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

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
