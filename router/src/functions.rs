//! GETs and HEADs with `x-function`: the response is the output of one of the bucket's WebAssembly functions. The
//! request needs permission to read the object, which a policy can limit to one function. Nothing is
//! stored, so the result has an ETag of its own for caches, and each range runs the function again.
//!
//! Clients join ranges from separate runs, and a function may read the clock or randomness. A range is
//! therefore served only if the request names the ETag of this very output, or if the output is the
//! one that every node gets with a fixed clock and fixed randomness.

mod decoding;
mod etag;

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::TryStreamExt;
use http::StatusCode;
use http::header::{
    CACHE_CONTROL, CONTENT_DISPOSITION, CONTENT_LENGTH, CONTENT_RANGE, CONTENT_TYPE, ETAG, EXPIRES,
    IF_MODIFIED_SINCE,
};
use vaultaire_proto::Consistency;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::object::Version;
use vaultaire_proto::row::Bucket;
use vaultaire_proto::row::function::{Function, FunctionInput, PLACEMENT};
use vaultaire_storage::pipeline::encrypt::MasterKey;

use crate::access::object::AuthorizedVersion;
use crate::access::{self, Wanted};
use crate::accesses::AccessKind;
use crate::body::outgoing;
use crate::body::outgoing::excerpt::Excerpt;
use crate::call::{Call, Context};
use crate::condition::{self, Validators};
use crate::error::Error;
use crate::error::code::Code;
use crate::function_memory::Reservation;
use crate::function_request::{FUNCTION, FunctionRequest};
use crate::functions::decoding::Encoding;
use crate::interfaces::{FunctionFailure, FunctionOutput, Invocation};
use crate::operation::S3Operation;
use crate::reply::{self, Reply};
use crate::{archive, encryption, headers, http_date, range};

/// The largest input and the largest result, which are held in memory whole.
pub const DATA_BYTES_MAX: usize = 64 << 20;

/// How long a request waits for its bucket's share of memory.
const WAIT_MAX: Duration = Duration::from_secs(5);

pub async fn answer(
    ctx: &Arc<Context>,
    call: &mut Call,
    bucket: &Bucket,
    authorized: AuthorizedVersion,
) -> Result<Reply, Error> {
    let version = authorized.into_version();
    let (function, arguments) = requested(ctx, call, bucket).await?;
    guard_original(ctx, call, bucket, &function, &version).await?;
    let functions =
        ctx.settings.functions.clone().ok_or_else(|| Error::new(Code::NotImplemented))?;

    let key = call.object_key()?.clone();
    let customer_key = encryption::to_read(ctx, call, &version)?;
    let encodings = decoding::required(&function, &version)?;
    let inputs = etag::of_inputs(&function, &arguments, &key, &version, &encodings);

    // The object's date says nothing of a function that was replaced.
    call.headers.remove(IF_MODIFIED_SINCE);
    if call.header("if-range").is_some_and(|text| http_date::parse(text).is_some()) {
        call.headers.remove("range");
    }
    let known = etag::known_to_client(&call.headers, inputs).unwrap_or(inputs);
    let mut validators = Validators { etag: known, modified: version.modified };
    condition::check_read(&call.headers, validators)?;
    let mut answer = describe(call, bucket, &function, &version);

    let content_type = version.attributes.headers.content_type.clone().unwrap_or_default();
    let (input, room) =
        read_input(ctx, call, bucket, &function, version, customer_key, encodings).await?;
    let checks_repeatability = call.header("range").is_some() && !etag::is_pinned(&call.headers);
    let invocation = Invocation {
        bucket: bucket.id,
        bucket_name: bucket.name.clone(),
        key,
        content_type,
        arguments,
        input,
        checks_repeatability,
    };

    // The runner finishes a call whose client has disconnected, so the task keeps the reservation.
    // Otherwise abandoned calls of one bucket could fill the runner's queue.
    let name = function.name.clone();
    let running = tokio::spawn(async move { (functions.run(&function, invocation).await, room) });
    let (outcome, mut room) = running.await.map_err(|_| Error::new(Code::InternalError))?;
    let FunctionOutput { bytes, is_repeatable } =
        outcome.map_err(|failure| refusal(&name, &failure))?;

    let (result, mut output) = blocking(move || (etag::of_result(inputs, &bytes), bytes)).await?;
    validators.etag = result;
    answer.headers_mut().insert(ETAG, headers::etag(result));
    if call.header("range").is_some() {
        condition::check_read(&call.headers, validators)?;
    }

    let output_bytes = output.len() as u64;
    if let Some(range) = range::requested(call, validators, output_bytes)? {
        if checks_repeatability && is_repeatable != Some(true) && range != (0..output_bytes) {
            return Err(not_repeatable(&name));
        }
        cut(&mut answer, &mut output, range);
    }

    answer.headers_mut().insert(CONTENT_LENGTH, output.len().into());
    if call.operation == S3Operation::GetObject {
        *answer.body_mut() = room.attach(output.into()).into();
    }
    Ok(answer)
}

