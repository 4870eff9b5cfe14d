//! Merges what lives in packs that members have left, where that pays or deleted bytes must go. The census of
//! repair shows it every pack. Archives are left alone: reading a pack there costs more than it could save.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use vaultaire_cluster::error::Error;
use vaultaire_cluster::runtime::throttle::Throttle;
use vaultaire_learner::live::terms;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::object::Location;
use vaultaire_proto::prices::{Book, Tier};
use vaultaire_proto::row::pack::{ERASE_WITHIN_MS, PackUsage};
use vaultaire_proto::row::{BackendState, BlobRow, BlobState};
use vaultaire_proto::steps::{self, CrashPoint};
use vaultaire_proto::{BackendId, BucketId, Consistency, GroupId, Operation};
use vaultaire_storage::backend::BlobAttributes;

use super::writer::{NewMember, PackWriter, fits};
use crate::backends::blob_copy;
use crate::workers::WorkerContext;

/// Every change is a compare-and-set, so old rows do no harm.
const STALE: Consistency = Consistency::Stale;
const DAY_MS: u64 = 24 * 60 * 60 * 1000;

/// Within so many months, a compaction must have paid for itself.
const PAYBACK_MONTHS: i128 = 3;

/// The packs of one shard that are due, and wait for others to be merged with.
#[derive(Debug, Default)]
pub struct Compactor(BTreeMap<(BackendId, BucketId), Merger>);

#[derive(Debug, Default)]
struct Merger {
    packs: Vec<Location>,
    members: usize,
    live_bytes: u64,
}

/// What the backend of a pack means for compaction.
enum Home {
    /// An archive, or one that is being emptied or is not open here.
    Untouched,
    Disk,
    /// With its tier in the book, if it has a price.
    Store(Option<(Book, usize)>),
}

impl Compactor {
    /// Looks at a page of the census. An empty one ends its pass.
    pub async fn visit(
        &mut self,
        context: &WorkerContext,
        throttle: &Throttle,
        page: &[(Location, BlobRow)],
    ) {
        let mut ready = Vec::new();
        if page.is_empty() {
            ready.extend(std::mem::take(&mut self.0));
        }
        match due_packs(context, page).await {
            Ok(due) => {
                ready.extend(due.into_iter().filter_map(|(pack, usage)| self.add(pack, usage)))
            }
            Err(error) => tracing::warn!(%error, "packs are left for the next look"),
        }
        for (place, merger) in ready {
            if let Err(error) = merger.run(context, throttle, place).await {
                tracing::warn!(backend = %place.0, %error, "packs are compacted at the next look");
            }
        }
    }

    /// Returns the merger that has no room for this pack.
    fn add(&mut self, pack: Location, usage: PackUsage) -> Option<((BackendId, BucketId), Merger)> {
        let (place, members) = ((pack.backend, usage.bucket), usage.live_members as usize);
        let merger = self.0.entry(place).or_default();
        let is_full = !fits(merger.members + members, merger.live_bytes + usage.live_bytes);
        let full = is_full.then(|| (place, std::mem::take(merger)));
        merger.packs.push(pack);
        merger.members += members;
        merger.live_bytes += usage.live_bytes;
        full
    }
}

impl Merger {
    async fn run(
        self,
        context: &WorkerContext,
        throttle: &Throttle,
        (backend, bucket): (BackendId, BucketId),
    ) -> Result<(), Error> {
        let catalog = context.proposer.catalog();
        let status = queries::cluster_status(catalog, Consistency::Linearizable).await?;
        // While unknown bytes are kept, a pack may have members that no row knows yet.
        let may_run =
            status.transitions_paused_at.is_none() && status.deletions_wait_since().is_none();
        let Some(shard) = self.packs.first().map(|pack| pack.key.shard).filter(|_| may_run) else {
            return Ok(());
        };
        let mut members = Vec::new();
        for pack in self.packs {
            let left = members_of(context, shard, pack, bucket).await?;
            if left.is_empty() {
                context.proposer.commit(shard, Operation::DropCopy { copy: pack }).await?;
            }
            members.extend(left);
        }
        let writer = PackWriter {
            context,
            throttle,
            shard,
            bucket,
            to: &[backend],
            archive: None,
            reads_back: false,
        };
        let members = writer.write(members).await?.len();
        if members > 0 {
            steps::reach(CrashPoint::PackCompacted);
            tracing::info!(%shard, %backend, members, "packs were compacted");
        }
        Ok(())
    }
}

