//! Reads the stock of a tiering plan from all shards: the current objects of the tiered buckets, each with its tier.

use std::collections::{BTreeMap, HashMap, HashSet};

use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::error::Error;
use vaultaire_data::accesses::blocking;
use vaultaire_data::buckets::url_encoded;
use vaultaire_learner::objects::source::Handle;
use vaultaire_learner::stock::{Stock, StockSorter, StockedObject};
use vaultaire_proto::catalog::{ScanPosition, queries};
use vaultaire_proto::level::TRANSFER_LEVEL;
use vaultaire_proto::object::{Blob, Body, Version, VersionEntry};
use vaultaire_proto::row::{BackendRow, BackendState};
use vaultaire_proto::transfer::{PART_BYTES, Transfer};
use vaultaire_proto::{
    BackendId, BucketId, Catalog, Consistency, GroupId, ObjectKey, TimeMs, VersionId,
};
use vaultaire_runtime::log_clock::LogClock;

pub const INVENTORY_HEADER: &str = "Bucket,Key,Size,LastModifiedDate\n";

/// Identifies the version that a plan has seen. It passes through the learner crate as an opaque handle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PlannedVersion {
    pub version: VersionId,
    /// The number of the version's last transition.
    pub transition: Option<u64>,
    /// The write time, by the access log's clock.
    pub written_s: u64,
}

impl PlannedVersion {
    pub fn handle(self) -> Handle {
        let VersionId { generation, index, sub } = self.version;
        let transition = self.transition.map_or(0, |transition| transition + 1);
        [self.written_s, u64::from(generation) << 32 | u64::from(sub), index, transition]
    }

    pub fn of([written_s, halves, index, transition]: Handle) -> Self {
        let version = VersionId { generation: (halves >> 32) as u32, index, sub: halves as u32 };
        Self { version, transition: transition.checked_sub(1), written_s }
    }
}

/// Reads all current objects of these buckets, each of which has a number in the stock.
pub async fn take(
    proposer: &Proposer,
    buckets: &BTreeMap<BucketId, u32>,
    clock: LogClock,
) -> Result<Stock, Error> {
    let catalog = proposer.catalog();
    let rows = queries::backends(catalog, Consistency::Linearizable).await?;
    let tiers: HashMap<BackendId, String> =
        rows.iter().map(|row| (row.id, row.tier().to_owned())).collect();
    let receiving = receiving_tiers(&rows);
    let mut sorter = StockSorter::default();
    for shard in proposer.shards() {
        // The first page waits until this node has applied all that was committed before.
        let (mut after, mut consistency) = (None, Consistency::Linearizable);
        let mut oldest_before = oldest_move(catalog, consistency, shard).await?;
        loop {
            let page = queries::versions(catalog, consistency, shard, after, queries::PAGE).await?;

            // A move may begin or end while the page is read.
            let oldest_after = oldest_move(catalog, Consistency::Stale, shard).await?;
            let moves =
                PendingMoves { receiving: &receiving, oldest: oldest_before.min(oldest_after) };
            oldest_before = oldest_after;

            // The current versions of all keys come first; the rows after them are not needed.
            after = page.last().map(|(last, _)| last.clone()).filter(|last| last.version.is_none());
            after = after.and_then(|last| skip_other_buckets(last, buckets));
            consistency = Consistency::Stale;
            let current = page.into_iter().filter(|(position, _)| position.version.is_none());
            let mut objects = Vec::new();
            for (position, entry) in current {
                let VersionEntry::Object(version) = entry else { continue };
                let Some(&bucket) = buckets.get(&position.bucket) else { continue };

                let transfer = transfer_of(catalog, &position, &version).await?;
                let key = position.key.as_str().to_owned();
                let object = stocked(version, &tiers, moves, clock);
                objects.push(StockedObject { bucket, key, transfer, ..object });
            }
            sorter = blocking::change(sorter, |sorter| {
                objects.into_iter().try_for_each(|one| sorter.add(one))
            })
            .await?;
            if after.is_none() {
                break;
            }
        }
    }
    blocking::run(|| sorter.finish()).await
}

