//! Assumes roles at AWS's Security Token Service: with other credentials, or with the token of a web
//! identity, such as that of a service account of Kubernetes.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use aws_credential_types::Credentials;
use aws_credential_types::provider::error::CredentialsError;
use aws_sigv4::http_request::{SignableBody, SignableRequest, SigningSettings, sign};
use aws_sigv4::sign::v4::SigningParams;
use http::HeaderMap;
use http::header::CONTENT_TYPE;
use percent_encoding::utf8_percent_encode;
use reqwest::Url;
use serde::Deserialize;

use super::document::expiration;
use super::environment::{Environment, is_true};
use super::fetch::{self, Answer, FetchResult, Patience};
use super::places::Places;
use super::profile_files::{Profile, shown};
use super::{Found, usable};
use crate::error::Source;
use crate::outbound::escaping::ESCAPED;

const FORM: &str = "application/x-www-form-urlencoded";

const PATIENCE: Patience =
    Patience { attempt_max: Duration::from_secs(15), attempts_max: 3, may_pass };

/// Error codes that are transient, although their status is 400.
const PASSING_CODES: [&str; 5] = [
    "Throttling",
    "ThrottlingException",
    "RequestLimitExceeded",
    "RequestTimeout",
    "IDPCommunicationError",
];

/// The most characters of a refusal that an error repeats.
const REFUSAL_CHARS_MAX: usize = 500;

/// For each AWS partition: the prefix of its regions, its domain, and its dual-stack domain.
const PARTITIONS: [(&str, &str, &str); 6] = [
    ("cn-", "amazonaws.com.cn", "api.amazonwebservices.com.cn"),
    ("eusc-", "amazonaws.eu", "api.amazonwebservices.eu"),
    ("us-iso-", "c2s.ic.gov", "api.aws.ic.gov"),
    ("us-isob-", "sc2s.sgov.gov", "api.aws.scloud"),
    ("eu-isoe-", "cloud.adc-e.uk", "api.cloud-aws.adc-e.uk"),
    ("us-isof-", "csp.hci.ic.gov", "api.aws.hci.ic.gov"),
];
const USUAL_PARTITION: (&str, &str, &str) = ("", "amazonaws.com", "api.aws");

pub struct Role<'a> {
    pub arn: &'a str,
    pub session_name: Option<&'a str>,
    pub external_id: Option<&'a str>,
    /// The lifetime of a session. As in botocore, it does not apply to a web identity.
    pub duration_s: Option<u32>,
}

/// Which of the endpoints of a region is wanted.
#[derive(Clone, Copy, Default, PartialEq)]
struct Variant {
    is_fips: bool,
    is_dual_stack: bool,
}

struct Endpoint<'a> {
    url: Url,
    signing_region: &'a str,
}

pub async fn assume(
    places: &Places,
    settings: Option<Profile<'_>>,
    role: &Role<'_>,
    with: Credentials,
) -> Found {
    let is_set = |key| is_true(places.environment.setting(key, settings));
    let variant = Variant {
        is_fips: is_set("use_fips_endpoint"),
        is_dual_stack: is_set("use_dualstack_endpoint"),
    };
    let endpoint = endpoint(&places.environment, settings, &places.region, variant)?;
    let external_id = role.external_id.map(|id| ("ExternalId", id));
    let seconds = role.duration_s.map(|seconds| seconds.to_string());
    let duration = seconds.as_deref().map(|seconds| ("DurationSeconds", seconds));
    let form = form("AssumeRole", role, "assume-role-from-profile", &[external_id, duration]);
    let signature = signature(&endpoint, &form, &with, SystemTime::now())
        .map_err(CredentialsError::provider_error)?;
    let request = places.http.post(endpoint.url).headers(signature).body(form);
    ask(request, role, with.session_token()).await
}

pub async fn web_identity_of_environment(places: &Places) -> Found {
    let get = |name| places.environment.get(name);
    let (Some(file), Some(arn)) = (get("AWS_WEB_IDENTITY_TOKEN_FILE"), get("AWS_ROLE_ARN")) else {
        let why = "AWS_WEB_IDENTITY_TOKEN_FILE or AWS_ROLE_ARN is not set";
        return Err(CredentialsError::not_loaded(why));
    };
    let role = Role {
        arn,
        session_name: get("AWS_ROLE_SESSION_NAME"),
        external_id: None,
        duration_s: None,
    };
    web_identity(places, None, &role, file).await
}

