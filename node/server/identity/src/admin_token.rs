//! The admin token, a secret in the file `admin.token` that authorizes admin calls on this node. Every check reads
//! the file, so a replacement takes effect at once.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use ring::digest;
use vaultaire_cluster::data_dir::discovery;
use vaultaire_cluster::data_dir::secrets::Secret;
use vaultaire_cluster::error::Error;

const READ_WAIT_MAX: Duration = Duration::from_secs(2);

/// A shorter token can be guessed.
const TOKEN_LEN_MIN: usize = 16;

#[derive(Clone, Debug)]
pub struct AdminToken {
    /// Locked during a read, so that a hanging disk occupies only one thread.
    path: Arc<tokio::sync::Mutex<PathBuf>>,
    /// The last token stays valid while the disk fails or hangs, since operators need the node's reports then.
    last_read: Arc<Mutex<Option<Secret>>>,
}

impl AdminToken {
    /// Creates the file if it is missing.
    pub fn open(data_dir: &Path) -> Result<Self, Error> {
        let token = discovery::load_or_create_token(data_dir)?;
        Ok(Self {
            path: Arc::new(data_dir.join(discovery::TOKEN_FILE).into()),
            last_read: Arc::new(Mutex::new(Some(token))),
        })
    }

    pub async fn accepts(&self, sent: &str) -> bool {
        if let Err(error) = self.refresh().await {
            tracing::warn!(%error, "reading admin.token failed, so its former content applies");
        }

        self.last_read.lock().as_ref().is_some_and(|token| is_same_secret(token.expose(), sent))
    }

    pub fn warning(&self) -> Option<String> {
        self.last_read().filter(is_short).map(|_| {
            format!("admin.token can be guessed: write a random value of at least {TOKEN_LEN_MIN} characters to it")
        })
    }

    /// None: the file is deleted or empty, or its token is refused.
    pub(crate) fn last_read(&self) -> Option<Secret> {
        self.last_read.lock().clone()
    }

    pub(crate) async fn refresh(&self) -> io::Result<()> {
        let read = async {
            let path = Arc::clone(&self.path).lock_owned().await;
            let token = self.clone();
            tokio::task::spawn_blocking(move || token.read(&path)).await
        };
        tokio::time::timeout(READ_WAIT_MAX, read).await??
    }

    fn read(&self, path: &Path) -> io::Result<()> {
        // These follow from an operator's change of the file, which must revoke the former token.
        let revoking = [ErrorKind::NotFound, ErrorKind::PermissionDenied, ErrorKind::InvalidData];

        let text = match std::fs::read_to_string(path) {
            Ok(text) => text,
            Err(error) if revoking.contains(&error.kind()) => String::new(),
            Err(error) => return Err(error),
        };

        let mut last_read = self.last_read.lock();
        let is_unchanged = |token: &Secret| {
            last_read.as_ref().is_some_and(|former| former.expose() == token.expose())
        };

        // Releases have accepted a short token at startup, so that one stays valid until it is replaced.
        let token = discovery::parse_token(&text);
        let accepted = token.clone().filter(|token| !is_short(token) || is_unchanged(token));
        if token.is_some() && accepted.is_none() && last_read.is_some() {
            tracing::warn!(
                "admin.token is refused, because it has fewer than {TOKEN_LEN_MIN} characters"
            );
        }

        *last_read = accepted;
        Ok(())
    }
}

fn is_short(token: &Secret) -> bool {
    token.expose().len() < TOKEN_LEN_MIN
}

/// Compares digests, so that the time taken reveals nothing about the secret.
pub(crate) fn is_same_secret(stored: &str, sent: &str) -> bool {
    let hash = |text: &str| digest::digest(&digest::SHA256, text.as_bytes());
    hash(stored).as_ref() == hash(sent).as_ref()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_short_token_is_valid_only_from_startup_and_causes_a_warning() {
        let folder = tempfile::TempDir::new().unwrap();
        let write =
            |text: &str| std::fs::write(folder.path().join(discovery::TOKEN_FILE), text).unwrap();
        write("short");
        let token = AdminToken::open(folder.path()).unwrap();
        assert!(token.accepts("short").await && token.warning().is_some());

        write("other\n");
        assert!(!token.accepts("other").await && !token.accepts("short").await);

        write("\u{feff}0123456789abcdef\r\n");
        assert!(token.accepts("0123456789abcdef").await && token.warning().is_none());
    }

    #[tokio::test]
    async fn the_output_of_a_failed_script_is_never_a_token() {
        for word in ["null", "None", "<no value>", "\"\""] {
            let folder = tempfile::TempDir::new().unwrap();
            let path = folder.path().join(discovery::TOKEN_FILE);
            let running = AdminToken::open(folder.path()).unwrap();
            std::fs::write(&path, format!("{word}\n")).unwrap();
            assert!(!running.accepts(word).await, "{word}");

            let restarted = AdminToken::open(folder.path()).unwrap();
            assert!(!restarted.accepts(word).await, "{word}");

            let generated = std::fs::read_to_string(&path).unwrap();
            assert!(restarted.accepts(generated.trim()).await && restarted.warning().is_none());
        }
    }
}
