//! A client of one region. Both regions write, delete and tag the same few keys.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use tokio::time::sleep;

use super::site::Life;
use super::{NAMES, World};
use crate::dice::Dice;
use crate::{front, s3};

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
        // Half are long enough to be compressed.
        let body = format!(
            "{content:0$}",
            if content.ends_with(['0', '2', '4', '6', '8']) { 20_000 } else { 0 }
        );
        let (answer, content) = match dice.below(10) {
            0 | 1 => (life.ask("DELETE", key, "", String::new()).await, None),
            2 => (front::in_parts(&life.service, key, &body).await, Some(content)),
            3..=5 => {
                let tag = format!("<Tag><Key>by</Key><Value>{content}</Value></Tag>");
                let tags = format!("<Tagging><TagSet>{tag}</TagSet></Tagging>");
                let status = life.ask("PUT", key, "tagging=", tags).await.status();
                world.trace.add(format_args!("{} tags {key}: {status}", NAMES[at]));
                continue;
            }
            _ => (life.ask("PUT", key, "", body).await, Some(content)),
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
