//! The lifecycle of users, keys and links, and the revisions of their changes.

use crate::command::changes::{BucketChange, UserRulesChange};
use crate::command::identity::{ChangeIdentity, IdentityChange};
use crate::command::{NewBucket, Operation};
use crate::id::{BucketId, UserId};
use crate::level::IDENTITY_LEVEL;
use crate::name::BucketName;
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::AccessKey;
use crate::row::identity::{Entity, KeyLimits, SsoAccount};
use crate::row::role::{Role, Session};
use crate::row::share::{Share, ShareSettings, ShareStanding};
use crate::state::identity::OWN_KEYS_MAX;
use crate::state::tests::control::Control;
use crate::state::{revision, rows, session, share};
use crate::time::TimeMs;

impl Control {
    fn upgraded() -> Self {
        let mut control = Self::new();
        control.accepts(Operation::RaiseCommandLevel { command_level: IDENTITY_LEVEL });
        control
    }

    #[track_caller]
    fn accepts(&mut self, operation: impl Into<Operation>) -> Response {
        let response = self.run(operation.into());
        assert!(!matches!(response, Response::Rejected(_)), "{response:?}");
        response
    }

    #[track_caller]
    fn rejects(&mut self, operation: impl Into<Operation>, rejection: Rejection) {
        assert_eq!(self.run(operation.into()), Response::Rejected(rejection));
    }

    /// A user with an access key of its name.
    fn add_user(&mut self, name: &str) -> UserId {
        self.accepts(Operation::CreateUser { name: name.into() });
        let user = rows::user::by_name(&self.tables, name).unwrap().id;
        self.accepts(Operation::CreateAccessKey {
            user,
            access_key: name.into(),
            encrypted_secret: vec![1],
        });
        user
    }

    fn add_role(&mut self, trusted: &str) -> UserId {
        self.accepts(role_trusting(trusted));
        rows::role::named(&self.tables, None).remove(0).user
    }

    fn usable(&self, id: &str) -> Option<AccessKey> {
        session::key_with_rules(&self.tables, id)
    }
}

fn role_trusting(user: &str) -> Operation {
    let role = Role { name: "etl".into(), trusted_users: vec![user.into()], ..Role::default() };
    Operation::PutRole { role, policy: "{}".into() }
}

fn key(user: UserId, id: &str, expires: Option<u64>, policy: &str) -> IdentityChange {
    let limits = KeyLimits { expires: expires.map(TimeMs), policy: policy.into() };
    IdentityChange::CreateKey {
        key: AccessKey { access_key: id.into(), user, limits, ..AccessKey::default() },
    }
}

fn session(user: UserId, id: &str, issuer: &str) -> Operation {
    let session =
        Some(Session { issuer: issuer.into(), expires: TimeMs(9000), ..Session::default() });
    Operation::CreateSession {
        key: AccessKey { access_key: id.into(), user, session, ..AccessKey::default() },
        role: None,
    }
}

fn link(user: UserId, expires: u64) -> IdentityChange {
    let share = Share {
        user,
        id: "1f".into(),
        bucket: BucketId(1),
        key: "k".into(),
        is_folder: false,
        version: String::new(),
        created: TimeMs(0),
        expires: TimeMs(expires),
        standing: ShareStanding::Authorized,
        exemption: 0,
    };
    IdentityChange::CreateShare { share }
}

fn policy(user: UserId, text: &str) -> Operation {
    Operation::ChangeUserRules(UserRulesChange::UserPolicy { user, policy: text.into() })
}

fn disable(user: UserId) -> IdentityChange {
    IdentityChange::SetUserStatus { user, is_disabled: true }
}

fn by(caller: &str, change: IdentityChange) -> Operation {
    Operation::ChangeIdentity(ChangeIdentity { change, caller: caller.into(), origin_time: None })
}

