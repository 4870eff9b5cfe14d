//! Short histories of one key, each with endings that are right and endings that are wrong.

use super::judge;
use crate::checker::ViolationKind::{
    self, Diverged, Locks, Lost, Order, Refused, Resurrected, Switchover, Tags,
};
use crate::operation::{Body, Bytes};
use crate::regions::changes::history::{
    self, DaysPassed, Difference, Event, Loss, Object, Operation, Request, Retention, Shown, View,
};
use crate::regions::history::{Outcome, Span};

const SECOND_NS: u64 = 1_000_000_000;

/// Each event is one second after the one before it.
#[derive(Clone)]
struct Story {
    key: &'static str,
    events: Vec<Event>,
}

impl Story {
    /// Region 0 writes version 1.
    fn of(key: &'static str) -> Self {
        Self { key, events: Vec::new() }.put(0, 1)
    }

    fn now_ns(&self) -> u64 {
        (self.events.len() as u64 + 1) * SECOND_NS
    }

    fn answer(mut self, region: usize, request: Request, outcome: Outcome) -> Self {
        let span = Span { began_ns: self.now_ns(), ended_ns: self.now_ns() + 1 };
        let key = self.key.to_owned();

        self.events.push(Event::Operation(Operation { region, span, key, request, outcome }));
        self
    }

    fn change(self, region: usize, request: Request) -> Self {
        self.answer(region, request, Outcome::Changed)
    }

    fn put(self, region: usize, number: u64) -> Self {
        let body = Body { number, etag: String::new() };

        self.answer(region, Request::Put(body), Outcome::Written(number.to_string()))
    }

    fn delete(self) -> Self {
        self.answer(0, Request::Delete, Outcome::Written("m".to_owned()))
    }

    fn undelete(self) -> Self {
        self.change(0, Request::Undelete { marker: "m".to_owned() })
    }

    fn retain(self, region: usize, retention: Retention) -> Self {
        self.change(region, Request::Retain { version: "1".to_owned(), retention })
    }

    fn pass_days(mut self, latest: &[&str]) -> Self {
        let latest = latest.iter().map(|&id| id.to_owned()).collect();

        self.events.push(Event::DaysPassed(DaysPassed { at_ns: self.now_ns(), latest }));
        self
    }

    fn lose(mut self, region: usize, replicated_ns: u64) -> Self {
        let at_ns = self.now_ns();

        self.events.push(Event::Loss(Loss { region, kept_ns: 0, replicated_ns, at_ns }));
        self
    }

    fn ends(&self, regions: [Shown; 2]) -> Vec<ViolationKind> {
        let views = regions.map(|shown| View::from([(self.key.to_owned(), shown)])).to_vec();
        let prefixes = vec![String::new()];

        self.with(Event::Settled { at_ns: self.now_ns(), prefixes, views })
    }

    fn ends_alike(&self, listed: &[&str], current: Option<Object>) -> Vec<ViolationKind> {
        self.ends([shown(listed, current.clone()), shown(listed, current)])
    }

    fn with(&self, last: Event) -> Vec<ViolationKind> {
        let events = [&self.events[..], &[last]].concat();

        judge(&events).violations.iter().map(|violation| violation.kind).collect()
    }
}

fn object(number: u64) -> Object {
    let bytes = Bytes::Body(number);

    Object { version: number.to_string(), bytes, tag: None, retention: None, is_held: false }
}

fn shown(listed: &[&str], current: Option<Object>) -> Shown {
    Shown { listed: listed.iter().map(|&id| id.to_owned()).collect(), current }
}

#[test]
fn an_undelete_must_reach_every_region() {
    let story = Story::of("plain/k").delete().undelete();
    let only_here = [shown(&["1"], Some(object(1))), shown(&["m", "1"], None)];

    assert_eq!(story.ends_alike(&["1"], Some(object(1))), []);
    assert_eq!(story.ends(only_here), [Diverged, Resurrected, Lost]);
}

#[test]
fn a_version_may_expire_everywhere_only_if_it_was_noncurrent_everywhere() {
    let story = Story::of("expiring/k").delete().undelete();

    assert_eq!(story.clone().pass_days(&["1", "m"]).ends_alike(&[], None), [Lost]);
    assert_eq!(story.pass_days(&["m"]).ends_alike(&[], None), []);
}

#[test]
fn a_deleted_object_does_not_return_when_its_marker_expires() {
    let story = Story::of("expiring/k").delete().pass_days(&["m"]);

    assert_eq!(story.ends_alike(&[], None), []);
    assert_eq!(story.ends_alike(&["1"], Some(object(1))), [Order]);
}

