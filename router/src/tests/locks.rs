//! Object lock: retention, legal holds, and the rules of buckets for them.

use std::sync::Arc;

use vaultaire_proto::{Clock, TimeMs};

use crate::http_date;
use crate::object_lock::{HOLD, MODE, UNTIL};
use crate::test_support::access::statement;
use crate::test_support::world::{HeldClock, RealClock, World};

const DAY_MS: u64 = 24 * 60 * 60 * 1000;

fn in_days(days: u64) -> String {
    http_date::iso8601(RealClock.now().plus_ms(days * DAY_MS))
}

async fn world() -> World {
    let world = World::new().await;
    let create = world.put("/vault").header("x-amz-bucket-object-lock-enabled", "true");
    create.await.expect(200);
    world
}

#[tokio::test]
async fn a_locked_bucket_keeps_versions_and_its_locks() {
    let world = world().await;
    let status = world.get("/vault?versioning").await.expect(200);
    assert_eq!(status.tag("Status").as_deref(), Some("Enabled"));
    let shown = world.get("/vault?object-lock").await.expect(200);
    assert_eq!(shown.tag("ObjectLockEnabled").as_deref(), Some("Enabled"));
    let suspend = "<VersioningConfiguration><Status>Suspended</Status></VersioningConfiguration>";
    world.put("/vault?versioning").body(suspend).await.refused(409, "InvalidBucketState");

    let lock = |rule: &str| {
        format!(
            "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>{rule}</DefaultRetention></Rule></ObjectLockConfiguration>"
        )
    };
    for (rule, code) in [
        ("<Mode>GOVERNANCE</Mode><Days>0</Days>", "InvalidRetentionPeriod"),
        ("<Mode>GOVERNANCE</Mode><Days>1</Days><Years>1</Years>", "MalformedXML"),
        ("<Mode>SOFT</Mode><Days>1</Days>", "MalformedXML"),
    ] {
        world.put("/vault?object-lock").body(lock(rule)).await.refused(400, code);
    }
    let rule = lock("<Mode>GOVERNANCE</Mode><Days>2</Days>");
    world.put("/vault?object-lock").body(rule.clone()).await.expect(200);
    assert_eq!(world.get("/vault?object-lock").await.expect(200).tag("Days").unwrap(), "2");
    world.put("/vault/k").body("x").await.expect(200);
    let head = world.head("/vault/k").await.expect(200);
    assert_eq!(head.header("x-amz-object-lock-mode"), "GOVERNANCE");
    let until = http_date::parse_any(head.header("x-amz-object-lock-retain-until-date")).unwrap();
    let days = until.since_ms(RealClock.now()).div_ceil(DAY_MS);
    assert_eq!((days, until > TimeMs(0)), (2, true));

    let plain = World::with_bucket("photos").await;
    plain.put("/photos?object-lock").body(rule).await.refused(409, "InvalidBucketState");
    plain.get("/photos?object-lock").await.refused(404, "ObjectLockConfigurationNotFoundError");
    let held = plain.put("/photos/k").header("x-amz-object-lock-legal-hold", "ON").body("x");
    held.await.refused(400, "InvalidRequest");
}

#[tokio::test]
async fn a_retained_version_is_deleted_only_by_who_may_bypass_it() {
    let world = world().await;
    let put = |mode: &str| {
        let put = world.put("/vault/k").header("x-amz-object-lock-mode", mode);
        put.header("x-amz-object-lock-retain-until-date", in_days(1)).body("x")
    };
    let governed = put("GOVERNANCE").await.expect(200).header("x-amz-version-id").to_owned();
    let uri = format!("/vault/k?versionId={governed}");
    world.delete(&uri).await.refused(403, "AccessDenied");
    let bypass = world.delete(&uri).header("x-amz-bypass-governance-retention", "true");
    bypass.await.expect(204);
    let complied = put("COMPLIANCE").await.expect(200).header("x-amz-version-id").to_owned();
    let uri = format!("/vault/k?versionId={complied}");
    let bypass = world.delete(&uri).header("x-amz-bypass-governance-retention", "true");
    bypass.await.refused(403, "AccessDenied");
    let many =
        format!("<Delete><Object><Key>k</Key><VersionId>{complied}</VersionId></Object></Delete>");
    let answer = world.post("/vault?delete").body(many).await.expect(200);
    assert_eq!(answer.tag("Code").as_deref(), Some("AccessDenied"));
    world.delete("/vault/k").await.expect(204);
    assert_eq!(world.get(&uri).await.expect(200).bytes(), "x");
}

