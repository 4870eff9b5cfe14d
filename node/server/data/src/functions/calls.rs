//! Sends calls to this node's runner, with their modules if it lacks them.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use vaultaire_cluster::error::Error;
use vaultaire_functions_client::call::{Call, DATA_BYTES_MAX, Failure, Limits, Output};
use vaultaire_functions_client::client::Runner;
use vaultaire_learner::policies::own_rule::RuleProgram;
use vaultaire_proto::BucketId;
use vaultaire_proto::row::function::Function;
use vaultaire_router::functions::{self, FailureKind, Functions, Invocation};

use crate::accesses::objects::{InternalBucket, parse_key};

// The router reserves memory for the largest result that the runner returns.
const _: () = assert!(functions::DATA_BYTES_MAX == DATA_BYTES_MAX);

/// A plan can wait for readers. The runner lets each attempt wait for some seconds.
const RULE_ATTEMPTS_MAX: usize = 24;

#[derive(Debug)]
pub struct FunctionCaller {
    pub runner: Arc<Runner>,
    pub objects: InternalBucket,
}

/// A function as the learner asks it, from threads that may block.
#[derive(Debug)]
pub struct PlacementRule {
    pub runner: Arc<Runner>,
    pub call: Call,
    /// A module that cannot be read fails only the plan of its bucket.
    pub module: Result<Bytes, Failure>,
}

impl FunctionCaller {
    pub async fn compile(&self, function: &Function, module: Bytes) -> Result<(), Failure> {
        self.send(call_of(function, None), Some(module), Bytes::new()).await.map(drop)
    }

    pub async fn rule_of(&self, bucket: BucketId) -> Result<Option<Arc<dyn RuleProgram>>, Error> {
        let Some(function) = &super::placement(self.objects.proposer.catalog(), bucket).await?
        else {
            return Ok(None);
        };
        let (runner, call) = (Arc::clone(&self.runner), call_of(function, Some(Vec::new())));
        Ok(Some(Arc::new(PlacementRule { runner, call, module: self.module(function).await })))
    }

    async fn module(&self, function: &Function) -> Result<Bytes, Failure> {
        let gone = || {
            Error::Unmet(
                "its module is missing; upload it again with `vaultaire function put`".to_owned(),
            )
        };
        let read = async {
            let bucket = self.objects.bucket().await?.ok_or_else(gone)?;
            self.objects.get(&bucket, &parse_key(&function.module)?).await?.ok_or_else(gone)
        };
        read.await
            .map_err(|error| Failure::Unavailable(format!("its module cannot be read: {error}")))
    }

    async fn send(
        &self,
        call: Call,
        module: Option<Bytes>,
        input: Bytes,
    ) -> Result<Output, Failure> {
        let runner = Arc::clone(&self.runner);
        let sent =
            tokio::task::spawn_blocking(move || runner.call(&call, module.as_deref(), &input));
        sent.await.map_err(|error| Failure::Unavailable(error.to_string()))?
    }
}

impl Functions for FunctionCaller {
    fn run<'call>(
        &'call self,
        function: &'call Function,
        Invocation { arguments, input, checks_repeatability }: Invocation,
    ) -> BoxFuture<'call, Result<functions::Output, functions::Failure>> {
        let call = Call { checks_repeatability, ..call_of(function, Some(arguments)) };
        Box::pin(async move {
            let outcome = match self.send(call.clone(), None, input.clone()).await {
                Err(Failure::UnknownModule) => {
                    let module = self.module(function).await.map_err(for_router)?;
                    self.send(call, Some(module), input).await
                }
                outcome => outcome,
            };

            let Output { bytes, is_repeatable } = outcome.map_err(for_router)?;
            Ok(functions::Output { bytes, is_repeatable })
        })
    }
}

impl RuleProgram for PlacementRule {
    fn run(&self, input: &[u8]) -> Result<Vec<u8>, String> {
        let attempts = std::iter::repeat_with(|| {
            self.runner
                .call(&self.call, Some(&self.module.clone()?), input)
                .map(|output| output.bytes)
        });
        let outcome =
            attempts.take(RULE_ATTEMPTS_MAX).find(|outcome| *outcome != Err(Failure::Busy));
        outcome.unwrap_or(Err(Failure::Busy)).map_err(|failure| failure.to_string())
    }
}

fn call_of(function: &Function, arguments: Option<Vec<String>>) -> Call {
    let limits = Limits { memory_bytes: function.memory_bytes_max, time_ms: function.time_ms_max };
    Call::new(function.sha256, arguments, limits)
}

fn for_router(failure: Failure) -> functions::Failure {
    let detail = failure.to_string();
    let kind = match failure {
        Failure::Busy => FailureKind::Busy,
        Failure::Unavailable(_) | Failure::UnknownModule => FailureKind::Unavailable,
        // The function's standard error may quote the object, so the client sees only the code.
        Failure::Exit { code, .. } => {
            FailureKind::Failed { reason: format!("it ended with code {code}") }
        }
        Failure::Invalid(_)
        | Failure::Time(_)
        | Failure::Memory(_)
        | Failure::Output
        | Failure::Trap(_) => FailureKind::Failed { reason: detail.clone() },
    };
    functions::Failure { kind, detail }
}
