//! Repairs a blob from its copy on a lost disk that can be read after all. The metadata keeps that copy
//! until another one is known to be intact, so declaring a disk lost destroys nothing.

use vaultaire_cluster::error::Error;
use vaultaire_cluster::runtime::throttle::Throttle;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::PutCopy;
use vaultaire_proto::object::{Blob, Location};
use vaultaire_proto::row::{BlobOwner, CopyPolicy};
use vaultaire_proto::{BackendId, Consistency};
use vaultaire_storage::registry::Registry;

use crate::backends::blob_copy::CopyError;
use crate::backends::blob_label;
use crate::backends::condition::{CopyCondition, inspect};
use crate::data::DataContext;
use crate::repair::backend_states;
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
    /// Holds only the lost disk, so that nothing else can use it.
    pub disk: &'call Registry,
    /// The name of the lost backend.
    pub tier: &'call str,
}

impl LostCopies<'_> {
    pub async fn recover(&self, copy: Location, owner: &BlobOwner) -> Result<Recovery, Error> {
        for _ in 0..ATTEMPTS_MAX {
            if let Some(outcome) = self.attempt(copy, owner).await? {
                return Ok(outcome);
            }
        }
        Ok(Recovery::Failed("its copies keep changing; run the command again".to_owned()))
    }

    /// None: the new copy was not recorded.
    async fn attempt(&self, copy: Location, owner: &BlobOwner) -> Result<Option<Recovery>, Error> {
        let Self { context, throttle, .. } = *self;
        let catalog = context.proposer.catalog();
        let shard = copy.key.shard;
        let Some(blob) = queries::blob_of(catalog, FRESH, shard, copy).await? else {
            return Ok(Some(Recovery::NotNeeded));
        };
        let states = backend_states(&queries::shard_backends(catalog, FRESH, shard).await?);

        // Each entry is a copy to replace, and the backend for the new one. A corrupt copy is replaced
        // in place, because its backend may be the only one left, and takes no second copy.
        let mut replacements = Vec::new();
        for other in blob.copies.iter().filter(|other| !states.gone.contains(&other.backend)) {
            match inspect(context, throttle, &blob, *other).await {
                CopyCondition::Good | CopyCondition::Archived => {
                    return Ok(Some(Recovery::NotNeeded));
                }
                CopyCondition::Damaged(_) | CopyCondition::Unreadable(_)
                    if !states.leaving.contains(&other.backend) =>
                {
                    replacements.push((*other, other.backend));
                }
                CopyCondition::Damaged(_)
                | CopyCondition::Unreadable(_)
                | CopyCondition::Unknown(_) => {}
            }
        }
        replacements.extend(self.new_place(&blob, owner).await?.map(|to| (copy, to)));

        let repair = BlobRepair {
            context,
            throttle,
            fetcher: None,
            paid_drops: None,
            shard,
            copy,
            owner: owner.clone(),
            states: &states,
        };
        let mut problem = NO_TARGET.to_owned();
        for (beside, to) in replacements {
            match repair.copy_from(self.disk, &blob, copy, to).await {
                Ok(lease) => {
                    let put = PutCopy { blob, beside, replaces: true };
                    let outcome = repair.commit(put, to, lease).await?;
                    return Ok((outcome == RepairOutcome::Moved).then_some(Recovery::Copied));
                }
                Err(CopyError::Source(error)) => {
                    let why = if error.is_not_found() {
                        "it is missing from the directory".to_owned()
                    } else {
                        error.to_string()
                    };
                    return Ok(Some(Recovery::Failed(why)));
                }
                Err(CopyError::Other(error)) => problem = error.to_string(),
            }
        }
        Ok(Some(Recovery::Failed(problem)))
    }

    /// A backend without a copy: of the lost one's tier, or else of the tier for new objects. An archived
    /// version stays in its tier.
    async fn new_place(&self, blob: &Blob, owner: &BlobOwner) -> Result<Option<BackendId>, Error> {
        let DataContext { proposer, registry, targets, .. } = self.context;
        let version = blob_label::version_of(proposer.catalog(), FRESH, owner).await?;
        let is_archived = version.is_some_and(|version| version.archived.is_some());
        let fallback = targets.hot_tier().filter(|_| !is_archived);

        let held: Vec<BackendId> = blob.copies.iter().map(|copy| copy.backend).collect();
        let tiers = [self.tier].into_iter().chain(fallback.as_deref());
        let mut candidates = tiers.flat_map(|tier| {
            // Among one more backend than the blob has copies, one is free. A small tier has fewer.
            let counts = 1..=u32::try_from(held.len()).unwrap_or(0).saturating_add(1);
            counts.flat_map(move |count| {
                let copies = CopyPolicy { count, ..CopyPolicy::default() };
                targets.choose_in_tier(registry, tier, &[], copies).unwrap_or_default()
            })
        });
        Ok(candidates.find(|backend| !held.contains(backend)))
    }
}
