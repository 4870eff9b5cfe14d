//! Reads the text files and secrets that arguments name.

use std::path::Path;

use vaultaire_cluster::data_dir::files;
use vaultaire_cluster::data_dir::secrets::Secret;
use vaultaire_cluster::error::Error;

/// Editors and shells add byte order marks and line ends, and PowerShell's `>` writes UTF-16. These files are ASCII.
pub fn read_text(path: &Path) -> Result<String, Error> {
    let bytes = std::fs::read(path).map_err(|source| Error::file("read", path, source))?;
    let text: String =
        bytes.into_iter().filter(|byte| (1..0x80).contains(byte)).map(char::from).collect();
    Ok(text.trim().to_owned())
}

/// The secret or passphrase in a file, without the byte order mark and line end that editors add.
pub fn read_secret(path: &Path) -> Result<Secret, Error> {
    let fail = |why: &str| Error::Usage(format!("{}: {why}", path.display()));
    let bytes = files::read(path)?.ok_or_else(|| fail("there is no such file"))?;
    let text = String::from_utf8(bytes).map_err(|_| fail("the file is not UTF-8 text"))?;
    match text.trim_start_matches('\u{feff}').trim() {
        "" => Err(fail("the file is empty")),
        secret => Ok(Secret::new(secret)),
    }
}
