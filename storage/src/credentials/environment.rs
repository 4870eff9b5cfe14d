//! A copy of the environment variables, and the AWS access key that they hold. Tests can supply their own
//! copy instead of changing the process's environment.

use std::collections::HashMap;
use std::fmt;

use aws_credential_types::provider::error::CredentialsError;

use super::{Found, usable};

pub struct Environment(HashMap<String, String>);

impl Environment {
    /// Variables that are not valid Unicode count as not set.
    pub fn of_process() -> Self {
        let texts = std::env::vars_os().filter_map(|(name, value)| {
            Some((name.into_string().ok()?, value.into_string().ok()?))
        });
        Self(texts.collect())
    }

    #[cfg(test)]
    pub fn of(variables: &[(&str, &str)]) -> Self {
        Self(variables.iter().map(|&(name, value)| (name.to_owned(), value.to_owned())).collect())
    }

    /// A blank variable counts as not set: templates for containers often leave unused ones empty.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.get_even_if_blank(name).filter(|value| !value.trim().is_empty())
    }

    pub fn get_even_if_blank(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// The name of the profile that is used unless a backend names another.
    pub fn profile(&self) -> &str {
        self.get("AWS_PROFILE").unwrap_or("default")
    }

    pub fn keys(&self) -> Found {
        let secret = self.get("AWS_SECRET_ACCESS_KEY").or_else(|| self.get("SECRET_ACCESS_KEY"));
        let (Some(key_id), Some(secret)) = (self.get("AWS_ACCESS_KEY_ID"), secret) else {
            let why = "AWS_ACCESS_KEY_ID or AWS_SECRET_ACCESS_KEY is not set";
            return Err(CredentialsError::not_loaded(why));
        };
        usable(key_id, secret, self.get("AWS_SESSION_TOKEN").map(str::trim), None)
    }
}

impl fmt::Debug for Environment {
    /// Shows nothing, since any variable may be a secret.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Environment").finish_non_exhaustive()
    }
}

/// Whether a setting is switched on.
pub fn is_true(value: Option<&str>) -> bool {
    value.is_some_and(|value| value.eq_ignore_ascii_case("true"))
}
