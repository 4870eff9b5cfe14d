//! Policies and groups of users, in the control group. A user that never had either is limited only by the policies
//! and ACLs of buckets.

use crate::command::changes::UserRulesChange;
use crate::id::UserId;
use crate::level::EVALUATOR_LEVEL;
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::User;
use crate::row::identity::Entity;
use crate::row::rules::{UserGroup, UserRules};
use crate::site::field;
use crate::site::subject::{Subject, SubjectKind};
use crate::state::context::{ApplyResult, Context};
use crate::state::key::{self, Prefix};
use crate::state::revision::{self, Event};
use crate::state::{cluster_status, member, quota, rows, site_changes, site_tokens};
use crate::tables::Reader;

pub(crate) fn change(context: &mut Context<'_>, change: &UserRulesChange) -> ApplyResult {
    let changed = context.position_number();
    match change {
        UserRulesChange::UserPolicy { user, policy } => {
            if !policy.is_empty() && *policy == rows::user_rules::of(context.tables, *user).policy {
                note_repetition(context, *user, Entity::UserPolicy)?;
            }
            let policy = policy.clone();
            set_grants(context, *user, |former| UserRules { policy, ..former })?;
            let subject = subject_of(context.tables, *user)?;
            site_changes::restate(context, subject, field::POLICY);
        }
        UserRulesChange::UserGroups { user, groups } => {
            check_groups(context.tables, groups)?;
            if !groups.is_empty() && *groups == rows::user_rules::of(context.tables, *user).groups {
                note_repetition(context, *user, Entity::UserGroups)?;
            }
            if !site_changes::is_addition(
                &rows::user_rules::of(context.tables, *user).groups,
                groups,
            ) {
                let subject = subject_of(context.tables, *user)?;
                site_changes::restate_empty_set(context, subject);
            }
            let groups = groups.clone();
            set_grants(context, *user, |former| UserRules { groups, ..former })?;
        }
        UserRulesChange::UserQuota { user, quota } => {
            put(context, *user, |former| UserRules { quota: *quota, ..former })?;
            quota::mark_buckets(context, *user);
            site_changes::touch_user(context, *user);
        }
        UserRulesChange::PutGroup { name, .. } if name.is_empty() => {
            return Err(Rejection::Malformed);
        }
        UserRulesChange::PutGroup { name, policy } => {
            let former: Option<UserGroup> = rows::get(context.tables, &key::user_group(name));
            if former.is_some_and(|former| former.policy != *policy) {
                revoke_tokens_of_members(context, name);
            }

            let row = UserGroup { name: name.clone(), policy: policy.clone(), changed };
            rows::put(context.tables, key::user_group(name), &row);
            revision::note(context, Entity::Group(name.clone()), Event::Changed);
            site_changes::restate(context, SubjectKind::Group.named(name), field::POLICY);
        }
        UserRulesChange::DeleteGroup { name } => {
            let row_key = key::user_group(name);
            context.tables.get(&row_key).ok_or(Rejection::NoSuchGroup)?;
            let all: Vec<UserRules> = rows::all(context.tables, &key::all(Prefix::UserRules));
            if all.iter().any(|rules| rules.groups.contains(name)) {
                return Err(Rejection::GroupNotEmpty);
            }
            context.tables.delete(&row_key);
            revision::note(context, Entity::Group(name.clone()), Event::Deleted);
        }
    }
    Ok(Response::Done)
}

pub(crate) fn subject_of(reader: &dyn Reader, id: UserId) -> Result<Subject, Rejection> {
    Ok(SubjectKind::User.named(&rows::user::get(reader, id)?.name))
}

/// Setting the same value again makes it the later change, which wins over that of another region.
fn note_repetition(
    context: &mut Context<'_>,
    id: UserId,
    entity: fn(String) -> Entity,
) -> Result<(), Rejection> {
    let name = rows::user::get(context.tables, id)?.name;
    revision::note(context, entity(name), Event::Changed);
    Ok(())
}

pub(crate) fn check_groups(reader: &dyn Reader, groups: &[String]) -> Result<(), Rejection> {
    if groups.iter().any(|name| reader.get(&key::user_group(name)).is_none()) {
        return Err(Rejection::NoSuchGroup);
    }
    Ok(())
}

/// Changes the policy or the groups of a user. One that had either stays restricted.
pub(crate) fn set_grants(
    context: &mut Context<'_>,
    id: UserId,
    change: impl FnOnce(UserRules) -> UserRules,
) -> Result<(), Rejection> {
    let name = rows::user::get(context.tables, id)?.name;
    let former = rows::user_rules::of(context.tables, id);
    let mut rules = change(former.clone());
    rules.changed = context.position_number();
    rules.is_restricted |= former.has_policies() && revision::is_enabled(context.tables);
    rows::put(context.tables, key::user_rules(id), &rules);

    // A user without policies has never been an operator, and a joining site may receive it after its token.
    if former.has_policies() && (rules.policy != former.policy || rules.groups != former.groups) {
        revoke_tokens(context, id);
    }

    let event = |is_empty| if is_empty { Event::Deleted } else { Event::Changed };
    if rules.policy != former.policy {
        revision::note(context, Entity::UserPolicy(name.clone()), event(rules.policy.is_empty()));
    }
    if rules.groups != former.groups {
        revision::note(context, Entity::UserGroups(name.clone()), event(rules.groups.is_empty()));
    }
    revision::note(context, Entity::User(name), Event::Changed);
    Ok(())
}