/// As in AWS's SDK for Rust, the settings for FIPS and IPv6 do not hold for a web identity.
pub async fn web_identity(
    places: &Places,
    settings: Option<Profile<'_>>,
    role: &Role<'_>,
    token_file: &str,
) -> Found {
    let token = fetch::file(token_file).await.map_err(|error| {
        CredentialsError::provider_error(format!("token file {}: {error}", shown(token_file)))
    })?;
    let endpoint = endpoint(&places.environment, settings, &places.region, Variant::default())?;
    // The policy of a role may ask for these names of sessions, which are those of the SDK.
    let session =
        if settings.is_some() { "web-identity-token-profile" } else { "web-identity-token" };
    let form =
        form("AssumeRoleWithWebIdentity", role, session, &[Some(("WebIdentityToken", &token))]);
    ask(places.http.post(endpoint.url).body(form), role, Some(token.trim())).await
}

fn endpoint<'a>(
    environment: &Environment,
    settings: Option<Profile<'_>>,
    region: &'a str,
    variant: Variant,
) -> Found<Endpoint<'a>> {
    let configured = (environment.get("AWS_ENDPOINT_URL_STS"))
        .or_else(|| environment.get("AWS_ENDPOINT_URL"))
        .or_else(|| settings?.of_service("sts", "endpoint_url"))
        .or_else(|| settings?.get("endpoint_url"));
    let is_plain = variant == Variant::default();
    let (url, signing_region) = match configured {
        Some(url) if is_plain => (format!("{}/", url.trim_end_matches('/')), region),
        Some(_) => {
            let why = "an endpoint URL for STS cannot be combined with FIPS or dual stack";
            return Err(CredentialsError::invalid_configuration(why));
        }
        None if is_plain && region == "aws-global" => {
            ("https://sts.amazonaws.com/".to_owned(), "us-east-1")
        }
        None => (regional_url(region, variant), region),
    };
    let url = Url::parse(&url).map_err(|error| {
        CredentialsError::invalid_configuration(format!("the endpoint URL for STS: {error}"))
    })?;
    Ok(Endpoint { url, signing_region })
}

fn regional_url(region: &str, Variant { is_fips, is_dual_stack }: Variant) -> String {
    let partition = PARTITIONS.into_iter().find(|(start, ..)| region.starts_with(start));
    let (_, domain, dual_stack_domain) = partition.unwrap_or(USUAL_PARTITION);
    let domain = if is_dual_stack { dual_stack_domain } else { domain };
    // The usual endpoints of GovCloud meet FIPS.
    let meets_fips = region.starts_with("us-gov-") && !is_dual_stack;
    let service = if is_fips && !meets_fips { "sts-fips" } else { "sts" };
    format!("https://{service}.{region}.{domain}/")
}

/// Builds the request form. An unnamed role session is named `session` followed by the time.
fn form(action: &str, role: &Role<'_>, session: &str, more: &[Option<(&str, &str)>]) -> String {
    let now_ms = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
    let session = format!("{session}-{now_ms}");
    let fields = [
        ("Action", action),
        ("Version", "2011-06-15"),
        ("RoleArn", role.arn),
        ("RoleSessionName", role.session_name.unwrap_or(&session)),
    ];
    let field = |(name, value)| format!("{name}={}", utf8_percent_encode(value, ESCAPED));
    let more = more.iter().flatten().copied();
    fields.into_iter().chain(more).map(field).collect::<Vec<_>>().join("&")
}

/// The headers that sign a form.
fn signature(
    endpoint: &Endpoint<'_>,
    form: &str,
    credentials: &Credentials,
    time: SystemTime,
) -> Result<HeaderMap, Source> {
    let identity = credentials.clone().into();
    let params = SigningParams::builder()
        .identity(&identity)
        .region(endpoint.signing_region)
        .name("sts")
        .time(time)
        .settings(SigningSettings::default())
        .build()?;
    let signed = [(CONTENT_TYPE.as_str(), FORM)].into_iter();
    let body = SignableBody::Bytes(form.as_bytes());
    let request = SignableRequest::new("POST", endpoint.url.as_str(), signed, body)?;
    let mut carrier = http::Request::new(());
    sign(request, &params.into())?.into_parts().0.apply_to_request_http1x(&mut carrier);
    Ok(carrier.into_parts().0.headers)
}

