//! Temporary keys, where time or a single request is what matters. Real clients try the rest.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use vaultaire_proto::{Clock, TimeMs};

use crate::auth::TOKEN;
use crate::test_support::sign::Keys;
use crate::test_support::world::{RealClock, World};

const MINUTE_MS: u64 = 60_000;

/// It begins ten minutes behind the clients' clock, and has advanced by so many milliseconds.
#[derive(Debug, Default)]
struct FastClock(AtomicU64);

impl Clock for FastClock {
    fn now(&self) -> TimeMs {
        TimeMs(RealClock.now().0 - 10 * MINUTE_MS + self.0.load(Ordering::Relaxed))
    }
}

#[tokio::test]
async fn a_session_ends_when_it_expires() {
    let clock = Arc::new(FastClock::default());
    let world = World::with_clock(clock.clone()).await;
    let mut ask = world.post("/").body("Action=GetSessionToken&DurationSeconds=900");
    ask.scope.service = "sts";
    let answer = ask.await.expect(200);
    let field = |name| answer.tag(name).unwrap();
    let keys = Keys { access: field("AccessKeyId"), secret: field("SecretAccessKey") };
    let list = || world.get("/").by(&keys).header(TOKEN, field("SessionToken"));
    clock.0.store(10 * MINUTE_MS, Ordering::Relaxed);
    list().await.expect(200);
    clock.0.store(16 * MINUTE_MS, Ordering::Relaxed);
    list().await.refused(400, "ExpiredToken");
    world.get("/").await.expect(200);
}

#[tokio::test]
async fn s3_control_gets_the_answer_after_which_terraform_asks_s3() {
    let world = World::with_bucket("photos").await;
    let tags = world.get("/v20180820/tags/arn%3Aaws%3As3%3A%3A%3Aphotos");
    let answer = tags.header("x-amz-account-id", "000000000001").await.expect(405);
    assert!(answer.text().contains("<ErrorResponse"));
    assert_eq!(answer.tag("Code").as_deref(), Some("MethodNotAllowed"));
}
