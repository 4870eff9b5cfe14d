//! The fast path answers as the long one does, and waits for one leader instead of two.

use bytes::Bytes;
use chrono::{Duration, Utc};
use http::Method;
use http_body::Frame;
use http_body_util::StreamBody;
use s3s::Body;
use tokio::time::Instant;

use super::*;
use crate::test_support::sign::{self, Scope};
use crate::test_support::slow_catalog::{COMMIT, SlowCatalog};
use crate::test_support::world::{HOST, TestRequest, World};

const URI: &str = "/photos/a%20b?response-content-type=a%2Fb";

/// It knows the signer and the bucket from an earlier request.
async fn warm_world() -> World {
    let world = World::with_bucket("photos").await;
    world.put("/photos/a%20b").body("hello").await.expect(200);
    let world = world.beside(2, Arc::new(SlowCatalog(world.catalog.clone())));
    world.get(URI).await.expect(200);
    world
}

fn presigned(world: &World, scope: &Scope) -> String {
    sign::in_query(&world.ann, scope, &Method::GET, URI, HOST, 600)
}

/// Returns the status that both ways give. A body that does not say that it is empty takes the long one.
async fn both_ways<'world>(request: impl Fn() -> TestRequest<'world>) -> u16 {
    let nothing = futures::stream::empty::<Result<Frame<Bytes>, std::io::Error>>();
    let long = request()
        .header("content-length", "0")
        .send_body(Body::http_body(StreamBody::new(nothing)))
        .await;
    let short = request().await;
    assert_eq!(
        (short.status, short.tag("Code")),
        (long.status, long.tag("Code")),
        "{}",
        request().uri
    );
    short.status.as_u16()
}

#[tokio::test(start_paused = true)]
async fn signer_bucket_and_version_are_read_at_once() {
    let world = warm_world().await;
    for request in [
        world.get(URI),
        world.head(URI),
        world.get(&presigned(&world, &Scope::default())).by_nobody(),
    ] {
        let began = Instant::now();
        request.await.expect(200);
        assert_eq!(began.elapsed(), COMMIT);
    }
}

