//! The tier in which incoming replicas are stored: reports its prices to the sending region, chooses where a small
//! replica is written first, and marks replicas in an archive tier as needing a restore.

use std::collections::{BTreeMap, BTreeSet};

use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::placement::{PlacementChange, SetPlacement, TierMove};
use vaultaire_proto::command::replication::ReplicaBytes;
use vaultaire_proto::id::form::MEMBER_BYTES_MAX;
use vaultaire_proto::money::NanoUsd;
use vaultaire_proto::object::selector::VersionSelector;
use vaultaire_proto::policy::actions::PASS_ROLE;
use vaultaire_proto::prices::copying::UploadPrices;
use vaultaire_proto::prices::{Book, Tier};
use vaultaire_proto::region::TierPrice;
use vaultaire_proto::tier_prices::TierPrices;
use vaultaire_proto::{Consistency, ObjectKey};

use super::destination::{Destination, unfit};
use crate::error::Error;
use crate::error::code::Code;
use crate::lookup::{self, Manifest};
use crate::pack_tiers::PackTiers;
use crate::place::tier::TierError;
use crate::regions::owner_permissions;
use crate::{commit, request_id};

/// The price of storing replicas of a class here. Fails if its tier cannot keep them as safely as new objects.
pub async fn price(to: &Destination<'_>, class: &str) -> Result<TierPrice, Error> {
    let (ctx, named) = (to.ctx, to.tier(class).await?);
    let targets = &ctx.settings.targets;
    let tier = named.clone().or_else(|| targets.hot_tier()).unwrap_or_default();
    let policy = to.bucket.copies.unwrap_or_default();
    let copies = match targets.choose_in_tier(&ctx.registry, &tier, &[], policy) {
        Ok(chosen) => chosen.len(),
        Err(TierError::Away { wanted, .. }) => wanted,
        Err(why) if named.is_some() => return Err(unfit(format!("At the destination, {why}."))),
        Err(_) => return Ok(TierPrice { tier, ..TierPrice::default() }),
    };
    let prices = TierPrices::read(&*ctx.catalog, Consistency::Stale).await?;
    let known = prices.of(&tier).and_then(|class| of_copies(&class.book, class.tier(), copies));
    let price = TierPrice { tier, ..known.unwrap_or_default() };

    // A disk takes each blob whole.
    let rows = queries::backends(&*ctx.catalog, Consistency::Stale).await?;
    let is_of_disks = rows
        .iter()
        .any(|row| row.tier() == price.tier && row.node.is_some() && !row.state.is_gone());
    Ok(if is_of_disks { TierPrice { multipart_start: 0, part: 0, ..price } } else { price })
}

fn of_copies(book: &Book, tier: &Tier, copies: usize) -> Option<TierPrice> {
    let copies = i128::try_from(copies).ok()?;
    let all = |amount| book.rounded(amount).and_then(|one: NanoUsd| one.0.checked_mul(copies));
    let all = |amount| all(amount).and_then(|all| u64::try_from(all).ok());
    let monitoring = tier.native.as_ref().map(|native| native.monitoring).unwrap_or_default();
    let beside = book.for_bytes(tier.storage, tier.overhead_bytes)
        + book.for_bytes(book.hot_tier().storage, tier.overhead_hot_bytes)
        + book.once(monitoring);
    let upload = UploadPrices::of(tier.requests);

    Some(TierPrice {
        tier: String::new(),
        gibibyte_month: Some(all(book.for_bytes(tier.storage, 1 << 30))?),
        object_month: all(beside)?,
        billed_bytes_min: tier.billed_bytes_min,
        put: all(book.once(upload.blob))?,
        multipart_start: all(book.once(upload.start))?,
        part: all(book.once(upload.part))?,
    })
}

