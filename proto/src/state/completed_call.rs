//! Stores the responses of admin calls that have an idempotency key, for as long as the key is valid.

use crate::id::RequestId;
use crate::response::Response;
use crate::row::completed_call::CompletedCall;
use crate::state::context::Context;
use crate::state::{key, rows};

/// The first response stays, so that concurrent repeats neither replace it nor extend its life.
pub(super) fn store(
    context: &mut Context<'_>,
    call: RequestId,
    encrypted_response: &[u8],
) -> Response {
    let row_key = key::completed_call(call);

    if let Some(former) = rows::get::<CompletedCall>(context.tables, &row_key) {
        if former.expires_at >= context.now {
            return Response::Done;
        }
        context.tables.delete(&key::expiry(former.expires_at, &row_key));
    }

    let expires_at = context.now.plus_ms(context.settings.dedupe_ms);
    let row = CompletedCall { encrypted_response: encrypted_response.to_vec(), expires_at };
    context.tables.put(key::expiry(expires_at, &row_key), Vec::new());
    rows::put(context.tables, row_key, &row);
    Response::Done
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::Operation;
    use crate::state::dedupe;
    use crate::state::tests::control::Control;
    use crate::tables::Reader;

    const CALL: RequestId = RequestId([7; 16]);

    fn complete(control: &mut Control, response: &[u8]) -> CompletedCall {
        let operation =
            Operation::CompleteCall { call: CALL, encrypted_response: response.to_vec() };
        assert_eq!(control.run(operation), Response::Done);
        stored(control).unwrap()
    }

    fn stored(control: &Control) -> Option<CompletedCall> {
        rows::get(&control.tables, &key::completed_call(CALL))
    }

    #[test]
    fn the_retry_of_an_unfinished_call_undoes_no_later_setting() {
        use crate::command::retries::RetryScope;

        let book = |text: &str| Operation::PutPriceBook { text: text.to_owned() };
        let first = book("first").with_retry_scope(RetryScope::IdempotencyKey);
        let mut control = Control::new();

        assert_eq!(control.run_as(CALL, first.clone()), Response::Done);
        control.run(book("later"));
        let later = control.tables.get(&key::price_book());

        assert_eq!(control.run_as(CALL, first), Response::Done);
        assert_eq!(control.tables.get(&key::price_book()), later);
    }

    #[test]
    fn the_first_response_is_kept_until_it_expires() {
        let mut control = Control::new();
        let first = complete(&mut control, b"first");

        control.now = first.expires_at.0;
        assert_eq!(complete(&mut control, b"second"), first);

        control.now += 1;
        let third = complete(&mut control, b"third");
        dedupe::delete_expired(&mut control.tables, 10);
        assert_eq!(stored(&control).unwrap().encrypted_response, b"third");

        control.now = third.expires_at.0 + 1;
        control.run(Operation::CompareRows);
        dedupe::delete_expired(&mut control.tables, 10);
        assert_eq!(stored(&control), None);
    }
}