#[tokio::test]
async fn retention_and_legal_holds_are_set_and_shown() {
    let world = world().await;
    world.put("/vault/k").body("x").await.expect(200);
    world.get("/vault/k?retention").await.refused(404, "NoSuchObjectLockConfiguration");
    let retain = |mode: &str, days: u64| {
        let until = in_days(days);
        let xml = format!(
            "<Retention><Mode>{mode}</Mode><RetainUntilDate>{until}</RetainUntilDate></Retention>"
        );
        world.put("/vault/k?retention").body(xml)
    };
    retain("GOVERNANCE", 3).await.expect(200);
    let shown = world.get("/vault/k?retention").await.expect(200);
    assert_eq!(shown.tag("Mode").as_deref(), Some("GOVERNANCE"));
    retain("GOVERNANCE", 2).await.refused(403, "AccessDenied");
    let bypass = retain("GOVERNANCE", 2).header("x-amz-bypass-governance-retention", "true");
    bypass.await.expect(200);
    let past = "<Retention><Mode>GOVERNANCE</Mode><RetainUntilDate>2001-01-01T00:00:00Z</RetainUntilDate></Retention>";
    world.put("/vault/k?retention").body(past).await.refused(400, "InvalidArgument");

    let hold = |status: &str| {
        let xml = format!("<LegalHold><Status>{status}</Status></LegalHold>");
        world.put("/vault/k?legal-hold").body(xml)
    };
    hold("ON").await.expect(200);
    let shown = world.get("/vault/k?legal-hold").await.expect(200);
    assert_eq!(shown.tag("Status").as_deref(), Some("ON"));
    hold("maybe").await.refused(400, "MalformedXML");
    let id = world.head("/vault/k").await.expect(200).header("x-amz-version-id").to_owned();
    let bypassing =
        |uri: &str| world.delete(uri).header("x-amz-bypass-governance-retention", "true");
    let uri = format!("/vault/k?versionId={id}");
    bypassing(&uri).await.refused(403, "AccessDenied");
    hold("OFF").await.expect(200);
    bypassing(&uri).await.expect(204);
}

#[tokio::test]
async fn a_default_retention_is_not_shorter_while_the_time_is_held() {
    let world = World::with_clock(Arc::new(HeldClock(30 * DAY_MS))).await;
    world.put("/vault").header("x-amz-bucket-object-lock-enabled", "true").await.expect(200);
    let rule = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>\
                <Mode>COMPLIANCE</Mode><Days>2</Days></DefaultRetention></Rule></ObjectLockConfiguration>";
    world.put("/vault?object-lock").body(rule).await.expect(200);
    world.put("/vault/k").body("x").await.expect(200);
    let head = world.head("/vault/k").await.expect(200);
    let until = http_date::parse_any(head.header("x-amz-object-lock-retain-until-date")).unwrap();
    assert_eq!((until.since_ms(RealClock.now()) + DAY_MS / 2) / DAY_MS, 32);
}

