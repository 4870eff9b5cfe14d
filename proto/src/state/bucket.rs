//! Creates, changes and deletes buckets in the control group. A change takes effect only when every shard has applied
//! it. Until then the row is *unsettled*, and a worker pushes it to the shards again if the proposing node crashes.

pub(crate) mod import;

use crate::command::NewBucket;
use crate::command::changes::BucketChange;
use crate::id::{BucketId, UserId};
use crate::level::{DEFAULT_BACKUPS_LEVEL, EVALUATOR_LEVEL};
use crate::name::BucketName;
use crate::object::guards::Grantee;
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::events::EventRule;
use crate::row::function::FUNCTIONS_MAX;
use crate::row::identity::Entity;
use crate::row::lifecycle::LifecycleState;
use crate::row::quota::Quota;
use crate::row::replication::ReplicationRule;
use crate::row::rules::{BucketRules, EncryptionRule};
use crate::row::{
    Bucket, BucketExtras, BucketPhase, CopyPolicy, CorsRule, PublicAccessBlock, User, Versioning,
};
use crate::site::field;
use crate::site::subject::SubjectKind;
use crate::state::context::{ApplyResult, Context};
use crate::state::key::{self, Prefix};
use crate::state::revision::{self, Event};
use crate::state::{
    adoption, bucket, cluster_status, deleted_bucket, generation, inventory, named_key, rows,
    site_changes, site_limits,
};
use crate::tables::Reader;

const FORMER_OWNERS_KEPT: usize = 100;

pub(crate) fn create(context: &mut Context<'_>, new: &NewBucket) -> ApplyResult {
    match new.rules.as_ref().and_then(|(rules, _)| rules.adoption) {
        None => {
            if rows::bucket::by_name(context.tables, &new.name).is_none() {
                site_limits::check_room(context.tables, new.name.as_str())?;
            }
            add(context, new).map(Response::Bucket)
        }
        Some(_) => Err(Rejection::Malformed),
    }
}

/// Reserves the name and writes the row, unsettled. Only versions can be locked, so a bucket with locks
/// is versioned from the start.
pub(super) fn add(context: &mut Context<'_>, new: &NewBucket) -> Result<Bucket, Rejection> {
    let (name, owner) = (&new.name, new.owner);
    rows::get::<User>(context.tables, &key::user(owner)).ok_or(Rejection::NoSuchUser)?;
    if let Some(former) = rows::bucket::by_name(context.tables, name) {
        return Err(match (former.owner == owner, former.phase) {
            (true, BucketPhase::Deleting) => Rejection::OperationAborted,
            (true, BucketPhase::Open | BucketPhase::Deleted) => Rejection::BucketAlreadyOwnedByYou,
            (false, _) => Rejection::BucketAlreadyExists,
        });
    }
    let row = new_row(context, name.clone(), owner, &new.region);
    let (rules, acl) = new.rules.clone().unwrap_or_default();
    let versioning = if rules.lock.is_some() { Versioning::Enabled } else { row.versioning };
    let rules = BucketRules { has_quota: row.rules.has_quota, ..rules };
    let row = Bucket { rules, versioning, ..row };
    let extras = BucketExtras { tags: new.tags.clone(), acl, ..BucketExtras::default() };
    if extras != BucketExtras::default() {
        rows::put(context.tables, key::bucket_extras(row.id), &extras);
    }
    add_to_indexes(context, &row);
    put_unsettled(context, row.clone());
    Ok(row)
}

pub(crate) fn add_to_indexes(context: &mut Context<'_>, row: &Bucket) {
    let id = row.id.0.to_be_bytes();
    context.tables.put(key::bucket_by_name(row.name.as_str()), id.to_vec());
    context.tables.put(key::bucket_by_owner(row.owner, row.name.as_str()), id.to_vec());
}

