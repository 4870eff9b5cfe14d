//! The request IDs of the router's commands, by which the catalog applies each command at most once.
//!
//! Every S3 request gets a new ID and is executed, as at AWS. SDKs repeat `amz-sdk-invocation-id` in
//! their retries, but the SDKs for C++ and Rust also repeat it in forked processes. A retry whose first
//! attempt never arrived then looks exactly like a retry of another process's request.

use ulid::Ulid;
use vaultaire_proto::RequestId;
use vaultaire_proto::command::retries::{Attempt, RetryScope};
use vaultaire_proto::planted::{self, PlantedFault};

use crate::access::facts;
use crate::call::Call;
use crate::field_hasher::FieldHasher;
use crate::operation::S3Operation;

const INVOCATION_ID: &str = "amz-sdk-invocation-id";

/// For example `attempt=2; max=3`. The order of the fields varies.
const RETRY_STATE: &str = "amz-sdk-request";

/// A request ID, and the retries that use it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScopedRequestId {
    pub id: RequestId,
    pub scope: RetryScope,
}

impl ScopedRequestId {
    /// For a command that a client's request causes.
    pub fn of(call: &Call) -> Self {
        if planted::is(PlantedFault::TrustsInvocationId)
            && let Some(digest) = call_digest(call)
        {
            return Self::of_key(digest);
        }

        Self { id: fresh(), scope: RetryScope::Proposal { attempt: attempt_of(call) } }
    }

    /// For a command that takes effect once for each key. No client may choose the key.
    pub fn of_key(key: [u8; 16]) -> Self {
        Self { id: RequestId(key), scope: RetryScope::IdempotencyKey }
    }
}

/// For a command of the router's own work, with an ID from [`fresh`].
impl From<RequestId> for ScopedRequestId {
    fn from(id: RequestId) -> Self {
        Self { id, scope: RetryScope::Proposal { attempt: None } }
    }
}

/// An ID that no other request has.
pub fn fresh() -> RequestId {
    RequestId(Ulid::new().to_bytes())
}

/// None: the client does not number its attempts.
pub fn attempt_number(call: &Call) -> Option<u32> {
    let fields = call.header(RETRY_STATE)?.split(';');
    let number = fields.map(str::trim).find_map(|field| field.strip_prefix("attempt="))?;
    number.parse().ok().filter(|number| *number > 0)
}

fn attempt_of(call: &Call) -> Option<Attempt> {
    let number = attempt_number(call)?;
    Some(Attempt { call: call_digest(call)?, number, signed_at: facts::signed_at(call)? })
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
