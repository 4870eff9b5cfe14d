//! The checks of a switchover (a planned move of clients to another region), which ensure that clients would find the
//! same objects at the destination. Each method makes one attempt.

use std::collections::BTreeSet;

use tokio::sync::mpsc;
use vaultaire_cluster::error::Error;
use vaultaire_data::lifecycle::sites::shared_entry;
use vaultaire_proto::catalog::{CatalogError, ListedVersion, queries};
use vaultaire_proto::object::VersionEntry;
use vaultaire_proto::row::{Bucket, BucketPhase, replication};
use vaultaire_proto::site::call::SiteCondition;
use vaultaire_proto::{BucketId, TimeMs};
use vaultaire_runtime::admin::{ListOpenUploadsResponse, ReplicationLink};
use vaultaire_runtime::replication::backlog::{self, Backlog};
use vaultaire_runtime::replication::comparison::Comparison;

use crate::regions::listing::{LocalListing, PAGE};
use crate::regions::{ReplicationContext, compare, moving, status, stored_switchovers};
use crate::sites::condition;
use crate::sites::entries::{FRESH, Roster, STALE};

/// The most keys that a failure message names.
const NAMED_MAX: usize = 3;

/// Why a check has not passed.
pub enum Obstacle {
    Temporary(String),
    /// A difference that changes in transit from other regions may still resolve.
    Converging(String),
    Permanent(String),
}

/// The buckets of a switchover, and their destination.
pub struct Scope<'a> {
    pub ctx: &'a ReplicationContext,
    /// None: all buckets that this site shares.
    pub bucket: Option<BucketId>,
    pub to: &'a str,
}

/// Errors are retried, because a leader may be changing here or at the destination.
impl From<Error> for Obstacle {
    fn from(error: Error) -> Self {
        Self::Temporary(error.to_string())
    }
}

impl From<CatalogError> for Obstacle {
    fn from(error: CatalogError) -> Self {
        Error::from(error).into()
    }
}

impl Obstacle {
    pub fn into_error(self) -> Error {
        let (Self::Temporary(why) | Self::Converging(why) | Self::Permanent(why)) = self;
        Error::Unmet(why)
    }
}

