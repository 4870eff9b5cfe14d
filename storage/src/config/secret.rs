//! Secrets of backends, which are read from elsewhere and never shown.

use std::fmt;
use std::path::PathBuf;

use serde::{Deserialize, Deserializer};

use crate::error::Error;

/// Errors do not show longer names of variables: access keys have 20 characters, secrets 40.
const VARIABLE_SHOWN_MAX: usize = 39;

/// Where a secret is stored. Configurations, which end up in bug reports, never contain one.
///
/// With `remote`, serde derives a function and not the trait, since its errors show the secret.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(remote = "Self", rename_all = "snake_case", deny_unknown_fields)]
pub enum SecretSource {
    /// In this environment variable.
    Env(String),
    /// In this file, without the white space around it.
    File(PathBuf),
}

impl<'de> Deserialize<'de> for SecretSource {
    /// No error repeats what was written, since it may be the secret itself.
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        Self::deserialize(from).map_err(|_shows_what_was_written| {
            serde::de::Error::custom(
                "a secret cannot be written in the configuration file: write { env = \"VARIABLE\" \
                 } or { file = \"PATH\" }",
            )
        })
    }
}

/// The variable's name for errors, unless it looks like the secret itself.
fn variable_for_people(variable: &str) -> &str {
    let is_plain = |byte: u8| byte.is_ascii_uppercase() || byte.is_ascii_digit() || byte == b'_';
    match variable.len() <= VARIABLE_SHOWN_MAX && variable.bytes().all(is_plain) {
        true => variable,
        false => "whose name is not shown, since it may be a secret,",
    }
}

impl SecretSource {
    /// Reads the secret. `name` is the backend's, for the error.
    pub fn read(&self, name: &str) -> Result<Secret, Error> {
        let failed = |reason: String| Error::Config { name: name.to_owned(), reason };
        let text = match self {
            Self::Env(variable) => std::env::var(variable).map_err(|error| {
                let why = match error {
                    std::env::VarError::NotPresent => "is not set",
                    std::env::VarError::NotUnicode(_) => "is not UTF-8 text",
                };
                let variable = variable_for_people(variable);
                failed(format!("environment variable {variable} {why}; set it to the secret"))
            })?,
            Self::File(path) => std::fs::read_to_string(path).map_err(|error| {
                failed(format!("secret file {}: {error}; make it readable", path.display()))
            })?,
        };
        match text.trim() {
            "" => Err(failed(
                "the secret is empty; write it to where the configuration points".to_owned(),
            )),
            secret => Ok(Secret::new(secret)),
        }
    }
}

/// A secret, which logs and errors do not show.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(String);

impl Secret {
    pub fn new(text: impl Into<String>) -> Self {
        Self(text.into())
    }

    /// The text, for the one place that needs it.
    pub fn reveal(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Secret(..)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::BackendConfig;

    #[test]
    fn a_secret_in_plain_sight_is_refused_and_not_repeated() {
        for written in [
            r#""hunter2""#,
            r#"["hunter2"]"#,
            r#"{"hunter2": 1}"#,
            r#"{"value": "hunter2"}"#,
            "770077",
            "77.0077",
        ] {
            let text = format!(
                r#"{{"kind": "s3", "endpoint": "http://e", "region": "r", "bucket": "b", "access_key": "a",
                     "secret_key": {written}}}"#
            );
            let error = serde_json::from_str::<BackendConfig>(&text).unwrap_err().to_string();
            assert!(error.contains("write { env ="), "{error}");
            assert!(!error.contains("hunter2") && !error.contains("77"), "{error}");
        }
        let mistaken = "wJalrXUtnFEMI/K7MDENG/bPxRfiCYzEXAMPLEKEY";
        let error = SecretSource::Env(mistaken.to_owned()).read("b").unwrap_err().to_string();
        assert!(!error.contains(mistaken) && error.contains("is not set"), "{error}");
    }

    #[test]
    fn secrets_are_read_and_never_shown() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("secret");
        std::fs::write(&file, " hunter2\n").unwrap();
        let secret = SecretSource::File(file.clone()).read("b").unwrap();
        assert_eq!(secret.reveal(), "hunter2");
        assert!(!format!("{secret:?}").contains("hunter2"));
        std::fs::write(&file, "\n").unwrap();
        assert!(SecretSource::File(file).read("b").is_err());
        let unset = SecretSource::Env("VAULTAIRE_A_VARIABLE_NOBODY_SETS".to_owned());
        assert!(unset.read("b").unwrap_err().to_string().contains("NOBODY_SETS"));
    }
}
