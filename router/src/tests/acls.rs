//! Access control lists, in buckets whose owners let them count.

use vaultaire_proto::Operation;
use vaultaire_proto::command::changes::BucketChange;
use vaultaire_proto::level::EVALUATOR_LEVEL;
use vaultaire_proto::settle::settle_bucket;

use crate::test_support::access::statement;
use crate::test_support::world::{TestRequest, World};

const EVERYONE: &str = "http://acs.amazonaws.com/groups/global/AllUsers";

fn ownership<'a>(world: &'a World, rule: &str) -> TestRequest<'a> {
    let xml = format!(
        "<OwnershipControls><Rule><ObjectOwnership>{rule}</ObjectOwnership></Rule></OwnershipControls>"
    );
    world.put("/photos?ownershipControls").body(xml)
}

/// A bucket in which lists count, and may be public.
async fn world() -> World {
    let world = World::with_bucket("photos").await;
    ownership(&world, "ObjectWriter").await.expect(200);
    world.delete("/photos?publicAccessBlock").await.expect(204);
    world
}

#[tokio::test]
async fn lists_count_only_if_the_owner_says_so() {
    let world = World::with_bucket("photos").await;
    let shown = world.get("/photos?ownershipControls").await.expect(200);
    assert_eq!(shown.tag("ObjectOwnership").as_deref(), Some("BucketOwnerEnforced"));
    let put = || world.put("/photos/k").body("x");
    put().header("x-amz-acl", "private").await.expect(200);
    put().header("x-amz-acl", "public-read").await.refused(400, "AccessControlListNotSupported");
    ownership(&world, "ObjectWriter").await.expect(200);
    put().header("x-amz-acl", "public-read").await.refused(403, "AccessDenied");
    world.delete("/photos?publicAccessBlock").await.expect(204);
    put().header("x-amz-acl", "public-read").await.expect(200);
    assert_eq!(world.get("/photos/k").by_nobody().await.expect(200).bytes(), "x");

    let acl = world.put("/photos?acl").header("x-amz-acl", "public-read");
    acl.clone().await.expect(200);
    let refused = ownership(&world, "BucketOwnerEnforced").await;
    refused.refused(400, "InvalidBucketAclWithObjectOwnership");
    acl.header("x-amz-acl", "private").await.expect(200);
    ownership(&world, "BucketOwnerEnforced").await.expect(200);
    world.get("/photos/k").by_nobody().await.refused(403, "AccessDenied");
    world.delete("/photos?ownershipControls").await.expect(204);
    world.get("/photos?ownershipControls").await.refused(404, "OwnershipControlsNotFoundError");
    world.get("/photos/k").by_nobody().await.expect(200);
}

#[tokio::test]
async fn a_public_bucket_is_listed_and_its_objects_are_not_read() {
    let world = world().await;
    world.put("/photos/closed").body("x").await.expect(200);
    world.put("/photos?acl").header("x-amz-acl", "public-read").await.expect(200);
    let anonymous = |uri: &str| world.get(uri).by_nobody();
    assert_eq!(anonymous("/photos").await.expect(200).tags("Key"), ["closed"]);
    anonymous("/photos/closed").await.refused(403, "AccessDenied");
    anonymous("/photos/none").await.refused(404, "NoSuchKey");
    world.put("/photos/new").by_nobody().body("x").await.refused(403, "AccessDenied");
    world.put("/photos?acl").header("x-amz-acl", "public-read-write").await.expect(200);
    world.put("/photos/new").by_nobody().body("x").await.expect(200);
    world.delete("/photos/new").by_nobody().await.expect(204);
    anonymous("/photos?acl").await.refused(403, "AccessDenied");
    let status = world.get("/photos?policyStatus").await.expect(200);
    assert_eq!(status.tag("IsPublic").as_deref(), Some("true"));
    let block = "<PublicAccessBlockConfiguration><IgnorePublicAcls>true</IgnorePublicAcls></PublicAccessBlockConfiguration>";
    world.put("/photos?publicAccessBlock").body(block).await.expect(200);
    anonymous("/photos").await.refused(403, "AccessDenied");
}

#[tokio::test]
async fn who_writes_an_object_owns_it_unless_the_bucket_prefers_its_owner() {
    let world = world().await;
    world.put("/photos?acl").header("x-amz-acl", "public-read-write").await.expect(200);
    let owner = |key: &'static str| {
        let world = &world;
        async move {
            let acl = world.get(&format!("/photos/{key}?acl")).await.expect(200);
            acl.tag("DisplayName").unwrap()
        }
    };
    let put = |key: &str| world.put(&format!("/photos/{key}")).by(&world.bob).body("x");
    put("a").await.expect(200);
    assert_eq!(owner("a").await, "bob");
    world.get("/photos/a").by(&world.bob).await.expect(200);
    world.get("/photos/a").await.expect(200);
    let full = "bucket-owner-full-control";
    put("b").header("x-amz-acl", full).await.expect(200);
    assert_eq!(owner("b").await, "bob");
    put("e").header("x-amz-acl", "public-read").await.expect(200);
    world.get("/photos/e").by_nobody().await.expect(200);
    ownership(&world, "BucketOwnerPreferred").await.expect(200);
    put("c").header("x-amz-acl", full).await.expect(200);
    assert_eq!(owner("c").await, "ann");
    put("d").await.expect(200);
    assert_eq!(owner("d").await, "bob");
}

