//! Creating, finding, refusing and deleting buckets.

use vaultaire_proto::Operation;
use vaultaire_proto::level::ROLES_LEVEL;

use crate::test_support::world::World;

#[tokio::test]
async fn a_bucket_is_made_found_and_removed() {
    let world = World::new().await;
    let made = world.put("/photos").await.expect(200);
    assert_eq!(made.header("location"), "/photos");
    world.put("/photos/").await.expect(200);
    let head = world.head("/photos/").await.expect(200);
    assert_eq!(head.header("x-amz-bucket-region"), "us-east-1");
    let all = world.get("/").await.expect(200);
    assert_eq!(all.tags("Name"), ["photos"]);
    assert_eq!(all.tag("DisplayName").as_deref(), Some("ann"), "{}", all.text());
    assert!(all.text().find("<Owner>") < all.text().find("<Buckets>"), "{}", all.text());
    let location = world.get("/photos?location").await.expect(200);
    assert!(location.text().contains("LocationConstraint"), "{}", location.text());
    world.put("/photos/k").body("x").await.expect(200);
    world.delete("/photos").await.refused(409, "BucketNotEmpty");
    world.put("/photos/l").body("still writable").await.expect(200);
    for key in ["k", "l"] {
        world.delete(&format!("/photos/{key}")).await.expect(204);
    }
    world.delete("/photos").await.expect(204);
    world.head("/photos").await.expect(404);
    world.get("/photos/k").await.refused(404, "NoSuchBucket");
    world.put("/photos").by(&world.bob).await.expect(200);
}

#[tokio::test]
async fn a_bucket_has_tags_of_its_own() {
    let world = World::new().await;
    let tagged = |pairs: &[(&str, &str)]| {
        let tags = pairs
            .iter()
            .map(|(key, value)| format!("<Tag><Key>{key}</Key><Value>{value}</Value></Tag>"));
        tags.collect::<String>()
    };
    let team = tagged(&[("team", "maps")]);
    let asked =
        format!("<CreateBucketConfiguration><Tags>{team}</Tags></CreateBucketConfiguration>");
    world.put("/photos").body(asked).await.expect(200);
    let shown = world.get("/photos?tagging").await.expect(200);
    assert_eq!(
        (shown.tags("Key"), shown.tags("Value")),
        (vec!["team".into()], vec!["maps".into()])
    );
    let put = |tags: String| {
        world.put("/photos?tagging").body(format!("<Tagging><TagSet>{tags}</TagSet></Tagging>"))
    };
    let names: Vec<String> = (10..61).map(|number| format!("k{number}")).collect();
    let many: Vec<(&str, &str)> = names.iter().map(|name| (name.as_str(), "")).collect();
    put(tagged(&many)).await.refused(400, "InvalidTag");
    put(tagged(&many[1..])).await.expect(204);
    assert_eq!(world.get("/photos?tagging").await.expect(200).tags("Key"), names[1..]);
    world.delete("/photos?tagging").await.expect(204);
    world.get("/photos?tagging").await.refused(404, "NoSuchTagSet");
    put(team).await.expect(204);
    world.delete("/photos").await.expect(204);
    world.put("/photos").await.expect(200);
    world.get("/photos?tagging").await.refused(404, "NoSuchTagSet");
}

#[tokio::test]
async fn what_is_so_anyway_can_be_set_and_nothing_else() {
    let world = World::with_bucket("photos").await;
    world.control(Operation::RaiseCommandLevel { command_level: ROLES_LEVEL }).await;
    let one =
        |root: &str, name: &str, value: &str| format!("<{root}><{name}>{value}</{name}></{root}>");
    let pays = |value: &str| one("RequestPaymentConfiguration", "Payer", value);
    let accelerate = |value: &str| one("AccelerateConfiguration", "Status", value);
    let target = "<LoggingEnabled><TargetBucket>l</TargetBucket><TargetPrefix/></LoggingEnabled>";
    let topic = "<TopicConfiguration><Topic>t</Topic><Event>s3:ObjectCreated:*</Event></TopicConfiguration>";
    for (name, root, fits, other) in [
        ("requestPayment", "", pays("BucketOwner"), pays("Requester")),
        ("accelerate", "", accelerate("Suspended"), accelerate("Enabled")),
        ("logging", "BucketLoggingStatus", String::new(), target.to_owned()),
        ("notification", "NotificationConfiguration", String::new(), topic.to_owned()),
    ] {
        let set = |text: &str| {
            let whole =
                if root.is_empty() { text.to_owned() } else { format!("<{root}>{text}</{root}>") };
            world.put(&format!("/photos?{name}")).body(whole)
        };
        set(&fits).await.expect(200);
        set(&other).await.refused(501, "NotImplemented");
    }
    let shown = world.get("/photos?accelerate").await.expect(200);
    assert_eq!(shown.tag("Status").as_deref(), Some("Suspended"));
    for (mfa, shown) in [("", None), ("<MfaDelete>Disabled</MfaDelete>", Some("Disabled"))] {
        let set = format!(
            "<VersioningConfiguration><Status>Enabled</Status>{mfa}</VersioningConfiguration>"
        );
        world.put("/photos?versioning").body(set).await.expect(200);
        assert_eq!(world.get("/photos?versioning").await.tag("MfaDelete").as_deref(), shown);
    }
}

