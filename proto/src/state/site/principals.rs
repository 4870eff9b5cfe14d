//! Binds the names in a replicated bucket policy to the users and roles that they meant at the site where the policy
//! was set, so that no permission passes to another identity of that name. A binding is the name's *epoch*, which
//! counts its creations and deletions.

use std::collections::{BTreeMap, BTreeSet};

use crate::row::Bucket;
use crate::row::role::USER_PREFIX;
use crate::site::entry::SiteEntry;
use crate::site::field;
use crate::site::membership::is_local_user;
use crate::site::policy::{mentions_user, users};
use crate::site::problem::Problem;
use crate::site::subject::SubjectKind;
use crate::state::key::{self, Prefix};
use crate::state::rows::site::Referent;
use crate::state::site::effect::{self, Effect};
use crate::state::site::{export, roles};
use crate::state::{role, rows};
use crate::tables::Reader;

/// The epoch of a name that meant no user, because that user had been deleted.
const NOBODY: u64 = 0;

/// The value of `field::POLICY_USERS` for a policy that is in effect here.
pub(super) fn bind(reader: &dyn Reader, policy: &str) -> Vec<u8> {
    let mut epochs = BTreeMap::new();
    for name in users::named(policy) {
        let subject = SubjectKind::User.named(&name);
        if let Some(role) = roles::of_user(reader, &name) {
            epochs.insert(name, roles::epoch_of(reader, &role));
        } else if !is_local_user(&name) && rows::user::by_name(reader, &name).is_some() {
            epochs.insert(name, export::epoch_of(reader, &subject));
        } else if export::was_deleted(reader, &subject) {
            epochs.insert(name, NOBODY);
        }
    }

    if epochs.is_empty() { Vec::new() } else { serde_json::to_vec(&epochs).unwrap_or_default() }
}

/// The users of all concurrent versions of a bucket's policy, each with its epoch.
fn bindings(entry: &SiteEntry) -> Vec<(String, u64)> {
    let values = entry.register(field::POLICY_USERS).into_iter().flat_map(|one| &one.values);
    let decoded = values.map(|one| serde_json::from_slice::<BTreeMap<String, u64>>(&one.value));
    decoded.flat_map(Result::unwrap_or_default).collect()
}

/// The bindings of these names. Sites below level 23 neither bind roles nor follow their bindings.
fn bindings_of(
    reader: &dyn Reader,
    entry: &SiteEntry,
    names: &BTreeSet<String>,
) -> Vec<(String, u64)> {
    let mut bound = bindings(entry);
    bound.retain(|(name, _)| names.contains(name));

    let has_bindings = entry.register(field::POLICY_USERS).is_some();
    for role in names.iter().filter(|name| name.starts_with(USER_PREFIX)) {
        if !roles::is_enabled(reader) {
            bound.retain(|(name, _)| name != role);
        } else if has_bindings && bound.iter().all(|(name, _)| name != role) {
            bound.push((role.clone(), roles::FIRST_EPOCH));
        }
    }
    bound
}

/// The policy that a bucket has here. It grants nothing to a local user who only has the same name as the intended
/// one.
pub(super) fn policy_in_effect(reader: &dyn Reader, entry: &SiteEntry) -> (String, Effect) {
    let policy = String::from_utf8_lossy(&entry.value(field::POLICY)).into_owned();
    let named = users::named(&policy);

    let mut namesakes = BTreeSet::new();
    let mut effect = Ok(());
    for (name, epoch) in bindings_of(reader, entry, &named) {
        let role = roles::of_user(reader, &name);
        let exists = match &role {
            Some(role) => reader.get(&key::role(&role.name)).is_some(),
            None => rows::user::by_name(reader, &name).is_some(),
        };

        let subject = role.unwrap_or_else(|| SubjectKind::User.named(&name));
        let referent = match epoch {
            NOBODY => Referent::Deleted,
            _ if subject.kind == SubjectKind::Role => roles::referent(reader, &subject, epoch),
            _ => rows::site::referent(reader, &subject, epoch),
        };
        match referent {
            Referent::Deleted if exists => {
                effect = Err(Problem::NamesDeletedUser { user: name.clone() });
                namesakes.insert(name);
            }
            Referent::Awaited => {
                effect = effect.and(Err(effect::awaiting(&subject)));
                // The plan of a join has checked that the users of both sides are the same.
                if exists && !rows::site::is_receiving(reader) {
                    namesakes.insert(name);
                }
            }
            Referent::Present | Referent::Deleted => {}
        }
    }
    (users::without(&policy, &namesakes), effect)
}

/// Refuses to create a user while a policy that is in effect here means another user by that name.
pub(super) fn refuse_inheritance(reader: &dyn Reader, user: &SiteEntry) -> Effect {
    let name = user.subject.name.as_str();
    let had_namesake = user.is_outdated() || export::was_deleted(reader, &user.subject);
    if !had_namesake && user.epoch == 1 {
        return Ok(());
    }

    for row in rows::all::<Bucket>(reader, &key::all(Prefix::Bucket)) {
        if !mentions_user(&rows::bucket::extras(reader, row.id).policy, name) {
            continue;
        }

        let means_another = shared_entry(reader, &row).map_or(had_namesake, |entry| {
            bindings(&entry).iter().any(|(bound, epoch)| bound == name && *epoch != user.epoch)
        });
        if means_another {
            return Err(Problem::NamedByPolicy { bucket: row.name.to_string() });
        }
    }
    Ok(())
}

/// The same for a role.
pub(super) fn refuse_role_inheritance(reader: &dyn Reader, role: &SiteEntry) -> Effect {
    let name = role.subject.name.as_str();
    if !roles::is_enabled(reader) || reader.get(&key::role(name)).is_some() {
        return Ok(());
    }

    let user = format!("{USER_PREFIX}{name}");
    let had_namesake = role::predecessor(reader, name).is_some();
    for row in rows::all::<Bucket>(reader, &key::all(Prefix::Bucket)) {
        let named = users::named(&rows::bucket::extras(reader, row.id).policy);
        if !named.contains(&user) {
            continue;
        }

        let means_another = shared_entry(reader, &row).map_or(had_namesake, |entry| {
            let bound = bindings_of(reader, &entry, &named);
            roles::is_distinct(role)
                && bound.iter().any(|(name, epoch)| *name == user && *epoch != role.epoch)
        });
        if means_another {
            return Err(Problem::NamedByPolicy { bucket: row.name.to_string() });
        }
    }
    Ok(())
}

/// None: the bucket is this site's alone.
pub(super) fn shared_entry(reader: &dyn Reader, row: &Bucket) -> Option<SiteEntry> {
    let entry = rows::site::get(reader, &SubjectKind::Bucket.named(row.name.as_str()));
    entry.filter(SiteEntry::is_shared_here)
}
