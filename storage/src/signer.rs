//! Signs requests to S3 with Signature Version 4, and knows where their credentials come from.

use std::fmt;
use std::sync::Arc;
use std::time::SystemTime;

use aws_credential_types::Credentials;
use aws_sigv4::http_request::{
    PayloadChecksumKind, PercentEncodingMode, SignableBody, SignableRequest, SigningSettings,
    UriPathNormalizationMode, sign,
};
use aws_sigv4::sign::v4::SigningParams;
use http::request::Parts;
use object_store::StaticCredentialProvider;
use object_store::aws::{AwsCredential, AwsCredentialProvider};

use crate::credentials;
use crate::error::{Error, Source};

pub(crate) struct Signer {
    region: String,
    credentials: AwsCredentialProvider,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum SigningError {
    #[error("this node finds no credentials")]
    NoCredentials(#[source] object_store::Error),
    #[error(transparent)]
    Malformed(Source),
}

impl Signer {
    pub fn new(region: &str, credentials: AwsCredentialProvider) -> Self {
        Self { region: region.to_owned(), credentials }
    }

    /// Signs with an access key and its secret, or else with the AWS credential chain of this node.
    /// `name` identifies the store in errors.
    pub fn with_key_or_chain(
        name: &str,
        region: &str,
        key: Option<(&str, &str)>,
    ) -> Result<Self, Error> {
        let Some((key_id, secret_key)) = key else {
            return Ok(Self::new(region, credentials::looked_up(name, None, region)?));
        };
        let credential = AwsCredential {
            key_id: key_id.to_owned(),
            secret_key: secret_key.to_owned(),
            token: None,
        };
        Ok(Self::new(region, Arc::new(StaticCredentialProvider::new(credential))))
    }

    pub async fn sign(&self, head: &mut Parts, body: SignableBody<'_>) -> Result<(), SigningError> {
        let credential =
            self.credentials.get_credential().await.map_err(SigningError::NoCredentials)?;
        self.sign_with(&credential, head, body).map_err(SigningError::Malformed)
    }

    fn sign_with(
        &self,
        credential: &AwsCredential,
        head: &mut Parts,
        body: SignableBody<'_>,
    ) -> Result<(), Source> {
        let AwsCredential { key_id, secret_key, token } = credential;
        let identity = Credentials::from_keys(key_id, secret_key, token.clone()).into();
        let params = SigningParams::builder()
            .identity(&identity)
            .region(&self.region)
            .name("s3")
            .time(SystemTime::now())
            .settings(settings())
            .build()?;

        let mut signed = Vec::new();
        for (name, value) in head.headers.iter().filter(|(name, _)| is_signed(name.as_str())) {
            signed.push((name.as_str(), str::from_utf8(value.as_bytes())?));
        }
        let url = head.uri.to_string();
        let request = SignableRequest::new(head.method.as_str(), url, signed.into_iter(), body)?;
        let (instructions, _signature) = sign(request, &params.into())?.into_parts();

        let mut carrier = http::Request::new(());
        instructions.apply_to_request_http1x(&mut carrier);
        head.headers.extend(carrier.into_parts().0.headers);
        Ok(())
    }
}

impl fmt::Debug for Signer {
    /// The library's credentials may show their secret.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "Signer({})", self.region)
    }
}

/// Unlike other services, S3 signs a path as it is sent.
fn settings() -> SigningSettings {
    let mut settings = SigningSettings::default();
    settings.payload_checksum_kind = PayloadChecksumKind::XAmzSha256;
    settings.percent_encoding_mode = PercentEncodingMode::Single;
    settings.uri_path_normalization_mode = UriPathNormalizationMode::Disabled;
    settings
}

/// Proxies may rewrite the other headers.
fn is_signed(header: &str) -> bool {
    header.starts_with("x-amz-") || ["content-md5", "content-type"].contains(&header)
}