#[tokio::test]
async fn reads_show_only_the_locks_that_the_user_may_read() {
    let world = world().await;
    let locks = [(MODE, "GOVERNANCE"), (UNTIL, &in_days(1)), (HOLD, "ON")];
    world.put("/vault/k").with_headers(&locks).body("x").await.expect(200);

    let allow = |action| statement("Allow", action, "vault/*", "");
    let deny = |action| statement("Deny", action, "vault/*", "");
    for (statements, retention, hold) in [
        (vec![allow("s3:GetObject")], false, false),
        (vec![allow("s3:*")], true, true),
        (vec![allow("s3:*"), deny("s3:GetObjectLegalHold")], true, false),
        (vec![allow("s3:*"), deny("s3:GetObjectRetention")], false, true),
    ] {
        world.set_user_policy(&world.bob, &statements).await;

        for read in [world.head("/vault/k"), world.get("/vault/k")] {
            let response = read.by(&world.bob).await.expect(200);
            let shown = [MODE, UNTIL, HOLD].map(|name| response.headers.contains_key(name));
            assert_eq!(shown, [retention, retention, hold], "{statements:?}");
        }
    }
}

#[tokio::test]
async fn conditions_see_the_body_and_not_a_header_that_contradicts_it() {
    let world = world().await;
    let retention = |mode: &str| {
        let until = in_days(1);
        format!(
            "<Retention><Mode>{mode}</Mode><RetainUntilDate>{until}</RetainUntilDate></Retention>"
        )
    };
    let hold = |status: &str| format!("<LegalHold><Status>{status}</Status></LegalHold>");
    let tagging = |value: &str| {
        format!("<Tagging><TagSet><Tag><Key>a</Key><Value>{value}</Value></Tag></TagSet></Tagging>")
    };

    for (resource, condition, header, matching, other) in [
        (
            "retention",
            r#""s3:object-lock-mode": "GOVERNANCE""#,
            (MODE, "GOVERNANCE"),
            retention("GOVERNANCE"),
            retention("COMPLIANCE"),
        ),
        (
            "legal-hold",
            r#""s3:object-lock-legal-hold": "ON""#,
            (HOLD, "ON"),
            hold("ON"),
            hold("OFF"),
        ),
        (
            "tagging",
            r#""s3:RequestObjectTag/a": "b+c d""#,
            ("x-amz-tagging", "a=b%2Bc%20d"),
            tagging("b+c d"),
            tagging("e"),
        ),
    ] {
        world.put("/vault/k").body("x").await.expect(200);
        let uri = format!("/vault/k?{resource}");
        let put = |body: &str| world.put(&uri).body(body.to_owned()).by(&world.bob);
        let condition = format!(r#""StringEquals": {{{condition}}}"#);

        let allow = statement("Allow", "s3:*", "vault/*", &condition);
        world.set_user_policy(&world.bob, &[allow]).await;
        put(&other).with_headers(&[header]).await.refused(403, "AccessDenied");
        put(&matching).await.expect(200);

        let allow = statement("Allow", "s3:*", "vault/*", "");
        let deny = statement("Deny", "s3:*", "vault/*", &condition);
        world.set_user_policy(&world.bob, &[allow, deny]).await;
        put(&matching).await.refused(403, "AccessDenied");
    }
}

#[tokio::test]
async fn conditions_see_the_version_of_a_batch_deletion_and_of_a_copy() {
    let world = world().await;
    let written = world.put("/vault/k").body("x").await.expect(200);
    let id = written.header("x-amz-version-id");
    let condition = format!(r#""StringEquals": {{"s3:VersionId": "{id}"}}"#);
    let allow = statement("Allow", "s3:*", "*", "");
    let deny = statement("Deny", "s3:*", "vault/*", &condition);
    world.set_user_policy(&world.bob, &[allow, deny]).await;

    let batch =
        format!("<Delete><Object><Key>k</Key><VersionId>{id}</VersionId></Object></Delete>");
    let response = world.post("/vault?delete").body(batch).by(&world.bob).await.expect(200);
    assert_eq!(response.tag("Code").as_deref(), Some("AccessDenied"));

    let copy = |source: String| world.put("/vault/copy").header("x-amz-copy-source", source);
    copy("vault/k".to_owned()).by(&world.bob).await.expect(200);
    copy(format!("vault/k?versionId={id}")).by(&world.bob).await.refused(403, "AccessDenied");
}