#[test]
fn disabling_ends_everything_and_enabling_brings_back_only_keys() {
    let mut control = Control::upgraded();
    let user = control.add_user("ann");
    let role = control.add_role("ann");
    control.accepts(session(user, "console", ""));
    control.accepts(session(role, "assumed", "ann"));
    control.accepts(link(user, 50));
    let usable =
        |control: &Control| ["ann", "console", "assumed"].map(|id| control.usable(id).is_some());
    assert_eq!(usable(&control), [true; 3]);

    control.accepts(disable(user));
    assert_eq!(usable(&control), [false; 3]);
    for late in [
        session(user, "a", ""),
        session(role, "b", "ann"),
        link(user, 50).into(),
        key(user, "c", None, "").into(),
    ] {
        control.rejects(late, Rejection::UserDisabled);
    }

    control.accepts(IdentityChange::SetUserStatus { user, is_disabled: false });
    assert_eq!(usable(&control), [true, false, false]);
    assert_eq!(control.usable("ann").unwrap().policies_changed, 0);
    assert_eq!(share::of(&control.tables, user, None), []);
}

#[test]
fn the_sessions_of_a_deactivated_key_do_not_come_back() {
    let mut control = Control::upgraded();
    let user = control.add_user("ann");
    let status =
        |is_inactive| IdentityChange::SetKeyStatus { access_key: "ann".into(), is_inactive };
    control.accepts(session(user, "before", "ann"));

    control.accepts(status(true));
    assert_eq!(control.usable("ann"), None);
    control.rejects(session(user, "during", "ann"), Rejection::NoSuchAccessKey);

    control.accepts(status(false));
    control.accepts(session(user, "after", "ann"));
    assert_eq!(["before", "after"].map(|id| control.usable(id).is_some()), [false, true]);
}

#[test]
fn a_replaced_key_loses_its_sessions_and_keeps_its_status() {
    let mut control = Control::upgraded();
    let user = control.add_user("ann");
    control.accepts(session(user, "before", "ann"));

    let replace = |id: &str| {
        let limits = KeyLimits { expires: None, policy: "read".into() };
        let key = AccessKey {
            access_key: id.into(),
            user,
            encrypted_secret: vec![1],
            limits,
            ..AccessKey::default()
        };
        IdentityChange::ReplaceKey { key }
    };
    control.rejects(replace("missing"), Rejection::NoSuchAccessKey);
    control.accepts(replace("ann"));
    assert_eq!(control.usable("ann").unwrap().limits.policy, "read");
    assert_eq!(control.usable("before"), None);

    control.accepts(IdentityChange::SetKeyStatus { access_key: "ann".into(), is_inactive: true });
    control.accepts(replace("ann"));
    assert_eq!(control.usable("ann"), None);
}

#[test]
fn nothing_derived_from_a_key_is_wider_or_lasts_longer() {
    let mut control = Control::upgraded();
    let user = control.add_user("ann");
    control.accepts(key(user, "narrow", Some(100), "read"));
    control.accepts(session(user, "derived", "narrow"));
    let derived = control.usable("derived").unwrap();
    assert_eq!(derived.limits.policy, "read");
    assert_eq!(derived.session.unwrap().expires, TimeMs(100));

    for wider in [
        key(user, "k", None, "read"),
        key(user, "k", Some(101), "read"),
        key(user, "k", Some(100), ""),
        key(user, "k", Some(100), "write"),
        link(user, 50),
        IdentityChange::SetKeyStatus { access_key: "ann".into(), is_inactive: false },
    ] {
        control.rejects(by("derived", wider), Rejection::WiderThanCaller);
    }
    control.accepts(by("derived", key(user, "k", Some(100), "read")));

    control.accepts(key(user, "expiring", Some(100), ""));
    control.rejects(by("expiring", link(user, 101)), Rejection::WiderThanCaller);
    control.accepts(by("expiring", link(user, 100)));
}

#[test]
fn self_service_keys_are_bounded() {
    let mut control = Control::upgraded();
    let user = control.add_user("ann");
    for number in 1..OWN_KEYS_MAX {
        control.accepts(by("ann", key(user, &number.to_string(), None, "")));
    }

    control.rejects(by("ann", key(user, "more", None, "")), Rejection::TooManyKeys);
    control.accepts(key(user, "more", None, ""));
}

