//! IAM roles and STS sessions, in the control group. Every request of a session reads its row, so a revocation takes
//! effect at once on all nodes. Creating a session removes ended sessions of the same user, so no worker has to.

use std::ops::Bound;

use xxhash_rust::xxh3::xxh3_64;

use crate::id::UserId;
use crate::level::EVALUATOR_LEVEL;
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::identity::{Entity, SsoAccount};
use crate::row::role::{Role, Session, USER_PREFIX};
use crate::row::rules::UserRules;
use crate::row::{AccessKey, User};
use crate::site::field;
use crate::site::problem::QUARANTINE_GROUP;
use crate::site::subject::SubjectKind;
use crate::state::context::{ApplyResult, Context};
use crate::state::key::{self, Prefix};
use crate::state::revision::{self, Event};
use crate::state::{access_key, bucket, cluster_status, rows, site, user, user_rules};
use crate::tables::{Reader, prefix_end, scan};

/// How many sessions one user or role has at most.
pub const SESSIONS_MAX: u64 = 100_000;

/// How many ended sessions a new one removes at most.
const REMOVED_MAX: usize = 16;

/// All roles, or the one of a name.
pub fn named(reader: &dyn Reader, name: Option<&str>) -> Vec<Role> {
    match name {
        Some(name) => rows::get(reader, &key::role(name)).into_iter().collect(),
        None => rows::all(reader, &key::all(Prefix::Role)),
    }
}

/// An operator states the whole role, so that also wins over concurrent grants at other sites.
pub(crate) fn set(context: &mut Context<'_>, role: &Role, policy: &str) -> ApplyResult {
    if predecessor(context.tables, &role.name).is_some_and(|id| owns_buckets(context.tables, id)) {
        return Err(Rejection::UserOwnsBuckets);
    }

    let former: Option<Role> = rows::get(context.tables, &key::role(&role.name));
    let response = put(context, role, policy)?;

    let subject = SubjectKind::Role.named(&role.name);
    for name in [field::POLICY, field::PROVIDER] {
        site::restate(context, subject.clone(), name);
    }
    if former.is_some_and(|former| !site::is_addition(&former.trusted_users, &role.trusted_users)) {
        site::restate_empty_set(context, subject);
    }
    Ok(response)
}

/// Adds a role or replaces it. Without a policy its user would have no limits.
pub(crate) fn put(context: &mut Context<'_>, role: &Role, policy: &str) -> ApplyResult {
    if role.name.is_empty() || policy.is_empty() {
        return Err(Rejection::Malformed);
    }
    // The role of a replication rule names a remote.
    if context.tables.get(&key::remote(&role.name)).is_some() {
        return Err(Rejection::RoleAndRemote);
    }
    // A later user would inherit the trust in a name that was deleted meanwhile.
    let is_unknown = |name: &String| user::by_name(context.tables, name).is_none();
    if revision::is_enabled(context.tables) && role.trusted_users.iter().any(is_unknown) {
        return Err(Rejection::NoSuchUser);
    }

    // A user that owns buckets here has received them from another site, for the new role.
    if let Some(id) = predecessor(context.tables, &role.name)
        && !owns_buckets(context.tables, id)
    {
        user::delete(context, id)?;
    }

    let name = format!("{USER_PREFIX}{}", role.name);
    let user = user::by_name(context.tables, &name).unwrap_or_else(|| user::add(context, &name)).id;
    let (policy, changed) = (policy.to_owned(), context.position_number());
    user_rules::put(context, user, |former| UserRules { policy, changed, ..former })?;
    rows::put(context.tables, key::role(&role.name), &Role { user, ..role.clone() });
    revision::note(context, Entity::Role(role.name.clone()), Event::Changed);
    Ok(Response::Done)
}

