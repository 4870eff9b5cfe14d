//! The AWS credential chain: tries each source of credentials, in the order of the AWS SDK for Rust. Nothing
//! is cached here, so each lookup reads the files again.
//!
//! `object_store` supports some of these sources. It does not report when their credentials expire or
//! whether a source is absent or down, and it reads responses of any size.

use std::error::Error as _;

use async_trait::async_trait;
use aws_credential_types::Credentials;
use aws_credential_types::provider::error::CredentialsError;
use tracing::warn;

use crate::credentials::places::Places;
use crate::credentials::profile_files::{ProfileFiles, shown};
use crate::credentials::{Found, Source, container, machine, profiles, sts, told};

/// Why each source that was tried has no credentials.
#[derive(Default)]
pub struct Absent(Vec<String>);

impl Absent {
    /// A source that fails also ends the search, because the next one would supply another identity.
    fn ends_with(&mut self, found: Found) -> Option<Found> {
        let Err(error @ CredentialsError::CredentialsNotLoaded(_)) = &found else {
            return Some(found);
        };
        self.0.extend(error.source().map(told));
        None
    }
}

#[async_trait]
impl Source for Places {
    async fn look_up(&self) -> Found {
        let mut absent = Absent::default();
        if let Some(found) = absent.ends_with(self.environment.keys()) {
            let found = found?;
            if let Some(profile) = &self.profile {
                let problem = "is overridden by the environment: remove `profile` or the variables";
                self.warn_of_unused(profile, problem, "AWS_ACCESS_KEY_ID", &found);
            }
            return Ok(found);
        }

        let files = ProfileFiles::read(&self.environment).await?;
        let name = self.profile.as_deref().unwrap_or(self.environment.profile());
        if let Some(found) = absent.ends_with(profiles::look_up(self, &files, name).await) {
            return found;
        }

        let (source, found) = self.role_of_workload(&files, absent).await?;
        // Most machines have no default profile, and nobody has asked for it.
        if name != "default" && files.profile(name).is_none() {
            let problem = "does not exist: correct its name, or create it";
            self.warn_of_unused(name, problem, source, &found);
        }
        Ok(found)
    }
}

impl Places {
    /// Tries the sources that follow the profile. Also returns the name of the one that has credentials.
    async fn role_of_workload(
        &self,
        files: &ProfileFiles,
        mut absent: Absent,
    ) -> Found<(&'static str, Credentials)> {
        if let Some(found) = absent.ends_with(sts::web_identity_of_environment(self).await) {
            return Ok(("the web identity role in AWS_ROLE_ARN", found?));
        }
        if let Some(found) = absent.ends_with(container::look_up(self).await) {
            return Ok(("the container's role", found?));
        }

        // All backends share the instance, so a backend's own profile does not configure its metadata service.
        let profile = files.profile(self.environment.profile());
        if let Some(found) = absent.ends_with(machine::look_up(self, profile).await) {
            return Ok(("the EC2 instance profile", found?));
        }
        Err(CredentialsError::not_loaded(absent.0.join("; ")))
    }

    /// The AWS CLI would use the profile or fail, so the operator may expect another identity. An access
    /// key ID is no secret: every request carries it.
    fn warn_of_unused(&self, profile: &str, problem: &str, source: &str, used: &Credentials) {
        let warning =
            format!("profile `{}` {problem}. Requests are signed with {source}", shown(profile));

        let mut warned = self.warned.lock();
        if *warned != warning {
            warn!(name = self.name, access_key_id = used.access_key_id(), "{warning}");
            *warned = warning;
        }
    }
}

#[cfg(test)]
mod tests;
