//! Samples of the rows and commands that came with roles: sessions, named keys and websites too.

use super::golden::Golden;
use super::samples::{BUCKET, NOW, USER, attributes, entry, lifecycle_rule, version};
use crate::command::Operation;
use crate::command::changes::BucketChange;
use crate::level::ROLES_LEVEL;
use crate::object::guards::Encryption;
use crate::object::{Version, VersionEntry};
use crate::row::lifecycle::LifecycleRule;
use crate::row::named_key::{KeyManager, NUMBER_MIN, NamedKey};
use crate::row::role::{Role, Session, TrustedTokens};
use crate::row::rules::{EncryptionRule, UserRules};
use crate::row::website::{Redirect, RoutingRule, Website};
use crate::row::{AccessKey, BucketExtras};

pub fn check(golden: &mut Golden) {
    for (name, operation) in commands() {
        golden.check(&format!("entry.{name}"), &entry(operation));
    }
    golden.check("role", &role());
    golden.check("access_key.session", &session());
    golden.check("named_key", &named_key());
    golden.check(
        "user_rules.sessions",
        &UserRules { sessions: 2, sessions_revoked: 9, ..UserRules::default() },
    );
    let lifecycle = vec![LifecycleRule { archives_small: true, ..lifecycle_rule() }];
    let extras = BucketExtras {
        encryption: rule(),
        website: Some(website()),
        lifecycle,
        ..BucketExtras::default()
    };
    golden.check("bucket_extras.website", &extras);
    let extras =
        BucketExtras { switched_off: vec!["mfa_delete".into()], ..BucketExtras::default() };
    golden.check("bucket_extras.switched_off", &extras);
    let mut attributes = attributes();
    attributes.guards.encryption = Some(Encryption::Named {
        id: "alias/pay".into(),
        number: NUMBER_MIN + 5,
        context: String::new(),
    });
    golden.check("version.named_key", &VersionEntry::Object(Version { attributes, ..version() }));
}

#[test]
fn no_older_release_is_sent_these_commands() {
    for (name, operation) in commands() {
        assert_eq!(operation.profile().level, ROLES_LEVEL, "{name}");
    }
}

fn commands() -> Vec<(&'static str, Operation)> {
    let change = |change| Operation::ChangeBucket { bucket: BUCKET, change };
    vec![
        ("put_role", Operation::PutRole { role: role(), policy: "{}".into() }),
        ("delete_role", Operation::DeleteRole { name: "etl".into() }),
        ("create_session", Operation::CreateSession { key: session(), role: Some("etl".into()) }),
        ("revoke_sessions", Operation::RevokeSessions { user: USER }),
        ("put_named_key", Operation::PutNamedKey(named_key())),
        ("delete_named_key", Operation::DeleteNamedKey { name: "pay".into() }),
        ("set_encryption_rule", change(BucketChange::EncryptionRule(rule()))),
        ("set_website", change(BucketChange::Website(Some(website())))),
        ("switch_off", change(BucketChange::SwitchedOff("mfa_delete".into()))),
        ("delete_website", change(BucketChange::Website(None))),
    ]
}

fn role() -> Role {
    let tokens = TrustedTokens {
        issuer: "https://id.example".into(),
        audience: "s3".into(),
        subjects: vec!["ci:*".into()],
        authority: "PEM".into(),
        ..TrustedTokens::default()
    };
    Role {
        name: "etl".into(),
        user: USER,
        trusted_users: vec!["alice".into()],
        trusted_tokens: Some(tokens),
        duration_max_s: 7200,
    }
}

fn session() -> AccessKey {
    let session = Session {
        name: "job".into(),
        token: "token".into(),
        expires: NOW,
        policy: "{}".into(),
        issuer: "AK".into(),
        issued: 7,
        issuer_digest: 8,
        ..Session::default()
    };
    AccessKey {
        access_key: "ASIA".into(),
        user: USER,
        encrypted_secret: vec![1, 2],
        created: NOW,
        policies_changed: 0,
        session: Some(session),
        ..AccessKey::default()
    }
}

fn named_key() -> NamedKey {
    let manager = KeyManager {
        url: "https://vault.example/v1/transit".into(),
        key: "s3".into(),
        encrypted_token: vec![3],
        authority: "PEM".into(),
        endpoint: Default::default(),
    };
    NamedKey {
        name: "pay".into(),
        number: NUMBER_MIN + 5,
        encrypted_key: vec![4],
        manager: Some(manager),
        created: NOW,
        is_deleted: true,
    }
}

fn rule() -> EncryptionRule {
    EncryptionRule {
        key_id: Some("pay".into()),
        has_bucket_key: true,
        blocked_types: vec!["SSE-C".into()],
    }
}

fn website() -> Website {
    let redirect = Redirect {
        protocol: Some("https".into()),
        host: Some("example.com".into()),
        key: Some("key".into()),
        prefix: Some(String::new()),
        status: Some(302),
    };
    Website {
        redirect_all: Some(redirect.clone()),
        index_suffix: Some("index.html".into()),
        error_key: Some("404.html".into()),
        rules: vec![RoutingRule { prefix: Some("old/".into()), error_status: Some(404), redirect }],
    }
}
