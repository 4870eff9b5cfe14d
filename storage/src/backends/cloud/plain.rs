//! A simple S3 client for generating traffic. It works on ordinary objects, and is not a backend.

use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use object_store::aws::{AmazonS3, AmazonS3Builder};
use object_store::path::Path;
use object_store::{BackoffConfig, ClientOptions, ObjectStoreExt, RetryConfig};

use super::client::Http;
use crate::backends::cloud::connector::Connector;
use crate::config::connection::ConnectionKeys;
use crate::config::secret::Secret;
use crate::outbound::observe::generic;

/// How long, and how often, a failing request is repeated.
const RETRIES_FOR_MAX: Duration = Duration::from_secs(20);
const RETRIES_MAX: usize = 10;

#[derive(Clone, Debug)]
pub struct BucketCredentials {
    pub endpoint: String,
    pub region: String,
    pub bucket: String,
    pub access_key: String,
    pub secret_key: Secret,
}

#[derive(Clone, Debug)]
pub struct PlainBucket(AmazonS3);

impl PlainBucket {
    /// Sends no request yet.
    pub fn new(access: &BucketCredentials) -> Result<Self, object_store::Error> {
        let keys = ConnectionKeys {
            ca_file: &None,
            pinned_certificate_file: &None,
            proxy: &None,
            allow_http: true,
        };
        let http = Http::connect("the bucket", &access.endpoint, keys, 1).map_err(generic)?;
        let (backoff, max_retries) = (BackoffConfig::default(), RETRIES_MAX);
        let retry = RetryConfig { backoff, max_retries, retry_timeout: RETRIES_FOR_MAX };
        let store = AmazonS3Builder::new()
            .with_client_options(ClientOptions::new().with_allow_http(true))
            .with_endpoint(&access.endpoint)
            .with_region(&access.region)
            .with_bucket_name(&access.bucket)
            .with_access_key_id(&access.access_key)
            .with_secret_access_key(access.secret_key.reveal())
            .with_retry(retry)
            .with_http_connector(Connector::new(&access.endpoint, http))
            .build()?;
        Ok(Self(store))
    }

    pub async fn put(&self, key: &str, bytes: Bytes) -> Result<(), object_store::Error> {
        self.0.put(&Path::parse(key)?, bytes.into()).await.map(drop)
    }

    /// Reads an object to its end.
    pub async fn read(&self, key: &str) -> Result<(), object_store::Error> {
        let mut stream = self.0.get(&Path::parse(key)?).await?.into_stream();
        while let Some(chunk) = stream.next().await {
            chunk?;
        }
        Ok(())
    }

    pub async fn delete(&self, key: &str) -> Result<(), object_store::Error> {
        self.0.delete(&Path::parse(key)?).await
    }
}
