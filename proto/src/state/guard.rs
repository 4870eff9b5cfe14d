//! Initialises a group and stores its settings. Also holds the checks that commands must pass before they change
//! anything: the state of the bucket and the backends as this group knows it (I10), and S3's preconditions.

use crate::command::{ETagCondition, InitCluster, Preconditions, Target};
use crate::id::form::BlobForm;
use crate::object::guards::RetentionMode;
use crate::object::{Blob, Location, Version, access};
use crate::planted::{self, PlantedFault};
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::{
    BackendState, BucketPhase, ClusterRow, Settings, ShardBackend, ShardBucket, Versioning,
};
use crate::state::context::{ApplyResult, Context};
use crate::state::{epoch, key, rows, version};
use crate::time::TimeMs;

/// Initialises a group. A repeat with the same data succeeds.
pub(crate) fn init(context: &mut Context<'_>, init: &InitCluster) -> ApplyResult {
    let row = ClusterRow {
        cluster: init.cluster,
        generation: init.generation,
        shards: init.shards,
        region: init.region.clone(),
        token_key: init.token_key.clone(),
        recovered_node: None,
    };
    match rows::get::<ClusterRow>(context.tables, &key::cluster()) {
        Some(former) if former == row => Ok(Response::Done),
        Some(_) => Err(Rejection::AlreadyInitialised),
        None => {
            rows::put(context.tables, key::cluster(), &row);
            Ok(Response::Done)
        }
    }
}

/// The settings take effect with the next command.
pub(crate) fn put_settings(context: &mut Context<'_>, settings: &Settings) -> Response {
    rows::put(context.tables, key::settings(), settings);
    Response::Done
}

/// Whether a command adds to the bucket or only removes. A bucket that is being deleted accepts
/// removals only, so that it stays empty once it was reported empty.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Intent {
    Add,
    /// Deletes the current version: with a delete marker, unless the bucket never had versions.
    Hide,
    Remove,
}

impl Intent {
    fn adds(self, versioning: Versioning) -> bool {
        match self {
            Self::Add => true,
            Self::Hide => versioning != Versioning::Off,
            Self::Remove => false,
        }
    }
}

/// The bucket of a command, if its proposer saw the configuration that this shard has.
pub(crate) fn bucket(
    context: &Context<'_>,
    target: &Target,
    intent: Intent,
) -> Result<ShardBucket, Rejection> {
    let row: ShardBucket = rows::get(context.tables, &key::shard_bucket(target.bucket))
        .ok_or(Rejection::ConfigAhead)?;
    match row.phase {
        BucketPhase::Deleted => return Err(Rejection::NoSuchBucket),
        BucketPhase::Deleting if intent.adds(row.versioning) => {
            return Err(Rejection::OperationAborted);
        }
        BucketPhase::Deleting | BucketPhase::Open => {}
    }
    match target.bucket_generation.cmp(&row.generation) {
        std::cmp::Ordering::Less => Err(Rejection::StaleConfig),
        std::cmp::Ordering::Greater => Err(Rejection::ConfigAhead),
        std::cmp::Ordering::Equal => Ok(row),
    }
}

/// Whether new bytes may be referenced for the first time: their backends accept writes and their write epoch is open
/// (I7). Refused bytes get no row: they are proposed again, or the epoch's sweep deletes them.
pub(crate) fn new_bytes(context: &Context<'_>, blob: &Blob) -> Result<(), Rejection> {
    new_bytes_of_form(context, blob, BlobForm::Single)
}

pub(super) fn new_bytes_of_form(
    context: &Context<'_>,
    blob: &Blob,
    form: BlobForm,
) -> Result<(), Rejection> {
    if blob.copies.is_empty() || blob.copies.iter().any(|copy| copy.key.form != form) {
        return Err(Rejection::Malformed);
    }
    for location in &blob.copies {
        if location.key.shard != context.group || location.key.generation > context.generation {
            return Err(Rejection::Malformed);
        }
        let backend: ShardBackend =
            rows::get(context.tables, &key::shard_backend(location.backend))
                .ok_or(Rejection::ConfigAhead)?;
        if backend.state != BackendState::Active {
            return Err(Rejection::StaleConfig);
        }
        if !epoch::is_open(context.tables, &location.key) {
            return Err(Rejection::EpochClosed);
        }
    }
    Ok(())
}

