//! Policies of buckets: who may do what, anonymous readers, and what becomes of uploads in progress.

use crate::test_support::world::{TestRequest, World};

/// A policy with these statements.
fn policy(statements: &[String]) -> String {
    format!(r#"{{"Version": "2012-10-17", "Statement": [{}]}}"#, statements.join(","))
}

fn statement(effect: &str, who: &str, action: &str, resource: &str) -> String {
    let who = match who {
        "*" => r#""*""#.to_owned(),
        name => format!(r#"{{"AWS": "arn:aws:iam::123456789012:user/{name}"}}"#),
    };
    format!(
        r#"{{"Sid": "{effect} {action}", "Effect": "{effect}", "Principal": {who}, "Action": "{action}", "Resource": "arn:aws:s3:::{resource}"}}"#
    )
}

fn set<'a>(world: &'a World, statements: &[String]) -> TestRequest<'a> {
    world.put("/photos?policy").body(policy(statements))
}

async fn allow_public_policies(world: &World) {
    let block = "<PublicAccessBlockConfiguration><BlockPublicPolicy>false</BlockPublicPolicy></PublicAccessBlockConfiguration>";
    world.put("/photos?publicAccessBlock").body(block).await.expect(200);
}

#[tokio::test]
async fn another_user_may_do_what_the_policy_allows_and_no_more() {
    let world = World::with_bucket("photos").await;
    world.put("/photos/shared/a").body("x").await.expect(200);
    world.get("/photos?policy").await.refused(404, "NoSuchBucketPolicy");
    let read = statement("Allow", "bob", "s3:GetObject", "photos/shared/*");
    set(&world, std::slice::from_ref(&read)).await.expect(204);
    assert_eq!(world.get("/photos?policy").await.expect(200).text(), policy(&[read]));

    let bob = &world.bob;
    assert_eq!(world.get("/photos/shared/a").by(bob).await.expect(200).bytes(), "x");
    world.head("/photos/shared/a").by(bob).await.expect(200);
    for ask in [
        world.get("/photos/private"),
        world.put("/photos/shared/a").body("y"),
        world.delete("/photos/shared/a"),
        world.get("/photos"),
        world.get("/photos?policy"),
        world.put("/photos?policy").body("{}"),
        world.put("/photos/shared/b").header("x-amz-copy-source", "photos/shared/a"),
    ] {
        ask.by(bob).await.refused(403, "AccessDenied");
    }
    world.get("/photos/shared/a").by_nobody().await.refused(403, "AccessDenied");
    // Who may not list the bucket does not learn what is in it.
    world.get("/photos/shared/none").by(bob).await.refused(403, "AccessDenied");
    let list = statement("Allow", "bob", "s3:ListBucket", "photos");
    let read = statement("Allow", "bob", "s3:GetObject", "photos/*");
    set(&world, &[list, read]).await.expect(204);
    world.get("/photos/shared/none").by(bob).await.refused(404, "NoSuchKey");

    world.delete("/photos?policy").await.expect(204);
    world.get("/photos/shared/a").by(bob).await.refused(403, "AccessDenied");
}

#[tokio::test]
async fn a_denial_binds_the_owner_who_can_always_repair_the_policy() {
    let world = World::with_bucket("photos").await;
    let mut denials = vec![statement("Deny", "*", "s3:*", "photos/*")];
    denials.push(statement("Deny", "*", "s3:*", "photos"));
    set(&world, &denials).await.expect(204);
    world.put("/photos/k").body("x").await.refused(403, "AccessDenied");
    world.get("/photos").await.refused(403, "AccessDenied");
    world.get("/photos?policy").await.expect(200);
    world.delete("/photos?policy").await.expect(204);
    world.put("/photos/k").body("x").await.expect(200);
}

#[tokio::test]
async fn each_key_of_a_batch_is_checked_by_itself() {
    let world = World::with_bucket("photos").await;
    for key in ["bobs/a", "anns/a"] {
        world.put(&format!("/photos/{key}")).body("x").await.expect(200);
    }
    set(&world, &[statement("Allow", "bob", "s3:DeleteObject", "photos/bobs/*")]).await.expect(204);
    let both =
        "<Delete><Object><Key>bobs/a</Key></Object><Object><Key>anns/a</Key></Object></Delete>";
    let outcome = world.post("/photos?delete").body(both).by(&world.bob).await.expect(200);
    assert_eq!(outcome.tags("Code"), ["AccessDenied"]);
    assert_eq!(outcome.tags("Key"), ["bobs/a", "anns/a"]);
    world.get("/photos/bobs/a").await.expect(404);
    world.get("/photos/anns/a").await.expect(200);
}

