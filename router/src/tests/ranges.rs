//! Ranges and parts of an object whose parts are in a manifest.

use bytes::Bytes;

use super::multipart::{PART, filled, put_parts};
use crate::test_support::world::World;

/// Two rows of a manifest.
const PARTS: u8 = 34;

#[tokio::test]
async fn reads_and_copies_find_their_parts_in_any_row() {
    let world = World::with_bucket("photos").await;
    let parts: Vec<Bytes> = (1..=PARTS).map(|number| filled(number, PART)).collect();
    put_parts(&world, "k", &parts).await;
    let get = |range: String| world.get("/photos/k").header("range", range);

    for boundary in [1, 32, 33] {
        let offset = usize::from(boundary) * PART;
        let range = format!("bytes={}-{offset}", offset - 1);
        assert_eq!(get(range).await.expect(206).bytes(), [boundary, boundary + 1][..]);
    }
    assert_eq!(get("bytes=-1".to_owned()).await.expect(206).bytes(), [PARTS][..]);
    get(format!("bytes={}-", usize::from(PARTS) * PART)).await.refused(416, "InvalidRange");

    let part = world.get("/photos/k?partNumber=33").await.expect(206);
    assert_eq!(part.bytes(), parts[32]);
    assert_eq!(part.header("x-amz-mp-parts-count"), "34");
    assert!(part.header("content-range").starts_with(&format!("bytes {}-", 32 * PART)));
    let absent = world.get("/photos/k?partNumber=35").await.refused(416, "InvalidPartNumber");
    assert_eq!(absent.tag("ActualPartCount").as_deref(), Some("34"));

    let upload = world.post("/photos/copy?uploads").await.tag("UploadId").unwrap();
    let copied = world
        .put(&format!("/photos/copy?uploadId={upload}&partNumber=1"))
        .header("x-amz-copy-source", "photos/k")
        .header("x-amz-copy-source-range", format!("bytes={}-{}", 33 * PART - 1, 33 * PART));
    let expected = world.put("/photos/expected").body(vec![33, 34]).await;
    assert_eq!(copied.await.tag("ETag").as_deref(), Some(expected.header("etag")));
}
