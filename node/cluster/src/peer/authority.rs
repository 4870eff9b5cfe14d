//! The cluster's own certificate authority. Every member has its key, and can issue its own
//! certificate and admit other nodes. The key is sent only to a node that joins with a valid token.

use std::path::Path;

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose,
};
use ring::digest;
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;
use tonic::transport::{Certificate, Identity};
use vaultaire_proto::{ClusterId, NodeId};

use super::{ANY_SERVER_NAME, server_name};
use crate::data_dir::files::{self, Readers};
use crate::data_dir::secrets::Secret;
use crate::error::Error;

/// The name of every cluster's authority.
pub const COMMON_NAME: &str = "Vaultaire cluster authority";

const FOLDER: &str = "peer";
const CERTIFICATE: &str = "authority.pem";
/// Absent from the directories of releases up to `0bab28d`.
const CHECKSUM: &str = "authority.crc32c";
const KEY: &str = "authority.key";

/// Certificate and key of the authority, in PEM.
#[derive(Clone)]
pub struct Authority {
    certificate: String,
    key: String,
}

impl std::fmt::Debug for Authority {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("Authority(hidden)")
    }
}

/// The certificate of a node, and the authority that it trusts.
#[derive(Clone, Debug)]
pub struct Credentials {
    pub identity: Identity,
    pub authority: Certificate,
}

impl Authority {
    pub fn generate() -> Result<Self, Error> {
        let key = KeyPair::generate().map_err(|error| fail(&error))?;
        let certificate = params().self_signed(&key).map_err(|error| fail(&error))?;
        Ok(Self { certificate: certificate.pem(), key: key.serialize_pem() })
    }

    /// Parses and checks an authority that another node has sent.
    pub fn from_pem(certificate: String, key: String) -> Result<Self, Error> {
        let authority = Self { certificate, key };
        authority.hash()?;
        authority.issuer().map_err(|error| fail(&error))?;
        Ok(authority)
    }

    /// The authority of this data directory; `None` if the node never had peers.
    pub fn open(data_dir: &Path) -> Result<Option<Self>, Error> {
        let folder = data_dir.join(FOLDER);
        let (certificate, key) =
            (files::read(&folder.join(CERTIFICATE))?, files::read(&folder.join(KEY))?);
        let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
        let damaged = |problem: &str| Error::Damaged {
            path: folder.clone(),
            problem: problem.to_owned(),
            advice: "copy the directory from another node of the cluster, or run `vaultaire cluster restore` on a single node",
        };

        let authority = match (certificate, key) {
            (Some(certificate), Some(key)) => Self::from_pem(text(certificate), text(key)).ok(),
            (None, None) => return Ok(None),
            (Some(_), None) | (None, Some(_)) => {
                return Err(damaged("missing the certificate or key of the cluster's authority"));
            }
        };

        // A corrupt certificate often parses, and would only make every connection fail.
        let checksum = files::read(&folder.join(CHECKSUM))?;
        let is_intact =
            |own: &Self| checksum.is_none_or(|stored| stored == own.checksum().as_bytes());
        authority.filter(is_intact).map(Some).ok_or_else(|| damaged("corrupt"))
    }

    fn checksum(&self) -> String {
        format!(
            "{:08x}\n",
            crc32c::crc32c([self.certificate.trim(), self.key.trim()].concat().as_bytes())
        )
    }

    /// The key first: clients could trust a certificate whose key was lost in a crash.
    pub fn save(&self, data_dir: &Path) -> Result<(), Error> {
        let folder = data_dir.join(FOLDER);
        files::create_private_dir(&folder)
            .map_err(|source| Error::file("create", &folder, source))?;
        files::write(&folder.join(CHECKSUM), self.checksum().as_bytes(), Readers::Owner)?;
        files::write(&folder.join(KEY), self.key.as_bytes(), Readers::Owner)?;
        files::write(&folder.join(CERTIFICATE), self.certificate.as_bytes(), Readers::Owner)
    }

    /// Certificate and key, for a node that has shown a valid token.
    pub fn pem(&self) -> (&str, &str) {
        (&self.certificate, &self.key)
    }

    /// The hash of the certificate, as join tokens have it.
    pub fn hash(&self) -> Result<[u8; 32], Error> {
        let der = CertificateDer::from_pem_slice(self.certificate.as_bytes())
            .map_err(|error| fail(&error))?;
        Ok(hash(&der))
    }

    /// Issues a new certificate for a node. It is never stored: the next start issues another.
    pub fn credentials(&self, cluster: ClusterId, node: NodeId) -> Result<Credentials, Error> {
        let key = KeyPair::generate().map_err(|error| fail(&error))?;
        let leaf = leaf(cluster, node)
            .and_then(|params| params.signed_by(&key, &self.issuer()?))
            .map_err(|error| fail(&error))?;
        // The chain includes the authority, because a joining node only knows its hash.
        let chain = format!("{}{}", leaf.pem(), self.certificate);
        Ok(Credentials {
            identity: Identity::from_pem(chain, key.serialize_pem()),
            authority: Certificate::from_pem(&self.certificate),
        })
    }

    /// Issues a server certificate for the ports that clients use, and returns it with its key, in PEM. It cannot
    /// authenticate a node, because it has no name of one and is not valid for a TLS client.
    pub fn issue_for_clients(&self, names: &[String]) -> Result<(String, Secret), Error> {
        let key = KeyPair::generate().map_err(|error| fail(&error))?;
        let certificate = server_leaf(names)
            .and_then(|params| params.signed_by(&key, &self.issuer()?))
            .map_err(|error| fail(&error))?;

        Ok((certificate.pem(), Secret::new(key.serialize_pem())))
    }

    fn issuer(&self) -> Result<Issuer<'static, KeyPair>, rcgen::Error> {
        Ok(Issuer::new(params(), KeyPair::from_pem(&self.key)?))
    }
}

/// SHA-256 of a certificate in DER.
pub fn hash(certificate: &CertificateDer<'_>) -> [u8; 32] {
    let mut hash = [0; 32];
    hash.copy_from_slice(digest::digest(&digest::SHA256, certificate).as_ref());
    hash
}

fn params() -> CertificateParams {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params.distinguished_name.push(DnType::CommonName, COMMON_NAME);
    params
}

fn leaf(cluster: ClusterId, node: NodeId) -> Result<CertificateParams, rcgen::Error> {
    let names = vec![server_name(cluster, node), ANY_SERVER_NAME.to_owned()];
    let mut params = CertificateParams::new(names)?;
    params.extended_key_usages =
        vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.use_authority_key_identifier_extension = true;
    params.distinguished_name.push(DnType::CommonName, format!("Vaultaire node {node}"));
    Ok(params)
}

/// It keeps rcgen's validity of centuries: nobody renews it, and each node has the authority's key anyway.
fn server_leaf(names: &[String]) -> Result<CertificateParams, rcgen::Error> {
    let mut params = CertificateParams::new(names)?;
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.use_authority_key_identifier_extension = true;
    params.distinguished_name.push(DnType::CommonName, "Vaultaire");
    Ok(params)
}

fn fail(error: &dyn std::fmt::Display) -> Error {
    Error::Tls { why: format!("the cluster's authority: {error}") }
}
