//! Locates a locally lost blob in other regions: lists the remotes that may have it, asks them, and reads its
//! plaintext. `repair/fetch.rs` writes the new copy.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, timeout};
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::object::guards::Encryption;
use vaultaire_proto::object::replication_status::ReplicationStatus;
use vaultaire_proto::object::{Body, Location, Version};
use vaultaire_proto::region::{RegionRequest, RemoteBucket};
use vaultaire_proto::row::BlobOwner;
use vaultaire_proto::row::replication::{self, Remote};
use vaultaire_proto::{BucketId, Catalog, Consistency, ObjectKey};
use vaultaire_router::regions::repairing;
use vaultaire_storage::backend::ByteStream;
use vaultaire_storage::backoff::Backoff;
use vaultaire_storage::region::{Region, RegionError};

use crate::region_clients::{self, RegionClients};

const STALE: Consistency = Consistency::Stale;
/// A part index that no version has. A region that has the version rejects it with `InvalidPartNumber`, which shows
/// that the version exists without transferring data.
const NO_PLACE: u32 = u32::MAX;
/// The timeout for the start of a region's response. Other repairs wait meanwhile.
const ANSWER_MAX: Duration = Duration::from_secs(15);
/// The backoff for a region that does not respond, doubled after each failure.
const REST_MIN: Duration = Duration::from_secs(4);
const REST_MAX: Duration = Duration::from_secs(120);
/// The most entries in a backoff table. Further ones are retried in every pass.
const RESTING_MAX: usize = 10_000;

/// A blob of a version that other regions may have.
#[derive(Debug)]
pub struct SharedBlob {
    pub key: ObjectKey,
    pub version: Version,
    /// The index of its part.
    place: u32,
    /// The remote buckets that may have the blob, in the order in which they are asked.
    pub sources: Vec<Source>,
    /// Advice for the operator about a region that may have the blob but cannot be asked.
    pub unasked: Option<String>,
}

#[derive(Debug)]
pub struct Source {
    pub remote: Remote,
    bucket: RemoteBucket,
    /// Whether a replication rule names the bucket. Otherwise the name is a guess, and the bucket need not exist.
    is_of_rule: bool,
}

/// A region's answer to whether it has a blob.
#[derive(Debug, PartialEq, Eq)]
pub enum Holding<T> {
    Has(T),
    Lacks,
    /// The answer is currently unknown, for the given reason.
    Unknown(String),
}

impl SharedBlob {
    /// Describes the blob of this copy, without contacting any region. `None`: it was never replicated.
    pub async fn of(
        catalog: &dyn Catalog,
        copy: Location,
        owner: &BlobOwner,
    ) -> Result<Option<Self>, Error> {
        let BlobOwner::Version { bucket, key, .. } = owner else { return Ok(None) };
        let version = repairing::shared_version(catalog, copy.key.shard, owner).await?;
        let Some(version) = version.filter(may_have_crossed) else { return Ok(None) };
        let place = match &version.body {
            Body::Parts(parts) => parts.iter().position(|part| part.blob.copies.contains(&copy)),
            Body::Whole(_) | Body::Manifest { .. } | Body::Original { .. } => Some(0),
        };
        let Some(place) = place.and_then(|place| u32::try_from(place).ok()) else {
            return Ok(None);
        };
        let remotes = region_clients::all(catalog, STALE).await?;
        let unknown_sender = match version.replication.status == ReplicationStatus::Replica {
            true => unknown_sender(catalog, *bucket, &remotes).await?,
            false => None,
        };
        let mut sources = sources(catalog, *bucket, remotes).await?;
        // A plain S3 service gets no SSE-C objects.
        let is_sse_c =
            matches!(version.attributes.guards.encryption, Some(Encryption::Customer(_)));
        sources.retain(|source| {
            source.remote.foreign_region.is_none() || source.is_of_rule && !is_sse_c
        });
        let unasked =
            unknown_sender.or_else(|| best_advice(sources.iter().map(|source| &source.remote)));
        sources.retain(|source| hindrance(&source.remote).is_none());
        Ok(Some(Self { key: key.clone(), version, place, sources, unasked }))
    }

    /// A message for operators that says where the blob may be fetched from. `None`: from nowhere.
    pub fn prospect(&self) -> Option<String> {
        let names: Vec<&str> = self.sources.iter().map(|one| one.remote.name.as_str()).collect();
        match names.is_empty() {
            true => self.unasked.clone(),
            false => Some(format!(
                "if no local copy is intact, repair fetches it from {}",
                names.join(" or ")
            )),
        }
    }
}

fn may_have_crossed(version: &Version) -> bool {
    match version.replication.status {
        ReplicationStatus::Unasked | ReplicationStatus::Local => false,
        // A pending version may already be in one of several regions, or may have only its tags left to send.
        ReplicationStatus::Pending
        | ReplicationStatus::Failed
        | ReplicationStatus::Completed
        | ReplicationStatus::Replica => true,
    }
}