/// The user of a deleted role, whose grants must not pass to a new role of that name.
pub(crate) fn predecessor(reader: &dyn Reader, name: &str) -> Option<UserId> {
    if cluster_status::get(reader).command_level < EVALUATOR_LEVEL
        || reader.get(&key::role(name)).is_some()
    {
        return None;
    }
    user::by_name(reader, &format!("{USER_PREFIX}{name}")).map(|user| user.id)
}

fn owns_buckets(reader: &dyn Reader, user: UserId) -> bool {
    !bucket::of_owner(reader, user).is_empty()
}

pub(crate) fn delete(context: &mut Context<'_>, name: &str) -> ApplyResult {
    let row: Role = rows::get(context.tables, &key::role(name)).ok_or(Rejection::NoSuchRole)?;
    revoke_sessions(context, row.user)?;
    context.tables.delete(&key::role(name));
    revision::note(context, Entity::Role(name.to_owned()), Event::Deleted);
    Ok(Response::Done)
}

/// Removes the sessions of a user that is being deleted, and the trust of roles in its name.
pub(crate) fn forget_user(context: &mut Context<'_>, user: &User) {
    let index: Vec<_> = scan(context.tables, &key::sessions_of(user.id)).collect();
    for (row_key, id) in index {
        context.tables.delete(&key::session(&String::from_utf8_lossy(&id)));
        context.tables.delete(&row_key);
    }

    for mut role in named(context.tables, None) {
        if role.trusted_users.contains(&user.name) {
            role.trusted_users.retain(|name| *name != user.name);
            rows::put(context.tables, key::role(&role.name), &role);
            revision::note(context, Entity::Role(role.name), Event::Changed);
        }
    }
}

/// Removes the sessions of an SSO account whose user changes. Their revocation is recorded with the
/// former user, so they would work again.
pub(crate) fn forget_account(context: &mut Context<'_>, account: &SsoAccount) {
    let is_of_account = |session: &Session| {
        session.web_issuer == account.issuer && session.web_subject == account.subject
    };
    let ended: Vec<String> = scan(context.tables, &key::all(Prefix::Session))
        .map(|(row_key, value)| rows::decode::<AccessKey>(&row_key, &value))
        .filter(|row| row.session.as_ref().is_some_and(is_of_account))
        .map(|row| row.access_key)
        .collect();

    for access_key in ended {
        let _ = delete_session(context, &access_key);
    }
}

/// Ends all sessions that a user has by now.
pub(crate) fn revoke_sessions(context: &mut Context<'_>, user: UserId) -> ApplyResult {
    let sessions_revoked = context.position_number();
    user_rules::put(context, user, |former| UserRules { sessions_revoked, ..former })?;
    site::touch_user(context, user);
    Ok(Response::Done)
}

/// Adds a temporary key. `role` is the one that it acts as, which may have been deleted meanwhile.
pub(crate) fn create_session(
    context: &mut Context<'_>,
    new: &AccessKey,
    role: Option<&str>,
) -> ApplyResult {
    let session = new.session.clone().filter(|_| !new.access_key.is_empty());
    let mut session = session.ok_or(Rejection::Malformed)?;
    if role.is_some_and(|role| context.tables.get(&key::role(role)).is_none()) {
        return Err(Rejection::NoSuchRole);
    }
    if user_rules::of(context.tables, new.user).is_disabled
        || rules_of_callers(context.tables, &session).any(|rules| rules.is_disabled)
    {
        return Err(Rejection::UserDisabled);
    }

    let issuer = active_issuer(context.tables, &session.issuer)?;
    let issuer_digest = issuer.as_ref().map_or(0, digest_of);
    let limits = issuer.map(|issuer| issuer.limits).unwrap_or_default();
    if let Some(end) = limits.expires {
        session.expires = session.expires.min(end);
    }

    if context.tables.get(&key::session(&new.access_key)).is_some() {
        return Err(Rejection::AlreadyExists);
    }
    remove_ended(context, new.user);
    if user_rules::of(context.tables, new.user).sessions >= SESSIONS_MAX {
        return Err(Rejection::TooManySessions);
    }
    count(context, new.user, 1)?;
    let by_expiry = key::session_by_expiry(new.user, session.expires, &new.access_key);
    context.tables.put(by_expiry, new.access_key.clone().into_bytes());
    let session = Some(Session { issued: context.position_number(), issuer_digest, ..session });
    let row =
        AccessKey { created: context.now, policies_changed: 0, session, limits, ..new.clone() };
    rows::put(context.tables, key::session(&new.access_key), &row);
    Ok(Response::Done)
}

