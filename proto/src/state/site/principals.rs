//! Binds the names in a bucket policy to the users that they meant where the policy was set, so that no
//! permission passes to another user of that name.

use std::collections::{BTreeMap, BTreeSet};

use crate::row::Bucket;
use crate::site::entry::{SiteEntry, SubjectKind};
use crate::site::field;
use crate::site::membership::is_local_user;
use crate::site::policy::{mentions_user, users};
use crate::site::problem::Problem;
use crate::state::key::{self, Prefix};
use crate::state::site::merge::Effect;
use crate::state::site::store::{self, Referent};
use crate::state::site::{capture, export, identities};
use crate::state::{bucket, rows, user};
use crate::tables::Reader;

/// The epoch of a name that meant no user, because that user had been deleted.
const NOBODY: u64 = 0;

/// The value of `field::POLICY_USERS` for a policy that is in effect here.
pub(super) fn bind(reader: &dyn Reader, policy: &str) -> Vec<u8> {
    let mut epochs = BTreeMap::new();
    for name in users::named(policy).into_iter().filter(|name| !is_local_user(name)) {
        let subject = SubjectKind::User.named(&name);
        if user::by_name(reader, &name).is_some() {
            epochs.insert(name, export::epoch_of(reader, &subject));
        } else if capture::was_deleted(reader, &subject) {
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

/// The policy that a bucket has here. It grants nothing to a local user whom it does not mean.
pub(super) fn policy_in_effect(reader: &dyn Reader, entry: &SiteEntry) -> (String, Effect) {
    let policy = String::from_utf8_lossy(&entry.value(field::POLICY)).into_owned();
    let named = users::named(&policy);

    let mut namesakes = BTreeSet::new();
    let mut effect = Ok(());
    for (name, epoch) in bindings(entry).into_iter().filter(|(name, _)| named.contains(name)) {
        let subject = SubjectKind::User.named(&name);
        let exists = user::by_name(reader, &name).is_some();
        let referent = match epoch {
            NOBODY => Referent::Deleted,
            _ => store::referent(reader, &subject, epoch),
        };
        match referent {
            Referent::Deleted if exists => {
                effect = Err(Problem::NamesDeletedUser { user: name.clone() });
                namesakes.insert(name);
            }
            Referent::Awaited => {
                effect = effect.and(Err(identities::awaiting(&subject)));
                // The plan of a join has checked that the users of both sides are the same.
                if exists && !store::is_receiving(reader) {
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
    let had_namesake = user.is_outdated() || capture::was_deleted(reader, &user.subject);
    if !had_namesake && user.epoch == 1 {
        return Ok(());
    }

    for row in rows::all::<Bucket>(reader, &key::all(Prefix::Bucket)) {
        if !mentions_user(&bucket::extras(reader, row.id).policy, name) {
            continue;
        }

        let entry = store::get(reader, &SubjectKind::Bucket.named(row.name.as_str()));
        let means_another = entry.filter(SiteEntry::is_shared_here).map_or(had_namesake, |entry| {
            bindings(&entry).iter().any(|(bound, epoch)| bound == name && *epoch != user.epoch)
        });
        if means_another {
            return Err(Problem::NamedByPolicy { bucket: row.name.to_string() });
        }
    }
    Ok(())
}
