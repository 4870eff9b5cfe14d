//! The idempotency key and expected revision of an admin call, which keep a change from being applied twice or
//! based on stale data. Handlers read them from task-local storage, and the state machine's `apply` checks them.

use tonic::metadata::MetadataMap;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::idempotency;
use vaultaire_proto::RequestId;
use vaultaire_proto::row::audit::Attribution;

use crate::grpc::permissions;

/// The metadata that carries [`CallConditions`] over gRPC.
pub const IDEMPOTENCY_KEY: &str = "idempotency-key";
pub const IDEMPOTENCY_FINGERPRINT: &str = "idempotency-fingerprint";
pub const IF_MATCH: &str = "if-match";

const REQUEST_ID_LEN_MAX: usize = 128;

tokio::task_local! {
    static REVISION: Option<u64>;
}

#[derive(Clone, Debug, Default)]
pub struct CallConditions {
    /// The same call with the same id takes effect once. Empty: none.
    pub request_id: String,
    /// Identifies the call instead of its message, which the caller builds from the current state.
    pub fingerprint: Option<String>,
    /// The revision that the call's subject must have. 0: it must not exist.
    pub revision: Option<u64>,
}

impl CallConditions {
    pub fn from_metadata(metadata: &MetadataMap) -> Result<Self, Error> {
        let text = |name: &str| {
            metadata.get(name).map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned())
        };
        let revision = text(IF_MATCH).map(|text| text.parse()).transpose().map_err(|_| {
            Error::Usage(format!("`{IF_MATCH}` must be a revision, as a decimal number"))
        })?;
        let request_id = text(IDEMPOTENCY_KEY).unwrap_or_default();
        Ok(Self { request_id, fingerprint: text(IDEMPOTENCY_FINGERPRINT), revision })
    }

    /// Identifies a call and all its repeats. None: the idempotency key is empty.
    pub(super) fn call_id(
        &self,
        key: &str,
        caller: &Attribution,
        message: &[u8],
    ) -> Option<RequestId> {
        let user = caller.user.unwrap_or_default().0.to_be_bytes();
        let request = self.fingerprint.as_ref().map_or(message, String::as_bytes);
        let fields = [key.as_bytes(), &user, caller.action.as_bytes(), request];
        let id = (!key.is_empty()).then(|| idempotency::derive(&fields))?;

        // A console form has a random key, and takes effect once across all sessions of its user.
        if !permissions::is_from_admin_port() {
            return Some(id);
        }
        Some(idempotency::for_caller(id, &caller.access_key))
    }

    /// Runs the handler of `message` under these conditions.
    pub(super) async fn scope<T>(
        self,
        caller: &Attribution,
        message: &[u8],
        handler: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        if self.request_id.len() > REQUEST_ID_LEN_MAX {
            return Err(Error::Usage(format!(
                "a request id has at most {REQUEST_ID_LEN_MAX} bytes"
            )));
        }

        let id = self.call_id(&self.request_id, caller, message);
        let handler = idempotency::as_caller(caller.access_key.clone(), handler);
        idempotency::scope(id, REVISION.scope(self.revision, handler)).await
    }
}

/// The revision that the running call expects.
pub fn revision() -> Option<u64> {
    REVISION.try_with(|revision| *revision).ok()?
}
