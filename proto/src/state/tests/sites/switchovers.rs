//! The write blocks of switchovers, of one bucket and of a whole site.

use super::pair;
use super::world::{Site, exchange};
use crate::command::Operation;
use crate::command::changes::BucketChange;
use crate::id::BucketId;
use crate::level::SWITCHOVER_LEVEL;
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::switchover::{
    BLOCK_MARGIN_MS, SwitchoverChange, SwitchoverPlan, SwitchoverProgress,
};
use crate::site::change::SiteChange;
use crate::time::TimeMs;

const TIMEOUT_MS: u64 = 300_000;
const SITE: Option<BucketId> = None;
const SUPERSEDED: Response = Response::Rejected(Rejection::Superseded);

fn upgraded_pair() -> [Site; 2] {
    let mut sites = pair();
    sites[0].accepts(Operation::RaiseCommandLevel { command_level: SWITCHOVER_LEVEL });
    sites
}

fn begin(hold_ms: u64) -> SwitchoverChange {
    let plan = SwitchoverPlan {
        to: "us".to_owned(),
        hold_ms,
        timeout_ms: TIMEOUT_MS,
        compares: true,
        ignores_uploads: false,
    };
    SwitchoverChange::Begin { plan }
}

fn succeed() -> SwitchoverChange {
    SwitchoverChange::Succeed { progress: SwitchoverProgress::default() }
}

fn fail() -> SwitchoverChange {
    SwitchoverChange::Fail { failure: "the buckets differ".to_owned() }
}

impl Site {
    fn step(&mut self, bucket: Option<BucketId>, id: u64, change: SwitchoverChange) -> Response {
        self.run(Operation::ChangeSwitchover { bucket, id, change })
    }

    /// Begins a switchover, and takes it to the phase in which writes are blocked.
    fn block(&mut self, bucket: Option<BucketId>, id: u64, hold_ms: u64) {
        for change in [begin(hold_ms), SwitchoverChange::BlockWrites] {
            assert_eq!(self.step(bucket, id, change), Response::Done);
        }
    }

    fn is_blocked(&self, name: &str) -> bool {
        self.bucket(name).unwrap().rules.writes_blocked_until() > Some(TimeMs(self.control.now))
    }

    fn scopes(&self) -> [Option<BucketId>; 2] {
        [SITE, Some(self.bucket("photos").unwrap().id)]
    }
}

#[test]
fn a_failure_ends_only_its_own_block() {
    let [mut eu, _] = upgraded_pair();
    for scope in eu.scopes() {
        eu.block(scope, 1, u64::MAX);
        assert!(eu.is_blocked("photos"));
        assert_eq!(eu.step(scope, 2, begin(0)), Response::Rejected(Rejection::AlreadyExists));
        eu.step(scope, 1, fail());
        assert!(!eu.is_blocked("photos"));

        eu.block(scope, 2, u64::MAX);
        eu.step(scope, 2, succeed());
        for (id, end) in [(3, fail()), (4, succeed())] {
            eu.block(scope, id, 0);
            assert_eq!(eu.step(scope, id, end), Response::Done);
            assert!(eu.is_blocked("photos"), "clients have moved after the first success");
        }

        assert_eq!(eu.step(scope, 2, SwitchoverChange::Cancel), SUPERSEDED);
        eu.step(scope, 4, SwitchoverChange::Cancel);
        assert!(!eu.is_blocked("photos"));
    }
}

#[test]
fn no_switchover_succeeds_after_its_block_has_ended() {
    let [mut eu, _] = upgraded_pair();
    let bucket = eu.bucket("photos").unwrap().id;
    eu.block(Some(bucket), 1, 0);
    eu.accepts(Operation::ChangeBucket { bucket, change: BucketChange::BlockWrites(None) });
    assert_eq!(eu.step(Some(bucket), 1, succeed()), SUPERSEDED);

    for scope in eu.scopes() {
        eu.block(scope, 2, u64::MAX);
        eu.step(scope, 2, SwitchoverChange::Cancel);
        assert_eq!(eu.step(scope, 2, succeed()), SUPERSEDED);

        eu.block(scope, 3, u64::MAX);
        eu.control.now += TIMEOUT_MS + BLOCK_MARGIN_MS;
        assert_eq!(eu.step(scope, 3, succeed()), SUPERSEDED);
        assert!(!eu.is_blocked("photos"));
    }
}

#[test]
fn the_block_of_a_site_covers_exactly_its_shared_buckets() {
    let mut sites = upgraded_pair();
    sites[0].block(SITE, 1, u64::MAX);
    sites[0].step(SITE, 1, succeed());

    sites[0].add_bucket("ann", "here");
    sites[1].add_bucket("ann", "there");
    exchange(&mut sites);
    for name in ["photos", "here", "there"] {
        assert!(sites[0].is_blocked(name) && !sites[1].is_blocked(name), "{name}");
    }

    sites[1].change(SiteChange::Exclude { bucket: "here".to_owned() });
    exchange(&mut sites);
    assert!(!sites[0].is_blocked("here") && sites[0].is_blocked("there"));

    sites[0].change(SiteChange::Remove { name: "eu".to_owned() });
    assert!(sites[0].is_blocked("photos") && sites[0].is_blocked("there"));

    sites[0].step(SITE, 1, SwitchoverChange::Cancel);
    assert!(!sites[0].is_blocked("photos") && !sites[0].is_blocked("there"));
}
