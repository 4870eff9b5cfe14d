//! Commits while the catalog is unavailable or slow, in paused time.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use parking_lot::Mutex;
use vaultaire_proto::local_catalog::LocalCatalog;
use vaultaire_proto::row::rules::BucketRules;
use vaultaire_proto::row::{BucketPhase, ClusterRow, Versioning};
use vaultaire_proto::time::ManualClock;
use vaultaire_proto::{
    Answer, BucketId, BucketName, Catalog, CatalogError, Consistency, NodeId, Query, RequestId,
    TimeMs, UserId,
};

use super::*;
use crate::auth::Identity;
use crate::config::Settings;
use crate::epochs::Epochs;
use crate::operation::S3Operation;
use crate::ops::delete_objects;
use crate::test_support::world::InvertedSecrets;

type Outcome = Result<Response, CatalogError>;

/// Gives the scripted answers in order, repeating the last. Without a leader it times out.
#[derive(Debug)]
struct ScriptedCatalog {
    inner: LocalCatalog,
    answers: Mutex<VecDeque<Outcome>>,
    takes: Duration,
    /// The shard without a leader.
    leaderless: Mutex<Option<GroupId>>,
    /// How many commands of other shards had time for an answer.
    in_time: Mutex<usize>,
    seen: Mutex<Vec<Command>>,
    bucket: Mutex<Option<Bucket>>,
}

#[async_trait]
impl Catalog for ScriptedCatalog {
    fn cluster(&self) -> &ClusterRow {
        self.inner.cluster()
    }

    async fn query(&self, _: Query, _: Consistency) -> Result<Answer, CatalogError> {
        Ok(Answer::Bucket(self.bucket.lock().clone()))
    }

    async fn commit_within(&self, command: Command, wait: Duration) -> Outcome {
        let has_leader = Some(command.group) != *self.leaderless.lock();
        self.seen.lock().push(command);
        if !has_leader {
            tokio::time::sleep(wait).await;
            return no_leader();
        }
        *self.in_time.lock() += usize::from(!wait.is_zero());
        let answer = {
            let mut answers = self.answers.lock();
            match answers.len() {
                1 => answers.front().cloned().unwrap(),
                _ => answers.pop_front().unwrap(),
            }
        };
        let takes = match &answer {
            Err(CatalogError::NoLeader { .. } | CatalogError::OutcomeUnknown { .. }) => wait,
            _ => self.takes,
        };
        if !takes.min(wait).is_zero() {
            tokio::time::sleep(takes.min(wait)).await;
        }
        if takes > wait { unknown() } else { answer }
    }
}

const GROUP: GroupId = GroupId(1);
const REQUEST: RequestId = RequestId([7; 16]);

/// How long a request waits for a leader, as the manual says.
const ANSWERED_WITHIN: Duration = Duration::from_secs(8);

fn bucket(id: u64, generation: u64, owner: u64) -> Bucket {
    Bucket {
        id: BucketId(id),
        name: BucketName::parse("photos").unwrap(),
        owner: UserId(owner),
        region: "us-east-1".to_owned(),
        created: TimeMs(0),
        generation,
        phase: BucketPhase::Open,
        versioning: Versioning::Off,
        settled: true,
        copies: None,
        has_policy: false,
        rules: BucketRules::default(),
    }
}

fn world(takes: Duration, answers: Vec<Outcome>) -> (Arc<ScriptedCatalog>, Context) {
    let clock = Arc::new(ManualClock::new(TimeMs(1000)));
    let catalog = Arc::new(ScriptedCatalog {
        inner: LocalCatalog::new(2, clock.clone()),
        answers: Mutex::new(answers.into()),
        takes,
        leaderless: Mutex::default(),
        in_time: Mutex::default(),
        seen: Mutex::default(),
        bucket: Mutex::new(Some(bucket(1, 2, 1))),
    });
    let epochs = Epochs::new(catalog.clone(), clock.clone(), NodeId(1), 1);
    let settings = Settings::new(Arc::default());
    let secrets = Arc::new(InvertedSecrets);
    let ctx = Context::new(catalog.clone(), Arc::default(), clock, epochs, secrets, settings);
    (catalog, ctx)
}

fn operation() -> Operation {
    Operation::DeleteBucket { bucket: BucketId(1) }
}

async fn run(answers: Vec<Outcome>) -> (Vec<Command>, Result<Response, Error>) {
    let (catalog, ctx) = world(Duration::ZERO, answers);
    let outcome = commit(&ctx, GROUP, REQUEST, operation()).await;
    let seen = catalog.seen.lock().clone();
    (seen, outcome)
}

async fn run_on_object(
    answers: Vec<Outcome>,
    now: Option<Bucket>,
) -> (usize, Result<Response, Error>) {
    run_slowly_on_object(Duration::ZERO, answers, now).await
}

async fn run_slowly_on_object(
    takes: Duration,
    answers: Vec<Outcome>,
    now: Option<Bucket>,
) -> (usize, Result<Response, Error>) {
    let (catalog, ctx) = world(takes, answers);
    *catalog.bucket.lock() = now;
    let (before, key) = (bucket(1, 1, 1), ObjectKey::parse("k").unwrap());
    let call = call();
    let wanted = Wanted::of(&call);
    let command = ObjectCommand {
        bucket: &before,
        key: &key,
        wanted,
        request: REQUEST.into(),
        adds_bytes: 0,
    };
    let outcome = on_object(&ctx, command, |target| Operation::SetTags {
        target,
        version: None,
        tags: Vec::new(),
        if_source: None,
    });
    let outcome = outcome.await;
    let seen = catalog.seen.lock().len();
    (seen, outcome)
}