/// A refusal may quote the request, so its `token` is taken out of the error.
async fn ask(request: reqwest::RequestBuilder, role: &Role<'_>, token: Option<&str>) -> Found {
    let failed = |why: String| {
        let token = token.filter(|token| !token.is_empty());
        let why = token.map(|token| why.replace(token, "(token)")).unwrap_or(why);
        let why: String = shown(&why).chars().take(REFUSAL_CHARS_MAX).collect();
        CredentialsError::provider_error(format!(
            "STS did not grant role {}: {why}",
            shown(role.arn)
        ))
    };
    let answer =
        fetch::send(request.header(CONTENT_TYPE, FORM), &PATIENCE).await.map_err(failed)?;
    if let Some(Refusal { code, message }) = refusal(&answer) {
        return Err(failed(format!("{code}: {message}")));
    }
    let granted: Granted = quick_xml::de::from_str(&answer.success().map_err(failed)?)
        .map_err(|_may_quote_secrets| failed("the answer has no credentials".to_owned()))?;
    let keys = granted.result.credentials;
    let expires = expiration(&keys.expiration).map_err(failed)?;
    usable(&keys.access_key_id, &keys.secret_access_key, Some(&keys.session_token), Some(expires))
}

fn may_pass(outcome: &FetchResult) -> bool {
    let Ok(answer) = outcome else { return true };
    answer.is_transient()
        || refusal(answer).is_some_and(|refusal| PASSING_CODES.contains(&refusal.code.as_str()))
}

fn refusal(answer: &Answer) -> Option<Refusal> {
    quick_xml::de::from_str::<Refused>(&answer.body).ok().map(|refused| refused.error)
}

#[derive(Deserialize)]
struct Granted {
    #[serde(rename = "AssumeRoleResult", alias = "AssumeRoleWithWebIdentityResult")]
    result: Session,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Session {
    credentials: SessionKeys,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct SessionKeys {
    access_key_id: String,
    secret_access_key: String,
    session_token: String,
    expiration: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Refused {
    error: Refusal,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Refusal {
    code: String,
    #[serde(default)]
    message: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    // These tests only make URLs and headers. Nothing is sent.
    #[test]
    fn each_partition_has_its_endpoints() {
        for (region, is_fips, is_dual_stack, host) in [
            ("eu-central-1", false, false, "sts.eu-central-1.amazonaws.com"),
            ("us-east-1", true, false, "sts-fips.us-east-1.amazonaws.com"),
            ("us-east-1", false, true, "sts.us-east-1.api.aws"),
            ("cn-north-1", false, false, "sts.cn-north-1.amazonaws.com.cn"),
            ("cn-north-1", false, true, "sts.cn-north-1.api.amazonwebservices.com.cn"),
            ("us-gov-west-1", true, false, "sts.us-gov-west-1.amazonaws.com"),
            ("us-gov-west-1", true, true, "sts-fips.us-gov-west-1.api.aws"),
            ("eusc-de-east-1", false, false, "sts.eusc-de-east-1.amazonaws.eu"),
            ("us-isob-east-1", false, false, "sts.us-isob-east-1.sc2s.sgov.gov"),
            ("aws-global", false, false, "sts.amazonaws.com"),
        ] {
            let variant = Variant { is_fips, is_dual_stack };
            let endpoint = endpoint(&Environment::of(&[]), None, region, variant).unwrap();
            assert_eq!(endpoint.url.as_str(), format!("https://{host}/"));
            assert_eq!(endpoint.signing_region, region.replace("aws-global", "us-east-1"));
        }
    }

    /// The expected header was made by `SigV4Auth` of botocore 1.44.5.
    #[test]
    fn the_signature_is_that_of_botocore() {
        let url = Url::parse("http://127.0.0.1:4566/sts/").unwrap();
        let endpoint = Endpoint { url, signing_region: "eu-central-1" };
        let role = Role {
            arn: "arn:aws:iam::1:role/a",
            session_name: Some("n@x"),
            external_id: None,
            duration_s: None,
        };
        let form = form("AssumeRole", &role, "unused", &[Some(("ExternalId", "a b+c"))]);
        let credentials = usable("KEY", "se/cr+et", Some("to/ken="), None).unwrap();
        let time = expiration("2026-01-02T03:04:05Z").unwrap();
        let headers = signature(&endpoint, &form, &credentials, time).unwrap();
        assert_eq!(
            headers["authorization"].to_str().unwrap(),
            "AWS4-HMAC-SHA256 Credential=KEY/20260102/eu-central-1/sts/aws4_request, \
             SignedHeaders=content-type;host;x-amz-date;x-amz-security-token, \
             Signature=7ba7e892f8b39459bae7d60882efcffc66b75c621e12d052ed390a106950e66f"
        );
        assert_eq!(headers["x-amz-date"], "20260102T030405Z");
        assert_eq!(headers["x-amz-security-token"], "to/ken=");
    }
}
