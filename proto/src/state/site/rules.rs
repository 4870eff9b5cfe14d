//! The replication rules that send a shared bucket's versions to the other sites. They are checked
//! after every change of the bucket, so the shards never see a configuration without them.
//! They also say whether the bucket is mirrored, which means that all deletions replicate.

use crate::level::MIRROR_LEVEL;
use crate::row::lifecycle::LifecycleFilter;
use crate::row::replication::{RULE_PREFIX, Replication, ReplicationRule};
use crate::row::rules::BucketRules;
use crate::row::{Bucket, BucketPhase, Versioning};
use crate::site::entry::SiteEntry;
use crate::site::subject::SubjectKind;
use crate::site::{field, membership};
use crate::state::context::Context;
use crate::state::site::export;
use crate::state::{bucket, cluster_status, key, rows, switchover};
use crate::tables::Reader;

pub(super) fn maintain(context: &mut Context<'_>, entry: &SiteEntry) {
    let Some(row) = export::find_bucket(context.tables, &entry.subject.name) else { return };
    let is_shared = entry.is_shared_here();

    let mut peers = if is_shared { rows::site::peers(context.tables) } else { Vec::new() };
    peers.retain(|peer| !peer.is_pending && context.tables.get(&key::remote(&peer.name)).is_some());
    let current = rows::bucket::extras(context.tables, row.id).replication.rules;
    let wanted = peers.into_iter().map(|peer| rule(peer.name, &row, &current)).collect();
    replace(context, entry, row, wanted);

    if let Some(row) = export::find_bucket(context.tables, &entry.subject.name) {
        switchover::follow_site_block(context, row, is_shared);
    }
}

pub(super) fn maintain_all(context: &mut Context<'_>) {
    for entry in rows::site::of_kind(context.tables, SubjectKind::Bucket) {
        maintain(context, &entry);
    }
}

/// Site rules come last and have the lowest priority, so other rules for the same destination still
/// decide the tier and the key of the objects that they select. They cannot withhold anything.
fn replace(
    context: &mut Context<'_>,
    entry: &SiteEntry,
    mut row: Bucket,
    wanted: Vec<ReplicationRule>,
) {
    let mirrored = rules_of(context.tables, entry, row.rules);
    let changes_mirroring = std::mem::replace(&mut row.rules, mirrored) != mirrored;

    let former = rows::bucket::extras(context.tables, row.id).replication;
    let Replication { mut role, mut rules } = former.clone();
    rules.retain(|rule| !rule.id.starts_with(RULE_PREFIX));
    for rule in &mut rules {
        if wanted.iter().any(|of_site| of_site.link() == rule.link()) {
            rule.sends_markers = true;
            rule.sends_existing = true;
            rule.sends_replica_changes = true;
            rule.skips_kms = false;
        }
    }
    if let Some(first) = wanted.first() {
        row.versioning = Versioning::Enabled;
        row.rules.has_replication = true;
        row.rules.has_site_replicas = true;
        if rules.is_empty() {
            role = format!("arn:aws:iam::000000000000:role/{}", first.remote);
        }
    }
    rules.extend(wanted);

    // A bucket that is being deleted is touched again when the shards have answered.
    if rules == former.rules && !changes_mirroring || row.phase != BucketPhase::Open {
        return;
    }
    let new = if rules.is_empty() { Replication::default() } else { Replication { role, rules } };
    bucket::change_extras(context, row.id, |extras| extras.replication = new);
    bucket::put_changed(context, row);
}

/// An operator can choose the tier of the replicas, and have archived versions restored.
fn rule(remote: String, bucket: &Bucket, current: &[ReplicationRule]) -> ReplicationRule {
    let id = format!("{RULE_PREFIX}{remote}");
    let former = current.iter().find(|rule| rule.id == id && rule.xml.is_empty());
    ReplicationRule {
        id,
        is_enabled: true,
        priority: 0,
        filter: LifecycleFilter::default(),
        remote,
        destination: bucket.name.clone(),
        storage_class: former.map(|rule| rule.storage_class.clone()).unwrap_or_default(),
        sends_markers: true,
        sends_existing: true,
        restores_archives: former.is_some_and(|rule| rule.restores_archives),
        sends_replica_changes: true,
        skips_kms: false,
        is_delegated: false,
        xml: String::new(),
        key_id: String::new(),
    }
}

pub(super) fn supports_mirroring(reader: &dyn Reader) -> bool {
    cluster_status::get(reader).command_level >= MIRROR_LEVEL
}

pub(super) fn is_mirroring(reader: &dyn Reader) -> bool {
    supports_mirroring(reader)
        && membership::is_mirroring(&rows::site::of_kind(reader, SubjectKind::Member))
}

/// The rules of the bucket that belongs to an entry.
pub(super) fn rules_of(reader: &dyn Reader, entry: &SiteEntry, former: BucketRules) -> BucketRules {
    // The flag tells `buckets::apply` what another site's deletion means, which may have to be retried.
    if entry.is_outdated() {
        return former;
    }

    let is_covered = entry.is_shared_here() && is_mirroring(reader);
    let encrypts = |site: &SiteEntry| site.exists() && site.is_set(field::ENCRYPTS_ALL);
    let is_encrypted =
        is_covered && rows::site::of_kind(reader, SubjectKind::Member).iter().any(encrypts);

    BucketRules {
        // With local expiration rules, one site's rules would delete the versions of another.
        is_mirrored: is_covered && entry.is_set(field::SHARES_EXPIRATION),
        encrypts_for_sites: former.encrypts_for_sites || is_encrypted,
        ..former
    }
}