/// The remote buckets to ask: the destinations of the bucket's rules, then the bucket's own name at every remote. A
/// region that replicates to this bucket maps that name to its own source bucket.
async fn sources(
    catalog: &dyn Catalog,
    bucket: BucketId,
    remotes: Vec<Remote>,
) -> Result<Vec<Source>, Error> {
    let Some(row) = queries::bucket_by_id(catalog, STALE, bucket).await? else {
        return Ok(Vec::new());
    };
    let own = region_clients::remote_bucket(catalog, bucket, row.name).await?;
    let rules = queries::bucket_extras(catalog, STALE, bucket).await?.replication.rules;
    let mut sources = Vec::new();
    for remote in remotes {
        let to_there = rules.iter().filter(|rule| rule.remote == remote.name);
        let mut names: BTreeMap<_, _> = to_there.map(|rule| (&rule.destination, true)).collect();
        names.entry(&own.name).or_insert(false);
        sources.extend(names.into_iter().map(|(name, is_of_rule)| {
            let bucket = RemoteBucket { name: name.clone(), ..own.clone() };
            Source { remote: remote.clone(), bucket, is_of_rule }
        }));
    }
    sources.sort_by_key(|source| !source.is_of_rule);
    Ok(sources)
}

/// Advice about a region that replicates to this cluster but is not configured as a remote, which fetching requires.
async fn unknown_sender(
    catalog: &dyn Catalog,
    bucket: BucketId,
    remotes: &[Remote],
) -> Result<Option<String>, Error> {
    let notes = queries::recovery_point_notes(catalog, STALE).await?;
    let is_unknown = |sender: &str| remotes.iter().all(|remote| remote.name != sender);
    let mut recovery_points = replication::recovery_points(&notes).into_iter();
    let sender = recovery_points
        .find(|(sender, recovery_point)| recovery_point.bucket == bucket && is_unknown(sender));
    let sender = sender.map(|(sender, _)| sender).or(remotes.is_empty().then_some("its region"));
    Ok(sender.map(|sender| {
        format!("{sender} may have it, but is not a remote of this cluster: after `vaultaire replication remote set` it is fetched")
    }))
}

/// A region returns the version itself. A copy from a plain S3 service is a new write, and so the last resort.
fn best_advice<'a>(remotes: impl Iterator<Item = &'a Remote>) -> Option<String> {
    let hindered =
        remotes.filter_map(|remote| Some((remote.foreign_region.is_some(), hindrance(remote)?)));
    hindered.min_by_key(|(is_service, _)| *is_service).map(|(_, advice)| advice)
}

/// Why a remote must not be asked. A cluster that is restored for a test has its remotes paused, and must not download
/// all their data.
fn hindrance(Remote { name, is_paused, foreign_region, .. }: &Remote) -> Option<String> {
    match (foreign_region, is_paused) {
        (Some(_), _) => Some(format!(
            "{name} may have it: copy it back with any S3 client, unless its key has been overwritten or deleted since"
        )),
        (None, true) => Some(format!(
            "{name} may have it, and is paused: after `vaultaire replication remote resume {name}` it is fetched"
        )),
        (None, false) => None,
    }
}

/// A table of exponential backoffs, one for each item that has failed.
#[derive(Debug)]
pub struct RetryDelays<K> {
    pause_max: Duration,
    /// The end of each backoff, its length, and the failure that caused it.
    resting: Mutex<BTreeMap<K, (Instant, Duration, String)>>,
}

impl<K: Ord> RetryDelays<K> {
    pub fn new(pause_max: Duration) -> Self {
        Self { pause_max, resting: Mutex::default() }
    }

    /// The failure for which the item is backing off, if it is.
    pub fn why(&self, name: &K) -> Option<String> {
        let resting = self.resting.lock();
        resting.get(name).filter(|(until, ..)| *until > Instant::now()).map(|(.., why)| why.clone())
    }

    /// Records a failure, and returns whether a backoff begins. Concurrent attempts count as one.
    pub fn failed(&self, name: K, why: &str) -> bool {
        let (mut resting, now) = (self.resting.lock(), Instant::now());
        resting.retain(|_, (until, ..)| *until + self.pause_max > now);
        let pause = match resting.get(&name) {
            Some((until, ..)) if *until > now => return false,
            Some((_, pause, _)) => Backoff::new(REST_MIN, self.pause_max).after(*pause),
            None if resting.len() >= RESTING_MAX => return false,
            None => REST_MIN,
        };
        resting.insert(name, (now + pause, pause, why.to_owned()));
        true
    }

    pub fn succeeded(&self, name: &K) {
        self.resting.lock().remove(name);
    }
}

