//! The bucket of one region, as its clients and its operator use it.

use std::collections::BTreeMap;
use std::sync::Arc;

use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_data::lifecycle::scan::{BucketScan, TieredRules};
use vaultaire_proto::catalog::{ListItem, ListVersions, queries};
use vaultaire_proto::command::changes::BucketChange;
use vaultaire_proto::command::{Expire, Expiring, Target, shard_of};
use vaultaire_proto::object::VersionEntry;
use vaultaire_proto::object::guards::RetentionMode;
use vaultaire_proto::row::Bucket;
use vaultaire_proto::row::lifecycle::LifecycleRule;
use vaultaire_proto::row::link::{LANES, LinkProgress, Links};
use vaultaire_proto::row::replication::ReplicationRule;
use vaultaire_proto::row::rules::{DefaultRetention, ObjectLock};
use vaultaire_proto::{BucketId, Consistency, ObjectKey, Operation, Response, TimeMs};

use crate::front;
use crate::regions::site::{self, Life};
use crate::regions::{NAMES, World};

const FRESH: Consistency = Consistency::Linearizable;
const NEVER_FAILS: &str = "a catalog in memory never fails";

pub const DEFAULT_RETENTION: DefaultRetention =
    DefaultRetention { mode: RetentionMode::Governance, days: 1, years: 0 };

/// Lifecycle rules act as if so much time had passed, as it may during any partition.
const AGE_MS: u64 = 3 * 24 * 60 * 60 * 1000;

pub struct Region {
    world: Arc<World>,
    at: usize,
    pub bucket: BucketId,
    pub default_retention: Option<DefaultRetention>,
    /// None: the bucket has no replication rule.
    pub rule: Option<ReplicationRule>,
}

impl Region {
    pub async fn open(
        world: &Arc<World>,
        at: usize,
        default_retention: Option<DefaultRetention>,
    ) -> Self {
        let bucket = world.sites[at].bucket;
        let mut region =
            Self { world: Arc::clone(world), at, bucket, default_retention, rule: None };

        region.enable_locks().await;
        region.edit_rule(|_| {}).await;
        world.sites[at].keep_copy();
        region
    }

    pub fn life(&self) -> Arc<Life> {
        self.world.sites[self.at].life()
    }

    pub fn proposer(&self) -> Proposer {
        self.life().context.proposer.clone()
    }

    pub async fn enable_locks(&self) {
        let change = BucketChange::Lock(ObjectLock { retention: self.default_retention });
        let operation = Operation::ChangeBucket { bucket: self.bucket, change };

        front::settled(&self.proposer(), operation).await;
    }

    /// Adds the rule if the bucket has none. It also replicates existing objects.
    pub async fn edit_rule(&mut self, edit: impl FnOnce(&mut ReplicationRule)) {
        let new = ReplicationRule { sends_existing: true, ..site::rule(NAMES[1 - self.at]) };
        let mut rule = self.rule.take().unwrap_or(new);
        edit(&mut rule);

        site::set_rules(&self.proposer(), self.bucket, vec![rule.clone()]).await;
        self.rule = Some(rule);
    }

    pub async fn remove_rule(&mut self) {
        site::set_rules(&self.proposer(), self.bucket, Vec::new()).await;
        self.rule = None;
    }

    /// Reads the rule again, after the region's metadata was replaced.
    pub async fn reload_rule(&mut self) {
        let extras = queries::bucket_extras(&*self.life().rows, FRESH, self.bucket).await;

        self.rule = extras.expect(NEVER_FAILS).replication.rules.pop();
    }

    pub async fn row(&self) -> Bucket {
        let row = queries::bucket_by_id(&*self.life().rows, FRESH, self.bucket).await;

        row.expect(NEVER_FAILS).expect("the bucket exists")
    }

    /// Commits a command about a key.
    pub async fn commit(&self, key: &str, operation: impl FnOnce(Target) -> Operation) -> Response {
        let key = ObjectKey::parse(key).expect("it is a key");
        let shard = shard_of(self.bucket, &key, site::SHARDS);
        let bucket_generation = self.row().await.generation;
        let operation = operation(Target { bucket: self.bucket, bucket_generation, key });

        self.proposer().commit(shard, operation).await.expect(NEVER_FAILS)
    }

    /// The versions and delete markers of each key with a prefix, newest first.
    pub async fn versions(&self, prefix: &str) -> BTreeMap<String, Vec<VersionEntry>> {
        let list = ListVersions {
            bucket: self.bucket,
            prefix: prefix.to_owned(),
            limit: 1_000_000,
            ..ListVersions::default()
        };
        let page = queries::list_versions(&*self.life().rows, FRESH, list).await;

        let mut keys: BTreeMap<String, Vec<VersionEntry>> = BTreeMap::new();
        for item in page.expect(NEVER_FAILS).items {
            if let ListItem::Entry(listed) = item {
                keys.entry(listed.key.to_string()).or_default().push(listed.entry);
            }
        }
        keys
    }

    /// Expires noncurrent versions and lone delete markers as the lifecycle worker does, and returns
    /// those that it has removed.
    pub async fn run_lifecycle(&self) -> Vec<(String, Expiring)> {
        let life = self.life();
        let rule = LifecycleRule {
            is_enabled: true,
            expires_markers: true,
            noncurrent_days: Some(1),
            ..LifecycleRule::default()
        };
        let rules = TieredRules::of(&*life.rows, &life.context.targets, self.bucket, vec![rule]);
        let rules = rules.await.expect(NEVER_FAILS);

        let later = self.world.sites[self.at].now().plus_ms(AGE_MS);
        let mut scan = BucketScan::new(&*life.rows, self.bucket, &rules, later);
        let owner = self.row().await.owner;
        let mut removed = Vec::new();

        while let Some(page) = scan.page().await.expect(NEVER_FAILS) {
            for expired in page.expired {
                let key = expired.key.to_string();
                let what = expired.what;
                let expire = |target| {
                    let tags = Vec::new();
                    Operation::Expire(Expire { target, owner, due: TimeMs(0), what, tags })
                };

                if matches!(self.commit(&key, expire).await, Response::Deleted(_)) {
                    removed.push((key, what));
                }
            }
        }
        removed
    }

    /// The link of a shard that has pending changes, or whose recovery point has not passed a time.
    pub async fn lagging_link(&self, until: TimeMs) -> Option<Links> {
        for shard in self.proposer().shards() {
            let links = queries::links(&*self.life().rows, FRESH, shard, Some(self.bucket)).await;
            let links = links.expect(NEVER_FAILS);
            let is_done = |progress: &LinkProgress| {
                LANES.into_iter().all(|lane| progress.link.backlog(lane).count == 0)
                    && progress.link.except() == 0
                    && !progress.link.is_copying()
                    && links.recovery_point(progress) >= Some(until)
            };

            if links.links.is_empty() || !links.links.iter().all(is_done) {
                return Some(links);
            }
        }
        None
    }
}