/// The class in which a single-part replica is stored first. Only the tier mover writes packs, the files that hold
/// many small objects, so a replica that belongs in one starts in the tier of new objects.
pub async fn first_class<'a>(
    to: &Destination<'_>,
    class: &'a str,
    size_bytes: u64,
) -> Result<&'a str, Error> {
    let packing = to.bucket.rules.packing;
    if packing.since.is_none() || size_bytes > MEMBER_BYTES_MAX {
        return Ok(class);
    }

    let Some(tier) = to.tier(class).await? else { return Ok(class) };
    let pack_tiers = PackTiers::read(&*to.ctx.catalog, &to.ctx.settings.targets).await?;
    let is_packed = pack_tiers.of(packing).any(|row| row.name == tier);
    Ok(if is_packed { "" } else { class })
}

/// Whether the bytes of a replica have still to move to their tier.
pub fn is_staged(to: &Destination<'_>, bytes: &ReplicaBytes, tier: &str) -> bool {
    let ReplicaBytes::Whole(blob) = bytes else { return false };
    blob.copies.iter().all(|copy| !to.ctx.settings.targets.is_in_tier(copy.backend, tier))
}

/// Records that a replica needs a restore, if its bytes went to an archive. The tier mover would do so too, but not
/// while moves are paused, and until then the replica could neither be read nor restored.
pub async fn note_archive(
    to: &Destination<'_>,
    (key, version): (&ObjectKey, VersionSelector),
    tier: &str,
) -> Result<(), Error> {
    let (ctx, (_, rows)) = (to.ctx, queries::tiers(&*to.ctx.catalog, Consistency::Stale).await?);
    let class = rows.iter().find(|row| row.name == tier).and_then(|row| row.archive_class());
    let Some(class) = class else { return Ok(()) };
    let version =
        lookup::unauthorized_version(ctx, &to.bucket, key, Some(version), Manifest::LeaveOut)
            .await?;
    // A version that was here before has kept its former bytes.
    let sent = version.tiered.filter(|sent| sent.tier == tier && version.archived.is_none());
    let Some(sent) = sent else { return Ok(()) };
    let tier_move =
        TierMove { transition: sent.transition, finished: false, archive: Some(class.to_owned()) };
    let set = SetPlacement::written(PlacementChange::in_move(Vec::new(), tier_move));

    // The command is rejected if the tier mover was first.
    for operation in set.into_operations(&*ctx.catalog) {
        commit::commit(ctx, ctx.shard(&to.bucket, key), request_id::fresh(), operation).await?;
    }
    Ok(())
}

impl<'a> Destination<'a> {
    /// Checks that this bucket meets the needs of new replication rules, and returns the price of each class.
    pub async fn inspect(
        &self,
        storage_classes: &[String],
        needs_lock: bool,
    ) -> Result<Vec<TierPrice>, Error> {
        if self.acts_as_owner
            && !Box::pin(owner_permissions::may_write(self.ctx, &self.bucket)).await?
        {
            let message = format!(
                "Access Denied: the owner of bucket {} is not allowed to write and delete all its objects in this region. Allow that, or add the rule with {PASS_ROLE} or as an operator.",
                self.bucket.name
            );
            return Err(Error::with(Code::AccessDenied, message));
        }

        if needs_lock {
            self.check_locks()?;
        }
        let mut prices = BTreeMap::new();
        for class in storage_classes.iter().collect::<BTreeSet<_>>() {
            prices.insert(class, price(self, class).await?);
        }
        Ok(storage_classes.iter().filter_map(|class| prices.get(class).cloned()).collect())
    }
}

#[cfg(test)]
mod tests {
    use vaultaire_proto::prices::books;

    use super::*;

    #[test]
    fn every_copy_counts_with_what_an_archive_keeps_beside_it() {
        let book = books::builtin();
        let price = |name, copies| of_copies(&book, &book.tiers[book.tier(name).unwrap()], copies);
        let cold = price("GLACIER_IR", 2).unwrap();
        assert_eq!((cold.gibibyte_month, cold.put), (Some(8_000_000), 40_000));
        assert_eq!((cold.billed_bytes_min, cold.object_month), (128 << 10, 0));
        // 32 KiB at $0.00099, and 8 KiB at $0.023.
        assert_eq!(price("DEEP_ARCHIVE", 1).unwrap().object_month, 206);
    }
}
