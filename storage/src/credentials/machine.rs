//! Fetches the credentials of an EC2 instance role from the instance metadata service (IMDSv2). IMDSv1,
//! which needs no token, is never tried.

use std::time::{Duration, SystemTime};

use aws_credential_types::provider::error::CredentialsError;
use http::StatusCode;
use tracing::warn;

use super::Found;
use super::document::Document;
use super::environment::{Environment, is_true};
use super::fetch::{self, Answer, FetchResult, Patience};
use super::places::Places;
use super::profile_files::Profile;

const ROLES_PATH: &str = "/latest/meta-data/iam/security-credentials/";

/// How long a token of the service is valid. It serves a single lookup.
const TOKEN_SECONDS: &str = "300";

/// While AWS cannot renew instance credentials, it continues to accept the expired ones.
const EXPIRED_USED_FOR: Duration = Duration::from_secs(15 * 60);

const PATIENCE: Patience =
    Patience { attempt_max: Duration::from_secs(2), attempts_max: 4, may_pass };

pub async fn look_up(places: &Places, settings: Option<Profile<'_>>) -> Found {
    if is_true(places.environment.get("AWS_EC2_METADATA_DISABLED")) {
        return Err(CredentialsError::not_loaded("AWS_EC2_METADATA_DISABLED is true"));
    }
    let document = document(places, endpoint(&places.environment, settings)?).await?;
    let mut credentials = document.of_service().map_err(|why| match document.code() {
        Some("AssumeRoleUnauthorizedAccess") => CredentialsError::invalid_configuration(format!(
            "{why}; let the role of this machine trust EC2"
        )),
        _ => failed(why),
    })?;
    let now = SystemTime::now();
    if credentials.expiry().is_some_and(|expires| expires <= now) {
        warn!("the credentials of this machine have expired; they are used until it has new ones");
        *credentials.expiry_mut() = Some(now + EXPIRED_USED_FOR);
    }
    Ok(credentials)
}

async fn document(places: &Places, endpoint: &str) -> Found<Document> {
    let request = places.http.put(format!("{endpoint}/latest/api/token"));
    let request = request.header("x-aws-ec2-metadata-token-ttl-seconds", TOKEN_SECONDS);
    // Some servers refuse a PUT that does not state its length.
    let request = request.header(http::header::CONTENT_LENGTH, 0);
    let answer = fetch::send(request, &PATIENCE).await.map_err(|why| {
        CredentialsError::not_loaded(format!("no metadata service of EC2 answers: {why}"))
    })?;
    let token = answer.success().and_then(|token| fetch::secret_header(&token)).map_err(failed)?;
    let get = |role: &str| {
        let request = places.http.get(format!("{endpoint}{ROLES_PATH}{role}"));
        fetch::send(request.header("x-aws-ec2-metadata-token", token.clone()), &PATIENCE)
    };
    let role = get("").await.map_err(failed)?;
    if role.status == StatusCode::NOT_FOUND {
        return Err(CredentialsError::not_loaded("this machine has no role"));
    }
    let role = role.success().map_err(failed)?;
    let body = get(role.trim()).await.and_then(Answer::success);
    body.and_then(|body| Document::parse(&body)).map_err(failed)
}

/// A request without a response is not retried, because that is the normal result outside EC2.
fn may_pass(outcome: &FetchResult) -> bool {
    outcome.as_ref().is_ok_and(|answer| answer.is_transient() || answer.status == 401)
}

fn endpoint<'a>(environment: &'a Environment, settings: Option<Profile<'a>>) -> Found<&'a str> {
    if let Some(endpoint) = environment.setting("ec2_metadata_service_endpoint", settings) {
        return Ok(endpoint.trim_end_matches('/'));
    }
    let mode = environment.setting("ec2_metadata_service_endpoint_mode", settings);
    match mode.map(str::to_ascii_lowercase).as_deref() {
        None | Some("ipv4") => Ok("http://169.254.169.254"),
        Some("ipv6") => Ok("http://[fd00:ec2::254]"),
        Some(_) => Err(CredentialsError::invalid_configuration(
            "the endpoint mode of EC2's metadata service must be IPv4 or IPv6",
        )),
    }
}

fn failed(why: String) -> CredentialsError {
    CredentialsError::provider_error(format!("the metadata service of EC2: {why}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    // This test only makes URLs. Nothing is sent.
    #[test]
    fn the_mode_chooses_the_address() {
        let of =
            |variables: &[_]| Some(endpoint(&Environment::of(variables), None).ok()?.to_owned());
        let mode = "AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE";
        assert_eq!(of(&[]).unwrap(), "http://169.254.169.254");
        assert_eq!(of(&[(mode, "IPv6")]).unwrap(), "http://[fd00:ec2::254]");
        assert_eq!(of(&[(mode, "IPv5")]), None);
    }
}
