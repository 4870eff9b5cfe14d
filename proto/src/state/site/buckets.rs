//! Applies a bucket's *entry*, the state that sites replicate, to the local bucket. No entry destroys data: a
//! mirrored bucket that another site has deleted keeps its versions for recovery, and any other is deleted here only
//! if all shards find it empty. An entry's *epoch* counts the creations and deletions of the name.

use crate::command::NewBucket;
use crate::name::BucketName;
use crate::object::guards::{Acl, Grant, Grantee};
use crate::rejection::Rejection;
use crate::row::identity::Entity;
use crate::row::lifecycle::{LifecycleRule, LifecycleState};
use crate::row::rules::{BucketRules, ObjectLock};
use crate::row::{Bucket, BucketExtras, BucketPhase, Versioning};
use crate::site::entry::SiteEntry;
use crate::site::field::{self, Fields, SiteReference};
use crate::site::membership::REVIEW_USER;
use crate::site::problem::Problem;
use crate::state::context::Context;
use crate::state::revision::{self, Event};
use crate::state::site::effect::Effect;
use crate::state::site::epochs::{self, EXCLUSION_STEP};
use crate::state::site::{export, identities, principals};
use crate::state::{bucket, named_key, rows, user};
use crate::tables::Reader;

/// The characters of a lifecycle rule's ID that leave room for a suffix, within S3's limit of 255.
const RULE_STEM_MAX: usize = 230;

pub(super) fn apply(context: &mut Context<'_>, entry: &mut SiteEntry) -> Effect {
    let name = entry.subject.name.clone();
    let mut existing = export::find_bucket(context.tables, &name);

    // Concurrent transfers of one bucket must not lose the revocations that came with them.
    let has_one_creation = entry.register(field::CREATED).is_some_and(|one| one.values.len() == 1);
    if has_one_creation && entry.is_shared_here() && entry.has_conflict(field::OWNER) {
        // The conflict is reported instead of any other problem.
        let _ = update(context, entry, &entry.fields());
    }
    epochs::separate_owners(context, entry);
    if entry.is_excluded() {
        epochs::detach(entry);
        return match existing {
            Some(_) if entry.is_set(field::OWNERS_DIFFERED) => Err(Problem::DifferentOwners),
            Some(_) if entry.is_set(field::WAS_MIGRATED) => Err(Problem::MigratedName),
            Some(_) if entry.is_set(field::NEEDS_REVIEW) => Err(Problem::NeedsReview),
            Some(_) | None => Ok(()),
        };
    }

    if let Some(row) = existing.take_if(|row| follows_deletion(context.tables, entry, row)) {
        bucket::end_deletion(context, row);
    }

    match &existing {
        None => epochs::detach(entry),
        Some(row) if row.phase == BucketPhase::Deleting => {
            return Err(Problem::BeingDeleted);
        }
        Some(_) if entry.local.epoch == 0 && entry.exists() => {
            return Err(Problem::AdoptedName);
        }
        Some(_) if is_uncompared(entry) => return Err(Problem::NotCompared),
        Some(row) if entry.is_outdated() => {
            return Err(delete_if_empty(context, entry, row.clone()));
        }
        Some(_) => {}
    }
    if !entry.exists() {
        return Ok(());
    }

    let wanted = entry.fields();
    let row = match existing {
        Some(row) => row,
        None => create(context, &name, &wanted)?,
    };
    entry.local.epoch = entry.epoch;

    // A new policy must hold even if the new owner has not arrived.
    let transferred = transfer(context, row, &wanted);
    update(context, entry, &wanted).and(transferred)
}

/// Whether another site has deleted this very bucket while it was mirrored.
fn follows_deletion(reader: &dyn Reader, entry: &SiteEntry, row: &Bucket) -> bool {
    let was_excluded = entry.epoch / EXCLUSION_STEP != entry.local.epoch / EXCLUSION_STEP;
    let is_same =
        || epochs::has_predecessor(entry, entry.local.epoch) || has_owner_of(reader, entry, row);

    row.rules.is_mirrored
        && entry.is_outdated()
        && !entry.local.is_kept
        && !was_excluded
        && is_same()
}

/// There is one attempt, since each blocks writes briefly, and a later success would be a surprise.
fn delete_if_empty(context: &mut Context<'_>, entry: &mut SiteEntry, row: Bucket) -> Problem {
    if !has_owner_of(context.tables, entry, &row) {
        entry.local.is_kept = true;
        return Problem::KeptForOwner;
    }

    if !entry.local.is_kept {
        entry.local.is_kept = true;
        bucket::begin_deletion(context, row);
    }
    Problem::KeptNotEmpty
}

fn has_owner_of(reader: &dyn Reader, entry: &SiteEntry, row: &Bucket) -> bool {
    let Ok(owner) = rows::user::get(reader, row.owner) else { return false };
    let mut owners = entry.register(field::OWNER).into_iter().flat_map(|register| &register.values);
    owners.any(|one| field::comparable(field::OWNER, &one.value) == owner.name.as_bytes())
}

