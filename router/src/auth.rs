//! Authentication: s3s verifies signatures and asks this module for the secret. The access key's
//! row is read anew for every request, so a revoked key is refused at once. Only unsealed secrets
//! are cached, under their sealed bytes.

use std::collections::HashMap;
use std::fmt;
use std::sync::{Arc, OnceLock};

use async_trait::async_trait;
use parking_lot::Mutex;
use s3s::auth::{S3Auth, SecretKey};
use s3s::{S3Error, S3ErrorCode, S3Result};
use subtle::ConstantTimeEq;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::named_key::NamedKey;
use vaultaire_proto::row::origin::OriginBucket;
use vaultaire_proto::row::role::Session;
use vaultaire_proto::row::{AccessKey, Bucket, RingKey};
use vaultaire_proto::{BucketName, Catalog, Clock, Consistency, UserId};

use crate::error::Error;
use crate::error::code::Code;
use crate::limits;

/// The header that a temporary key needs.
pub const TOKEN: &str = "x-amz-security-token";

/// The secret half of an access key. `Debug` does not show it.
#[derive(Clone)]
pub struct Secret(SecretKey);

impl Secret {
    /// Wraps an unsealed secret, which is wiped from memory when dropped.
    pub fn new(text: String) -> Self {
        Self(SecretKey::from(text))
    }

    /// The plain text, for signing in tests and tools.
    pub fn expose(&self) -> &str {
        self.0.expose()
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Secret(…)")
    }
}

/// Seals and opens the secrets of access keys, and the keys of objects. The key for that belongs to the node.
#[async_trait]
pub trait Secrets: Send + Sync + fmt::Debug {
    fn seal(&self, access_key: &str, secret: &Secret) -> Vec<u8>;

    /// Returns `None` if the secret was sealed with another key or is damaged.
    fn unseal(&self, row: &AccessKey) -> Option<Secret>;

    /// The same for a key that objects are encrypted with.
    fn unseal_ring_key(&self, row: &RingKey) -> Option<[u8; 32]>;

    /// The secret of the cluster's key at an origin. None: it has no key of its own there.
    fn unseal_origin(&self, row: &OriginBucket) -> Result<Option<Secret>, Error>;

    /// It may have to ask the key's manager.
    async fn open_named_key(&self, row: &NamedKey) -> Result<[u8; 32], Error>;
}

/// Who sent the request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Identity {
    /// Empty if nobody signed.
    pub access_key: String,
    /// None: nobody signed.
    pub user: Option<UserId>,
    /// When the policies of the user changed last. 0: it has none.
    pub policies_changed: u64,
    /// Whether a form was signed by SigV2. What else is signed tells it by itself.
    pub is_v2_form: bool,
    /// Whether the request was made within the process, for somebody who has signed in there.
    pub is_local: bool,
    /// None: the key is a lasting one.
    pub session: Option<Arc<Session>>,
}

impl Identity {
    pub fn of(row: AccessKey) -> Self {
        Self {
            access_key: row.access_key,
            user: Some(row.user),
            policies_changed: row.policies_changed,
            session: row.session.map(Arc::new),
            ..Self::default()
        }
    }

    /// Checks that a temporary key comes with its token and in time, and that no other has a token.
    pub fn check_token(&self, token: Option<&[u8]>, clock: &dyn Clock) -> Result<(), Error> {
        match (&self.session, token) {
            (None, None) => Ok(()),
            (Some(_), None) if self.is_local => Ok(()),
            (Some(session), Some(token)) if session.token.as_bytes().ct_eq(token).into() => {
                let is_over = session.expires <= clock.wall();
                if is_over { Err(Error::new(Code::ExpiredToken)) } else { Ok(()) }
            }
            _ => Err(Error::new(Code::InvalidToken)),
        }
    }

    pub fn has_session_policy(&self) -> bool {
        self.session.as_ref().is_some_and(|session| !session.policy.is_empty())
    }

    /// The user, for operations that nobody else may do.
    pub fn signer(&self) -> Result<UserId, Error> {
        self.user.ok_or_else(|| {
            Error::with(Code::AccessDenied, "Access Denied: sign the request with an access key.")
        })
    }
}

/// What authentication reads from the catalog, kept for the rest of the request.
#[derive(Debug, Default)]
pub struct AuthLookup {
    /// The bucket that the request names. Its row is read together with the access key.
    bucket_name: Option<BucketName>,
    /// The region of that bucket, which S3 sends with every refusal.
    region: OnceLock<String>,
    user: OnceLock<Option<UserId>>,
    rows: Mutex<Option<(Identity, Option<Bucket>)>>,
}

