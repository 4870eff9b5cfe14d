//! The requests of the simulated company.

use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use vaultaire_cluster::data_dir::secrets::Credentials;
use vaultaire_cluster::error::Error;
use vaultaire_storage::backends::cloud::plain::{BucketCredentials, PlainBucket};
use vaultaire_storage::config::secret::Secret;

/// Large objects, because fees are charged per object, and savings grow with the bytes.
const OBJECT_BYTES: usize = 6 << 20;

/// How a department uses its objects.
pub struct Workload {
    folder: &'static str,
    /// Objects on the first day.
    at_first: u64,
    /// Days from one new object to the next; `None` for no new ones.
    every: Option<u64>,
    /// Days on which an object is read, from its first one.
    read_days: u64,
    /// Days until an object is deleted; `None` to keep it.
    ends: Option<u64>,
}

pub const WORKLOADS: [Workload; 5] = [
    Workload { folder: "archive", at_first: 40, every: None, read_days: 0, ends: None },
    Workload { folder: "site", at_first: 4, every: None, read_days: u64::MAX, ends: None },
    Workload { folder: "photos", at_first: 1, every: Some(2), read_days: 3, ends: None },
    Workload { folder: "backups", at_first: 1, every: Some(2), read_days: 0, ends: None },
    Workload { folder: "exports", at_first: 1, every: Some(1), read_days: 2, ends: Some(8) },
];

/// In a bucket of its own, which does not use the tier with the most expensive reads.
pub const CONTRACTS: Workload =
    Workload { folder: "contracts", at_first: 16, every: None, read_days: 0, ends: None };

/// A bucket, through any node that answers.
pub struct FailoverBucket {
    buckets: Vec<PlainBucket>,
    /// The index of the node that answered last.
    answers: AtomicUsize,
}

#[derive(Clone, Copy)]
enum Request {
    Put,
    Read,
    Delete,
}

impl FailoverBucket {
    pub fn new(
        urls: &[String],
        region: &str,
        bucket: &str,
        credentials: &Credentials,
    ) -> Result<Self, Error> {
        let through = |url: &String| {
            PlainBucket::new(&BucketCredentials {
                endpoint: url.clone(),
                region: region.to_owned(),
                bucket: bucket.to_owned(),
                access_key: credentials.access_key.clone(),
                secret_key: Secret::new(credentials.secret_key.expose()),
            })
        };

        let buckets: Result<Vec<PlainBucket>, _> = urls.iter().map(through).collect();
        Ok(Self { buckets: buckets.map_err(failed)?, answers: AtomicUsize::new(0) })
    }

    async fn send(&self, request: Request, key: &str) -> Result<(), Error> {
        let first = self.answers.load(Ordering::Relaxed);
        let mut outcome = Ok(());
        for place in (first..first + self.buckets.len()).map(|place| place % self.buckets.len()) {
            let Some(bucket) = self.buckets.get(place) else { continue };
            outcome = match request {
                Request::Put => bucket.put(key, content(key)).await,
                Request::Read => bucket.read(key).await,
                Request::Delete => bucket.delete(key).await,
            };
            if outcome.is_ok() {
                self.answers.store(place, Ordering::Relaxed);
                break;
            }
        }
        outcome.map_err(failed)
    }
}

fn failed(error: impl std::fmt::Display) -> Error {
    Error::Problem(error.to_string())
}

impl Workload {
    /// Sends the requests of a day, which is counted from zero, and returns their number.
    pub async fn run_day(&self, today: u64, bucket: &FailoverBucket) -> Result<u64, Error> {
        let later = self.every.map_or(0, |days| today / days);
        let mut sent = 0;

        for number in 0..self.at_first + later {
            let born = (number + 1).saturating_sub(self.at_first) * self.every.unwrap_or(0);
            let key = format!("{}/{number:03}", self.folder);

            for request in self.requests_at(today - born) {
                bucket.send(request, &key).await?;
                sent += 1;
            }
        }
        Ok(sent)
    }

    /// The requests for an object on the day on which it has this age.
    fn requests_at(&self, age: u64) -> Vec<Request> {
        if self.ends.is_some_and(|ends| age > ends) {
            return Vec::new();
        }

        let put = (age == 0).then_some(Request::Put);
        let read = (age < self.read_days).then_some(Request::Read);
        let delete = (self.ends == Some(age)).then_some(Request::Delete);
        [put, read, delete].into_iter().flatten().collect()
    }
}

/// The content of an object: its key, repeated.
fn content(key: &str) -> Bytes {
    let line = format!("{key}\n");
    Bytes::from(line.repeat(OBJECT_BYTES.div_ceil(line.len()))).slice(..OBJECT_BYTES)
}