pub(crate) fn delete_session(context: &mut Context<'_>, access_key: &str) -> ApplyResult {
    let row: Option<AccessKey> = rows::get(context.tables, &key::session(access_key));
    let Some(AccessKey { user, session: Some(session), .. }) = row else {
        return Err(Rejection::NoSuchAccessKey);
    };
    count(context, user, -1)?;
    context.tables.delete(&key::session_by_expiry(user, session.expires, access_key));
    context.tables.delete(&key::session(access_key));
    Ok(Response::Done)
}

fn count(context: &mut Context<'_>, user: UserId, change: i64) -> Result<(), Rejection> {
    user_rules::put(context, user, |former| UserRules {
        sessions: former.sessions.saturating_add_signed(change),
        ..former
    })
}

fn remove_ended(context: &mut Context<'_>, user: UserId) {
    let rules = user_rules::of(context.tables, user);
    let has_ended = |row: &AccessKey| {
        row.session.as_ref().is_some_and(|session| session.expires < context.now)
            || is_revoked(context.tables, row, &rules)
    };
    let first = scan(context.tables, &key::sessions_of(user)).take(REMOVED_MAX);
    let first = first.filter_map(|(_, id)| indexed(context.tables, &id));
    for row in first.filter(has_ended).collect::<Vec<_>>() {
        let _ = delete_session(context, &row.access_key);
    }
}

fn indexed(reader: &dyn Reader, access_key: &[u8]) -> Option<AccessKey> {
    rows::get(reader, &key::session(str::from_utf8(access_key).ok()?))
}

/// The long-term key that asks for a session. None: no key does.
fn active_issuer(reader: &dyn Reader, id: &str) -> Result<Option<AccessKey>, Rejection> {
    if id.is_empty() {
        return Ok(None);
    }

    let issuer = access_key::get(reader, id)?;
    if issuer.is_inactive {
        return Err(Rejection::NoSuchAccessKey);
    }
    user::get_enabled(reader, issuer.user)?;
    Ok(Some(issuer))
}

/// The rules of the users behind a role session, whose offboarding ends it.
fn rules_of_callers(
    reader: &(impl Reader + ?Sized),
    session: &Session,
) -> impl Iterator<Item = UserRules> {
    let assuming = session.assuming_user().map(|user| user_rules::of(reader, user));
    assuming.into_iter().chain(rules_of_account(reader, session))
}

/// The rules of the user whose SSO account is behind a session, even if that user was deleted.
fn rules_of_account(reader: &(impl Reader + ?Sized), session: &Session) -> Option<UserRules> {
    if session.web_subject.is_empty() {
        return None;
    }

    let user: User = rows::get(reader, &key::account(&session.web_issuer, &session.web_subject))?;
    Some(user_rules::of(reader, user.id))
}

/// Identifies a key by its encrypted secret. Ciphertexts are unique, whereas two keys can have the same creation
/// time.
fn digest_of(issuer: &AccessKey) -> u64 {
    xxh3_64(&issuer.encrypted_secret)
}

