//! Compares a bucket with its replication destinations: the current objects, the tags and locks of versions, and the
//! version history. Both listings have the same order, so they are read once, side by side. Object data is not read:
//! `verify` checks that in each region. A link is a bucket and one destination.

mod current;
mod foreign;

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

use tokio::sync::mpsc;
use vaultaire_cluster::error::Error;
use vaultaire_data::region_clients;
use vaultaire_proto::catalog::{ListedVersion, queries};
use vaultaire_proto::object::VersionEntry;
use vaultaire_proto::object::guards::Retention;
use vaultaire_proto::object::replication_status::ReplicationStatus;
use vaultaire_proto::region::{self, RemoteBucket};
use vaultaire_proto::row::Bucket;
use vaultaire_proto::row::replication::ReplicationRule;
use vaultaire_proto::{BucketId, Catalog, Consistency, TimeMs};
use vaultaire_router::reader::ObjectReader;
use vaultaire_runtime::admin::{
    self, CompareRegionsResponse, DifferenceCause, DifferenceKind, ReplicaDifference,
};
use vaultaire_runtime::grpc::handler::reads;
use vaultaire_runtime::grpc::method::Answers;
use vaultaire_runtime::grpc::{names, streams};
use vaultaire_runtime::handlers;
use vaultaire_storage::region::Region;

use self::current::Current;
use crate::regions::ReplicationContext;
use crate::regions::listing::{Cursor, Entry, LocalListing, RegionListing, next_pair};

const FRESH: Consistency = Consistency::Linearizable;
/// A response ends early at this many differences, so that it fits into one message.
const DIFFERENCES_MAX: usize = 1000;

type Progress = mpsc::Sender<Result<CompareRegionsResponse, Error>>;

handlers! {
    context: ReplicationContext;
    CompareRegionsRequest => compare, reads;
}

async fn compare(
    ctx: &Arc<ReplicationContext>,
    request: admin::CompareRegionsRequest,
) -> Result<Answers<CompareRegionsResponse>, Error> {
    let bucket = names::find_bucket(&ctx.proposer, &request.bucket).await?;
    let rules = rules_to(ctx, &bucket, &request.remote).await?;

    let own = Arc::clone(ctx);
    Ok(streams::start(&ctx.stop, 2, |progress| async move {
        send_pages(&own, bucket.id, &rules, &progress).await
    }))
}

/// The enabled rules for one remote, or for all if its name is empty. Those of a link are adjacent.
pub(crate) async fn rules_to(
    ctx: &ReplicationContext,
    bucket: &Bucket,
    remote: &str,
) -> Result<Vec<ReplicationRule>, Error> {
    let extras = queries::bucket_extras(ctx.proposer.catalog(), FRESH, bucket.id).await?;
    let mut rules = extras.replication.rules;
    rules.retain(|rule| rule.is_enabled && ["", &rule.remote].contains(&remote));
    rules.sort_by_key(|rule| (rule.link(), Reverse(rule.priority)));

    if rules.is_empty() {
        return Err(Error::Unmet(format!("bucket {} does not replicate there", bucket.name)));
    }
    Ok(rules)
}

/// Compares a bucket with the destination of each link in `rules`.
pub(crate) async fn send_pages(
    ctx: &ReplicationContext,
    bucket: BucketId,
    rules: &[ReplicationRule],
    progress: &Progress,
) -> Result<(), Error> {
    let catalog = ctx.proposer.catalog();
    for rules in rules.chunk_by(|one, next| one.link() == next.link()).collect::<Vec<_>>() {
        let ReplicationRule { remote, destination, .. } = &rules[0];
        let region = ctx.regions.named(remote).await?;
        let far = region_clients::remote_bucket(catalog, bucket, destination.clone()).await?;
        let now = ctx.proposer.clock().now();

        let comparison =
            Comparison { catalog, reader: &ctx.reader, bucket, rules, remote, region, far, now };
        comparison.run(progress).await?;
    }
    Ok(())
}

