//! Reads a join token from a file or from stdin.

use std::io::Read;
use std::path::Path;

use vaultaire_cluster::data_dir::secrets::Secret;
use vaultaire_cluster::data_dir::{discovery, files};
use vaultaire_cluster::error::Error;

pub fn read(file: &Path) -> Result<Secret, Error> {
    if file != Path::new("-") {
        let missing = || Error::Usage(format!("{} contains no token", file.display()));
        return discovery::read_token(file)?.ok_or_else(missing);
    }

    let mut text = String::new();
    let mut stdin = std::io::stdin().take(files::SMALL_FILE_BYTES_MAX);
    stdin.read_to_string(&mut text).map_err(|source| Error::file("read", file, source))?;
    discovery::parse_token(&text).ok_or_else(|| Error::Usage("stdin contains no token".to_owned()))
}
