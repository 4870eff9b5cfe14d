//! Keys with limits, revoked users, and the principal that policies see.

use std::sync::Arc;

use vaultaire_proto::command::identity::IdentityChange;
use vaultaire_proto::policy::actions::OPERATE;
use vaultaire_proto::row::AccessKey;
use vaultaire_proto::row::identity::KeyLimits;
use vaultaire_proto::row::role::Role;
use vaultaire_proto::{Clock, Operation};

use crate::auth::{Identity, TOKEN};
use crate::test_support::access::{get, policy, policy_about, statement};
use crate::test_support::sign::Keys;
use crate::test_support::world::{HeldClock, RealClock, TestRequest, TestResponse, World};
use crate::{limits, operation};

const ASSUME: &str = "AssumeRole&RoleSessionName=job&RoleArn=arn:aws:iam::1:role/etl";

/// Another key of Ann.
async fn limited_key(world: &World, limits: KeyLimits) -> Keys {
    let keys = Keys { access: "AKLIMITED".to_owned(), ..world.ann.clone() };
    let key =
        AccessKey { access_key: keys.access.clone(), limits, ..world.key_row(&world.ann).await };
    world.apply(IdentityChange::CreateKey { key }).await;
    keys
}

async fn sts(world: &World, keys: &Keys, action: &str) -> TestResponse {
    let mut request = world.post("/").by(keys).body(format!("Action={action}"));
    request.scope.service = "sts";
    request.await
}

fn in_session<'a>(request: TestRequest<'a>, issued: &TestResponse) -> TestRequest<'a> {
    let field = |name| issued.tag(name).unwrap();
    let keys = Keys { access: field("AccessKeyId"), secret: field("SecretAccessKey") };
    request.by(&keys).header(TOKEN, field("SessionToken"))
}

async fn put_role(world: &World, statements: &[String]) {
    let trusted_users = vec!["ann".to_owned()];
    let role =
        Role { name: "etl".to_owned(), trusted_users, duration_max_s: 3600, ..Role::default() };
    world.apply(Operation::PutRole { role, policy: policy(statements) }).await;
}

#[tokio::test]
async fn a_key_policy_narrows_owners_operators_and_their_sessions() {
    let world = World::with_photos().await;
    let policy = policy(&[statement("Allow", "s3:GetObject", "photos/a/*", "")]);
    let keys = limited_key(&world, KeyLimits { policy, expires: None }).await;
    let session = sts(&world, &keys, "GetSessionToken").await.expect(200);

    for (request, status) in [
        (world.get("/photos/a/k"), 200),
        (world.get("/photos/b/k"), 403),
        (world.delete("/photos?policy"), 403),
        (world.put("/another"), 403),
    ] {
        request.clone().by(&keys).await.expect(status);
        in_session(request, &session).await.expect(status);
    }

    put_role(&world, &[statement("Allow", "s3:*", "*", "")]).await;
    let operate = r#"{"Effect": "Allow", "Action": "vaultaire:Operate", "Resource": "*"}"#;
    world.set_user_policy(&world.ann, &[operate.to_owned()]).await;
    for (keys, is_allowed) in [(&world.ann, true), (&keys, false)] {
        let client = world.local().acting_as(Identity::of(world.key_row(keys).await));
        assert_eq!(client.may_on_cluster(OPERATE).await.unwrap(), is_allowed);
        assert_eq!(sts(&world, keys, ASSUME).await.status == 200, is_allowed);
    }
}

#[tokio::test]
async fn only_accepted_credentials_count_as_used() {
    let world = World::with_clock(Arc::new(HeldClock(120_000))).await;
    let expires = Some(RealClock.now().plus_ms(60_000));
    let expired = limited_key(&world, KeyLimits { expires, policy: String::new() }).await;
    let wrong = Keys { secret: "wrong".to_owned(), ..world.bob.clone() };

    world.get("/").by(&expired).await.refused(403, "InvalidAccessKeyId");
    sts(&world, &expired, "GetSessionToken").await.expect(403);
    world.get("/").by(&wrong).await.refused(403, "SignatureDoesNotMatch");
    world.get("/").await.expect(200);

    let used: Vec<String> =
        world.service.key_usage().take().into_iter().map(|(key, _)| key).collect();
    assert_eq!(used, [world.ann.access]);
}

#[tokio::test(start_paused = true)]
async fn disabling_a_user_ends_keys_sessions_and_work_in_progress() {
    let world = World::with_photos().await;
    world.set_user_policy(&world.ann, &[statement("Allow", "s3:*", "*", "")]).await;
    let row = world.key_row(&world.ann).await;
    let user = row.user;
    let session = sts(&world, &world.ann, "GetSessionToken").await.expect(200);
    let console = world.local().acting_as(Identity::of(row));
    let inventory = world.local().with_permissions_of(user).await.unwrap();

    for (is_disabled, status) in [(false, 200), (true, 403)] {
        world.apply(IdentityChange::SetUserStatus { user, is_disabled }).await;
        world.get("/photos/a/k").await.expect(status);
        in_session(world.get("/photos/a/k"), &session).await.expect(status);

        tokio::time::sleep(limits::ACCESS_GOOD_FOR).await;
        get(&console, "/photos/a/k").await.expect(status);
        get(&inventory, "/photos/a/k").await.expect(status);
    }
}

