//! Derives the request IDs of an admin call's commands from its idempotency key. The state machine then
//! recognises a retried call, whichever node and handler receive it.

use std::cell::RefCell;
use std::collections::BTreeMap;

use ring::digest;
use vaultaire_proto::stored::Stored;
use vaultaire_proto::{GroupId, Operation, RequestId};

tokio::task_local! {
    static CALL: Option<Call>;
    static CALLER_KEY: String;
}

struct Call {
    id: RequestId,
    /// How often the call has proposed each command. A second time is not a repeat of the first.
    counts: RefCell<BTreeMap<[u8; 16], u64>>,
}

/// Runs a call. `id` is the same for all its repeats.
pub async fn scope<T>(id: Option<RequestId>, call: impl Future<Output = T>) -> T {
    CALL.scope(id.map(|id| Call { id, counts: RefCell::default() }), call).await
}

/// The id of the running call, if it has one.
pub fn call_id() -> Option<RequestId> {
    CALL.try_with(|call| call.as_ref().map(|call| call.id)).ok()?
}

/// Runs a call of the holder of an access key.
pub async fn as_caller<T>(access_key: String, call: impl Future<Output = T>) -> T {
    CALLER_KEY.scope(access_key, call).await
}

/// The access key of the running call's caller. Empty: the admin token.
pub fn caller_key() -> String {
    CALLER_KEY.try_with(String::clone).unwrap_or_default()
}

/// Separates the ids of callers who choose the same idempotency key, so that none gets the response of
/// another. The admin token keeps the ids of earlier releases, so its calls can repeat across an upgrade.
pub fn for_caller(id: RequestId, access_key: &str) -> RequestId {
    if access_key.is_empty() { id } else { derive(&[&id.0, access_key.as_bytes()]) }
}

pub fn derive(fields: &[&[u8]]) -> RequestId {
    let mut context = digest::Context::new(&digest::SHA256);
    for field in fields {
        // The lengths keep different fields from joining into the same bytes.
        context.update(&field.len().to_be_bytes());
        context.update(field);
    }

    let mut id = [0; 16];
    id.copy_from_slice(&context.finish().as_ref()[..16]);
    RequestId(id)
}

/// Shard commands get no derived ID: a retried call needs its own write epochs, for example.
pub(crate) fn command_id(group: GroupId, operation: &Operation) -> Option<RequestId> {
    let next = |call: &Option<Call>| {
        let call = call.as_ref().filter(|_| !group.is_shard())?;
        let command = derive(&[&call.id.0, &operation.innermost().encode()]);

        let mut counts = call.counts.borrow_mut();
        let count = counts.entry(command.0).or_default();
        *count += 1;
        Some(derive(&[&command.0, &count.to_be_bytes()]))
    };
    CALL.try_with(next).ok()?
}
