//! Admin calls for the WebAssembly functions of buckets. Each function has a catalog row, and its module is an object
//! in the internal bucket, so every node can read it. `calls` runs functions for reads and for the tiering planner.

pub mod calls;

use std::sync::Arc;

use bytes::Bytes;
use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::error::Error;
use vaultaire_functions_client::call::{self, Limits, MODULE_BYTES_MAX};
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::changes::BucketChange;
use vaultaire_proto::row::Bucket;
use vaultaire_proto::row::function::{FUNCTIONS_MAX, Function, FunctionInput, PLACEMENT};
use vaultaire_proto::{BucketId, Catalog, CatalogError, Consistency, Operation, TimeMs};
use vaultaire_runtime::grpc::control::ControlPlane;
use vaultaire_runtime::grpc::handler::{Effect, reads};
use vaultaire_runtime::grpc::names;
use vaultaire_runtime::{admin, handlers};

use crate::accesses::objects::InternalBucket;
use crate::buckets;
use crate::functions::calls::FunctionCaller;
use crate::pricing::gather;

const FRESH: Consistency = Consistency::Linearizable;

/// The key prefix of modules, followed by `BUCKET/TIME/SHA256`.
const MODULES: &str = "functions/";

/// An unreferenced module is kept this long, because its catalog row may not be committed yet.
const UNNAMED_MS_MAX: u64 = 24 * 60 * 60 * 1000;

const NAME_BYTES_MAX: usize = 63;
const TEXTS_BYTES_MAX: usize = 2048;

/// The context of the admin calls for functions.
#[derive(Debug)]
pub struct FunctionsContext {
    pub proposer: Proposer,
    pub control: ControlPlane,
    pub objects: InternalBucket,
    pub caller: Arc<FunctionCaller>,
}

handlers! {
    context: FunctionsContext;
    PutFunctionRequest => put, |request| {
        let name = request.function.as_ref().map_or("", |function| &function.name);
        Effect::on(&format!("{} {name}", request.bucket))
    };
    SetFunctionInputRequest => set_input, |request| Effect::on(&format!("{} {}", request.bucket, request.name));
    CheckFunctionRequest => dry_run, reads;
    ListFunctionsRequest => list, reads;
    DeleteFunctionRequest => delete, |request| Effect::on(&format!("{} {}", request.bucket, request.name));
}

/// The function that chooses the tiers of a bucket's objects.
pub async fn placement(catalog: &dyn Catalog, bucket: BucketId) -> Result<Option<Function>, Error> {
    Ok(all(catalog, bucket).await?.into_iter().find(|function| function.name == PLACEMENT))
}

async fn all(catalog: &dyn Catalog, bucket: BucketId) -> Result<Vec<Function>, Error> {
    Ok(queries::bucket_extras(catalog, FRESH, bucket).await?.functions)
}

async fn put(
    ctx: &FunctionsContext,
    request: admin::PutFunctionRequest,
) -> Result<admin::PutFunctionResponse, Error> {
    let (bucket, function, module) = validated(ctx, request).await?;

    let objects = &ctx.objects;
    objects.put(&objects.make_bucket().await?, &function.module, module).await?;
    commit(ctx, &bucket, installation(&function)).await?;
    Ok(admin::PutFunctionResponse { function: Some(to_proto(function)) })
}

async fn dry_run(
    ctx: &FunctionsContext,
    request: admin::CheckFunctionRequest,
) -> Result<admin::CheckFunctionResponse, Error> {
    validated(ctx, request.put.unwrap_or_default()).await?;
    Ok(admin::CheckFunctionResponse {})
}

fn installation(function: &Function) -> BucketChange {
    BucketChange::SetFunction { name: function.name.clone(), function: Some(function.clone()) }
}

