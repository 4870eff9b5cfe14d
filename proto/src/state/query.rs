//! Answers queries from one consistent view of a group. A page of a list costs as much as the page
//! is long, not as the bucket is large.

pub mod scans;

use crate::catalog::{Answer, ListPage, Query};
use crate::id::{BucketId, UploadId, UserId};
use crate::name::{BucketName, ObjectKey};
use crate::object::VersionEntry;
use crate::object::selector::VersionSelector;
use crate::row::{AccessKey, Bucket, Upload, UploadPart, User};
use crate::state::bucket::import;
use crate::state::key::{self, Prefix};
use crate::state::listing::merge::{self, ListMerge, Listing};
use crate::state::{
    audit, backend, cluster_status, copy, damage, deleted_bucket, events, inventory, key_ring,
    link, member, move_source, named_key, pending_write_back, remote, restore, revision, rows,
    session, share, sso, stored_operation, tier, tiering, tombstone, underway, unsent, version,
};
use crate::tables::{Reader, scan};

/// Answers a query from one group's rows. For lists this is the group's share; `merge` combines
/// them.
pub fn answer(reader: &dyn Reader, query: &Query) -> Answer {
    match query {
        Query::Cluster => Answer::Cluster(crate::state::cluster(reader)),
        Query::Bucket(name) => Answer::Bucket(rows::bucket::by_name(reader, name)),
        Query::BucketById(id) => Answer::Bucket(deleted_bucket::row_or_area(reader, *id)),
        Query::DeletedBuckets => Answer::Buckets(deleted_bucket::recoverable(reader)),
        Query::BucketExtras(id) => Answer::BucketExtras(rows::bucket::extras(reader, *id)),
        Query::ImportedFrom { source } => Answer::BucketExtras(import::find(reader, source)),
        Query::Buckets { owner, after, prefix, limit } => {
            Answer::Buckets(buckets(reader, *owner, after.as_ref(), prefix, *limit))
        }
        Query::UnsettledBuckets { limit } => Answer::Buckets(unsettled(reader, *limit)),
        Query::AccessKey(id) => Answer::AccessKey(session::key_with_rules(reader, id)),
        Query::AccessKeys { user, after, limit } => {
            Answer::AccessKeys(access_keys(reader, *user, after.as_deref(), *limit))
        }
        Query::User(id) => Answer::User(rows::user::for_display(reader, *id)),
        Query::CompletedCall(call) => {
            Answer::CompletedCall(rows::get(reader, &key::completed_call(*call)))
        }
        Query::DeletedUser(name) => Answer::User(rows::user::last_deleted(reader, name)),
        Query::StoredKey(id) => Answer::AccessKey(rows::get(reader, &key::access_key(id))),
        Query::Revision(entity) => Answer::Revision(revision::of(reader, entity)),
        Query::ChangeRecords { after, limit } => {
            Answer::ChangeRecords(revision::page(reader, after.as_ref(), *limit))
        }
        Query::Sites(query) => Answer::Sites(super::site::query::answer(reader, query)),
        Query::SsoBindings { after, limit } => {
            Answer::SsoBindings(sso::page(reader, after.as_ref(), *limit))
        }
        Query::Users { after, limit } => Answer::Users(users(reader, *after, *limit)),
        Query::UserRules(id) => {
            let row = rows::user_rules::of(reader, *id);
            Answer::UserRules { groups: rows::user_rules::groups_of(reader, &row), row }
        }
        Query::UserGroups => Answer::UserGroups(rows::all(reader, &key::all(Prefix::UserGroup))),
        Query::KeyRing => Answer::KeyRing {
            keys: key_ring::all(reader),
            exported: cluster_status::get(reader).exported_ring_key,
        },
        Query::Backends => Answer::Backends(backend::all(reader)),
        Query::Nodes => Answer::Nodes(member::all(reader)),
        Query::ClusterStatus => Answer::ClusterStatus(cluster_status::get(reader)),
        Query::Tiers => Answer::Tiers {
            price_book: tier::price_book(reader),
            tiers: rows::all(reader, &key::all(Prefix::Tier)),
        },
        Query::Tierings => Answer::Tierings(tiering::all(reader)),
        Query::ShardTiering { bucket, .. } => {
            Answer::ShardTiering(rows::get(reader, &key::shard_tiering(*bucket)))
        }
        Query::Transitions { after, limit, .. } => Answer::Transitions {
            underway: underway::totals(reader),
            rows: underway::page(reader, *after, *limit),
        },
        Query::Version { bucket, key, version, manifest } => {
            Answer::Version(one_version(reader, *bucket, key, *version, *manifest))
        }
        Query::SelectedParts { bucket, key, version, selection } => {
            let found = version::by_id(reader, *bucket, key, *version);
            Answer::SelectedParts(
                found.map(|found| version::select_parts(reader, &found, *selection)),
            )
        }
        Query::Upload { bucket, key, upload } => {
            Answer::Upload(rows::get(reader, &key::upload(*bucket, key, *upload)))
        }
        Query::Parts { bucket, key, upload, after, limit } => {
            Answer::Parts(parts(reader, *bucket, key, *upload, *after, *limit))
        }
        Query::List(list) => Answer::List(list_in_shard(list, reader)),
        Query::ListVersions(list) => Answer::ListVersions(list_in_shard(list, reader)),
        Query::ListUploads(list) => Answer::ListUploads(list_in_shard(list, reader)),
        Query::Epochs { .. } => Answer::Epochs(rows::all(reader, &key::all(Prefix::Epoch))),
        Query::Epoch { generation, node, epoch, .. } => {
            Answer::Epoch(rows::get(reader, &key::epoch(*generation, *node, *epoch)))
        }
        Query::Garbage { backend, until, limit, .. } => {
            Answer::Garbage(scans::garbage(reader, *backend, *until, *limit))
        }
        Query::GarbageAfter { after, until, limit, .. } => {
            Answer::Garbage(scans::garbage_after(reader, after, *until, *limit))
        }
        Query::DamagedCopies { from, limit, .. } => {
            Answer::Locations(damage::page(reader, *from, *limit))
        }
        Query::Blobs { after, limit, .. } => Answer::Blobs(scans::blobs(reader, *after, *limit)),
        Query::SweepView { shard, backend, epoch, blobs } => {
            scans::sweep_view(reader, *shard, *backend, *epoch, blobs)
        }
        Query::Versions { after, limit, .. } => {
            Answer::Versions(scans::versions(reader, after.as_ref(), *limit))
        }
        Query::ShardBucket { bucket, .. } => {
            Answer::ShardBucket(rows::get(reader, &key::shard_bucket(*bucket)))
        }
        Query::ShardBackends { .. } => Answer::ShardBackends(rows::shard_backends(reader)),
        Query::Restores { after, limit, .. } => {
            Answer::Restores(restore::underway(reader, *after, *limit))
        }
        Query::ExpiredRestores { now, limit, .. } => {
            Answer::Restores(restore::expired(reader, *now, *limit))
        }
        Query::Webhooks => Answer::Webhooks(rows::all(reader, &key::all(Prefix::Webhook))),
        Query::Outboxes { .. } => Answer::Outboxes(events::outboxes(reader)),
        Query::PendingEvents { webhook, limit, .. } => {
            Answer::PendingEvents(events::pending(reader, webhook, *limit))
        }
        Query::Remotes => Answer::Remotes(remote::all(reader)),
        Query::RecoveryPointNotes => Answer::RecoveryPointNotes(remote::notes(reader)),
        Query::StoredOperations => Answer::StoredOperations(stored_operation::all(reader)),
        Query::Switchovers => Answer::Switchovers(rows::switchover::all(reader)),
        Query::Links { bucket, .. } => Answer::Links(link::progress(reader, *bucket)),
        Query::Unsent { bucket, link, lane, from, limit, .. } => {
            Answer::Unsent(rows::unsent::page(reader, (*bucket, *link), *lane, *from, *limit))
        }
        Query::PlacesOf { bucket, key, version } => {
            Answer::Places(rows::unsent::places(reader, *bucket, key, *version))
        }
        Query::Roles { name } => Answer::Roles(rows::role::named(reader, name.as_deref())),
        Query::Inventories { bucket } => Answer::Inventories(inventory::of(reader, *bucket)),
        Query::Shares { user, id } => Answer::Shares(share::of(reader, *user, id.as_deref())),
        Query::AuditRecords { before, user, text, limit, .. } => {
            Answer::AuditRecords(audit::search(reader, *before, (*user, text), *limit))
        }
        Query::Sessions { user, limit } => Answer::AccessKeys(session::list(reader, *user, *limit)),
        Query::NamedKeys { name } => Answer::NamedKeys(named_key::named(reader, name.as_deref())),
        Query::TombstoneOf { bucket, key, version, .. } => {
            Answer::Tombstone(tombstone::find(reader, *bucket, key, *version))
        }
        Query::Tombstones { bucket, after, limit, .. } => {
            Answer::Tombstones(tombstone::page(reader, *bucket, after.as_ref(), *limit))
        }
        Query::ErasedElsewhere { bucket, .. } => {
            Answer::Count(tombstone::count_erased_elsewhere(reader, *bucket))
        }
        Query::Taken { .. } => Answer::Taken(rows::all(reader, &key::all(Prefix::Taken))),
        Query::SourceTotals { bucket, .. } => {
            Answer::SourceTotals(rows::pending_write_back::totals(reader, *bucket))
        }
        Query::PendingWriteBacks { bucket, from, limit, .. } => Answer::PendingWriteBacks(
            pending_write_back::page(reader, (Prefix::PendingWriteBack, *bucket), from, *limit),
        ),
        Query::StaleObjects { bucket, until, limit, .. } => {
            Answer::PendingWriteBacks(pending_write_back::due(reader, *bucket, *until, *limit))
        }
        Query::WritePermits { bucket, limit, .. } => Answer::WritePermits(
            pending_write_back::page(reader, (Prefix::WritePermit, *bucket), "", *limit),
        ),
        Query::OutOfBandWrites { bucket, from, limit, .. } => Answer::OutOfBandWrites(
            pending_write_back::page(reader, (Prefix::OutOfBandWrite, *bucket), from, *limit),
        ),
        Query::Successors { garbage, .. } => Answer::Successors {
            is_tracked: rows::move_source::is_tracked(reader),
            rows: move_source::successors(reader, garbage),
        },
        Query::SourcesOf { copy, .. } => Answer::MoveSources(move_source::of_copy(reader, *copy)),
        Query::BlobOf { copy, .. } => Answer::BlobOf(copy::blob_of(reader, *copy)),
    }
}

