//! Repairs a blob from a disk that was declared lost but is readable after all. The disk may hold a live copy, or the
//! old copy of a moved blob (the source of its move). The metadata keeps both until another copy is known to be intact,
//! so declaring a disk lost destroys nothing.

use vaultaire_cluster::error::Error;
use vaultaire_cluster::runtime::throttle::Throttle;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::object::{Blob, Location};
use vaultaire_proto::row::move_source::MoveSource;
use vaultaire_proto::row::{BlobOwner, BlobRow, BlobState, CopyPolicy};
use vaultaire_proto::{BackendId, Consistency};
use vaultaire_router::place::plan::BackendStates;
use vaultaire_storage::registry::Registry;

use crate::backends::blob_copy::CopyError;
use crate::backends::blob_label;
use crate::backends::condition::{CopyCondition, inspect};
use crate::data::DataContext;
use crate::repair::blob_repair::{BlobRepair, RepairOutcome};

const FRESH: Consistency = Consistency::Linearizable;

/// An attempt is repeated if the blob or its copies changed meanwhile.
const ATTEMPTS_MAX: usize = 3;

const NO_TARGET: &str = "no backend can store it: add one to its tier, or make one writable";

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Recovery {
    /// The blob has an intact copy elsewhere, or was deleted.
    NotNeeded,
    Copied,
    Failed(String),
}

pub struct LostCopies<'call> {
    pub context: &'call DataContext,
    pub throttle: &'call Throttle,
    /// A separate registry with only the lost disk, so that no other code can use that disk.
    pub disk: &'call Registry,
}

/// A live blob whose bytes may be on the lost disk.
struct Wanted {
    blob: Blob,
    owner: BlobOwner,
    /// One of its live copies: the one on the lost disk, unless that is the source of a move.
    copy: Location,
    moved_from: Option<MoveSource>,
}

/// Where a new copy goes, and its relation to an existing one.
struct Placement {
    to: BackendId,
    beside: Location,
    replaces: bool,
}

