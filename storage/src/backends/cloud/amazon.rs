//! Clients for AWS S3, and for everything else that speaks S3.

use std::sync::Arc;

use object_store::ClientOptions;
use object_store::aws::{AmazonS3Builder, S3ConditionalPut};

use super::client::{Clients, Http, RawClient, Signer};
use crate::backends::cloud::connector::Connector;
use crate::config::s3::S3Config;
use crate::error::Error;
use crate::{credentials, signer};

pub fn clients(name: &str, config: &S3Config, http: Http) -> Result<Clients, Error> {
    let endpoint = if config.path_style { config.endpoint() } else { virtual_host(config) };
    let bucket_url = match config.path_style {
        true => format!("{endpoint}/{}", config.bucket),
        false => endpoint.clone(),
    };
    let connector = Connector::new(&endpoint, http);
    let credentials = credentials::of(name, config)?;
    let raw = RawClient {
        http: connector.store(),
        bucket: config.bucket.clone(),
        bucket_url,
        signer: Signer::Amazon(signer::Signer::new(&config.region, Arc::clone(&credentials))),
    };
    let build = |retry| {
        AmazonS3Builder::new()
            .with_client_options(ClientOptions::new().with_allow_http(config.allow_http))
            .with_endpoint(&endpoint)
            .with_virtual_hosted_style_request(!config.path_style)
            .with_region(&config.region)
            .with_bucket_name(&config.bucket)
            .with_credentials(Arc::clone(&credentials))
            .with_conditional_put(S3ConditionalPut::ETagMatch)
            .with_disable_bulk_delete(true)
            .with_disable_tagging(true)
            .with_retry(retry)
            .with_http_connector(connector.clone())
            .build()
    };
    Clients::new(name, build, |_| raw)
}

/// `https://endpoint` with the bucket in front of its host.
fn virtual_host(config: &S3Config) -> String {
    let endpoint = config.endpoint();
    match endpoint.split_once("://") {
        Some((scheme, host)) => format!("{scheme}://{}.{host}", config.bucket),
        None => format!("{}.{endpoint}", config.bucket),
    }
}
