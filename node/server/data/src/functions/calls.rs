//! Sends calls of WebAssembly functions to this node's runner, the process that executes them. A call includes the
//! module if the runner lacks it.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use futures::future::BoxFuture;
use vaultaire_cluster::error::Error;
use vaultaire_functions_client::call::{Call, DATA_BYTES_MAX, Failure, Limits, Output, Reply};
use vaultaire_functions_client::client::{Observer, Runner};
use vaultaire_learner::policies::own_rule::RuleProgram;
use vaultaire_proto::row::Bucket;
use vaultaire_proto::row::function::{Function, PLACEMENT};
use vaultaire_proto::{BucketId, BucketName};
use vaultaire_router::functions;
use vaultaire_router::interfaces::{self, Functions, Invocation};
use vaultaire_runtime::metrics::Metrics;

use crate::accesses::objects::{InternalBucket, parse_key};

// The router reserves memory for the largest result that the runner returns.
const _: () = assert!(functions::DATA_BYTES_MAX == DATA_BYTES_MAX);

/// Attempts of a placement function while reads keep the runner busy. Each attempt waits some seconds.
const RULE_ATTEMPTS_MAX: usize = 24;

const BUSY: &str = "busy";
const UNAVAILABLE: &str = "unavailable";

#[derive(Debug)]
pub struct FunctionCaller {
    pub runner: Arc<Runner>,
    pub objects: InternalBucket,
    pub metrics: Arc<Metrics>,
}

/// A function that chooses tiers. The tiering planner calls it from threads that may block.
#[derive(Debug)]
pub struct PlacementRule {
    pub runner: Arc<Runner>,
    pub call: Call,
    /// A module that cannot be read fails only the plan of its bucket.
    pub module: Result<Bytes, Failure>,
    /// None: the rule runs outside a node.
    pub counted_in: Option<(Arc<Metrics>, BucketName)>,
}

/// Logs and counts the restarts of this node's runner.
#[derive(Debug)]
pub struct RunnerObserver(pub Arc<Metrics>);

impl Observer for RunnerObserver {
    fn runner_replaced(&self, cause: &str) {
        tracing::warn!(cause, "replacing the function runner");
        self.0.function_runner_replaced();
    }
}

impl FunctionCaller {
    pub async fn compile(
        &self,
        bucket: BucketId,
        function: &Function,
        module: Bytes,
    ) -> Result<(), Failure> {
        let call = call_of(bucket, function, None);
        self.send(call, Some(module), Bytes::new()).await.outcome.map(drop)
    }

    pub async fn rule_of(&self, bucket: &Bucket) -> Result<Option<Arc<dyn RuleProgram>>, Error> {
        let Some(function) = &super::placement(self.objects.proposer.catalog(), bucket.id).await?
        else {
            return Ok(None);
        };

        Ok(Some(Arc::new(PlacementRule {
            runner: Arc::clone(&self.runner),
            call: call_of(bucket.id, function, Some(Vec::new())),
            module: self.module(function).await,
            counted_in: Some((Arc::clone(&self.metrics), bucket.name.clone())),
        })))
    }

    async fn module(&self, function: &Function) -> Result<Bytes, Failure> {
        let gone = || {
            Error::Unmet(
                "its module is missing; upload it again with `vaultaire bucket function put`"
                    .to_owned(),
            )
        };
        let read = async {
            let bucket = self.objects.bucket().await?.ok_or_else(gone)?;
            self.objects.get(&bucket, &parse_key(&function.module)?).await?.ok_or_else(gone)
        };
        read.await
            .map_err(|error| Failure::Unavailable(format!("its module cannot be read: {error}")))
    }

    /// Reads the module only if the runner lacks it.
    async fn invoke(&self, function: &Function, call: Call, input: Bytes) -> Reply {
        let reply = self.send(call.clone(), None, input.clone()).await;
        if reply.outcome != Err(Failure::UnknownModule) {
            return reply;
        }

        match self.module(function).await {
            Ok(module) => self.send(call, Some(module), input).await,
            Err(failure) => failure.into(),
        }
    }

    async fn send(&self, call: Call, module: Option<Bytes>, input: Bytes) -> Reply {
        let runner = Arc::clone(&self.runner);
        let sent =
            tokio::task::spawn_blocking(move || runner.call(&call, module.as_deref(), &input));
        sent.await.unwrap_or_else(|error| Failure::Unavailable(error.to_string()).into())
    }
}

