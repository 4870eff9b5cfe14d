//! Claims, which allow only one worker at a time to change a key in the source bucket of a migration. If the outcome
//! of a worker's request is unknown, the next worker waits until that request can no longer be in flight.

use super::KeyRows;
use crate::command::migration::CLAIM_MS_MIN;
use crate::etag::ETag;
use crate::id::VersionId;
use crate::planted::{self, PlantedFault};
use crate::rejection::Rejection;
use crate::row::migration::Fingerprint;
use crate::state::context::Context;
use crate::state::{pending_write_back, rows, upload, version};

impl KeyRows<'_> {
    pub(super) fn claim(
        &self,
        context: &mut Context<'_>,
        revision: u64,
        found: Option<&Fingerprint>,
        returning: Option<ETag>,
    ) -> Result<(), Rejection> {
        let row = self
            .pending_write_back
            .as_ref()
            .filter(|row| row.revision == revision && self.explains(found));
        let row = row.ok_or(Rejection::Superseded)?;
        let is_allowed = match self.mode.is_rolling_back() {
            true => {
                let head = self.head.clone().map(|head| version::with_parts(context.tables, head));
                returning == head.as_ref().map(upload::unencrypted_etag)
            }
            false => {
                let is_due = row.due <= context.now
                    && rows::pending_write_back::totals(context.tables, self.bucket)
                        .out_of_band_writes
                        == 0;
                self.mode.is_owned() && returning.is_none() && !self.is_original() && is_due
            }
        };
        if !is_allowed || row.is_claimed(context.now) && !planted::is(PlantedFault::ClaimIgnored) {
            return Err(Rejection::NotDue);
        }
        let due = context.now.plus_ms(context.settings.drain_ms.max(CLAIM_MS_MIN));
        pending_write_back::update(context, self.bucket, self.key, |row| {
            (row.claim, row.due) = (Some(revision), due);
            // For an object whose data is still in the source bucket, only the tags are written back.
            if !self.is_original() {
                (row.stale_object, row.returning) = (found.cloned(), returning);
            }
        });
        Ok(())
    }

    pub(super) fn release(
        &self,
        context: &mut Context<'_>,
        claim: u64,
        found: Option<&Fingerprint>,
        returned: Option<(VersionId, &[(String, String)])>,
    ) -> Result<(), Rejection> {
        self.pending_write_back
            .as_ref()
            .filter(|row| row.claim == Some(claim))
            .ok_or(Rejection::Superseded)?;
        let is_home = self.head.as_ref().zip(found).is_some_and(|(head, found)| {
            returned == Some((head.id, &head.attributes.tags))
                && found.size_bytes == head.size_bytes
        });
        if is_home && self.mode.is_rolling_back() {
            self.follow(context, found, true);
            return Ok(());
        }
        pending_write_back::update(context, self.bucket, self.key, |row| {
            (row.claim, row.returning) = (None, None);
            row.stale_object = found.filter(|_| !self.is_original()).cloned();
        });
        Ok(())
    }
}
