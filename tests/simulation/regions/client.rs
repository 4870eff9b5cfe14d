//! A client of one region. Both regions write, delete and tag the same few keys.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use hyper::Response;
use tokio::time::sleep;

use super::site::Life;
use super::{NAMES, World, s3};
use crate::simulation::dice::Dice;

const KEYS: [&str; 4] = ["a", "b", "c", "d"];

/// A version that was acknowledged.
#[derive(Clone, Debug)]
pub struct Written {
    pub key: &'static str,
    pub version: String,
    /// No two objects have the same. None: it is a delete marker.
    pub content: Option<String>,
}

pub async fn run(world: Arc<World>, at: usize, life: Arc<Life>, dice: Dice) {
    while !life.is_calm.load(Ordering::SeqCst) {
        let (key, content) = (*dice.pick(&KEYS), format!("{} {}", NAMES[at], dice.draw()));
        let (answer, content) = match dice.below(10) {
            0 | 1 => (life.ask("DELETE", key, "", String::new()).await, None),
            2 => (in_parts(&life, key, &content).await, Some(content)),
            3..=5 => {
                let tag = format!("<Tag><Key>by</Key><Value>{content}</Value></Tag>");
                let tags = format!("<Tagging><TagSet>{tag}</TagSet></Tagging>");
                let status = life.ask("PUT", key, "tagging=", tags).await.status();
                world.trace.add(format_args!("{} tags {key}: {status}", NAMES[at]));
                continue;
            }
            _ => (life.ask("PUT", key, "", content.clone()).await, Some(content)),
        };
        match s3::header(&answer, "x-amz-version-id").filter(|_| answer.status().is_success()) {
            Some(version) => {
                world.trace.add(format_args!("{} writes {key} {version}: {content:?}", NAMES[at]));
                life.written.lock().push(Written { key, version: version.to_owned(), content });
            }
            // No write waits for the other region.
            None => world.fail(format!("{} does not write {key}: {answer:?}", NAMES[at])),
        }
        sleep(dice.ms(1, 1000)).await;
    }
}

/// An upload of one part travels as one of many does.
async fn in_parts(life: &Life, key: &str, content: &str) -> Response<Bytes> {
    let created = life.ask("POST", key, "uploads=", String::new()).await;
    let Some(upload) = s3::element(created.body(), "UploadId") else { return created };
    let part =
        life.ask("PUT", key, &format!("partNumber=1&uploadId={upload}"), content.to_owned()).await;
    let Some(etag) = s3::header(&part, "etag") else { return part };
    let listed = format!("<Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part>");
    let list = format!("<CompleteMultipartUpload>{listed}</CompleteMultipartUpload>");
    life.ask("POST", key, &format!("uploadId={upload}"), list).await
}
