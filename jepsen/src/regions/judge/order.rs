//! Holds what each region answered against its final list: no write sorts below a version that the
//! region had shown before, and no GET goes back behind one.

use std::collections::BTreeMap;

use super::{Facts, Observation, seconds};
use crate::checker::{Violation, ViolationKind};
use crate::regions::history::{Ending, Operation, Outcome};
use crate::regions::region::name;

/// The place of "no such key" in a list whose newest version has place 0.
const NOTHING: usize = usize::MAX;

pub(super) fn check(facts: &Facts<'_>) -> Vec<Violation> {
    facts.endings.iter().flat_map(|ending| check_region(facts, ending)).collect()
}

/// Versions that the final list lacks have no place. `contents` says whether they may be missing.
fn check_region(facts: &Facts<'_>, ending: &Ending) -> Vec<Violation> {
    let lines = ending.keys.values().flat_map(|stack| stack.versions.iter().zip(0..));
    let places: BTreeMap<&str, usize> =
        lines.map(|(kept, place)| (kept.listed.version.as_str(), place)).collect();
    let mut shown: BTreeMap<&str, Vec<(usize, Observation<'_>)>> = BTreeMap::new();
    for observation in
        facts.observations().filter(|observation| observation.region == ending.region)
    {
        let placed = places.get(observation.version).map(|place| (*place, observation));
        shown.entry(observation.key).or_default().extend(placed);
    }
    let violation = |operation: &Operation| {
        let Operation { region, span, key, outcome, .. } = operation;
        let (kind, did, version) = match outcome {
            Outcome::Read(current) => {
                (ViolationKind::Stale, "answered a GET with", current.version())
            }
            _ => (ViolationKind::Order, "wrote", Some(operation.written()?)),
        };
        let place = version.map_or(Some(NOTHING), |version| places.get(version).copied())?;
        let (_, newer) = shown.get(key.as_str())?.iter().find(|(shown_place, shown)| {
            *shown_place < place
                && shown.span.ended_ns < span.began_ns
                && !facts.may_be_undone(*region, shown.span, span.ended_ns)
        })?;
        let detail = format!(
            "{} {did} {} at {}, and had shown the newer {} at {}",
            name(*region),
            version.unwrap_or("nothing"),
            seconds(span.began_ns),
            newer.version,
            seconds(newer.span.ended_ns),
        );
        Some(Violation::new(kind, key, detail))
    };
    let own = facts.operations.iter().filter(|operation| operation.region == ending.region);
    own.copied().filter_map(violation).collect()
}
