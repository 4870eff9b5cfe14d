//! Recognizes the attempts of one call of an SDK, so that a stalled attempt cannot take effect after its retry.

use vaultaire_proto::command::retries::{Attempt, RetryScope};
use vaultaire_proto::planted::{self, PlantedFault};

use crate::call::{Call, signing_time};
use crate::field_hasher::FieldHasher;
use crate::operation::S3Operation;
use crate::request_id::{self, ScopedRequestId};

const INVOCATION_ID: &str = "amz-sdk-invocation-id";

/// For example `attempt=2; max=3`. The order of the fields varies.
const RETRY_STATE: &str = "amz-sdk-request";

/// The ID of a command that a client's request causes.
pub fn request_id(call: &Call) -> ScopedRequestId {
    if planted::is(PlantedFault::TrustsInvocationId)
        && let Some(digest) = call_digest(call)
    {
        return ScopedRequestId::of_key(digest);
    }

    ScopedRequestId {
        id: request_id::fresh(),
        scope: RetryScope::Proposal { attempt: attempt_of(call) },
    }
}

/// None: the client does not number its attempts.
pub fn number(call: &Call) -> Option<u32> {
    let fields = call.header(RETRY_STATE)?.split(';');
    let number = fields.map(str::trim).find_map(|field| field.strip_prefix("attempt="))?;
    number.parse().ok().filter(|number| *number > 0)
}

fn attempt_of(call: &Call) -> Option<Attempt> {
    let number = number(call)?;
    Some(Attempt { call: call_digest(call)?, number, signed_at: signing_time::signed_at(call)? })
}

/// Includes the user, so that none can delay the requests of another. The access key may change between attempts.
fn call_digest(call: &Call) -> Option<[u8; 16]> {
    let invocation_id = call.headers.get(INVOCATION_ID)?;

    // A copy from or to an adopted bucket may continue as an upload.
    let operation = match call.operation {
        S3Operation::CopyObject => S3Operation::PutObject,
        S3Operation::UploadPartCopy => S3Operation::UploadPart,
        other => other,
    };

    let mut fields = FieldHasher::default();
    fields.bytes(invocation_id.as_bytes());
    fields.bytes(&call.identity.user.map_or(0, |user| user.0).to_be_bytes());
    fields.text(operation.name());
    fields.text(call.bucket.as_ref().map_or("", |name| name.as_str()));
    fields.text(call.key.as_ref().map_or("", |key| key.as_str()));
    for name in ["versionId", "uploadId", "partNumber"] {
        fields.text(call.query.get(name).unwrap_or(""));
    }
    Some(fields.digest())
}