#[test]
fn one_of_two_administrators_always_remains() {
    let mut control = Control::upgraded();
    let [ann, bob] = ["ann", "bob"].map(|name| control.add_user(name));
    control.accepts(by("ann", disable(bob)));

    control.rejects(by("bob", disable(ann)), Rejection::NoSuchAccessKey);
    control.rejects(by("ann", disable(ann)), Rejection::OwnUser);
    control.rejects(by("ann", IdentityChange::DeleteUser { user: ann }), Rejection::OwnUser);
}

#[test]
fn an_owner_is_deleted_after_a_transfer_and_leaves_nothing_to_a_namesake() {
    let mut control = Control::upgraded();
    let [user, bob] = ["ann", "bob"].map(|name| control.add_user(name));
    control.add_role("ann");
    control.accepts(session(user, "console", ""));
    let new = NewBucket::plain(BucketName::parse("photos").unwrap(), user, String::new());
    let Response::Bucket(row) = control.accepts(Operation::CreateBucket(new)) else { panic!() };
    control.accepts(Operation::SettleBucket {
        bucket: row.id,
        generation: row.generation,
        empty: true,
    });

    control.rejects(IdentityChange::DeleteUser { user }, Rejection::UserOwnsBuckets);
    control.accepts(Operation::ChangeBucket { bucket: row.id, change: BucketChange::Owner(bob) });
    control.accepts(IdentityChange::DeleteUser { user });
    control.rejects(IdentityChange::DeleteUser { user: bob }, Rejection::UserOwnsBuckets);

    control.rejects(Operation::CreateUser { name: "ann".into() }, Rejection::UserDeleted);
    control.rejects(role_trusting("ann"), Rejection::NoSuchUser);
    control.accepts(IdentityChange::CreateUser {
        name: "ann".into(),
        policy: String::new(),
        groups: Vec::new(),
        is_restricted: true,
    });

    assert_eq!(["ann", "console"].map(|id| control.usable(id)), [None, None]);
    assert!(rows::role::named(&control.tables, None).remove(0).trusted_users.is_empty());
    assert!(rows::user_rules::of(&control.tables, user).is_disabled);
    assert_eq!(rows::user::for_display(&control.tables, user).unwrap().name, "ann (deleted)");
    for entity in [Entity::User("ann".into()), Entity::Key("ann".into())] {
        assert!(
            revision::record(&control.tables, &entity).unwrap().deleted.is_some(),
            "{entity:?}"
        );
    }
}

#[test]
fn an_offboarded_account_cannot_sign_in_under_any_name_until_it_is_linked() {
    let mut control = Control::upgraded();
    let [ann, bob] = ["ann", "bob"].map(|name| control.add_user(name));
    let account = Some(SsoAccount { issuer: "i".into(), subject: "s".into() });
    let link = |user| IdentityChange::LinkAccount { user, account: account.clone() };
    let sign_in =
        || Operation::EnrolAccount { issuer: "i".into(), subject: "s".into(), name: "new".into() };
    control.accepts(link(ann));
    control.rejects(link(bob), Rejection::AccountLinked);

    control.accepts(disable(ann));
    control.rejects(sign_in(), Rejection::UserDisabled);
    control.accepts(IdentityChange::DeleteUser { user: ann });
    control.rejects(sign_in(), Rejection::UserDeleted);

    control.accepts(link(bob));
    assert!(matches!(control.accepts(sign_in()), Response::User(user) if user.id == bob));
    control.accepts(session(bob, "console", ""));
    control.accepts(IdentityChange::LinkAccount { user: bob, account: None });
    assert_eq!(control.usable("console"), None);
}

fn role_session(role: UserId, id: &str, session: Session) -> Operation {
    let session = Some(Session { expires: TimeMs(9000), ..session });
    Operation::CreateSession {
        key: AccessKey { access_key: id.into(), user: role, session, ..AccessKey::default() },
        role: Some("etl".into()),
    }
}

#[test]
fn a_role_that_was_assumed_without_a_key_ends_with_its_caller() {
    let mut control = Control::upgraded();
    let [ann, bob] = ["ann", "bob"].map(|name| control.add_user(name));
    let role = control.add_role("ann");
    let assumed =
        |id, assumed_by| role_session(role, id, Session { assumed_by, ..Session::default() });
    control.accepts(assumed("of-ann", ann));
    control.accepts(assumed("of-bob", bob));

    control.accepts(disable(ann));
    control.rejects(assumed("late", ann), Rejection::UserDisabled);
    control.accepts(IdentityChange::SetUserStatus { user: ann, is_disabled: false });
    assert_eq!(control.usable("of-ann"), None);
    assert!(control.usable("of-bob").is_some());

    control.accepts(IdentityChange::DeleteUser { user: bob });
    assert_eq!(control.usable("of-bob"), None);
}