/// The difference if one region cannot decrypt a version that both have.
fn lost_key(own: &Entry, far: &Entry) -> Option<ReplicaDifference> {
    if own.is_undecryptable {
        return Some(difference(&own.listed, DifferenceKind::UndecryptableHere));
    }

    far.is_undecryptable.then(|| difference(&own.listed, DifferenceKind::UndecryptableThere))
}

struct Comparison<'a> {
    catalog: &'a dyn Catalog,
    reader: &'a ObjectReader,
    bucket: BucketId,
    /// The rules of one link, highest priority first.
    rules: &'a [ReplicationRule],
    remote: &'a str,
    region: Arc<dyn Region>,
    far: RemoteBucket,
    now: TimeMs,
}

impl Comparison<'_> {
    async fn run(&self, progress: &Progress) -> Result<(), Error> {
        if let Some(store) = self.region.foreign() {
            return self.run_foreign(store, progress).await;
        }

        let local = self.local_listing();
        let remote = RegionListing::new(self.remote, &*self.region, &self.far);
        let mut here = Cursor::new(&local);
        let mut there = Cursor::new(&remote);
        let mut current: Option<Current> = None;
        loop {
            tokio::try_join!(here.fill(), there.fill())?;
            let mut found = self.answer();
            found.has_compared_attributes = remote.has_attributes();

            let mut is_done = false;
            while !is_done && !here.needs_page() && !there.needs_page() && !is_full(&found) {
                let (own, far) = next_pair(&mut here, &mut there);
                let key = own.as_ref().or(far.as_ref()).map(|entry| &entry.listed.key);
                if let Some(ended) = current.take_if(|current| Some(&current.key) != key) {
                    self.judge_current(ended, &mut found).await?;
                }

                is_done = key.is_none();
                if let Some(key) = key {
                    let current = current.get_or_insert_with(|| Current::new(key.clone()));
                    current.see(own.as_ref(), far.as_ref());
                }

                match own.as_ref().zip(far.as_ref()).and_then(|(own, far)| lost_key(own, far)) {
                    Some(lost) => found.differences.push(lost),
                    None => {
                        let listed = |entry: Entry| entry.listed;
                        self.judge_version(own.map(listed), far.map(listed), &mut found).await?;
                    }
                }
            }

            if progress.send(Ok(found)).await.is_err() || is_done {
                return Ok(());
            }
        }
    }

    fn answer(&self) -> CompareRegionsResponse {
        CompareRegionsResponse {
            remote: self.remote.to_owned(),
            destination: self.far.name.to_string(),
            ..Default::default()
        }
    }

    fn local_listing(&self) -> LocalListing<'_> {
        LocalListing { catalog: self.catalog, bucket: self.bucket, reader: Some(self.reader) }
    }

    async fn judge_version(
        &self,
        own: Option<ListedVersion>,
        far: Option<ListedVersion>,
        found: &mut CompareRegionsResponse,
    ) -> Result<(), Error> {
        // Each region has lifecycle rules of its own, so their markers are no part of the shared history.
        let is_shared =
            |listed: &ListedVersion| listed.entry.replication() != ReplicationStatus::Local;
        found.unasked += u64::from(own.as_ref().is_some_and(|own| !is_shared(own)));

        match (own.filter(is_shared), far.filter(is_shared)) {
            (Some(own), Some(far)) if facts(&own.entry) == facts(&far.entry) => {
                found.equal += 1;
                if found.has_compared_attributes {
                    self.judge_attributes(&own, &far.entry, found).await?;
                }
            }
            (Some(own), Some(_)) => {
                found.differences.push(difference(&own, DifferenceKind::Unequal))
            }
            (Some(own), None) => match self.cause(&own).await? {
                DifferenceCause::Unspecified => {
                    found.differences.push(difference(&own, DifferenceKind::OnlyHere));
                }
                DifferenceCause::Pending => found.waiting += 1,
                DifferenceCause::Excluded
                | DifferenceCause::ExpiredHere
                | DifferenceCause::ArchivedThere => found.unasked += 1,
            },
            (None, Some(far)) => {
                found.differences.push(difference(&far, DifferenceKind::OnlyThere))
            }
            (None, None) => {}
        }
        Ok(())
    }

    async fn judge_attributes(
        &self,
        own: &ListedVersion,
        far: &VersionEntry,
        found: &mut CompareRegionsResponse,
    ) -> Result<(), Error> {
        let has_same_tags =
            BTreeSet::from_iter(own.entry.tags()) == BTreeSet::from_iter(far.tags());
        let has_same_locks = self.locks(&region::portable(own.entry.clone())) == self.locks(far);
        if has_same_tags && has_same_locks {
            return Ok(());
        }

        let mut unequal = difference(own, DifferenceKind::Unequal);
        unequal.set_cause(self.cause(own).await?);
        if !has_same_tags {
            found.tags.push(unequal.clone());
        }
        if !has_same_locks {
            found.locks.push(unequal);
        }
        Ok(())
    }

    /// The legal hold, and the retention unless it has expired.
    fn locks(&self, entry: &VersionEntry) -> (bool, Option<Retention>) {
        let VersionEntry::Object(version) = entry else { return (false, None) };
        let guards = &version.attributes.guards;
        (guards.legal_hold, guards.retention.filter(|retention| retention.until > self.now))
    }

    /// Why the destination is expected to lack a version, or its last change.
    async fn cause(&self, own: &ListedVersion) -> Result<DifferenceCause, Error> {
        Ok(if own.entry.replication() == ReplicationStatus::Local {
            DifferenceCause::ExpiredHere
        } else if !self.is_asked(own) {
            DifferenceCause::Excluded
        } else if self.waits(own).await? {
            DifferenceCause::Pending
        } else {
            DifferenceCause::Unspecified
        })
    }

    /// Whether the rules would select this version if they also applied to existing versions.
    fn is_asked(&self, ListedVersion { key, entry, .. }: &ListedVersion) -> bool {
        let is_marker = matches!(entry, VersionEntry::DeleteMarker(_));
        let rule = self.rules.iter().find(|rule| rule.selects(key, entry.tags()));
        entry.replication() != ReplicationStatus::Local
            && rule.is_some_and(|rule| (rule.sends_markers || !is_marker) && !rule.excludes(entry))
    }

    async fn waits(&self, ListedVersion { key, entry, .. }: &ListedVersion) -> Result<bool, Error> {
        let found = queries::version_without_parts(
            self.catalog,
            Consistency::Stale,
            self.bucket,
            key.clone(),
            Some(entry.selector()),
        );
        Ok(found.await?.is_some_and(|entry| entry.replication() == ReplicationStatus::Pending))
    }
}