/// Changes a bucket setting. As in [`set_access`], requests that saw the former settings are checked again.
pub(crate) fn change(
    context: &mut Context<'_>,
    id: BucketId,
    change: &BucketChange,
) -> ApplyResult {
    let row = rows::bucket::get_open(context, id)?;
    adoption::check_change(context, &row, change)?;
    let mut rules = row.rules;
    let subject = SubjectKind::Bucket.named(row.name.as_str());
    match change {
        BucketChange::Encryption(encrypts) => {
            change_extras(context, id, |extras| extras.encryption = EncryptionRule::default());
            rules.encrypts = *encrypts;
        }
        BucketChange::EncryptionRule(rule) => {
            let key_id = rule.key_id.as_deref().filter(|id| !id.is_empty());
            if key_id.is_some_and(|id| !named_key::exists(context.tables, id)) {
                return Err(Rejection::NoSuchNamedKey);
            }
            change_extras(context, id, |extras| extras.encryption.clone_from(rule));
            rules.encrypts = true;
        }
        BucketChange::Website(website) => {
            change_extras(context, id, |extras| extras.website.clone_from(website));
        }
        BucketChange::SwitchedOff(feature) => {
            change_extras(context, id, |extras| {
                extras.switched_off.retain(|other| other != feature);
                extras.switched_off.push(feature.clone());
            });
        }
        BucketChange::Compression(compresses) => rules.compresses = *compresses,
        BucketChange::Packing(packing) => rules.packing = *packing,
        BucketChange::SetFunction { name, function } => {
            let mut functions = rows::bucket::extras(context.tables, id).functions;
            functions.retain(|other| other.name != *name);
            functions.extend(function.clone());
            functions.sort_by(|one, other| one.name.cmp(&other.name));
            if functions.len() > FUNCTIONS_MAX {
                return Err(Rejection::Malformed);
            }
            change_extras(context, id, |extras| extras.functions = functions);
        }
        BucketChange::SetFunctionInput { name, input } => {
            let mut functions = rows::bucket::extras(context.tables, id).functions;
            let function = functions.iter_mut().find(|function| function.name == *name);
            function.ok_or(Rejection::Malformed)?.input = *input;
            change_extras(context, id, |extras| extras.functions = functions);
        }
        BucketChange::Owner(owner) => return transfer(context, row, *owner),
        BucketChange::Import { record, settings } => {
            return bucket::import::apply(context, row, record, settings);
        }
        BucketChange::Sharing(settings) => {
            change_extras(context, id, |extras| extras.sharing = *settings);
        }
        BucketChange::Ownership(ownership) => {
            rules.ownership = Some(*ownership);
        }
        BucketChange::Lock(_) if row.versioning != Versioning::Enabled => {
            return Err(Rejection::Malformed);
        }
        BucketChange::Lock(lock) => rules.lock = Some(*lock),
        BucketChange::Acl(acl) => {
            let former = rows::bucket::extras(context.tables, id)
                .acl
                .map(|acl| acl.grants)
                .unwrap_or_default();
            if !acl.as_ref().is_some_and(|acl| site_changes::is_addition(&former, &acl.grants)) {
                site_changes::restate_empty_set(context, subject.clone());
            }
            change_extras(context, id, |extras| extras.acl.clone_from(acl));
        }
        BucketChange::Lifecycle(new) | BucketChange::TieringLifecycle(new) => {
            if rows::bucket::extras(context.tables, id).lifecycle == *new {
                site_changes::restate_settings(context, &subject, change);
                return Ok(Response::Bucket(row));
            }
            change_extras(context, id, |extras| extras.lifecycle.clone_from(new));
            rules.lifecycle = match new.is_empty() {
                true => LifecycleState::Absent,
                false => LifecycleState::Unchecked,
            };
        }
        BucketChange::CheckLifecycle { generation, .. } if *generation != row.generation => {
            return Err(Rejection::StaleConfig);
        }
        BucketChange::CheckLifecycle { state, .. } => rules.lifecycle = *state,
        BucketChange::Quota(quota) => {
            change_extras(context, id, |extras| extras.quota = *quota);
            rules.has_quota = true;
        }
        BucketChange::Archive(rules) => {
            return set_extras(context, id, |extras| extras.archive = *rules);
        }
        BucketChange::Events(events) => {
            let is_known =
                |rule: &EventRule| context.tables.get(&key::webhook(&rule.webhook)).is_some();
            if !events.iter().all(is_known) {
                return Err(Rejection::NoSuchWebhook);
            }
            change_extras(context, id, |extras| extras.events.clone_from(events));
            rules.has_reports = true;
        }
        BucketChange::Subscribe { webhook, rule } => {
            context.tables.get(&key::webhook(webhook)).ok_or(Rejection::NoSuchWebhook)?;
            change_extras(context, id, |extras| {
                extras.events.retain(|other| other.webhook != *webhook);
                extras.events.extend(rule.clone());
            });
            rules.has_reports = true;
        }
        BucketChange::Replication(new) => {
            let is_known =
                |rule: &ReplicationRule| context.tables.get(&key::remote(&rule.remote)).is_some();
            if !new.rules.iter().all(is_known) {
                return Err(Rejection::NoSuchRemote);
            }
            if !new.rules.is_empty() && row.versioning != Versioning::Enabled {
                return Err(Rejection::Unversioned);
            }
            change_extras(context, id, |extras| extras.replication.clone_from(new));
            rules.has_replication |= !new.rules.is_empty();
        }
        BucketChange::BlockWrites(until) => {
            rows::switchover::cancel_for_manual_block(context, Some(id));
            rules.switchover_until = *until;
        }
        BucketChange::AllowStaleReads(until) => rules.stale_reads_until = *until,
        BucketChange::SourceBucket { source_bucket, mode } => {
            change_extras(context, id, |extras| extras.source_bucket = Some(source_bucket.clone()));
            rules.adoption = Some(*mode);
        }
    }

    site_changes::restate_settings(context, &subject, change);
    Ok(put_changed(context, Bucket { rules, ..row }))
}

