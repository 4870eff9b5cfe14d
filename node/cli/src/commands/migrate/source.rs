//! The read-only client with which `vaultaire migrate` queries the source server. The nodes have their own
//! connections, with the same options.

use std::path::PathBuf;

use bytes::Bytes;
use chrono::DateTime;
use reqwest::{Method, StatusCode, Url};
use vaultaire_cluster::error::Error;
use vaultaire_proto::ClusterId;
use vaultaire_proto::row::source_bucket::SourceBucket;
use vaultaire_runtime::grpc::names::BUCKETS;
use vaultaire_runtime::{admin, outside};
use vaultaire_storage::config::s3::aws_endpoint;
use vaultaire_storage::outbound::redaction::redact_url;
use vaultaire_storage::provider::{Capabilities, Provider};
use vaultaire_storage::source_bucket::documents::texts;
use vaultaire_storage::source_bucket::refusal::SourceError;
use vaultaire_storage::source_bucket::{Payload, SourceClient, SourceRequest, whole_within};

use crate::arguments::endpoint::EndpointArgs;
use crate::arguments::files::read_text;

/// No cluster has this ID, so none mistakes a request of this command for its own.
const NO_CLUSTER: ClusterId = ClusterId([0; 16]);

#[derive(Debug, clap::Args)]
pub struct SourceArgs {
    /// The S3 endpoint of the source, such as https://minio.example.com:9000.
    url: String,
    /// An access key of the source that may read and write all buckets, and read their settings.
    #[arg(long)]
    access_key: String,
    /// A file containing the secret key.
    #[arg(long, value_name = "FILE")]
    secret_key_file: PathBuf,
    /// The region of the source [default: detected].
    #[arg(long)]
    region: Option<String>,
    /// A PEM file of CA certificates for the source, used instead of the system's.
    #[arg(long, value_name = "FILE")]
    ca_file: Option<PathBuf>,
    #[command(flatten)]
    connection: EndpointArgs,
}

pub struct SourceServer {
    /// The connection settings, without a bucket name.
    pub source_bucket: SourceBucket,
    pub secret_key: String,
    options: admin::EndpointOptions,
    client: SourceClient,
}

pub struct BucketAtSource {
    pub name: String,
    pub client: SourceClient,
}

impl SourceServer {
    pub fn new(args: &SourceArgs) -> Result<Self, Error> {
        let options = args.connection.clone().read()?;
        let mut authority = args.ca_file.as_deref().map(read_text).transpose()?.unwrap_or_default();
        let endpoint = outside::options::checked(&mut authority, Some(options.clone()))?;

        let secret_key = read_text(&args.secret_key_file)?;
        if secret_key.is_empty() {
            return Err(Error::Usage(format!("{} is empty", args.secret_key_file.display())));
        }

        let source_bucket = SourceBucket {
            url: checked_url(&args.url, endpoint.allow_http)?,
            region: args.region.clone().unwrap_or_else(|| "us-east-1".to_owned()),
            access_key: args.access_key.clone(),
            authority,
            endpoint,
            ..SourceBucket::default()
        };
        let client = open(source_bucket.clone(), &secret_key)?;
        Ok(Self { source_bucket, secret_key, options, client })
    }

    /// Known once the server has answered.
    pub fn capabilities(&self) -> Capabilities {
        capabilities(&self.client)
    }

    /// What `mc admin cluster iam export` would write now.
    pub async fn iam_export(&self, bytes_max: usize) -> Result<Bytes, Error> {
        self.minio_document("admin/v3/export-iam", Vec::new(), bytes_max).await.map_err(failed)
    }

    /// Reads from one of MinIO's own APIs, which are signed like S3, but refuse an unsigned payload.
    pub async fn minio_document(
        &self,
        path: &str,
        query: Vec<(&str, &str)>,
        bytes_max: usize,
    ) -> Result<Bytes, SourceError> {
        let client = self.client_in("minio", self.source_bucket.region.clone());
        let client = client.map_err(|error| SourceError::Unreachable(error.to_string()))?;

        let payload = Payload::Document(Bytes::new());
        let request = SourceRequest { key: path, query, payload, ..SourceRequest::default() };
        whole_within(client.send(request).await?.into_body(), bytes_max).await
    }

    /// A refusal also shows that the server is up.
    pub async fn is_up(&self) -> bool {
        !matches!(self.client.read("", &[]).await, Err(SourceError::Unreachable(_)))
    }

    /// None: the key may not list the buckets.
    pub async fn bucket_names(&self) -> Result<Option<Vec<String>>, Error> {
        let answer = match self.client.read("", &[]).await {
            Err(SourceError::Unfit { region: Some(region), .. }) => {
                self.client_in("", region)?.read("", &[]).await
            }
            answer => answer,
        };
        let document = match answer {
            Err(error) if error.has_status(StatusCode::FORBIDDEN) => return Ok(None),
            answer => answer.map_err(failed)?,
        };

        if texts(&document, &["Buckets"]).map_err(failed)?.is_empty() {
            return Err(Error::Unmet(format!(
                "{} does not answer with a list of buckets; specify the S3 endpoint, not the console",
                self.source_bucket.url
            )));
        }
        if !texts(&document, &["ContinuationToken"]).map_err(failed)?.concat().is_empty() {
            return Ok(None);
        }
        texts(&document, &["Buckets", "Bucket", "Name"]).map(Some).map_err(failed)
    }

    /// Follows the source to the bucket's region.
    pub async fn bucket(&self, name: &str) -> Result<BucketAtSource, Error> {
        let mut client = self.client_in(name, self.source_bucket.region.clone())?;
        let query = [("list-type", "2"), ("max-keys", "1")];

        let answer = client.read("", &query).await;
        match answer {
            Err(SourceError::Unfit { region: Some(region), .. }) => {
                client = self.client_in(name, region)?;
                client.read("", &query).await.map_err(failed)?;
            }
            Err(error) => return Err(failed(error)),
            Ok(_) => {}
        }
        Ok(BucketAtSource { name: name.to_owned(), client })
    }

