//! What becomes of an object that was seen at the origin, or missed there.

use super::KeyRows;
use crate::command::custody::Occasion;
use crate::etag::ETag;
use crate::id::VersionId;
use crate::rejection::Rejection;
use crate::row::custody::{self, Deviation, Fingerprint, Stray};
use crate::row::origin::AdoptionMode;
use crate::state::context::Context;
use crate::state::{deviation, version};

impl KeyRows<'_> {
    pub(super) fn check_unchanged(
        &self,
        head: Option<VersionId>,
        revision: Option<u64>,
    ) -> Result<(), Rejection> {
        let now = (
            self.head.as_ref().map(|head| head.id),
            self.deviation.as_ref().map(|row| row.revision),
        );
        if now == (head, revision) { Ok(()) } else { Err(Rejection::Superseded) }
    }

    pub(super) fn explains(&self, found: Option<&Fingerprint>) -> bool {
        custody::is_explained(self.head.as_ref(), self.deviation.as_ref(), found)
    }

    pub(super) fn sight(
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

    /// The former bytes of an original are gone, so its row follows at once. Anything else is left as it is.
    fn doubt(&self, context: &mut Context<'_>, found: Option<&Fingerprint>) {
        if self.explains(found) {
            return self.refresh_class(context, found);
        }
        let is_forwarded = self.mode == AdoptionMode::Indexing && self.deviation.is_none();
        if is_forwarded || self.is_original() {
            self.follow(context, found, false);
        }
        if !is_forwarded {
            deviation::put_stray(
                context,
                self.bucket,
                &Stray { key: self.key.clone(), found: found.cloned() },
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

    /// A write that began before the bucket was owned may end after that. If the key has changed here by then, the
    /// write is not acknowledged, and its object goes.
    fn take_forwarded(
        &self,
        context: &mut Context<'_>,
        found: Option<&Fingerprint>,
        etag: Option<ETag>,
    ) {
        let is_written = |found: Option<&Fingerprint>| found.map(|found| found.etag) == etag;
        if deviation::stray(context.tables, self.bucket, self.key)
            .is_some_and(|row| is_written(row.found.as_ref()))
        {
            deviation::remove_stray(context, self.bucket, self.key);
        }
        if self.explains(found) {
            return;
        }
        if self.is_original() || self.deviation.is_none() && self.mode != AdoptionMode::Parting {
            return self.follow(context, found, false);
        }
        match found.filter(|_| is_written(found)) {
            Some(found) => deviation::leave(context, self.bucket, self.key, found.clone()),
            None => self.doubt(context, found),
        }
    }

    /// Makes the rows what they would be if the object had been indexed: it is current, unless a client has
    /// replaced it. Whatever the rows already know of the origin stays, so nothing deleted comes back.
    fn take_unlisted(
        &self,
        context: &mut Context<'_>,
        found: Option<&Fingerprint>,
    ) -> Result<(), Rejection> {
        if self.mode == AdoptionMode::Parting {
            return Err(Rejection::NotDue);
        }

        let is_known = self.is_original()
            || self.deviation.as_ref().is_some_and(Deviation::has_remains)
            || deviation::stray(context.tables, self.bucket, self.key).is_some();
        match found.filter(|_| !is_known) {
            None => {}
            Some(found) if self.head.is_some() => {
                deviation::leave(context, self.bucket, self.key, found.clone());
            }
            Some(_) => self.follow(context, found, false),
        }
        Ok(())
    }

    /// The decision counts only for the object that was reported.
    fn resolve(
        &self,
        context: &mut Context<'_>,
        found: Option<&Fingerprint>,
        decision: Occasion,
    ) -> Result<(), Rejection> {
        let Some(stray) = deviation::stray(context.tables, self.bucket, self.key) else {
            return Ok(());
        };
        let is_claimed = self.deviation.as_ref().is_some_and(|row| row.is_claimed(context.now));
        if is_claimed || self.mode == AdoptionMode::Parting {
            return Err(Rejection::NotDue);
        }
        deviation::remove_stray(context, self.bucket, self.key);
        let reported =
            found.filter(|found| stray.found.is_some_and(|reported| reported.is_same(found)));
        match reported.filter(|_| !self.explains(found) && !self.is_original()) {
            None => self.doubt(context, found),
            Some(_) if decision == Occasion::StoreWins => self.follow(context, found, false),
            Some(found) => deviation::leave(context, self.bucket, self.key, found.clone()),
        }
        Ok(())
    }
}
