//! Resolves an AWS profile to credentials: it finds the base credentials, and then assumes each role in the
//! profile's `source_profile` chain.

use aws_credential_types::Credentials;
use aws_credential_types::provider::error::CredentialsError;
use tracing::warn;

use super::places::Places;
use super::profile_files::{Profile, ProfileFiles, shown};
use super::sts::{self, Role};
use super::{Found, container, machine, process, usable};

/// The most profiles that may lead from one to the next with `source_profile`.
const CHAIN_MAX: usize = 32;

/// The keys of profiles that need an interactive sign-in, which only AWS's own tools can renew.
const SIGN_IN_KEYS: [&str; 6] = [
    "sso_session",
    "sso_start_url",
    "sso_region",
    "sso_account_id",
    "sso_role_name",
    "login_session",
];

/// Where the first credentials of a chain come from.
enum Origin<'files> {
    Keys(Credentials),
    Process { profile: &'files str, command: &'files str },
    WebIdentity { role: Role<'files>, token_file: &'files str },
    Environment,
    Container,
    Machine,
}

pub async fn look_up(places: &Places, files: &ProfileFiles, name: &str) -> Found {
    let (origin, roles) = chain(files, name)?;
    // Settings, such as endpoints, are those of the profile that was asked for.
    let settings = files.profile(name);
    let first = match origin {
        Origin::Keys(keys) => Ok(keys),
        Origin::Process { profile, command } => process::run(profile, command).await,
        Origin::WebIdentity { role, token_file } => {
            sts::web_identity(places, settings, &role, token_file).await
        }
        Origin::Environment => places.environment.keys(),
        Origin::Container => container::look_up(places).await,
        Origin::Machine => machine::look_up(places, settings).await,
    };
    // The profile has said where its credentials are, so the search must not go on elsewhere.
    let mut credentials = first.map_err(failure)?;
    for role in roles.iter().rev() {
        credentials = sts::assume(places, settings, role, credentials).await.map_err(failure)?;
    }
    Ok(credentials)
}

fn failure(error: CredentialsError) -> CredentialsError {
    match error {
        CredentialsError::ProviderError(_) => error,
        _ => CredentialsError::provider_error(error),
    }
}

/// The origin, and the roles in the order in which the profiles name them: the last one is assumed
/// first.
fn chain<'a>(files: &'a ProfileFiles, mut name: &'a str) -> Found<(Origin<'a>, Vec<Role<'a>>)> {
    let (mut visited, mut roles) = (Vec::new(), Vec::new());
    while visited.len() < CHAIN_MAX && !visited.contains(&name) {
        let is_source = !visited.is_empty();
        visited.push(name);
        let Some(profile) = files.profile(name) else {
            let why = format!("there is no profile `{}`", shown(name));
            // Continuing the search would sign with another identity than the requested role.
            return Err(if is_source {
                CredentialsError::invalid_configuration(format!(
                    "{why}: create it, or correct the `source_profile` that names it"
                ))
            } else {
                CredentialsError::not_loaded(why)
            });
        };
        // A source profile that has access keys supplies them, even if it also names a role.
        if is_source && let Ok(keys) = keys(profile) {
            return Ok((Origin::Keys(keys), roles));
        }
        let role = role(profile).filter(|_| profile.get("web_identity_token_file").is_none());
        let Some(role) = role else {
            return match origin(profile) {
                Err(CredentialsError::CredentialsNotLoaded(_)) if is_source => {
                    Err(invalid(profile, "is a `source_profile`, and has no credentials"))
                }
                origin => Ok((origin?, roles)),
            };
        };
        roles.push(role);
        match (profile.get("source_profile"), profile.get("credential_source")) {
            (Some(source), None) if source != name => name = source,
            (Some(_), None) | (None, Some(_)) => return Ok((origin(profile)?, roles)),
            (Some(_), Some(_)) | (None, None) => {
                let why = "needs either `source_profile` or `credential_source` for its role";
                return Err(invalid(profile, why));
            }
        }
    }
    Err(CredentialsError::invalid_configuration(format!(
        "`source_profile` leads in a circle, or through more than {CHAIN_MAX} profiles: {}",
        visited.join(", ")
    )))
}

fn role(profile: Profile<'_>) -> Option<Role<'_>> {
    Some(Role {
        arn: profile.get("role_arn")?,
        session_name: profile.get("role_session_name"),
        external_id: profile.get("external_id"),
        duration_s: duration_s(profile),
    })
}

/// STS checks the range. As in botocore, a value that is not a number does not prevent the use of the role.
fn duration_s(profile: Profile<'_>) -> Option<u32> {
    let seconds = profile.get("duration_seconds")?.parse().ok();
    if seconds.is_none() {
        warn!(profile = profile.name, "`duration_seconds` is ignored: write a number of seconds");
    }
    seconds
}

fn origin(profile: Profile<'_>) -> Found<Origin<'_>> {
    if let Some(source) = profile.get("credential_source") {
        let known = "needs Environment, EcsContainer or Ec2InstanceMetadata as `credential_source`";
        return match source.to_ascii_lowercase().as_str() {
            "environment" => Ok(Origin::Environment),
            "ecscontainer" => Ok(Origin::Container),
            "ec2instancemetadata" => Ok(Origin::Machine),
            _ => Err(invalid(profile, known)),
        };
    }
    if let Some(token_file) = profile.get("web_identity_token_file") {
        let role =
            role(profile).ok_or_else(|| invalid(profile, "needs `role_arn` for its token"))?;
        return Ok(Origin::WebIdentity { role, token_file });
    }
    if SIGN_IN_KEYS.iter().any(|key| profile.get(key).is_some()) {
        let why = format!(
            "is for single sign-on or `aws login`: use another profile, which has \
             `credential_process = aws configure export-credentials --profile {}`",
            profile.name
        );
        return Err(invalid(profile, &why));
    }
    // botocore's order: keys in the credentials file, the program, keys in the config file.
    match profile.get("credential_process").filter(|_| !profile.has_keys_in_credentials_file()) {
        Some(command) => Ok(Origin::Process { profile: profile.name, command }),
        None => keys(profile).map(Origin::Keys),
    }
}

fn keys(profile: Profile<'_>) -> Found {
    let names = ["aws_access_key_id", "aws_secret_access_key", "aws_session_token"];
    match names.map(|key| profile.get(key)) {
        [Some(key_id), Some(secret), token] => usable(key_id, secret, token, None),
        [None, None, None] => {
            let why = format!("profile `{}` has no credentials", profile.name);
            Err(CredentialsError::not_loaded(why))
        }
        _ => Err(invalid(profile, "needs both `aws_access_key_id` and `aws_secret_access_key`")),
    }
}

fn invalid(profile: Profile<'_>, why: &str) -> CredentialsError {
    CredentialsError::invalid_configuration(format!("profile `{}` {why}", profile.name))
}
