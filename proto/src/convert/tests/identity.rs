//! Samples of the rows and commands of level 22.

use super::golden::Golden;
use super::samples::{BACKEND, BUCKET, NODE, NOW, USER, entry, put_version};
use crate::command::Operation;
use crate::command::changes::BucketChange;
use crate::command::identity::{ChangeIdentity, IdentityChange};
use crate::level::IDENTITY_LEVEL;
use crate::row::audit::Attribution;
use crate::row::function::FunctionInput;
use crate::row::identity::{ChangeRecord, Entity, KeyLimits, SsoAccount};
use crate::row::role::{Role, Session, TrustedTokens};
use crate::row::rules::UserRules;
use crate::row::share::{Share, ShareSettings, ShareStanding};
use crate::row::{AccessKey, BucketExtras, ClusterStatus};

const SHARING: ShareSettings = ShareSettings { is_disabled: true, lifetime_max_ms: Some(9) };

pub fn check(golden: &mut Golden) {
    let record = ChangeRecord {
        entity: Entity::User("ann".into()),
        revision: 7,
        created: NOW,
        changed: NOW.plus_ms(1),
        status_changed: NOW.plus_ms(2),
        deleted: Some(NOW.plus_ms(3)),
    };
    golden.check("change_record", &record);
    golden.check(
        "user_rules.disabled",
        &UserRules { is_disabled: true, is_restricted: true, ..UserRules::default() },
    );
    golden.check(
        "user_rules.with_sso_account",
        &UserRules { sso_issuer: "i".into(), sso_subject: "s".into(), ..UserRules::default() },
    );
    golden.check(
        "bucket_extras.sharing",
        &BucketExtras { sharing: SHARING, ..BucketExtras::default() },
    );
    golden.check(
        "cluster_status.sharing",
        &ClusterStatus { sharing: SHARING, ..ClusterStatus::default() },
    );

    let changes = changes().into_iter().map(|(name, change)| {
        let request = ChangeIdentity { change, caller: "VS".into(), origin_time: Some(NOW) };
        (name, Operation::ChangeIdentity(request))
    });
    for (name, operation) in changes.chain(operations()) {
        assert_eq!(operation.profile().level, IDENTITY_LEVEL, "{name}");
        golden.check(&format!("entry.{name}"), &entry(operation));
    }
}

fn changes() -> Vec<(&'static str, IdentityChange)> {
    let account = Some(SsoAccount { issuer: "i".into(), subject: "s".into() });
    let key = AccessKey {
        limits: KeyLimits { expires: Some(NOW), policy: "{}".into() },
        description: "CI".into(),
        is_inactive: true,
        last_used: Some(NOW),
        sessions_revoked: 5,
        ..AccessKey::default()
    };
    let share = Share {
        user: USER,
        id: "1f".into(),
        bucket: BUCKET,
        key: "a".into(),
        is_folder: false,
        version: String::new(),
        created: NOW,
        expires: NOW,
        standing: ShareStanding::Authorized,
        exemption: 0,
    };
    vec![
        (
            "create_restricted_user",
            IdentityChange::CreateUser {
                name: "ann".into(),
                policy: "{}".into(),
                groups: vec!["g".into()],
                is_restricted: true,
            },
        ),
        (
            "import_user",
            IdentityChange::ImportUser {
                name: "ann".into(),
                account: account.clone(),
                is_restricted: true,
                is_disabled: true,
            },
        ),
        ("set_user_status", IdentityChange::SetUserStatus { user: USER, is_disabled: true }),
        ("delete_user", IdentityChange::DeleteUser { user: USER }),
        ("set_restricted", IdentityChange::SetRestricted { user: USER, is_restricted: true }),
        ("link_account", IdentityChange::LinkAccount { user: USER, account }),
        ("create_limited_key", IdentityChange::CreateKey { key: key.clone() }),
        ("replace_key", IdentityChange::ReplaceKey { key }),
        (
            "set_key_status",
            IdentityChange::SetKeyStatus { access_key: "AK".into(), is_inactive: true },
        ),
        ("create_share", IdentityChange::CreateShare { share }),
        ("restore_share", IdentityChange::RestoreShare { user: USER, id: "1f".into() }),
        (
            "import_bucket_policy",
            IdentityChange::ImportBucketPolicy { bucket: BUCKET, policy: "{}".into() },
        ),
        ("set_sharing", IdentityChange::SetSharing { settings: SHARING }),
    ]
}

fn operations() -> Vec<(&'static str, Operation)> {
    let of_bucket = |change| Operation::ChangeBucket { bucket: BUCKET, change };
    let session = Session { web_issuer: "i".into(), web_subject: "s".into(), ..Session::default() };
    let key = AccessKey { session: Some(session), ..AccessKey::default() };
    let tokens = TrustedTokens {
        encrypted_token: vec![1],
        key_set: "{}".into(),
        ..TrustedTokens::default()
    };
    let role = Role { trusted_tokens: Some(tokens), ..Role::default() };
    let attribution = Attribution { principal: "p".into(), ..Attribution::default() };
    vec![
        ("raise_kinds_to_22", Operation::RaiseCommandLevel { command_level: 22 }),
        (
            "if_revision",
            Operation::DeleteRole { name: "r".into() }.if_revision(Entity::Role("r".into()), 7),
        ),
        (
            "if_unchanged",
            Operation::IfUnchanged {
                version: None,
                access_digest: [3; 16],
                operation: Box::new(put_version()),
            },
        ),
        ("note_key_uses", Operation::NoteKeyUses { uses: vec![("AK".into(), NOW)] }),
        ("create_web_session", Operation::CreateSession { key, role: None }),
        ("put_role_with_key_set", Operation::PutRole { role, policy: "{}".into() }),
        ("attributed_to_principal", Operation::CompareRows.attributed(attribution)),
        ("transfer_bucket", of_bucket(BucketChange::Owner(USER))),
        ("set_bucket_sharing", of_bucket(BucketChange::Sharing(SHARING))),
        (
            "set_function_input",
            of_bucket(BucketChange::SetFunctionInput {
                name: "f".into(),
                input: FunctionInput::Raw,
            }),
        ),
        (
            "rewrap_named_key",
            Operation::RewrapNamedKey { number: 1, former: vec![1], encrypted_key: vec![2] },
        ),
        (
            "recover_backend",
            Operation::RecoverBackend {
                backend: BACKEND,
                name: "hot".into(),
                kind: "disk".into(),
                node: Some(NODE),
            },
        ),
    ]
}