impl Functions for FunctionCaller {
    fn run<'call>(
        &'call self,
        function: &'call Function,
        invocation: Invocation,
    ) -> BoxFuture<'call, Result<interfaces::FunctionOutput, interfaces::FunctionFailure>> {
        let Invocation {
            bucket,
            bucket_name,
            key,
            content_type,
            arguments,
            input,
            checks_repeatability,
        } = invocation;
        let call = Call { checks_repeatability, ..call_of(bucket, function, Some(arguments)) };
        let call = call.on_object(bucket_name.as_str(), key.as_str(), &content_type);

        Box::pin(async move {
            let began = Instant::now();
            let reply = self.invoke(function, call, input).await;
            count(&self.metrics, &bucket_name, &function.name, &reply, began);
            log(&bucket_name, key.as_str(), &function.name, &reply);

            let Output { bytes, is_repeatable } = reply.outcome.map_err(for_router)?;
            Ok(interfaces::FunctionOutput { bytes, is_repeatable })
        })
    }

    fn count_busy(&self, bucket: &BucketName, function: &Function) {
        self.metrics.function_called(bucket.as_str(), &function.name, BUSY, None);
    }
}

impl PlacementRule {
    fn attempt(&self, input: &[u8]) -> Reply {
        let began = Instant::now();
        let reply = match &self.module {
            Ok(module) => self.runner.call(&self.call, Some(module), input),
            Err(failure) => failure.clone().into(),
        };

        if let Some((metrics, bucket)) = &self.counted_in {
            count(metrics, bucket, PLACEMENT, &reply, began);
        }
        reply
    }
}

impl RuleProgram for PlacementRule {
    fn run(&self, input: &[u8]) -> Result<Vec<u8>, String> {
        let mut attempts = (0..RULE_ATTEMPTS_MAX).map(|_| self.attempt(input));
        let reply = attempts.find(|reply| reply.outcome != Err(Failure::Busy));
        let reply = reply.unwrap_or_else(|| Failure::Busy.into());

        let stderr = reply.stderr_excerpt();
        reply.outcome.map(|output| output.bytes).map_err(|failure| match stderr.as_str() {
            "" => failure.to_string(),
            _ => format!("{failure}: {stderr:?}"),
        })
    }
}

fn call_of(bucket: BucketId, function: &Function, arguments: Option<Vec<String>>) -> Call {
    let limits = Limits { memory_bytes: function.memory_bytes_max, time_ms: function.time_ms_max };
    Call { bucket: bucket.0, ..Call::new(function.sha256, arguments, limits) }
}

fn count(metrics: &Metrics, bucket: &BucketName, function: &str, reply: &Reply, began: Instant) {
    let outcome = match &reply.outcome {
        Ok(_) => "ok",
        Err(Failure::Exit { .. }) => "exit",
        Err(Failure::Trap(_) | Failure::Invalid(_)) => "crash",
        Err(Failure::Time(_)) => "time_limit",
        Err(Failure::Memory(_)) => "memory_limit",
        Err(Failure::Output) => "output_limit",
        Err(Failure::Busy) => BUSY,
        Err(Failure::Unavailable(_) | Failure::UnknownModule) => UNAVAILABLE,
    };

    let has_run = ![BUSY, UNAVAILABLE].contains(&outcome);
    metrics.function_called(bucket.as_str(), function, outcome, has_run.then(|| began.elapsed()));
}

/// Logs a reply. The function's standard error may quote the object, so it appears only in the log.
fn log(bucket: &BucketName, key: &str, function: &str, reply: &Reply) {
    let stderr = reply.stderr_excerpt();

    match &reply.outcome {
        Err(failure) => {
            tracing::warn!(%bucket, key, function, %failure, stderr, "a function call failed");
        }
        Ok(_) if stderr.is_empty() => {}
        Ok(_) => {
            tracing::debug!(%bucket, key, function, stderr, "a function wrote to standard error")
        }
    }
}

fn for_router(failure: Failure) -> interfaces::FunctionFailure {
    match failure {
        Failure::Busy => interfaces::FunctionFailure::Busy,
        Failure::Unavailable(_) | Failure::UnknownModule => {
            interfaces::FunctionFailure::Unavailable
        }
        Failure::Exit { .. }
        | Failure::Invalid(_)
        | Failure::Time(_)
        | Failure::Memory(_)
        | Failure::Output
        | Failure::Trap(_) => interfaces::FunctionFailure::Failed { reason: failure.to_string() },
    }
}
