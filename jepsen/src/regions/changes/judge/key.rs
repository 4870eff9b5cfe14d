//! The rules for one key.
//!
//! A change is *durable* if it was acknowledged, and its region was not lost before it could replicate
//! the change. Every region must show the latest durable change, or one that may be later still.

use super::{Facts, seconds};
use crate::checker::{Violation, ViolationKind};
use crate::operation::Bytes;
use crate::regions::changes::history::{
    Class, DaysPassed, Object, Operation, Request, Retention, Shown, View,
};
use crate::regions::history::{Current, Outcome};
use crate::regions::region::name;

/// Changes in two regions are ordered if so much time lies between them.
const ORDERED_AFTER_NS: u64 = 500_000_000;

pub(super) struct KeyHistory<'a> {
    facts: &'a Facts<'a>,
    key: &'a str,
    operations: &'a [&'a Operation],
}

impl<'a> KeyHistory<'a> {
    pub(super) fn new(facts: &'a Facts<'a>, key: &'a str) -> Self {
        let operations = facts.operations.get(key).map_or(&[][..], Vec::as_slice);

        Self { facts, key, operations }
    }

    /// When lifecycle rules began to apply to the key. All its operations are on one day.
    pub(super) fn aged_at(&self) -> Option<&'a DaysPassed> {
        let first = self.operations.first()?;

