//! Reconciles the rows of one key of a migrating bucket with its *history*: the versions and delete markers that the
//! versioned source bucket has for the key. An *original* is a version whose data is still in the source bucket.

use std::collections::BTreeMap;

use super::import::{self, Import};
use super::{KeyRows, count_new};
use crate::command::migration::{Occasion, VersionsChange};
use crate::id::VersionId;
use crate::id::order::RANK_MAX;
use crate::object::guards::Retention;
use crate::object::replication::ReplicationState;
use crate::object::{Body, Version, VersionEntry};
use crate::rejection::Rejection;
use crate::row::history::{self, SourceVersion};
use crate::row::migration::OutOfBandWrite;
use crate::row::source_bucket::AdoptionMode;
use crate::state::context::Context;
use crate::state::{guard, key, pending_write_back, release, rows, unlink, version};
use crate::time::TimeMs;

/// How a history at the source differs from the rows.
struct Difference<'a> {
    /// The versions that were never imported, the newest first.
    unknown: Vec<&'a SourceVersion>,
    /// The originals that the source no longer has.
    missing: Vec<VersionEntry>,
}

impl KeyRows<'_> {
    pub(super) fn change_versions(
        &self,
        context: &mut Context<'_>,
        change: &VersionsChange,
    ) -> Result<(), Rejection> {
        let Self { bucket, owner, key, .. } = *self;
        let is_before_cutover = matches!(change, VersionsChange::Replace { .. });
        if is_before_cutover == self.mode.is_owned() {
            return Err(Rejection::Superseded);
        }

        match change {
            VersionsChange::Replace { digest, found, has_locks } => {
                let import = Import { bucket, owner, key, has_locks: *has_locks };
                replace(context, &import, *digest, found)
            }
            VersionsChange::Compare { found, has_locks, occasion } => {
                let import = Import { bucket, owner, key, has_locks: *has_locks };
                self.compare(context, &import, found, *occasion)
            }
            VersionsChange::SetLocks { version: id, retention, legal_hold } => {
                self.set_locks(context, *id, *retention, *legal_hold);
                Ok(())
            }
            VersionsChange::Revert { version: id } => self.revert_version(context, *id),
        }
    }

    fn set_locks(
        &self,
        context: &mut Context<'_>,
        id: VersionId,
        retention: Option<Retention>,
        legal_hold: bool,
    ) {
        let Some(former) = version::by_id(context.tables, self.bucket, self.key, id) else {
            return;
        };

        let mut locked = former.clone();
        let guards = &mut locked.attributes.guards;
        if let Body::Original { is_retagged, has_unread_locks: true } = former.body {
            locked.body = Body::Original { is_retagged, has_unread_locks: false };
            guards.retention = retention;
            guards.legal_hold = legal_hold;
        } else {
            guards.legal_hold |= former.lacks_source_hold(legal_hold);

            let own = guards.retention.filter(|own| own.until > context.now);
            let stricter = retention.filter(|new| {
                former.lacks_source_retention(*new, context.now)
                    && own.is_none_or(|own| new.covers(own))
            });
            guards.retention = stricter.or(guards.retention);
        }

        if locked != former {
            version::update(context, self.bucket, self.key, &locked);
        }
    }

    fn compare(
        &self,
        context: &mut Context<'_>,
        import: &Import<'_>,
        found: &[SourceVersion],
        occasion: Occasion,
    ) -> Result<(), Rejection> {
        import::check_history(found)?;
        let difference = self.difference(context, found);
        let is_out_of_band =
            pending_write_back::out_of_band_write(context.tables, self.bucket, self.key).is_some();
        // A bucket that is finishing takes no new originals.
        let is_finishing = self.mode == AdoptionMode::Finishing;

        match occasion {
            Occasion::Doubt | Occasion::Forwarded { .. } => self.report(context, &difference),
            Occasion::Unlisted if difference.unknown.is_empty() => {}
            Occasion::Unlisted
                if is_out_of_band || self.is_changed_directly(context, found, &difference) =>
            {
                self.report(context, &difference);
            }
            Occasion::StoreWins | Occasion::ClusterWins if !is_out_of_band => {}
            Occasion::Unlisted | Occasion::StoreWins | Occasion::ClusterWins if is_finishing => {
                return Err(Rejection::NotDue);
            }
            Occasion::Unlisted => {
                // Writes after the cutover follow the decision about the current version.
                let is_kept =
                    found.first().and_then(|current| self.entry(context, current)).is_some();
                let mut unlisted = difference.unknown;
                unlisted.retain(|unknown| is_kept || !self.is_after_cutover(context, unknown));
                self.add_unlisted(context, import, found, &unlisted);
            }
            Occasion::StoreWins => self.keep_source(context, import, found, &difference)?,
            Occasion::ClusterWins => {
                self.drop_missing(context, &difference);
                difference.unknown.iter().for_each(|unknown| import.ignore(context, unknown));
            }
        }
        Ok(())
    }

    fn difference<'a>(&self, context: &Context<'_>, found: &'a [SourceVersion]) -> Difference<'a> {
        let is_known = |listed: &SourceVersion| {
            let present = self.entry(context, listed).as_ref().and_then(SourceVersion::of);
            let row_key = key::removed_import(self.bucket, self.key, listed.lookup_id());
            let removed: Option<SourceVersion> = rows::get(context.tables, &row_key);
            present.into_iter().chain(removed).any(|known| known.is_same(listed))
        };
        let unknown = found.iter().filter(|listed| !is_known(listed)).collect();

        let by_name = BTreeMap::from_iter(found.iter().map(|listed| (listed.name(), listed)));
        let mut missing = import::entries(context.tables, self.bucket, self.key);
        missing.retain(|entry| {
            let is_original = matches!(entry, VersionEntry::Object(object) if object.is_original());
            let is_listed = SourceVersion::of(entry).is_some_and(|expected| {
                by_name.get(expected.name()).is_some_and(|listed| listed.is_same(&expected))
            });
            is_original && !is_listed
        });

        Difference { unknown, missing }
    }

    /// Whether the current version of a key that the source does not list is an out-of-band write. The first
    /// lookup of a key imports its current version, so another one later is a change, whatever its date.
    fn is_changed_directly(
        &self,
        context: &Context<'_>,
        found: &[SourceVersion],
        difference: &Difference<'_>,
    ) -> bool {
        let Some(current) = found.first() else { return false };
        let was_imported = !import::entries(context.tables, self.bucket, self.key).is_empty();

        difference.unknown.first() == Some(&current)
            && (was_imported || self.is_after_cutover(context, current))
    }

    /// False for a delete marker, because a HEAD may not return its date.
    fn is_after_cutover(&self, context: &Context<'_>, listed: &SourceVersion) -> bool {
        let cutover = rows::pending_write_back::totals(context.tables, self.bucket).cutover;
        listed.fingerprint().zip(cutover).is_some_and(|(object, time)| !object.is_older_than(time))
    }

    /// The entry that has the id of a version at the source.
    fn entry(&self, context: &Context<'_>, listed: &SourceVersion) -> Option<VersionEntry> {
        version::find(context.tables, self.bucket, self.key, listed.selector())
    }

    fn report(&self, context: &mut Context<'_>, difference: &Difference<'_>) {
        if difference.unknown.is_empty() && difference.missing.is_empty() {
            return pending_write_back::remove_out_of_band_write(context, self.bucket, self.key);
        }

        let found = difference.unknown.first().and_then(|newest| newest.fingerprint());
        pending_write_back::put_out_of_band_write(
            context,
            self.bucket,
            &OutOfBandWrite { key: self.key.clone(), found },
        );
    }

    /// Adds versions that the source does not list, below everything that clients have written.
    fn add_unlisted(
        &self,
        context: &mut Context<'_>,
        import: &Import<'_>,
        found: &[SourceVersion],
        unlisted: &[&SourceVersion],
    ) {
        let Some(current) = found.first() else { return };
        let latest = import::latest_time(context, self.bucket);

        for &unknown in unlisted {
            if self.entry(context, unknown).is_some() {
                // A client has replaced the null version.
                import.ignore(context, unknown);
            } else if unknown == current {
                import.put(context, latest, RANK_MAX, unknown);
            } else {
                let above = self.entry(context, current).and_then(|entry| entry.id().time());
                let time = unknown.modified.min(latest).min(above.unwrap_or(latest));
                import.put(context, time, 0, unknown);
            }
        }
        import::update_head(context, self.bucket, self.key);
    }

    /// Adds the versions that were written directly to the source as the newest ones. An unknown version
    /// below a known one was only unlisted.
    fn keep_source(
        &self,
        context: &mut Context<'_>,
        import: &Import<'_>,
        found: &[SourceVersion],
        difference: &Difference<'_>,
    ) -> Result<(), Rejection> {
        let pairs = found.iter().zip(&difference.unknown);
        let newer = pairs.take_while(|(listed, unknown)| listed.id == unknown.id).count();
        let (written, unlisted) = difference.unknown.split_at(newer);

        let time = TimeMs(context.now.0.saturating_sub(1));
        let newest = version::newest_id(context.tables, self.bucket, self.key);
        if newest.and_then(VersionId::time) >= Some(time) {
            return Err(Rejection::NotDue);
        }
        for unknown in written {
            let replaced = self.entry(context, unknown).and_then(VersionEntry::object);
            if let Some(replaced) = replaced.filter(|object| !object.is_original()) {
                guard::check_removal(&replaced, context.now, false)?;
            }
        }

        self.drop_missing(context, difference);
        self.add_unlisted(context, import, found, unlisted);
        for (rank, unknown) in (1_u64..).zip(written.iter().rev()) {
            if let Some(replaced) = self.entry(context, unknown) {
                unlink::remove_entry(context, self.bucket, self.key, &replaced);
            }
            import.put(context, time, rank, unknown);
            import::update_head(context, self.bucket, self.key);
        }
        Ok(())
    }

    /// Resolves an out-of-band write. The bytes of a missing original exist nowhere, whichever side is kept.
    fn drop_missing(&self, context: &mut Context<'_>, difference: &Difference<'_>) {
        for entry in &difference.missing {
            import::discard(context, self.bucket, self.key, entry);
        }
        pending_write_back::remove_out_of_band_write(context, self.bucket, self.key);
    }

    /// The version keeps its tags and locks, which clients may have changed since the move.
    fn revert_version(&self, context: &mut Context<'_>, id: VersionId) -> Result<(), Rejection> {
        let Self { bucket, key, .. } = *self;
        if self.mode != AdoptionMode::Owned {
            return Err(Rejection::NotDue);
        }
        let moved = version::by_id(context.tables, bucket, key, id)
            .filter(|object| id.is_imported() && !object.is_original())
            .ok_or(Rejection::Superseded)?;

        release::version_as(context, bucket, &moved, true);
        let locks = moved.replication.locks.clone();
        let original = Version {
            body: Body::Original { is_retagged: true, has_unread_locks: false },
            compression_saved_bytes: 0,
            place_epoch: moved.place_epoch.saturating_add(1),
            tiered: None,
            archived: None,
            replication: ReplicationState { locks, ..ReplicationState::default() },
            ..moved
        };
        version::update(context, bucket, key, &original);
        count_new(context, bucket, 1, original.size_bytes);

        rows::pending_write_back::count(context, bucket, |all| {
            all.refusals = all.refusals.saturating_add(1);
            all.refusal = format!("{:?}: its copy here was damaged; move it again", key.as_str());
        });
        Ok(())
    }
}

fn replace(
    context: &mut Context<'_>,
    import: &Import<'_>,
    digest: u64,
    found: &[SourceVersion],
) -> Result<(), Rejection> {
    import::check_history(found)?;
    let present = import::entries(context.tables, import.bucket, import.key);
    let present_digest = history::digest(&history::of_entries(&present));

    // A repeat must succeed, because a rejection tells its proposer that another one follows the key.
    if present_digest != digest && present_digest != history::digest(found) {
        return Err(Rejection::Superseded);
    }
    import.replace(context, &present, found);
    Ok(())
}
