//! Converts the rows and commands of migrating buckets to and from protobuf.

use super::shape::{Choice, ConversionError, Field, Wire};
use crate::command::migration::{
    MigrationChange, Occasion, OriginalChange, PermitChange, VersionsChange,
};
use crate::name::ObjectKey;
use crate::row::history::{History, SourceVersion, SourceVersioning};
use crate::row::key_rules::KeyRules;
use crate::row::migration::{
    Audit, Fingerprint, Migration, MigrationTerms, OutOfBandWrite, PendingWriteBack, SourceTotals,
    WritePermit,
};
use crate::wire::v1 as wire;
use crate::wire::v1::migration_change::{self, Change as MigrationOneof};
use crate::wire::v1::occasion::{self, Kind as OccasionOneof};
use crate::wire::v1::original_change::{self, Change as OriginalOneof};
use crate::wire::v1::permit_change::{self, Change as PermitOneof};
use crate::wire::v1::versions_change::{self, Change as VersionsOneof};

record!(
    Migration, "migration of a bucket", { terms, audit, last_audit, obstacle },
    renamed { released_until: released_until_ms },
    absent Some(Self::default())
);
record!(
    MigrationTerms, "terms of a migration",
    { keeps_originals, checks_writes, checks_deletions, is_store_gone, accepts_unlisted, accepts_unverified }
);
record!(
    Audit, "audit", { revision, attempt, after, objects, differences, example, holds_writes }, renamed { began: began_ms }
);
record!(Fingerprint, "fingerprint", { etag, size_bytes, storage_class }, renamed { modified: modified_ms });
record!(
    PendingWriteBack, "pending write-back", { key, revision, stale_object, is_moved, returning, claim }, renamed { due: due_ms }
);
record!(
    KeyRules, "rules for keys", { strips_leading_slashes, merges_slashes, resolves_dots, converts_backslashes },
    absent Some(Self::default())
);
record!(OutOfBandWrite, "out-of-band write", { key, found });
record!(WritePermit, "write permit", { id, keys }, renamed { began: began_ms, due: due_ms });
record!(
    SourceTotals, "totals of a source bucket",
    { originals, original_bytes, pending_write_backs, stale_objects, out_of_band_writes, refusals, refusal, versions, delete_markers },
    renamed { first_change: first_change_ms, cutover: cutover_ms }
);
record!(SourceVersioning, "versioning of a source", { versioning, lock });
record!(SourceVersion, "version at a source", { id, etag, size_bytes, storage_class }, renamed { modified: modified_ms });
record!(History, "history of a key", { key, versions });
tuple! {
    (ObjectKey: key, Fingerprint: found) => wire::ListedOriginal, "listed original";
}

choice!(
    MigrationChange => MigrationOneof in migration_change, "change of a migration",
    units [BeginAudit, AcceptUnlisted],
    values {
        KeepOriginals in KeepOriginals { keeps },
        AcceptUnverified in AcceptUnverified { accepts },
        StoreGone in StoreGone { is_gone },
        Obstacle in Obstacle { text },
        ReleaseDeletionGuard in ReleaseDeletionGuard { until_ms },
    },
    records {
        Mode { generation, mode },
        Claimed { checks_writes, checks_deletions },
        Audited { audit, is_over },
        Fence { audit },
        BeginIndexing { generation, keys, versions },
    },
);
wrapped!(MigrationChange in wire::MigrationChange, change);

choice!(
    OriginalChange => OriginalOneof in original_change, "change of an original",
    messages [Versions],
    records {
        Observation { head, revision, found, occasion },
        BeginMove { transition, attributes },
        Move { transition, attributes, checksum, whole, archive, marks_version },
        Stay { transition, reason },
        Claim { revision, found, returning },
        Release { claim, found, returned, tags },
        Revert { revision, found },
    },
);
wrapped!(OriginalChange in wire::OriginalChange, change);

choice!(
    VersionsChange => VersionsOneof in versions_change, "change of imported versions",
    records {
        Replace { digest, found, has_locks },
        Compare { found, has_locks, occasion },
        SetLocks { version, retention, legal_hold },
        Revert { version },
    },
);
wrapped!(VersionsChange in wire::VersionsChange, change);

choice!(
    Occasion => OccasionOneof in occasion, "occasion of a sighting",
    units [Doubt, StoreWins, ClusterWins, Unlisted],
    records { Forwarded { etag } },
);
wrapped!(Occasion in wire::Occasion, kind);

choice!(
    PermitChange => PermitOneof in permit_change, "change of a write permit",
    units [Renew, Release],
    values { Expire in Expire { due_ms } },
    records { Grant { generation, keys, mode } },
);
wrapped!(PermitChange in wire::PermitChange, change);
