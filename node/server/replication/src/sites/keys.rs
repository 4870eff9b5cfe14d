//! The secrets with which sites sign their calls. Each direction between two sites has its own, which only
//! these two can derive: by ECDH on P-521 and HKDF-SHA-256. A removed site therefore knows no secret
//! that the remaining sites accept from each other.

use p521::ecdh::diffie_hellman;
use p521::elliptic_curve::sec1::ToSec1Point;
use p521::{PublicKey, SecretKey};
use rand::RngExt;
use ring::hkdf::{HKDF_SHA256, Salt};
use vaultaire_cluster::data_dir::secrets::{Credentials, Secret, SecretCipher};
use vaultaire_cluster::error::Error;
use vaultaire_proto::site::membership::{SiteMember, SiteMembership};

/// The 521 bits of a private key, in whole bytes.
const PRIVATE_KEY_BYTES: usize = 66;
const SECRET_BYTES: usize = 32;
const SALT: &[u8] = b"vaultaire site replication 1";

/// The purpose to which the private key's encryption under `secrets.key` is bound. No access key has a slash, so none
/// collides with it.
const PURPOSE: &str = "site/private key";

/// The private key of this site.
pub struct SiteKey {
    access_key: String,
    private_key: SecretKey,
}

/// The credentials of both directions between this site and another.
#[derive(Clone, Debug)]
pub struct PairKeys {
    pub outgoing: Credentials,
    pub incoming: Credentials,
}

impl SiteKey {
    pub fn generate(access_key: String) -> Result<Self, Error> {
        let mut bytes = [0_u8; PRIVATE_KEY_BYTES];
        rand::rng().fill(bytes.as_mut_slice());
        bytes[0] &= 1;

        // One in 2^260 values is out of range.
        let private_key = SecretKey::from_slice(&bytes)
            .map_err(|_| Error::Unmet("no site key could be generated; try again".to_owned()))?;
        Ok(Self { access_key, private_key })
    }

    pub fn open(cipher: &SecretCipher, membership: &SiteMembership) -> Result<Self, Error> {
        let bytes = cipher.decrypt(PURPOSE, &membership.encrypted_private_key);
        let private_key = bytes.and_then(|bytes| SecretKey::from_slice(&bytes).ok());
        let private_key = private_key.ok_or_else(|| Error::Undecryptable {
            subject: "the private key of this site".to_owned(),
            path: cipher.path().to_owned(),
        })?;
        Ok(Self { access_key: membership.access_key.clone(), private_key })
    }

    pub fn encrypted(&self, cipher: &SecretCipher) -> Vec<u8> {
        cipher.encrypt(PURPOSE, &self.private_key.to_bytes())
    }

    pub fn public_key(&self) -> Vec<u8> {
        self.private_key.public_key().to_sec1_point(false).as_bytes().to_vec()
    }

    pub fn pair_with(&self, peer: &SiteMember) -> Result<PairKeys, Error> {
        let invalid = || Error::Unmet(format!("site {} has no valid public key", peer.name));

        // Parsing rejects the point at infinity, and points that are not on the curve.
        let public_key = PublicKey::from_sec1_bytes(&peer.public_key).map_err(|_| invalid())?;
        let shared = diffie_hellman(self.private_key.to_nonzero_scalar(), public_key.as_affine());
        let extracted = Salt::new(HKDF_SHA256, SALT).extract(shared.raw_secret_bytes());

        let direction = |from: &str, to: &str| -> Result<Credentials, Error> {
            let info = [from.as_bytes(), b"/".as_slice(), to.as_bytes()];
            let mut secret = [0; SECRET_BYTES];
            let expanded = extracted.expand(&info, HKDF_SHA256);
            expanded.and_then(|key| key.fill(&mut secret)).map_err(|_| invalid())?;
            Ok(Credentials {
                access_key: from.to_owned(),
                secret_key: Secret::new(hex::encode(secret)),
            })
        };
        Ok(PairKeys {
            outgoing: direction(&self.access_key, &peer.access_key)?,
            incoming: direction(&peer.access_key, &self.access_key)?,
        })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use vaultaire_proto::ClusterId;

    use super::*;

    fn site(name: &str) -> (SiteKey, SiteMember) {
        let key = SiteKey::generate(format!("VTSITE{name}")).unwrap();
        let member = SiteMember {
            name: name.to_owned(),
            cluster: ClusterId([0; 16]),
            url: String::new(),
            authority: String::new(),
            access_key: key.access_key.clone(),
            is_pending: false,
            token: String::new(),
            public_key: key.public_key(),
        };
        (key, member)
    }

    #[test]
    fn only_the_two_sites_derive_the_secret_of_a_direction() {
        let [(eu_key, eu), (us_key, us), (ap_key, _)] = ["eu", "us", "ap"].map(site);
        let at_eu = eu_key.pair_with(&us).unwrap();
        let at_us = us_key.pair_with(&eu).unwrap();
        assert_eq!(at_eu.outgoing, at_us.incoming);
        assert_eq!(at_eu.incoming, at_us.outgoing);
        assert_ne!(at_eu.outgoing.secret_key, at_eu.incoming.secret_key);

        let as_us = SiteKey { access_key: us.access_key.clone(), ..ap_key };
        assert_ne!(as_us.pair_with(&eu).unwrap().outgoing, at_eu.incoming);
        assert!(eu_key.pair_with(&SiteMember { public_key: vec![4; 133], ..us }).is_err());
    }
}