impl LostCopies<'_> {
    /// `source` is a live copy on the lost disk, or the source of a move there.
    pub async fn recover(&self, source: Location) -> Result<Recovery, Error> {
        for _ in 0..ATTEMPTS_MAX {
            let Some(wanted) = self.find(source).await? else { return Ok(Recovery::NotNeeded) };
            if let Some(outcome) = self.attempt(source, wanted).await? {
                return Ok(outcome);
            }
        }
        Ok(Recovery::Failed("its copies keep changing; run the command again".to_owned()))
    }

    async fn find(&self, source: Location) -> Result<Option<Wanted>, Error> {
        let catalog = self.context.proposer.catalog();
        let shard = source.key.shard;

        let (blob, moved_from) = match queries::blob_of(catalog, FRESH, shard, source).await? {
            Some(blob) => (blob, None),
            None => {
                let stored = vec![source.stored()];
                let (_, successors) = queries::successors(catalog, FRESH, shard, stored).await?;
                let found = successors.into_iter().find(|one| one.source.location == source);
                let Some(successor) = found else { return Ok(None) };
                (successor.blob, Some(successor.source))
            }
        };

        let first = blob.copies.first().copied();
        let copy = first.filter(|_| moved_from.is_some()).unwrap_or(source);
        let owner = match (&moved_from, queries::blob_row(catalog, FRESH, copy).await?) {
            (Some(MoveSource { bucket, key, version, .. }), _) => {
                BlobOwner::Version { bucket: *bucket, key: key.clone(), version: *version }
            }
            (None, Some(BlobRow { state: BlobState::Live(owner), .. })) => owner,
            (None, _) => return Ok(None),
        };
        Ok(Some(Wanted { blob, owner, copy, moved_from }))
    }

    /// None: the new copy was not recorded.
    async fn attempt(&self, source: Location, wanted: Wanted) -> Result<Option<Recovery>, Error> {
        let Self { context, throttle, .. } = *self;
        let shard = source.key.shard;
        let rows = queries::shard_backends(context.proposer.catalog(), FRESH, shard).await?;
        let states = BackendStates::of(&rows);
        let repair = BlobRepair {
            context,
            throttle,
            fetcher: None,
            shard,
            copy: wanted.copy,
            owner: wanted.owner.clone(),
            states: &states,
        };
        let Some(placements) = self.placements(&repair, &wanted).await? else {
            return Ok(Some(Recovery::NotNeeded));
        };

        let mut problem = NO_TARGET.to_owned();
        for Placement { to, beside, replaces } in placements {
            match repair.copy_from(self.disk, &wanted.blob, source, to).await {
                Ok(lease) => {
                    // Repair could not verify a new copy in an archive, and would keep the lost one.
                    let removed =
                        Vec::from_iter(replaces.then_some(beside).into_iter().chain([source]));
                    let outcome = repair.commit_copy(&wanted.blob, to, lease, &removed).await?;
                    return Ok((outcome == RepairOutcome::Moved).then_some(Recovery::Copied));
                }
                Err(CopyError::Source(error)) if error.is_not_found() => {
                    return Ok(Some(Recovery::Failed("it is missing from the directory".into())));
                }
                Err(CopyError::Source(error)) => {
                    return Ok(Some(Recovery::Failed(error.to_string())));
                }
                Err(CopyError::Other(error)) => problem = error.to_string(),
            }
        }
        Ok(Some(Recovery::Failed(problem)))
    }

    /// The places to try for a new copy, in order. None: the blob needs no new copy.
    async fn placements(
        &self,
        repair: &BlobRepair<'_>,
        wanted: &Wanted,
    ) -> Result<Option<Vec<Placement>>, Error> {
        let Wanted { blob, moved_from, .. } = wanted;
        let states = repair.states;
        let is_gone = |copy: &Location| states.gone.contains(&copy.backend);

        // Garbage collection also accepts the size of a moved blob in an archive.
        let size_suffices =
            |copy| moved_from.as_ref().is_some_and(|source| !source.corrupt_copies.contains(copy));

        let mut placements = Vec::new();
        for other in blob.copies.iter().filter(|other| !is_gone(other)) {
            match inspect(self.context, self.throttle, blob, *other).await {
                CopyCondition::Good => return Ok(None),
                CopyCondition::Archived if size_suffices(other) => return Ok(None),
                CopyCondition::Unknown(_) => {}
                _ if states.leaving.contains(&other.backend) => {}
                // This copy is replaced in place: its backend may be the only one left, and cannot hold a second copy.
                CopyCondition::Archived
                | CopyCondition::Damaged(_)
                | CopyCondition::Unreadable(_) => {
                    placements.push(Placement {
                        to: other.backend,
                        beside: *other,
                        replaces: true,
                    });
                }
            }
        }

        if let Some(to) = self.free_backend(wanted).await? {
            placements.push(Placement { to, beside: wanted.copy, replaces: is_gone(&wanted.copy) });
        }
        Ok(Some(placements))
    }

    /// A backend without a copy: of the blob's tier, or else of the tier for new objects. An archived
    /// version stays in its tier.
    async fn free_backend(&self, wanted: &Wanted) -> Result<Option<BackendId>, Error> {
        let DataContext { proposer, registry, targets, .. } = self.context;
        let rows = queries::backends(proposer.catalog(), FRESH).await?;
        let tier =
            rows.iter().find(|row| row.id == wanted.copy.backend).map(|row| row.tier().to_owned());

        let version = blob_label::version_of(proposer.catalog(), FRESH, &wanted.owner).await?;
        let is_archived = version.is_some_and(|version| version.archived.is_some());
        let fallback = targets.hot_tier().filter(|_| !is_archived);

        // Asking for one backend more than the blob has copies yields a free one, unless the tier is too small.
        let held: Vec<BackendId> = wanted.blob.copies.iter().map(|copy| copy.backend).collect();
        let count_max = u32::try_from(held.len()).unwrap_or(0).saturating_add(1);
        let mut candidates = tier.iter().chain(&fallback).flat_map(|tier| {
            (1..=count_max).flat_map(move |count| {
                let copies = CopyPolicy { count, ..CopyPolicy::default() };
                targets.choose_in_tier(registry, tier, &[], copies).unwrap_or_default()
            })
        });
        Ok(candidates.find(|backend| !held.contains(backend)))
    }
}
