//! The connection settings (certificates, proxy, plain HTTP) of a cloud backend or of the console's identity
//! provider.

use std::path::{Path, PathBuf};

use http::Uri;
use serde::{Deserialize, Deserializer};
use vaultaire_proto::row::endpoint::EndpointOptions;

use crate::outbound::endpoint::{Endpoint, EndpointError, check_scheme};

/// A view of these keys in a section. They cannot be one flattened struct, because serde would then
/// accept unknown keys.
#[derive(Clone, Copy, Debug)]
pub struct ConnectionKeys<'a> {
    pub ca_file: &'a Option<PathBuf>,
    pub pinned_certificate_file: &'a Option<PathBuf>,
    pub proxy: &'a Option<String>,
    pub allow_http: bool,
}

impl ConnectionKeys<'_> {
    /// Reads and validates the files. The error has the key that is wrong.
    pub fn read(self) -> Result<Endpoint, (&'static str, String)> {
        const PINNED: &str = "pinned_certificate_file";
        if self.ca_file.is_some() && self.pinned_certificate_file.is_some() {
            return Err((
                PINNED,
                "cannot be combined with `ca_file`: remove one of them".to_owned(),
            ));
        }

        let ca_certificates = read_file("ca_file", self.ca_file.as_deref())?;
        let pinned_certificates = read_file(PINNED, self.pinned_certificate_file.as_deref())?;
        if self.pinned_certificate_file.is_some() && pinned_certificates.is_empty() {
            return Err((PINNED, "names an empty file".to_owned()));
        }

        let proxy = self.proxy.clone().unwrap_or_default();
        let options = EndpointOptions { pinned_certificates, proxy, allow_http: self.allow_http };
        let endpoint = Endpoint { ca_certificates, options };
        endpoint.check().map_err(|error| match error {
            EndpointError::CaFile(why) => ("ca_file", why),
            EndpointError::PinnedCertificate(why) => (PINNED, why),
            EndpointError::Proxy(why) => ("proxy", why),
        })?;
        Ok(endpoint)
    }

    /// Like [`Self::read`], for a cloud backend at this address.
    pub fn read_for_store(self, url: &str) -> Result<(Uri, Endpoint), (&'static str, String)> {
        let endpoint = self.read()?;
        if self.ca_file.is_some() && endpoint.ca_certificates.is_empty() {
            return Err(("ca_file", "names an empty file".to_owned()));
        }

        let url = url.parse().map_err(|error| ("endpoint", format!("is invalid: {error}")))?;
        check_scheme(&url, self.allow_http)
            .map_err(|why| ("endpoint", format!("is refused: {why}")))?;
        Ok((url, endpoint))
    }
}

/// Reads the `endpoint` of a backend, which logs and errors show, so that it contains no secret.
///
/// A user and password are dropped and not refused: they never authenticate a request, and a node
/// that has them in its configuration must start after an upgrade.
pub(super) fn endpoint_url<'de, D: Deserializer<'de>>(from: D) -> Result<Option<String>, D::Error> {
    let Some(mut url) = Option::<String>::deserialize(from)? else { return Ok(None) };

    let uri = url.parse::<Uri>().unwrap_or_default();
    if let Some((user, _)) = uri.authority().and_then(|all| all.as_str().rsplit_once('@')) {
        url = url.replacen(&format!("{user}@"), "", 1);
    }

    if url.contains(['@', '?', '#']) {
        return Err(serde::de::Error::custom(
            "`endpoint` cannot contain credentials or a query: write only the address, and name \
             the secret in a key such as `secret_key` or `sas_token`",
        ));
    }
    Ok(Some(url))
}

fn read_file(key: &'static str, path: Option<&Path>) -> Result<String, (&'static str, String)> {
    let Some(path) = path else { return Ok(String::new()) };
    let bytes = std::fs::read(path)
        .map_err(|error| (key, format!("cannot be read: {}: {error}", path.display())))?;

    // PEM is ASCII. This drops a byte order mark, the zero bytes of UTF-16, and accents in comments.
    Ok(bytes.into_iter().filter(|byte| (1..0x80).contains(byte)).map(char::from).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_http_and_an_empty_ca_file_are_refused() {
        let keys = ConnectionKeys {
            ca_file: &None,
            pinned_certificate_file: &None,
            proxy: &None,
            allow_http: false,
        };
        let wrong_key =
            |keys: ConnectionKeys<'_>, url| keys.read_for_store(url).err().map(|(key, _)| key);
        assert_eq!(wrong_key(keys, "http://127.0.0.1:9000"), None);
        assert_eq!(wrong_key(keys, "http://store.example"), Some("endpoint"));

        let empty = tempfile::NamedTempFile::new().unwrap();
        let keys = ConnectionKeys { ca_file: &Some(empty.path().to_owned()), ..keys };
        assert_eq!(wrong_key(keys, "https://store.example"), Some("ca_file"));
    }
}
