//! Makes admin calls idempotent: any node answers a repeated call with the stored response of the call that succeeded.
//!
//! The handler must not run again: it would look up names and settings anew, and so change a user or
//! bucket that was created since. A call reports success only once its response is stored. If it ends
//! earlier, a repeat runs the handler. It then fails if a resource of the first run has been deleted, and
//! `idempotency` keeps each command from applying twice.
//!
//! A response that is too large or has a secret is not stored, and its repeat gets an error. During an upgrade,
//! only the node that has answered keeps the response.

use std::sync::Arc;

use bytes::Bytes;
use futures::{FutureExt, StreamExt, stream};
use vaultaire_cluster::catalog::attribution;
use vaultaire_cluster::catalog::commands::{accepted, rejected};
use vaultaire_cluster::data_dir::secrets::SecretCipher;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::idempotency;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::level::COMPLETED_CALLS_LEVEL;
use vaultaire_proto::row::Settings;
use vaultaire_proto::stored::Stored;
use vaultaire_proto::{Consistency, GroupId, Operation, Rejection, RequestId, TimeMs};

use crate::grpc::control::ControlPlane;
use crate::grpc::method::Answers;
use crate::grpc::recent_requests::RecentRequests;

/// Only the reports of large imports are longer.
const RESPONSE_BYTES_MAX: usize = 64 * 1024;

tokio::task_local! {
    static RUNNING: (CompletedCalls, RequestId);
}

/// The answer to a repeat of a call that has succeeded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OnRepeat {
    #[default]
    SameResponse,
    /// The response shows the secret of the named resource only once.
    AlreadyCreated(&'static str),
    RunsAgain,
}

#[derive(Clone, Debug)]
pub struct CompletedCalls {
    control: ControlPlane,
    /// Encrypts the stored responses, which can contain tokens.
    cipher: Arc<SecretCipher>,
    /// Responses and their expiry, kept in memory during an upgrade, while some node cannot store them yet.
    during_upgrade: Arc<RecentRequests<(Vec<u8>, TimeMs)>>,
}

impl CompletedCalls {
    pub fn new(control: ControlPlane, cipher: Arc<SecretCipher>) -> Self {
        Self { control, cipher, during_upgrade: Arc::default() }
    }

    /// Runs the handler of a unary call, unless the call has already succeeded. Also returns whether
    /// the response is a stored one.
    pub(super) async fn run_once(
        &self,
        call: RequestId,
        on_repeat: OnRepeat,
        handler: impl Future<Output = Result<Answers<Bytes>, Error>>,
    ) -> Result<(Answers<Bytes>, bool), Error> {
        if on_repeat == OnRepeat::RunsAgain {
            return Ok((handler.await?, false));
        }

        if let Some(encrypted) = self.load(call).await? {
            if encrypted.is_empty() {
                return Err(not_stored(on_repeat));
            }
            return Ok((unary(self.decrypt(call, &encrypted)?.into()), true));
        }

        let message = RUNNING.scope((self.clone(), call), handler).await?.message().await;
        let response =
            message.ok().flatten().ok_or(Error::UnexpectedAnswer { question: "call" })?;

        let is_stored = on_repeat == OnRepeat::SameResponse && response.len() <= RESPONSE_BYTES_MAX;
        self.store(call, is_stored.then_some(&response[..])).await?;
        Ok((unary(response), false))
    }

    async fn load(&self, call: RequestId) -> Result<Option<Vec<u8>>, Error> {
        let proposer = &self.control.proposer;
        let now = proposer.clock().now();
        if let Some((encrypted, expires_at)) = self.during_upgrade.outcome(call)
            && expires_at >= now
        {
            return Ok(Some(encrypted));
        }
        if !queries::knows(proposer.catalog(), COMPLETED_CALLS_LEVEL).await? {
            return Ok(None);
        }

        let row =
            queries::completed_call(proposer.catalog(), Consistency::Linearizable, call).await?;
        Ok(row.filter(|row| row.expires_at >= now).map(|row| row.encrypted_response))
    }

    async fn store(&self, call: RequestId, response: Option<&[u8]>) -> Result<(), Error> {
        let encrypted = response.map(|bytes| self.cipher.encrypt(&subject_of(call), bytes));
        let encrypted_response = encrypted.unwrap_or_default();

        let proposer = &self.control.proposer;
        if !queries::knows(proposer.catalog(), COMPLETED_CALLS_LEVEL).await? {
            if self.load(call).await?.is_none() {
                let expires_at = proposer.clock().now().plus_ms(Settings::default().dedupe_ms);
                self.during_upgrade.remember(call, (encrypted_response, expires_at));
            }
            return Ok(());
        }

        let operation = Operation::CompleteCall { call, encrypted_response };
        self.control.ensure_supported(&operation).await?;

        // This command is not the caller's change, so it must not carry the call's audit record.
        let commit = proposer.commit_anew(GroupId::CONTROL, operation);
        let (stored, _) = attribution::scope(None, commit).await;
        accepted("the response of this call", stored?).map(drop)
    }

    /// Stores the value of a step like the response of a separate call, and returns the first value ever stored.
    async fn first_value(
        &self,
        step: RequestId,
        current: Option<&[u8]>,
    ) -> Result<Option<Vec<u8>>, Error> {
        if current.is_some() {
            self.store(step, current).await?;
        }

        self.load(step).await?.map(|encrypted| self.decrypt(step, &encrypted)).transpose()
    }

    fn decrypt(&self, call: RequestId, encrypted: &[u8]) -> Result<Vec<u8>, Error> {
        self.cipher.decrypt(&subject_of(call), encrypted).ok_or_else(|| Error::Undecryptable {
            subject: "the stored response of this request".to_owned(),
            path: self.cipher.path().to_owned(),
        })
    }
}

/// The first value that any attempt of the running call has recorded for a step. None: no attempt has recorded one,
/// or the call has no idempotency key.
async fn first_value(step: &str, current: Option<&[u8]>) -> Result<Option<Vec<u8>>, Error> {
    let Ok((calls, call)) = RUNNING.try_with(Clone::clone) else { return Ok(None) };
    let step = idempotency::derive(&[&call.0, step.as_bytes()]);
    calls.first_value(step, current).boxed().await
}

/// Whether the resource that an earlier run of this call found under a name has been deleted since.
pub async fn was_deleted(name: &str, current_id: Option<u64>) -> Result<bool, Error> {
    let current = current_id.map(|id| id.to_be_bytes().to_vec());
    let first = first_value(name, current.as_deref()).await?;
    Ok(first.is_some() && first != current)
}

/// The command that the first run of this call built for `subject`. A command with a new
/// expiry would not be recognized as a repeat.
pub async fn first_command(subject: &str, operation: Operation) -> Result<Operation, Error> {
    let Some(first) = first_value(subject, Some(&operation.encode())).await? else {
        return Ok(operation);
    };
    Operation::decode(&first).map_err(|_| Error::UnexpectedAnswer { question: "step of a call" })
}

fn subject_of(call: RequestId) -> String {
    format!("call/{}", hex::encode(call.0))
}

fn unary(response: Bytes) -> Answers<Bytes> {
    Answers(stream::iter([Ok(response)]).boxed())
}

fn not_stored(on_repeat: OnRepeat) -> Error {
    let subject = match on_repeat {
        OnRepeat::AlreadyCreated(resource) => {
            format!("this request has already created {resource}, whose secret is shown only once")
        }
        OnRepeat::SameResponse | OnRepeat::RunsAgain => {
            "this request has already succeeded, and its response was too large to store".to_owned()
        }
    };
    rejected(&subject, Rejection::AlreadyExists)
}