/// Whether a blob that was found on a backend may be referenced for the first time. If its write epoch is open, a
/// node may still be writing it.
pub(crate) fn found_bytes(context: &Context<'_>, copy: &Location) -> Result<(), Rejection> {
    if copy.key.shard != context.group
        || copy.key.generation > context.generation
        || copy.key.form == BlobForm::Pack
    {
        return Err(Rejection::Malformed);
    }
    if copy.in_pack().is_some_and(|(pack, _)| !rows::pack::takes_found(context, pack)) {
        return Err(Rejection::Superseded);
    }
    let backend: ShardBackend = rows::get(context.tables, &key::shard_backend(copy.backend))
        .ok_or(Rejection::ConfigAhead)?;
    match backend.state != BackendState::Active || epoch::is_open(context.tables, &copy.key) {
        true => Err(Rejection::Superseded),
        false => Ok(()),
    }
}

/// Whether S3's preconditions hold for the current version (none: no object, or a delete marker).
pub(crate) fn condition(
    condition: &Preconditions,
    current: Option<&Version>,
) -> Result<(), Rejection> {
    match planted::is(PlantedFault::ConditionAtProposer) {
        true => Ok(()),
        false => holds(condition, current),
    }
}

/// Decides for `condition`. Outside `apply`, a success is only valid while `current` is unchanged.
pub fn holds(condition: &Preconditions, current: Option<&Version>) -> Result<(), Rejection> {
    let Some(version) = current else {
        let needs_object = condition.if_match.is_some() || condition.if_source.is_some();
        return if needs_object { Err(Rejection::NoSuchKey) } else { Ok(()) };
    };
    // S3 compares in whole seconds: that is all that its headers carry.
    let second = |time: TimeMs| time.0.div_euclid(1000);
    let holds = condition.if_match.is_none_or(|wanted| matches(wanted, version))
        && condition.if_none_match.is_none_or(|unwanted| !matches(unwanted, version))
        && condition.if_modified_at.is_none_or(|at| second(at) == second(version.modified))
        && condition.if_size_bytes.is_none_or(|size| size == version.size_bytes)
        && condition.if_source.is_none_or(|digest| digest == access::source_digest(version));
    if holds { Ok(()) } else { Err(Rejection::PreconditionFailed) }
}

fn matches(wanted: ETagCondition, version: &Version) -> bool {
    match wanted {
        ETagCondition::Any => true,
        ETagCondition::ETag(etag) => etag == version.etag,
        ETagCondition::Never => false,
    }
}

/// Checks whether a version may be removed, by a caller who may or may not bypass GOVERNANCE retention.
pub(crate) fn check_removal(
    version: &Version,
    now: TimeMs,
    bypasses_governance: bool,
) -> Result<(), Rejection> {
    let guards = &version.attributes.guards;
    let is_retained = version.retentions().any(|retention| {
        retention.until > now
            && !(bypasses_governance && retention.mode == RetentionMode::Governance)
    });
    match is_retained || guards.legal_hold || version.has_unread_locks() {
        true => Err(Rejection::ObjectLocked),
        false => Ok(()),
    }
}

/// Checks that no lock protects the version that a write would replace. `head` is the current object.
pub(crate) fn check_overwrite(
    context: &Context<'_>,
    target: &Target,
    versioning: Versioning,
    head: Option<&Version>,
) -> Result<(), Rejection> {
    let replaced = version::replaced_by_write(context.tables, target, versioning, head);
    replaced.map_or(Ok(()), |version| check_removal(&version, context.now, false))
}

pub(crate) fn versioned_bucket(
    context: &Context<'_>,
    target: &Target,
) -> Result<ShardBucket, Rejection> {
    let bucket = bucket(context, target, Intent::Add)?;
    (bucket.versioning == Versioning::Enabled).then_some(bucket).ok_or(Rejection::Unversioned)
}