async fn members_of(
    context: &WorkerContext,
    shard: GroupId,
    pack: Location,
    bucket: BucketId,
) -> Result<Vec<NewMember>, Error> {
    let (catalog, mut members) = (context.proposer.catalog(), Vec::new());
    let bucket = queries::bucket_by_id(catalog, STALE, bucket).await?;
    for (copy, row) in queries::pack_members(catalog, STALE, pack).await? {
        if let (BlobState::Live(owner), Some(blob)) =
            (row.state, queries::blob_of(catalog, STALE, shard, copy).await?)
        {
            let attributes = BlobAttributes {
                size_bytes: Some(blob.content_bytes()),
                ..blob_copy::attributes(&owner, bucket.as_ref())
            };
            members.push(NewMember { blob, attributes, from: vec![copy], transition: None });
        }
    }
    Ok(members)
}

async fn due_packs(
    context: &WorkerContext,
    page: &[(Location, BlobRow)],
) -> Result<Vec<(Location, PackUsage)>, Error> {
    let (catalog, now) = (context.proposer.catalog(), context.proposer.clock().now());
    let (mut homes, mut due) = (BTreeMap::new(), Vec::new());
    for (pack, row) in page {
        let BlobState::Pack(usage @ PackUsage { shrunk: Some(shrunk), .. }) = row.state else {
            continue;
        };
        // Who has just begun to delete or move its members may well take all.
        if now.since_ms(shrunk) < context.garbage.drain_ms {
            continue;
        }
        let home = match homes.entry(pack.backend) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(unknown) => unknown.insert(Home::of(context, pack.backend).await?),
        };
        let packing = queries::bucket_by_id(catalog, STALE, usage.bucket)
            .await?
            .map(|row| row.rules.packing)
            .unwrap_or_default();
        let is_due = match home {
            Home::Untouched => false,
            _ if now.since_ms(shrunk) >= packing.erase_within_ms.unwrap_or(ERASE_WITHIN_MS) => true,
            Home::Disk => usage.needed_bytes() <= row.size_bytes / 2,
            Home::Store(prices) => prices.as_ref().is_some_and(|(book, tier)| {
                pays(
                    book,
                    &book.tiers[*tier],
                    (row.size_bytes, usage.needed_bytes()),
                    now.since_ms(usage.written),
                )
            }),
        };
        due.extend((is_due || usage.live_members == 0).then_some((*pack, usage)));
    }
    Ok(due)
}

impl Home {
    async fn of(context: &WorkerContext, id: BackendId) -> Result<Self, Error> {
        let catalog = context.proposer.catalog();
        let backend = queries::backends(catalog, STALE).await?.into_iter().find(|row| row.id == id);
        let (book, tiers) = queries::tiers(catalog, STALE).await?;
        let tier = backend
            .as_ref()
            .and_then(|backend| tiers.iter().find(|tier| tier.name == backend.name));
        let is_emptied =
            backend.is_some_and(|row| row.state != BackendState::Active || row.keeps_garbage);
        let prices = || {
            let book = Book::parse(&book).ok()?;
            book.tier(&tier?.price).map(|tier| (book, tier))
        };
        Ok(match context.registry.get(id) {
            _ if is_emptied || tier.is_some_and(|tier| tier.archive_class().is_some()) => {
                Self::Untouched
            }
            Err(_) => Self::Untouched,
            Ok(open) if open.kind().is_of_node() => Self::Disk,
            Ok(_) => Self::Store(prices()),
        })
    }
}

/// Whether it pays to rewrite a pack in a store, even if there is no other to merge it with.
pub(super) fn pays(
    book: &Book,
    tier: &Tier,
    (size_bytes, needed_bytes): (u64, u64),
    age_ms: u64,
) -> bool {
    let freed_bytes = size_bytes.saturating_sub(needed_bytes.max(tier.billed_bytes_min));
    let saved = book.for_bytes(tier.storage, freed_bytes).times(PAYBACK_MONTHS);
    let egress = terms::egress(book, terms::TO_NODES).unwrap_or_default();
    let read = book.once(tier.requests.get)
        + book.for_bytes(tier.retrieval, size_bytes)
        + book.for_bytes(egress, size_bytes);
    age_ms >= u64::from(tier.stay_days_min) * DAY_MS && saved > read + book.once(tier.requests.put)
}
