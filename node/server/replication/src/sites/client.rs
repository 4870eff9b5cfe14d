//! The client for calls to another site. Calls and answers are encrypted, and travel inside a cross-region replication
//! request.

use std::sync::Arc;
use std::time::Duration;

use ring::digest::{SHA256, digest};
use tokio::time::timeout;
use vaultaire_cluster::data_dir::secrets::{Credentials, SecretCipher};
use vaultaire_cluster::error::Error;
use vaultaire_data::region_clients;
use vaultaire_proto::level::COMMAND_LEVEL;
use vaultaire_proto::region::{RegionAnswer, RegionRequest};
use vaultaire_proto::row::replication::Remote;
use vaultaire_proto::site::call::{SiteAnswer, SiteCall, SiteRequest};
use vaultaire_proto::site::membership::{KEY_PREFIX, REMOVED_MESSAGE, SiteMember};
use vaultaire_proto::stored::Stored;
use vaultaire_router::error::code::Code;
use vaultaire_storage::region::{Region, RegionError};

use crate::regions::ReplicationContext;
use crate::sites::entries::{Roster, STALE};
use crate::sites::keys::{PairKeys, SiteKey};

/// The purpose to which the encryption of calls is bound, so that a call cannot pass for an answer.
pub const CALL: &str = "site call";

/// The purpose to which the encryption of an answer is bound. It derives from the encrypted call, which has a random
/// nonce, so no earlier answer can be replayed.
pub fn answer_to(encrypted_call: &[u8]) -> String {
    format!("site answer/{}", hex::encode(digest(&SHA256, encrypted_call)))
}

#[derive(Clone, Debug)]
pub struct SiteClient {
    region: Arc<dyn Region>,
    cipher: Arc<SecretCipher>,
}

/// A failed call. The messages are worded to follow the name of the site.
#[derive(Debug)]
pub enum SiteError {
    UnknownKey,
    Removed,
    /// The site's release does not support the request.
    OlderRelease,
    Other(String),
}

impl std::fmt::Display for SiteError {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(match self {
            Self::UnknownKey => "does not know this site's key: either it was created again, or it has removed this site",
            Self::Removed => "has removed this site",
            Self::OlderRelease => "does not support site replication: upgrade all its nodes",
            Self::Other(text) => text,
        })
    }
}

impl From<RegionError> for SiteError {
    fn from(error: RegionError) -> Self {
        match error {
            RegionError::Refused { message, .. } if message == REMOVED_MESSAGE => Self::Removed,
            RegionError::Refused { code, .. } if code == Code::InvalidAccessKeyId.name() => {
                Self::UnknownKey
            }
            RegionError::OlderRelease => Self::OlderRelease,
            other => Self::Other(other.to_string().trim_end_matches('.').to_owned()),
        }
    }
}

impl SiteError {
    /// The error for an unexpected answer. It does not quote the answer, which may contain secrets.
    pub fn unexpected() -> Self {
        Self::Other("gave an answer that this release does not understand".to_owned())
    }
}

impl SiteClient {
    /// `address` supplies all but the credentials.
    pub fn new(
        ctx: &ReplicationContext,
        address: Remote,
        credentials: &Credentials,
    ) -> Result<Self, Error> {
        let region = ctx.regions.connect(&signed(ctx, address, credentials))?;
        Ok(Self { region, cipher: Arc::new(SecretCipher::between_sites(&credentials.secret_key)) })
    }

    /// A client that signs as this site.
    pub async fn of_peer(
        ctx: &ReplicationContext,
        roster: &Roster,
        peer: &SiteMember,
    ) -> Result<Self, Error> {
        let remotes = region_clients::all(ctx.proposer.catalog(), STALE).await?;
        Self::new(ctx, route_to(peer, &remotes), &pair_keys(ctx, roster, peer)?.outgoing)
    }

    pub async fn ask(
        &self,
        request: SiteRequest,
        patience: Duration,
    ) -> Result<SiteAnswer, SiteError> {
        let call = SiteCall { level: COMMAND_LEVEL, request };
        let encrypted = self.cipher.encrypt(CALL, &call.encode());
        let purpose = answer_to(&encrypted);
        let request = RegionRequest::Site { encrypted };
        let late = |_| {
            RegionError::Unreachable(format!("it has not answered within {} s", patience.as_secs()))
        };
        let answer = timeout(patience, self.region.ask(request, None)).await.map_err(late)??;

        let RegionAnswer::Site { encrypted } = answer else { return Err(SiteError::unexpected()) };
        let message =
            self.cipher.decrypt(&purpose, &encrypted).ok_or_else(SiteError::unexpected)?;
        match SiteAnswer::decode(&message).map_err(|_| SiteError::unexpected())? {
            SiteAnswer::Refused { reason } => Err(SiteError::Other(reason)),
            answer => Ok(answer),
        }
    }

    pub fn region(&self) -> &dyn Region {
        &*self.region
    }
}

/// The address that a site has published.
pub fn address_of(member: &SiteMember) -> Remote {
    let SiteMember { name, url, authority, .. } = member.clone();
    Remote { name, url, authority, ..Remote::default() }
}

/// The remote through which a site is reached. One that an operator has set overrides the site's published address.
pub fn route_to(member: &SiteMember, remotes: &[Remote]) -> Remote {
    let is_override = |remote: &&Remote| remote.name == member.name && is_of_operator(remote);
    let Some(remote) = remotes.iter().find(is_override) else { return address_of(member) };

    let Remote { name, url, authority, endpoint, .. } = remote.clone();
    Remote { name, url, authority, endpoint, ..Remote::default() }
}

pub fn is_of_operator(remote: &Remote) -> bool {
    !remote.access_key.starts_with(KEY_PREFIX)
}

pub fn signed(ctx: &ReplicationContext, address: Remote, credentials: &Credentials) -> Remote {
    let encrypted_secret = ctx.cipher.encrypt_remote_secret(&address.name, &credentials.secret_key);
    Remote { access_key: credentials.access_key.clone(), encrypted_secret, ..address }
}

pub fn pair_keys(
    ctx: &ReplicationContext,
    roster: &Roster,
    peer: &SiteMember,
) -> Result<PairKeys, Error> {
    SiteKey::open(&ctx.cipher, &roster.membership)?.pair_with(peer)
}

#[cfg(test)]
mod tests {
    use vaultaire_cluster::data_dir::secrets::generate_token;

    use super::*;

    #[test]
    fn an_answer_fits_only_its_own_call() {
        let cipher = SecretCipher::between_sites(&generate_token());
        let [earlier, later] = [(); 2].map(|()| cipher.encrypt(CALL, b"the same request"));
        let answer = cipher.encrypt(&answer_to(&earlier), b"done");

        assert!(cipher.decrypt(&answer_to(&earlier), &answer).is_some());
        assert!(cipher.decrypt(&answer_to(&later), &answer).is_none());
        assert!(cipher.decrypt(CALL, &answer).is_none());
    }
}