#[tokio::test]
async fn buckets_belong_to_their_owner() {
    let world = World::with_bucket("photos").await;
    world.put("/photos/k").body("x").await.expect(200);
    world.put("/photos").by(&world.bob).await.refused(409, "BucketAlreadyExists");
    for ask in [
        world.get("/photos"),
        world.get("/photos/k"),
        world.put("/photos/k").body("y"),
        world.delete("/photos/k"),
        world.delete("/photos"),
        world.get("/photos?acl"),
        world.get("/photos?versions"),
        world.post("/photos/k?uploads"),
        world.post("/photos?delete").body("<Delete><Object><Key>k</Key></Object></Delete>"),
    ] {
        ask.clone().by(&world.bob).await.refused(403, "AccessDenied");
        ask.by_nobody().await.refused(403, "AccessDenied");
    }
    assert!(world.get("/").by(&world.bob).await.expect(200).tags("Name").is_empty());
    let copied = world.put("/bobs").by(&world.bob).await;
    copied.expect(200);
    let source = world.put("/bobs/k").by(&world.bob).header("x-amz-copy-source", "photos/k");
    source.await.refused(403, "AccessDenied");
    assert_eq!(world.get("/photos/k").await.expect(200).bytes(), "x");
    let owner = world.get("/photos").header("x-amz-expected-bucket-owner", "2");
    owner.await.refused(403, "AccessDenied");
}

#[tokio::test]
async fn names_and_regions_have_limits() {
    let world = World::new().await;
    for name in
        ["ab", "Upper", "under_score", "192.168.0.1", "livez", "readyz", "a..b", "x-s3alias"]
    {
        world.put(&format!("/{name}")).await.refused(400, "InvalidBucketName");
    }
    for region in ["not a region", "-a", "\u{fc}", &"a".repeat(64)] {
        let response = world.put("/photos").body(in_region(region)).await;
        response.refused(400, "InvalidLocationConstraint");
    }
    world.put("/photos").body(in_region("us-east-1")).await.expect(200);
    world.put("/photos2").body("<CreateBucketConfiguration").await.refused(400, "MalformedXML");
    let public = world.put("/photos3").header("x-amz-acl", "public-read");
    public.await.refused(400, "InvalidBucketAclWithObjectOwnership");
}

fn in_region(region: &str) -> String {
    format!(
        "<CreateBucketConfiguration><LocationConstraint>{region}</LocationConstraint></CreateBucketConfiguration>"
    )
}

