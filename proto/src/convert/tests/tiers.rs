//! Samples of relinked copies, suspended moves, reserved numbers, listed disks and watermarks.

use super::golden::Golden;
use super::samples::{BUCKET, encrypted_blob, entry, location};
use crate::command::disks::{MoveCopy, PutDisk};
use crate::command::tiers::{BackendTier, FailedMove, RelinkCopy};
use crate::command::{Operation, PutCopy};
use crate::id::{LinkId, NodeId};
use crate::response::Response;
use crate::row::disk::ListedDisk;
use crate::row::watermark::Watermark;
use crate::row::{BackendRow, ClusterStatus, MoveFailures, Transition, TransitionTotals};

pub fn check(golden: &mut Golden, transition: Transition) {
    let failures =
        MoveFailures { attempts: 4, paid_attempts: 3, is_suspended: true, reason: "no".to_owned() };
    golden.check("transition.parked", &Transition { failures: failures.clone(), ..transition });
    golden.check("underway.parked", &TransitionTotals { objects: 2, size_bytes: 9, suspended: 1 });
    golden.check("response.reserved", &Response::NumberReserved { number: 9 });

    let found = PutCopy { blob: encrypted_blob(), beside: location(), replaces: true };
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

pub fn check_disks(golden: &mut Golden, backend: BackendRow) {
    let disk = ListedDisk { tier: "hot".to_owned(), path: "/mnt/b".to_owned(), device: 2 };
    golden.check("backend.listed", &BackendRow { disk: Some(disk.clone()), ..backend });

    let watermark = Watermark { tier: "hot".to_owned(), percent: 80, to: "cold".to_owned() };
    let status = ClusterStatus { watermarks: vec![watermark.clone()], ..ClusterStatus::default() };
    golden.check("cluster_status.watermarks", &status);

    let recovered = Some(location().backend);
    let put_disk = PutDisk { name: "hot.2".to_owned(), node: NodeId(3), disk, recovered };
    let put = PutCopy { blob: encrypted_blob(), beside: location(), replaces: true };

    for (name, operation) in [
        ("put_disk", Operation::PutDisk(put_disk)),
        ("move_copy", Operation::MoveCopy(MoveCopy { put, from: vec![location()] })),
        ("set_watermark", Operation::SetWatermark(watermark)),
        ("remove_watermark", Operation::RemoveWatermark { tier: "hot".to_owned() }),
    ] {
        assert_eq!(operation.profile().level, 22, "{name}");
        golden.check(&format!("entry.{name}"), &entry(operation));
    }
}