#[test]
fn a_rule_for_current_objects_removes_only_markers_that_hide_nothing() {
    let lone = Story { key: "temporary/k", events: Vec::new() }.delete();
    let hiding = Story::of("temporary/k").delete();

    assert_eq!(lone.ends_alike(&[], None), [Lost]);
    assert_eq!(lone.pass_days(&[]).ends_alike(&[], None), []);
    assert_eq!(hiding.pass_days(&[]).ends_alike(&["1"], None), [Lost]);
}

#[test]
fn a_write_in_a_rebuilt_region_is_newer_than_the_versions_that_return() {
    let story = Story::of("plain/k").lose(0, 2 * SECOND_NS).put(0, 2);

    assert_eq!(story.ends_alike(&["2", "1"], Some(object(2))), []);
    assert_eq!(story.ends_alike(&["1", "2"], Some(object(1))), [Order]);
}

#[test]
fn only_writes_that_were_not_replicated_may_be_lost_with_their_region() {
    let story = Story::of("plain/k").put(0, 2).lose(0, 2 * SECOND_NS);

    assert_eq!(story.ends_alike(&["1"], Some(object(1))), []);
    assert_eq!(story.ends_alike(&[], None), [Lost]);
}

#[test]
fn an_erased_version_returns_only_to_a_region_that_lost_its_metadata() {
    let erase = Request::Erase { version: "1".to_owned() };
    let story = Story::of("erased/k").put(0, 2).change(0, erase);

    assert_eq!(
        story.ends([shown(&["2"], Some(object(2))), shown(&["2", "1"], Some(object(2)))]),
        []
    );
    assert_eq!(story.ends_alike(&["2", "1"], Some(object(2))), [Resurrected]);
    assert_eq!(story.lose(0, 4 * SECOND_NS).ends_alike(&["2", "1"], Some(object(2))), []);
}

#[test]
fn the_latest_tag_and_legal_hold_win() {
    let hold = |is_on| Request::Hold { version: "1".to_owned(), is_on };
    let tag = Request::Tag { version: "1".to_owned(), tag: "t".to_owned() };
    let story = Story::of("locked/k").change(0, hold(true)).change(1, hold(false)).change(1, tag);
    let tagged = Object { tag: Some("t".to_owned()), ..object(1) };

    assert_eq!(story.ends_alike(&["1"], Some(tagged.clone())), []);
    assert_eq!(story.ends_alike(&["1"], Some(Object { is_held: true, ..tagged })), [Locks]);
    assert_eq!(story.ends_alike(&["1"], Some(object(1))), [Tags]);
}

#[test]
fn a_later_retention_shortens_governance_but_not_compliance() {
    for is_compliance in [false, true] {
        let long = Retention { is_compliance, until_s: 9 };
        let short = Retention { is_compliance, until_s: 5 };
        let story = Story::of("locked/k").retain(0, long).retain(1, short);
        let ends = |retention| {
            story.ends_alike(&["1"], Some(Object { retention: Some(retention), ..object(1) }))
        };

        assert_eq!(ends(if is_compliance { long } else { short }), []);
        assert_eq!(ends(if is_compliance { short } else { long }), [Locks]);
    }
}

#[test]
fn a_retention_is_refused_only_below_compliance() {
    for (is_compliance, expected) in [(true, vec![]), (false, vec![Refused])] {
        let retention = Retention { is_compliance: false, until_s: 5 };
        let refused = Outcome::Refused { status: 403, code: "AccessDenied".to_owned() };
        let story = Story::of("locked/k")
            .retain(0, Retention { is_compliance, until_s: 9 })
            .answer(0, Request::Retain { version: "1".to_owned(), retention }, refused);

        assert_eq!(story.with(Event::Wanted(Default::default())), expected);
    }
}

#[test]
fn after_a_switchover_only_an_object_that_is_due_to_expire_may_differ() {
    let switch = |story: Story| {
        let key = story.key.to_owned();
        let differences = vec![Difference { key, source: Some(object(1)), destination: None }];
        let at_ns = story.now_ns();

        story.with(Event::Switchover(history::Switchover {
            from: 0,
            to: 1,
            at_ns,
            keys_compared: 1,
            differences,
        }))
    };

    assert_eq!(switch(Story::of("plain/k").pass_days(&[])), [Switchover]);
    assert_eq!(switch(Story::of("temporary/k")), [Switchover]);
    assert_eq!(switch(Story::of("temporary/k").pass_days(&[])), []);
}
