//! `tier move --wait`: waits for the moves of a request, and checks where the objects went.

use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::shard_of;
use vaultaire_proto::object::{Version, VersionEntry};
use vaultaire_proto::row::Transition;
use vaultaire_proto::{GroupId, ObjectKey};

use super::{ATTEMPTS_MAX, FRESH, POLL_INTERVAL, ProgressSender, Selection, Tally, TierTransfer};
use crate::buckets::object_pages::ObjectPages;
use crate::data::parking;

/// How many transitions are counted at once.
const PAGE: usize = 1000;

/// The selected objects that other requests have moved since this one.
#[derive(Default)]
struct Redirected {
    count: u64,
    /// A key, and the tier that it goes to.
    example: Option<(ObjectKey, String)>,
    /// Whether an object was sent to the requested tier again, in a move that was not awaited.
    has_new_moves: bool,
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
        for _ in 0..ATTEMPTS_MAX {
            self.wait_for_ranges(selection, tally, progress).await?;
            if progress.is_closed() {
                return Ok(());
            }

            let Redirected { count, example, has_new_moves } =
                self.find_redirected(selection, tally).await?;
            if let Some((key, tier)) = example {
                return Err(Error::Unmet(format!(
                    "{count} object(s) are not in {}, because another command, a lifecycle rule or \
                     a tiering plan moved them elsewhere, such as {:?} to {tier}; run the \
                     command again to override that",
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

    async fn find_redirected(
        &self,
        selection: &Selection,
        tally: &mut Tally,
    ) -> Result<Redirected, Error> {
        let catalog = self.ctx.proposer.catalog();
        let mut found = Redirected::default();

        match selection {
            Selection::One(key, selector) => {
                let entry =
                    queries::version(catalog, FRESH, self.bucket.id, key.clone(), *selector);
                if let Some(version) = entry.await?.and_then(VersionEntry::object) {
                    self.check_destination(key, &version, tally, &mut found);
                }
            }
            Selection::Many(prefix) => {
                let mut pages = ObjectPages::new(self.bucket.id, prefix.clone());
                while let Some(objects) = pages.next(catalog).await? {
                    for object in objects {
                        self.check_destination(&object.key, &object.version, tally, &mut found);
                    }
                }
            }
        }
        Ok(found)
    }

    fn check_destination(
        &self,
        key: &ObjectKey,
        version: &Version,
        tally: &mut Tally,
        found: &mut Redirected,
    ) {
        let is_selected = version.modified <= tally.newest_modified;
        let Some(tiered) = version.tiered.as_ref().filter(|_| is_selected) else { return };

        if tiered.tier == self.tier {
            let shard = shard_of(self.bucket.id, key, self.ctx.proposer.catalog().cluster().shards);
            found.has_new_moves |= tally.include(shard, tiered.transition);
        } else {
            found.count += 1;
            found.example.get_or_insert_with(|| (key.clone(), tiered.tier.clone()));
        }
    }

    /// Waits until no object of this request is on its way any more.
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
            self.check_origin().await?;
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
            ours.clone().try_for_each(parking::ensure_not_parked)?;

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