impl Scope<'_> {
    /// The buckets of the switchover, in the order of their names.
    pub async fn buckets(&self) -> Result<Vec<Bucket>, Obstacle> {
        let Some(id) = self.bucket else { return Ok(condition::shared_buckets(self.ctx).await?) };

        let row = queries::bucket_by_id(self.ctx.proposer.catalog(), FRESH, id).await?;
        let row = row.filter(|row| row.phase != BucketPhase::Deleted);
        Ok(vec![row.ok_or_else(|| Obstacle::Permanent("the bucket was deleted".to_owned()))?])
    }

    /// The replication links to the destination, and an upper bound for the timestamps of all writes so far.
    pub async fn links(&self) -> Result<(Vec<ReplicationLink>, TimeMs), Obstacle> {
        let buckets = self.buckets().await?;
        let names: BTreeSet<&str> = buckets.iter().map(|bucket| bucket.name.as_str()).collect();

        let (mut links, now) = status::links(self.ctx, self.bucket).await?;
        links.retain(|link| {
            link.remote == self.to
                && backlog::is_in_use(link)
                && names.contains(link.bucket.as_str())
                && self.covers(&link.bucket, &link.destination)
        });

        let linked: BTreeSet<&str> = links.iter().map(|link| link.bucket.as_str()).collect();
        if let Some(name) = names.difference(&linked).next() {
            return Err(Obstacle::Converging(format!("{name} does not replicate to {}", self.to)));
        }
        Ok((links, now))
    }

    /// The clients of a site keep their bucket names, so rules with other destinations do not matter.
    fn covers(&self, bucket: &str, destination: &str) -> bool {
        self.bucket.is_some() || destination == bucket
    }

    pub async fn check_backlog(&self, until: TimeMs) -> Result<(), Obstacle> {
        match backlog::check(&self.links().await?.0, until.0) {
            Backlog::Delivered => Ok(()),
            Backlog::Pending(why) => Err(Obstacle::Temporary(why)),
            Backlog::Stalled(why) => Err(Obstacle::Permanent(why)),
        }
    }

    /// Once this has passed, no shard commits the write of a client.
    pub async fn enforce_block(&self) -> Result<(), Obstacle> {
        let buckets = self.buckets().await?;
        let now = Some(self.ctx.proposer.clock().now());
        let are_blocked = buckets.iter().all(|bucket| bucket.rules.writes_blocked_until() > now);

        if stored_switchovers::settle(&self.ctx.proposer, buckets).await? && are_blocked {
            return Ok(());
        }
        Err(Obstacle::Temporary("not all shards have blocked writes".to_owned()))
    }

    /// Fails while multipart uploads are open. An upload exists only in the region where it began, so its client could
    /// not complete it.
    pub async fn check_uploads(&self) -> Result<(), Obstacle> {
        for bucket in self.buckets().await? {
            let ListOpenUploadsResponse { keys, is_truncated } =
                moving::open_uploads_of(self.ctx, bucket.id).await?;
            if keys.is_empty() && !is_truncated {
                continue;
            }

            let at_least = if is_truncated { "at least " } else { "" };
            let named: Vec<_> = keys.iter().take(NAMED_MAX).map(|key| format!("{key:?}")).collect();
            return Err(Obstacle::Permanent(format!(
                "{} has {at_least}{} open multipart upload(s), such as {}, which cannot be continued \
                 in another region: wait for them, abort them, or pass --ignore-uploads",
                bucket.name,
                keys.len(),
                named.join(", ")
            )));
        }
        Ok(())
    }

    /// Compares the buckets with the destination. Writes that other regions accept after `blocked_at` do not count as
    /// differences.
    pub async fn compare(
        &self,
        bucket: &Bucket,
        blocked_at: TimeMs,
    ) -> Result<Comparison, Obstacle> {
        // A bucket of a site may be deleted or excluded while earlier ones are compared.
        let catalog = self.ctx.proposer.catalog();
        if self.bucket.is_none() && !self.is_still_shared(bucket).await? {
            return Ok(Comparison { has_compared_attributes: true, ..Comparison::default() });
        }

        if self.bucket.is_none() && self.ctx.reader.are_acls_enabled(bucket) {
            self.check_object_acls(bucket).await?;
        }

        let name = bucket.name.as_str();
        let mut rules = compare::rules_to(self.ctx, bucket, self.to).await?;
        rules.retain(|rule| self.covers(name, rule.destination.as_str()));

        let (sender, mut pages) = mpsc::channel(1);
        let send = async move { compare::send_pages(self.ctx, bucket.id, &rules, &sender).await };
        let collect = async {
            let mut found = Comparison::default();
            while let Some(page) = pages.recv().await {
                let mut page = page?;
                page.objects.retain(|one| {
                    let written_ms = one.written_there_ms.or(one.replica_written_ms);
                    written_ms.is_none_or(|at| at <= blocked_at.0)
                });
                found.add(page);
            }
            Ok::<_, Error>(found)
        };
        let ((), found) = tokio::try_join!(send, collect)?;
        let Some(differences) = found.visible_differences() else { return Ok(found) };

        let to = self.to;
        let mut steps = found.repair_commands(name, to);
        steps.push(format!("`vaultaire replication verify {name} --to {to}`"));
        let why = format!(
            "clients would not find the same {name} in {to}: {differences}. Run {}, or accept the \
             differences with --no-verify",
            steps.join(" and ")
        );

        let notes = queries::recovery_point_notes(catalog, STALE).await?;
        let receives = replication::recovery_points(&notes)
            .iter()
            .any(|(_, recovery_point)| recovery_point.bucket == bucket.id);
        Err(if receives { Obstacle::Converging(why) } else { Obstacle::Permanent(why) })
    }

    /// Fails if a current object has an ACL. ACLs do not replicate, so its grantees would lose their access.
    async fn check_object_acls(&self, bucket: &Bucket) -> Result<(), Obstacle> {
        let catalog = self.ctx.proposer.catalog();
        let listing = LocalListing { catalog, bucket: bucket.id, reader: None };

        let mut after = None;
        loop {
            let page = listing.versions("", after, PAGE).await?;
            if let Some(listed) = page.versions.iter().find(|one| one.latest && has_acl(one)) {
                return Err(Obstacle::Permanent(format!(
                    "objects of {} have ACLs, such as {:?}, which do not apply in {}. Grant that access \
                     with a bucket policy and disable ACLs with PutBucketOwnershipControls, or accept \
                     the difference with --no-verify",
                    bucket.name,
                    listed.key.as_str(),
                    self.to
                )));
            }

            after = page.next();
            if after.is_none() {
                return Ok(());
            }
        }
    }

    async fn is_still_shared(&self, bucket: &Bucket) -> Result<bool, Error> {
        let catalog = self.ctx.proposer.catalog();
        let row = queries::bucket_by_id(catalog, FRESH, bucket.id).await?;
        let exists = row.is_some_and(|row| row.phase != BucketPhase::Deleted);
        Ok(exists && shared_entry(catalog, bucket).await?.is_some())
    }

    /// The sequence number of this site's last change of identities and settings.
    pub async fn last_change(&self) -> Result<u64, Obstacle> {
        Ok(Roster::require(self.ctx).await?.membership.sequence)
    }

    pub async fn check_changes(&self, sequence: u64) -> Result<(), Obstacle> {
        let roster = Roster::require(self.ctx).await?;
        let peer = condition::peer(&roster, self.to)?;
        if roster.membership.progress(&peer.access_key).acknowledged >= sequence {
            return Ok(());
        }

        Err(Obstacle::Temporary(format!(
            "{} lacks changes of identities or settings: `vaultaire site status` shows why",
            self.to
        )))
    }

    pub async fn check_destination(&self, compares: bool) -> Result<(), Obstacle> {
        let there = condition::of_site(self.ctx, self.to).await?;
        if let Some(why) = &there.obstacle {
            return Err(Obstacle::Converging(format!("at {}: {why}", self.to)));
        }
        if !compares {
            return Ok(());
        }

        let here = condition::of_this_site(self.ctx).await?;
        difference(&here, &there, self.to).map_or(Ok(()), |difference| {
            let why = format!("{difference}. Correct that, or accept it with --no-verify");
            Err(Obstacle::Converging(why))
        })
    }

    /// The block of a whole site cannot be lifted for one bucket. A plain remote, or a site of an earlier
    /// release, has no such block and does not answer this call. The later checks notice one that is down.
    pub async fn check_site_block(&self) -> Result<(), Obstacle> {
        let mut is_shared = false;
        for bucket in self.buckets().await? {
            is_shared |= self.is_still_shared(&bucket).await?;
        }
        if !is_shared {
            return Ok(());
        }

        match condition::of_site(self.ctx, self.to).await {
            Ok(there) if there.blocking_switchover.is_some() => Err(Obstacle::Permanent(format!(
                "{0} refuses writes since the switchover of its site: fail back with `vaultaire site \
                 switchover --to {0}`, or run `vaultaire site switchover --cancel` there",
                self.to
            ))),
            Ok(_) | Err(_) => Ok(()),
        }
    }

    /// Lifts the destination's write block, which an earlier switchover to this site may have left.
    pub async fn unblock_destination(&self) -> Result<(), Obstacle> {
        let there = condition::of_site(self.ctx, self.to).await?;
        if let Some(why) = &there.obstacle {
            return Err(Obstacle::Converging(format!("at {}: {why}", self.to)));
        }

        if let Some(switchover) = there.blocking_switchover {
            condition::ask_to_accept_writes(self.ctx, self.to, switchover).await?;
        }
        Ok(())
    }
}

