//! Deliberate faults with the properties that must detect them, as a test of the model itself.

use crate::bounds::{BASE, Bounds, RequestKind, Workers};
use crate::properties::{I1, I2, I3, I4, I4_IN_THE_END, I5, I6, I7, ROWS};

/// A fault in the shard's state machine, in a gateway or in a worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Fault {
    /// The shard accepts new bytes of a closed epoch.
    NoFence,
    /// The shard forgets its answers at once.
    DedupeOff,
    /// The shard checks the request id first (5b before 5a). It takes a repeated proposal for a
    /// client's retry, so the committed bytes become garbage.
    DedupeCollectsCommitted,
    /// The shard ignores `not_after`.
    DeadlineOff,
    /// The gateway decides the condition when the request arrives, instead of the shard.
    ConditionAtGateway,
    /// A gateway proposes before its upload has arrived.
    MetadataBeforeBytes,
    /// A gateway assigns the same key of its epoch repeatedly.
    KeyReuse,
    /// Like `KeyReuse`, and the shard forgets a blob once it is collected. A deposed collector,
    /// which does not check its list again, then deletes new bytes with the same key.
    StaleCollector,
    /// The collector deletes blobs regardless of their rows.
    CollectorIgnoresRows,
    /// The last sweep happens while uploads of the epoch may still arrive.
    SweepWithoutGrace,
    /// The sweeper does not check whether the epoch is closed.
    SweepOfOpenEpoch,
    /// The sweeper deletes everything that it lists.
    SweepIgnoresRows,
    /// A collector's commit is accepted however late it comes. The deleted bytes may have arrived
    /// again meanwhile, and the last sweep spared them because their row still said garbage.
    CollectedTooLate,
    /// A gateway still writes under an epoch after its last sweep.
    EpochHeldTooLong,
    /// An earlier release's gateway repeats a request ID after its answer was forgotten.
    ClientTooPatient,
    /// The shard adds a copy to the current version, even if the copy that was read is of another.
    CopyUnchecked,
    /// The shard does not recognise a copy that it has already accepted. It rejects the repeated
    /// proposal, and the copy becomes garbage.
    CopyTakenTwice,
    /// A worker deletes moved bytes at their old place before the shard knows the new one.
    SourceDeletedFirst,
    /// The shard forgets the old place of moved bytes, so nobody collects them.
    SourceForgotten,
    /// The shard drops a copy without checking that others are left.
    LastCopyDropped,
}

/// A fault, bounds that are just large enough to show it, and the properties that must detect it.
#[derive(Clone, Debug)]
pub struct Mutant {
    pub fault: Fault,
    pub found_by: &'static [&'static str],
    pub bounds: Bounds,
}

/// One PUT, one epoch, one worker.
const ONE: Bounds = Bounds {
    name: "mutant",
    requests: &[RequestKind::Put],
    attempts: 1,
    workers: Workers::InSteps,
    ..BASE
};

pub fn mutants() -> Vec<Mutant> {
    let two_tries = Bounds { tries: 2, attempts: 2, ..ONE };
    let repeated = Bounds { repeats: 1, ..ONE };
    let two_puts = Bounds { requests: &[RequestKind::Put, RequestKind::Put], attempts: 2, ..ONE };
    let two_creates =
        Bounds { requests: &[RequestKind::Create, RequestKind::Create], attempts: 2, ..ONE };
    let around = Bounds {
        requests: &[RequestKind::Put, RequestKind::Delete, RequestKind::Put],
        attempts: 3,
        ..ONE
    };
    let repeated_delete = Bounds { repeats: 1, ..around.clone() };
    let late = Bounds { repeats: 1, ticks: 2, ..around.clone() };
    let again = Bounds { resends: 1, workers: Workers::OnTwoNodes, ..two_puts.clone() };
    let patient = Bounds { epochs: [2, 0], ticks: 2, ..two_tries };
    let deposed = Bounds { workers: Workers::OnTwoNodes, ..around };
    let moved = Bounds { copies: 1, ..ONE };
    let overwritten = Bounds { copies: 1, ..two_puts.clone() };
    let moved_again = Bounds { repeats: 1, ..moved.clone() };
    let outlived = Bounds { epochs: [1, 1], ..moved.clone() };
    let two_copies = Bounds { backends: 2, drops: 2, ..moved.clone() };
    vec![
        mutant(Fault::NoFence, &[I7, I1], ONE),
        mutant(Fault::DedupeOff, &[I6], repeated_delete),
        mutant(Fault::DedupeCollectsCommitted, &[ROWS, I3, I1], repeated),
        mutant(Fault::DeadlineOff, &[I6], late),
        mutant(Fault::ConditionAtGateway, &[I5], two_creates),
        mutant(Fault::MetadataBeforeBytes, &[I1], ONE),
        mutant(Fault::KeyReuse, &[I2, I1], two_puts),
        mutant(Fault::StaleCollector, &[I2, I3, I1], deposed),
        mutant(Fault::CollectorIgnoresRows, &[I3, I1], ONE),
        mutant(Fault::SweepWithoutGrace, &[I4, I4_IN_THE_END], ONE),
        mutant(Fault::SweepOfOpenEpoch, &[I1], ONE),
        mutant(Fault::SweepIgnoresRows, &[I3, I1], ONE),
        mutant(Fault::CollectedTooLate, &[I4, I4_IN_THE_END], again),
        mutant(Fault::EpochHeldTooLong, &[I4], ONE),
        mutant(Fault::ClientTooPatient, &[I6], patient),
        mutant(Fault::CopyUnchecked, &[I1], overwritten),
        mutant(Fault::CopyTakenTwice, &[ROWS, I3, I1], moved_again),
        mutant(Fault::SourceDeletedFirst, &[I3, I1], moved),
        mutant(Fault::SourceForgotten, &[I4, I4_IN_THE_END], outlived),
        mutant(Fault::LastCopyDropped, &[I1], two_copies),
    ]
}

fn mutant(fault: Fault, found_by: &'static [&'static str], bounds: Bounds) -> Mutant {
    Mutant { fault, found_by, bounds }
}
