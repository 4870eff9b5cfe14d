//! `tier move --wait`: waits for the moves of a request, and checks where the objects went.

use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::{ListItem, ListVersions, queries};
use vaultaire_proto::command::shard_of;
use vaultaire_proto::object::selector::VersionSelector;
use vaultaire_proto::object::{Version, VersionEntry};
use vaultaire_proto::row::Transition;
use vaultaire_proto::row::source_bucket::AdoptionMode;
use vaultaire_proto::{GroupId, ObjectKey, VersionId};
use vaultaire_runtime::grpc::streams;

use super::{ATTEMPTS_MAX, FRESH, POLL_INTERVAL, ProgressSender, Selection, Tally, TierTransfer};
use crate::data::suspension;

/// How many transitions or versions are read at once.
const PAGE: usize = 1000;

/// Identifies a selected version in eight bytes, since a prefix can select millions.
pub(super) fn fingerprint(key: &ObjectKey, version: VersionId) -> u64 {
    xxhash_rust::xxh3::xxh3_64(&[&version.to_bytes(), key.as_str().as_bytes()].concat())
}

/// The selected versions that later requests have redirected to other tiers.
#[derive(Default)]
struct Redirected {
    count: u64,
    /// A key, and the tier that it goes to.
    example: Option<(ObjectKey, String)>,
    /// Whether an object was sent to the requested tier again, in a move that was not awaited.
    has_new_moves: bool,
    /// How many selected versions still exist, wherever they are.
    existing: usize,
}

impl TierTransfer {
    /// Returns when the selected objects are in the tier. A move also ends when another command, a
    /// lifecycle rule or a tiering plan redirects it, so the objects are read again afterwards.
    pub(super) async fn wait(
        &self,
        selection: &Selection,
        tally: &mut Tally,
        progress: &ProgressSender,
    ) -> Result<(), Error> {
        tally.selected.sort_unstable();
        tally.selected.dedup();

        for _ in 0..ATTEMPTS_MAX {
            self.wait_for_ranges(selection, tally, progress).await?;
            if progress.is_closed() {
                return Ok(());
            }

            let search = streams::unless_left(progress, self.find_redirected(selection, tally));
            let Some(redirected) = search.await.transpose()? else { return Ok(()) };
            let Redirected { count, example, has_new_moves, existing } = redirected;
            tally.counts.deleted_objects = tally.selected.len().saturating_sub(existing) as u64;

            self.ensure_not_rolled_back().await?;
            if let Some((key, tier)) = example {
                return Err(Error::Unmet(format!(
                    "{count} object(s) are not in {}, because another command, a lifecycle rule or \
                     a tiering plan moved them elsewhere, such as {:?} to {tier}; run the \
                     command again to override that, with --version-id for a noncurrent version",
                    self.tier,
                    key.as_str()
                )));
            }
            if !has_new_moves {
                return Ok(());
            }
        }

        Err(Error::Unmet("other requests keep moving these objects; try again later".to_owned()))
    }

    /// The rollback of a migration removes the bucket's rows, and its moves with them.
    async fn ensure_not_rolled_back(&self) -> Result<(), Error> {
        if self.bucket.rules.adoption.is_none() {
            return Ok(());
        }

        let bucket = queries::bucket_by_id(self.ctx.proposer.catalog(), FRESH, self.bucket.id);
        match bucket.await?.map(|bucket| bucket.rules.adoption) {
            Some(
                None | Some(AdoptionMode::Owned | AdoptionMode::Finishing | AdoptionMode::Finished),
            ) => Ok(()),
            Some(Some(_)) | None => Err(Error::Unmet(format!(
                "the migration of {} was rolled back, so its objects stay in the source bucket; \
                 `vaultaire adopt status` shows its state",
                self.bucket.name
            ))),
        }
    }

    /// Reads noncurrent versions too, because a selected version may have been overwritten.
    async fn find_redirected(
        &self,
        selection: &Selection,
        tally: &mut Tally,
    ) -> Result<Redirected, Error> {
        let prefix = match selection {
            Selection::One(key, _) => key.to_string(),
            Selection::Many(prefix) => prefix.clone(),
        };
        let mut list =
            ListVersions { bucket: self.bucket.id, prefix, limit: PAGE, ..ListVersions::default() };
        let mut found = Redirected::default();

        loop {
            let page = queries::list_versions(self.ctx.proposer.catalog(), FRESH, list.clone());
            let page = page.await?;
            let is_last = !page.truncated || page.items.is_empty();

            for item in page.items {
                let ListItem::Entry(listed) = item else { continue };
                if matches!(selection, Selection::One(key, _) if *key != listed.key) {
                    return Ok(found);
                }

                list.key_marker = listed.key.to_string();
                list.version_marker = Some(VersionSelector::Id(listed.entry.id()));
                if let VersionEntry::Object(version) = &listed.entry {
                    self.check_destination(&listed.key, version, tally, &mut found);
                }
            }
            if is_last {
                return Ok(found);
            }
        }
    }

    fn check_destination(
        &self,
        key: &ObjectKey,
        version: &Version,
        tally: &mut Tally,
        found: &mut Redirected,
    ) {
        let is_selected = tally.selected.binary_search(&fingerprint(key, version.id)).is_ok();
        found.existing += usize::from(is_selected);

        let Some(tiered) = version.tiered.as_ref().filter(|_| is_selected) else { return };

        if tiered.tier == self.tier {
            let shard = shard_of(self.bucket.id, key, self.ctx.proposer.catalog().cluster().shards);
            found.has_new_moves |= tally.include(shard, tiered.transition);
        } else {
            found.count += 1;
            found.example.get_or_insert_with(|| (key.clone(), tiered.tier.clone()));
        }
    }

    /// Waits until no move of this request is queued.
    async fn wait_for_ranges(
        &self,
        selection: &Selection,
        tally: &mut Tally,
        progress: &ProgressSender,
    ) -> Result<(), Error> {
        loop {
            let mut left = 0_u64;
            for (shard, range) in &tally.ranges {
                left = left.saturating_add(self.count_left(selection, *shard, *range).await?);
            }
            tally.counts.left_objects = left;
            if left == 0 || progress.send(Ok(tally.counts)).await.is_err() {
                return Ok(());
            }
            self.check_source().await?;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Counts the selected objects among a shard's transitions from `first` to `last`. Beyond one page,
    /// the count is an estimate.
    async fn count_left(
        &self,
        selection: &Selection,
        shard: GroupId,
        (first, last): (u64, u64),
    ) -> Result<u64, Error> {
        let is_selected = |row: &Transition| {
            let has_key = match selection {
                Selection::One(key, _) => row.key == *key,
                Selection::Many(prefix) => row.key.as_str().starts_with(prefix),
            };
            has_key && row.bucket == self.bucket.id && row.tier == self.tier
        };

        let mut after = first.saturating_sub(1);
        loop {
            let catalog = self.ctx.proposer.catalog();
            let found = queries::transitions(catalog, FRESH, shard, after, PAGE).await?;
            let mut in_range = found.rows.iter().filter(|(number, _)| *number <= last);
            let ours = in_range.clone().map(|(_, row)| row).filter(|row| is_selected(row));
            ours.clone().try_for_each(suspension::ensure_not_suspended)?;

            let ours = ours.count() as u64;
            match in_range.next_back().filter(|_| found.rows.len() == PAGE) {
                None => return Ok(ours),
                Some((number, _)) if ours == 0 => after = *number,
                Some(_) if ours == PAGE as u64 => return Ok(found.underway.objects),
                Some(_) => return Ok(ours),
            }
        }
    }
}