    fn client_in(&self, name: &str, region: String) -> Result<SourceClient, Error> {
        if !region.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte)) {
            return Err(Error::Usage(format!("{region:?} is not the name of a region")));
        }

        // At AWS, the address follows the region.
        let is_aws = Provider::of_url(&self.source_bucket.url) == Provider::Amazon;
        let is_general =
            ["https://s3.amazonaws.com".to_owned(), aws_endpoint(&self.source_bucket.region)]
                .contains(&self.source_bucket.url);
        let follows = is_aws && (is_general || region != self.source_bucket.region);
        let url = if follows { aws_endpoint(&region) } else { self.source_bucket.url.clone() };

        let source_bucket =
            SourceBucket { url, region, name: name.to_owned(), ..self.source_bucket.clone() };
        open(source_bucket, &self.secret_key)
    }

    /// The request that gives the nodes the same connection. It leaves the mode as it is.
    pub fn adoption(&self, bucket: &BucketAtSource) -> admin::AdoptBucketRequest {
        let source_bucket = bucket.client.source_bucket();
        admin::AdoptBucketRequest {
            name: bucket.resource(),
            source_bucket: Some(bucket.name.clone()),
            url: Some(source_bucket.url.clone()),
            region: Some(source_bucket.region.clone()),
            access_key: Some(source_bucket.access_key.clone()),
            secret_key: self.secret_key.clone(),
            authority: Some(source_bucket.authority.clone()),
            endpoint: Some(self.options.clone()),
            ..admin::AdoptBucketRequest::default()
        }
    }
}

impl BucketAtSource {
    /// Its name in the admin API.
    pub fn resource(&self) -> String {
        format!("{BUCKETS}{}", self.name)
    }

    pub fn capabilities(&self) -> Capabilities {
        capabilities(&self.client)
    }

    pub fn url(&self) -> String {
        self.client.source_bucket().url.clone()
    }

    /// A setting, by its query parameter. Empty: the bucket has none, or the store has no such setting.
    pub async fn setting(&self, name: &str) -> Result<String, SourceError> {
        let absent = [StatusCode::NOT_FOUND, StatusCode::NOT_IMPLEMENTED];
        let document = match self.client.read("", &[(name, "")]).await {
            Err(error) if absent.iter().any(|status| error.has_status(*status)) => Bytes::new(),
            answer => answer?,
        };

        // SeaweedFS answers a parameter that it does not know with a listing.
        let text = String::from_utf8_lossy(&document);
        Ok(if text.contains("<ListBucketResult") { String::new() } else { text.into_owned() })
    }

    /// The last millisecond of the current second, by the source's clock.
    pub async fn now_ms(&self) -> Result<u64, Error> {
        let request = SourceRequest { method: Method::HEAD, ..SourceRequest::default() };
        let answer = self.client.send(request).await.map_err(failed)?;

        let date = answer.headers().get("date").and_then(|date| date.to_str().ok());
        let time = date.and_then(|date| DateTime::parse_from_rfc2822(date).ok());
        let time_ms = time.and_then(|time| u64::try_from(time.timestamp_millis()).ok());
        let missing = || Error::Unmet("the source's response has no Date header".to_owned());
        time_ms.map(|time_ms| time_ms + 999).ok_or_else(missing)
    }
}

/// A setting that must be known. A refusal does not show that the bucket has none.
pub async fn required(source: &BucketAtSource, name: &str) -> Result<String, Error> {
    source.setting(name).await.map_err(|error| {
        Error::Unmet(format!("its setting `?{name}` cannot be read: the source {error}"))
    })
}

pub fn found(document: &str, path: &[&str]) -> Result<Vec<String>, Error> {
    if document.is_empty() {
        return Ok(Vec::new());
    }
    texts(document.as_bytes(), path).map_err(failed)
}

pub fn failed(error: SourceError) -> Error {
    Error::Unmet(format!("the source {error}"))
}

/// Only the address identifies a cloud service. Proxies and other stores imitate its headers.
fn capabilities(client: &SourceClient) -> Capabilities {
    let claimed = client.capabilities();
    let is_cloud = matches!(claimed.provider, Provider::Amazon | Provider::Google);

    if is_cloud && claimed.provider != Provider::of_url(&client.source_bucket().url) {
        return Capabilities::default();
    }
    claimed
}

fn open(source_bucket: SourceBucket, secret_key: &str) -> Result<SourceClient, Error> {
    SourceClient::new(NO_CLUSTER, source_bucket, Some(secret_key))
        .map_err(|error| Error::Usage(format!("cannot connect to the source: {error}")))
}

/// In the form in which the cluster stores it.
fn checked_url(text: &str, allow_http: bool) -> Result<String, Error> {
    outside::check_url(text, "https://minio.example.com:9000", allow_http)?;
    let url = Url::parse(text).ok().filter(|url| url.path() == "/");
    let url = url.ok_or_else(|| {
        let shown = redact_url(text);
        Error::Usage(format!("{shown:?} has a path; specify the endpoint, and use --bucket NAME"))
    })?;
    Ok(url.origin().ascii_serialization())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endpoint_has_one_spelling_and_no_path() {
        let url = checked_url("https://MinIO.example.com:443/", false).ok();
        assert_eq!(url.as_deref(), Some("https://minio.example.com"));

        for text in ["https://minio.example.com/photos", "http://minio.example.com", "s3://a"] {
            assert!(checked_url(text, false).is_err(), "{text}");
        }
    }
}
