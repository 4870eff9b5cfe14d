//! Small histories of two regions and one key: a right one, and for each rule one that breaks it.

use super::*;
use crate::checker::ViolationKind::{
    Diverged, Lost, Order, Phantom, Refused, Stale, Tags, Unreadable, Versions, WrongBytes,
};
use crate::operation::{Body, Bytes};
use crate::regions::history::{Change, Current, Kept, Listed, RecoveryPoint, Stack, folder};

const KEY: &str = "0/key";

/// Version `vN` has body N and the time N. From 100 on they are markers.
fn kept(number: u64) -> Kept {
    let is_object = number < 100;
    let listed = Listed {
        key: KEY.to_owned(),
        version: format!("v{number}"),
        modified_ms: number.try_into().unwrap(),
        etag: is_object.then(|| format!("e{number}")),
        is_latest: false,
    };
    Kept {
        listed,
        bytes: Ok(if is_object { Bytes::Body(number) } else { Bytes::NotRead }),
        tag: None,
    }
}

fn current(number: u64) -> Current {
    let version = format!("v{number}");
    match number {
        ..100 => Current::Object { version, bytes: Bytes::Body(number) },
        _ => Current::Marker { version },
    }
}

/// Events follow each other, and none overlaps another.
#[derive(Clone, Default)]
struct Story(Vec<Event>);

impl Story {
    fn span(&self) -> Span {
        let began_ns = 10 * u64::try_from(self.0.len()).unwrap();
        Span { began_ns, ended_ns: began_ns + 5 }
    }

    fn call(mut self, region: usize, request: Request, outcome: Outcome) -> Self {
        let (span, key) = (self.span(), KEY.to_owned());
        self.0.push(Event::Operation(Operation { region, span, key, request, outcome }));
        self
    }

    fn try_write(self, region: usize, number: u64, outcome: Outcome) -> Self {
        let body = kept(number).listed.etag.map(|etag| Body { number, etag });
        self.call(region, body.map_or(Request::Delete, Request::Put), outcome)
    }

    fn write(self, region: usize, number: u64) -> Self {
        self.try_write(region, number, Outcome::Written(format!("v{number}")))
    }

    fn get(self, region: usize, number: u64) -> Self {
        self.call(region, Request::Get, Outcome::Read(current(number)))
    }

    fn tag(self, tag: &str, outcome: Outcome) -> Self {
        self.call(0, Request::Tag { version: "v1".to_owned(), tag: tag.to_owned() }, outcome)
    }

    fn look(
        mut self,
        region: usize,
        recovery_point: Option<RecoveryPoint>,
        new: &[u64],
        gone: &[u64],
    ) -> Self {
        let span = self.span();
        let recovery_points = recovery_point
            .into_iter()
            .map(|recovery_point| RecoveryPoint { read_ns: span.began_ns, ..recovery_point })
            .collect();
        let new = new.iter().map(|number| kept(*number).listed).collect();
        let gone = gone.iter().map(|number| format!("v{number}")).collect();
        let folders = BTreeMap::from([(folder(KEY).to_owned(), Change { new, gone })]);
        self.0.push(Event::Look(Look { region, span, recovery_points, folders }));
        self
    }

    /// Puts a region back to before so many events.
    fn rollback(mut self, region: usize, events: u64) -> Self {
        let at_ns = self.span().began_ns;
        self.0.push(Event::Rollback(Rollback { region, copied_ns: at_ns - 10 * events, at_ns }));
        self
    }

    fn ends_with(self, numbers: &[u64]) -> Vec<ViolationKind> {
        self.ends_changed(numbers, |_, _| {})
    }

    /// The kinds of violations if both regions end with these versions, newest first, but for a change.
    fn ends_changed(
        self,
        numbers: &[u64],
        change: impl Fn(usize, &mut Stack),
    ) -> Vec<ViolationKind> {
        let mut events = self.0;
        for region in 0..2 {
            let versions = numbers.iter().copied().map(kept).collect();
            let mut stack = Stack { versions, current: Ok(current(numbers[0])) };
            stack.versions[0].listed.is_latest = true;
            change(region, &mut stack);
            events.push(Event::Ending(Ending { region, keys: [(KEY.to_owned(), stack)].into() }));
        }
        let report = judge(&events);
        assert_eq!(report.verdict == Verdict::Fail, !report.violations.is_empty());
        assert_ne!(report.verdict, Verdict::Pass, "so short a story proves nothing");
        let mut kinds: Vec<_> = report.violations.iter().map(|found| found.kind).collect();
        kinds.dedup();
        kinds
    }
}

