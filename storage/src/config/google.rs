//! The configuration of a bucket of Google Cloud Storage.

use std::path::PathBuf;

use serde::Deserialize;

use super::connection::ConnectionKeys;
use super::location::StoreLocation;
use super::monthly::MonthlyCaps;
use super::secret::SecretSource;
use super::{StoreSettings, check_class, yes};

/// All classes. Even archived objects can be read at once.
const CLASSES: [&str; 4] = ["STANDARD", "NEARLINE", "COLDLINE", "ARCHIVE"];

const ENDPOINT: &str = "https://storage.googleapis.com";

/// A bucket.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct GoogleConfig {
    /// The bucket. It must exist.
    pub bucket: String,
    /// The beginning of all names in the bucket. Nothing else may write below it.
    #[serde(default)]
    pub prefix: String,
    /// Where the XML API is, by default Google's own.
    #[serde(default, deserialize_with = "super::connection::endpoint_url")]
    pub endpoint: Option<String>,
    /// The JSON key of a service account. Without it, those credentials are used that Google's own
    /// tools would find.
    #[serde(default)]
    pub service_account: Option<SecretSource>,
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
    /// The storage class of all blobs. By default the bucket's.
    #[serde(default)]
    pub storage_class: Option<String>,
    /// Whether the names of objects are stored beside their bytes.
    #[serde(default = "yes")]
    pub store_names: bool,
    /// Each node's monthly limits on requests and bytes read.
    #[serde(default)]
    pub month_max: MonthlyCaps,
}

impl GoogleConfig {
    pub fn endpoint(&self) -> &str {
        self.endpoint.as_deref().unwrap_or(ENDPOINT).trim_end_matches('/')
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
            location: StoreLocation::new(self.endpoint(), &self.bucket, &self.prefix),
            storage_class: self.storage_class.clone(),
            store_names: self.store_names,
            month_max: self.month_max,
            conditional_put: true,
            delete_versions: false,
            keeps_versions: false,
        }
    }

    pub fn check(&self) -> Result<(), (&'static str, String)> {
        check_class(self.storage_class.as_ref(), &CLASSES)
    }
}
