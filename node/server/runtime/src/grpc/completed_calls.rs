//! Answers a repeated call with the response of the call that succeeded, on any node.
//!
//! The handler must not run again: it would look up names and settings anew, and so change a user or
//! bucket that was created since. A call reports success only once its response is stored. If it ends
//! earlier, a repeat runs the handler, and `idempotency` keeps each command from applying twice.

use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt, stream};
use vaultaire_cluster::catalog::commands::{accepted, rejected};
use vaultaire_cluster::data_dir::secrets::Sealer;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::level::COMPLETED_CALLS_LEVEL;
use vaultaire_proto::{Consistency, GroupId, Operation, Rejection, RequestId};

use crate::grpc::control::ControlPlane;
use crate::grpc::method::Answers;

/// Only the reports of large imports are longer.
const RESPONSE_BYTES_MAX: usize = 64 * 1024;

/// What a repeat gets after a call has succeeded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OnRepeat {
    #[default]
    SameResponse,
    /// The response shows the secret of the named resource only once.
    AlreadyCreated(&'static str),
    RunsAgain,
}

#[derive(Debug)]
pub struct CompletedCalls {
    control: ControlPlane,
    /// Responses can contain tokens.
    sealer: Arc<Sealer>,
}

impl CompletedCalls {
    pub fn new(control: ControlPlane, sealer: Arc<Sealer>) -> Self {
        Self { control, sealer }
    }

    /// Runs the handler of a unary call, unless the call has already succeeded.
    pub(super) async fn run_once(
        &self,
        call: RequestId,
        on_repeat: OnRepeat,
        handler: impl Future<Output = Result<Answers<Bytes>, Error>>,
    ) -> Result<Answers<Bytes>, Error> {
        let catalog = self.control.proposer.catalog();
        if on_repeat == OnRepeat::RunsAgain
            || !queries::knows(catalog, COMPLETED_CALLS_LEVEL).await?
        {
            return handler.await;
        }

        let completed = queries::completed_call(catalog, Consistency::Linearizable, call).await?;
        let now = self.control.proposer.clock().now();
        if let Some(row) = completed.filter(|row| row.expires_at >= now) {
            let response = self.sealer.decrypt(&subject_of(call), &row.sealed_response);
            return response.map(|bytes| unary(bytes.into())).ok_or_else(|| not_stored(on_repeat));
        }

        let message = handler.await?.message().await;
        let response =
            message.ok().flatten().ok_or(Error::UnexpectedAnswer { question: "call" })?;

        self.store(call, on_repeat, &response).await?;
        Ok(unary(response))
    }

    async fn store(
        &self,
        call: RequestId,
        on_repeat: OnRepeat,
        response: &[u8],
    ) -> Result<(), Error> {
        let is_stored = on_repeat == OnRepeat::SameResponse && response.len() <= RESPONSE_BYTES_MAX;
        let sealed_response =
            if is_stored { self.sealer.encrypt(&subject_of(call), response) } else { Vec::new() };

        let operation = Operation::CompleteCall { call, sealed_response };
        self.control.ensure_supported(&operation).await?;

        let stored = self.control.proposer.commit_anew(GroupId::CONTROL, operation).await?;
        accepted("the response of this call", stored).map(drop)
    }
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
