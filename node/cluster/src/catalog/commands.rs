//! Commits the catalog commands of startup, workers and the admin API. A command keeps its request ID across
//! retries, so it applies at most once. S3 requests get their IDs and deadlines from the router instead.

use std::sync::Arc;
use std::time::Duration;

use rand::RngExt;
use vaultaire_proto::command::profile::RepeatRule;
use vaultaire_proto::command::retries::RetryScope;
use vaultaire_proto::level::RETRY_SCOPE_LEVEL;
use vaultaire_proto::{
    Catalog, CatalogError, Clock, Command, GroupId, Operation, Rejection, RequestId, Response,
};

use crate::catalog::attribution;
use crate::catalog::raft::RaftCatalog;
use crate::error::Error;
use crate::idempotency;
use crate::runtime::random::NodeRng;

/// A command that is applied later than this after its creation has no effect.
const VALID_MS: u64 = 10 * 60 * 1000;

/// How long the node's own work waits for an outcome. This is longer than for requests, as no client
/// waits.
const OUTCOME_WAIT: Duration = Duration::from_secs(30);

#[derive(Clone, Debug)]
pub struct Proposer {
    catalog: Arc<dyn Catalog>,
    /// The same catalog, if this node stores the metadata itself.
    replicas: Option<Arc<RaftCatalog>>,
    clock: Arc<dyn Clock>,
    wait: Duration,
}

impl Proposer {
    /// The clock sets the expiry of commands.
    pub fn new(catalog: Arc<dyn Catalog>, clock: Arc<dyn Clock>) -> Self {
        Self { catalog, replicas: None, clock, wait: OUTCOME_WAIT }
    }

    /// For a node with metadata, whose maintenance reads many rows at once.
    pub fn of_replicas(catalog: Arc<RaftCatalog>, clock: Arc<dyn Clock>) -> Self {
        Self { replicas: Some(Arc::clone(&catalog)), ..Self::new(catalog, clock) }
    }

    pub(super) fn replicas(&self) -> Option<&RaftCatalog> {
        self.replicas.as_deref()
    }

    /// For calls whose callers are promised an answer within this time.
    pub fn answering_within(self, wait: Duration) -> Self {
        Self { wait, ..self }
    }

    pub fn catalog(&self) -> &dyn Catalog {
        self.catalog.as_ref()
    }

    pub fn clock(&self) -> &dyn Clock {
        self.clock.as_ref()
    }

    pub fn shared_clock(&self) -> Arc<dyn Clock> {
        Arc::clone(&self.clock)
    }

    pub fn shared_catalog(&self) -> Arc<dyn Catalog> {
        Arc::clone(&self.catalog)
    }

    /// The index shards of this cluster, in order.
    pub fn shards(&self) -> impl Iterator<Item = GroupId> + use<> {
        (1..=self.catalog.cluster().shards).map(GroupId)
    }

    /// Commits under a fresh request id, or one that follows from the idempotency key of the running
    /// call. A rejection is an `Ok` response.
    pub async fn commit(
        &self,
        group: GroupId,
        operation: Operation,
    ) -> Result<Response, CatalogError> {
        match idempotency::command_id(group, &operation) {
            Some(request) => self.commit_as(request, group, operation).await,
            None => self.commit_anew(group, operation).await,
        }
    }

    /// Commits under a fresh request id, even if the running call has an idempotency key.
    pub async fn commit_anew(
        &self,
        group: GroupId,
        operation: Operation,
    ) -> Result<Response, CatalogError> {
        let scope = RetryScope::Proposal { attempt: None };
        self.commit_in_scope(fresh_request(), scope, group, operation).await
    }

    /// Commits under a given request id. If a caller repeats the call, it takes effect once.
    pub async fn commit_as(
        &self,
        request: RequestId,
        group: GroupId,
        operation: Operation,
    ) -> Result<Response, CatalogError> {
        self.commit_in_scope(request, RetryScope::IdempotencyKey, group, operation).await
    }

    async fn commit_in_scope(
        &self,
        request: RequestId,
        scope: RetryScope,
        group: GroupId,
        operation: Operation,
    ) -> Result<Response, CatalogError> {
        let is_stored = !matches!(operation.profile().repeat, RepeatRule::Harmless)
            || operation.overwrites_setting();
        let has_scope = is_stored && self.catalog.supports(RETRY_SCOPE_LEVEL);
        let not_after = self.clock.now().plus_ms(VALID_MS);
        let commit = |operation: Operation| {
            let operation = if has_scope { operation.with_retry_scope(scope) } else { operation };
            self.catalog.commit_within(Command { group, request, not_after, operation }, self.wait)
        };
        let Some(by) = attribution::of(group, &operation) else { return commit(operation).await };
        let response = commit(operation.attributed(by)).await?;
        if !matches!(response, Response::Rejected(_)) {
            attribution::note_recorded();
        }
        Ok(response)
    }

    /// Commits, and turns a rejection into an error about `subject`.
    pub async fn commit_accepted(
        &self,
        subject: &str,
        group: GroupId,
        operation: Operation,
    ) -> Result<Response, Error> {
        accepted(subject, self.commit(group, operation).await?)
    }
}

/// Turns a rejection into an error about `subject`.
pub fn accepted(subject: &str, response: Response) -> Result<Response, Error> {
    match response {
        Response::Rejected(rejection) => Err(rejected(subject, rejection)),
        other => Ok(other),
    }
}

pub fn rejected(subject: &str, rejection: Rejection) -> Error {
    Error::Rejected { subject: subject.to_owned(), rejection }
}

/// The error for a response that the caller cannot use: a rejection, or the response to another command.
pub fn unexpected(subject: &str, question: &'static str, response: Response) -> Error {
    match response {
        Response::Rejected(rejection) => rejected(subject, rejection),
        _ => Error::UnexpectedAnswer { question },
    }
}

pub fn fresh_request() -> RequestId {
    RequestId(NodeRng.random())
}

/// Derives the request id of an admin call from the key that its caller chose for retries, if any.
pub fn request_id(call: &str, subject: &str, named: &str) -> RequestId {
    let derive = |key: &[u8]| idempotency::derive(&[call.as_bytes(), subject.as_bytes(), key]);
    match (named, idempotency::call_id()) {
        ("", None) => fresh_request(),
        ("", Some(id)) => derive(&id.0),
        (named, _) => idempotency::for_caller(derive(named.as_bytes()), &idempotency::caller_key()),
    }
}

/// Whether [`request_id`] gives a retry of the running call the same ID.
pub fn is_repeatable(named: &str) -> bool {
    !named.is_empty() || idempotency::call_id().is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_named_call_has_one_id_and_an_unnamed_one_has_many() {
        let once = request_id("CreateBucket", "photos", "7f");
        assert_eq!(once, request_id("CreateBucket", "photos", "7f"));
        assert_ne!(once, request_id("CreateBucket", "photo", "s7f"));
        assert_ne!(once, request_id("DeleteBucket", "photos", "7f"));
        let unnamed = || request_id("CreateBucket", "photos", "");
        assert_ne!(unnamed(), unnamed());
    }
}
