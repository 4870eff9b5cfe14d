//! Applies the move of an *original*, an object whose data is still in the source bucket of a migration, to one of
//! the cluster's tiers. As in `transition.rs`, a concurrent overwrite or DELETE wins.

use super::KeyRows;
use crate::command::CreateUpload;
use crate::command::migration::upload_of_move;
use crate::object::archived::Archived;
use crate::object::guards::Guards;
use crate::object::{Attributes, Body, Checksum, Part, Version};
use crate::rejection::Rejection;
use crate::row::BlobOwner;
use crate::row::migration::Fingerprint;
use crate::row::source_bucket::AdoptionMode;
use crate::state::context::Context;
use crate::state::{
    blob, garbage, guard, migration_changes, pending_write_back, rows, underway, upload, version,
};

impl KeyRows<'_> {
    /// The original, if this transition is its last.
    fn moving(&self, transition: u64) -> Result<&Version, Rejection> {
        let is_moving = |head: &&Version| {
            head.tiered.as_ref().is_some_and(|sent| sent.transition == transition)
        };
        self.head
            .as_ref()
            .filter(|head| head.is_original())
            .filter(is_moving)
            .ok_or(Rejection::Superseded)
    }

    pub(super) fn begin_move(
        &self,
        context: &mut Context<'_>,
        transition: u64,
        attributes: &Attributes,
    ) -> Result<(), Rejection> {
        let owner = self.moving(transition)?.owner;
        let (target, id) = (
            migration_changes::target(self.bucket, self.key),
            upload_of_move(context.group, self.bucket, self.key, transition),
        );
        if upload::find(context.tables, &target, id).is_err() {
            upload::open(
                context,
                &CreateUpload {
                    target,
                    owner,
                    attributes: attributes.clone(),
                    checksum: None,
                    policy_facts: String::new(),
                },
                id,
            );
        }
        Ok(())
    }

    /// The moving original with all metadata that was read from the source bucket, but without its data.
    pub(super) fn described(
        &self,
        transition: u64,
        attributes: &Attributes,
        checksum: Option<&Checksum>,
        archive: Option<&str>,
    ) -> Option<Version> {
        let original = self.moving(transition).ok().filter(|_| self.mode == AdoptionMode::Owned)?;
        let tags = if pending_write_back::needs_write_back(original) {
            &original.attributes.tags
        } else {
            &attributes.tags
        };

        // Once the row has the locks, clients may have changed them.
        let has_own_locks = self.is_versioned && !original.has_unread_locks();
        let locks = if has_own_locks { &original.attributes.guards } else { &attributes.guards };
        let guards = Guards {
            retention: locks.retention,
            legal_hold: locks.legal_hold,
            ..attributes.guards.clone()
        };

        Some(Version {
            attributes: Attributes { tags: tags.clone(), guards, ..attributes.clone() },
            checksum: checksum.cloned(),
            archived: archive
                .map(|class| Archived { storage_class: class.to_owned(), restore: None }),
            place_epoch: original.place_epoch.saturating_add(1),
            ..original.clone()
        })
    }

    pub(super) fn finish_move(
        &self,
        context: &mut Context<'_>,
        described: Option<Version>,
        whole: Option<&Part>,
    ) -> Result<(), Rejection> {
        let Self { bucket, key, .. } = *self;
        whole.map_or(Ok(()), |part| guard::new_bytes(context, &part.blob))?;
        let fits = |original: &Version| {
            whole.is_none_or(|part| part.blob.content_bytes() == original.size_bytes)
        };
        let Some(original) = described.filter(fits) else {
            whole.inspect(|part| garbage::discard_new(context, &part.blob));
            return Err(Rejection::Superseded);
        };
        let mut moved = Version { body: self.body(context, &original, whole)?, ..original.clone() };
        // All originals of one command have the same id, so that cannot name the parts of one.
        moved.replication.manifest = version::manifest_name(context, moved.id, &moved.body);
        underway::end(context, &moved);
        version::update(context, bucket, key, &moved);
        let stale_object = migration_changes::forget_original(context, bucket, key, &original);
        if let Some(stale_object) = stale_object.filter(|_| !self.is_versioned) {
            pending_write_back::leave(context, bucket, key, stale_object);
            pending_write_back::update(context, bucket, key, |row| row.is_moved = true);
        }
        Ok(())
    }

    /// Attaches the copied data to the version. Changes nothing if it fails.
    fn body(
        &self,
        context: &mut Context<'_>,
        original: &Version,
        whole: Option<&Part>,
    ) -> Result<Body, Rejection> {
        let Self { bucket, key, .. } = *self;
        let owner = BlobOwner::Version { bucket, key: key.clone(), version: original.id };
        if let Some(part) = whole {
            blob::make_live(context, &part.blob, &owner);
            // Copying and verification treat the ETag of a single-part body as its MD5.
            return Ok(match part.md5 == original.etag.md5 {
                true => Body::Whole(part.blob.clone()),
                false => Body::Parts(vec![part.clone()]),
            });
        }
        let transition = original.tiered.as_ref().map_or(0, |sent| sent.transition);
        let id = upload_of_move(context.group, bucket, key, transition);
        let (_, parts) = upload::take_parts(
            context,
            &migration_changes::target(bucket, key),
            id,
            original.etag.parts,
            original.size_bytes,
        )?;
        parts.iter().for_each(|part| blob::set_owner(context, &part.blob, &owner));
        Ok(version::body_of_parts(context, parts))
    }

    /// Undoes a move. Only a migrating bucket allows it, since one that is finishing takes no new originals.
    pub(super) fn revert(
        &self,
        context: &mut Context<'_>,
        revision: u64,
        found: &Fingerprint,
    ) -> Result<(), Rejection> {
        let Self { bucket, key, .. } = *self;
        let (Some(moved), Some(row)) = (&self.head, &self.pending_write_back) else {
            return Err(Rejection::Superseded);
        };
        let is_stale_object =
            row.stale_object.as_ref().is_some_and(|stale_object| stale_object.is_same(found));
        if row.revision != revision || !row.is_moved || !is_stale_object {
            return Err(Rejection::Superseded);
        }
        // While the key is claimed, a DELETE may still reach the source bucket.
        if self.mode != AdoptionMode::Owned || row.is_claimed(context.now) {
            return Err(Rejection::NotDue);
        }

        self.follow(context, Some(found), true);

        // Clients may have changed the tags since the move.
        if let Some(mut original) = version::head(context.tables, bucket, key) {
            original.attributes.tags.clone_from(&moved.attributes.tags);
            original.body = Body::Original { is_retagged: true, has_unread_locks: false };
            version::set_head(context, bucket, key, Some(&original));
            pending_write_back::update(context, bucket, key, |_| {});
        }

        rows::pending_write_back::count(context, bucket, |all| {
            all.refusals = all.refusals.saturating_add(1);
            all.refusal = format!("{:?}: its copy here was damaged; move it again", key.as_str());
        });
        Ok(())
    }

    pub(super) fn stay(
        &self,
        context: &mut Context<'_>,
        transition: u64,
        reason: &str,
    ) -> Result<(), Rejection> {
        let original = self.moving(transition)?;
        migration_changes::drop_parts(context, self.bucket, self.key, original);
        underway::end(context, original);
        let unsent = Version { tiered: None, ..original.clone() };
        version::update(context, self.bucket, self.key, &unsent);
        rows::pending_write_back::count(context, self.bucket, |all| {
            all.refusals = all.refusals.saturating_add(1);
            all.refusal = format!("{:?}: {reason}", self.key.as_str());
        });
        Ok(())
    }
}
