//! The places where AWS's own tools look for credentials, in the order of its SDK for Rust. Nothing
//! is remembered here: each lookup reads the files again.
//!
//! `object_store` knows some of these places. It does not tell when their credentials expire, nor
//! whether a place is absent or down, and it reads answers of any size.

use std::error::Error as _;

use async_trait::async_trait;
use aws_credential_types::provider::error::CredentialsError;

use super::environment::Environment;
use super::profile_files::ProfileFiles;
use super::{Found, Source, container, machine, profiles, sts, told};

/// What a search starts from.
#[derive(Debug)]
pub struct Places {
    pub environment: Environment,
    /// The profile that the backend names, which goes before that of the environment.
    pub profile: Option<String>,
    /// The region in which roles are assumed.
    pub region: String,
    pub http: reqwest::Client,
}

#[async_trait]
impl Source for Places {
    async fn look_up(&self) -> Found {
        let mut absent = Absent::default();
        if let Some(found) = absent.ends_with(self.environment.keys()) {
            return found;
        }
        let files = ProfileFiles::read(&self.environment).await?;
        let name = self.profile.as_deref().unwrap_or(self.environment.profile());
        if let Some(found) = absent.ends_with(profiles::look_up(self, &files, name).await) {
            return found;
        }
        if let Some(found) = absent.ends_with(sts::web_identity_of_environment(self).await) {
            return found;
        }
        if let Some(found) = absent.ends_with(container::look_up(self).await) {
            return found;
        }
        // The machine is the same for all backends, so their own profiles do not say where it is.
        let profile = files.profile(self.environment.profile());
        if let Some(found) = absent.ends_with(machine::look_up(self, profile).await) {
            return found;
        }
        Err(CredentialsError::not_loaded(absent.0.join("; ")))
    }
}

/// Why each of the places that were searched has no credentials.
#[derive(Default)]
struct Absent(Vec<String>);

impl Absent {
    /// A place that fails ends the search, too: the next one would give somebody else's rights.
    fn ends_with(&mut self, found: Found) -> Option<Found> {
        let Err(error @ CredentialsError::CredentialsNotLoaded(_)) = &found else {
            return Some(found);
        };
        self.0.extend(error.source().map(told));
        None
    }
}

#[cfg(test)]
mod tests;
