//! Samples of the row and the command of a switchover.

use super::golden::Golden;
use super::samples::{BUCKET, NOW, entry};
use crate::command::Operation;
use crate::level::SWITCHOVER_LEVEL;
use crate::row::switchover::{
    Switchover, SwitchoverChange, SwitchoverPhase, SwitchoverPlan, SwitchoverProgress,
};

pub fn check(golden: &mut Golden) {
    let plan = SwitchoverPlan {
        to: "us".to_owned(),
        hold_ms: 1,
        timeout_ms: 2,
        compares: true,
        ignores_uploads: true,
    };
    let progress = SwitchoverProgress {
        complete_until: NOW,
        buckets: 3,
        compared_buckets: 2,
        last_compared: "photos".to_owned(),
        unreplicated_versions: 1,
        omits_attributes: true,
    };
    let row = Switchover {
        id: 7,
        bucket: Some(BUCKET),
        plan: plan.clone(),
        phase: SwitchoverPhase::Failed,
        phase_began: NOW,
        held_until: Some(NOW),
        progress,
        failure: "late".to_owned(),
    };
    golden.check("switchover", &row);

    let change = SwitchoverChange::Begin { plan };
    let operation = Operation::ChangeSwitchover { bucket: None, id: 7, change };
    assert_eq!(operation.profile().level, SWITCHOVER_LEVEL);
    golden.check("entry.change_switchover", &entry(operation));
}