/// Reads the sizes of the parts only if these may be too large for one request each.
async fn transfer_of(
    catalog: &dyn Catalog,
    position: &ScanPosition,
    version: &Version,
) -> Result<Transfer, Error> {
    // Earlier releases cannot read the records of such plans.
    if !catalog.supports(TRANSFER_LEVEL) {
        return Ok(Transfer::default());
    }

    let has_large_parts = matches!(
        version.body,
        Body::Manifest { parts } if version.billed_bytes() > u64::from(parts) * PART_BYTES
    );
    if !has_large_parts {
        return Ok(Transfer::of(version));
    }

    let key = position.key.clone();
    let found = queries::version(catalog, Consistency::Stale, position.bucket, key, None).await?;
    let whole = found.and_then(VersionEntry::object).filter(|one| one.id == version.id);
    Ok(Transfer::of(whole.as_ref().unwrap_or(version)))
}

/// Where a scan continues, so that a large bucket without tiering is not read. `None`: no bucket follows.
fn skip_other_buckets(
    last: ScanPosition,
    buckets: &BTreeMap<BucketId, u32>,
) -> Option<ScanPosition> {
    let (next, _) = buckets.range(last.bucket..).next()?;
    if *next == last.bucket {
        return Some(last);
    }

    let greatest = char::MAX.to_string().repeat(ObjectKey::LEN_MAX / char::MAX.len_utf8());
    match ObjectKey::parse(&greatest) {
        Ok(key) => Some(ScanPosition { bucket: BucketId(next.0 - 1), key, version: None }),
        Err(_) => Some(last),
    }
}

/// Determines which moves of a shard can still finish. A version's row does not show that, because a drain takes
/// copies out of a tier while the row still names it.
#[derive(Clone, Copy)]
struct PendingMoves<'a> {
    receiving: &'a HashSet<&'a str>,
    /// All transitions with lower numbers have ended.
    oldest: u64,
}

async fn oldest_move(
    catalog: &dyn Catalog,
    consistency: Consistency,
    shard: GroupId,
) -> Result<u64, Error> {
    let first = queries::transitions(catalog, consistency, shard, 0, 1).await?;
    Ok(first.rows.first().map_or(u64::MAX, |(number, _)| *number))
}

/// The tiers that a move can arrive in.
pub fn receiving_tiers(rows: &[BackendRow]) -> HashSet<&str> {
    rows.iter().filter(|row| row.state == BackendState::Active).map(BackendRow::tier).collect()
}

fn stocked(
    version: Version,
    tiers: &HashMap<BackendId, String>,
    moves: PendingMoves<'_>,
    clock: LogClock,
) -> StockedObject {
    let in_log = |time: TimeMs| clock.of(TimeMs(time.0 / 1000 * 1000)).0 / 1000;
    let transition = version.tiered.as_ref().map(|sent| sent.transition);
    // A replacement of the metadata gives the version a later date, and leaves its data in the tier.
    let moved_at = version.tiered.as_ref().map(|sent| sent.since);
    let written_s = in_log(moved_at.map_or(version.modified, |at| at.min(version.modified)));
    let size_bytes = version.billed_bytes();
    let restore = version
        .archived
        .and_then(|archived| archived.restore)
        .filter(|restore| !restore.is_underway);

    // If the record of a drain is missing, the current tier is charged from the last move on.
    let held = common_tier(&version.body, tiers);
    let sent = version.tiered.map(|sent| {
        let may_arrive =
            sent.transition >= moves.oldest && moves.receiving.contains(sent.tier.as_str());
        let drained_to = held.clone().filter(|_| !may_arrive);
        (in_log(sent.since), drained_to.unwrap_or(sent.tier))
    });

    StockedObject {
        size_bytes,
        written_s,
        tier: held.unwrap_or_default(),
        sent,
        restored: restore
            .and_then(|restore| Some(clock.renewal(restore.requested..restore.readable_until?))),
        handle: PlannedVersion { version: version.id, transition, written_s }.handle(),
        ..StockedObject::default()
    }
}