/// Gives a bucket to another user, together with the former owner's grants in its ACL.
pub(super) fn transfer(context: &mut Context<'_>, mut row: Bucket, owner: UserId) -> ApplyResult {
    rows::get::<User>(context.tables, &key::user(owner)).ok_or(Rejection::NoSuchUser)?;

    let name = row.name.as_str();
    context.tables.delete(&key::bucket_by_owner(row.owner, name));
    context.tables.put(key::bucket_by_owner(owner, name), row.id.0.to_be_bytes().to_vec());

    let former_owners = former_owners_after_transfer(context.tables, &row, owner);
    change_extras(context, row.id, |extras| {
        extras.former_owners = former_owners;
        for grant in extras.acl.iter_mut().flat_map(|acl| &mut acl.grants) {
            if grant.grantee == Grantee::User(row.owner) {
                grant.grantee = Grantee::User(owner);
            }
        }
    });

    if row.owner != owner && cluster_status::get(context.tables).command_level >= EVALUATOR_LEVEL {
        inventory::disable_for_others(context, row.id, owner);
    }

    row.owner = owner;
    row.rules.has_quota |= rows::user_rules::of(context.tables, owner).quota != Quota::default();
    Ok(put_changed(context, row))
}

/// A long list omits deleted users, who have no access anyway, so the number of users bounds it.
fn former_owners_after_transfer(reader: &dyn Reader, row: &Bucket, owner: UserId) -> Vec<UserId> {
    // Nodes of an older release store no such list, and all replicas must have the same rows.
    if cluster_status::get(reader).command_level < EVALUATOR_LEVEL {
        return Vec::new();
    }

    let mut users = rows::bucket::extras(reader, row.id).former_owners;
    users.push(row.owner);
    users.retain(|user| *user != owner);
    if users.len() > FORMER_OWNERS_KEPT {
        users.retain(|user| reader.get(&key::user(*user)).is_some());
    }
    users
}

/// Changes the settings that are stored separately from the bucket's main row. Shards need not know them.
pub(crate) fn set_extras(
    context: &mut Context<'_>,
    id: BucketId,
    change: impl FnOnce(&mut BucketExtras),
) -> ApplyResult {
    let row: Bucket = rows::get(context.tables, &key::bucket(id)).ok_or(Rejection::NoSuchBucket)?;
    if row.phase == BucketPhase::Deleted {
        return Err(Rejection::NoSuchBucket);
    }
    change_extras(context, id, change);
    Ok(Response::Done)
}

/// Changes who may use a bucket. The shards learn of a new generation, and refuse commands of
/// requests that were allowed under the former one, so that access is checked again.
pub(crate) fn set_access(
    context: &mut Context<'_>,
    id: BucketId,
    change: impl FnOnce(&mut BucketExtras),
) -> ApplyResult {
    let row = rows::bucket::get_open(context, id)?;
    let extras = change_extras(context, id, change);
    Ok(put_changed(context, Bucket { has_policy: !extras.policy.is_empty(), ..row }))
}

/// Records the time of a change, so that an import of an older export does not undo it.
pub(crate) fn set_policy(context: &mut Context<'_>, id: BucketId, policy: &str) -> ApplyResult {
    let name = rows::bucket::get_open(context, id)?.name.to_string();

    site_changes::restate(context, SubjectKind::Bucket.named(&name), field::POLICY);

    // Deleting a policy that does not exist must not delete that of another region.
    let had_policy = !rows::bucket::extras(context.tables, id).policy.is_empty();
    if had_policy || !policy.is_empty() || context.origin_time.is_some() {
        let event = if policy.is_empty() { Event::Deleted } else { Event::Changed };
        revision::note(context, Entity::BucketPolicy(name), event);
    }

    set_access(context, id, |extras| policy.clone_into(&mut extras.policy))
}

