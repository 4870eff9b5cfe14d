//! The node's own metrics. The router has those of requests; both are in one registry, which
//! `http.rs` serves. Object keys and users are never labels.

pub mod problems;
mod seconds;

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime};

use parking_lot::{Mutex, RwLock};
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::info::Info;
use prometheus_client::registry::Registry;
use vaultaire_cluster::journal::Stats;
use vaultaire_cluster::raft::replica::{GroupMetrics, Role};
use vaultaire_proto::wire::v1::BlobRedundancy;
use vaultaire_proto::{BackendId, GroupId, TimeMs};
use vaultaire_router::targets::Condition;
use vaultaire_storage::cache::CacheUsage;
use vaultaire_storage::outbound::traffic::{self, Usage};
use vaultaire_storage::space::Space;

use crate::blob_counts::BlobCounts;
use crate::health::Board;
use crate::metrics::problems::{FailureLabel, ProblemLabel};
use crate::metrics::seconds::Seconds;

/// The prefix of every name. The router adds it by itself.
const PREFIX: &str = "vaultaire";

/// Further functions share one series, with empty names.
const FUNCTION_SERIES_MAX: usize = 1000;

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct GroupLabel {
    group: u16,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct BackendLabel {
    backend: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct TierLabel {
    tier: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct DisksLabel {
    disks: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct WebhookLabel {
    webhook: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct BucketLabel {
    bucket: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct SiteLabel {
    site: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct LinkLabel {
    bucket: String,
    remote: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct OutboundLabel {
    role: &'static str,
    store: String,
    operation: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct OutboundOutcomeLabel {
    role: &'static str,
    store: String,
    operation: &'static str,
    outcome: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct FunctionLabel {
    bucket: String,
    function: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct FunctionOutcomeLabel {
    bucket: String,
    function: String,
    outcome: &'static str,
}

/// How a bucket is doing with a remote, in the shards that this node leads.
#[derive(Clone, Copy, Debug, Default)]
pub struct LinkGauges {
    pub lag_ms: u64,
    pub waiting: u64,
    pub failed: u64,
    pub held: u64,
    pub skipped: u64,
    pub is_blocked: bool,
    /// Whether a plain S3 service may have writes that a restore has lost here.
    pub may_have_lost_writes: bool,
}

/// One shard's part of a gauge. Dropping it withdraws the part, so a former leader reports nothing.
#[derive(Debug)]
pub struct GaugeShare {
    gauge: Number,
    value: u64,
}

impl GaugeShare {
    /// Returns the former value.
    pub fn replace(&mut self, value: u64) -> u64 {
        self.gauge.inc_by(value.saturating_sub(self.value));
        self.gauge.dec_by(self.value.saturating_sub(value));
        std::mem::replace(&mut self.value, value)
    }
}

impl Drop for GaugeShare {
    fn drop(&mut self) {
        self.gauge.dec_by(self.value);
    }
}

type Number = Gauge<u64, AtomicU64>;
type GroupNumbers = Family<GroupLabel, Number>;
type GroupCounts = Family<GroupLabel, Counter>;
type BackendNumbers = Family<BackendLabel, Number>;
type TierNumbers = Family<TierLabel, Number>;
type WebhookNumbers = Family<WebhookLabel, Number>;
type OutboundCounts = Family<OutboundLabel, Counter>;
type LinkNumbers = Family<LinkLabel, Number>;

/// Declares the metrics in the order in which they are shown: field, type, name and help text. The
/// manual's table of metrics is made from them.
macro_rules! metrics {
    ($($field:ident: $kind:ty = $name:literal, $help:literal;)*) => {
        #[derive(Debug, Default)]
        pub struct Metrics {
            $($field: $kind,)*
            /// The links that have gauges.
            links: Mutex<Vec<LinkLabel>>,
            /// The functions that have series.
            functions: Mutex<HashSet<FunctionLabel>>,
            blob_counts: Mutex<BlobRedundancy>,
            pub health: Board,
        }

        impl Metrics {
            #[cfg(test)]
            const NAMES: &[&str] = &[$($name),*];

            pub fn register(registry: &mut Registry) -> Self {
                let metrics = Self::default();
                let registry = registry.sub_registry_with_prefix(PREFIX);
                let version = ("version".to_owned(), env!("CARGO_PKG_VERSION").to_owned());
                registry.register("build", "The running release", Info::new(vec![version]));
                $(registry.register($name, $help, metrics.$field.clone());)*
                metrics
            }
        }
    };
}

metrics! {
    collected_blobs: Counter = "garbage_collected_blobs",
        "Unreferenced blobs deleted by garbage collection";
    move_sources_kept: Counter = "move_sources_kept",
        "Times that garbage collection kept a former copy, because no new copy was known to be intact";
    swept_orphans: Counter = "swept_orphans",
        "Orphaned blobs deleted by sweeps: written, but never committed";
    expired_versions: Counter = "lifecycle_expired",
        "Versions and incomplete multipart uploads expired by lifecycle rules";
    transitions_by_rule: Counter = "lifecycle_transitions",
        "Versions queued for another tier by lifecycle rules";
    sent_events: Counter = "events_sent",
        "Event notifications that this node delivered to webhooks";
    failed_reports: Counter = "events_failed",
        "Failed webhook deliveries, which are retried";
    refused_events: Counter = "events_refused",
        "Events dropped because a webhook rejected them while accepting others";
    waiting_events: WebhookNumbers = "events_waiting",
        "Events awaiting delivery, in shards that this node leads";
    function_calls: Family<FunctionOutcomeLabel, Counter> = "function_calls",
        "Function calls, by outcome: `ok`, `exit`, `crash`, `time_limit`, `memory_limit`, `output_limit`, `busy` or `unavailable`";
    function_duration: Family<FunctionLabel, Seconds> = "function_duration_seconds",
        "Duration of the calls that ran, including compilation and the wait for an execution slot";
    function_runner_restarts: Counter = "function_runner_restarts",
        "Function runners that this node replaced because they ended or did not answer";
    cache_hit_bytes: Counter = "cache_hit_bytes",
        "Bytes that reads took from the read cache, or from the request of a concurrent read";
    cache_fetched_bytes: Counter = "cache_fetched_bytes",
        "Bytes that were fetched from stores into the read cache";
    cache_memory_bytes: Number = "cache_memory_bytes",
        "Part of `cache.memory` that is in use";
    cache_disk_bytes: Number = "cache_disk_bytes",
        "Part of `cache.size` that is in use";
    cache_disk_errors: Counter = "cache_disk_errors",
        "Operations on the read cache's disk that failed, timed out, or found it nearly full";
    outbound_requests: Family<OutboundOutcomeLabel, Counter> = "outbound_requests",
        "Requests to stores and other outside services, retries included";
    outbound_retries: OutboundCounts = "outbound_retries",
        "Outbound requests that repeated a failed one";
    outbound_sent: OutboundCounts = "outbound_sent_bytes",
        "Body bytes of outbound requests";
    outbound_received: OutboundCounts = "outbound_received_bytes",
        "Body bytes of the responses to outbound requests";
    replication_lag: Family<LinkLabel, Gauge<f64, AtomicU64>> = "replication_lag_seconds",
        "Replication lag: the age of the oldest pending change, in shards that this node leads";
    replication_waiting: LinkNumbers = "replication_waiting",
        "Versions pending replication, in shards that this node leads";
    replication_failed: LinkNumbers = "replication_failed",
        "Versions that the destination rejected, in shards that this node leads";
    replication_held: LinkNumbers = "replication_held",
        "Delete markers blocked by the mass-deletion guard, in shards that this node leads";
    replication_skipped: LinkNumbers = "replication_skipped",
        "Versions that a rule selects but that were not queued, in shards that this node leads";
    replication_blocked: LinkNumbers = "replication_blocked",
        "1 if the destination is unreachable, missing or refuses replicas, in shards that this node leads";
    replication_sent: Family<LinkLabel, Counter> = "replication_sent_bytes",
        "Object bytes that this node sent to the remote";
    replication_crossed: Family<BucketLabel, Counter> = "replication_crossed",
        "Write conflicts: replicas ordered below a local version because both regions wrote the key";
    site_lag: Family<SiteLabel, Gauge<f64, AtomicU64>> = "site_lag_seconds",
        "The age of the oldest change of an identity or bucket setting that the site has not received or cannot apply, reported by the control group leader";
    full_quotas: Number = "quotas_nearly_used",
        "Quotas that are at least 80 percent used, reported by the control group leader";
    owned_held: Number = "owned_buckets_held",
        "Blocked bucket migrations, reported by the control group leader";
    differing_groups: Number = "differing_groups",
        "Raft groups whose replicas had different metadata at this node's last comparison";
    repaired_copies: Counter = "repaired_copies",
        "Copies created to replace those on draining or lost backends";
    repaired_bytes: Counter = "repaired_bytes", "Bytes copied by repair";
    rebalanced_bytes: Counter = "rebalanced_bytes", "Bytes that this node moved between the disks of a tier";
    uneven_bytes: TierNumbers = "tier_uneven_bytes",
        "Upper bound of the bytes that rebalancing has yet to move, reported by shard leaders";
    fetched_blobs: Counter = "fetched_blobs",
        "Blobs without an intact copy that repair fetched from other regions";
    fetched_bytes: Counter = "fetched_bytes",
        "Bytes that repair fetched from other regions";
    replaced_copies: Counter = "replaced_copies",
        "Corrupt or missing copies replaced from an intact copy";
    scrubbed_copies: Counter = "scrubbed_copies",
        "Copies checked by this node's scrubber";
    scrubbed_bytes: Counter = "scrubbed_bytes", "Bytes checked by this node's scrubber";
    scrub_percent: BackendNumbers = "scrub_progress_percent",
        "Progress of the current scrub of the backend, reported by the node that runs it";
    scrub_ended: BackendNumbers = "last_scrub_timestamp_seconds",
        "Unix time at which the last scrub of the backend ended, reported by the node that ran it";
    tiered_copies: Counter = "tiered_copies",
        "Copies created by moves between tiers";
    tiered_bytes: Counter = "tiered_bytes", "Bytes copied by moves between tiers";
    tier_transitions: GroupNumbers = "tier_transitions",
        "Pending moves between tiers, in shards that this node leads";
    suspended_moves: Number = "tier_moves_parked",
        "Moves suspended after repeated failures, in shards that this node leads";
    watermark_bytes: Counter = "watermark_queued_bytes",
        "Bytes of the copies that were queued for another tier because theirs was above its watermark";
    watermark_blocked: TierNumbers = "tier_watermark_blocked",
        "1 if the tier is above its watermark and cannot be relieved, reported by the control group leader";
    promotions: Counter = "promotions",
        "Objects that this node sent to the hot tier because their reads had cost more than their return";
    blocked_promotions: Counter = "promotions_blocked",
        "Attempts to promote an object that failed because the hot tier had no room or too few disks";
    overdue_packs: Number = "pack_erasures_overdue",
        "Packs that retain deleted data longer than their bucket allows, in shards that this node leads";
    store_spend: Family<TierLabel, Counter<f64, AtomicU64>> = "store_spend_dollars",
        "Metered charges that this node caused at the cloud backend, without storage";
    store_spend_hour: Gauge<f64, AtomicU64> = "store_spend_last_hour_dollars",
        "Metered charges that this node caused at all cloud backends in the last hour, without storage";
    store_spend_threshold: Gauge<f64, AtomicU64> = "store_spend_threshold_dollars",
        "The cluster's spending in one hour above which it is unusual: the cost of an average day";
    store_billed: TierNumbers = "store_billed_bytes",
        "Bytes that the cloud backend bills, with garbage, unused pack space and minimum sizes, reported by the control group leader";
    store_live: TierNumbers = "store_live_bytes",
        "Bytes of existing versions and parts in the cloud backend, reported by the control group leader";
    logged_accesses: Counter = "logged_accesses",
        "Requests that this node stored in the access log";
    unlogged_accesses: Counter = "unlogged_accesses",
        "Requests dropped from the access log because the buffer was full or could not be stored";
    problem: Family<ProblemLabel, Number> = "problem",
        "1 for each current problem of the cluster, as this node sees it. `cause` is the code of another problem that explains it";
    survives: Family<FailureLabel, Number> = "data_survives",
        "1 if all data would survive the `failure` of a `disk`, a `node` or the `site`, 0 if not; absent while that is unknown";
    ready: Number = "ready", "1 if the node is ready";
    certificate_expires: Number = "certificate_expires_timestamp_seconds",
        "Unix time at which the S3 certificate expires; 0 if no certificate files are configured";
    unusable_keys: Number = "named_keys_unusable",
        "Named keys that this node cannot decrypt through their key manager";
    expiring_tokens: Number = "key_manager_tokens_expiring",
        "Named keys whose token fails to renew, or reaches its maximum lifetime within seven days";
    time_held: Number = "time_held",
        "1 while this node's clock is far ahead of the last change and is unconfirmed";
    data_free: Number = "data_dir_free_bytes",
        "Free space on the file system of the data directory; the node stops when it is full";
    data_total: Number = "data_dir_total_bytes", "Size of the file system of the data directory";
    backend_open: BackendNumbers = "backend_open",
        "1 if this node has the backend open, 0 if it is unreachable";
    backend_well: BackendNumbers = "backend_well",
        "1 if the backend responds to this node and has free space, 0 if it is unhealthy";
    backend_free: BackendNumbers = "backend_free_bytes",
        "Free space for objects, on backends with limited capacity";
    short_blobs: Number = "blobs_short_of_copies",
        "Under-replicated blobs, whose copies are unreachable, have no backend or are being made, in shards that this node leads";
    blobs_by_redundancy: Family<DisksLabel, Number> = "blobs_by_redundancy",
        "Blobs by the number of disks with a reachable copy, or `cloud`, at the last scan of the shards that this node leads";
    unreadable_blobs: Number = "unreadable_blobs",
        "Blobs whose copies are all corrupt, missing or on lost backends, in shards that this node leads";
    gc_held: BackendNumbers = "gc_held",
        "1 if this node's mass-deletion guard blocks deletions on the backend";
    gc_paused: Number = "gc_paused",
        "1 if garbage collection was paused for the cluster at this node's last attempt";
    backup_taken: BackendNumbers = "last_backup_timestamp_seconds",
        "Unix time of the newest full backup on a backend of `backup.to`";
    backup_every: Number = "backup_every_seconds",
        "Interval of scheduled backups; 0 on a node that writes none";
    restorable: BackendNumbers = "restorable_timestamp_seconds",
        "Unix time up to which the backups on the backend have every acknowledged change; 0 without a backup";
    restorable_limit: BackendNumbers = "restorable_lag_limit_seconds",
        "Age of the restorable time at which the backups on the backend are overdue";
    mirror_missing: Number = "log_mirror_missing", "1 if this node needs a log mirror and no other disk has one";
    secret_unsaved: Number = "recovery_secret_unsaved", "1 until an operator has saved the recovery secret";
    leader: GroupNumbers = "raft_leader", "1 if this node leads the Raft group";
    term: GroupNumbers = "raft_term", "Current term";
    committed: GroupNumbers = "raft_committed_index", "Last committed log index";
    applied: GroupNumbers = "raft_applied_index", "Last applied log index";
    queued: GroupNumbers = "raft_queued_commands", "Commands waiting to be proposed";
    proposed_commands: GroupCounts = "raft_proposed_commands", "Commands proposed";
    proposed_entries: GroupCounts = "raft_proposed_entries", "Log entries proposed";
    commands: GroupNumbers = "raft_commands", "Legacy name of raft_proposed_commands_total";
    entries: GroupNumbers = "raft_entries", "Legacy name of raft_proposed_entries_total";
    journal_synced: Counter = "journal_finished_syncs", "Journal syncs";
    journal_written: Counter = "journal_written_records", "Records written to the journal";
    journal_syncs: Number = "journal_syncs", "Legacy name of journal_finished_syncs_total";
    journal_records: Number = "journal_records",
        "Legacy name of journal_written_records_total";
    journal_bytes: Number = "journal_live_bytes", "Journal bytes that are still needed";
    journal_slowest: Gauge<f64, AtomicU64> = "journal_slowest_sync_seconds",
        "Highest journal sync latency since the node started";
}

/// The backups on one backend.
#[derive(Clone, Debug)]
pub struct BackupState {
    pub backend: String,
    /// The interval, if `backup.to` names the backend.
    pub schedule: Option<Duration>,
    pub full_at: TimeMs,
    pub restorable_until: TimeMs,
    pub lag_limit: Duration,
}

impl Metrics {
    pub fn move_sources_kept(&self, sources: usize) {
        self.move_sources_kept.inc_by(u64::try_from(sources).unwrap_or(u64::MAX));
    }

    pub fn garbage_collected(&self, blobs: usize) {
        self.collected_blobs.inc_by(u64::try_from(blobs).unwrap_or(u64::MAX));
    }

    /// A sweep deleted blobs that nothing had ever referenced.
    pub fn orphans_swept(&self, blobs: usize) {
        self.swept_orphans.inc_by(u64::try_from(blobs).unwrap_or(u64::MAX));
    }

    /// A lifecycle rule let a version or an upload go.
    pub fn expired(&self) {
        self.expired_versions.inc();
    }

    /// A lifecycle rule sent a version to another tier.
    pub fn sent_by_rule(&self) {
        self.transitions_by_rule.inc();
    }

    /// A webhook took so many reports.
    pub fn events_sent(&self, count: usize) {
        self.sent_events.inc_by(u64::try_from(count).unwrap_or(u64::MAX));
    }

    /// A webhook took nothing.
    pub fn events_failed(&self) {
        self.failed_reports.inc();
    }

    /// A webhook took others, and not these.
    pub fn events_refused(&self, count: usize) {
        self.refused_events.inc_by(u64::try_from(count).unwrap_or(u64::MAX));
    }

    /// Sets the gauges of these links, by bucket and remote, and removes those of others.
    pub fn replication_links(&self, links: BTreeMap<(String, String), LinkGauges>) {
        self.health.set(
            "replication",
            links.iter().flat_map(|((bucket, remote), link)| link.problems(bucket, remote)),
        );

        let mut known = self.links.lock();
        for gone in known
            .drain(..)
            .filter(|label| !links.contains_key(&(label.bucket.clone(), label.remote.clone())))
        {
            self.replication_lag.remove(&gone);
            self.replication_waiting.remove(&gone);
            self.replication_failed.remove(&gone);
            self.replication_held.remove(&gone);
            self.replication_skipped.remove(&gone);
            self.replication_blocked.remove(&gone);
        }
        for ((bucket, remote), gauges) in links {
            let label = LinkLabel { bucket, remote };
            self.replication_lag
                .get_or_create(&label)
                .set(Duration::from_millis(gauges.lag_ms).as_secs_f64());
            self.replication_waiting.get_or_create(&label).set(gauges.waiting);
            self.replication_failed.get_or_create(&label).set(gauges.failed);
            self.replication_held.get_or_create(&label).set(gauges.held);
            self.replication_skipped.get_or_create(&label).set(gauges.skipped);
            self.replication_blocked.get_or_create(&label).set(gauges.is_blocked.into());
            known.push(label);
        }
    }

    /// Counts the bytes that a bucket sends to a remote.
    pub fn replicated_bytes(&self, bucket: String, remote: String) -> Counter {
        self.replication_sent.get_or_create(&LinkLabel { bucket, remote }).clone()
    }

    pub fn replicas_crossed(&self, bucket: &str, count: u64) {
        self.replication_crossed
            .get_or_create(&BucketLabel { bucket: bucket.to_owned() })
            .inc_by(count);
    }

    /// `duration` is `None` if the function did not run.
    pub fn function_called(
        &self,
        bucket: &str,
        function: &str,
        outcome: &'static str,
        duration: Option<Duration>,
    ) {
        let label = self.function_label(bucket, function);
        if let Some(duration) = duration {
            self.function_duration.get_or_create(&label).observe(duration);
        }

        let FunctionLabel { bucket, function } = label;
        self.function_calls
            .get_or_create(&FunctionOutcomeLabel { bucket, function, outcome })
            .inc();
    }

    pub fn function_runner_replaced(&self) {
        self.function_runner_restarts.inc();
    }

    fn function_label(&self, bucket: &str, function: &str) -> FunctionLabel {
        let label = FunctionLabel { bucket: bucket.to_owned(), function: function.to_owned() };
        let mut known = self.functions.lock();
        if known.len() >= FUNCTION_SERIES_MAX && !known.contains(&label) {
            return FunctionLabel { bucket: String::new(), function: String::new() };
        }

        known.insert(label.clone());
        label
    }

    /// How many quotas are nearly used up.
    pub fn quotas_nearly_used(&self, count: usize) {
        self.full_quotas.set(u64::try_from(count).unwrap_or(u64::MAX));
    }

    pub fn named_keys_checked(&self, unusable: usize, expiring: usize) {
        self.unusable_keys.set(unusable as u64);
        self.expiring_tokens.set(expiring as u64);
    }

    pub fn owned_buckets_held(&self, count: u64) {
        self.owned_held.set(count);
    }

    /// A copy took the place of another one.
    pub fn copy_moved(&self, bytes: u64) {
        self.repaired_copies.inc();
        self.repaired_bytes.inc_by(bytes);
    }

    pub fn blob_fetched(&self, bytes: u64) {
        self.fetched_blobs.inc();
        self.fetched_bytes.inc_by(bytes);
    }

    /// A good copy took the place of a damaged one.
    pub fn copy_replaced(&self) {
        self.replaced_copies.inc();
    }

    /// This node has looked at copies to find damage early.
    pub fn copies_scrubbed(&self, copies: u64, bytes: u64) {
        self.scrubbed_copies.inc_by(copies);
        self.scrubbed_bytes.inc_by(bytes);
    }

    /// How far the pass over a backend is, and when it ended.
    pub fn scrub_progress(&self, name: &str, percent: u64, ended_ms: Option<u64>) {
        let label = BackendLabel { backend: name.to_owned() };
        self.scrub_percent.get_or_create(&label).set(percent);
        if let Some(ended_ms) = ended_ms {
            self.scrub_ended.get_or_create(&label).set(ended_ms / 1000);
        }
    }

    /// Copies of an object that was sent to another tier have arrived.
    pub fn copies_sent(&self, copies: usize, bytes: u64) {
        self.tiered_copies.inc_by(u64::try_from(copies).unwrap_or(u64::MAX));
        self.tiered_bytes.inc_by(bytes);
    }

    pub fn store_spent(&self, tier: &str, nano_usd: i64) {
        let label = TierLabel { tier: tier.to_owned() };
        self.store_spend.get_or_create(&label).inc_by(nano_usd as f64 / 1e9);
    }

    pub fn store_spend_checked(&self, last_hour_nano_usd: i64, threshold_nano_usd: i64) {
        self.store_spend_hour.set(last_hour_nano_usd as f64 / 1e9);
        self.store_spend_threshold.set(threshold_nano_usd as f64 / 1e9);
    }

    /// Replaces the tiers of cloud backends, each with its billed and its live bytes.
    pub fn stores_scanned(&self, tiers: Vec<(String, u64, u64)>) {
        self.store_billed.clear();
        self.store_live.clear();
        for (tier, billed_bytes, live_bytes) in tiers {
            let label = TierLabel { tier };
            self.store_billed.get_or_create(&label).set(billed_bytes);
            self.store_live.get_or_create(&label).set(live_bytes);
        }
    }

    pub fn accesses_stored(&self, count: usize) {
        self.logged_accesses.inc_by(u64::try_from(count).unwrap_or(u64::MAX));
    }

    /// Requests that will be missing from the access log.
    pub fn accesses_dropped(&self, count: usize) {
        self.unlogged_accesses.inc_by(u64::try_from(count).unwrap_or(u64::MAX));
    }

    /// How many objects of a shard are moving to another tier.
    pub fn transitions_left(&self, shard: GroupId, objects: u64) {
        self.tier_transitions.get_or_create(&GroupLabel { group: shard.0 }).set(objects);
    }

    pub fn suspended_moves(&self) -> GaugeShare {
        GaugeShare { gauge: self.suspended_moves.clone(), value: 0 }
    }

    pub fn overdue_packs(&self) -> GaugeShare {
        GaugeShare { gauge: self.overdue_packs.clone(), value: 0 }
    }

    pub fn rebalanced(&self, bytes: u64) {
        self.rebalanced_bytes.inc_by(bytes);
    }

    pub fn tiers_uneven(&self, tiers: Vec<(String, u64)>) {
        self.uneven_bytes.clear();
        for (tier, bytes) in tiers {
            self.uneven_bytes.get_or_create(&TierLabel { tier }).set(bytes);
        }
    }

    pub fn queued_by_watermark(&self, bytes: u64) {
        self.watermark_bytes.inc_by(bytes);
    }

    pub fn promoted(&self) {
        self.promotions.inc();
    }

    pub fn promotion_blocked(&self) {
        self.blocked_promotions.inc();
    }

    pub fn blobs_counted(&self, counts: BlobCounts, reachable: &BTreeSet<BackendId>) {
        let on_disks = counts.by_disks.into_iter().enumerate();
        let on_disks = on_disks.map(|(disks, blobs)| (disks.to_string(), blobs));

        for (disks, blobs) in on_disks.chain([("cloud".to_owned(), counts.in_stores)]) {
            self.blobs_by_redundancy.get_or_create(&DisksLabel { disks }).set(blobs);
        }
        *self.blob_counts.lock() = counts.to_wire(reachable);
    }

    pub fn blob_counts(&self) -> BlobRedundancy {
        self.blob_counts.lock().clone()
    }

    pub fn backend_opened(&self, name: &str) {
        self.backend_open.get_or_create(&BackendLabel { backend: name.to_owned() }).set(1);
    }

    /// How many groups had replicas with different rows in the last comparison.
    pub fn groups_that_differ(&self, count: usize) {
        self.differing_groups.set(u64::try_from(count).unwrap_or(u64::MAX));
    }

    /// A backend is configured, and cannot be reached.
    pub fn backend_absent(&self, name: &str) {
        self.backend_open.get_or_create(&BackendLabel { backend: name.to_owned() }).set(0);
    }

    /// Whether an operator has stopped all deletions.
    pub fn deletions_paused(&self, paused: bool) {
        self.gc_paused.set(u64::from(paused));
    }

    /// Replaces the figures of all backends that this node writes backups to.
    pub fn backups(&self, states: &[BackupState]) {
        let every = states.iter().find_map(|state| state.schedule);
        self.backup_every.set(every.unwrap_or_default().as_secs());
        for family in [&self.backup_taken, &self.restorable, &self.restorable_limit] {
            family.clear();
        }

        for state in states {
            let label = BackendLabel { backend: state.backend.clone() };
            self.restorable.get_or_create(&label).set(state.restorable_until.0 / 1000);
            self.restorable_limit.get_or_create(&label).set(state.lag_limit.as_secs());
            if state.schedule.is_some() {
                self.backup_taken.get_or_create(&label).set(state.full_at.0 / 1000);
            }
        }
    }

    pub fn log_mirror_missing(&self, is_missing: bool) {
        self.mirror_missing.set(is_missing.into());
    }

    pub fn recovery_secret_unsaved(&self, is_unsaved: bool) {
        self.secret_unsaved.set(is_unsaved.into());
    }

    pub fn observe_certificate(&self, expires: Option<SystemTime>) {
        let since_epoch = expires.and_then(|at| at.duration_since(SystemTime::UNIX_EPOCH).ok());
        self.certificate_expires.set(since_epoch.unwrap_or_default().as_secs());
    }

    pub fn observe_time(&self, is_held: bool) {
        self.time_held.set(u64::from(is_held));
    }

    /// Copies the room of the data directory into the gauges, whenever metrics are read.
    pub fn observe_data_space(&self, space: Option<Space>) {
        let space = space.unwrap_or_default();
        self.data_free.set(space.free_bytes);
        self.data_total.set(space.total_bytes);
    }

    /// Copies the counts of the outbound client, whenever metrics are read.
    pub fn observe_outbound(&self) {
        for usage in traffic::usage() {
            let Usage { store, operation, .. } = usage;
            let role = usage.role.as_str();
            for (outcome, count) in usage.requests {
                let outcome = outcome.as_str();
                let label = OutboundOutcomeLabel { role, store: store.clone(), operation, outcome };
                copy_count(&self.outbound_requests.get_or_create(&label), count);
            }

            let label = OutboundLabel { role, store, operation };
            copy_count(&self.outbound_retries.get_or_create(&label), usage.retries);
            copy_count(&self.outbound_sent.get_or_create(&label), usage.sent_bytes);
            copy_count(&self.outbound_received.get_or_create(&label), usage.received_bytes);
        }
    }

    /// Copies the counts of the read cache, whenever metrics are read.
    pub fn observe_cache(&self, usage: CacheUsage) {
        copy_count(&self.cache_hit_bytes, usage.hit_bytes);
        copy_count(&self.cache_fetched_bytes, usage.fetched_bytes);
        copy_count(&self.cache_disk_errors, usage.disk_errors);
        self.cache_memory_bytes.set(usage.memory_bytes);
        self.cache_disk_bytes.set(usage.disk_bytes);
    }

    /// Copies the state of the backends into the gauges, whenever metrics are read.
    pub fn observe_backends(&self, backends: &[(String, Condition)]) {
        self.backend_well.clear();
        self.backend_free.clear();
        for (name, Condition { problem, space, .. }) in backends {
            let label = BackendLabel { backend: problems::label_text(name) };
            self.backend_well.get_or_create(&label).set(u64::from(problem.is_none()));
            if let Some(space) = space {
                self.backend_free.get_or_create(&label).set(space.free_bytes);
            }
        }
    }

    /// Copies the state of the groups and the journal into the gauges, whenever metrics are read.
    pub fn observe(&self, groups: &[GroupMetrics], journal: &Stats, ready: bool) {
        self.ready.set(u64::from(ready));
        copy_count(&self.journal_synced, journal.syncs);
        copy_count(&self.journal_written, journal.records);
        self.journal_syncs.set(journal.syncs);
        self.journal_records.set(journal.records);
        self.journal_bytes.set(journal.live_bytes);
        self.journal_slowest.set(journal.slowest_sync.as_secs_f64());
        for group in groups {
            let label = GroupLabel { group: group.group.0 };
            let leads = matches!(group.role, Role::Leader);
            self.leader.get_or_create(&label).set(u64::from(leads));
            self.term.get_or_create(&label).set(group.term);
            self.committed.get_or_create(&label).set(group.committed);
            self.applied.get_or_create(&label).set(group.applied);
            let queued = u64::try_from(group.queued).unwrap_or(u64::MAX);
            self.queued.get_or_create(&label).set(queued);
            copy_count(&self.proposed_commands.get_or_create(&label), group.commands_total);
            copy_count(&self.proposed_entries.get_or_create(&label), group.entries_total);
            self.commands.get_or_create(&label).set(group.commands_total);
            self.entries.get_or_create(&label).set(group.entries_total);
        }
    }
}

/// Shows a count that is kept elsewhere and only rises.
fn copy_count(counter: &Counter, total: u64) {
    counter.inner().store(total, Ordering::Relaxed);
}

/// The registry as text, in the format that Prometheus reads.
pub fn text(registry: &RwLock<Registry>) -> String {
    let mut text = String::new();
    match encode(&mut text, &registry.read()) {
        Ok(()) => text,
        Err(error) => {
            tracing::error!(%error, "metrics could not be written");
            String::new()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Metrics;

    /// Prometheus takes an unknown name for a metric without values: an alert never fires, and a
    /// panel stays empty.
    #[test]
    fn alerts_and_dashboard_ask_for_metrics_that_exist() {
        let alerts = include_str!("../../../../deploy/alerts.yml");
        let dashboard = include_str!("../../../../deploy/dashboard.json");
        let is_of_name = |character: char| character.is_ascii_alphanumeric() || character == '_';
        for (file, mark) in [(alerts, "expr: "), (dashboard, "\"expr\": ")] {
            let expressions = file.lines().filter_map(|line| line.trim().strip_prefix(mark));
            let words = expressions.flat_map(|text| text.split(|character| !is_of_name(character)));
            let asked: Vec<&str> =
                words.filter_map(|word| word.strip_prefix("vaultaire_")).collect();
            assert!(asked.len() > 10, "{asked:?}");
            for name in asked {
                let own = name.strip_suffix("_total").unwrap_or(name);
                // These are the router's.
                let exists = Metrics::NAMES.contains(&own) || own.starts_with("s3_request");
                assert!(exists, "vaultaire_{name}");
            }
        }
    }
}