fn story() -> Story {
    Story::default().write(0, 1)
}

fn recovery_point(teller: Teller, until_ms: i64, except: usize) -> Option<RecoveryPoint> {
    Some(RecoveryPoint { teller, from: Some(0), until_ms, except, read_ns: 0 })
}

fn unknown() -> Outcome {
    Outcome::Unknown(String::new())
}

#[test]
fn writes_that_crossed_may_have_any_order_but_the_same_everywhere() {
    let crossed = story().write(1, 2);
    assert_eq!(crossed.clone().ends_with(&[2, 1]), []);
    assert_eq!(crossed.clone().ends_with(&[1, 2]), []);
    let swap = |region, stack: &mut Stack| stack.versions.swap(1, 1 + region);
    assert_eq!(crossed.write(0, 3).ends_changed(&[3, 2, 1], swap), [Diverged]);
}

#[test]
fn a_write_is_newer_than_all_that_its_region_had_shown() {
    assert_eq!(story().write(0, 100).ends_with(&[1, 100]), [Order]);
    assert_eq!(story().get(1, 1).write(1, 2).ends_with(&[1, 2]), [Order]);
    assert_eq!(story().look(1, None, &[1], &[]).write(1, 2).ends_with(&[1, 2]), [Order]);
}

#[test]
fn a_region_goes_back_only_as_far_as_it_was_rollback() {
    let read = story().write(0, 2).get(1, 2);
    assert_eq!(read.clone().get(1, 1).ends_with(&[2, 1]), [Stale]);
    let nothing = Outcome::Read(Current::Nothing);
    assert_eq!(read.clone().call(1, Request::Get, nothing).ends_with(&[2, 1]), [Stale]);
    assert_eq!(read.clone().rollback(1, 1).get(1, 1).ends_with(&[2, 1]), []);
    assert_eq!(read.clone().rollback(1, 0).get(1, 1).ends_with(&[2, 1]), [Stale]);
    assert_eq!(read.get(1, 1).rollback(1, 2).ends_with(&[2, 1]), [Stale]);
}

#[test]
fn the_first_version_of_the_list_is_the_current_one() {
    let both = story().write(1, 2);
    assert_eq!(
        both.clone().ends_changed(&[2, 1], |_, stack| stack.current = Ok(current(1))),
        [Stale]
    );
    let latest = |_, stack: &mut Stack| stack.versions[1].listed.is_latest = true;
    assert_eq!(both.ends_changed(&[2, 1], latest), [Versions]);
}

#[test]
fn only_what_no_other_region_had_goes_with_a_region_that_is_rollback() {
    let second = story().write(0, 2);
    assert_eq!(second.clone().ends_with(&[1]), [Lost]);
    assert_eq!(second.clone().rollback(0, 1).ends_with(&[1]), []);
    assert_eq!(second.clone().rollback(0, 0).ends_with(&[1]), [Lost]);
    assert_eq!(second.clone().rollback(1, 1).ends_with(&[1]), [Lost]);
    assert_eq!(second.look(1, None, &[2], &[]).rollback(0, 2).ends_with(&[1]), [Lost]);
}

#[test]
fn no_version_leaves_a_list_even_for_a_while() {
    let listed = story().look(1, None, &[1], &[]);
    assert_eq!(listed.clone().look(1, None, &[], &[1]).ends_with(&[1]), [Lost]);
    assert_eq!(listed.rollback(1, 1).look(1, None, &[], &[1]).ends_with(&[1]), []);
}

#[test]
fn every_version_has_a_request_of_its_own() {
    assert_eq!(story().ends_with(&[2, 1]), [WrongBytes]);
    assert_eq!(story().ends_with(&[100, 1]), [Phantom]);
    assert_eq!(story().try_write(0, 2, unknown()).ends_with(&[2, 1]), []);
    let unsent = Outcome::Failed(String::new());
    assert_eq!(story().try_write(0, 2, unsent).ends_with(&[2, 1]), [WrongBytes]);
    let deleted = story().try_write(0, 100, unknown());
    assert_eq!(deleted.clone().ends_with(&[100, 1]), []);
    assert_eq!(deleted.ends_with(&[101, 100, 1]), [Phantom]);
    assert_eq!(story().ends_with(&[1, 1]), [Versions]);
    let doubled = |_, stack: &mut Stack| stack.versions[1].listed.version = "v9".to_owned();
    assert_eq!(story().ends_changed(&[1, 1], doubled), [Phantom]);
    let same_id = Outcome::Written("v1".to_owned());
    assert!(story().try_write(1, 2, same_id).ends_with(&[1]).contains(&Versions));
}