fn list_in_shard<L: Listing>(list: &L, reader: &dyn Reader) -> ListPage<L::Row> {
    merge::in_turn(ListMerge::new(list.clone(), 1), &[reader])
}

fn buckets(
    reader: &dyn Reader,
    owner: Option<UserId>,
    after: Option<&BucketName>,
    prefix: &str,
    limit: usize,
) -> Vec<Bucket> {
    let row_key = |text: &str| match owner {
        Some(owner) => key::bucket_by_owner(owner, text),
        None => key::bucket_by_name(text),
    };
    let first = row_key(prefix);
    let after = after.map(|name| row_key(name.as_str())).filter(|after| *after >= first);
    rows::after_row(reader, &first, after)
        .filter_map(|(_, id)| {
            let id: [u8; 8] = id.as_ref().try_into().ok()?;
            rows::get(reader, &key::bucket(BucketId(u64::from_be_bytes(id))))
        })
        .take(limit)
        .collect()
}

fn unsettled(reader: &dyn Reader, limit: usize) -> Vec<Bucket> {
    scan(reader, &key::all(Prefix::BucketUnsettled))
        .filter_map(|(row_key, _)| {
            let id: [u8; 8] = row_key.get(1..)?.try_into().ok()?;
            rows::get(reader, &key::bucket(BucketId(u64::from_be_bytes(id))))
        })
        .take(limit)
        .collect()
}