impl AuthLookup {
    pub fn new(bucket_name: Option<BucketName>) -> Self {
        Self { bucket_name, ..Self::default() }
    }

    /// The region of the bucket, if its row was read.
    pub fn region(&self) -> Option<&str> {
        self.region.get().map(String::as_str)
    }

    /// The user of the access key that the request names, even if its signature is wrong.
    pub fn user(&self) -> Option<UserId> {
        *self.user.get()?
    }

    /// Takes the signer and the bucket's row. A second call returns `None`.
    pub fn take(&self) -> Option<(Identity, Option<Bucket>)> {
        self.rows.lock().take()
    }
}

tokio::task_local! {
    /// s3s asks for a secret without saying for which request, so the current lookup is task-local.
    pub static AUTH_LOOKUP: Arc<AuthLookup>;
}

/// Keeps the region of the bucket that a request names, for a refusal.
pub fn remember_region(bucket: Option<&Bucket>) {
    if let Some(bucket) = bucket {
        // Outside a request there is no lookup to fill, and a second read finds the same region.
        let _ = AUTH_LOOKUP.try_with(|lookup| lookup.region.set(bucket.region.clone()));
    }
}

/// Gives s3s the secrets of access keys.
#[derive(Debug)]
pub struct Auth {
    catalog: Arc<dyn Catalog>,
    secrets: Arc<dyn Secrets>,
    unsealed: Mutex<HashMap<Vec<u8>, SecretKey>>,
}

impl Auth {
    pub fn new(catalog: Arc<dyn Catalog>, secrets: Arc<dyn Secrets>) -> Self {
        Self { catalog, secrets, unsealed: Mutex::default() }
    }

    async fn look_up(&self, access_key: &str) -> Result<(AccessKey, Option<Bucket>), Error> {
        let name = AUTH_LOOKUP.try_with(|lookup| lookup.bucket_name.clone()).unwrap_or_default();
        let key =
            queries::access_key(&*self.catalog, Consistency::Linearizable, access_key.to_owned());
        let bucket = async {
            match name {
                Some(name) => {
                    queries::bucket(&*self.catalog, Consistency::Linearizable, name).await
                }
                None => Ok(None),
            }
        };
        let (key, bucket) = futures::try_join!(key, bucket)?;
        remember_region(bucket.as_ref());
        let key = key.ok_or_else(|| {
            Error::new(Code::InvalidAccessKeyId).detail("AWSAccessKeyId", access_key)
        })?;
        Ok((key, bucket))
    }

    fn secret(&self, row: &AccessKey) -> Option<SecretKey> {
        if let Some(secret) = self.unsealed.lock().get(&row.sealed_secret) {
            return Some(secret.clone());
        }
        let secret = self.secrets.unseal(row)?.0;
        let mut unsealed = self.unsealed.lock();
        if unsealed.len() >= limits::SECRETS_CACHED_MAX {
            unsealed.clear();
        }
        unsealed.insert(row.sealed_secret.clone(), secret.clone());
        Some(secret)
    }
}

#[async_trait]
impl S3Auth for Auth {
    async fn get_secret_key(&self, access_key: &str) -> S3Result<SecretKey> {
        let (row, bucket) = self.look_up(access_key).await.map_err(|error| to_s3s(&error))?;
        let Some(secret) = self.secret(&row) else {
            tracing::error!(
                access_key,
                "the secret of an access key cannot be unsealed; create a new key"
            );
            return Err(S3Error::with_message(
                S3ErrorCode::InternalError,
                "The secret of this access key cannot be opened on this node; create a new key.",
            ));
        };
        let identity = Identity::of(row);
        // Always set here: secrets are only asked for within a request.
        let _ = AUTH_LOOKUP.try_with(|lookup| {
            lookup.user.get_or_init(|| identity.user);
            *lookup.rows.lock() = Some((identity, bucket));
        });
        Ok(secret)
    }
}

/// Converts an error to the type that s3s carries. `service` completes it on the way out.
fn to_s3s(error: &Error) -> S3Error {
    let code = error.code().parse().unwrap_or(S3ErrorCode::InternalError);
    let mut out = S3Error::with_message(code, error.message().to_owned());
    out.set_status_code(error.status());
    out
}
