//! The tag journal of an adopted bucket (unrelated to Raft's journal): every tag that a plan has set to move an object,
//! and its outcome. A tag is recorded with its risk, the most that its move can lose, before it is set, so a crash
//! loses none. The journal consists of numbered parts, and the state machine lets each be written only once. If two
//! nodes plan concurrently, only one can therefore continue, and the risk budget is not used twice.

use bytes::Bytes;
use vaultaire_cluster::error::Error;
use vaultaire_data::accesses::blocking;
use vaultaire_data::accesses::digests::{Keeping, Recipe};
use vaultaire_data::accesses::objects::json;
use vaultaire_learner::digest::Digest;
use vaultaire_learner::digest::events::{Entry, Event, Note};
use vaultaire_learner::digest::update::{DigestUpdate, SourceNumber};
use vaultaire_learner::error::Error as LearnerError;
use vaultaire_learner::spill::spool::Spool;
use vaultaire_proto::BucketId;

use super::ledger;
use crate::learning::planner::Planner;

/// The number of objects recorded in one part.
pub const BATCH: usize = 2_000;

/// The bucket name in the journal's digest (its entries sorted by object), which has only one bucket.
const BUCKET: &str = "";

/// The time by the access log's clock, the object key, and the event.
pub type JournalLine = (u64, String, Note);

pub struct Journal<'a> {
    planner: &'a Planner,
    bucket: BucketId,
    next: u64,
    /// The entries, sorted by object, of the parts that existed when the journal was opened.
    digest: Digest,
}

pub fn digest_name(bucket: BucketId) -> String {
    format!("journal-{}", bucket.0)
}

impl<'a> Journal<'a> {
    pub async fn open(
        planner: &'a Planner,
        bucket: BucketId,
        keeping: Keeping,
    ) -> Result<Self, Error> {
        let (objects, prefix) = (&planner.objects, prefix(bucket));
        let parts = match objects.bucket().await? {
            Some(internal) => objects.all(&internal, &prefix).await?,
            None => Vec::new(),
        };
        let last = parts
            .last()
            .and_then(|part| part.key.as_str().strip_prefix(&prefix)?.parse::<u64>().ok());
        // Parts whose numbers differ only in the last digit form one source, the unit in which a digest is updated.
        let recipe = Recipe { source: |key| key[..key.len() - 1].to_owned(), add };
        let digest = planner
            .digests
            .of_parts(objects, (&digest_name(bucket), keeping), parts, recipe)
            .await?;
        let digest =
            digest.ok_or_else(|| Error::Unmet("the bucket is being unadopted".to_owned()))?;
        Ok(Self { planner, bucket, next: last.map_or(0, |last| last + 1), digest })
    }

    pub fn entries(&self) -> Spool<Entry> {
        self.digest.entries(BUCKET)
    }

    pub async fn events_of(&self, key: &str) -> Result<Vec<Event>, Error> {
        let (digest, key) = (self.digest.clone(), key.to_owned());
        blocking::run(move || digest.events_of(BUCKET, &key)).await
    }

    pub async fn append(&mut self, lines: &[JournalLine]) -> Result<(), Error> {
        if lines.is_empty() {
            return Ok(());
        }
        let (objects, name) =
            (&self.planner.objects, format!("{}{:012}", prefix(self.bucket), self.next));
        if !objects.put_new(&objects.make_bucket().await?, &name, json(&lines)?).await? {
            return Err(Error::Unmet("another node is already planning this bucket".to_owned()));
        }
        self.next += 1;
        Ok(())
    }
}

fn prefix(bucket: BucketId) -> String {
    ledger::folder(bucket) + "journal/"
}

/// Adds a part to the digest. An unreadable part fails the plan, because it may record tags and their risks.
fn add(
    update: &mut DigestUpdate,
    source: SourceNumber,
    key: &str,
    bytes: Bytes,
) -> Result<(), LearnerError> {
    let unreadable = |source| LearnerError::Json {
        path: key.to_owned(),
        kind: "a journal of this release",
        source,
    };
    let lines: Vec<JournalLine> = serde_json::from_slice(&bytes).map_err(unreadable)?;
    lines
        .into_iter()
        .try_for_each(|(at_s, key, note)| update.add_note(source, (at_s, BUCKET, &key), note))
}