#[tokio::test]
async fn everyone_may_read_only_if_nothing_blocks_public_access() {
    let world = World::with_bucket("photos").await;
    world.put("/photos/k").body("x").await.expect(200);
    let public = statement("Allow", "*", "s3:GetObject", "photos/*");
    set(&world, std::slice::from_ref(&public)).await.refused(403, "AccessDenied");
    allow_public_policies(&world).await;
    set(&world, std::slice::from_ref(&public)).await.expect(204);
    let status = world.get("/photos?policyStatus").await.expect(200);
    assert_eq!(status.tag("IsPublic").as_deref(), Some("true"));
    let anonymous = |uri: &str| world.get(uri).by_nobody();
    assert_eq!(anonymous("/photos/k").await.expect(200).bytes(), "x");
    anonymous("/photos").await.refused(403, "AccessDenied");
    anonymous("/").await.refused(403, "AccessDenied");
    world.put("/photos/k").by_nobody().body("y").await.refused(403, "AccessDenied");
    world.put("/other").by_nobody().await.refused(403, "AccessDenied");

    let restrict = "<PublicAccessBlockConfiguration><RestrictPublicBuckets>true</RestrictPublicBuckets></PublicAccessBlockConfiguration>";
    world.put("/photos?publicAccessBlock").body(restrict).await.expect(200);
    anonymous("/photos/k").await.refused(403, "AccessDenied");
    world.get("/photos/k").by(&world.bob).await.refused(403, "AccessDenied");
    world.delete("/photos?publicAccessBlock").await.expect(204);
    world
        .get("/photos?publicAccessBlock")
        .await
        .refused(404, "NoSuchPublicAccessBlockConfiguration");
    anonymous("/photos/k").await.expect(200);
}

#[tokio::test]
async fn conditions_see_the_tags_of_an_object() {
    let world = World::with_bucket("photos").await;
    for (key, tag) in [("open", "level=public"), ("closed", "level=secret"), ("plain", "")] {
        let put = world.put(&format!("/photos/{key}")).header("x-amz-tagging", tag);
        put.body("x").await.expect(200);
    }
    let tagged = r#"{"Effect": "Allow", "Principal": {"AWS": "arn:aws:iam::1:user/bob"}, "Action": "s3:GetObject",
        "Resource": "arn:aws:s3:::photos/*", "Condition": {"StringEquals": {"s3:ExistingObjectTag/level": "public"}}}"#;
    set(&world, &[tagged.to_owned()]).await.expect(204);
    world.get("/photos/open").by(&world.bob).await.expect(200);
    for key in ["closed", "plain", "none"] {
        let refused = world.get(&format!("/photos/{key}")).by(&world.bob).await;
        refused.refused(403, "AccessDenied");
    }
}

#[tokio::test]
async fn an_unsigned_upload_is_stored_as_its_sender_means_it_or_not_at_all() {
    let world = World::with_bucket("photos").await;
    allow_public_policies(&world).await;
    set(&world, &[statement("Allow", "*", "s3:PutObject", "photos/*")]).await.expect(204);
    world.put("/photos/k").by_nobody().body("plain").await.expect(200);

    // These are the headers that boto3 sends over TLS.
    let chunked = |payload: &str, trailers: &str| {
        let request = world.put("/photos/k").by_nobody().with_headers(&[
            ("content-encoding", "aws-chunked"),
            ("x-amz-decoded-content-length", "5"),
            ("x-amz-trailer", "x-amz-checksum-crc32"),
        ]);
        request.body(format!("{:x}\r\n{payload}\r\n0\r\n{trailers}\r\n", payload.len()))
    };
    let trailer = format!("x-amz-checksum-crc32:{}\r\n", super::objects::crc32(b"hello"));
    let signed_chunks = "STREAMING-AWS4-HMAC-SHA256-PAYLOAD";

    for (request, status, code) in [
        (chunked("jello", &trailer), 400, "BadDigest"),
        (chunked("hell", &trailer), 400, "IncompleteBody"),
        (chunked("hello", ""), 400, "InvalidRequest"),
        (chunked("hello", &trailer.repeat(100)), 400, "InvalidRequest"),
        (chunked("hello", &trailer).body("hello"), 400, "IncompleteBody"),
        (
            chunked("hello", &trailer).header("x-amz-content-sha256", signed_chunks),
            403,
            "AccessDenied",
        ),
    ] {
        request.await.refused(status, code);
    }
    assert_eq!(world.get("/photos/k").await.expect(200).bytes(), "plain");

    let unsigned_chunks = "STREAMING-UNSIGNED-PAYLOAD-TRAILER";
    chunked("hello", &trailer).header("x-amz-content-sha256", unsigned_chunks).await.expect(200);
    chunked("hello", &trailer).await.expect(200);

    let stored = world.get("/photos/k").await.expect(200);
    assert_eq!(stored.bytes(), "hello");
    assert!(!stored.headers.contains_key("content-encoding"));
}

