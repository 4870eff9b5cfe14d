//! Compares the versions of a bucket with those of its destinations. Both lists come in the same order, so
//! they are read once, side by side. The bytes are not read: `verify` does that in each region.

mod foreign;

use std::cmp::{Ordering, Reverse};
use std::collections::VecDeque;
use std::sync::Arc;

use tokio::sync::mpsc;
use vaultaire_cluster::error::Error;
use vaultaire_data::region_clients;
use vaultaire_proto::catalog::{ListItem, ListPage, ListVersions, ListedVersion, queries};
use vaultaire_proto::command::VersionSelector;
use vaultaire_proto::object::VersionEntry;
use vaultaire_proto::object::replication::ReplicationStatus;
use vaultaire_proto::region::{FarBucket, RegionAnswer, RegionRequest};
use vaultaire_proto::row::replication::ReplicationRule;
use vaultaire_proto::{BucketId, Catalog, Consistency, ObjectKey, VersionId};
use vaultaire_runtime::admin::{self, CompareRegionsResponse, DifferenceKind, ReplicaDifference};
use vaultaire_runtime::grpc::handler::reads;
use vaultaire_runtime::grpc::method::Answers;
use vaultaire_runtime::grpc::{names, streams};
use vaultaire_runtime::handlers;
use vaultaire_storage::region::{Region, RegionError};

use crate::regions::ReplicationContext;

const FRESH: Consistency = Consistency::Linearizable;
/// Versions that are read here at a time, and that one answer is about.
const PAGE: usize = 5000;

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
    let mut rules =
        queries::bucket_extras(ctx.proposer.catalog(), FRESH, bucket.id).await?.replication.rules;
    rules.retain(|rule| rule.is_enabled && ["", &rule.remote].contains(&request.remote.as_str()));
    rules.sort_by_key(|rule| (rule.link(), Reverse(rule.priority)));
    if rules.is_empty() {
        return Err(Error::Unmet(format!("bucket {} does not replicate there", bucket.name)));
    }
    let own = Arc::clone(ctx);
    Ok(streams::start(&ctx.stop, 2, |progress| async move {
        for rules in rules.chunk_by(|one, next| one.link() == next.link()).collect::<Vec<_>>() {
            let ReplicationRule { remote, destination, .. } = &rules[0];
            let (catalog, region) = (own.proposer.catalog(), own.regions.named(remote).await?);
            let far = region_clients::far_bucket(catalog, bucket.id, destination.clone()).await?;
            Comparison { catalog, bucket: bucket.id, rules, remote, region, far }
                .run(&progress)
                .await?;
        }
        Ok(())
    }))
}

/// What was read of a list and is not compared yet.
#[derive(Default)]
struct Side {
    versions: VecDeque<ListedVersion>,
    after: Option<(ObjectKey, VersionId)>,
    has_ended: bool,
}

impl Side {
    fn needs_page(&self) -> bool {
        self.versions.is_empty() && !self.has_ended
    }

    fn take(&mut self, page: ListPage<ListedVersion>) {
        self.versions.extend(page.items.into_iter().filter_map(|item| match item {
            ListItem::Entry(listed) => Some(listed),
            ListItem::Prefix(_) => None,
        }));
        self.after = self.versions.back().map(|last| (last.key.clone(), last.entry.id()));
        self.has_ended = !page.truncated || self.after.is_none();
    }

    fn next(&self) -> Option<(&ObjectKey, Reverse<VersionId>)> {
        self.versions.front().map(|listed| (&listed.key, Reverse(listed.entry.id())))
    }
}

struct Comparison<'a> {
    catalog: &'a dyn Catalog,
    bucket: BucketId,
    /// Of one link, by falling priority.
    rules: &'a [ReplicationRule],
    remote: &'a str,
    region: Arc<dyn Region>,
    far: FarBucket,
}

impl Comparison<'_> {
    async fn run(&self, progress: &Progress) -> Result<(), Error> {
        if let Some(store) = self.region.foreign() {
            return self.run_foreign(store, progress).await;
        }
        let (mut here, mut there) = (Side::default(), Side::default());
        loop {
            tokio::try_join!(self.read_here(&mut here), self.read_there(&mut there))?;
            let mut found =
                CompareRegionsResponse { remote: self.remote.to_owned(), ..Default::default() };
            while !here.needs_page() && !there.needs_page() {
                let order = match (here.next(), there.next()) {
                    (None, None) => break,
                    (Some(own), Some(far)) => own.cmp(&far),
                    (Some(_), None) => Ordering::Less,
                    (None, Some(_)) => Ordering::Greater,
                };
                let (own, far) = (
                    here.versions.pop_front_if(|_| order.is_le()),
                    there.versions.pop_front_if(|_| order.is_ge()),
                );
                self.judge(own, far, &mut found).await?;
            }
            let is_done = !here.needs_page() && !there.needs_page();
            if progress.send(Ok(found)).await.is_err() || is_done {
                return Ok(());
            }
        }
    }

    async fn read_here(&self, side: &mut Side) -> Result<(), Error> {
        if side.needs_page() {
            let (key, version_marker) = side
                .after
                .clone()
                .map(|(key, id)| (key.to_string(), VersionSelector::Id(id)))
                .unzip();
            let (bucket, key_marker) = (self.bucket, key.unwrap_or_default());
            let list = ListVersions {
                bucket,
                key_marker,
                version_marker,
                limit: PAGE,
                ..ListVersions::default()
            };
            side.take(queries::list_versions(self.catalog, FRESH, list).await?);
        }
        Ok(())
    }

    async fn read_there(&self, side: &mut Side) -> Result<(), Error> {
        if !side.needs_page() {
            return Ok(());
        }
        let error = match self
            .region
            .ask(RegionRequest::List { of: self.far.clone(), after: side.after.clone() }, None)
            .await
        {
            Ok(RegionAnswer::Listed { page }) => {
                side.take(page);
                return Ok(());
            }
            Ok(other) => RegionError::unexpected(&other),
            Err(error) => error,
        };
        Err(Error::Unmet(format!("{} {error}", self.remote)))
    }

    async fn judge(
        &self,
        own: Option<ListedVersion>,
        far: Option<ListedVersion>,
        found: &mut CompareRegionsResponse,
    ) -> Result<(), Error> {
        let (listed, kind) = match (own, far) {
            (Some(own), Some(far)) if facts(&own.entry) == facts(&far.entry) => {
                found.equal += 1;
                return Ok(());
            }
            (Some(own), Some(_)) => (own, DifferenceKind::Unequal),
            (Some(own), None) if !self.is_asked(&own) => {
                found.unasked += 1;
                return Ok(());
            }
            (Some(own), None) if self.waits(&own).await? => {
                found.waiting += 1;
                return Ok(());
            }
            (Some(own), None) => (own, DifferenceKind::OnlyHere),
            (None, Some(far)) if far.entry.replication() != ReplicationStatus::Local => {
                (far, DifferenceKind::OnlyThere)
            }
            (None, _) => return Ok(()),
        };
        let version =
            vaultaire_router::headers::version_text(listed.entry.null(), listed.entry.id());
        found.differences.push(ReplicaDifference {
            key: listed.key.to_string(),
            version,
            kind: kind.into(),
        });
        Ok(())
    }

    /// Whether the rules would send it if they were asked for existing versions.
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

/// What must be the same in all regions.
fn facts(entry: &VersionEntry) -> impl PartialEq + use<> {
    let etag = match entry {
        VersionEntry::Object(version) => Some(version.etag),
        VersionEntry::DeleteMarker(_) => None,
    };
    (etag, entry.null(), entry.size_bytes(), entry.modified())
}
