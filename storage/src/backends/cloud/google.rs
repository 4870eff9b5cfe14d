//! Clients for Google Cloud Storage, over its XML API.

use std::sync::Arc;

use object_store::ClientOptions;
use object_store::gcp::GoogleCloudStorageBuilder;

use super::client::{Clients, Http, RawClient, Signer};
use crate::backends::cloud::connector::Connector;
use crate::config::google::GoogleConfig;
use crate::error::Error;

pub fn clients(name: &str, config: &GoogleConfig, http: Http) -> Result<Clients, Error> {
    let connector = Connector::new(config.endpoint(), http);
    let account = config.service_account.as_ref().map(|secret| secret.read(name)).transpose()?;
    let build = |retry| {
        let builder = match &account {
            Some(key) => GoogleCloudStorageBuilder::new().with_service_account_key(key.reveal()),
            None => GoogleCloudStorageBuilder::from_env(),
        };
        builder
            .with_client_options(ClientOptions::new().with_allow_http(config.allow_http))
            .with_base_url(config.endpoint())
            .with_bucket_name(&config.bucket)
            .with_retry(retry)
            .with_http_connector(connector.clone())
            .build()
    };
    Clients::new(name, build, |store| RawClient {
        http: connector.store(),
        bucket: config.bucket.clone(),
        bucket_url: format!("{}/{}", config.endpoint(), config.bucket),
        signer: Signer::Google(Arc::clone(store.credentials())),
    })
}