#[tokio::test]
async fn ownership_gives_a_restricted_user_nothing() {
    let world = world().await;
    let ann = world.get("/").await.expect(200).tag("ID").unwrap();
    let by_bob = |key: &str| world.put(&format!("/photos/{key}")).by(&world.bob).body("x");

    world.set_user_policy(&world.bob, &[statement("Allow", "s3:*", "photos/*", "")]).await;
    by_bob("plain").await.expect(200);
    by_bob("private").header("x-amz-acl", "private").await.expect(200);
    by_bob("handed-over").header("x-amz-acl", "bucket-owner-full-control").await.expect(200);
    by_bob("public").header("x-amz-acl", "authenticated-read").await.expect(200);

    let bob = world.get("/photos/plain?acl").await.expect(200).tag("ID").unwrap();
    assert_ne!(ann, bob);
    let granted = world.put("/photos/granted").header("x-amz-grant-read", format!("id={bob}"));
    granted.body("x").await.expect(200);

    for keys in [&world.ann, &world.bob] {
        world.set_user_policy(keys, &[statement("Allow", "s3:*", "other/*", "")]).await;

        for uri in ["", "?acl", "/plain", "/plain?acl", "/private", "/handed-over"] {
            world.get(&format!("/photos{uri}")).by(keys).await.refused(403, "AccessDenied");
        }
        world.delete("/photos/plain").by(keys).await.refused(403, "AccessDenied");
        world.get("/photos/public").by(keys).await.expect(200);
    }
    world.get("/photos/granted").by(&world.bob).await.expect(200);
}

#[tokio::test]
async fn a_transfer_takes_objects_and_grants_from_the_former_owner() {
    let world = world().await;
    world.apply(Operation::RaiseCommandLevel { command_level: EVALUATOR_LEVEL }).await;
    world.put("/photos?acl").header("x-amz-acl", "public-read-write").await.expect(200);
    world.put("/photos/own").body("x").await.expect(200);
    let handed_over = world.put("/photos/handed-over").by(&world.bob).body("x");
    handed_over.header("x-amz-acl", "bucket-owner-full-control").await.expect(200);

    let ann = world.key_row(&world.ann).await.user;
    let bob = world.key_row(&world.bob).await.user;
    let bucket = world.photos().await.id;
    let transfer = async |owner| {
        world.apply(Operation::ChangeBucket { bucket, change: BucketChange::Owner(owner) }).await;
        settle_bucket(&*world.catalog, world.photos().await).await.unwrap();
    };
    transfer(bob).await;

    for uri in ["/photos/own", "/photos/handed-over"] {
        world.get(uri).await.refused(403, "AccessDenied");

        let acl = format!("{uri}?acl");
        world.put(&acl).header("x-amz-acl", "public-read").await.refused(403, "AccessDenied");
        let shown = world.get(&acl).by(&world.bob).await.expect(200);
        assert!(shown.tags("ID").iter().all(|id| *id == bob.to_string()));

        let grant = world.put(&acl).by(&world.bob).header("x-amz-grant-read", format!("id={ann}"));
        grant.await.refused(400, "InvalidArgument");
    }

    transfer(ann).await;
    world.get("/photos/own").await.expect(200);
    world.get("/photos/handed-over").by(&world.bob).await.refused(403, "AccessDenied");
}

#[tokio::test]
async fn lists_are_shown_as_they_were_given() {
    let world = world().await;
    world.put("/photos/k").body("x").await.expect(200);
    let bob = world.get("/").by(&world.bob).await.expect(200).tag("ID").unwrap();
    let grants = [("x-amz-grant-read", format!("id=\"{bob}\", uri=\"{EVERYONE}\""))];
    let put = world.put("/photos/k?acl").header(grants[0].0, &grants[0].1);
    put.await.expect(200);
    let shown = world.get("/photos/k?acl").await.expect(200);
    assert_eq!(shown.tags("Permission"), ["READ", "READ"]);
    assert_eq!(shown.tag("URI").as_deref(), Some(EVERYONE));
    let text = shown.text();
    let start = text.find("<AccessControlPolicy").unwrap();
    world.put("/photos/k?acl").body(text[start..].to_owned()).await.expect(200);
    assert_eq!(world.get("/photos/k?acl").await.expect(200).tags("Permission"), ["READ", "READ"]);
    world.get("/photos/k").by(&world.bob).await.expect(200);
    world.put("/photos/k?acl").by(&world.bob).header("x-amz-acl", "private").await.expect(403);
    for (name, value, code) in [
        ("x-amz-grant-read", "id=999", "InvalidArgument"),
        ("x-amz-grant-read", "emailAddress=\"a@example.com\"", "UnresolvableGrantByEmailAddress"),
        ("x-amz-acl", "open", "InvalidArgument"),
    ] {
        world.put("/photos/k?acl").header(name, value).await.refused(400, code);
    }
    world.put("/photos/k?acl").await.refused(400, "InvalidRequest");
}

#[tokio::test]
async fn creating_a_bucket_again_succeeds_only_if_it_has_the_named_settings() {
    let world = world().await;
    let create = |name: &str, value: &str| world.put("/photos").header(name, value);
    create("x-amz-acl", "private").await.expect(200);
    create("x-amz-object-ownership", "ObjectWriter").await.expect(200);

    world.put("/photos?acl").header("x-amz-acl", "public-read").await.expect(200);
    world.put("/photos").await.expect(200);

    for (name, value) in [
        ("x-amz-acl", "private"),
        ("x-amz-object-ownership", "BucketOwnerEnforced"),
        ("x-amz-bucket-object-lock-enabled", "true"),
    ] {
        create(name, value).await.refused(409, "BucketAlreadyOwnedByYou");
    }
}