fn owner(reader: &dyn Reader, wanted: &Fields) -> Result<crate::id::UserId, Problem> {
    let SiteReference { name, epoch } = wanted.decoded(field::OWNER).unwrap_or_default();
    let deleted = || Problem::DeletedOwner { user: name.clone() };
    Ok(identities::find_user(reader, &name, epoch)?.ok_or_else(deleted)?.id)
}

fn create(context: &mut Context<'_>, name: &str, wanted: &Fields) -> Result<Bucket, Problem> {
    let name = BucketName::parse_stored(name).map_err(|_| Problem::InvalidName)?;
    let region = crate::state::cluster(context.tables).map(|row| row.region).unwrap_or_default();
    let new = NewBucket::plain(name, owner(context.tables, wanted)?, region);
    Ok(bucket::add(context, &new)?)
}

fn transfer(context: &mut Context<'_>, row: Bucket, wanted: &Fields) -> Effect {
    let reference: SiteReference = wanted.decoded(field::OWNER).unwrap_or_default();
    if rows::user::get(context.tables, row.owner)?.name != reference.name {
        let owner = owner(context.tables, wanted)?;
        bucket::transfer(context, row, owner)?;
    }
    Ok(())
}

/// Writes all settings as one generation of the bucket.
pub(super) fn update(context: &mut Context<'_>, entry: &SiteEntry, wanted: &Fields) -> Effect {
    let former = export::find_bucket(context.tables, &entry.subject.name);
    let former = former.ok_or(Rejection::NoSuchBucket)?;
    let former_extras = rows::bucket::extras(context.tables, former.id);
    let local = export::fields(context.tables, entry).unwrap_or_default();

    let mut row = former.clone();
    let mut extras = former_extras.clone();
    set_plain_settings(wanted, &mut row.rules, &mut extras);
    let (policy, bound) = principals::policy_in_effect(context.tables, entry);
    if local.text(field::POLICY) != policy {
        extras.policy = policy;
        row.has_policy = !extras.policy.is_empty();
        let event = if row.has_policy { Event::Changed } else { Event::Deleted };
        revision::note(context, Entity::BucketPolicy(entry.subject.name.clone()), event);
    }
    if wanted.is_set(field::SHARES_EXPIRATION) && !local.agrees(wanted, field::EXPIRATION) {
        let shared = extras_in(wanted, field::EXPIRATION).lifecycle;
        extras.lifecycle = with_local_transitions(shared, &extras.lifecycle);
        let has_rules = !extras.lifecycle.is_empty();
        row.rules.lifecycle =
            if has_rules { LifecycleState::Unchecked } else { LifecycleState::Absent };
    }
    if row.rules.lock.is_some() {
        row.versioning = Versioning::Enabled;
    }
    let encrypted = set_encryption(context.tables, wanted, &mut extras);
    let granted = set_acl(context.tables, wanted, &mut extras);

    if row != former || extras != former_extras {
        bucket::change_extras(context, row.id, |stored| *stored = extras);
        bucket::put_changed(context, row);
    }
    bound.and(encrypted).and(granted)
}

fn extras_in(fields: &Fields, name: &str) -> BucketExtras {
    fields.decoded(name).unwrap_or_default()
}

fn rules_in(fields: &Fields, name: &str) -> BucketRules {
    fields.decoded(name).unwrap_or_default()
}

fn set_plain_settings(wanted: &Fields, rules: &mut BucketRules, extras: &mut BucketExtras) {
    extras.cors = extras_in(wanted, field::CORS).cors;
    extras.tags = extras_in(wanted, field::TAGS).tags;
    extras.website = extras_in(wanted, field::WEBSITE).website;
    extras.public_access = extras_in(wanted, field::PUBLIC_ACCESS).public_access;
    extras.sharing = wanted.decoded(field::SHARING).unwrap_or_default();
    extras.quota = wanted.decoded(field::QUOTA).unwrap_or_default();

    rules.has_quota |= wanted.is_set(field::QUOTA);
    rules.ownership = rules_in(wanted, field::OWNERSHIP).ownership;
    rules.encrypts = wanted.is_set(field::ENCRYPTION);
    rules.compresses = wanted.is_set(field::COMPRESSION);

    // Object Lock can never be disabled.
    if wanted.is_set(field::LOCK) {
        let lock = rules.lock.get_or_insert(ObjectLock::default());
        if wanted.is_set(field::SHARES_RETENTION) {
            *lock = rules_in(wanted, field::RETENTION).lock.unwrap_or_default();
        }
    }
}

/// Named keys are local. Until this site has the key, uploads fail instead of using another key.
fn set_encryption(reader: &dyn Reader, wanted: &Fields, extras: &mut BucketExtras) -> Effect {
    extras.encryption = extras_in(wanted, field::ENCRYPTION_RULE).encryption;
    let named = extras.encryption.key_id.as_deref().filter(|id| !id.is_empty());
    let missing = named.filter(|id| !named_key::exists(reader, id));
    missing.map_or(Ok(()), |key| Err(Problem::MissingKey { key: key.to_owned() }))
}