#[test]
fn every_version_has_the_bytes_of_its_write() {
    let with = |bytes: Result<Bytes, String>| {
        story()
            .write(0, 2)
            .ends_changed(&[2, 1], |_, stack| stack.versions[1].bytes = bytes.clone())
    };
    assert_eq!(with(Ok(Bytes::Body(2))), [WrongBytes]);
    assert_eq!(with(Ok(Bytes::Foreign { size_bytes: 1, sha256: String::new() })), [WrongBytes]);
    assert_eq!(with(Err("404".to_owned())), [Unreadable]);
    let etag = |_, stack: &mut Stack| stack.versions[0].listed.etag = Some("e2".to_owned());
    assert_eq!(story().ends_changed(&[1], etag), [WrongBytes]);
}

#[test]
fn a_version_has_its_last_tag_or_one_that_got_no_answer() {
    let tagged = story().tag("a", Outcome::Tagged).tag("b", unknown()).tag("c", Outcome::Tagged);
    let with = |tag: Option<&str>| {
        tagged.clone().ends_changed(&[1], |_, stack| stack.versions[0].tag = tag.map(str::to_owned))
    };
    assert_eq!([with(Some("b")), with(Some("c"))], [[], []]);
    assert_eq!([with(Some("a")), with(Some("d")), with(None)], [[Tags]; 3]);
    let elsewhere = Request::Tag { version: "v1".to_owned(), tag: "d".to_owned() };
    let crossed = tagged.call(1, elsewhere, Outcome::Tagged);
    let former = |_, stack: &mut Stack| stack.versions[0].tag = Some("c".to_owned());
    assert_eq!(crossed.ends_changed(&[1], former), []);
}

#[test]
fn only_what_was_forgotten_may_be_refused() {
    let missing = || Outcome::Refused { status: 404, code: "NoSuchVersion".to_owned() };
    assert_eq!(story().tag("a", missing()).ends_with(&[1]), [Refused]);
    assert_eq!(story().rollback(0, 0).tag("a", missing()).ends_with(&[1]), [Refused]);
    assert_eq!(story().rollback(0, 1).tag("a", missing()).ends_with(&[1]), []);
}

#[test]
fn a_recovery_point_covers_its_very_millisecond_but_for_its_exceptions() {
    let with =
        |recovery_point| story().write(0, 2).look(1, recovery_point, &[1], &[]).ends_with(&[2, 1]);
    assert_eq!(with(recovery_point(Teller::Header, 1, 0)), []);
    assert_eq!(with(recovery_point(Teller::Header, 2, 0)), [ViolationKind::RecoveryPoint]);
    assert_eq!(with(recovery_point(Teller::Header, 2, 1)), []);
    let dated_back = story().look(1, recovery_point(Teller::Header, 2, 0), &[1], &[]).write(0, 2);
    assert_eq!(dated_back.ends_with(&[2, 1]), [ViolationKind::RecoveryPoint]);
}

#[test]
fn a_region_vouches_for_what_it_will_forget_and_not_for_what_it_has_forgotten() {
    let (second, recovery_point) =
        (story().write(0, 2).look(0, None, &[2], &[]), recovery_point(Teller::Receiver, 9, 0));
    let before = second.clone().look(1, recovery_point, &[1], &[]).rollback(0, 3);
    assert_eq!(before.ends_with(&[1]), [ViolationKind::RecoveryPoint]);
    assert_eq!(second.rollback(0, 2).look(1, recovery_point, &[1], &[]).ends_with(&[1]), []);
}

#[test]
fn a_senders_mark_may_be_stale_until_it_has_heard_from_a_region_that_was_rollback() {
    let with = |recovery_point| {
        story().rollback(1, 1).write(0, 2).look(1, recovery_point, &[2], &[]).ends_with(&[2, 1])
    };
    assert_eq!(with(recovery_point(Teller::Sender, 1, 0)), []);
    assert_eq!(with(recovery_point(Teller::Sender, 2, 0)), [ViolationKind::RecoveryPoint]);
    assert_eq!(with(recovery_point(Teller::Receiver, 1, 0)), [ViolationKind::RecoveryPoint]);
}