#[test]
fn relinking_an_account_revives_none_of_its_role_sessions() {
    let account = |subject: &str| Some(SsoAccount { issuer: "i".into(), subject: subject.into() });
    let link = |user, account| IdentityChange::LinkAccount { user, account };

    for change in ["unlink", "replace", "hand over"] {
        let mut control = Control::upgraded();
        let [ann, bob] = ["ann", "bob"].map(|name| control.add_user(name));
        let role = control.add_role("ann");
        for subject in ["ann", "other"] {
            let web_subject = subject.to_owned();
            let session = Session { web_issuer: "i".into(), web_subject, ..Session::default() };
            control.accepts(role_session(role, &format!("of-{subject}"), session));
        }
        control.accepts(link(ann, account("ann")));
        control.accepts(disable(ann));

        match change {
            "unlink" => control.accepts(link(ann, None)),
            "replace" => control.accepts(link(ann, account("new"))),
            _ => {
                control.accepts(IdentityChange::DeleteUser { user: ann });
                control.accepts(link(bob, account("ann")))
            }
        };

        assert_eq!(control.usable("of-ann"), None, "{change}");
        assert!(control.usable("of-other").is_some(), "{change}");
    }
}

#[test]
fn older_commands_have_their_new_effects_only_after_the_upgrade() {
    let mut control = Control::new();
    let [ann, bob] = ["ann", "bob"].map(|name| control.add_user(name));
    for operation in [policy(ann, "p"), policy(ann, ""), policy(bob, "p")] {
        control.accepts(operation);
    }
    assert_eq!(revision::page(&control.tables, None, 9), []);

    control.accepts(Operation::RaiseCommandLevel { command_level: IDENTITY_LEVEL });
    control.accepts(policy(ann, ""));
    control.accepts(policy(bob, ""));
    assert_eq!(
        ["ann", "bob"].map(|id| control.usable(id).unwrap().policies_changed > 0),
        [false, true]
    );
}

#[test]
fn of_two_changes_at_one_revision_the_second_fails_but_use_is_no_change() {
    let mut control = Control::upgraded();
    let user = control.add_user("ann");
    for (entity, operation) in [
        (Entity::User("ann".into()), policy(user, "p")),
        (Entity::Role("etl".into()), role_trusting("ann")),
        (
            Entity::Key("ann".into()),
            IdentityChange::SetKeyStatus { access_key: "ann".into(), is_inactive: false }.into(),
        ),
        (Entity::Sharing, IdentityChange::SetSharing { settings: ShareSettings::default() }.into()),
    ] {
        let read = revision::of(&control.tables, &entity);
        control.accepts(Operation::NoteKeyUses { uses: vec![("ann".into(), TimeMs(1))] });
        control.accepts(session(user, &format!("{entity:?}"), "ann"));

        let conditional = operation.if_revision(entity, read);
        control.accepts(conditional.clone());
        control.rejects(conditional, Rejection::RevisionMismatch);
    }
    assert_eq!(control.usable("ann").unwrap().last_used, Some(TimeMs(1)));
}

#[test]
fn new_links_obey_the_settings_and_cannot_be_exempted() {
    let mut control = Control::upgraded();
    let user = control.add_user("ann");
    let set = |is_disabled| IdentityChange::SetSharing {
        settings: ShareSettings { is_disabled, lifetime_max_ms: Some(50) },
    };
    control.accepts(set(true));
    control.rejects(link(user, 50), Rejection::SharingDisabled);

    control.accepts(set(false));
    control.rejects(link(user, 51), Rejection::ShareTooLong);
    control.accepts(link(user, 50));
    control.rejects(
        IdentityChange::RestoreShare { user, id: "1f".into() },
        Rejection::PreconditionFailed,
    );
}