#[tokio::test]
async fn policies_that_cannot_work_change_nothing() {
    let world = World::with_bucket("photos").await;
    for text in [
        String::new(),
        "{}".to_owned(),
        policy(&[statement("Allow", "nobody", "s3:GetObject", "photos/*")]),
        policy(&[statement("Allow", "bob", "s3:GetObject", "other/*")]),
        policy(&[statement("Allow", "bob", "s3:ListBucket", "photos/*")]),
    ] {
        world.put("/photos?policy").body(text).await.refused(400, "MalformedPolicy");
    }
    world.get("/photos?policy").await.refused(404, "NoSuchBucketPolicy");
}

#[tokio::test]
async fn conditions_see_the_request() {
    let world = World::with_bucket("photos").await;
    let limited = r#"{"Effect": "Allow", "Principal": {"AWS": "arn:aws:iam::1:user/bob"}, "Action": "s3:ListBucket",
        "Resource": "arn:aws:s3:::photos", "Condition": {"StringLike": {"s3:prefix": "home/${aws:username}/*"}}}"#;
    let classes = r#"{"Effect": "Deny", "Principal": "*", "Action": "s3:PutObject", "Resource": "arn:aws:s3:::photos/*",
        "Condition": {"StringEquals": {"s3:x-amz-storage-class": "GLACIER"}}}"#;
    set(&world, &[limited.to_owned(), classes.to_owned()]).await.expect(204);
    world.get("/photos?prefix=home/bob/").by(&world.bob).await.expect(200);
    world.get("/photos?prefix=home/ann/").by(&world.bob).await.refused(403, "AccessDenied");
    world.get("/photos").by(&world.bob).await.refused(403, "AccessDenied");
    world.put("/photos/k").body("x").await.expect(200);
    let archived = world.put("/photos/k").header("x-amz-storage-class", "GLACIER").body("x");
    archived.await.refused(403, "AccessDenied");
}

/// The policy that AWS's documentation gives against uploads without encryption.
#[tokio::test]
async fn a_policy_can_demand_encryption() {
    let world = World::with_bucket("photos").await;
    world.add_ring_key().await;
    let demand = r#"{"Effect": "Deny", "Principal": "*", "Action": "s3:PutObject", "Resource": "arn:aws:s3:::photos/*",
        "Condition": {"Null": {"s3:x-amz-server-side-encryption": "true"}}}"#;
    set(&world, &[demand.to_owned()]).await.expect(204);
    world.put("/photos/k").body("x").await.refused(403, "AccessDenied");
    let encrypted =
        world.put("/photos/k").header("x-amz-server-side-encryption", "AES256").body("x");
    encrypted.await.expect(200);
}

