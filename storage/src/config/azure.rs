//! The configuration of a container of Azure Blob Storage.

use std::path::PathBuf;

use serde::Deserialize;

use super::connection::ConnectionKeys;
use super::location::StoreLocation;
use super::monthly::MonthlyCaps;
use super::secret::SecretSource;
use super::{StoreSettings, check_class, yes};

const CLASSES: [&str; 4] = ["Hot", "Cool", "Cold", "Archive"];

/// A container in a storage account.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AzureConfig {
    pub account: String,
    /// The container. It must exist.
    pub container: String,
    /// The beginning of all names in the container. Nothing else may write below it.
    #[serde(default)]
    pub prefix: String,
    /// Where the account is, by default `https://ACCOUNT.blob.core.windows.net`.
    #[serde(default, deserialize_with = "super::connection::endpoint_url")]
    pub endpoint: Option<String>,
    /// A key of the account. Without a key and a token, the identity of the machine or pod is used.
    #[serde(default)]
    pub account_key: Option<SecretSource>,
    /// A shared access signature instead.
    #[serde(default)]
    pub sas_token: Option<SecretSource>,
    /// Whether the endpoint may be plain `http://`.
    #[serde(default)]
    pub allow_http: bool,
    /// CA certificates for the endpoint, in PEM, instead of the system trust store.
    #[serde(default)]
    pub ca_file: Option<PathBuf>,
    /// The only certificates that the endpoint may present, in PEM.
    #[serde(default)]
    pub pinned_certificate_file: Option<PathBuf>,
    /// The URL of a proxy, or `none`. By default the environment decides.
    #[serde(default)]
    pub proxy: Option<String>,
    /// The access tier of all blobs. By default the account's.
    #[serde(default)]
    pub storage_class: Option<String>,
    /// Whether the names of objects are stored beside their bytes.
    #[serde(default = "yes")]
    pub store_names: bool,
    /// Each node's monthly limits on requests and bytes read.
    #[serde(default)]
    pub month_max: MonthlyCaps,
}

impl AzureConfig {
    pub fn endpoint(&self) -> String {
        match &self.endpoint {
            Some(endpoint) => endpoint.trim_end_matches('/').to_owned(),
            None => format!("https://{}.blob.core.windows.net", self.account),
        }
    }

    pub fn connection(&self) -> ConnectionKeys<'_> {
        ConnectionKeys {
            ca_file: &self.ca_file,
            pinned_certificate_file: &self.pinned_certificate_file,
            proxy: &self.proxy,
            allow_http: self.allow_http,
        }
    }

    pub fn store(&self) -> StoreSettings {
        StoreSettings {
            location: StoreLocation::new(&self.endpoint(), &self.container, &self.prefix),
            storage_class: self.storage_class.clone(),
            store_names: self.store_names,
            month_max: self.month_max,
            conditional_put: true,
            delete_versions: false,
            keeps_versions: false,
        }
    }

    pub fn check(&self) -> Result<(), (&'static str, String)> {
        if self.account_key.is_some() && self.sas_token.is_some() {
            return Err((
                "sas_token",
                "cannot be combined with `account_key`: remove one of them".to_owned(),
            ));
        }
        check_class(self.storage_class.as_ref(), &CLASSES)
    }
}
