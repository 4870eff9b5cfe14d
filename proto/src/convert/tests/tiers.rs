//! Samples of relinked copies, parked moves and reserved numbers.

use super::golden::Golden;
use super::samples::{BUCKET, entry, location, sealed_blob};
use crate::command::tiers::{BackendTier, FailedMove, RelinkCopy};
use crate::command::{Operation, PutCopy};
use crate::id::LinkId;
use crate::response::Response;
use crate::row::{MoveFailures, Transition, TransitionTotals};

pub fn check(golden: &mut Golden, transition: Transition) {
    let failures =
        MoveFailures { attempts: 4, paid_attempts: 3, is_parked: true, reason: "no".to_owned() };
    golden.check("transition.parked", &Transition { failures: failures.clone(), ..transition });
    golden.check("underway.parked", &TransitionTotals { objects: 2, size_bytes: 9, parked: 1 });
    golden.check("response.reserved", &Response::NumberReserved { number: 9 });

    let found = PutCopy { blob: sealed_blob(), beside: location(), replaces: true };
    let tiers = vec![BackendTier {
        backend: location().backend,
        tier: "deep".to_owned(),
        archive: Some("GLACIER".to_owned()),
    }];
    let moves = vec![FailedMove { transition: 8192, failures }];

    for (name, operation) in [
        ("relink_copy", Operation::RelinkCopy(RelinkCopy { found, tiers })),
        ("set_move_failures", Operation::SetMoveFailures { moves }),
        ("reserve_link_number", Operation::ReserveLinkNumber { bucket: BUCKET, link: LinkId(7) }),
    ] {
        assert_eq!(operation.profile().level, 21, "{name}");
        golden.check(&format!("entry.{name}"), &entry(operation));
    }
}
