//! What the regions hold in the end: the same in each, all that was acknowledged, and nothing else.

use std::collections::{BTreeMap, BTreeSet};

use super::{Facts, Observation, seconds};
use crate::checker::{Violation, ViolationKind};
use crate::operation::Bytes;
use crate::regions::history::{Current, Ending, Kept, Operation, Outcome, Request, Stack};
use crate::regions::region::name;

pub(super) fn check(facts: &Facts<'_>) -> Vec<Violation> {
    let mut violations = lost(facts);
    violations.extend(Origins::check(facts));
    violations.extend(tags(facts));
    for ending in &facts.endings {
        let stacks = ending.keys.iter();
        violations.extend(stacks.filter_map(|(key, stack)| current(ending.region, key, stack)));
        violations.extend(differences(facts.endings[0], ending));
    }
    violations
}

/// How many acknowledged writes went with a region that was rolled back.
pub(super) fn forgotten(facts: &Facts<'_>) -> usize {
    let is_forgotten = |write: &Operation, version| {
        facts.may_be_undone(write.region, write.span, u64::MAX)
            && facts.endings.iter().all(|ending| find(ending, &write.key, version).is_none())
    };
    let writes = facts.operations.iter();
    writes.filter(|one| one.written().is_some_and(|version| is_forgotten(one, version))).count()
}

fn find<'a>(ending: &'a Ending, key: &str, version: &str) -> Option<&'a Kept> {
    ending.keys.get(key)?.versions.iter().find(|kept| kept.listed.version == version)
}

/// What any region has shown must be in all, unless that region may have forgotten it. This covers all
/// that a region wrote until its last recovery point: `recovery_points` demands that another one showed it.
fn lost(facts: &Facts<'_>) -> Vec<Violation> {
    let mut judged = BTreeSet::new();
    let mut violations = Vec::new();
    for Observation { region, span, key, version } in facts.observations() {
        if facts.may_be_undone(region, span, u64::MAX) || !judged.insert((key, version)) {
            continue;
        }
        let lacking = facts.endings.iter().filter(|ending| find(ending, key, version).is_none());
        let lacking: Vec<String> = lacking.map(|ending| name(ending.region)).collect();
        if !lacking.is_empty() {
            let (had, when, lacking) = (name(region), seconds(span.ended_ns), lacking.join(", "));
            let detail =
                format!("{had} had {version} at {when}; in the end it is not in {lacking}");
            violations.push(Violation::new(ViolationKind::Lost, key, detail));
        }
    }
    violations
}

/// A GET must answer with the first version of the list, and only that may be called the latest.
fn current(region: usize, key: &str, stack: &Stack) -> Option<Violation> {
    let Stack { versions, current } = stack;
    let Kept { listed, bytes, .. } = versions.first()?;
    let version = listed.version.clone();
    let first = match listed.etag {
        Some(_) => Current::Object { version, bytes: bytes.clone().ok()? },
        None => Current::Marker { version },
    };
    let region = name(region);
    if current.as_ref() != Ok(&first) {
        let detail =
            format!("in the end {region} lists {first:?} first, and a GET gives {current:?}");
        return Some(Violation::new(ViolationKind::Stale, key, detail));
    }
    let ids: BTreeSet<&str> = versions.iter().map(|kept| kept.listed.version.as_str()).collect();
    let wrong = match ids.len() == versions.len() {
        true if listed.is_latest && !versions[1..].iter().any(|kept| kept.listed.is_latest) => None,
        true => Some("does not call just the first version the latest"),
        false => Some("lists a version twice"),
    };
    Some(Violation::new(ViolationKind::Versions, key, format!("{region} {}", wrong?)))
}

/// For each key, the first line in which two regions differ: in id, time, entity tag, bytes or tag.
fn differences(one: &Ending, other: &Ending) -> Vec<Violation> {
    let keys: BTreeSet<&String> = one.keys.keys().chain(other.keys.keys()).collect();
    let difference = |key: &String| {
        let [ones, others] = [one, other]
            .map(|ending| ending.keys.get(key).map_or(&[][..], |stack| &stack.versions));
        let at = (0..ones.len().max(others.len())).find(|at| ones.get(*at) != others.get(*at))?;
        let detail = format!(
            "line {at} is {:?} in {}, and {:?} in {}",
            ones.get(at),
            name(one.region),
            others.get(at),
            name(other.region),
        );
        Some(Violation::new(ViolationKind::Diverged, key, detail))
    };
    keys.into_iter().filter_map(difference).collect()
}

/// A version has a tag that it was given, and none that was replaced for certain.
fn tags(facts: &Facts<'_>) -> Vec<Violation> {
    let mut taggings: BTreeMap<&str, Vec<(&Operation, &String)>> = BTreeMap::new();
    for operation in facts.operations.iter().filter(|one| one.outcome.may_have_effect()) {
        if let Request::Tag { version, tag } = &operation.request {
            taggings.entry(version).or_default().push((operation, tag));
        }
    }
    let is_lasting = |one: &Operation| {
        one.outcome.is_acknowledged() && !facts.may_be_undone(one.region, one.span, u64::MAX)
    };
    let mut violations = Vec::new();
    for (region, Kept { listed, bytes, tag }) in all_kept(facts) {
        let taggings = taggings.get(listed.version.as_str()).map_or(&[][..], Vec::as_slice);
        let lasting = taggings.iter().map(|(one, _)| *one).filter(|one| is_lasting(one));
        // Between regions, and after a request without an answer, either tag may be the later one.
        let is_replaced = |one: &Operation| {
            let follows = |next: &Operation| {
                next.region == one.region && one.span.ended_ns < next.span.began_ns
            };
            is_lasting(one) && lasting.clone().any(follows)
        };
        let is_right = match tag {
            Some(tag) => taggings.iter().any(|(one, given)| *given == tag && !is_replaced(one)),
            None => lasting.clone().next().is_none(),
        };
        if bytes.is_ok() && !is_right {
            let (region, version) = (name(region), &listed.version);
            let given: Vec<_> = taggings.iter().map(|(_, given)| given).collect();
            let detail = format!("{version} has the tag {tag:?} in {region}, and got {given:?}");
            violations.push(Violation::new(ViolationKind::Tags, &listed.key, detail));
        }
    }
    violations
}