/// A client that is configured for another region names it in the request, and signs for it.
#[tokio::test]
async fn a_bucket_is_in_the_region_that_its_maker_names() {
    let world = World::with_bucket("home").await;
    let mut make = world.put("/photos").body(in_region("eu-central-1"));
    make.scope.region = "eu-central-1".to_owned();
    make.clone().await.expect(200);
    make.await.refused(409, "BucketAlreadyOwnedByYou");
    world.put("/photos").await.refused(409, "BucketAlreadyOwnedByYou");
    for (bucket, region, end) in [
        ("photos", "eu-central-1", ">eu-central-1</LocationConstraint>"),
        ("home", "us-east-1", "\"/>"),
    ] {
        let response = world.get(&format!("/{bucket}?location")).await.expect(200);
        assert!(response.text().ends_with(end), "{}", response.text());
        let key = format!("/{bucket}/k");
        for response in [
            world.head(&format!("/{bucket}")).await.expect(200),
            world.head(&format!("/{bucket}")).by(&world.bob).await.expect(403),
            world.head(&format!("/{bucket}")).by_nobody().await.expect(403),
            world.get(&key).await.expect(404),
        ] {
            assert_eq!(
                response.header("x-amz-bucket-region"),
                region,
                "{bucket}: {}",
                response.status
            );
        }
        let listed = world.get(&format!("/?bucket-region={region}")).await.expect(200);
        assert_eq!(
            (listed.tags("Name"), listed.tags("BucketRegion")),
            (vec![bucket.to_owned()], vec![region.to_owned()])
        );
    }
    let page = world.get("/?bucket-region=us-east-1&max-buckets=1").await.expect(200);
    let rest = format!(
        "/?bucket-region=eu-central-1&max-buckets=1&continuation-token={}",
        page.tag("ContinuationToken").unwrap()
    );
    assert_eq!(world.get(&rest).await.expect(200).tags("Name"), ["photos"]);
}

#[tokio::test]
async fn lists_of_buckets_have_pages() {
    let world = World::new().await;
    for name in ["one", "three", "two", "twox"] {
        world.put(&format!("/{name}")).await.expect(200);
    }
    let first = world.get("/?max-buckets=2").await.expect(200);
    assert_eq!(first.tags("Name"), ["one", "three"]);
    let token = first.tag("ContinuationToken").unwrap();
    let second =
        world.get(&format!("/?max-buckets=2&continuation-token={token}")).await.expect(200);
    assert_eq!(second.tags("Name"), ["two", "twox"]);
    assert_eq!(second.tag("ContinuationToken"), None);
    assert_eq!(world.get("/?prefix=tw").await.expect(200).tags("Name"), ["two", "twox"]);
    world.get("/?continuation-token=forged").await.refused(400, "InvalidArgument");
}

#[tokio::test]
async fn configurations_that_no_bucket_has_are_answered_as_s3_does() {
    let world = World::with_bucket("photos").await;
    for (name, code) in [
        ("policy", "NoSuchBucketPolicy"),
        ("cors", "NoSuchCORSConfiguration"),
        ("tagging", "NoSuchTagSet"),
        ("lifecycle", "NoSuchLifecycleConfiguration"),
        ("encryption", "ServerSideEncryptionConfigurationNotFoundError"),
        ("website", "NoSuchWebsiteConfiguration"),
        ("replication", "ReplicationConfigurationNotFoundError"),
        ("object-lock", "ObjectLockConfigurationNotFoundError"),
    ] {
        world.get(&format!("/photos?{name}")).await.refused(404, code);
    }
    for (name, root) in [
        ("versioning", "VersioningConfiguration"),
        ("logging", "BucketLoggingStatus"),
        ("notification", "NotificationConfiguration"),
        ("accelerate", "AccelerateConfiguration"),
        ("requestPayment", "RequestPaymentConfiguration"),
        ("ownershipControls", "OwnershipControls"),
        ("publicAccessBlock", "PublicAccessBlockConfiguration"),
        ("acl", "AccessControlPolicy"),
    ] {
        let response = world.get(&format!("/photos?{name}")).await.expect(200);
        assert!(response.text().contains(&format!("<{root}")), "{}", response.text());
    }
    let acl = world.get("/photos?acl").await.text();
    world.put("/photos?acl").body(acl.clone()).await.expect(200);
    world.put("/photos?acl").header("x-amz-acl", "private").await.expect(200);
    let readable = world.put("/photos?acl").body(acl.replace("FULL_CONTROL", "READ"));
    readable.await.refused(400, "AccessControlListNotSupported");
    world.put("/photos/none?acl").header("x-amz-acl", "private").await.refused(404, "NoSuchKey");
    for name in ["policy", "cors", "tagging", "lifecycle", "website"] {
        world.delete(&format!("/photos?{name}")).await.expect(204);
    }
    world.put("/photos/k").body("x").await.expect(200);
    for name in ["legal-hold", "retention"] {
        let uri = format!("/photos/k?{name}");
        world.get(&uri).await.refused(400, "InvalidRequest");
        world.put(&uri).body("<Retention/>").await.refused(400, "InvalidRequest");
    }
    world.head("/photos").await.expect(200);
}