/// A request by user 1, who owns the bucket.
fn call() -> Call {
    Call {
        id: String::new(),
        operation: S3Operation::DeleteObjects,
        bucket: Some(BucketName::parse("photos").unwrap()),
        key: None,
        query: crate::query::Query::parse("delete").unwrap(),
        headers: http::HeaderMap::new(),
        body: s3s::Body::empty(),
        trailers: None,
        identity: Identity {
            access_key: "AK".to_owned(),
            user: Some(UserId(1)),
            ..Identity::default()
        },
        row: Some(bucket(1, 2, 1)),
        address: crate::host::ClientAddress::default(),
        inherits_tags: false,
        copy_headers: None,
        object_facts: None,
        copied_source: None,
        authorized_generation: None,
        ignored_keys: None,
    }
}

fn unknown() -> Outcome {
    Err(CatalogError::OutcomeUnknown { group: GROUP })
}

fn no_leader() -> Outcome {
    Err(CatalogError::NoLeader { group: GROUP })
}

fn rejected(rejection: Rejection) -> Outcome {
    Ok(Response::Rejected(rejection))
}

#[tokio::test(start_paused = true)]
async fn without_an_outcome_the_answer_comes_in_time_and_says_what_is_known() {
    for (answer, code) in [(no_leader(), "SlowDown"), (unknown(), "ServiceUnavailable")] {
        let began = Instant::now();
        let (seen, outcome) = run(vec![answer]).await;
        let error = outcome.unwrap_err();
        assert_eq!((seen.len(), error.code()), (1, code), "only the catalog repeats");
        assert!(error.headers().contains_key("retry-after"));
        assert!(began.elapsed() <= ANSWERED_WITHIN, "it took {:?}", began.elapsed());
    }
    let (seen, outcome) = run(vec![Err(CatalogError::Stopped)]).await;
    assert_eq!((seen.len(), outcome.unwrap_err().code()), (1, "SlowDown"));
}

#[tokio::test(start_paused = true)]
async fn whatever_is_repeated_spends_from_one_deadline() {
    let seconds = Duration::from_secs(3);
    let stale = || rejected(Rejection::StaleConfig);
    let ahead = || rejected(Rejection::ConfigAhead);
    for answers in [vec![stale()], vec![ahead()], vec![ahead(), stale(), no_leader()]] {
        let began = Instant::now();
        let (_, outcome) = run_slowly_on_object(seconds, answers, Some(bucket(1, 2, 1))).await;
        assert!(outcome.unwrap_err().headers().contains_key("retry-after"));
        assert!(began.elapsed() <= ANSWERED_WITHIN, "it took {:?}", began.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn many_keys_without_a_leader_wait_together() {
    let (catalog, ctx) = world(Duration::ZERO, vec![no_leader()]);
    delete_a_thousand(&Arc::new(ctx)).await;
    assert_eq!(catalog.seen.lock().len(), 1000);
}

#[tokio::test(start_paused = true)]
async fn keys_of_other_shards_have_their_time_while_one_has_no_leader() {
    let (catalog, ctx) = world(Duration::ZERO, vec![rejected(Rejection::NoSuchKey)]);
    *catalog.leaderless.lock() = Some(GroupId(2));
    delete_a_thousand(&Arc::new(ctx)).await;
    let others = catalog.seen.lock().iter().filter(|command| command.group != GroupId(2)).count();
    assert!((1..1000).contains(&others), "both shards have keys");
    assert_eq!(*catalog.in_time.lock(), others);
}

/// Deletes as many keys as one request can name, and asserts that it takes no longer than allowed.
async fn delete_a_thousand(ctx: &Arc<Context>) {
    let keys: String = (0..1000).map(|n| format!("<Object><Key>{n}</Key></Object>")).collect();
    let body = s3s::Body::from(format!("<Delete>{keys}</Delete>"));
    let call = Call { body, ..call() };
    let began = Instant::now();
    delete_objects::handle(ctx, call).await.unwrap();
    assert!(began.elapsed() <= ANSWERED_WITHIN, "it took {:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_shard_that_is_behind_is_waited_for() {
    let (seen, outcome) = run(vec![rejected(Rejection::ConfigAhead), Ok(Response::Done)]).await;
    assert_eq!((seen.len(), outcome.unwrap()), (2, Response::Done));
    assert_eq!(seen[0], seen[1], "a repetition is the same command");
    let (_, outcome) = run(vec![rejected(Rejection::ConfigAhead)]).await;
    assert_eq!(outcome.unwrap(), Response::Rejected(Rejection::ConfigAhead), "but not for ever");
}

#[tokio::test(start_paused = true)]
async fn a_changed_bucket_is_read_and_checked_again() {
    let stale = || vec![rejected(Rejection::StaleConfig), Ok(Response::Done)];
    let (seen, outcome) = run_on_object(stale(), Some(bucket(1, 2, 1))).await;
    assert_eq!((seen, outcome.unwrap()), (2, Response::Done));
    let (seen, outcome) = run_on_object(stale(), Some(bucket(1, 2, 9))).await;
    assert_eq!((seen, outcome.unwrap_err().code()), (1, "AccessDenied"), "it changed hands");
    for gone in [None, Some(bucket(2, 1, 1))] {
        let (seen, outcome) = run_on_object(stale(), gone).await;
        assert_eq!((seen, outcome.unwrap_err().code()), (1, "NoSuchBucket"));
    }
    let (seen, outcome) =
        run_on_object(vec![rejected(Rejection::StaleConfig)], Some(bucket(1, 2, 1))).await;
    assert_eq!(
        (seen, outcome.unwrap_err().code()),
        (limits::STALE_CONFIG_ATTEMPTS_MAX, "SlowDown")
    );
}