/// Validates a function by compiling its module once, and returns both.
async fn validated(
    ctx: &FunctionsContext,
    request: admin::PutFunctionRequest,
) -> Result<(Bucket, Function, Bytes), Error> {
    let bucket = names::find_bucket(&ctx.proposer, &request.bucket).await?;
    let (wanted, module) = (request.function.unwrap_or_default(), Bytes::from(request.module));
    let present = all(ctx.proposer.catalog(), bucket.id).await?;
    check(&wanted, &module, &present).map_err(Error::Usage)?;

    let sha256 = call::sha256(&module);
    let unchanged = present.iter().find(|old| old.name == wanted.name && old.sha256 == sha256);
    let input = match (chosen_input(wanted.input)?, unchanged) {
        (Some(chosen), _) => chosen,
        // A deployment script that uploads the same module again keeps the existing input setting.
        (None, Some(old)) => old.input,
        (None, None) => default_input(ctx, bucket.id).await?,
    };

    let admin::Function {
        name, content_type, memory_bytes_max, time_ms_max, public_arguments, ..
    } = wanted;
    let key =
        format!("{MODULES}{}/{}/{}", bucket.id, ctx.proposer.clock().now().0, hex::encode(sha256));
    let function = Function {
        name,
        module: key,
        sha256,
        content_type,
        memory_bytes_max,
        time_ms_max,
        public_arguments,
        input,
    };

    let change = installation(&function);
    ctx.control.ensure_supported(&Operation::ChangeBucket { bucket: bucket.id, change }).await?;

    let compiled = ctx.caller.compile(bucket.id, &function, module.clone()).await;
    compiled.map_err(|failure| Error::Unmet(format!("function {}: {failure}", function.name)))?;
    Ok((bucket, function, module))
}

fn chosen_input(number: i32) -> Result<Option<FunctionInput>, Error> {
    match admin::FunctionInput::try_from(number).map_err(|_| invalid_input())? {
        admin::FunctionInput::Unspecified => Ok(None),
        admin::FunctionInput::Decoded => Ok(Some(FunctionInput::Decoded)),
        admin::FunctionInput::Raw => Ok(Some(FunctionInput::Raw)),
    }
}

fn invalid_input() -> Error {
    Error::Usage("the input of a function must be decoded or raw".to_owned())
}

/// The input for a function that specifies none. Nodes of earlier releases cannot pass decoded data, so the choice
/// stays open until the upgrade is complete.
async fn default_input(ctx: &FunctionsContext, bucket: BucketId) -> Result<FunctionInput, Error> {
    let input = FunctionInput::Decoded;
    let change = BucketChange::SetFunctionInput { name: String::new(), input };
    match ctx.control.ensure_supported(&Operation::ChangeBucket { bucket, change }).await {
        Ok(()) => Ok(input),
        Err(Error::Catalog(CatalogError::Unsupported) | Error::Unmet(_)) => {
            Ok(FunctionInput::Unspecified)
        }
        Err(error) => Err(error),
    }
}

async fn set_input(
    ctx: &FunctionsContext,
    admin::SetFunctionInputRequest { bucket, name, input }: admin::SetFunctionInputRequest,
) -> Result<admin::SetFunctionInputResponse, Error> {
    let input = chosen_input(input)?.ok_or_else(invalid_input)?;
    let bucket = names::find_bucket(&ctx.proposer, &bucket).await?;
    ensure_exists(ctx, &bucket, &name).await?;

    buckets::change(&ctx.control, &bucket, BucketChange::SetFunctionInput { name, input }).await?;
    Ok(admin::SetFunctionInputResponse {})
}

/// One line for each function whose operator has not chosen its input.
pub async fn warnings(proposer: &Proposer) -> Result<Vec<String>, Error> {
    let mut warnings = Vec::new();
    for bucket in buckets::all(proposer).await? {
        let extras =
            queries::bucket_extras(proposer.catalog(), Consistency::Stale, bucket.id).await?;
        for Function { name, input, .. } in extras.functions {
            if input == FunctionInput::Unspecified && name != PLACEMENT {
                warnings.push(raw_input_warning(bucket.name.as_str(), &name));
            }
        }
    }
    Ok(warnings)
}

pub fn raw_input_warning(bucket: &str, name: &str) -> String {
    format!(
        "function {name} of bucket {bucket} reads raw bytes, so it may return a compressed object \
         unchanged. Once all nodes are upgraded, run `vaultaire bucket function set-input {name} decoded \
         --bucket {bucket}`, or the same with `raw`"
    )
}

