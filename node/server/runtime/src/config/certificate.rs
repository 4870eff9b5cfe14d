//! Reloads the TLS certificate that an operator has configured for a port. Renewal tools replace its files every
//! few weeks, and the node serves the new certificate without a restart.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use parking_lot::{Mutex, RwLock};
use rustls::crypto::CryptoProvider;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use vaultaire_cluster::data_dir::files;
use vaultaire_cluster::error::Error;
use x509_parser::parse_x509_certificate;

/// Operators are warned this long before the expiry. Certificates are usually renewed about a month ahead.
const EXPIRES_SOON: Duration = Duration::from_secs(14 * 24 * 60 * 60);

#[derive(Debug)]
pub struct RenewedCertificate {
    port: &'static str,
    cert_file: PathBuf,
    key_file: PathBuf,
    served: RwLock<Arc<Loaded>>,
    /// Why the files of now are not served.
    refused: Mutex<Option<Refused>>,
}

#[derive(Debug)]
struct Loaded {
    key: Arc<CertifiedKey>,
    expires: SystemTime,
}

#[derive(Debug)]
struct Refused {
    why: String,
    /// Certificate and key are two files, so the first look may come between their changes.
    is_told: bool,
}

impl RenewedCertificate {
    /// Reads the files for the first time. Without a certificate that can be served, no node starts.
    pub fn load(port: &'static str, cert_file: &Path, key_file: &Path) -> Result<Self, Error> {
        let served = RwLock::new(Arc::new(Loaded::read(cert_file, key_file)?));
        let (cert_file, key_file) = (cert_file.to_owned(), key_file.to_owned());
        Ok(Self { port, cert_file, key_file, served, refused: Mutex::default() })
    }

    /// Reads the files again. New connections get the new certificate, if it is valid.
    pub fn renew(&self) {
        let read = Loaded::read(&self.cert_file, &self.key_file);
        let mut refused = self.refused.lock();
        match read {
            Ok(loaded) => {
                *refused = None;
                let former = Arc::clone(&self.served.read());
                if former.key.cert != loaded.key.cert {
                    let expires = humantime::format_rfc3339_seconds(loaded.expires);
                    tracing::info!(%expires, "a renewed certificate is served");
                }
                *self.served.write() = Arc::new(loaded);
            }
            Err(error) => {
                let why = error.to_string();
                let is_again = refused.as_ref().is_some_and(|former| former.why == why);
                if is_again && !refused.as_ref().is_some_and(|former| former.is_told) {
                    tracing::error!(%error, "the previous certificate is still served");
                }
                *refused = Some(Refused { why, is_told: is_again });
            }
        }
    }

    pub fn expires(&self) -> SystemTime {
        self.served.read().expires
    }

    /// Describes a problem with the certificate that needs an operator.
    pub fn problem(&self) -> Option<String> {
        let expires = self.expires();
        let left = expires.duration_since(SystemTime::now()).unwrap_or_default();
        let refused = self.refused.lock();
        let refused = refused.as_ref().filter(|refused| refused.is_told);
        if refused.is_none() && left > EXPIRES_SOON {
            return None;
        }
        let expired = if left.is_zero() { "expired" } else { "expires" };
        let of_served = format!(
            "the certificate of the {} port {expired} at {}",
            self.port,
            humantime::format_rfc3339_seconds(expires)
        );
        Some(match refused {
            Some(Refused { why, .. }) => {
                format!("{of_served}, and the current certificate files cannot be used: {why}")
            }
            None => format!(
                "{of_served}: replace {} and {}, and this node reloads them automatically",
                self.cert_file.display(),
                self.key_file.display()
            ),
        })
    }
}

impl ResolvesServerCert for RenewedCertificate {
    fn resolve(&self, _client: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(Arc::clone(&self.served.read().key))
    }
}

