//! Sets and removes the tags that make the lifecycle rules of a source bucket (the store) move objects to colder
//! classes, and copies objects back to the hot class. No other code changes an adopted bucket without being asked to.
//!
//! S3 replaces all tags of an object at once, and cannot do so conditionally. So only objects without tags get one, by
//! version ID where there is one. Otherwise a second HEAD shows whether the object was replaced meanwhile.
//!
//! The tag journal records the progress. An object whose request fails with a transient error is skipped, and the next
//! plan retries it.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures::{Future, StreamExt, stream};
use reqwest::StatusCode;
use vaultaire_cluster::error::Error;
use vaultaire_learner::digest::events::{Note, Tagging};
use vaultaire_learner::lifecycle::tags::TAG;
use vaultaire_learner::live::proposals::Proposal;
use vaultaire_storage::source_bucket::refusal::SourceError;
use vaultaire_storage::source_bucket::tags::{Head, Original};

use super::journal::{Journal, JournalLine};
use super::review::{Chore, ChoreKind};
use super::store::{Store, in_log};

/// Far below the 3,500 writes a second that S3 allows for a prefix, which clients need too.
const IN_FLIGHT: usize = 32;

/// After this many consecutive failed requests, the store counts as unavailable.
const FAILURES_IN_A_ROW_MAX: usize = 16;

/// Sends the requests for the objects of one bucket, and stops when its store fails.
pub struct Tagger<'a> {
    store: &'a Store<'a>,
    /// The failure that has ended all work.
    failure: OnceLock<SourceError>,
    /// The first failure for which an object was skipped.
    skipped: OnceLock<SourceError>,
    failures_in_a_row: AtomicUsize,
    /// The key of an object that exists although the inventory lacks it.
    unlisted: OnceLock<String>,
}

impl<'a> Tagger<'a> {
    pub fn new(store: &'a Store<'a>) -> Self {
        Self {
            store,
            failure: OnceLock::new(),
            skipped: OnceLock::new(),
            failures_in_a_row: AtomicUsize::new(0),
            unlisted: OnceLock::new(),
        }
    }

    pub fn unlisted(&self) -> Option<&String> {
        self.unlisted.get()
    }

    /// Why some objects were skipped, if any were.
    pub fn skipped(&self) -> Option<Error> {
        self.skipped.get().map(|error| self.store.failed(error))
    }

    /// Carries out the findings of a review. Returns how many overdue tags are still on their objects.
    pub async fn do_chores(
        &self,
        chores: Vec<Chore>,
        listed_s: u64,
        journal: &mut Journal<'_>,
    ) -> Result<u64, Error> {
        let outcomes = all(chores.into_iter().map(|chore| self.do_chore(chore, listed_s))).await;
        let overdue = outcomes.iter().filter(|outcome| matches!(outcome, Some(None))).count();
        journal.append(&Vec::from_iter(outcomes.into_iter().flatten().flatten())).await?;
        self.check().map(|()| overdue as u64)
    }

    /// Returns the journal line for a chore. None: it failed. `Some(None)`: an overdue tag is still in place.
    async fn do_chore(
        &self,
        Chore { key, kind }: Chore,
        listed_s: u64,
    ) -> Option<Option<JournalLine>> {
        let now_s = self.store.now_s();
        let (at_s, note) = match kind {
            ChoreKind::Ended { at_s } => (at_s, Note::Ended),
            ChoreKind::MovedUnlisted { at_s, tagging } => {
                self.confirm_gone(&key, &tagging).await?;
                (at_s, Note::Ended)
            }
            ChoreKind::TaggedUnlisted(tagging) => {
                self.confirm_gone(&key, &tagging).await?;
                self.attempt(self.untag(&key, &tagging, &tagging.from)).await?;
                (now_s, Note::Untagged)
            }
            ChoreKind::Arrived(tagging) => {
                self.attempt(self.untag(&key, &tagging, &tagging.to)).await?;
                (listed_s, Note::Moved(tagging.to))
            }
            ChoreKind::Withdrawn(tagging) => {
                self.attempt(self.untag(&key, &tagging, &tagging.from)).await?;
                (now_s, Note::Untagged)
            }
            ChoreKind::Overdue(tagging) => {
                self.store.pay(&tagging.from, |prices| prices.get);
                let tags = self.attempt(self.original(&key, &tagging).tags()).await?;
                if tags.iter().flatten().any(|(name, _)| name == TAG) {
                    return Some(None);
                }
                (now_s, Note::Untagged)
            }
        };
        Some(Some((at_s, key, note)))
    }

