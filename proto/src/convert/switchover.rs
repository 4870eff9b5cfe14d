//! Converts the row and the command of a switchover (a planned move of clients to another region) to and from
//! protobuf.

use super::shape::{Choice, ConversionError, Field, Wire};
use crate::row::switchover::{Switchover, SwitchoverChange, SwitchoverPlan, SwitchoverProgress};
use crate::wire::v1 as wire;
use crate::wire::v1::switchover_change::{self, Change as ChangeOneof};

record!(
    SwitchoverPlan, "plan of a switchover",
    { to, hold_ms, timeout_ms, compares, ignores_uploads }
);
record!(
    SwitchoverProgress, "progress of a switchover",
    { buckets, compared_buckets, last_compared, unreplicated_versions, omits_attributes },
    renamed { complete_until: complete_until_ms }
);
record!(
    Switchover, "switchover", { id, bucket, plan, phase, progress, failure },
    renamed { phase_began: phase_began_ms, held_until: held_until_ms }
);

choice!(
    SwitchoverChange => ChangeOneof in switchover_change, "change of a switchover",
    units [BlockWrites, Cancel],
    records {
        Begin { plan },
        NoteProgress { progress },
        Succeed { progress },
        Fail { failure },
    },
);
wrapped!(SwitchoverChange in wire::SwitchoverChange, change);
