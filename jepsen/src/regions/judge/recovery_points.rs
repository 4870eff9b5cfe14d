//! Holds each recovery point against the lists that were read after it: all that was acknowledged with a
//! `LastModified` up to the recovery point must be in them, even if it was written later. No version may leave a list.

use std::collections::{BTreeMap, BTreeSet};

use super::{Facts, seconds};
use crate::checker::{Violation, ViolationKind};
use crate::regions::history::{Change, Look, Operation, RecoveryPoint, Teller, folder};
use crate::regions::region::name;

/// An acknowledged write that some list has dated.
struct Dated<'a> {
    write: &'a Operation,
    version: &'a str,
    modified_ms: i64,
}

/// A folder of a region, as it was last listed.
#[derive(Default)]
struct Folder<'a> {
    versions: BTreeSet<&'a str>,
    began_ns: u64,
}

/// Returns how many marks were held against some write.
pub(super) fn check(facts: &Facts<'_>, violations: &mut Vec<Violation>) -> BTreeMap<Teller, u64> {
    let writes = dated_writes(facts);
    let mut listed: BTreeMap<(usize, &str), Folder<'_>> = BTreeMap::new();
    let mut checked = BTreeMap::new();
    for look in &facts.looks {
        let mut candidates = Vec::new();
        for (prefix, change) in &look.folders {
            let folder = listed.entry((look.region, prefix)).or_default();
            violations.extend(folder.follow(facts, look, prefix, change));
            let writes = writes.get(prefix.as_str()).into_iter().flatten();
            candidates.extend(writes.map(|dated| (dated, folder.versions.contains(dated.version))));
        }
        for recovery_point in look
            .recovery_points
            .iter()
            .filter(|recovery_point| can_know(facts, &writes, look, recovery_point))
        {
            let covered =
                candidates.iter().filter(|(dated, _)| covers(facts, look, recovery_point, dated));
            let covered: Vec<_> = covered.collect();
            if !covered.is_empty() {
                *checked.entry(recovery_point.teller).or_default() += 1;
            }
            let absent = covered.iter().filter(|(_, is_there)| !is_there).map(|(dated, _)| *dated);
            violations.extend(untrue(look, recovery_point, &absent.collect::<Vec<_>>()));
        }
    }
    checked
}

/// By folder. No answer to a write has its time to the millisecond.
fn dated_writes<'a>(facts: &Facts<'a>) -> BTreeMap<&'a str, Vec<Dated<'a>>> {
    let changes = facts.looks.iter().flat_map(|look| look.folders.values());
    let stacks = facts.endings.iter().flat_map(|ending| ending.keys.values());
    let kept = stacks.flat_map(|stack| &stack.versions).map(|kept| &kept.listed);
    let lines = changes.flat_map(|change| &change.new).chain(kept);
    let times: BTreeMap<&str, i64> =
        lines.map(|line| (line.version.as_str(), line.modified_ms)).collect();
    let mut writes: BTreeMap<&str, Vec<Dated<'_>>> = BTreeMap::new();
    for write in facts.operations.iter().copied() {
        if let Some(version) = write.written()
            && let Some(&modified_ms) = times.get(version)
        {
            let dated = Dated { write, version, modified_ms };
            writes.entry(folder(&write.key)).or_default().push(dated);
        }
    }
    writes
}

impl<'a> Folder<'a> {
    /// Takes in a new list, and returns a violation if a version has left it.
    fn follow(
        &mut self,
        facts: &Facts<'_>,
        look: &Look,
        prefix: &str,
        change: &'a Change,
    ) -> Option<Violation> {
        self.versions.extend(change.new.iter().map(|line| line.version.as_str()));
        for version in &change.gone {
            self.versions.remove(version.as_str());
        }
        let last_ns = std::mem::replace(&mut self.began_ns, look.span.began_ns);
        let rollback_ns = facts.last_rollback_ns(look.region, look.span.ended_ns);
        let gone = change.gone.first().filter(|_| rollback_ns.is_none_or(|at| at < last_ns))?;
        let (region, when) = (name(look.region), seconds(look.span.ended_ns));
        let detail = format!("{region} had listed {gone}, and no longer did at {when}");
        Some(Violation::new(ViolationKind::Lost, prefix, detail))
    }
}

/// Whether whoever told the recovery point could know of the last time that the receiver was rolled back.
fn can_know(
    facts: &Facts<'_>,
    writes: &BTreeMap<&str, Vec<Dated<'_>>>,
    look: &Look,
    recovery_point: &RecoveryPoint,
) -> bool {
    let Some(rollback_ns) = facts.last_rollback_ns(look.region, look.span.ended_ns) else {
        return true;
    };
    // A sender knows once it has heard from the receiver, as it must have to vouch for a later write.
    let is_later = |dated: &Dated<'_>| {
        dated.write.span.began_ns > rollback_ns && covers(facts, look, recovery_point, dated)
    };
    rollback_ns < look.span.began_ns
        && (recovery_point.teller != Teller::Sender
            || writes.values().rev().flatten().any(is_later))
}

/// A region that was rolled back does not vouch for what it has forgotten.
fn covers(
    facts: &Facts<'_>,
    look: &Look,
    recovery_point: &RecoveryPoint,
    dated: &Dated<'_>,
) -> bool {
    let Operation { region, span, .. } = *dated.write;
    dated.modified_ms <= recovery_point.until_ms
        && region != look.region
        && recovery_point.from.is_none_or(|from| from == region)
        && !facts.may_be_undone(region, span, recovery_point.read_ns)
}

fn untrue(look: &Look, recovery_point: &RecoveryPoint, absent: &[&Dated<'_>]) -> Option<Violation> {
    let Dated { write, version, modified_ms } = absent.get(recovery_point.except)?;
    let detail = format!(
        "{} lacked {} versions under the mark {} ({:?}, except {}) that was read at {}, such as {version} \
         with the time {modified_ms}, which {} acknowledged at {}",
        name(look.region),
        absent.len(),
        recovery_point.until_ms,
        recovery_point.teller,
        recovery_point.except,
        seconds(recovery_point.read_ns),
        name(write.region),
        seconds(write.span.ended_ns),
    );
    Some(Violation::new(ViolationKind::RecoveryPoint, &write.key, detail))
}
