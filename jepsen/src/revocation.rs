//! Lets a second user in and out again and again, while that user reads. Nothing that began after a
//! revocation was acknowledged may be allowed, and nothing refused after a grant was.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use aws_credential_types::Credentials;
use aws_sdk_s3::Client;
use aws_sdk_s3::error::ProvideErrorMetadata;
use aws_smithy_runtime_api::client::http::SharedHttpClient;
use serde_json::json;

use crate::checker::{Violation, ViolationKind};
use crate::client;
use crate::cluster::site::Site;
use crate::error::Error;
use crate::process::Ready;

const BUCKET: &str = "shared";
const KEY: &str = "report";
const USER: &str = "guest";

/// The longest pause between two changes or reads.
const PAUSE: Duration = Duration::from_millis(150);

/// A change of the policy, or a read by the second user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Event {
    start: Duration,
    end: Duration,
    what: What,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum What {
    Granted,
    Revoked,
    /// Nobody knows whether, or when, the policy changed.
    Unknown,
    Allowed,
    Refused,
}

/// The second user's access to one bucket, until a change of unknown outcome ends what can be told.
#[derive(Debug, Default)]
pub struct Access {
    began: Option<Instant>,
    events: Mutex<Vec<(usize, Event)>>,
    /// Which bucket is in use. Each has its own number, and so do its events.
    bucket: AtomicUsize,
}

impl Access {
    fn record(&self, bucket: usize, start: Instant, what: What) {
        let began = self.began.unwrap_or(start);
        let event = Event { start: start - began, end: began.elapsed(), what };
        self.events.lock().unwrap_or_else(PoisonError::into_inner).push((bucket, event));
    }

    /// What contradicts an acknowledged change, and how many reads were judged.
    pub fn check(&self) -> (Vec<Violation>, usize) {
        let events = self.events.lock().unwrap_or_else(PoisonError::into_inner);
        let (mut violations, mut judged) = (Vec::new(), 0);
        for (bucket, read) in events.iter() {
            let wrong = match read.what {
                What::Allowed => What::Revoked,
                What::Refused => What::Granted,
                What::Granted | What::Revoked | What::Unknown => continue,
            };
            let changes = events.iter().filter(|(of, event)| {
                of == bucket && !matches!(event.what, What::Allowed | What::Refused)
            });
            let before: Vec<&Event> =
                changes.map(|(_, event)| event).filter(|event| event.start <= read.end).collect();
            let Some(last) = before.last() else { continue };
            // Changes follow each other, so the last one counts if it was over before the read.
            if last.end >= read.start || before.iter().any(|event| event.what == What::Unknown) {
                continue;
            }
            judged += 1;
            if last.what == wrong {
                let detail = format!(
                    "a read of {:?} to {:?} was {:?} after {last:?}",
                    read.start, read.end, read.what
                );
                violations.push(Violation::new(ViolationKind::Access, KEY, detail));
            }
        }
        (violations, judged)
    }
}

/// What both users need.
pub struct Users {
    pub owners: Vec<Client>,
    guests: Vec<Client>,
}

impl Users {
    /// Creates the second user.
    pub async fn create(
        site: &Site,
        nodes: &[Ready],
        connections: &SharedHttpClient,
    ) -> Result<Self, Error> {
        let key = site.run_cli_on_any(&["key", "create", "--name", USER]).await?;
        let text = |name: &str| key[name].as_str().unwrap_or_default().to_owned();
        let connect = |ready: &Ready| client::connect(ready, 1, connections.clone());
        let key = Credentials::from_keys(text("access_key"), text("secret_key"), None);
        let guest =
            |ready: &Ready| client::connect_as(&ready.s3_url, key.clone(), 1, connections.clone());
        Ok(Self {
            owners: nodes.iter().map(connect).collect(),
            guests: nodes.iter().map(guest).collect(),
        })
    }