/// The join tokens and site tokens of a user must not outlast its permission to create them. Releases may evaluate a
/// policy differently, and replicas must agree, so every change of the user's policies counts.
fn revoke_tokens(context: &mut Context<'_>, id: UserId) {
    if cluster_status::get(context.tables).command_level < EVALUATOR_LEVEL {
        return;
    }

    member::withdraw_tokens_of(context, id);
    if let Ok(user) = rows::user::get(context.tables, id) {
        site_tokens::revoke_those_of(context, &user.name);
    }
}

fn revoke_tokens_of_members(context: &mut Context<'_>, group: &str) {
    let users: Vec<User> = rows::all(context.tables, &key::all(Prefix::User));

    for user in users {
        if rows::user_rules::of(context.tables, user.id).groups.iter().any(|name| name == group) {
            revoke_tokens(context, user.id);
        }
    }
}

pub(crate) fn set_restricted(
    context: &mut Context<'_>,
    id: UserId,
    is_restricted: bool,
) -> ApplyResult {
    set_grants(context, id, |former| UserRules { is_restricted, ..former })?;
    Ok(Response::Done)
}

pub(crate) fn put(
    context: &mut Context<'_>,
    user: UserId,
    change: impl FnOnce(UserRules) -> UserRules,
) -> Result<(), Rejection> {
    rows::get::<User>(context.tables, &key::user(user)).ok_or(Rejection::NoSuchUser)?;
    let rules = change(rows::user_rules::of(context.tables, user));
    rows::put(context.tables, key::user_rules(user), &rules);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::Operation;
    use crate::level::COMMAND_LEVEL;
    use crate::state::session;
    use crate::state::tests::control::Control;

    fn changed(control: &Control) -> u64 {
        session::key_with_rules(&control.tables, "AK").unwrap().policies_changed
    }

    #[test]
    fn setting_the_same_policy_again_is_a_later_change() {
        let mut control = Control::new();
        control.run(Operation::RaiseCommandLevel { command_level: COMMAND_LEVEL });
        let created = control.run(Operation::CreateUser { name: "ann".to_owned() });
        let Response::User(User { id: user, .. }) = created else { panic!("{created:?}") };

        let [first, second] = [(); 2].map(|()| {
            let change = UserRulesChange::UserPolicy { user, policy: "a".to_owned() };
            control.run(Operation::ChangeUserRules(change));
            let entity = Entity::UserPolicy("ann".to_owned());
            revision::record(&control.tables, &entity).unwrap().changed
        });
        assert!(first < second);
    }

    #[test]
    fn every_change_of_a_users_policies_shows_in_its_keys() {
        let mut control = Control::new();
        let created = control.run(Operation::CreateUser { name: "ann".to_owned() });
        let Response::User(User { id: user, .. }) = created else { panic!("{created:?}") };
        let (access_key, encrypted_secret) = ("AK".to_owned(), vec![1]);
        control.run(Operation::CreateAccessKey { user, access_key, encrypted_secret });
        assert_eq!(changed(&control), 0);
        let mut run = |change, expected| {
            let answer = control.run(Operation::ChangeUserRules(change));
            assert_eq!(answer, expected);
            changed(&control)
        };
        let group = |policy: &str| UserRulesChange::PutGroup {
            name: "readers".to_owned(),
            policy: policy.to_owned(),
        };
        let delete = || UserRulesChange::DeleteGroup { name: "readers".to_owned() };
        let join = |groups: &[&str]| UserRulesChange::UserGroups {
            user,
            groups: groups.iter().map(|name| (*name).to_owned()).collect(),
        };
        run(join(&["readers"]), Response::Rejected(Rejection::NoSuchGroup));
        assert_eq!(run(group("a"), Response::Done), 0, "she is not in it");
        let joined = run(join(&["readers"]), Response::Done);
        let group_changed = run(group("b"), Response::Done);
        assert!(0 < joined && joined < group_changed);
        run(delete(), Response::Rejected(Rejection::GroupNotEmpty));
        let policy = UserRulesChange::UserPolicy { user, policy: "c".to_owned() };
        assert!(run(policy, Response::Done) > group_changed);
        run(join(&[]), Response::Done);
        run(delete(), Response::Done);
        let none = UserRulesChange::UserPolicy { user, policy: String::new() };
        assert_eq!(run(none, Response::Done), 0);
    }
}