fn is_full(found: &CompareRegionsResponse) -> bool {
    let lists = [&found.differences, &found.objects, &found.tags, &found.locks];
    lists.into_iter().map(Vec::len).sum::<usize>() >= DIFFERENCES_MAX
}

fn difference(listed: &ListedVersion, kind: DifferenceKind) -> ReplicaDifference {
    ReplicaDifference {
        key: listed.key.to_string(),
        version: listed.entry.shown_id(),
        kind: kind.into(),
        is_archived: is_archived(&listed.entry),
        ..ReplicaDifference::default()
    }
}

fn is_archived(entry: &VersionEntry) -> bool {
    matches!(entry, VersionEntry::Object(version) if version.archived.is_some())
}

fn is_object(listed: &ListedVersion) -> bool {
    matches!(listed.entry, VersionEntry::Object(_))
}

/// The properties of a version that must be the same in all regions.
fn facts(entry: &VersionEntry) -> impl PartialEq + use<> {
    let etag = match entry {
        VersionEntry::Object(version) => Some(version.etag),
        VersionEntry::DeleteMarker(_) => None,
    };
    let has_shared_time = etag.is_some() || !entry.id().identifies_marker();
    let modified = has_shared_time.then(|| entry.modified());
    (etag, entry.null(), entry.size_bytes(), modified)
}