    /// None: the object is still the current one of its key, or that is not known.
    async fn confirm_gone(&self, key: &str, tagging: &Tagging) -> Option<()> {
        let store = self.store;
        let head = self.attempt(async {
            store.pay("", |prices| prices.get);
            match (Original { client: &store.client, key, version: None }).head().await {
                // The object was replaced by one that is encrypted with a customer-provided key (SSE-C).
                Err(error) if error.has_status(StatusCode::BAD_REQUEST) => Ok(None),
                head => head,
            }
        });

        let head = head.await?;
        let found = head.map(|head| (head.size_bytes, in_log(store.clock(), head.modified_s)));
        if found == Some((tagging.size_bytes, tagging.written_s)) {
            _ = self.unlisted.set(key.to_owned());
            return None;
        }
        Some(())
    }

    /// Carries out proposed moves. Returns the tags that may now be on objects.
    pub async fn carry_out(
        &self,
        proposals: &[Proposal],
        journal: &mut Journal<'_>,
    ) -> Result<Vec<(String, Tagging)>, Error> {
        let looked =
            all(proposals.iter().map(|proposal| self.look(proposal))).await.into_iter().flatten();
        let hot = &self.store.book.hot_tier().name;
        let (rising, sinking): (Vec<_>, Vec<_>) =
            looked.partition(|(_, tagging, _)| tagging.to == *hot);
        let now_s = self.store.now_s();
        let intents = sinking
            .iter()
            .map(|(key, tagging, _)| (now_s, key.clone(), Note::Tagged(tagging.clone())));
        journal.append(&Vec::from_iter(intents)).await?;
        let outcomes =
            all(sinking.iter().map(|(key, tagging, head)| self.tag(key, tagging, head))).await;
        let raised =
            all(rising.iter().map(|(key, tagging, head)| self.raise(key, tagging, head))).await;
        let (mut lines, mut open) = (Vec::from_iter(raised.into_iter().flatten()), Vec::new());
        for ((key, tagging, _), outcome) in sinking.into_iter().zip(outcomes) {
            match outcome {
                Some(note) => lines.push((now_s, key, note)),
                None => open.push((key, tagging)),
            }
        }
        journal.append(&lines).await.map(|()| open)
    }

    /// Checks the object with HEAD. None: it is not the planned version, or cannot be read, as with SSE-C.
    async fn look(&self, proposal: &Proposal) -> Option<(String, Tagging, Head)> {
        let (store, [written_s, ..]) = (self.store, proposal.handle);
        let [from, to] =
            [proposal.from, proposal.to].map(|tier| store.book.tiers[tier].name.clone());
        let head = self.attempt(async {
            store.pay(&from, |prices| prices.get);
            match (Original { client: &store.client, key: &proposal.key, version: None })
                .head()
                .await
            {
                Err(SourceError::Refused(refusal)) if refusal.status.is_client_error() => Ok(None),
                head => head,
            }
        });
        let head = head.await??;
        let found =
            (head.size_bytes, in_log(store.clock(), head.modified_s), store.class(&head.class));
        let (size_bytes, risk) = (proposal.size_bytes, proposal.risk);
        let tagging =
            Tagging { size_bytes, written_s, version: head.version.clone(), from, to, risk };
        (found == (size_bytes, written_s, tagging.from.clone()))
            .then(|| (proposal.key.clone(), tagging, head))
    }

    /// Tags an object. Returns the journal entry that says why it has no tag. None: the tag is set, or may be.
    async fn tag(&self, key: &str, tagging: &Tagging, head: &Head) -> Option<Note> {
        let (store, original) = (self.store, self.original(key, tagging));
        let tags = self.attempt(async {
            store.pay(&tagging.from, |prices| prices.get);
            original.tags().await
        });
        match tags.await.flatten() {
            None => return Some(Note::Untagged),
            Some(tags) if tags.iter().any(|(name, _)| name != TAG) => {
                return Some(Note::HasOwnTags);
            }
            Some(_) => {}
        }
        store.pay(&tagging.from, |prices| prices.put);
        if let Err(error) = original.set_tags(&[(TAG.to_owned(), tagging.to.clone())]).await {
            let is_refused = !matches!(error, SourceError::Unreachable(_));
            self.fail(error);
            return is_refused.then_some(Note::Untagged);
        }
        if tagging.version.is_some() {
            return None;
        }
        store.pay(&tagging.from, |prices| prices.get);
        if self.attempt(original.head()).await?.is_some_and(|now| now.is_same(head)) {
            return None;
        }
        self.attempt(self.untag(key, tagging, "")).await.map(|()| Note::Untagged)
    }

