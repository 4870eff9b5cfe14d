//! Removing a grant never adds access. Random policies are taken apart one grant at a time, through
//! the state machine, and the same signed requests are sent after each step.

use std::collections::BTreeSet;

use http::{Method, StatusCode};
use proptest::collection::vec;
use proptest::prelude::{Just, ProptestConfig, Strategy, proptest};
use proptest::sample::{select, subsequence};
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::changes::UserRulesChange;
use vaultaire_proto::command::identity::IdentityChange;
use vaultaire_proto::row::AccessKey;
use vaultaire_proto::row::identity::KeyLimits;
use vaultaire_proto::{Operation, UserId};

use crate::test_support::sign::Keys;
use crate::test_support::world::World;

const GROUPS: [&str; 2] = ["red", "blue"];

/// Ann owns the first, and Bob, whose permissions are tested, the second.
const BUCKETS: [&str; 2] = ["photos", "own"];

const KEYS: [&str; 2] = ["AKBOB", "AKNARROW"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Holder {
    User,
    Group(&'static str),
    Bucket,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Item {
    Statement { holder: Holder, effect: &'static str, action: &'static str, path: &'static str },
    Membership(&'static str),
    Key(&'static str),
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, failure_persistence: None, ..Default::default() })]

    #[test]
    fn removing_a_grant_never_permits_a_refused_request(items in items()) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(take_apart(items));
    }
}

/// In the order of their removal.
fn items() -> impl Strategy<Value = Vec<Item>> {
    let holders =
        vec![Holder::User, Holder::Group(GROUPS[0]), Holder::Group(GROUPS[1]), Holder::Bucket];
    let statement = (
        select(holders),
        select(vec!["Allow", "Allow", "Allow", "Deny"]),
        select(vec!["s3:*", "s3:GetObject", "s3:PutObject", "s3:ListBucket", "s3:CreateBucket"]),
        select(vec!["*", "a/*", "b/*"]),
    )
        .prop_map(|(holder, effect, action, path)| Item::Statement {
            holder,
            effect,
            action,
            path,
        });
    let memberships = subsequence(GROUPS.map(Item::Membership).to_vec(), 0..=2);
    let keys = subsequence(KEYS.map(Item::Key).to_vec(), 0..=1);

    (vec(statement, 1..7), memberships, keys).prop_flat_map(|(statements, memberships, keys)| {
        Just([statements, memberships, keys].concat()).prop_shuffle()
    })
}

async fn take_apart(mut items: Vec<Item>) {
    let (world, user) = world().await;
    assert!(permitted(&world).await.contains("AKNARROW GET /own/a/k"), "the keys work");
    store(&world, user, &items).await;
    let mut before = permitted(&world).await;

    while let Some(index) = items.iter().position(|item| is_grant(*item, &items)) {
        let removed = items.remove(index);
        match removed {
            Item::Key(id) => {
                world.apply(Operation::DeleteAccessKey { access_key: id.to_owned() }).await;
            }
            Item::Statement { .. } | Item::Membership(_) => store(&world, user, &items).await,
        }

        let after = permitted(&world).await;
        let gained: Vec<_> = after.difference(&before).collect();
        assert!(gained.is_empty(), "removing {removed:?} permits {gained:?}");
        before = after;
    }
}

/// An Allow, a key, or a membership in a group that only allows.
fn is_grant(item: Item, all: &[Item]) -> bool {
    match item {
        Item::Statement { effect, .. } => effect == "Allow",
        Item::Membership(group) => !policy(Holder::Group(group), all).contains("Deny"),
        Item::Key(_) => true,
    }
}

async fn world() -> (World, UserId) {
    let world = World::with_photos().await;
    world.put("/own").by(&world.bob).await.expect(200);
    let user = queries::user_by_name(&*world.catalog, "bob").await.unwrap().unwrap().id;

    let read = Item::Statement {
        holder: Holder::User,
        effect: "Allow",
        action: "s3:GetObject",
        path: "a/*",
    };
    let key = AccessKey {
        access_key: KEYS[1].to_owned(),
        user,
        encrypted_secret: world.bob.secret.bytes().map(|byte| !byte).collect(),
        limits: KeyLimits { expires: None, policy: policy(Holder::User, &[read]) },
        ..AccessKey::default()
    };
    world.apply(Operation::from(IdentityChange::CreateKey { key })).await;
    (world, user)
}

async fn store(world: &World, user: UserId, items: &[Item]) {
    let change = |change| world.apply(Operation::ChangeUserRules(change));
    for name in GROUPS {
        change(UserRulesChange::PutGroup {
            name: name.to_owned(),
            policy: policy(Holder::Group(name), items),
        })
        .await;
    }

    let groups = GROUPS.into_iter().filter(|name| items.contains(&Item::Membership(name)));
    change(UserRulesChange::UserGroups { user, groups: groups.map(str::to_owned).collect() }).await;
    change(UserRulesChange::UserPolicy { user, policy: policy(Holder::User, items) }).await;

    match policy(Holder::Bucket, items) {
        text if text.is_empty() => world.delete("/photos?policy").await.expect(204),
        text => world.put("/photos?policy").body(text).await.expect(204),
    };
}

/// Empty if the holder has no statement.
fn policy(of: Holder, items: &[Item]) -> String {
    let (principal, buckets) = match of {
        Holder::Bucket => (r#""Principal": {"AWS": "arn:aws:iam::1:user/bob"},"#, &BUCKETS[..1]),
        Holder::User | Holder::Group(_) => ("", &BUCKETS[..]),
    };
    let statements = items.iter().filter_map(|item| match *item {
        Item::Statement { holder, effect, action, path } if holder == of => Some(format!(
            r#"{{{principal} "Effect": "{effect}", "Action": "{action}", "Resource": [{}]}}"#,
            resources(buckets, path)
        )),
        Item::Statement { .. } | Item::Membership(_) | Item::Key(_) => None,
    });

    match statements.collect::<Vec<_>>().join(",") {
        none if none.is_empty() => none,
        statements => format!(r#"{{"Statement": [{statements}]}}"#),
    }
}

fn resources(buckets: &[&str], path: &str) -> String {
    let both = |bucket| format!(r#""arn:aws:s3:::{bucket}", "arn:aws:s3:::{bucket}/{path}""#);
    buckets.iter().map(both).collect::<Vec<_>>().join(",")
}

async fn permitted(world: &World) -> BTreeSet<String> {
    let requests = [
        (Method::PUT, ""),
        (Method::PUT, "/a/k"),
        (Method::GET, "/a/k"),
        (Method::GET, "/b/k"),
        (Method::GET, "?list-type=2"),
        (Method::GET, "?policy"),
    ];

    let mut permitted = BTreeSet::new();
    for id in KEYS {
        let keys = Keys { access: id.to_owned(), secret: world.bob.secret.clone() };
        for bucket in BUCKETS {
            for (method, path) in &requests {
                let uri = format!("/{bucket}{path}");
                let status = world.ask(method.clone(), &uri).by(&keys).await.status;
                assert!(!status.is_server_error(), "{method} {uri}: {status}");
                if status != StatusCode::FORBIDDEN {
                    permitted.insert(format!("{id} {method} {uri}"));
                }
            }
        }
    }
    permitted
}