fn check(function: &admin::Function, module: &[u8], present: &[Function]) -> Result<(), String> {
    let admin::Function {
        name, content_type, memory_bytes_max, time_ms_max, public_arguments, ..
    } = function;
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    let texts_bytes: usize =
        public_arguments.iter().chain([content_type]).map(|text| text.len() + 1).sum();
    let Limits { memory_bytes, time_ms } = Limits::MAX;
    Err(if !(1..=NAME_BYTES_MAX).contains(&name.len()) || !name.bytes().all(is_plain) {
        format!("the name of a function has 1 to {NAME_BYTES_MAX} letters, digits, - and _")
    } else if !content_type.bytes().all(|byte| matches!(byte, b' '..=b'~')) {
        "the type must be one such as image/jpeg".to_owned()
    } else if texts_bytes > TEXTS_BYTES_MAX {
        format!("the type and the public arguments may have {TEXTS_BYTES_MAX} bytes together")
    } else if !(1 << 20..=memory_bytes).contains(memory_bytes_max)
        || !(1..=time_ms).contains(time_ms_max)
    {
        format!(
            "a function may have 1 MiB to {} GiB, and 1 ms to {} s",
            memory_bytes >> 30,
            time_ms / 1000
        )
    } else if module.len() > MODULE_BYTES_MAX {
        format!("a module may have {} MiB", MODULE_BYTES_MAX >> 20)
    } else if present.iter().filter(|other| other.name != *name).count() >= FUNCTIONS_MAX {
        format!("a bucket may have {FUNCTIONS_MAX} functions: delete one first")
    } else {
        return Ok(());
    })
}

async fn list(
    ctx: &FunctionsContext,
    request: admin::ListFunctionsRequest,
) -> Result<admin::ListFunctionsResponse, Error> {
    let bucket = names::find_bucket(&ctx.proposer, &request.bucket).await?;
    let functions = all(ctx.proposer.catalog(), bucket.id).await?;
    Ok(admin::ListFunctionsResponse { functions: functions.into_iter().map(to_proto).collect() })
}

async fn delete(
    ctx: &FunctionsContext,
    admin::DeleteFunctionRequest { bucket, name }: admin::DeleteFunctionRequest,
) -> Result<admin::DeleteFunctionResponse, Error> {
    let bucket = names::find_bucket(&ctx.proposer, &bucket).await?;
    ensure_exists(ctx, &bucket, &name).await?;
    commit(ctx, &bucket, BucketChange::SetFunction { name, function: None }).await?;
    Ok(admin::DeleteFunctionResponse {})
}

async fn ensure_exists(ctx: &FunctionsContext, bucket: &Bucket, name: &str) -> Result<(), Error> {
    if all(ctx.proposer.catalog(), bucket.id).await?.iter().all(|function| function.name != name) {
        return Err(Error::Unmet(format!(
            "there is no function {name:?}: see `vaultaire bucket function list --bucket {}`",
            bucket.name
        )));
    }
    Ok(())
}

async fn commit(
    ctx: &FunctionsContext,
    bucket: &Bucket,
    change: BucketChange,
) -> Result<(), Error> {
    buckets::change(&ctx.control, bucket, change).await?;
    if let Err(error) = delete_unnamed_modules(ctx).await {
        tracing::warn!(%error, "old modules were not deleted; will retry at the next change of a function");
    }
    Ok(())
}

async fn delete_unnamed_modules(ctx: &FunctionsContext) -> Result<(), Error> {
    let (objects, catalog) = (&ctx.objects, ctx.proposer.catalog());
    let Some(internal) = objects.bucket().await? else { return Ok(()) };
    for module in objects.all(&internal, MODULES).await? {
        let mut numbers =
            module.key.as_str().split('/').skip(1).map_while(|number| number.parse().ok());
        let (Some(bucket), Some(written)) =
            (numbers.next().map(BucketId), numbers.next().map(TimeMs))
        else {
            continue;
        };
        let is_old = ctx.proposer.clock().now().since_ms(written) > UNNAMED_MS_MAX;
        let is_named = queries::bucket_by_id(catalog, FRESH, bucket)
            .await?
            .as_ref()
            .is_some_and(gather::exists)
            && all(catalog, bucket)
                .await?
                .iter()
                .any(|function| function.module == module.key.as_str());
        if is_old && !is_named {
            objects.delete(&internal, &module.key).await?;
        }
    }
    Ok(())
}

fn to_proto(function: Function) -> admin::Function {
    let Function {
        name,
        sha256,
        content_type,
        memory_bytes_max,
        time_ms_max,
        public_arguments,
        input,
        ..
    } = function;
    let input = match input {
        FunctionInput::Unspecified => admin::FunctionInput::Unspecified,
        FunctionInput::Decoded => admin::FunctionInput::Decoded,
        FunctionInput::Raw => admin::FunctionInput::Raw,
    };
    admin::Function {
        name,
        sha256: hex::encode(sha256),
        content_type,
        memory_bytes_max,
        time_ms_max,
        public_arguments,
        input: input.into(),
    }
}