impl Loaded {
    fn read(cert_file: &Path, key_file: &Path) -> Result<Self, Error> {
        let chain = read_chain(cert_file)?;
        let fail = |why: String| Error::Tls { why: format!("{}: {why}", cert_file.display()) };
        let leaf = chain.first().ok_or_else(|| fail("holds no certificate in PEM".to_owned()))?;
        let (_, leaf) = parse_x509_certificate(leaf)
            .map_err(|error| fail(format!("its first certificate is invalid ({error})")))?;
        let expires = u64::try_from(leaf.validity().not_after.timestamp()).unwrap_or_default();
        let key = CertifiedKey::from_der(chain, read_key(key_file)?, provider()?);
        let key = key.map_err(|error| {
            fail(format!("does not match the key in {} ({error})", key_file.display()))
        })?;
        let expires = SystemTime::UNIX_EPOCH + Duration::from_secs(expires);
        Ok(Self { key: Arc::new(key), expires })
    }
}

fn provider() -> Result<&'static Arc<CryptoProvider>, Error> {
    let missing = || Error::Tls { why: "no crypto library was selected".to_owned() };
    CryptoProvider::get_default().ok_or_else(missing)
}

fn read_chain(path: &Path) -> Result<Vec<CertificateDer<'static>>, Error> {
    let fail = |why: String| Error::Tls { why: format!("{}: {why}", path.display()) };
    let pem = files::read(path)?.ok_or_else(|| fail("there is no such file".to_owned()))?;
    let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&pem).collect();
    let chain = chain.map_err(|error| fail(error.to_string()))?;
    if chain.is_empty() { Err(fail("holds no certificate in PEM".to_owned())) } else { Ok(chain) }
}

fn read_key(path: &Path) -> Result<PrivateKeyDer<'static>, Error> {
    let fail = |why: String| Error::Tls { why: format!("{}: {why}", path.display()) };
    let pem = files::read(path)?.ok_or_else(|| fail("there is no such file".to_owned()))?;
    PrivateKeyDer::from_pem_slice(&pem)
        .map_err(|error| fail(format!("holds no private key in PEM ({error})")))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use rcgen::{CertificateParams, KeyPair, date_time_ymd};

    use super::*;

    /// A certificate until the first day of a year, and its key, both in PEM.
    fn issue(year: i32) -> (String, String) {
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
        params.not_after = date_time_ymd(year, 1, 1);
        (params.self_signed(&key).unwrap().pem(), key.serialize_pem())
    }

    #[test]
    fn a_new_pair_is_served_and_a_half_of_one_is_told() {
        vaultaire_cluster::peer::install_tls_provider();
        let folder = tempfile::tempdir().unwrap();
        let [cert_file, key_file] = ["cert.pem", "key.pem"].map(|name| folder.path().join(name));
        let (cert, key) = issue(2900);
        std::fs::write(&cert_file, cert).unwrap();
        std::fs::write(&key_file, key).unwrap();
        let certificate = RenewedCertificate::load("S3", &cert_file, &key_file).unwrap();
        let first = certificate.expires();
        assert_eq!(certificate.problem(), None);

        let (cert, key) = issue(2901);
        std::fs::write(&cert_file, cert).unwrap();
        certificate.renew();
        assert_eq!(certificate.problem(), None, "the key may follow in a moment");
        certificate.renew();
        let problem = certificate.problem().unwrap();
        assert!(problem.contains("does not match the key"), "{problem}");
        assert_eq!(certificate.expires(), first);

        std::fs::write(&key_file, key).unwrap();
        certificate.renew();
        assert_eq!(certificate.problem(), None);
        assert!(certificate.expires() > first);
    }

    #[test]
    fn an_expired_certificate_is_served_and_told() {
        vaultaire_cluster::peer::install_tls_provider();
        let folder = tempfile::tempdir().unwrap();
        let [cert_file, key_file] = ["cert.pem", "key.pem"].map(|name| folder.path().join(name));
        let (cert, key) = issue(2020);
        std::fs::write(&cert_file, cert).unwrap();
        std::fs::write(&key_file, key).unwrap();
        let certificate = RenewedCertificate::load("S3", &cert_file, &key_file).unwrap();
        let problem = certificate.problem().unwrap();
        assert!(problem.contains("expired at 2020-01-01"), "{problem}");
    }

    #[test]
    fn files_that_are_no_certificates_are_named() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("cert.pem");
        std::fs::write(&path, "hello").unwrap();
        let error = read_chain(&path).unwrap_err().to_string();
        assert!(error.contains("cert.pem"), "{error}");
        assert!(read_key(&folder.path().join("absent")).is_err());
    }
}
