//! The TLS certificate of the S3 and HTTP ports: the operator's own, or one from the cluster's certificate authority,
//! whose key every node has.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use vaultaire_cluster::data_dir::files::{self, Readers};
use vaultaire_cluster::error::Error;
use vaultaire_cluster::peer::authority::Authority;
use vaultaire_runtime::config::settings::{Settings, Tls};
use vaultaire_runtime::config::tls;

use super::options::{Options, host_of};
use crate::installation::CONFIG_FILE;
use crate::process::account::Account;

const FOLDER: &str = "/etc/vaultaire/tls";
const CERT_FILE: &str = "/etc/vaultaire/tls/cert.pem";
const KEY_FILE: &str = "/etc/vaultaire/tls/key.pem";

/// Exists only beside a certificate of the cluster's authority.
pub const CA_FILE: &str = "/etc/vaultaire/tls/ca.pem";

#[derive(Debug, PartialEq, Eq)]
pub enum Certificate {
    /// The node has no TLS, or a certificate that this command does not replace.
    Keep,
    Copy {
        cert_file: PathBuf,
        key_file: PathBuf,
    },
    Issue {
        names: Vec<String>,
    },
}

impl Certificate {
    /// `authority` is that of the node's cluster, if it has one yet.
    pub fn choose(
        options: &Options,
        settings: &Settings,
        authority: Option<&Authority>,
    ) -> Result<Self, Error> {
        let standard = Tls::Files { cert_file: CERT_FILE.into(), key_file: KEY_FILE.into() };
        let names = names(settings);

        if let Some((cert_file, key_file)) = options.cert_file.clone().zip(options.key_file.clone())
        {
            if settings.tls != standard {
                return Err(Error::Usage(format!(
                    "[s3.tls] in {CONFIG_FILE} does not name {CERT_FILE}: replace the files that it \
                     names, and omit --cert-file"
                )));
            }
            return Self::copy(cert_file, key_file, &names);
        }

        if settings.tls != standard || settings.peer.is_none() {
            tls::load(settings)?;
            return Ok(Self::Keep);
        }

        let cert_file = Path::new(CERT_FILE);
        let is_private = tls::is_of_cluster_authority(cert_file);
        if cert_file.exists() && !is_private {
            tls::load(settings)?;
            return Ok(Self::Keep);
        }

        let ca = files::read(Path::new(CA_FILE))?;
        let is_current = authority.is_some_and(|own| ca.as_deref() == Some(own.pem().0.as_bytes()))
            && tls::load(settings).is_ok()
            && names.iter().all(|name| tls::covers(cert_file, name));
        Ok(if is_current { Self::Keep } else { Self::Issue { names } })
    }

    fn copy(cert_file: PathBuf, key_file: PathBuf, names: &[String]) -> Result<Self, Error> {
        tls::load_files("S3", &cert_file, &key_file)?;

        if !names.iter().any(|name| tls::covers(&cert_file, name)) {
            return Err(Error::Usage(format!(
                "{} is not valid for {}: give a certificate with that subject alternative name, or \
                 its name with --public-name",
                cert_file.display(),
                names.join(" or ")
            )));
        }
        Ok(Self::Copy { cert_file, key_file })
    }

    pub fn step(&self) -> Option<String> {
        match self {
            Self::Keep => None,
            Self::Copy { cert_file, .. } => {
                Some(format!("copy {} and its key to {FOLDER}", cert_file.display()))
            }
            Self::Issue { names } => {
                Some(format!("issue a certificate for {} from the cluster's CA", names.join(", ")))
            }
        }
    }

    pub fn install(&self, data_dir: &Path, account: &Account) -> Result<(), Error> {
        match self {
            Self::Keep => Ok(()),
            Self::Copy { cert_file, key_file } => {
                let read = |path: &Path| {
                    fs::read(path).map_err(|source| Error::file("read", path, source))
                };
                write_pair(&read(cert_file)?, &read(key_file)?, account)?;

                match fs::remove_file(CA_FILE) {
                    Err(source) if source.kind() != std::io::ErrorKind::NotFound => {
                        Err(Error::file("remove", Path::new(CA_FILE), source))
                    }
                    Ok(()) | Err(_) => Ok(()),
                }
            }
            Self::Issue { names } => {
                // A node that awaits its restore has no authority, and the next run replaces its certificate.
                let authority = Authority::open(data_dir)?.map_or_else(Authority::generate, Ok)?;
                let (cert, key) = authority.issue_for_clients(names)?;

                // The CA is written last, because it shows that the certificate is current.
                write_pair(cert.as_bytes(), key.expose().as_bytes(), account)?;
                files::write(Path::new(CA_FILE), authority.pem().0.as_bytes(), Readers::Everyone)
            }
        }
    }
}

/// The names under which clients reach the node.
fn names(settings: &Settings) -> Vec<String> {
    let advertised = settings.peer.iter().map(|peer| &peer.advertise);
    let urls = settings.console.s3_public_url.iter().chain(&settings.console.public_url);
    let mut names = Vec::from_iter(advertised.chain(urls).map(|text| host_of(text).to_owned()));

    for domain in settings.base_domain.iter().chain(&settings.website_domain) {
        names.extend([domain.clone(), format!("*.{domain}")]);
    }
    names.sort();
    names.dedup();
    names
}

fn write_pair(cert: &[u8], key: &[u8], account: &Account) -> Result<(), Error> {
    let folder = Path::new(FOLDER);
    if !folder.exists() {
        let created = fs::create_dir(folder);
        let opened =
            created.and_then(|()| fs::set_permissions(folder, Permissions::from_mode(0o755)));
        opened.map_err(|source| Error::file("create", folder, source))?;
    }

    // The operator's certificate file may contain the key too.
    for (file, bytes) in [(KEY_FILE, key), (CERT_FILE, cert)] {
        files::write(Path::new(file), bytes, Readers::Owner)?;
        account.take(Path::new(file))?;
    }
    Ok(())
}
