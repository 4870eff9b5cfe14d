//! Finds the other damaged members of a pack, which is one file that holds many small blobs. One fault often affects
//! all members. Without this check, health would show no problem once the one reported member is replaced.
//!
//! Packs in clouds are left to the scrub, since their providers charge for each read.

use std::collections::BTreeMap;
use std::ops::Range;

use vaultaire_cluster::error::Error;
use vaultaire_cluster::runtime::throttle::Throttle;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::id::form::BlobForm;
use vaultaire_proto::object::Location;
use vaultaire_proto::row::{BlobRow, BlobState};
use vaultaire_proto::{BlobKey, Catalog, Consistency};
use vaultaire_storage::backends::disk::pack;

use crate::backends::blob_check::{CopyStatus, UnresponsiveBackends};
use crate::backends::condition::is_on_disk;
use crate::data::DataContext;
use crate::repair::{PAGE, copy_checks};

/// Keys that were issued at the same moment can be out of order by up to this count.
const DISORDER_MAX: u64 = 128;

/// Limits how long one step delays other repairs.
const PACKS_PER_STEP: usize = 16;

/// The scrub finds the damage in further packs.
const UNCHECKED_MAX: usize = 10_000;

#[derive(Debug, Default)]
pub struct PackChecks {
    /// The packs that await their check, each with a member that was replaced.
    unchecked: BTreeMap<Location, Location>,
}

impl PackChecks {
    pub fn note_replaced(&mut self, context: &DataContext, copy: Location) {
        if is_on_disk(&context.registry, copy) && self.unchecked.len() < UNCHECKED_MAX {
            self.unchecked.insert(pack_of(copy), copy);
        }
    }

    pub fn unchecked(&self) -> usize {
        self.unchecked.len()
    }

    /// Checks some packs, and returns their damaged members. Known members are not read again.
    pub async fn step(
        &mut self,
        context: &DataContext,
        throttle: &Throttle,
        is_known: impl Fn(&Location) -> bool,
    ) -> Vec<Location> {
        let DataContext { targets, registry, .. } = context;

        // The rebuild or the drain replaces all copies of such a disk.
        let down = targets.down();
        self.unchecked.retain(|pack, _| {
            is_on_disk(registry, *pack)
                && !down.contains(&pack.backend)
                && !targets.is_failing(pack.backend)
        });

        let reachable =
            self.unchecked.values().filter(|copy| targets.is_reachable(registry, copy.backend));
        let due = Vec::from_iter(reachable.take(PACKS_PER_STEP).copied());
        let unresponsive = UnresponsiveBackends::default();
        let mut damaged = Vec::new();

        for copy in due {
            match damaged_members(context, throttle, &unresponsive, copy, &is_known).await {
                Ok(members) => {
                    self.unchecked.remove(&pack_of(copy));
                    damaged.extend(members);
                }
                Err(error) => {
                    tracing::debug!(?copy, %error, "a pack is checked again later");
                    break;
                }
            }
        }
        damaged
    }
}

async fn damaged_members(
    context: &DataContext,
    throttle: &Throttle,
    unresponsive: &UnresponsiveBackends,
    replaced: Location,
    is_known: &impl Fn(&Location) -> bool,
) -> Result<Vec<Location>, Error> {
    let catalog = context.proposer.catalog();
    let cluster = catalog.cluster().cluster;
    let retention = context.retention().await?;
    let mut damaged = Vec::new();

    for (member, row) in members(catalog, replaced).await? {
        let is_needed = matches!(row.state, BlobState::Live(_))
            || retention.is_some_and(|retention| retention.covers(member, &row));
        if !is_needed || member == replaced || is_known(&member) {
            continue;
        }

        throttle.take(row.size_bytes).await;
        let backends = (&*context.registry, unresponsive);
        match copy_checks::check(backends, cluster, member, &row, true).await {
            CopyStatus::NoAnswer { why } | CopyStatus::NotAsked { why } => {
                return Err(Error::Problem(why));
            }
            status if status.suggests_damage() => damaged.push(member),
            _ => {}
        }
    }
    Ok(damaged)
}

/// The location of the pack that holds a copy. It is equal for all members of one pack.
pub fn pack_of(copy: Location) -> Location {
    match copy.key.form {
        BlobForm::Single => with_number(copy, pack::counts(copy.key.seq).start),
        BlobForm::Pack | BlobForm::Member(_) => copy.stored(),
    }
}

/// Identifies the file in which a disk stores a copy.
pub fn file_of(copy: Location, size_bytes: u64) -> Location {
    if size_bytes <= pack::MEMBER_BYTES_MAX { pack_of(copy) } else { copy.stored() }
}

fn with_number(copy: Location, seq: u64) -> Location {
    Location { key: BlobKey { seq, form: BlobForm::Single, ..copy.key }, ..copy }
}

/// The sequence number of `other` in the write epoch of `copy`. `None`: it is in another epoch or on another backend.
fn count_in_epoch(copy: Location, other: Location) -> Option<u64> {
    (with_number(copy, 0) == with_number(other, 0)).then(|| BlobKey::count_in(other.key.seq))
}

async fn members(catalog: &dyn Catalog, copy: Location) -> Result<Vec<(Location, BlobRow)>, Error> {
    if copy.key.form != BlobForm::Single {
        return Ok(queries::pack_members(catalog, Consistency::Stale, copy.stored()).await?);
    }

    let counts = pack::counts(copy.key.seq);
    let mut after = position_before(catalog, copy, &counts).await?;
    let mut members = Vec::new();

    loop {
        let page =
            queries::blobs(catalog, Consistency::Stale, copy.key.shard, Some(after), PAGE).await?;
        if page.is_empty() {
            return Ok(members);
        }

        for (other, row) in page {
            let count = count_in_epoch(copy, other);
            let Some(count) = count.filter(|count| *count < counts.end + DISORDER_MAX) else {
                return Ok(members);
            };

            after = other;
            if counts.contains(&count)
                && other.key.form == BlobForm::Single
                && row.size_bytes <= pack::MEMBER_BYTES_MAX
            {
                members.push((other, row));
            }
        }
    }
}

/// Finds a scan position before the pack's members. Rows can be read only forwards, and a write epoch may have 100,000,
/// so this steps back by growing distances.
async fn position_before(
    catalog: &dyn Catalog,
    copy: Location,
    counts: &Range<u64>,
) -> Result<Location, Error> {
    let mut distance = PAGE as u64;

    while let Some(index) = copy.key.acknowledged().checked_sub(distance) {
        let position = with_number(copy, BlobKey::number(0, index));
        let next =
            queries::blobs(catalog, Consistency::Stale, copy.key.shard, Some(position), 1).await?;

        let count = next.first().and_then(|(other, _)| count_in_epoch(copy, *other));
        if count.is_some_and(|count| count + DISORDER_MAX <= counts.start) {
            return Ok(position);
        }
        distance *= 4;
    }
    Ok(queries::predecessor(with_number(copy, 0)))
}
