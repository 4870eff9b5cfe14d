//! Command levels, which make rolling upgrades safe. Each release supports the commands up to one level, and the
//! cluster uses a feature only once every node supports its level.

use crate::planted;

/// The highest command level that this release can apply. Each release that adds commands raises it. Commands are
/// proposed only once every node can apply them, since a replica that cannot apply an entry must stop.
pub const COMMAND_LEVEL: u32 = 23;

/// From this level on, commands name the level that they need in the log. So a new field of a command
/// only needs a level of its own in `profile.rs`, not a new kind of command.
pub const NAMED_LEVEL: u32 = 11;

/// From this level on, buckets have rules for encryption, Object Lock and object ownership.
pub const BUCKET_RULES_LEVEL: u32 = 7;

/// From this level on, buckets replicate to other regions.
pub const REGIONS_LEVEL: u32 = 13;

/// From this level on, there are roles, sessions and named keys.
pub const ROLES_LEVEL: u32 = 14;

/// From this level on, there are audit records and share links.
pub const AUDIT_LEVEL: u32 = 17;

/// From this level on, there are inventories and databases.
pub const INVENTORY_LEVEL: u32 = 18;

/// From this level on, disks write packs.
pub const PACKS_LEVEL: u32 = 19;

/// From this level on, blobs have envelopes and block checksums.
pub const ENVELOPE_LEVEL: u32 = 21;

/// From this level on, users and keys can be disabled, and changes of access have revisions.
pub const IDENTITY_LEVEL: u32 = 22;

/// From this level on, shards know the disabled replication rules too.
pub const DISABLED_RULES_LEVEL: u32 = 22;

/// From this level on, a cluster can join other sites.
pub const SITES_LEVEL: u32 = 22;

/// From this level on, shards can record move sources: the old copies of moved blobs.
pub const MOVE_SOURCES_LEVEL: u32 = 22;

/// From this level on, removals and changes of locks replicate between regions.
pub const TOMBSTONES_LEVEL: u32 = 22;

/// From this level on, a cluster accepts replicas of SSE-C objects.
pub const ENCRYPTED_REPLICAS_LEVEL: u32 = 22;

/// From this level on, shards know which remotes are plain S3 services.
pub const FOREIGN_CONTACT_LEVEL: u32 = 22;

/// From this level on, a cutover is fenced, and a migration handles keys that its source hides or normalizes.
pub const FENCED_CUTOVER_LEVEL: u32 = 22;

/// From this level on, a version records that a migration has moved it.
pub const MIGRATED_VERSIONS_LEVEL: u32 = 22;

/// From this level on, a command says which retries get its stored response.
pub const RETRY_SCOPE_LEVEL: u32 = 23;

/// From this level on, the responses of admin calls with an idempotency key are stored.
pub const COMPLETED_CALLS_LEVEL: u32 = 23;

/// From this level on, the metadata of an object can be replaced without copying its data.
pub const REPLACE_METADATA_LEVEL: u32 = 23;

/// From this level on, new manifests have an index, and a query can select parts.
pub const MANIFEST_INDEX_LEVEL: u32 = 23;

/// From this level on, SSE-KMS objects have an encryption context, and an ETag that is not their MD5.
pub const KMS_DETAILS_LEVEL: u32 = 23;

/// From this level on, backups can be encrypted, and are stored without a `[backup]` section.
pub const DEFAULT_BACKUPS_LEVEL: u32 = 23;

/// From this level on, `SetPlacement` changes all copies, and shards record damaged copies.
pub const PLACEMENT_LEVEL: u32 = 23;

/// From this level on, audit records have details.
pub const AUDIT_DETAILS_LEVEL: u32 = 23;

/// From this level on, uploads record their condition keys, role sessions name their caller, and a
/// recreated role gets a new ID.
pub const EVALUATOR_LEVEL: u32 = 23;

/// From this level on, switchovers are stored, and can cover a whole site.
pub const SWITCHOVER_LEVEL: u32 = 23;

/// From this level on, a long verification or an evacuation outlasts its call.
pub const STORED_OPERATION_LEVEL: u32 = 23;

/// From this level on, sites mirror their buckets, and no quota refuses their replicas.
pub const MIRROR_LEVEL: u32 = 23;

/// From this level on, a remote records that it must send lost data again.
pub const REFILL_LEVEL: u32 = 23;

/// From this level on, webhooks can have MinIO's format, and a bucket takes notification rules before its cutover.
pub const MINIO_EVENTS_LEVEL: u32 = 23;

/// From this level on, tiering plans price the requests of each object's blobs, and their records name those.
pub const TRANSFER_LEVEL: u32 = 23;

/// From this level on, nodes meter cloud backends in a cluster without a price book.
pub const TIER_BOOKS_LEVEL: u32 = 23;

/// From this level on, plain S3 services get the changed tags and locks of replicas, and locked replicas that arrive
/// below a newer version.
pub const REPLICA_LOCKS_LEVEL: u32 = 23;

/// The level that every release can apply.
pub const COMMAND_LEVEL_MIN: u32 = 1;

/// The level that this process can apply: `COMMAND_LEVEL`, unless a test makes it behave like an older release.
pub fn supported_command_level() -> u32 {
    if planted::is_old_release() { COMMAND_LEVEL_MIN } else { COMMAND_LEVEL }
}