/// Asks regions for blobs.
#[derive(Debug)]
pub struct Holders {
    clients: Arc<RegionClients>,
    silent: RetryDelays<String>,
}

impl Holders {
    pub fn new(clients: Arc<RegionClients>) -> Self {
        Self { clients, silent: RetryDelays::new(REST_MAX) }
    }

    /// The name of a remote that has the version. Its bytes are not read.
    pub async fn find(&self, blob: &SharedBlob) -> Holding<String> {
        let mut doubt = blob.unasked.clone();
        for source in &blob.sources {
            match self.ask(blob, source, NO_PLACE).await {
                Holding::Has(_) => return Holding::Has(source.remote.name.clone()),
                Holding::Lacks => {}
                Holding::Unknown(why) => doubt = Some(why),
            }
        }
        doubt.map_or(Holding::Lacks, Holding::Unknown)
    }

    /// The plain bytes, or the stored ones of an SSE-C object. The caller must check them.
    pub async fn open(&self, blob: &SharedBlob, source: &Source) -> Holding<ByteStream> {
        match self.ask(blob, source, blob.place).await {
            Holding::Has(Some(bytes)) => Holding::Has(bytes),
            Holding::Has(None) | Holding::Lacks => Holding::Lacks,
            Holding::Unknown(why) => Holding::Unknown(why),
        }
    }

    /// `Has(None)`: the region has the version, but not the requested part.
    async fn ask(
        &self,
        blob: &SharedBlob,
        source: &Source,
        place: u32,
    ) -> Holding<Option<ByteStream>> {
        let name = &source.remote.name;
        if let Some(why) = self.silent.why(name) {
            return Holding::Unknown(why);
        }
        let region = match self.clients.of(&source.remote) {
            Ok(region) => region,
            Err(error) => return Holding::Unknown(error.to_string()),
        };
        let (of, key, Version { id, null, .. }) =
            (source.bucket.clone(), blob.key.clone(), &blob.version);
        let request = RegionRequest::Fetch { of, key, version: *id, null: *null, place };
        let late = |_| RegionError::Unreachable("it does not answer in time".to_owned());
        let error = match timeout(ANSWER_MAX, region.fetch(request)).await.map_err(late) {
            Ok(Ok(bytes)) => {
                self.silent.succeeded(name);
                return Holding::Has(Some(bytes));
            }
            Ok(Err(error)) | Err(error) => error,
        };
        let code = match &error {
            RegionError::Refused { code, .. } => code.as_str(),
            RegionError::Unreachable(_)
            | RegionError::OlderRelease
            | RegionError::Garbled(_)
            | RegionError::Unreadable(_) => "",
        };
        match code {
            "InvalidPartNumber" => Holding::Has(None),
            "NoSuchVersion" => Holding::Lacks,
            "InvalidBucketState" if !source.is_of_rule => Holding::Lacks,
            _ => {
                self.rest_if_silent(name, &*region).await;
                Holding::Unknown(format!("{name} may have it, but {error}"))
            }
        }
    }

    /// Backs off from a region only if it also fails a ping, so that one unavailable blob does not delay the others.
    async fn rest_if_silent(&self, name: &str, region: &dyn Region) {
        let Err(error) = region_clients::ask(region, RegionRequest::Greet).await else { return };
        if self.silent.failed(name.to_owned(), &format!("{name} may have it, but {error}")) {
            tracing::warn!(remote = name, %error, "lost data cannot be fetched from a remote yet");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_paused_region_is_advised_before_a_plain_service() {
        let service = Remote {
            name: "minio".to_owned(),
            foreign_region: Some(String::new()),
            ..Remote::default()
        };
        let region = Remote { name: "us".to_owned(), is_paused: true, ..Remote::default() };

        let advice = best_advice([&service, &region].into_iter()).unwrap();
        assert!(advice.contains("remote resume us"), "{advice}");
        assert!(best_advice([&service].into_iter()).unwrap().contains("copy it back"));
    }

    #[tokio::test(start_paused = true)]
    async fn what_fails_again_rests_longer_until_it_succeeds() {
        let rests = RetryDelays::new(3 * REST_MIN);
        for pause in [1, 2, 3, 3].map(|times| REST_MIN * times) {
            assert!(rests.failed("us", "it is down"));
            assert!(!rests.failed("us", "the same outage"));
            tokio::time::advance(pause - Duration::from_millis(1)).await;
            assert_eq!(rests.why(&"us").as_deref(), Some("it is down"));
            assert_eq!(rests.why(&"eu"), None);
            tokio::time::advance(Duration::from_millis(1)).await;
            assert_eq!(rests.why(&"us"), None);
        }
        rests.succeeded(&"us");
        rests.failed("us", "it is down again");
        tokio::time::advance(REST_MIN).await;
        assert_eq!(rests.why(&"us"), None);
    }
}
