//! Which retries get a stored response, for how long, and attempts that arrive after their retry.

use crate::command::retries::{Attempt, RetryScope};
use crate::command::{Command, ETagCondition, Operation};
use crate::id::RequestId;
use crate::object::access::source_digest;
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::Versioning;
use crate::state::key::{self, Prefix};
use crate::state::tests::shard::{SHARD, Shard};
use crate::state::{invariants, version};
use crate::tables::{Reader, scan};
use crate::time::TimeMs;

const MINUTE_MS: u64 = 60_000;
const PROPOSAL: RetryScope = RetryScope::Proposal { attempt: None };

fn command(shard: &Shard, id: u8, scope: RetryScope, operation: Operation) -> Command {
    Command {
        group: SHARD,
        request: RequestId([id; 16]),
        not_after: shard.now.plus_ms(10 * MINUTE_MS),
        operation: operation.with_retry_scope(scope),
    }
}

fn put(shard: &mut Shard, id: u8, scope: RetryScope) -> Command {
    let operation = Operation::PutVersion(shard.put_of("k"));
    command(shard, id, scope, operation)
}

fn attempt(number: u32, signed_at: u64) -> RetryScope {
    let attempt = Attempt { call: [1; 16], number, signed_at: TimeMs(signed_at) };
    RetryScope::Proposal { attempt: Some(attempt) }
}

/// Later commands delete the rows that have expired.
fn wait(shard: &mut Shard, minutes: u64) {
    shard.now = shard.now.plus_ms(minutes * MINUTE_MS);
    for _ in 0..5 {
        shard.done(Operation::CompareRows);
    }
}

fn is_stored(shard: &Shard, command: &Command) -> bool {
    shard.tables.get(&key::answered(command.request)).is_some()
}

#[test]
fn a_proposal_takes_effect_once_and_its_response_ends_with_its_deadline() {
    let mut shard = Shard::new(Versioning::Off);
    shard.put("k");
    let delete = command(&shard, 1, PROPOSAL, shard.delete("k", None));
    let first = shard.propose(&delete);
    let written = shard.put("k");

    wait(&mut shard, 10);
    assert_eq!(shard.propose(&delete), first);

    wait(&mut shard, 1);
    assert!(!is_stored(&shard, &delete));
    assert_eq!(shard.propose(&delete), Response::Rejected(Rejection::Expired));
    assert_eq!(crate::state::version::blobs(&shard.tables, &shard.head("k"))[0].copies, [written]);
}

#[test]
fn the_row_of_a_blob_stops_a_duplicate_after_its_response_is_gone() {
    let mut shard = Shard::new(Versioning::Off);
    let earlier = put(&mut shard, 1, PROPOSAL);
    let first = shard.propose(&earlier);
    assert_eq!(shard.propose(&earlier), first);

    shard.put("k");
    let newest = shard.head("k");
    wait(&mut shard, 2);

    assert!(!is_stored(&shard, &earlier));
    assert_eq!(shard.propose(&earlier), Response::Rejected(Rejection::Unknown));
    assert_eq!(shard.head("k"), newest);
}

#[test]
fn an_idempotency_key_repeats_a_success_and_no_earlier_rejection() {
    let mut shard = Shard::new(Versioning::Off);
    let tags = vec![("a".to_owned(), "1".to_owned())];
    let set_tags =
        Operation::SetTags { target: shard.target("k"), version: None, tags, if_source: None };
    let call = |shard: &Shard| command(shard, 1, RetryScope::IdempotencyKey, set_tags.clone());
    let missing = Response::Rejected(Rejection::NoSuchKey);

    let first = call(&shard);
    assert_eq!(shard.propose(&first), missing);
    shard.put("k");
    assert_eq!(shard.propose(&first), missing, "the caller was told that it had no effect");

    wait(&mut shard, 1);
    assert_eq!(shard.propose(&call(&shard)), Response::Done);
    assert_eq!(shard.head("k").attributes.tags.len(), 1);

    shard.put("k");
    wait(&mut shard, 30);
    assert_eq!(shard.propose(&call(&shard)), Response::Done);
    assert_eq!(shard.head("k").attributes.tags, []);
}

#[test]
fn only_an_attempt_that_was_signed_before_a_later_one_is_late() {
    for (number, signed_at, is_late) in
        [(1, 4000, true), (2, 4000, true), (1, 5000, false), (1, 6000, false), (3, 4000, false)]
    {
        let mut shard = Shard::new(Versioning::Off);
        let retry = put(&mut shard, 1, attempt(3, 5000));
        shard.propose(&retry);
        let before = shard.head("k");

        let other = put(&mut shard, 2, attempt(number, signed_at));
        let response = shard.propose(&other);

        let case = format!("attempt {number}, signed at {signed_at}");
        assert_eq!(response == Response::Rejected(Rejection::LateAttempt), is_late, "{case}");
        assert_eq!(shard.head("k") == before, is_late, "{case}");
        assert_eq!(invariants::check(&shard.tables), Vec::<String>::new());
    }
}

#[test]
fn a_slow_retry_of_another_process_admits_no_late_attempt() {
    let mut shard = Shard::new(Versioning::Off);
    for (id, signed_at) in [(1, 5000), (2, 3000)] {
        let retry = put(&mut shard, id, attempt(2, signed_at));
        assert!(matches!(shard.propose(&retry), Response::Put(_)));
    }

    let late = put(&mut shard, 3, attempt(1, 4000));
    assert_eq!(shard.propose(&late), Response::Rejected(Rejection::LateAttempt));
}

#[test]
fn a_rejected_retry_also_ends_the_attempts_before_it() {
    let mut shard = Shard::new(Versioning::Off);
    let mut conditional = shard.put_of("k");
    conditional.condition.if_match = Some(ETagCondition::Any);
    let retry = command(&shard, 1, attempt(2, 5000), Operation::PutVersion(conditional));
    assert_eq!(shard.propose(&retry), Response::Rejected(Rejection::NoSuchKey));

    let late = put(&mut shard, 2, attempt(1, 4000));
    assert_eq!(shard.propose(&late), Response::Rejected(Rejection::LateAttempt));
}

#[test]
fn only_retries_leave_a_row_and_it_expires() {
    let mut shard = Shard::new(Versioning::Off);
    let rows = |shard: &Shard| scan(&shard.tables, &key::all(Prefix::LatestRetry)).count();

    let first = put(&mut shard, 1, attempt(1, 4000));
    shard.propose(&first);
    assert_eq!(rows(&shard), 0);

    for number in [2, 3] {
        let retry = put(&mut shard, number, attempt(number.into(), 5000));
        shard.propose(&retry);
        wait(&mut shard, 15);
        assert_eq!(rows(&shard), 1);
    }

    wait(&mut shard, 6);
    assert_eq!(rows(&shard), 0);
}

#[test]
fn conditional_tags_undo_no_other_change() {
    let mut shard = Shard::new(Versioning::Off);
    shard.put("k");
    let target = shard.target("k");
    let shown = version::head(&shard.tables, target.bucket, &target.key).unwrap();

    let save = |value: &str| Operation::SetTags {
        target: target.clone(),
        version: None,
        tags: vec![("access".into(), value.into())],
        if_source: Some(source_digest(&shown)),
    };
    shard.done(save("private"));
    assert_eq!(shard.apply(save("public")), Response::Rejected(Rejection::PreconditionFailed));
}
