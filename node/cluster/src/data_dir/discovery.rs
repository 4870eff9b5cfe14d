//! Lets the command line find a running node: the node writes its addresses and a bearer token into its data
//! directory. The command line's `client` makes the calls.

use std::path::{Path, PathBuf};
use std::time::SystemTime;

use serde::{Deserialize, Serialize};

use crate::data_dir::files::{self, Readers};
use crate::data_dir::identity;
use crate::data_dir::secrets::{self, Secret};
use crate::error::Error;

const FILE: &str = "node.json";
const STARTING_FILE: &str = "starting.json";
pub const TOKEN_FILE: &str = "admin.token";

/// The data directory of `vaultaire dev`: `$XDG_DATA_HOME/vaultaire/dev`, by default in
/// `~/.local/share`.
pub fn default_data_dir() -> Result<PathBuf, Error> {
    let set = |name| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let base = set("XDG_DATA_HOME")
        .filter(|path| path.is_absolute())
        .or_else(|| set("HOME").map(|home| home.join(".local").join("share")));
    match base {
        Some(base) => Ok(base.join("vaultaire").join("dev")),
        None => Err(Error::Usage(
            "neither XDG_DATA_HOME nor HOME is set: specify a directory with --data-dir".to_owned(),
        )),
    }
}

/// The content of `node.json`: how to reach a running node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Announcement {
    pub pid: u32,
    pub version: String,
    pub s3_url: String,
    pub admin_url: String,
    pub http_url: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca_file: Option<PathBuf>,
}

impl Announcement {
    pub fn write(&self, data_dir: &Path) -> Result<(), Error> {
        files::write_json(&data_dir.join(FILE), self, Readers::Everyone)
    }

    /// When the node of a data directory last finished a start.
    pub fn written_at(data_dir: &Path) -> Option<SystemTime> {
        data_dir.join(FILE).metadata().and_then(|found| found.modified()).ok()
    }

    /// Removes the file. A crash leaves it behind, but then the lock is free and `find` ignores it.
    pub fn remove(data_dir: &Path) {
        let path = data_dir.join(FILE);
        if let Err(error) = std::fs::remove_file(&path) {
            tracing::debug!(%error, path = %path.display(), "the node's address file no longer exists");
        }
    }
}

/// The URL at which a node that is starting or stopping reports what it is waiting for.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct StartingNode {
    pub http_url: String,
}

impl StartingNode {
    /// Replaces the announcement that a killed process has left.
    pub fn write(&self, data_dir: &Path) -> Result<(), Error> {
        Announcement::remove(data_dir);
        files::write_json(&data_dir.join(STARTING_FILE), self, Readers::Everyone)
    }

    pub fn read(data_dir: &Path) -> Option<Self> {
        files::read_json(&data_dir.join(STARTING_FILE)).ok().flatten()
    }
}

/// A running node, and the bearer token for its admin port.
#[derive(Clone, Debug)]
pub struct RunningNode {
    pub announcement: Announcement,
    pub token: Secret,
}

/// The node that runs on a data directory, if any.
pub fn find(data_dir: &Path) -> Result<Option<RunningNode>, Error> {
    // The file outlives a killed process, the lock does not.
    if !identity::is_held(data_dir) {
        return Ok(None);
    }
    let announcement: Option<Announcement> = files::read_json(&data_dir.join(FILE))?;
    let token = read_token(&data_dir.join(TOKEN_FILE))?;
    Ok(announcement.zip(token).map(|(announcement, token)| RunningNode { announcement, token }))
}

/// `None` if the file is missing or has no value.
pub fn read_token(path: &Path) -> Result<Option<Secret>, Error> {
    let bytes = files::read(path)?;
    Ok(bytes.and_then(|bytes| parse_token(&String::from_utf8_lossy(&bytes))))
}

/// Scripts and templates write these words in place of a value that they could not find.
const MISSING_VALUES: [&str; 9] =
    ["", "null", "none", "nil", "<nil>", "<no value>", "undefined", "false", "true"];

/// The token in the text of a file, as any editor saves it. None: the file has no value.
pub fn parse_token(text: &str) -> Option<Secret> {
    let token = text.trim_start_matches('\u{feff}').trim();
    let unquoted = token.trim_matches(['"', '\'']);
    let is_missing = MISSING_VALUES.iter().any(|word| unquoted.eq_ignore_ascii_case(word));
    (!is_missing).then(|| Secret::new(token))
}

/// The token of a data directory, created on the first call.
pub fn load_or_create_token(data_dir: &Path) -> Result<Secret, Error> {
    let path = data_dir.join(TOKEN_FILE);

    // No client could send a token that corruption has left with other characters.
    let is_valid = |token: &Secret| token.expose().bytes().all(|byte| matches!(byte, b' '..=b'~'));
    if let Some(token) = read_token(&path)?.filter(is_valid) {
        return Ok(token);
    }
    let token = secrets::generate_token();
    files::write(&path, format!("{}\n", token.expose()).as_bytes(), Readers::Owner)?;
    Ok(token)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;
    use crate::data_dir::identity::DataDir;

    #[test]
    fn a_node_is_found_while_it_holds_its_directory_and_not_after_a_crash() {
        let folder = tempfile::tempdir().unwrap();
        assert!(find(folder.path()).unwrap().is_none());
        let held = DataDir::lock(folder.path()).unwrap();
        let made = load_or_create_token(folder.path()).unwrap();
        assert!(find(folder.path()).unwrap().is_none(), "it has not announced itself yet");
        let announcement = Announcement {
            pid: 1,
            version: "0".to_owned(),
            s3_url: "http://s3".to_owned(),
            admin_url: "http://admin".to_owned(),
            http_url: "http://http".to_owned(),
            ca_file: None,
        };
        announcement.write(folder.path()).unwrap();
        let found = find(folder.path()).unwrap().unwrap();
        assert_eq!((found.announcement, found.token), (announcement, made.clone()));
        assert_eq!(load_or_create_token(folder.path()).unwrap(), made, "the token stays");
        drop(held);
        assert!(find(folder.path()).unwrap().is_none(), "the file outlived its process");
    }
}
