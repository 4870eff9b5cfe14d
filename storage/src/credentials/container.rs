//! Fetches the credentials of an ECS task role or an EKS pod identity from the container's local agent.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::time::Duration;

use aws_credential_types::provider::error::CredentialsError;
use http::header::{ACCEPT, AUTHORIZATION};
use reqwest::Url;

use super::Found;
use super::document::Document;
use super::environment::Environment;
use super::fetch::{self, Answer, FetchResult, Patience};
use super::places::Places;

const ECS_AGENT: IpAddr = IpAddr::V4(Ipv4Addr::new(169, 254, 170, 2));
const EKS_AGENTS: [IpAddr; 2] = [
    IpAddr::V4(Ipv4Addr::new(169, 254, 170, 23)),
    IpAddr::V6(Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0x23)),
];

const PATIENCE: Patience =
    Patience { attempt_max: Duration::from_secs(7), attempts_max: 3, may_pass };

pub async fn look_up(places: &Places) -> Found {
    let url = url(&places.environment).await?;
    let mut request = places.http.get(url).header(ACCEPT, "application/json");
    if let Some(token) = token(&places.environment).await? {
        let token = fetch::secret_header(token.trim()).map_err(|why| {
            CredentialsError::invalid_configuration(format!("the container's agent: {why}"))
        })?;
        request = request.header(AUTHORIZATION, token);
    }
    let body = fetch::send(request, &PATIENCE).await.and_then(Answer::success);
    body.and_then(|body| Document::parse(&body)?.of_service())
        .map_err(|why| CredentialsError::provider_error(format!("the container's agent: {why}")))
}

fn may_pass(outcome: &FetchResult) -> bool {
    match outcome {
        Ok(Answer { status, body }) if status.is_success() => Document::parse(body).is_err(),
        Ok(answer) => answer.is_transient(),
        Err(_) => true,
    }
}

async fn url(environment: &Environment) -> Found<Url> {
    let relative = environment.get("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI");
    let url = match (relative, environment.get("AWS_CONTAINER_CREDENTIALS_FULL_URI")) {
        (Some(path), _) => format!("http://{ECS_AGENT}/{}", path.trim_start_matches('/')),
        (None, Some(full)) => full.to_owned(),
        (None, None) => return Err(CredentialsError::not_loaded("no container has a role")),
    };
    match Url::parse(&url) {
        Ok(url) if url.scheme() == "https" || is_agent(&url).await => Ok(url),
        _ => Err(CredentialsError::invalid_configuration(
            "AWS_CONTAINER_CREDENTIALS_FULL_URI must begin with https://, or with http:// and a \
             loopback address or that of the agent of ECS or EKS",
        )),
    }
}

/// Whether tokens and credentials may travel in plain text, since they stay on this machine.
async fn is_agent(url: &Url) -> bool {
    let ("http", Some(host)) = (url.scheme(), url.host_str()) else { return false };
    let Ok(addresses) = tokio::net::lookup_host((host.trim_matches(['[', ']']), 0)).await else {
        return false;
    };
    let mut addresses = addresses.map(|address| address.ip());
    addresses.all(|ip| ip.is_loopback() || ip == ECS_AGENT || EKS_AGENTS.contains(&ip))
}

/// The file is read each time, since Kubernetes replaces it.
async fn token(environment: &Environment) -> Found<Option<String>> {
    let Some(path) = environment.get("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE") else {
        return Ok(environment.get("AWS_CONTAINER_AUTHORIZATION_TOKEN").map(str::to_owned));
    };
    let token = fetch::file(path).await.map(Some);
    token.map_err(|error| CredentialsError::provider_error(format!("token file {path}: {error}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    const FULL: &str = "AWS_CONTAINER_CREDENTIALS_FULL_URI";

    // These tests only make URLs. Nothing is sent.
    #[tokio::test]
    async fn plain_http_is_for_this_machine_and_its_agents() {
        for (full, is_allowed) in [
            ("https://agent.invalid/role", true),
            ("http://127.0.0.9:81/role?a=b", true),
            ("http://[::1]/role", true),
            ("http://localhost/role", true),
            ("http://169.254.170.2/role", true),
            ("http://169.254.170.23/role", true),
            ("http://[fd00:ec2::23]/role", true),
            ("http://192.0.2.1/role", false),
            ("http://127.0.0.1@192.0.2.1/role", false),
            ("http://[2001:db8::1]/role", false),
            ("ftp://127.0.0.1/role", false),
            ("/role", false),
        ] {
            let url = url(&Environment::of(&[(FULL, full)])).await;
            assert_eq!(url.ok().as_ref().map(Url::as_str), is_allowed.then_some(full), "{full}");
        }
    }

    #[tokio::test]
    async fn a_relative_uri_goes_first_and_stays_at_the_agent() {
        for (relative, path) in [("/v2/role?a=b", "/v2/role?a=b"), ("@192.0.2.1", "/@192.0.2.1")] {
            let variables =
                [("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", relative), (FULL, "http://127.0.0.1")];
            let url = url(&Environment::of(&variables)).await.unwrap();
            assert_eq!(url.as_str(), format!("http://169.254.170.2{path}"));
        }
    }
}