fn has_acl(listed: &ListedVersion) -> bool {
    matches!(&listed.entry, VersionEntry::Object(version) if version.attributes.guards.acl.is_some())
}

/// The first way in which the site `to` would serve or protect the clients' objects differently.
fn difference(here: &SiteCondition, there: &SiteCondition, to: &str) -> Option<String> {
    if let Some(problem) = &there.request_problem {
        return Some(format!("at {to}, {}", problem.trim_end_matches('.')));
    }
    if let Some(change) = &here.unapplied_change {
        return Some(format!("at this site, {change}"));
    }
    if let Some(change) = &there.unapplied_change {
        return Some(format!("at {to}, {change}"));
    }
    if here.encrypts_all && !there.encrypts_all {
        return Some(format!(
            "this site encrypts all new objects, and {to} does not: run `vaultaire encryption export` there"
        ));
    }
    if let Some(key) = here.key_names.iter().find(|key| !there.key_names.contains(key)) {
        return Some(format!(
            "uploads that name the encryption key {key} fail at {to}: run `vaultaire encryption key create {key}` there"
        ));
    }

    here.buckets.iter().find_map(|own| {
        let name = &own.name;
        let Some(other) = there.buckets.iter().find(|other| other.name == *name) else {
            return Some(format!("{to} does not share the bucket {name}"));
        };

        let loses_retention = own.retention.is_some() && own.retention != other.retention;
        loses_retention.then(|| {
            format!(
                "bucket {name} lacks its default retention at {to}: `vaultaire site bucket {name} \
                 --retention on` replicates it"
            )
        })
    })
}
