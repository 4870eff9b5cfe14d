//! Reconciles the rows of one key of a migrating bucket with the object that was found, or was missing, in the source
//! bucket. The result is an updated row, a stale source object to delete, or an out-of-band write for an operator. An
//! *original* is an object whose data is still in the source bucket.

use super::KeyRows;
use crate::command::migration::Occasion;
use crate::etag::ETag;
use crate::id::VersionId;
use crate::rejection::Rejection;
use crate::row::migration::{self, Fingerprint, OutOfBandWrite, PendingWriteBack};
use crate::row::source_bucket::AdoptionMode;
use crate::state::context::Context;
use crate::state::{pending_write_back, version};

impl KeyRows<'_> {
    pub(super) fn check_unchanged(
        &self,
        head: Option<VersionId>,
        revision: Option<u64>,
    ) -> Result<(), Rejection> {
        let now = (
            self.head.as_ref().map(|head| head.id),
            self.pending_write_back.as_ref().map(|row| row.revision),
        );
        if now == (head, revision) { Ok(()) } else { Err(Rejection::Superseded) }
    }

    pub(super) fn explains(&self, found: Option<&Fingerprint>) -> bool {
        migration::is_explained(self.head.as_ref(), self.pending_write_back.as_ref(), found)
    }

    pub(super) fn observe(
        &self,
        context: &mut Context<'_>,
        found: Option<&Fingerprint>,
        occasion: Occasion,
    ) -> Result<(), Rejection> {
        match occasion {
            Occasion::Doubt => self.doubt(context, found),
            Occasion::Forwarded { etag } => self.take_forwarded(context, found, etag),
            Occasion::Unlisted => return self.take_unlisted(context, found),
            Occasion::StoreWins | Occasion::ClusterWins => {
                return self.resolve(context, found, occasion);
            }
        }
        Ok(())
    }

    /// Handles a suspected difference. The former data of a changed original is gone, so its row is updated at once.
    /// Any other object is left as it is.
    fn doubt(&self, context: &mut Context<'_>, found: Option<&Fingerprint>) {
        if self.explains(found) {
            return self.refresh_class(context, found);
        }
        let is_forwarded = self.mode == AdoptionMode::Indexing && self.pending_write_back.is_none();
        if is_forwarded || self.is_original() {
            self.follow(context, found, false);
        }
        if !is_forwarded {
            pending_write_back::put_out_of_band_write(
                context,
                self.bucket,
                &OutOfBandWrite { key: self.key.clone(), found: found.cloned() },
            );
        }
    }

    fn refresh_class(&self, context: &mut Context<'_>, found: Option<&Fingerprint>) {
        if let (Some(mut head), Some(found)) =
            (self.head.clone().filter(|_| self.is_original()), found)
        {
            head.attributes.storage_class.clone_from(&found.storage_class);
            version::set_head(context, self.bucket, self.key, Some(&head));
        }
    }

    /// A forwarded write that began before the cutover may end after it. If the key has changed here by then, the
    /// write is not acknowledged, and its object in the source bucket becomes stale.
    fn take_forwarded(
        &self,
        context: &mut Context<'_>,
        found: Option<&Fingerprint>,
        etag: Option<ETag>,
    ) {
        let is_written = |found: Option<&Fingerprint>| found.map(|found| found.etag) == etag;
        if pending_write_back::out_of_band_write(context.tables, self.bucket, self.key)
            .is_some_and(|row| is_written(row.found.as_ref()))
        {
            pending_write_back::remove_out_of_band_write(context, self.bucket, self.key);
        }
        if self.explains(found) {
            return;
        }
        if self.is_original()
            || self.pending_write_back.is_none() && self.mode != AdoptionMode::Finishing
        {
            return self.follow(context, found, false);
        }
        match found.filter(|_| is_written(found)) {
            Some(found) => pending_write_back::leave(context, self.bucket, self.key, found.clone()),
            None => self.doubt(context, found),
        }
    }

    /// Makes the rows what they would be if the object had been indexed: it is current, unless a client has
    /// replaced it. Whatever the rows already know of the source bucket stays, so nothing deleted comes back.
    fn take_unlisted(
        &self,
        context: &mut Context<'_>,
        found: Option<&Fingerprint>,
    ) -> Result<(), Rejection> {
        if self.mode == AdoptionMode::Finishing {
            return Err(Rejection::NotDue);
        }

        let is_known = self.is_original()
            || self.pending_write_back.as_ref().is_some_and(PendingWriteBack::has_remains)
            || pending_write_back::out_of_band_write(context.tables, self.bucket, self.key)
                .is_some();
        match found.filter(|_| !is_known) {
            None => {}
            Some(found) if self.head.is_some() => {
                pending_write_back::leave(context, self.bucket, self.key, found.clone());
            }
            Some(_) => self.follow(context, found, false),
        }
        Ok(())
    }

    /// Applies an operator's decision on an out-of-band write. The decision applies only to the object that was
    /// reported.
    fn resolve(
        &self,
        context: &mut Context<'_>,
        found: Option<&Fingerprint>,
        decision: Occasion,
    ) -> Result<(), Rejection> {
        let Some(out_of_band_write) =
            pending_write_back::out_of_band_write(context.tables, self.bucket, self.key)
        else {
            return Ok(());
        };
        let is_claimed =
            self.pending_write_back.as_ref().is_some_and(|row| row.is_claimed(context.now));
        if is_claimed || self.mode == AdoptionMode::Finishing {
            return Err(Rejection::NotDue);
        }
        pending_write_back::remove_out_of_band_write(context, self.bucket, self.key);
        let reported = found.filter(|found| {
            out_of_band_write.found.is_some_and(|reported| reported.is_same(found))
        });
        match reported.filter(|_| !self.explains(found) && !self.is_original()) {
            None => self.doubt(context, found),
            Some(_) if decision == Occasion::StoreWins => self.follow(context, found, false),
            Some(found) => pending_write_back::leave(context, self.bucket, self.key, found.clone()),
        }
        Ok(())
    }
}