#[tokio::test(start_paused = true)]
async fn no_changed_character_passes() {
    let world = warm_world().await;
    let changes = |text: &str, separator: &str| -> Vec<String> {
        let with = |place: usize, new| [&text[..place], new, &text[place + 1..]].concat();
        let all =
            (1..text.len()).flat_map(|place| ["", "1", separator].map(|new| with(place, new)));
        all.filter(|changed| changed != text && changed.replace(' ', "") != text.replace(' ', ""))
            .collect()
    };
    for url in changes(&presigned(&world, &Scope::default()), "&") {
        assert!(both_ways(|| world.get(&url).by_nobody()).await >= 400, "{url}");
    }
    let mut signed = world.get(URI).header("range", "bytes=1-2");
    signed.sign();
    let resent = || {
        let mut request = world.get(URI).by_nobody();
        request.headers = signed.headers.clone();
        request
    };
    assert_eq!(both_ways(resent).await, 206);
    for (name, value) in &signed.headers {
        for (changed, is_added) in changes(value.to_str().unwrap(), ";")
            .iter()
            .flat_map(|text| [(text, false), (text, true)])
        {
            let request = || {
                let (mut request, changed) = (resent(), changed.parse().unwrap());
                match is_added {
                    true => _ = request.headers.append(name, changed),
                    false => _ = request.headers.insert(name, changed),
                }
                request
            };
            assert!(both_ways(request).await >= 400, "{name}: {changed}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn time_and_service_count() {
    let world = warm_world().await;
    for (minutes, service, by_header, by_url) in [
        (-16, "s3", 403, 403),
        (-11, "s3", 200, 403),
        (-9, "s3", 200, 200),
        (14, "s3", 200, 200),
        (16, "s3", 403, 403),
        (0, "sts", 403, 403),
    ] {
        let scope =
            Scope { at: Utc::now() + Duration::minutes(minutes), service, ..Scope::default() };
        let signed = || {
            let mut request = world.get(URI);
            request.scope = scope.clone();
            request
        };
        assert_eq!(both_ways(signed).await, by_header, "{minutes}");
        assert_eq!(
            both_ways(|| world.get(&presigned(&world, &scope)).by_nobody()).await,
            by_url,
            "{minutes}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn nothing_that_is_remembered_outlives_a_bucket_or_a_key() {
    let world = warm_world().await;
    world.delete("/photos/a%20b").await.expect(204);
    world.delete("/photos").await.expect(204);
    world.put("/photos").await.expect(200);
    world.put("/photos/a%20b").body("another").await.expect(200);
    assert_eq!(world.get(URI).await.expect(200).text(), "another");
    for _ in 0..2 {
        world.get(URI).by(&world.bob).await.refused(403, "AccessDenied");
    }
    world
        .control(vaultaire_proto::Operation::DeleteAccessKey {
            access_key: world.ann.access.clone(),
        })
        .await;
    world.get(URI).await.refused(403, "InvalidAccessKeyId");
}

#[tokio::test(start_paused = true)]
async fn a_body_must_have_the_signed_hash() {
    let world = warm_world().await;
    for (signed, sent) in [("right", "wrong"), ("", "added"), ("removed", "")] {
        let put = world
            .put("/photos/a%20b")
            .header("x-amz-content-sha256", sign::hex_sha256(signed.as_bytes()));
        put.body(sent).await.refused(400, "XAmzContentSHA256Mismatch");
    }
    assert_eq!(world.get(URI).await.expect(200).text(), "hello");
}

#[tokio::test]
async fn every_operation_takes_any_region_a_date_header_and_the_path_as_sent() {
    let world = World::with_bucket("photos").await;
    let names = "date;host;x-amz-content-sha256";
    for (method, format, age_minutes, status) in [
        (Method::PUT, "%Y%m%dT%H%M%SZ", 0, 200),
        (Method::GET, "%a, %d %b %Y %T GMT", 0, 200),
        (Method::GET, "%a, %d %b %Y %T GMT", 16, 400),
        (Method::DELETE, "%Y%m%dT%H%M%SZ", 0, 204),
    ] {
        let at = Utc::now() - Duration::minutes(age_minutes);
        let date = at.format(format).to_string();
        let scope = format!("{}/US/s3/aws4_request", at.format("%Y%m%d"));
        let canonical = format!(
            "{method}\n/photos/a%2fb\n\ndate:{date}\nhost:{HOST}\nx-amz-content-sha256:UNSIGNED-PAYLOAD\n\n{names}\nUNSIGNED-PAYLOAD"
        );
        let hash = sign::hex_sha256(canonical.as_bytes());
        let text = format!("AWS4-HMAC-SHA256\n{}\n{scope}\n{hash}", at.format("%Y%m%dT%H%M%SZ"));
        let signature = sign::signature(
            &world.ann,
            &Scope { at, region: "US".to_owned(), service: "s3" },
            &text,
        );
        let authorization = format!(
            "AWS4-HMAC-SHA256 Credential=AKANN/{scope}, SignedHeaders={names}, Signature={signature}"
        );

        let request = world.ask(method, "/photos/a%2fb").by_nobody().header("date", date);
        let request = request.header("x-amz-content-sha256", "UNSIGNED-PAYLOAD");
        request.header("authorization", authorization).await.expect(status);
    }
}

#[tokio::test]
async fn a_presigned_put_may_describe_its_body_in_the_query() {
    let world = World::with_bucket("photos").await;
    let uri = "/photos/k?Content-Length=3&Content-Type=image%2Fjpeg";
    let url = sign::in_query(&world.ann, &Scope::default(), &Method::PUT, uri, HOST, 600);
    world.put(&url).by_nobody().body("abc").await.expect(200);
}

#[tokio::test]
async fn an_anonymous_body_must_have_its_declared_hash() {
    let world = World::with_bucket("photos").await;
    let policy = r#"{"Statement": {"Effect": "Allow", "Principal": "*", "Action": "s3:PutObject", "Resource": "*"}}"#;
    world.delete("/photos?publicAccessBlock").await.expect(204);
    world.put("/photos?policy").body(policy).await.expect(204);

    let put = world
        .put("/photos/k")
        .by_nobody()
        .header("x-amz-content-sha256", sign::hex_sha256(b"right"));
    put.clone().body("right").await.expect(200);
    for wrong in ["wrong", ""] {
        put.clone().body(wrong).await.refused(400, "XAmzContentSHA256Mismatch");
    }
}