pub(crate) fn set_cors(context: &mut Context<'_>, id: BucketId, rules: &[CorsRule]) -> ApplyResult {
    let response = set_extras(context, id, |extras| extras.cors = rules.to_vec())?;

    if let Some(row) = rows::get::<Bucket>(context.tables, &key::bucket(id)) {
        site_changes::restate(context, SubjectKind::Bucket.named(row.name.as_str()), field::CORS);
    }
    Ok(response)
}

pub(crate) fn set_public_access(
    context: &mut Context<'_>,
    id: BucketId,
    block: PublicAccessBlock,
) -> ApplyResult {
    let subject = SubjectKind::Bucket.named(rows::bucket::get_open(context, id)?.name.as_str());
    site_changes::restate(context, subject, field::PUBLIC_ACCESS);
    set_access(context, id, |extras| extras.public_access = Some(block))
}

pub(crate) fn change_extras(
    context: &mut Context<'_>,
    id: BucketId,
    change: impl FnOnce(&mut BucketExtras),
) -> BucketExtras {
    let mut extras = rows::bucket::extras(context.tables, id);
    change(&mut extras);
    site_changes::touch_bucket(context, id);
    let row_key = key::bucket_extras(id);
    if extras == BucketExtras::default() {
        context.tables.delete(&row_key);
    } else {
        rows::put(context.tables, row_key, &extras);
    }
    extras
}

/// Creates the bucket of the cluster's own access log, or returns it. It has no owner and is in no
/// index, so it is found only by its id.
pub(crate) fn create_for_log(context: &mut Context<'_>) -> Response {
    let known = cluster_status::get(context.tables).log_bucket;
    if let Some(row) = known.and_then(|id| rows::get::<Bucket>(context.tables, &key::bucket(id))) {
        return Response::Bucket(row);
    }
    let row = new_row(context, BucketName::of_log(), UserId(0), "");
    cluster_status::set_log_bucket(context, row.id);
    put_unsettled(context, row)
}

fn new_row(context: &Context<'_>, name: BucketName, owner: UserId, region: &str) -> Bucket {
    let has_quota = rows::user_rules::of(context.tables, owner).quota != Quota::default();
    Bucket {
        id: BucketId(context.position_number()),
        name,
        owner,
        region: region.to_owned(),
        created: context.now,
        generation: 1,
        phase: BucketPhase::Open,
        versioning: Versioning::Off,
        settled: false,
        copies: None,
        has_policy: false,
        rules: BucketRules { has_quota, ..BucketRules::default() },
    }
}

/// Enables or suspends versioning. It can never be off again.
pub(crate) fn set_versioning(
    context: &mut Context<'_>,
    id: BucketId,
    versioning: Versioning,
) -> ApplyResult {
    let row = rows::bucket::get_open(context, id)?;
    adoption::refuse_adopted(&row)?;
    if versioning == Versioning::Off {
        return Err(Rejection::Malformed);
    }
    // Without versioning, a write would replace a version that may be locked.
    if versioning == Versioning::Suspended && row.rules.lock.is_some() {
        return Err(Rejection::ObjectLocked);
    }
    if versioning == Versioning::Suspended
        && !rows::bucket::extras(context.tables, id).replication.rules.is_empty()
    {
        return Err(Rejection::Replicating);
    }
    if row.versioning == versioning {
        return Ok(Response::Bucket(row));
    }
    Ok(put_changed(context, Bucket { versioning, ..row }))
}

/// Sets how many copies objects have. New PUTs follow it at once and workers adjust the other
/// objects, so shards need not know it.
pub(crate) fn set_copies(
    context: &mut Context<'_>,
    id: BucketId,
    copies: Option<CopyPolicy>,
) -> ApplyResult {
    let counts = 1..=CopyPolicy::COUNT_MAX;
    if copies.is_some_and(|copies| !counts.contains(&copies.count)) {
        return Err(Rejection::Malformed);
    }
    let row = Bucket { copies, ..rows::bucket::get_open(context, id)? };
    rows::put(context.tables, key::bucket(id), &row);
    Ok(Response::Bucket(row))
}

/// Begins the deletion of a bucket. An adopted bucket is refused, because the shards would report it as empty.
pub(crate) fn delete(context: &mut Context<'_>, id: BucketId) -> ApplyResult {
    let row = rows::bucket::get_open(context, id)?;
    adoption::refuse_adopted(&row)?;
    Ok(begin_deletion(context, row))
}