    async fn raise(&self, key: &str, tagging: &Tagging, head: &Head) -> Option<JournalLine> {
        let (store, original) = (self.store, self.original(key, tagging));
        // In a versioned bucket, the cold version would remain after the copy, and still be billed.
        if head.version.is_some() {
            return None;
        }
        store.pay(&tagging.from, |prices| prices.get);
        if self.attempt(original.is_shared()).await? {
            return None;
        }
        let at_s = store.now_s();
        let copied = self.attempt(async {
            match original.copy_into(&tagging.to, head).await {
                Err(error) if error.has_status(StatusCode::PRECONDITION_FAILED) => Ok(false),
                copied => copied.map(|()| true),
            }
        });
        copied.await?.then(|| (at_s, key.to_owned(), Note::Moved(tagging.to.clone())))
    }

    pub async fn withdraw(&self, open: &[(String, Tagging)]) -> Result<(), Error> {
        let untagger = Self::new(self.store);
        all(open
            .iter()
            .map(|(key, tagging)| untagger.attempt(untagger.untag(key, tagging, &tagging.from))))
        .await;
        untagger.check()?;
        untagger.skipped().map_or(Ok(()), Err)
    }

    /// Removes the cluster's tag, and keeps all others. S3 charges nothing for a DELETE.
    async fn untag(&self, key: &str, tagging: &Tagging, class: &str) -> Result<(), SourceError> {
        let original = self.original(key, tagging);
        self.store.pay(class, |prices| prices.get);
        let tags = original.tags().await?.unwrap_or_default();
        let (ours, others): (Vec<_>, Vec<_>) = tags.into_iter().partition(|(name, _)| name == TAG);
        if ours.is_empty() {
            return Ok(());
        }
        if !others.is_empty() {
            self.store.pay(class, |prices| prices.put);
        }
        original.set_tags(&others).await
    }

    fn original<'b>(&'b self, key: &'b str, tagging: &'b Tagging) -> Original<'b> {
        Original { client: &self.store.client, key, version: tagging.version.as_deref() }
    }

    /// Sends a request, unless a failure has already ended the work.
    async fn attempt<T>(&self, request: impl Future<Output = Result<T, SourceError>>) -> Option<T> {
        if self.failure.get().is_some() {
            return None;
        }

        let outcome = request.await.map_err(|error| self.fail(error)).ok()?;
        self.failures_in_a_row.store(0, Ordering::Relaxed);
        Some(outcome)
    }

    fn fail(&self, error: SourceError) {
        let may_pass = matches!(error, SourceError::Unreachable(_))
            || error.has_status(StatusCode::SERVICE_UNAVAILABLE)
            || error.has_status(StatusCode::TOO_MANY_REQUESTS);
        let in_a_row = self.failures_in_a_row.fetch_add(1, Ordering::Relaxed) + 1;

        if may_pass && in_a_row < FAILURES_IN_A_ROW_MAX {
            _ = self.skipped.set(error);
        } else {
            _ = self.failure.set(error);
        }
    }

    /// Fails if a failure has ended the work.
    pub fn check(&self) -> Result<(), Error> {
        match self.failure.get() {
            None => Ok(()),
            Some(error) if error.has_status(StatusCode::FORBIDDEN) => Err(Error::Unmet(format!(
                "{}; the key needs s3:GetObjectTagging, s3:PutObjectTagging and \
                 s3:DeleteObjectTagging, or their equivalents for versions, and for --copy-up \
                 s3:GetObjectAcl and s3:PutObject",
                self.store.failed(error)
            ))),
            Some(error) => Err(self.store.failed(error)),
        }
    }
}

/// Runs the futures concurrently, and returns their results in order.
fn all<F: Future>(work: impl Iterator<Item = F>) -> impl Future<Output = Vec<F::Output>> {
    stream::iter(Vec::from_iter(work)).buffered(IN_FLIGHT).collect()
}