fn access_keys(
    reader: &dyn Reader,
    user: Option<UserId>,
    after: Option<&str>,
    limit: usize,
) -> Vec<AccessKey> {
    rows::after_row(reader, &key::all(Prefix::AccessKey), after.map(key::access_key))
        .map(|(row_key, value)| rows::decode::<AccessKey>(&row_key, &value))
        .filter(|row| user.is_none_or(|user| row.user == user))
        .take(limit)
        .collect()
}

fn users(reader: &dyn Reader, after: Option<UserId>, limit: usize) -> Vec<User> {
    rows::after_row(reader, &key::all(Prefix::User), after.map(key::user))
        .map(|(row_key, value)| rows::decode(&row_key, &value))
        .take(limit)
        .collect()
}

fn one_version(
    reader: &dyn Reader,
    bucket: BucketId,
    key: &ObjectKey,
    selector: Option<VersionSelector>,
    manifest: bool,
) -> Option<VersionEntry> {
    let entry = match selector {
        Some(selector) => version::find(reader, bucket, key, selector),
        None => match version::head(reader, bucket, key) {
            Some(head) => Some(VersionEntry::Object(head)),
            // Without a current object, S3 distinguishes a delete marker from a key that has no
            // versions.
            None => version::newest(reader, bucket, key),
        },
    };
    match entry.map(|entry| unsent::with_status(reader, bucket, key, entry)) {
        Some(VersionEntry::Object(version)) if manifest => {
            Some(VersionEntry::Object(version::with_parts(reader, version)))
        }
        other => other,
    }
}

fn parts(
    reader: &dyn Reader,
    bucket: BucketId,
    key: &ObjectKey,
    upload: UploadId,
    after: u16,
    limit: usize,
) -> Option<(Upload, Vec<UploadPart>)> {
    let row = rows::get(reader, &key::upload(bucket, key, upload))?;
    let found = rows::after_row(reader, &key::parts_of(upload), Some(key::part(upload, after)))
        .map(|(row_key, value)| rows::decode(&row_key, &value))
        .take(limit)
        .collect();
    Some((row, found))
}