#[tokio::test]
async fn policies_see_the_user_id_that_sts_reports() {
    let world = World::with_photos().await;
    let home = || statement("Allow", "s3:PutObject", "photos/${aws:userid}/*", "");
    put_role(&world, &[home()]).await;
    let session = sts(&world, &world.ann, ASSUME).await.expect(200);
    let id = session.tag("AssumedRoleId").unwrap();
    let role_id = id.strip_suffix(":job").unwrap();
    let put = |folder: &str| in_session(world.put(&format!("/photos/{folder}/k")), &session);
    put(role_id).await.expect(403);

    for (denied, status) in [(id.as_str(), 403), (role_id, 403), ("1:other", 200)] {
        let condition = format!(r#""StringEquals": {{"aws:userid": "{denied}"}}"#);
        put_role(&world, &[home(), statement("Deny", "s3:*", "*", &condition)]).await;
        put(&id).await.expect(status);
    }
}

#[tokio::test]
async fn only_a_placeholder_role_gives_a_session_of_the_user() {
    let world = World::new().await;
    for (arn, status) in [("arn:xxx:xxx:xxx:xxxx", 200), ("arn:aws:iam::1:rol/etl", 400)] {
        let action = format!("AssumeRole&RoleSessionName=job&RoleArn={arn}");
        sts(&world, &world.ann, &action).await.expect(status);
    }
}

#[tokio::test]
async fn unknown_variables_are_refused_in_new_policies_and_fail_closed_in_stored_ones() {
    let world = World::with_photos().await;
    let all = || statement("Allow", "s3:*", "*", "");
    let unknown = |effect| statement(effect, "s3:GetObject", "photos/a/${ldap:user}", "");
    let put = world.put("/photos?policy").body(policy_about("bob", &[unknown("Allow")]));
    put.await.refused(400, "MalformedPolicy");

    let is_other = r#""StringNotEquals": {"aws:username": "${ldap:user}"}"#;
    for (stored, elsewhere) in [
        (vec![unknown("Allow")], 403),
        (vec![all(), unknown("Deny")], 200),
        (vec![unknown("Allow").replace("Resource", "NotResource")], 200),
        (vec![statement("Allow", "s3:*", "*", is_other)], 403),
    ] {
        world.set_user_policy(&world.bob, &stored).await;
        world.get("/photos/a/k").by(&world.bob).await.expect(403);
        world.get("/photos/b/k").by(&world.bob).await.expect(elsewhere);
    }
}

#[tokio::test]
async fn a_user_with_a_home_folder_sees_its_bucket() {
    let world = World::with_photos().await;
    world.put("/closed").await.expect(200);
    let statements = [
        statement("Allow", "s3:ListAllMyBuckets", "*", ""),
        statement(
            "Allow",
            "s3:ListBucket",
            "photos",
            r#""StringLike": {"s3:prefix": "${aws:username}/*"}"#,
        ),
        statement(
            "Deny",
            "s3:ListBucket",
            "photos",
            r#""NumericGreaterThan": {"s3:max-keys": 10}"#,
        ),
    ];
    world.set_user_policy(&world.bob, &statements).await;
    assert_eq!(world.get("/").by(&world.bob).await.expect(200).tags("Name"), ["photos"]);

    let bucket = world.photos().await;
    let client = world.local().acting_as(Identity::of(world.key_row(&world.bob).await));
    assert_eq!(client.listable_prefixes(&bucket).await.unwrap(), ["bob/"]);
    for (count, is_refused) in [("10", false), ("11", true)] {
        let parameters = [("prefix", "bob/"), ("max-keys", count)];
        let refusal =
            client.listing_refusal(operation::S3Operation::ListObjectsV2, &bucket, &parameters);
        assert_eq!(refusal.await.unwrap().is_some(), is_refused);
    }
}

#[tokio::test]
async fn a_policy_can_demand_an_etag_for_each_entry_of_a_batch() {
    let world = World::with_photos().await;
    let deny = statement("Deny", "s3:DeleteObject", "*", r#""Null": {"s3:if-match": "true"}"#);
    world.set_user_policy(&world.ann, &[statement("Allow", "s3:*", "*", ""), deny]).await;

    for (condition, status) in [("", 200), ("<ETag>9dd4e461268c8034f5c8564e155c67a6</ETag>", 404)] {
        world.put("/photos/k").body("x").await.expect(200);
        let batch = format!("<Delete><Object><Key>k</Key>{condition}</Object></Delete>");
        world.post("/photos?delete").header("if-match", "*").body(batch).await.expect(200);
        world.head("/photos/k").await.expect(status);
    }
}