fn set_acl(reader: &dyn Reader, wanted: &Fields, extras: &mut BucketExtras) -> Effect {
    let current = extras.acl.take().map(|acl| acl.grants).unwrap_or_default();
    let mut effect = Ok(());
    let mut grants = Vec::new();
    for (element, epoch) in wanted.elements(field::GRANT_PREFIX) {
        let (permission, name) = element.split_once('/').unwrap_or_default();
        let permission = export::PERMISSIONS.iter().find(|(_, text)| *text == permission);
        let grantee = match name {
            export::EVERYONE => Ok(Some(Grantee::Everyone)),
            export::SIGNERS => Ok(Some(Grantee::Signers)),
            _ => identities::find_user(reader, name, epoch)
                .map(|user| user.map(|user| Grantee::User(user.id))),
        };
        match (grantee, permission) {
            (Ok(Some(grantee)), Some(&(permission, _))) => {
                grants.push(Grant { grantee, permission })
            }
            (Ok(_), _) => {}
            (Err(problem), _) => effect = Err(problem),
        }
    }

    grants.sort_by_key(|grant| current.iter().position(|one| one == grant).unwrap_or(usize::MAX));
    extras.acl = wanted.is_set(field::HAS_ACL).then_some(Acl { grants });
    effect
}

/// The shared expiration rules, together with this site's transitions. A transition keeps its filter and
/// its status, so it gets a rule of its own if the shared rule with its ID has others.
fn with_local_transitions(
    mut rules: Vec<LifecycleRule>,
    local: &[LifecycleRule],
) -> Vec<LifecycleRule> {
    for own in local.iter().filter(|rule| rule.all_transitions().next().is_some()) {
        let same = rules.iter_mut().find(|rule| {
            rule.id == own.id && rule.filter == own.filter && rule.is_enabled == own.is_enabled
        });
        if let Some(rule) = same {
            copy_transitions(own, rule);
            continue;
        }

        let mut rule = LifecycleRule {
            id: unused_id(&own.id, &rules, local),
            is_enabled: own.is_enabled,
            filter: own.filter.clone(),
            ..LifecycleRule::default()
        };
        copy_transitions(own, &mut rule);
        rules.push(rule);
    }
    rules
}

fn copy_transitions(from: &LifecycleRule, to: &mut LifecycleRule) {
    to.transitions.clone_from(&from.transitions);
    to.noncurrent_transitions.clone_from(&from.noncurrent_transitions);
    to.archives_small = from.archives_small;
}

fn unused_id(id: &str, rules: &[LifecycleRule], local: &[LifecycleRule]) -> String {
    if rules.iter().all(|rule| rule.id != id) {
        return id.to_owned();
    }

    let stem: String = id.chars().take(RULE_STEM_MAX).collect();
    let count = rules.len().saturating_add(local.len());
    let mut candidates = (1..=count).map(|number| format!("{stem}-transitions-{number}"));
    candidates.find(|new| rules.iter().chain(local).all(|rule| rule.id != *new)).unwrap_or_default()
}

/// Whether an entry ends the exclusion of a copy that the inclusion has not compared with the others. A
/// restored copy may have deletions that the operator has declined.
pub(super) fn has_missed_comparison(
    reader: &dyn Reader,
    own: &SiteEntry,
    incoming: &SiteEntry,
) -> bool {
    let is_included = own.is_excluded() && !incoming.is_excluded() && incoming.epoch > own.epoch;

    is_included && own.local.compared_epoch != own.epoch && export::fields(reader, own).is_some()
}

/// Leaves the copy in the epoch of its exclusion, so that it does not replicate.
pub(super) fn keep_uncompared(context: &mut Context<'_>, mut own: SiteEntry) {
    own.local.epoch = own.epoch;
    own.local.is_kept = true;
    rows::site::put(context, own);
}

/// Whether the bucket was included after this site's copy had stopped replicating. The copy may have been
/// part of that inclusion, if the site was restored or rolled back since.
pub(super) fn has_missed_inclusion(own: &SiteEntry, incoming: &SiteEntry) -> bool {
    let values = incoming.register(field::INCLUDED).into_iter().flat_map(|one| &one.values);
    let mut epochs = values.filter_map(|one| field::to_number(&one.value));

    own.local.epoch != 0 && epochs.any(|epoch| epoch > own.local.epoch)
}

/// Takes the local bucket from its owner if a later entry names another one. That user does not get the
/// bucket either, since the later entry may be that of an unrelated bucket with the same name.
pub(super) fn suspend_other_owner(context: &mut Context<'_>, later: &SiteEntry) {
    let Some(row) = export::find_bucket(context.tables, &later.subject.name) else { return };
    if has_owner_of(context.tables, later, &row) {
        return;
    }

    let reviewer = rows::user::by_name(context.tables, REVIEW_USER);
    let reviewer = reviewer.unwrap_or_else(|| user::add(context, REVIEW_USER));
    if row.owner != reviewer.id {
        // It fails only for a user that does not exist.
        let _ = bucket::transfer(context, row, reviewer.id);
    }
}

fn is_uncompared(entry: &SiteEntry) -> bool {
    entry.local.is_kept && entry.local.epoch.is_multiple_of(EXCLUSION_STEP)
}