fn all_kept<'a>(facts: &Facts<'a>) -> impl Iterator<Item = (usize, &'a Kept)> {
    facts.endings.iter().copied().flat_map(|ending| {
        ending.keys.values().flat_map(|stack| &stack.versions).map(|kept| (ending.region, kept))
    })
}

/// Pairs versions with the requests that made them. Each has one of the other at most.
#[derive(Default)]
struct Origins<'a> {
    /// The writes that may have had an effect, by the numbers of their bodies.
    writes: BTreeMap<u64, &'a Operation>,
    /// How many DELETEs of a key got no answer, and have no marker yet.
    unanswered_deletes: BTreeMap<&'a str, usize>,
    versions_of_bodies: BTreeMap<u64, &'a str>,
    /// The key of each version, and the number of its body unless it is a marker.
    contents: BTreeMap<&'a str, (&'a str, Option<u64>)>,
    violations: Vec<Violation>,
}

impl<'a> Origins<'a> {
    fn check(facts: &Facts<'a>) -> Vec<Violation> {
        let mut origins = Self::default();
        facts.operations.iter().for_each(|operation| origins.add(operation));
        for Operation { region, key, outcome, .. } in &facts.operations {
            match outcome {
                Outcome::Read(Current::Object { version, bytes }) => {
                    origins.object(*region, key, version, bytes);
                }
                Outcome::Read(Current::Marker { version }) => origins.marker(*region, key, version),
                _ => {}
            }
        }
        all_kept(facts).for_each(|(region, kept)| origins.kept(region, kept));
        origins.violations
    }

    fn add(&mut self, operation: &'a Operation) {
        let Operation { region, key, request, outcome, .. } = operation;
        let number = request.body().map(|body| body.number);
        if outcome.may_have_effect() {
            self.writes.extend(number.map(|number| (number, operation)));
        }
        if let (Request::Delete, Outcome::Unknown(_)) = (request, outcome) {
            *self.unanswered_deletes.entry(key).or_default() += 1;
        }
        if let Some(version) = operation.written() {
            self.versions_of_bodies.extend(number.map(|number| (number, version)));
            if self.contents.insert(version, (key, number)).is_some() {
                self.found(
                    ViolationKind::Versions,
                    *region,
                    key,
                    version,
                    "is the id of two writes",
                );
            }
        }
    }

    fn kept(&mut self, region: usize, Kept { listed, bytes, .. }: &'a Kept) {
        let (key, version) = (listed.key.as_str(), listed.version.as_str());
        match (&listed.etag, bytes) {
            (None, _) => self.marker(region, key, version),
            (Some(_), Err(why)) => {
                let detail = format!("cannot be read: {why}");
                self.found(ViolationKind::Unreadable, region, key, version, &detail);
            }
            (Some(etag), Ok(bytes)) => {
                let body =
                    self.object(region, key, version, bytes).and_then(|write| write.request.body());
                if body.is_some_and(|body| body.etag != *etag) {
                    let detail = "has the entity tag of other bytes";
                    self.found(ViolationKind::WrongBytes, region, key, version, detail);
                }
            }
        }
    }

    /// Returns the write that the bytes are of.
    fn object(
        &mut self,
        region: usize,
        key: &'a str,
        version: &'a str,
        bytes: &Bytes,
    ) -> Option<&'a Operation> {
        let number = if let Bytes::Body(number) = bytes { Some(*number) } else { None };
        let write = number.and_then(|number| self.writes.get(&number)).filter(|one| one.key == key);
        let (Some(number), Some(&write)) = (number, write) else {
            let detail = format!("has {bytes:?}, which nobody wrote to this key");
            self.found(ViolationKind::WrongBytes, region, key, version, &detail);
            return None;
        };
        if *self.contents.entry(version).or_insert((key, Some(number))) != (key, Some(number)) {
            let detail = "has the bytes of another write";
            self.found(ViolationKind::WrongBytes, region, key, version, detail);
            return None;
        }
        let first = *self.versions_of_bodies.entry(number).or_insert(version);
        if first != version {
            let detail = format!("is a second version of the write that made {first}");
            self.found(ViolationKind::Phantom, region, key, version, &detail);
        }
        Some(write)
    }

    fn marker(&mut self, region: usize, key: &'a str, version: &'a str) {
        let is_explained = match self.contents.get(version) {
            Some(known) => *known == (key, None),
            None => {
                self.contents.insert(version, (key, None));
                let unanswered = self.unanswered_deletes.entry(key).or_default();
                unanswered.checked_sub(1).map(|left| *unanswered = left).is_some()
            }
        };
        if !is_explained {
            let detail = "is a marker that no DELETE made";
            self.found(ViolationKind::Phantom, region, key, version, detail);
        }
    }

    fn found(&mut self, kind: ViolationKind, region: usize, key: &str, version: &str, what: &str) {
        let detail = format!("{version} in {} {what}", name(region));
        self.violations.push(Violation::new(kind, key, detail));
    }
}