/// Returns the function's input, and the memory that is reserved for its output.
async fn read_input(
    ctx: &Arc<Context>,
    call: &mut Call,
    bucket: &Bucket,
    function: &Function,
    mut version: Version,
    customer_key: Option<MasterKey>,
    encodings: Vec<Encoding>,
) -> Result<(Bytes, Reservation), Error> {
    let key = call.object_key()?;
    let size_bytes = version.size_bytes;
    if size_bytes > DATA_BYTES_MAX as u64 {
        return Err(Error::with(
            Code::InvalidRequest,
            format!(
                "Functions take objects of up to {} MiB; read this one as it is.",
                DATA_BYTES_MAX >> 20
            ),
        ));
    }
    if version.archived.is_some()
        && let Some(body) = archive::open(ctx, call, bucket, key, &version).await?
    {
        version.body = body;
    }
    encryption::check_key(ctx, &version).await?;

    let input_bytes_max = if encodings.is_empty() { size_bytes as usize } else { DATA_BYTES_MAX };
    let mut room = reserve(ctx, bucket, function, input_bytes_max + DATA_BYTES_MAX).await?;
    let read = AccessKind::read_of(&version, size_bytes);
    let account = ctx.read_account(bucket, key, &version);
    let excerpt = Excerpt::new(bucket.id, key, version, 0..size_bytes)?.opened_with(customer_key);
    let stored = read_whole(ctx, excerpt.charged_to(account)).await?;
    ctx.log_access(&bucket.name, key, read);

    // The task owns the reservation, since it continues if the client disconnects.
    blocking(move || {
        let input = room.attach(decoding::decode(stored, &encodings)?);
        drop(room.split(input_bytes_max.saturating_sub(input.len())));
        Ok((input, room))
    })
    .await?
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Error> {
    tokio::task::spawn_blocking(work).await.map_err(|_| Error::new(Code::InternalError))
}

/// In place, so that the result never takes more memory than was reserved.
fn cut(answer: &mut Reply, output: &mut Vec<u8>, range: Range<u64>) {
    *answer.status_mut() = StatusCode::PARTIAL_CONTENT;
    let text = format!("bytes {}-{}/{}", range.start, range.end - 1, output.len());
    reply::set_header(answer, CONTENT_RANGE, text);

    output.truncate(range.end as usize);
    output.drain(..range.start as usize);
    output.shrink_to_fit();
}

fn not_repeatable(name: &str) -> Error {
    Error::with(
        Code::InvalidRequest,
        format!(
            "The result of function {name} may differ between runs. Read it without a range, or send its ETag in If-Match."
        ),
    )
}

/// Where a permission for the result alone could reveal more than intended, the function runs only if the signer
/// may also read the unprocessed object.
async fn guard_original(
    ctx: &Context,
    call: &Call,
    bucket: &Bucket,
    function: &Function,
    version: &Version,
) -> Result<(), Error> {
    let is_encoded = version.attributes.headers.content_encoding.is_some();
    let message = if call.query.has("Signature") {
        "Access Denied: a SigV2 presigned URL does not sign x-function; presign with signature_version='s3v4'."
    } else if is_encoded && function.input == FunctionInput::Unspecified {
        // A redaction would match nothing in compressed bytes, and nobody has chosen that.
        "Access Denied: the object has a Content-Encoding; an operator must first run `vaultaire bucket function set-input`."
    } else {
        return Ok(());
    };

    let original = Wanted { runs_function: false, ..Wanted::of(call).on_version(Some(version)) };
    match access::refusal(ctx, bucket, original).await? {
        None => Ok(()),
        Some(_) => Err(Error::with(Code::AccessDenied, message)),
    }
}

/// The function that the request names, and its arguments.
async fn requested(
    ctx: &Context,
    call: &Call,
    bucket: &Bucket,
) -> Result<(Function, Vec<String>), Error> {
    if call.query.has("partNumber") {
        return Err(Error::argument("partNumber", "The result of a function has no parts."));
    }

    let FunctionRequest { name, arguments } = FunctionRequest::parse(&call.query)?;
    let all = queries::bucket_extras(&*ctx.catalog, Consistency::Linearizable, bucket.id)
        .await?
        .functions;
    let function = all
        .into_iter()
        .find(|function| function.name == name && name != PLACEMENT)
        .ok_or_else(|| unknown(&name))?;

    // Otherwise anonymous clients could request any number of distinct results, which no cache has.
    if call.identity.user.is_none() && !function.public_arguments.contains(&arguments.join(" ")) {
        return Err(Error::with(
            Code::AccessDenied,
            "Access Denied: the function is not public with these arguments; sign the request.",
        ));
    }
    Ok((function, arguments))
}

pub fn unknown(name: &str) -> Error {
    Error::argument(
        FUNCTION,
        "The bucket has no such function; `vaultaire bucket function list` shows those that it has.",
    )
    .detail("ArgumentValue", name)
}

/// Metadata, checksums and the encoding are those of the object, and say nothing of the result.
fn describe(call: &Call, bucket: &Bucket, function: &Function, version: &Version) -> Reply {
    let (mut answer, stored) = (reply::empty(StatusCode::OK), &version.attributes.headers);
    let content_type =
        Some(&function.content_type).filter(|own| !own.is_empty()).or(stored.content_type.as_ref());
    reply::set_header(
        &mut answer,
        CONTENT_TYPE,
        content_type.map_or("binary/octet-stream", String::as_str),
    );
    for (name, value) in [(CACHE_CONTROL, &stored.cache_control), (EXPIRES, &stored.expires)] {
        if let Some(value) = value {
            reply::set_header(&mut answer, name, value.as_str());
        }
    }

    // `attachment` keeps uploaded HTML from rendering, so it is inherited with the type.
    if let Some(value) = &stored.content_disposition
        && function.content_type.is_empty()
    {
        reply::set_header(&mut answer, CONTENT_DISPOSITION, value.as_str());
    }

    headers::describe_id(answer.headers_mut(), version, bucket.versioning);
    headers::override_headers(&mut answer, call);
    answer
}

/// Each chunk is copied and dropped, since it holds a share of the budget of all reads.
async fn read_whole(ctx: &Arc<Context>, excerpt: Excerpt) -> Result<Bytes, Error> {
    let (mut chunks, mut whole) = (outgoing::stream(ctx, excerpt), Vec::new());
    while let Some(chunk) = chunks.try_next().await? {
        whole.extend_from_slice(&chunk);
    }
    Ok(whole.into())
}

async fn reserve(
    ctx: &Context,
    bucket: &Bucket,
    function: &Function,
    bytes: usize,
) -> Result<Reservation, Error> {
    let reserved = tokio::time::timeout(WAIT_MAX, ctx.function_memory.reserve(bucket.id, bytes));

    reserved.await.map_err(|_| {
        if let Some(functions) = &ctx.settings.functions {
            functions.count_busy(&bucket.name, function);
        }
        busy()
    })
}

fn busy() -> Error {
    Error::slow_down("Too many function calls or downloads of results are in progress; try again.")
}

fn refusal(name: &str, failure: &FunctionFailure) -> Error {
    match failure {
        FunctionFailure::Busy => busy(),
        FunctionFailure::Unavailable => Error::with(
            Code::ServiceUnavailable,
            format!("This node cannot run function {name}; its log says why."),
        ),
        FunctionFailure::Failed { reason } => Error::with(
            Code::FunctionFailed,
            format!("Function {name} failed: {reason}. The node's log has its standard error."),
        ),
    }
}