/// What a header gives to an object needs the right to give it, however the object is written.
#[tokio::test]
async fn a_write_with_headers_needs_the_permissions_to_what_they_set() {
    let world = World::new().await;
    let create = world.put("/photos").header("x-amz-bucket-object-lock-enabled", "true");
    create.await.expect(200);
    let ann = world.get("/").await.expect(200).tag("ID").unwrap();
    let lists = "<OwnershipControls><Rule><ObjectOwnership>ObjectWriter</ObjectOwnership></Rule></OwnershipControls>";
    world.put("/photos?ownershipControls").body(lists).await.expect(200);
    world.put("/photos/source").body("x").await.expect(200);
    let (writes, reads) = ("s3:PutObject", statement("Allow", "bob", "s3:GetObject", "photos/*"));
    let retention = [
        ("x-amz-object-lock-mode", "GOVERNANCE"),
        ("x-amz-object-lock-retain-until-date", "2099-01-01T00:00:00Z"),
    ];
    let grant = format!("id={ann}");
    for (action, headers) in [
        ("s3:PutObjectRetention", &retention[..]),
        ("s3:PutObjectLegalHold", &[("x-amz-object-lock-legal-hold", "ON")]),
        ("s3:PutObjectAcl", &[("x-amz-grant-read", grant.as_str())]),
        ("s3:PutObjectTagging", &[("x-amz-tagging", "a=b")]),
    ] {
        let asks = || {
            let copy = world.put("/photos/k").header("x-amz-copy-source", "photos/source");
            [world.put("/photos/k").body("x"), copy, world.post("/photos/k?uploads")]
                .map(|ask| ask.by(&world.bob))
        };
        let write = statement("Allow", "bob", writes, "photos/*");
        set(&world, &[reads.clone(), write.clone()]).await.expect(204);
        for ask in asks() {
            ask.clone().await.expect(200);
            ask.with_headers(headers).await.refused(403, "AccessDenied");
        }
        let also = statement("Allow", "bob", action, "photos/*");
        set(&world, &[reads.clone(), write, also]).await.expect(204);
        for ask in asks() {
            ask.with_headers(headers).await.expect(200);
        }
    }
}

#[tokio::test]
async fn a_policy_excepts_a_user_by_its_arn_with_any_account() {
    let world = World::with_bucket("photos").await;
    world.put("/photos/k").body("x").await.expect(200);
    let all = statement("Allow", "bob", "s3:GetObject", "photos/*");
    for (operator, arn) in [
        ("ArnNotLike", "arn:aws:iam::123456789012:user/bob"),
        ("ArnNotEquals", "arn:aws:iam::*:user/bob"),
        ("StringNotEquals", "arn:aws:iam::000000000000:user/bob"),
        ("StringNotLike", "arn:aws:iam::9:user/b*"),
    ] {
        let except = format!(
            r#"{{"Effect": "Deny", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::photos/*",
                "Condition": {{"{operator}": {{"aws:PrincipalArn": "{arn}"}}}}}}"#
        );
        set(&world, &[all.clone(), except.clone()]).await.expect(204);
        world.get("/photos/k").by(&world.bob).await.expect(200);
        world.get("/photos/k").await.refused(403, "AccessDenied");
        let shown = world.get("/photos?policy").await.expect(200).text();
        assert_eq!(shown, policy(&[all.clone(), except]), "it is kept as it was written");
    }
}

#[tokio::test]
async fn the_exception_of_another_account_admits_nobody() {
    let world = World::with_bucket("photos").await;
    world.put("/photos/k").body("x").await.expect(200);

    let all = statement("Allow", "bob", "s3:GetObject", "photos/*");
    for (principals, status) in [("7:*", 403), ("7:*/*", 403), ("7:user*", 403), ("*:*", 200)] {
        let except = format!(
            r#"{{"Effect": "Deny", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::photos/*",
                "Condition": {{"ArnNotLike": {{"aws:PrincipalArn": "arn:aws:iam::{principals}"}}}}}}"#
        );
        set(&world, &[all.clone(), except]).await.expect(204);
        world.get("/photos/k").by(&world.bob).await.expect(status);
    }
}

#[tokio::test]
async fn who_may_list_a_key_learns_that_it_is_absent_and_no_more() {
    let world = World::with_bucket("photos").await;
    let policy = r#"{"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "s3:ListBucket",
        "Principal": {"AWS": "arn:aws:iam::123456789012:user/bob"}, "Resource": "arn:aws:s3:::photos",
        "Condition": {"StringLike": {"s3:prefix": "open/*"}}}]}"#;
    world.put("/photos?policy").body(policy).await.expect(204);
    world.put("/photos/open/a").body("x").await.expect(200);
    for (key, status) in [("open/a", 403), ("open/none", 404), ("closed/none", 403)] {
        world.get(&format!("/photos/{key}")).by(&world.bob).await.expect(status);
    }
}
