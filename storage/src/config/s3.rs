//! The configuration of a bucket behind an S3 endpoint.

use std::path::PathBuf;

use serde::Deserialize;

use super::connection::ConnectionKeys;
use super::location::StoreLocation;
use super::monthly::MonthlyCaps;
use super::secret::SecretSource;
use super::{StoreSettings, yes};

/// A bucket behind an S3 endpoint.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct S3Config {
    /// The endpoint, such as `https://s3.us-west-004.backblazeb2.com`. By default AWS's own.
    #[serde(default, deserialize_with = "super::connection::endpoint_url")]
    pub endpoint: Option<String>,
    /// The region that requests are signed for.
    pub region: String,
    /// The bucket. It must exist.
    pub bucket: String,
    /// The beginning of all keys in the bucket. Nothing else may write below it.
    #[serde(default)]
    pub prefix: String,
    /// The credentials. Without them, those are used that AWS's own tools would find.
    #[serde(default)]
    pub access_key: Option<String>,
    #[serde(default)]
    pub secret_key: Option<SecretSource>,
    /// The profile of AWS's configuration in which to look for credentials.
    #[serde(default)]
    pub profile: Option<String>,
    /// Whether the bucket's name is in the path (`true`) or in the host name.
    #[serde(default = "yes")]
    pub path_style: bool,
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
    /// The storage class of all blobs, as the provider calls it. By default the provider chooses.
    /// Blobs keep their class.
    #[serde(default)]
    pub storage_class: Option<String>,
    /// Whether the endpoint honours `If-None-Match: *`. If not, keys are looked up before a write.
    #[serde(default = "yes")]
    pub conditional_put: bool,
    /// Whether deletions remove the versions that the bucket keeps. By default only at Backblaze B2,
    /// whose buckets always keep them; elsewhere they may be their owner's only undo.
    #[serde(default)]
    pub delete_versions: Option<bool>,
    /// Whether the names of objects are stored beside their bytes, for people who look into the
    /// bucket.
    #[serde(default = "yes")]
    pub store_names: bool,
    /// Each node's monthly limits on requests and bytes read.
    #[serde(default)]
    pub month_max: MonthlyCaps,
}

#[cfg(test)]
impl S3Config {
    pub fn of_test(endpoint: &str, bucket: &str, prefix: &str) -> Self {
        Self {
            endpoint: Some(endpoint.to_owned()),
            region: "r".to_owned(),
            bucket: bucket.to_owned(),
            prefix: prefix.to_owned(),
            access_key: Some("a".to_owned()),
            // Any file that exists will do, since no test checks the key.
            secret_key: Some(SecretSource::File(
                concat!(env!("CARGO_MANIFEST_DIR"), "/Cargo.toml").into(),
            )),
            profile: None,
            path_style: true,
            allow_http: true,
            ca_file: None,
            pinned_certificate_file: None,
            proxy: None,
            storage_class: None,
            conditional_put: true,
            delete_versions: None,
            store_names: true,
            month_max: MonthlyCaps::default(),
        }
    }
}

/// How the host names of Backblaze B2 end.
const B2_HOSTS: &str = ".backblazeb2.com";

pub fn aws_endpoint(region: &str) -> String {
    let country = if region.starts_with("cn-") { ".cn" } else { "" };
    format!("https://s3.{region}.amazonaws.com{country}")
}

impl S3Config {
    /// The endpoint, which is AWS's own for the region if none is configured.
    pub fn endpoint(&self) -> String {
        match &self.endpoint {
            Some(endpoint) => endpoint.trim_end_matches('/').to_owned(),
            None => aws_endpoint(&self.region),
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
        let endpoint = self.endpoint();
        let is_b2 = endpoint.to_ascii_lowercase().ends_with(B2_HOSTS);
        StoreSettings {
            location: StoreLocation::new(&endpoint, &self.bucket, &self.prefix),
            storage_class: self.storage_class.clone(),
            store_names: self.store_names,
            month_max: self.month_max,
            conditional_put: self.conditional_put,
            delete_versions: self.delete_versions.unwrap_or(is_b2),
            keeps_versions: self.delete_versions == Some(false),
        }
    }

    /// Validates the settings. The error names the setting that is wrong.
    pub fn check(&self) -> Result<(), (&'static str, String)> {
        self.check_storage_class().map_err(|why| ("storage_class", why))?;
        let refuse = |setting, why: &str| Err((setting, why.to_owned()));
        match (&self.access_key, &self.secret_key) {
            (Some(_), None) => refuse(
                "secret_key",
                "is missing: write { env = \"VARIABLE\" } or { file = \"PATH\" }, or leave out `access_key` too, and AWS's usual places are searched",
            ),
            (None, Some(_)) => refuse("access_key", "is missing, and there is a `secret_key`"),
            (Some(_), Some(_)) if self.profile.is_some() => {
                refuse("profile", "cannot be combined with `access_key`: remove one of them")
            }
            _ => Ok(()),
        }
    }

    /// Rejects storage class names that cannot be valid at any provider.
    fn check_storage_class(&self) -> Result<(), String> {
        let Some(class) = &self.storage_class else {
            return Ok(());
        };
        let is_word = |byte: u8| byte.is_ascii_uppercase() || byte.is_ascii_digit() || byte == b'_';
        if class.is_empty() || !class.bytes().all(is_word) {
            return Err(format!(
                "{class:?} is not a storage class: write it as the provider does, such as STANDARD_IA"
            ));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use crate::config::BackendConfig;

    #[test]
    fn at_aws_a_region_and_a_bucket_suffice() {
        let of = |text: &str| match serde_json::from_str(&format!(
            r#"{{"kind": "s3", "bucket": "b", {text}}}"#
        )) {
            Ok(BackendConfig::S3(s3)) => s3,
            other => panic!("{other:?}"),
        };
        let aws = of(r#""region": "eu-central-1""#);
        assert_eq!(aws.check(), Ok(()));
        assert_eq!(aws.endpoint(), "https://s3.eu-central-1.amazonaws.com");
        assert!(!aws.store().delete_versions);
        let china = of(r#""region": "cn-north-1""#);
        assert_eq!(china.endpoint(), "https://s3.cn-north-1.amazonaws.com.cn");
        let b2 =
            r#""region": "us-west-004", "endpoint": "https://S3.us-west-004.backblazeb2.com/""#;
        assert!(of(b2).store().delete_versions);
        assert!(!of(&format!(r#"{b2}, "delete_versions": false"#)).store().delete_versions);
        for (half, setting) in [
            (r#""access_key": "a""#, "secret_key"),
            (r#""secret_key": {"env": "S"}"#, "access_key"),
            (r#""access_key": "a", "secret_key": {"env": "S"}, "profile": "p""#, "profile"),
        ] {
            let refused = of(&format!(r#""region": "r", {half}"#)).check();
            assert_eq!(refused.unwrap_err().0, setting);
        }
    }
}