        self.facts.days.iter().copied().find(|days| first.span.began_ns < days.at_ns)
    }

    /// No valid request is refused, and no GET returns bytes that nobody wrote.
    pub(super) fn check_answers(&self) -> Vec<Violation> {
        let check = |operation: &Operation| match &operation.outcome {
            Outcome::Refused { status, code } if !self.may_be_refused(operation) => {
                let detail = format!("{} got {status} {code}", describe(operation));
                Some(self.violation(ViolationKind::Refused, detail))
            }
            Outcome::Read(Current::Object { version, bytes }) => {
                self.put_of(operation.region, version, bytes).err()
            }
            _ => None,
        };

        self.operations.iter().copied().filter_map(check).collect()
    }

    /// Checks what the regions show once nothing is pending.
    pub(super) fn check_views(&self, views: &[View]) -> Vec<Violation> {
        let nothing = Shown::default();
        let all: Vec<&Shown> =
            views.iter().map(|view| view.get(self.key).unwrap_or(&nothing)).collect();
        let mut violations = Vec::new();

        if let Some(other) = all.iter().position(|shown| shown.current != all[0].current) {
            let detail = format!(
                "{} has {:?}, and {} has {:?}",
                name(0),
                all[0].current,
                name(other),
                all[other].current
            );
            violations.push(self.violation(ViolationKind::Diverged, detail));
        }

        let other = all.iter().position(|shown| shown.listed != all[0].listed);
        if let Some(other) = other.filter(|_| self.facts.are_sites) {
            let detail = format!(
                "{} lists {:?}, and {} lists {:?}",
                name(0),
                all[0].listed,
                name(other),
                all[other].listed
            );
            violations.push(self.violation(ViolationKind::Diverged, detail));
        }

        for (region, shown) in all.into_iter().enumerate() {
            violations.extend(self.check_list(region, &shown.listed));
            match &shown.current {
                Some(object) => violations.extend(self.check_object(region, object)),
                None => violations.extend(self.check_absence(region)),
            }
        }
        violations
    }

    /// Removed versions stay removed, and all others stay unless a lifecycle rule applies.
    fn check_list(&self, region: usize, listed: &[String]) -> Vec<Violation> {
        let has = |version: &str| listed.iter().any(|own| own == version);
        let mut violations = Vec::new();

        for operation in self.durable() {
            let has_returned = match &operation.request {
                Request::Undelete { marker } => has(marker),
                Request::Erase { version } => {
                    operation.region == region && has(version) && !self.is_forgotten(operation)
                }
                _ => false,
            };
            if has_returned {
                let detail = format!("{} lists it after {}", name(region), describe(operation));
                violations.push(self.violation(ViolationKind::Resurrected, detail));
            }

            if let Some(version) = operation.written()
                && Class::of(self.key) != Class::Expiring
                && !has(version)
                && !self.may_be_removed(version)
                && !self.may_expire_alone(operation)
            {
                let detail = format!("{} does not list {}", name(region), describe(operation));
                violations.push(self.violation(ViolationKind::Lost, detail));
            }
        }
        violations
    }

    fn check_object(&self, region: usize, object: &Object) -> Vec<Violation> {
        let put = match self.put_of(region, &object.version, &object.bytes) {
            Ok(put) => put,
            Err(violation) => return vec![violation],
        };
        let mut violations = Vec::new();
        let mut report = |kind, what: String| {
            let detail = format!("{} serves {} {what}", name(region), object.version);
            violations.push(self.violation(kind, detail));
        };

        if let Some(later) = self.surviving().find(|write| self.precedes(put, write)) {
            report(ViolationKind::Order, format!("although {} is later", describe(later)));
        }
        if Class::of(self.key) == Class::Temporary && self.aged_at().is_some() {
            report(ViolationKind::Resurrected, "although it has expired".to_owned());
        }

        let tags = self.changes(|request| match request {
            Request::Tag { version, tag } if *version == object.version => Some(Some(tag.clone())),
            _ => None,
        });
        if !self.is_latest(&object.tag, &None, &tags) {
            report(ViolationKind::Tags, format!("with the tag {:?}", object.tag));
        }

        let holds = self.changes(|request| match request {
            Request::Hold { version, is_on } if *version == object.version => Some(*is_on),
            _ => None,
        });
        if !self.is_latest(&object.is_held, &false, &holds) {
            report(ViolationKind::Locks, format!("with the legal hold {}", object.is_held));
        }

        if !self.is_retention_right(object) {
            report(ViolationKind::Locks, format!("with the retention {:?}", object.retention));
        }
        violations
    }

    /// A key without a current object needs a DELETE that may be the last write.
    fn check_absence(&self, region: usize) -> Option<Violation> {
        if Class::of(self.key) == Class::Temporary && self.aged_at().is_some() {
            return None;
        }
        let is_undeleted = |marker: &str| {
            self.durable().any(|one| one.request == Request::Undelete { marker: marker.to_owned() })
        };
        let may_be_last = |delete: &Operation| {
            delete.request == Request::Delete
                && !delete.written().is_some_and(is_undeleted)
                && !self.surviving().any(|write| self.precedes(delete, write))
        };
        if self.possible().any(may_be_last) {
            return None;
        }

        let put = self.surviving().filter(|write| write.request != Request::Delete).last()?;
        let detail = format!("{} has no current object after {}", name(region), describe(put));
        Some(self.violation(ViolationKind::Lost, detail))
    }

    /// The latest change wins, except that COMPLIANCE retention is never shortened or replaced.
    fn is_retention_right(&self, object: &Object) -> bool {
        let changes = self.retentions(&object.version);
        let compliance = |(operation, retention): &(&'a Operation, Option<Retention>)| {
            retention.filter(|retention| retention.is_compliance).map(|found| (*operation, found))
        };

        let required = changes.iter().filter_map(compliance).filter(|one| self.is_durable(one.0));
        let required_s = required.map(|(_, retention)| retention.until_s).max();

        match object.retention.filter(|retention| retention.is_compliance) {
            Some(shown) => {
                Some(shown.until_s) >= required_s && changes.iter().any(|one| one.1 == Some(shown))
            }
            None => required_s.is_none() && self.is_latest(&object.retention, &None, &changes),
        }
    }

    /// Only a request that would weaken COMPLIANCE retention may be refused.
    fn may_be_refused(&self, operation: &Operation) -> bool {
        let Request::Retain { version, retention: wanted } = &operation.request else {
            return false;
        };
        let is_stronger = |other: Retention| {
            other.is_compliance && (!wanted.is_compliance || other.until_s > wanted.until_s)
        };

        self.retentions(version).iter().any(|(_, other)| other.is_some_and(is_stronger))
    }

    fn retentions(&self, of: &str) -> Vec<(&'a Operation, Option<Retention>)> {
        self.changes(|request| match request {
            Request::Retain { version, retention } if version == of => Some(Some(*retention)),
            _ => None,
        })
    }

    /// The operations that may have set some property, each with its value.
    fn changes<T>(&self, value: impl Fn(&Request) -> Option<T>) -> Vec<(&'a Operation, T)> {
        self.possible().filter_map(|one| Some((one, value(&one.request)?))).collect()
    }

    /// Whether a value is from a change that no durable one follows, or from before all changes.
    fn is_latest<T: PartialEq>(&self, shown: &T, initial: &T, changes: &[(&Operation, T)]) -> bool {
        let durable = || changes.iter().map(|one| one.0).filter(|one| self.is_durable(one));
        let is_replaced = |change: &Operation| durable().any(|later| self.precedes(change, later));

        (shown == initial && durable().next().is_none())
            || changes.iter().any(|(change, value)| value == shown && !is_replaced(change))
    }

    /// The PUT that has made a version.
    fn put_of(&self, region: usize, id: &str, bytes: &Bytes) -> Result<&'a Operation, Violation> {
        let is_it = |one: &&Operation| {
            matches!(&one.request, Request::Put(body) if *bytes == Bytes::Body(body.number))
                && one.written().is_none_or(|written| written == id)
        };

        self.possible().find(is_it).ok_or_else(|| {
            let detail = format!("{} serves {id} with {bytes:?}, which no PUT wrote", name(region));
            self.violation(ViolationKind::WrongBytes, detail)
        })
    }

    /// The durable versions and delete markers that neither a client nor a rule may have removed.
    fn surviving(&self) -> impl Iterator<Item = &'a Operation> {
        let expired_at = self.aged_at().filter(|_| Class::of(self.key) == Class::Expiring);

        self.durable().filter(move |write| {
            write.written().is_some_and(|version| {
                !self.may_be_removed(version)
                    && expired_at.is_none_or(|days| days.latest.contains(version))
            })
        })
    }

    /// As at AWS, a rule that expires current objects also removes delete markers that hide nothing.
    fn may_expire_alone(&self, write: &Operation) -> bool {
        let is_hidden =
            |put: &Operation| matches!(put.request, Request::Put(_)) && self.precedes(put, write);

        Class::of(self.key) == Class::Temporary
            && self.aged_at().is_some()
            && write.request == Request::Delete
            && !self.durable().any(is_hidden)
    }

    fn may_be_removed(&self, id: &str) -> bool {
        self.possible().any(|one| match &one.request {
            Request::Undelete { marker: version } | Request::Erase { version } => version == id,
            _ => false,
        })
    }

    /// Whether one change is earlier than another for certain. A request without an answer may take
    /// effect at any time.
    fn precedes(&self, earlier: &Operation, later: &Operation) -> bool {
        let began_ns = later.span.began_ns;
        let is_remembered = |one: &Operation| {
            one.region == later.region && one.span.ended_ns < began_ns && !self.is_forgotten(one)
        };
        let has_read_it = |one: &Operation| match (&one.outcome, earlier.written()) {
            (Outcome::Read(current), Some(id)) => current.version() == Some(id),
            _ => false,
        };

        earlier.outcome.is_acknowledged()
            && (earlier.span.ended_ns + ORDERED_AFTER_NS < began_ns
                || is_remembered(earlier)
                || self.possible().any(|one| has_read_it(one) && is_remembered(one)))
    }

    fn possible(&self) -> impl Iterator<Item = &'a Operation> {
        self.operations.iter().copied().filter(|one| one.outcome.may_have_effect())
    }

    fn durable(&self) -> impl Iterator<Item = &'a Operation> {
        self.possible().filter(|one| self.is_durable(one))
    }

    fn is_durable(&self, Operation { region, span, outcome, .. }: &Operation) -> bool {
        let mut losses = self.facts.losses.iter().filter(|loss| loss.region == *region);

        outcome.is_acknowledged()
            && !losses.any(|loss| (loss.replicated_ns..loss.at_ns).contains(&span.ended_ns))
    }

    /// Whether its own region has lost the metadata of an operation.
    fn is_forgotten(&self, Operation { region, span, .. }: &Operation) -> bool {
        let mut losses = self.facts.losses.iter().filter(|loss| loss.region == *region);

        losses.any(|loss| (loss.kept_ns..loss.at_ns).contains(&span.ended_ns))
    }

    fn violation(&self, kind: ViolationKind, detail: String) -> Violation {
        Violation::new(kind, self.key, detail)
    }
}

fn describe(operation: &Operation) -> String {
    let subject = match &operation.request {
        Request::Put(_) | Request::Delete | Request::Get => {
            operation.written().unwrap_or("the key")
        }
        Request::Undelete { marker: version }
        | Request::Erase { version }
        | Request::Tag { version, .. }
        | Request::Retain { version, .. }
        | Request::Hold { version, .. } => version,
    };

    format!(
        "the {} of {subject} in {} at {}",
        operation.request.name(),
        name(operation.region),
        seconds(operation.span.began_ns)
    )
}
