//! Converts the rows of `row.rs` to and from protobuf: buckets, backends, users, nodes, write epochs, blobs, uploads.

use super::shape::{Choice, ConversionError, Field, Wire};
use crate::row::archive::ArchiveRules;
use crate::row::completed_call::CompletedCall;
use crate::row::disk::ListedDisk;
use crate::row::function::Function;
use crate::row::import::{ImportRecord, ImportedSettings};
use crate::row::move_source::{MoveSource, Successor};
use crate::row::time_gap::TimeGap;
use crate::row::watermark::Watermark;
use crate::row::{
    AccessKey, BackendRow, BlobOwner, BlobRow, BlobState, Bucket, BucketExtras, ClusterRow,
    ClusterStatus, CopyPolicy, CorsRule, Epoch, EpochState, JoinToken, MoveFailures, NodeRow,
    PublicAccessBlock, RestoreRow, ShardBackend, ShardBucket, ShardTiering, Sweep, Tier, Tiering,
    Transition, TransitionTotals, Upload, UploadPart, User,
};
use crate::wire::v1 as wire;
use crate::wire::v1::blob_owner::Owner as OwnerOneof;
use crate::wire::v1::blob_row::State as BlobStateOneof;
use crate::wire::v1::epoch::State as EpochStateOneof;
use crate::wire::v1::{blob_owner, blob_row, epoch};

record!(
    Bucket, "bucket row",
    { id, name, owner, region, generation, phase, versioning, settled, copies, has_policy, rules },
    renamed { created: created_ms }
);
record!(
    CorsRule, "CORS rule", { id, origins, methods, headers, exposed_headers, max_age_s }
);
record!(
    PublicAccessBlock, "public access block",
    { block_acls, ignore_acls, block_policies, restrict_buckets, is_removed }
);
record!(
    BucketExtras, "extras of a bucket",
    { cors, tags, policy, public_access, acl, lifecycle, quota, events, archive, replication, encryption, website, switched_off, source_bucket, migration, functions, sharing, import, former_owners }
);
record!(
    ImportRecord, "import record", { source, enabled_rules, has_searched_drives, is_complete },
    renamed { compared: compared_ms }
);
record!(
    ImportedSettings, "imported settings",
    { policy, public_access, tags, cors, lifecycle, encrypts, quota }
);
record!(
    Function, "function",
    { name, module, sha256, content_type, memory_bytes_max, time_ms_max, public_arguments, input }
);
record!(
    CompletedCall,
    "completed call",
    { encrypted_response },
    renamed { expires_at: expires_at_ms }
);
record!(ArchiveRules, "rules for archives", { restores, days, speed, wait_s });
record!(
    ShardBucket, "bucket row of a shard",
    {
        generation, phase, versioning, objects, size_bytes, compression_saved_bytes, share, shared, has_only_timed_ids,
        has_aliases, adoption,
    }
);
record!(
    BackendRow => wire::Backend, "backend row", { id, name, kind, generation, state, settled, node, keeps_garbage, disk, is_failing },
    renamed { damage_reported_at: damage_reported_at_ms }
);
record!(ShardBackend, "backend row of a shard", { generation, state, live_blobs, live_bytes });
record!(User, "user row", { id, name }, renamed { created: created_ms });
record!(
    AccessKey, "access key row",
    {
        access_key, user, encrypted_secret, policies_changed, session, limits, description,
        is_inactive, sessions_revoked,
    },
    renamed { created: created_ms, last_used: last_used_ms }
);
record!(
    NodeRow => wire::Node, "node row", { id, name, incarnation, address, role, phase, zone, region }
);
record!(CopyPolicy => wire::Copies, "copies of a bucket", { count, failure_domain });
record!(JoinToken, "join token", { used, many, admitted, creator }, renamed { expires_at: expires_at_ms });
record!(
    ClusterRow => wire::Cluster, "cluster row", { cluster, generation, shards, region, token_key, recovered_node }
);

record!(
    ClusterStatus => wire::ClusterStatus, "cluster status",
    {
        command_level, log_bucket, exported_ring_key, kept_for_backups_ms, time_gaps, sharing, watermarks,
        cloud_backups, recovery_secret_saved, evaluator_revision
    },
    renamed {
        deletions_paused_at: deletions_paused_at_ms,
        transitions_paused_at: transitions_paused_at_ms,
        released_until: released_until_ms,
        maintenance_until: maintenance_until_ms,
        unreconciled_since: unreconciled_since_ms
    }
);
record!(TimeGap, "time gap", { behind_ms }, renamed { since: since_ms, until: until_ms });
record!(ListedDisk, "listed disk", { tier, path, device });
record!(Watermark, "watermark", { tier, percent, to });
record!(Tier, "tier", { name, storage_class, price });
record!(Tiering, "tiering", { generation, live, tiers, budget_nano_usd });
record!(
    ShardTiering, "tiering of a shard",
    { generation, live, tiers, allowed_nano_usd, risked_nano_usd }
);
record!(Transition, "transition", { bucket, key, version, null, tier, size_bytes, failures });
record!(
    MoveFailures, "failures of a move", { attempts, paid_attempts, is_suspended, reason },
    absent Some(Self::default())
);
record!(
    RestoreRow, "restore row", { number, bucket, key, version, null },
    renamed { requested: requested_ms, until: until_ms }
);
record!(
    TransitionTotals => wire::Underway, "transitions under way", { objects, size_bytes, suspended }
);

record!(Sweep, "sweep", { backend, done, finished });
record!(
    Epoch, "epoch row", { node, id, generation, incarnation, state, pruned },
    renamed { opened: opened_ms }
);
choice!(
    EpochState => EpochStateOneof in epoch, "epoch state",
    units [Open, Swept],
    renamed { Closed in Closed { at: at_ms, sweeps: sweeps } },
);
embedded!(EpochState);

record!(BlobRow, "blob row", { size_bytes, crc64nvme, state });
choice!(
    BlobState => BlobStateOneof in blob_row, "blob state",
    units [Spent],
    messages [Live, Pack],
    renamed {
        Garbage in Garbage { ready_at: ready_at_ms, moved: moved, bucket: bucket, copies: copies }
    },
);
embedded!(BlobState);
choice!(
    BlobOwner => OwnerOneof in blob_owner, "blob owner",
    records {
        Version { bucket, key, version },
        Part { bucket, key, upload, number },
    },
);
wrapped!(BlobOwner in wire::BlobOwner, owner);

record!(
    MoveSource, "source of a move",
    { location, bucket, key, version, place, size_bytes, crc64nvme, corrupt_copies },
    renamed { released: released_ms }
);
record!(Successor, "successor of a source", { source, blob });

record!(
    Upload, "upload row",
    { owner, attributes, checksum, policy_facts },
    renamed { created: created_ms }
);
record!(UploadPart, "part row", { part }, renamed { modified: modified_ms });