/// Shards stop creating, then report whether they are empty.
pub(super) fn begin_deletion(context: &mut Context<'_>, row: Bucket) -> Response {
    put_changed(context, Bucket { phase: BucketPhase::Deleting, ..row })
}

/// Records that every shard has applied `generation`. If the bucket is being deleted, it is now
/// deleted for ever if all shards were empty, else open again. The shards must then learn that,
/// too.
pub(crate) fn settle(
    context: &mut Context<'_>,
    id: BucketId,
    generation: u64,
    empty: bool,
) -> ApplyResult {
    let row: Bucket = rows::get(context.tables, &key::bucket(id)).ok_or(Rejection::NoSuchBucket)?;
    if row.generation != generation || row.settled {
        return Ok(Response::Bucket(row));
    }
    Ok(match row.phase {
        BucketPhase::Deleting if empty => end_deletion(context, row),
        BucketPhase::Deleting => put_changed(context, Bucket { phase: BucketPhase::Open, ..row }),
        BucketPhase::Open | BucketPhase::Deleted => {
            let row = Bucket { settled: true, ..row };
            context.tables.delete(&key::bucket_unsettled(id));
            rows::put(context.tables, key::bucket(id), &row);
            Response::Bucket(row)
        }
    })
}

/// Frees the name. Any versions stay under the bucket's ID, where no client reaches them.
pub(super) fn end_deletion(context: &mut Context<'_>, row: Bucket) -> Response {
    note_deletion_of_policy(context, &row);
    deleted_bucket::remember(context, &row);

    context.tables.delete(&key::bucket_by_name(row.name.as_str()));
    context.tables.delete(&key::bucket_by_owner(row.owner, row.name.as_str()));
    bucket::import::delete_other_extras(context, row.id);
    inventory::delete_all(context, row.id);
    put_changed(context, Bucket { phase: BucketPhase::Deleted, ..row })
}

/// An import must not give the policy to a new bucket with this name. This is a change of status and
/// not a deletion, so the same bucket in another region keeps its policy.
fn note_deletion_of_policy(context: &mut Context<'_>, bucket: &Bucket) {
    let entity = Entity::BucketPolicy(bucket.name.to_string());
    if bucket.has_policy || revision::record(context.tables, &entity).is_some() {
        revision::note(context, entity, Event::StatusChanged);
    }
}

/// After a recovery, makes every shard accept each bucket's configuration again, even if it has seen a later one.
pub(crate) fn renew(context: &mut Context<'_>) {
    for row in rows::all::<Bucket>(context.tables, &key::all(Prefix::Bucket)) {
        let generation = row.generation.saturating_add(generation::CHANGES);
        put_unsettled(context, Bucket { generation, settled: false, ..row });
    }
}

/// Withdraws every permission to read stale versions. One from before a loss of data must not cover that loss, and may
/// have been withdrawn in the lost history.
pub(crate) fn end_stale_reads(context: &mut Context<'_>) {
    for mut row in rows::all::<Bucket>(context.tables, &key::all(Prefix::Bucket)) {
        if row.rules.stale_reads_until.take().is_some() && row.phase != BucketPhase::Deleted {
            put_changed(context, row);
        }
    }
}

pub(crate) fn put_changed(context: &mut Context<'_>, row: Bucket) -> Response {
    let generation = row.generation.saturating_add(generation_step(context));
    put_unsettled(context, Bucket { generation, settled: false, ..row })
}

fn put_unsettled(context: &mut Context<'_>, row: Bucket) -> Response {
    context.tables.put(key::bucket_unsettled(row.id), Vec::new());
    rows::put(context.tables, key::bucket(row.id), &row);
    site_changes::touch_bucket(context, row.id);
    Response::Bucket(row)
}

/// More changes than a restore can lose of one bucket.
const LOST_CHANGES_MAX: u64 = 1 << 14;

/// How far a change raises the generation of a bucket. The labels stored with blobs identify a configuration by that
/// number, so a change after a restore must not get the number of a lost one, even of an earlier restore.
pub(crate) fn generation_step(context: &Context<'_>) -> u64 {
    let status = cluster_status::get(context.tables);
    if status.unreconciled_since.is_none() || status.command_level < DEFAULT_BACKUPS_LEVEL {
        return 1;
    }

    LOST_CHANGES_MAX.saturating_add(context.now.0 % LOST_CHANGES_MAX)
}
