//! Provides the credentials for an S3 endpoint: the configured ones, or those that the AWS credential chain
//! finds. The latter may expire or be replaced, so they are cached and refreshed in time.

mod places;
mod environment;
mod profile_files;
mod profiles;
mod process;
mod sts;
mod container;
mod machine;
mod document;
mod fetch;
mod search;

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use async_trait::async_trait;
use aws_credential_types::Credentials;
use aws_credential_types::provider::error::CredentialsError;
use http::HeaderValue;
use object_store::aws::{AwsCredential, AwsCredentialProvider};
use object_store::{CredentialProvider, StaticCredentialProvider};
use parking_lot::RwLock;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};
use tracing::warn;

use self::environment::Environment;
use self::places::Places;
use crate::config::s3::S3Config;
use crate::error::Error;
use crate::outbound::observe::{NoCredentials, generic, note_no_credentials};

/// How long before they expire credentials are replaced.
const RENEW_BEFORE: Duration = Duration::from_secs(300);

/// How long credentials are used that do not say when they expire. Other tools may write new ones
/// to a profile.
const UNDATED_MAX: Duration = Duration::from_secs(60);

/// The shortest time between two lookups. Some sources give credentials that expire soon.
const PAUSE: Duration = Duration::from_secs(10);

/// How long a lookup may take. A profile may name a program.
const LOOKUP_MAX: Duration = Duration::from_secs(30);

/// The credentials that a configuration has, or says where to find.
pub fn of(name: &str, config: &S3Config) -> Result<AwsCredentialProvider, Error> {
    let (Some(key_id), Some(secret_key)) = (&config.access_key, &config.secret_key) else {
        return looked_up(name, config.profile.clone(), &config.region);
    };
    let secret_key = secret_key.read(name)?.reveal().to_owned();
    let credential = AwsCredential { key_id: key_id.clone(), secret_key, token: None };
    Ok(Arc::new(StaticCredentialProvider::new(credential)))
}

/// The credentials that AWS's own tools would use.
pub fn looked_up(
    name: &str,
    profile: Option<String>,
    region: &str,
) -> Result<AwsCredentialProvider, Error> {
    let http = fetch::client()
        .build()
        .map_err(|error| Error::Config { name: name.to_owned(), reason: error.to_string() })?;
    let places = Places {
        name: name.to_owned(),
        environment: Environment::of_process(),
        profile,
        region: region.to_owned(),
        http,
        warned: Default::default(),
    };
    Ok(Arc::new(FoundCredentials::new(places)))
}

/// The result of one credential source. After `not_loaded` the next source is tried. A `provider_error` may
/// be transient, and an `invalid_configuration` is permanent.
type Found<T = Credentials> = Result<T, CredentialsError>;

/// Where credentials are looked up.
#[async_trait]
trait Source: std::fmt::Debug + Send + Sync + 'static {
    async fn look_up(&self) -> Found;
}

/// Credentials that are looked up, and kept for a while.
#[derive(Debug)]
struct FoundCredentials<S> {
    source: S,
    held: RwLock<Option<Held>>,
    /// Lets one request look up at a time.
    turn: Mutex<()>,
}

#[derive(Clone, Debug)]
struct Held {
    credential: Arc<AwsCredential>,
    expires: Option<SystemTime>,
    looked_up: Instant,
}

impl Held {
    fn is_valid(&self) -> bool {
        self.expires.is_none_or(|expires| expires > SystemTime::now())
    }

    fn is_due(&self) -> bool {
        let age = self.looked_up.elapsed();
        match self.expires {
            Some(expires) => age >= PAUSE && expires <= SystemTime::now() + RENEW_BEFORE,
            None => age >= UNDATED_MAX,
        }
    }
}

impl<S: Source> FoundCredentials<S> {
    fn new(source: S) -> Self {
        Self { source, held: RwLock::new(None), turn: Mutex::new(()) }
    }

    fn held(&self) -> Option<Held> {
        self.held.read().clone()
    }
}