/// Whether a key is a session that ended with all of its user or caller, or with its issuer.
pub fn is_revoked(reader: &(impl Reader + ?Sized), row: &AccessKey, rules: &UserRules) -> bool {
    let Some(session) = &row.session else { return false };
    let ends = |caller: UserRules| {
        caller.is_disabled || is_quarantined(&caller) || session.issued < caller.sessions_revoked
    };
    if session.issued < rules.sessions_revoked || rules_of_callers(reader, session).any(ends) {
        return true;
    }
    if session.issuer.is_empty() {
        return false;
    }

    // Earlier releases record no `assumed_by` beside a key, and their logs must replay unchanged.
    let ends_by_key = |caller: UserRules| {
        is_quarantined(&caller)
            || session.issued < caller.sessions_revoked
                && cluster_status::get(reader).command_level >= EVALUATOR_LEVEL
    };
    rows::get(reader, &key::access_key(&session.issuer)).is_none_or(|issuer: AccessKey| {
        digest_of(&issuer) != session.issuer_digest
            || session.issued < issuer.sessions_revoked
            || issuer.user != row.user && ends_by_key(user_rules::of(reader, issuer.user))
    })
}

/// The policy of the group does not limit the role sessions of its members.
fn is_quarantined(rules: &UserRules) -> bool {
    rules.groups.iter().any(|name| name == QUARANTINE_GROUP)
}