/// The tier of all copies. None: there are several, or the body does not name them.
pub fn common_tier(body: &Body, tiers: &HashMap<BackendId, String>) -> Option<String> {
    let blobs: Vec<&Blob> = match body {
        Body::Whole(blob) => vec![blob],
        Body::Parts(parts) => parts.iter().map(|part| &part.blob).collect(),
        Body::Manifest { .. } | Body::Original { .. } => return None,
    };
    let mut held =
        blobs.into_iter().flat_map(|blob| &blob.copies).map(|copy| tiers.get(&copy.backend));
    let first = held.next()??;
    held.all(|tier| tier == Some(first)).then(|| first.clone())
}

/// Formats an object as a line of an inventory that the learner crate reads.
pub fn inventory_line(bucket: &str, object: &StockedObject) -> String {
    let written = i64::try_from(object.written_s).unwrap_or_default();
    let written = chrono::DateTime::from_timestamp(written, 0).unwrap_or_default();
    let written = written.format("%Y-%m-%dT%H:%M:%SZ");
    format!("{bucket},{},{},{written}\n", url_encoded(&object.key), object.size_bytes)
}

/// The bucket and the encoded key of each object in such an inventory.
pub fn names_in(inventory: &str) -> impl Iterator<Item = (&str, &str)> {
    inventory.lines().skip(1).filter_map(|line| {
        let mut fields = line.split(',');
        fields.next().zip(fields.next())
    })
}

#[cfg(test)]
mod tests {
    use vaultaire_proto::object::TierAssignment;
    use vaultaire_proto::state::key;
    use vaultaire_proto::{ETag, UserId};

    use super::*;

    #[test]
    fn a_scan_skips_to_just_before_the_next_tiered_bucket() {
        let tiered = BTreeMap::from([(BucketId(3), 0), (BucketId(7), 1)]);
        let next_row = |bucket| {
            let last = ScanPosition {
                bucket: BucketId(bucket),
                key: ObjectKey::parse("k").unwrap(),
                version: None,
            };
            skip_other_buckets(last, &tiered)
                .map(|after| key::head(after.bucket, after.key.as_str()))
        };

        assert_eq!(next_row(3), Some(key::head(BucketId(3), "k")));
        assert!(next_row(4) > Some(key::head(BucketId(6), "\u{10FFFF}z")));
        assert!(next_row(4) < Some(key::head(BucketId(7), "\0")));
        assert_eq!(next_row(8), None);
    }

    #[test]
    fn data_is_no_younger_than_its_last_move() {
        let tiered = TierAssignment { tier: "cold".into(), since: TimeMs(5_000), transition: 1 };
        let version = Version {
            id: VersionId::default(),
            null: true,
            alias: None,
            owner: UserId(1),
            size_bytes: 0,
            compression_saved_bytes: 0,
            etag: ETag::whole([0; 16]),
            checksum: None,
            modified: TimeMs(9_000),
            is_migrated: false,
            place_epoch: 1,
            attributes: Default::default(),
            body: Body::Whole(Blob::default()),
            tiered: Some(tiered),
            archived: None,
            replication: Default::default(),
        };

        let moves = PendingMoves { receiving: &HashSet::new(), oldest: u64::MAX };
        assert_eq!(stocked(version, &HashMap::new(), moves, LogClock::TRUE).written_s, 5);
    }

    #[test]
    fn a_version_comes_back_from_its_handle() {
        for transition in [None, Some(0), Some(9)] {
            let version = VersionId { generation: u32::MAX, index: 7, sub: 3 };
            let planned = PlannedVersion { version, transition, written_s: 5 };
            assert_eq!(PlannedVersion::of(planned.handle()), planned);
        }
    }

    #[test]
    fn keys_are_encoded_as_inventories_have_them() {
        assert_eq!(url_encoded("a b,\"ü\"/c.jpg"), "a%20b%2C%22%C3%BC%22/c.jpg");
    }
}