#[async_trait]
impl<S: Source> CredentialProvider for FoundCredentials<S> {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        let valid = self.held().filter(Held::is_valid);
        let _turn = match &valid {
            Some(held) if !held.is_due() => return Ok(Arc::clone(&held.credential)),
            // During a refresh, other requests use the credentials that are still valid.
            Some(held) => match self.turn.try_lock() {
                Ok(turn) => turn,
                Err(_) => return Ok(Arc::clone(&held.credential)),
            },
            None => self.turn.lock().await,
        };
        if let Some(held) = self.held().filter(|held| held.is_valid() && !held.is_due()) {
            return Ok(held.credential);
        }
        let found = match timeout(LOOKUP_MAX, self.source.look_up()).await {
            Ok(found) => found,
            Err(_) => Err(CredentialsError::provider_timed_out(LOOKUP_MAX)),
        };
        let (credential, expires) = match (found, valid) {
            (Ok(found), _) => {
                let credential = AwsCredential {
                    key_id: found.access_key_id().to_owned(),
                    secret_key: found.secret_access_key().to_owned(),
                    token: found.session_token().map(str::to_owned),
                };
                (Arc::new(credential), found.expiry())
            }
            (Err(error), Some(held)) => {
                let why = told(&error);
                warn!(
                    why,
                    "credentials could not be renewed; the previous ones are used until they expire"
                );
                (held.credential, held.expires)
            }
            (Err(error), None) => {
                note_no_credentials(match &error {
                    CredentialsError::ProviderTimedOut(_) | CredentialsError::ProviderError(_) => {
                        NoCredentials::Unavailable
                    }
                    _ => NoCredentials::Unset,
                });
                return Err(generic(told(&error)));
            }
        };
        let held = Held { credential: Arc::clone(&credential), expires, looked_up: Instant::now() };
        *self.held.write() = Some(held);
        Ok(credential)
    }
}

/// Validates credentials. The library panics on a key or token that is not a valid header value.
fn usable(key_id: &str, secret: &str, token: Option<&str>, expires: Option<SystemTime>) -> Found {
    let token = token.filter(|token| !token.is_empty());
    if token.into_iter().chain([key_id]).any(|text| HeaderValue::from_str(text).is_err()) {
        return Err(CredentialsError::invalid_configuration(
            "the access key or the session token has a line break or another control character",
        ));
    }
    Ok(Credentials::new(key_id, secret, token.map(str::to_owned), expires, "found"))
}

/// Formats an error with its causes, because only those say what was wrong.
fn told(error: &dyn std::error::Error) -> String {
    let causes = std::iter::successors(error.source(), |cause| cause.source());
    causes.fold(error.to_string(), |told, cause| format!("{told}: {cause}"))
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use super::*;

    /// Numbers its credentials, and gives none while `is_down`.
    #[derive(Debug, Default)]
    struct Numbered {
        lookups: AtomicU64,
        valid_for: Option<Duration>,
        is_down: std::sync::atomic::AtomicBool,
    }

    #[async_trait]
    impl Source for Numbered {
        async fn look_up(&self) -> Result<Credentials, CredentialsError> {
            let number = self.lookups.fetch_add(1, Ordering::SeqCst);
            if self.is_down.load(Ordering::SeqCst) {
                return Err(CredentialsError::provider_error("down"));
            }
            let expires = self.valid_for.map(|valid_for| SystemTime::now() + valid_for);
            Ok(Credentials::new(number.to_string(), "secret", None, expires, "test"))
        }
    }

    async fn used(credentials: &FoundCredentials<Numbered>) -> Option<String> {
        let found = credentials.get_credential().await.ok()?;
        Some(found.key_id.clone())
    }

    #[tokio::test(start_paused = true)]
    async fn credentials_are_renewed_before_they_expire_and_not_with_each_request() {
        let hour = Some(Duration::from_secs(3600));
        let lasting = FoundCredentials::new(Numbered { valid_for: hour, ..Numbered::default() });
        let minute = Some(Duration::from_secs(60));
        let short = FoundCredentials::new(Numbered { valid_for: minute, ..Numbered::default() });
        let undated = FoundCredentials::new(Numbered::default());
        for (credentials, expected) in [(&lasting, "0"), (&short, "1"), (&undated, "0")] {
            for _ in 0..3 {
                assert_eq!(used(credentials).await.as_deref(), Some("0"));
            }
            tokio::time::advance(PAUSE).await;
            assert_eq!(used(credentials).await.as_deref(), Some(expected));
        }
        tokio::time::advance(UNDATED_MAX).await;
        assert_eq!(used(&undated).await.as_deref(), Some("1"));
        assert_eq!(used(&lasting).await.as_deref(), Some("0"));
    }

    #[tokio::test(start_paused = true)]
    async fn valid_credentials_outlive_a_source_that_is_down() {
        let minute = Some(Duration::from_secs(60));
        let credentials =
            FoundCredentials::new(Numbered { valid_for: minute, ..Numbered::default() });
        assert_eq!(used(&credentials).await.as_deref(), Some("0"));
        credentials.source.is_down.store(true, Ordering::SeqCst);
        tokio::time::advance(PAUSE).await;
        assert_eq!(used(&credentials).await.as_deref(), Some("0"));
        credentials.held.write().as_mut().unwrap().expires = Some(SystemTime::now());
        assert_eq!(used(&credentials).await, None);
        credentials.source.is_down.store(false, Ordering::SeqCst);
        assert_eq!(used(&credentials).await.as_deref(), Some("3"));
    }
}