/// Of the sessions of a user that expire last, those that were not revoked.
pub fn sessions(reader: &dyn Reader, user: UserId, limit: usize) -> Vec<AccessKey> {
    let (rules, first) = (user_rules::of(reader, user), key::sessions_of(user));
    let end = prefix_end(&first).unwrap_or_default();
    let last = reader.range_reverse(Bound::Included(&first), Bound::Excluded(&end)).take(limit);
    let rows = last.filter_map(|(_, id)| indexed(reader, &id));
    rows.filter(|row| !is_revoked(reader, row, &rules)).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::command::Operation;
    use crate::row::replication::Remote;
    use crate::state::tests::Random;
    use crate::state::tests::control::Control;
    use crate::time::TimeMs;

    fn put_role(name: &str) -> Operation {
        let role = Role { name: name.to_owned(), ..Role::default() };
        Operation::PutRole { role, policy: "{}".to_owned() }
    }

    fn issuer(user: UserId, nonce: u8) -> Operation {
        Operation::CreateAccessKey {
            user,
            access_key: "AK".to_owned(),
            encrypted_secret: vec![nonce],
        }
    }

    /// A cluster with the role `etl`, its user, and the long-term key `AK`.
    fn with_role() -> (Control, UserId) {
        let mut control = Control::new();
        assert_eq!(control.run(put_role("etl")), Response::Done);
        let user = named(&control.tables, Some("etl")).remove(0).user;
        control.run(issuer(user, 0));
        (control, user)
    }

    fn create(user: UserId, access_key: &str, expires: u64) -> Operation {
        let session =
            Session { expires: TimeMs(expires), issuer: "AK".into(), ..Session::default() };
        let key = AccessKey {
            access_key: access_key.to_owned(),
            user,
            encrypted_secret: vec![1],
            created: TimeMs(0),
            policies_changed: 0,
            session: Some(session),
            ..AccessKey::default()
        };
        Operation::CreateSession { key, role: Some("etl".to_owned()) }
    }

    /// The time stands still, as it does while the cluster waits for clocks.
    #[test]
    fn a_session_ends_with_its_key_its_issuer_its_role_or_all_others_and_stays_ended() {
        for seed in 0..40 {
            let (mut rng, (mut control, user)) = (Random::new(seed), with_role());
            let mut live = BTreeSet::new();
            for step in 1..60_u8 {
                let some = rng.below(step.into()).to_string();
                let (operation, ends_all) = match rng.below(12) {
                    0 => (Operation::DeleteAccessKey { access_key: "AK".to_owned() }, true),
                    1 => (Operation::DeleteRole { name: "etl".to_owned() }, true),
                    2 => (Operation::RevokeSessions { user }, true),
                    3 | 4 => (put_role("etl"), false),
                    5 | 6 => (issuer(user, step), false),
                    7 => (Operation::DeleteAccessKey { access_key: some }, false),
                    _ => (create(user, &step.to_string(), u64::MAX), false),
                };
                let is_done = !matches!(control.run(operation.clone()), Response::Rejected(_));
                if ends_all {
                    live.clear();
                } else if let Operation::DeleteAccessKey { access_key } = operation {
                    live.remove(&access_key);
                } else if is_done && let Operation::CreateSession { key, .. } = operation {
                    live.insert(key.access_key);
                }
                let all = (0..=step).map(|number| number.to_string());
                let found = all.filter_map(|id| user_rules::access_key(&control.tables, &id));
                let found = found.inspect(|row| assert!(row.policies_changed > 0));
                assert_eq!(
                    found.map(|row| row.access_key).collect::<BTreeSet<_>>(),
                    live,
                    "seed {seed}"
                );
                assert_eq!(sessions(&control.tables, user, 99).len(), live.len(), "seed {seed}");
                let rows = scan(&control.tables, &key::all(Prefix::Session)).count();
                assert_eq!(
                    user_rules::of(&control.tables, user).sessions,
                    rows as u64,
                    "seed {seed}"
                );
            }
        }
    }

    #[test]
    fn a_recreated_role_has_a_new_id_and_older_logs_replay_unchanged() {
        for (command_level, keeps_id) in [(EVALUATOR_LEVEL - 1, true), (EVALUATOR_LEVEL, false)] {
            let (mut control, first) = with_role();
            control.run(Operation::RaiseCommandLevel { command_level });
            control.run(put_role("etl"));
            assert_eq!(named(&control.tables, None).remove(0).user, first);

            control.run(Operation::DeleteRole { name: "etl".to_owned() });
            assert_eq!(control.run(put_role("etl")), Response::Done);
            assert_eq!(named(&control.tables, None).remove(0).user == first, keeps_id);
        }
    }

    #[test]
    fn a_revocation_ends_the_role_sessions_of_a_users_keys_from_level_23() {
        for (command_level, remains) in [(EVALUATOR_LEVEL - 1, true), (EVALUATOR_LEVEL, false)] {
            let mut control = Control::new();
            control.run(Operation::RaiseCommandLevel { command_level });
            control.run(put_role("etl"));
            control.run(Operation::CreateUser { name: "ann".into() });
            let role = named(&control.tables, None).remove(0).user;
            let ann = user::by_name(&control.tables, "ann").expect("it was created").id;

            control.run(issuer(ann, 0));
            control.run(create(role, "before", u64::MAX));
            control.run(Operation::RevokeSessions { user: ann });
            control.run(create(role, "after", u64::MAX));

            assert_eq!(user_rules::access_key(&control.tables, "before").is_some(), remains);
            assert!(user_rules::access_key(&control.tables, "after").is_some());
        }
    }

    #[test]
    fn expired_sessions_leave_no_rows() {
        let (mut control, user) = with_role();
        control.run(create(user, "first", control.now + 10));
        let rows = scan(&control.tables, &key::all(Prefix::Session)).count();
        for number in 0..50 {
            control.now += 11;
            control.run(create(user, &number.to_string(), control.now + 10));
        }
        assert_eq!(scan(&control.tables, &key::all(Prefix::Session)).count(), rows);
        assert_eq!(scan(&control.tables, &key::sessions_of(user)).count(), rows);
    }

    #[test]
    fn no_role_has_the_name_of_a_remote() {
        let (mut control, _) = with_role();
        let remote =
            |name: &str| Operation::PutRemote(Remote { name: name.into(), ..Remote::default() });
        assert_eq!(control.run(remote("etl")), Response::Rejected(Rejection::RoleAndRemote));
        assert_eq!(control.run(remote("us")), Response::Done);
        assert_eq!(control.run(put_role("us")), Response::Rejected(Rejection::RoleAndRemote));
    }
}