    /// Changes and uses the access until `stop` is set.
    pub async fn work(&self, stop: &AtomicBool) -> Access {
        let access = Access { began: Some(Instant::now()), ..Access::default() };
        let is_over = || stop.load(Ordering::Relaxed);
        let changes = async {
            for turn in 0.. {
                if is_over() {
                    break;
                }
                self.change(&access, turn).await;
                tokio::time::sleep(PAUSE).await;
            }
        };
        let reads = async {
            for turn in 0.. {
                if is_over() {
                    break;
                }
                self.read(&access, turn).await;
                tokio::time::sleep(PAUSE / 10).await;
            }
        };
        tokio::join!(changes, reads);
        access
    }

    /// Grants or revokes the access, in turn.
    async fn change(&self, access: &Access, turn: usize) {
        let bucket = access.bucket.load(Ordering::Relaxed);
        let name = format!("{BUCKET}-{bucket}");
        let owner = &self.owners[turn % self.owners.len()];
        if !self.prepare(owner, &name).await {
            return;
        }
        let policy = json!({ "Version": "2012-10-17", "Statement": [{
            "Effect": "Allow",
            "Principal": { "AWS": format!("arn:aws:iam::000000000000:user/{USER}") },
            "Action": "s3:GetObject",
            "Resource": format!("arn:aws:s3:::{name}/*"),
        }] });
        let start = Instant::now();
        let (what, changed) = match turn % 2 {
            0 => {
                let put = owner.put_bucket_policy().bucket(&name).policy(policy.to_string());
                (What::Granted, put.send().await.is_ok())
            }
            _ => {
                let delete = owner.delete_bucket_policy().bucket(&name);
                (What::Revoked, delete.send().await.is_ok())
            }
        };
        access.record(bucket, start, if changed { what } else { What::Unknown });
        if !changed {
            access.bucket.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Whether the bucket and its object exist.
    async fn prepare(&self, owner: &Client, bucket: &str) -> bool {
        if owner.head_object().bucket(bucket).key(KEY).send().await.is_ok() {
            return true;
        }
        // It may be there already.
        let _ = owner.create_bucket().bucket(bucket).send().await;
        owner.put_object().bucket(bucket).key(KEY).send().await.is_ok()
    }

    async fn read(&self, access: &Access, turn: usize) {
        let bucket = access.bucket.load(Ordering::Relaxed);
        let guest = &self.guests[turn % self.guests.len()];
        let start = Instant::now();
        let read = guest.get_object().bucket(format!("{BUCKET}-{bucket}")).key(KEY).send().await;
        match read {
            Ok(_) => access.record(bucket, start, What::Allowed),
            Err(error) if error.code() == Some("AccessDenied") => {
                access.record(bucket, start, What::Refused);
            }
            // The node is down, or the object is not there yet.
            Err(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn judge(events: &[(u64, u64, What)]) -> (usize, usize) {
        let access = Access::default();
        let ms = Duration::from_millis;
        let events = events
            .iter()
            .map(|(start, end, what)| (0, Event { start: ms(*start), end: ms(*end), what: *what }));
        *access.events.lock().unwrap() = events.collect();
        let (violations, judged) = access.check();
        (violations.len(), judged)
    }

    #[test]
    fn only_reads_that_began_after_a_change_are_judged() {
        use What::{Allowed, Granted, Refused, Revoked, Unknown};
        let (granted, revoked) = ((1, 2, Granted), (10, 12, Revoked));
        assert_eq!(judge(&[granted, (3, 4, Allowed), revoked, (13, 14, Refused)]), (0, 2));
        assert_eq!(judge(&[granted, revoked, (13, 14, Allowed)]), (1, 1));
        assert_eq!(judge(&[granted, (3, 4, Refused)]), (1, 1));
        // These were in progress while the policy changed.
        assert_eq!(judge(&[granted, revoked, (11, 14, Allowed), (8, 11, Refused)]), (0, 0));
        assert_eq!(judge(&[granted, (5, 6, Unknown), revoked, (13, 14, Allowed)]), (0, 0));
    }
}
