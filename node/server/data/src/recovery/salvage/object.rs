//! Decides whether one key is salvaged (re-created from blobs whose metadata was lost), and from which blobs.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::object::VersionEntry;
use vaultaire_proto::row::{Bucket, Versioning};
use vaultaire_proto::site::entry::SiteEntry;
use vaultaire_proto::site::membership::SiteView;
use vaultaire_proto::{Consistency, ObjectKey, TimeMs, VersionId};
use vaultaire_router::salvage::{Destination, FoundBlob};
use vaultaire_router::sites;
use vaultaire_runtime::admin;
use vaultaire_storage::envelope::WriteKind;

use super::access::AccessCheck;
use super::candidates::{Blobs, Candidate, Candidates, Content, Form, MAY_BE_ABORTED};
use super::{Search, known_parts};
use crate::recovery::RecoveryContext;
use crate::verify::imported;

const FRESH: Consistency = Consistency::Linearizable;
const EXISTS: &str = "an object with this key exists";
const CHOOSE: &str = "choose with --content";

/// The most contents of one key that an answer lists.
const LISTED_MAX: usize = 100;

/// The most tombstones of one key that are examined, newest first.
const TOMBSTONES_MAX: usize = 32;

/// The node that took an upload may have a later clock than the one that gave the version its ID.
const CLOCK_DIFFERENCE_MS: u64 = 1000;

enum SalvageOutcome {
    Salvaged,
    /// The key has a later state than its blobs, so nothing is missing.
    Superseded(String),
    /// The newest content of the key exists only in blobs without a catalog row.
    Unrecovered(String),
}

pub(super) struct Salvage<'run> {
    pub ctx: &'run RecoveryContext,
    pub bucket: &'run Bucket,
    pub request: &'run admin::SalvageRequest,
    pub search: &'run Search,
    pub access: AccessCheck,
    /// Why the source of a migration is unavailable. It is not asked again in this run.
    pub source_outage: OnceLock<String>,
}

/// The present state of a key.
struct KeyState {
    current: Option<VersionEntry>,
    /// Why it is not known whether the source of a migration has the key.
    source_failure: Option<String>,
}

impl Salvage<'_> {
    /// `None`: the request names a content that this key does not have.
    pub async fn answer(
        &self,
        key: &ObjectKey,
        mut found: Candidates,
    ) -> Result<Option<admin::SalvageResponse>, Error> {
        // An id is unique only among the contents of one key.
        if self.is_chosen() && key.as_str() != self.request.prefix {
            return Ok(None);
        }

        known_parts::add(self.ctx, (self.bucket.id, key), &mut found).await?;
        let contents = found.contents();
        let state = self.read_state(key).await?;
        let Some(content) = self.select(&contents, &state) else { return Ok(None) };
        if content.newest().written_ms < self.request.written_since_ms {
            return Ok(None);
        }

        // A repeated restore also finds the blobs that the earlier salvage wrote.
        let is_upload = |one: &&Content| one.newest().write_kind() != WriteKind::Salvage;
        let has_several = contents.iter().filter(is_upload).count() > 1;

        let outcome = if !self.is_chosen() && may_be_refused(content.newest(), &state, has_several)
        {
            SalvageOutcome::Unrecovered(format!(
                "its last write was conditional, and may have been refused: keep the key as it is, or {CHOOSE}"
            ))
        } else if self.request.unambiguous_only && has_several {
            SalvageOutcome::Unrecovered(
                "it has several contents, which can be versions or refused uploads".to_owned(),
            )
        } else {
            self.salvage(key, state, &found, content).await?
        };
        let (refusal, is_unrecovered) = match outcome {
            SalvageOutcome::Salvaged => (String::new(), false),
            SalvageOutcome::Superseded(why) => (why, false),
            SalvageOutcome::Unrecovered(why) => (why, true),
        };
        let listed = contents.iter().take(LISTED_MAX).map(|one| admin::SalvageContent {
            id: one.id.clone(),
            size_bytes: one.content_bytes(),
            written_ms: one.newest().written_ms,
            parts: one.parts(),
            began_ms: one.began_ms(),
            gap: one.gap.clone().unwrap_or_default(),
        });

        Ok(Some(admin::SalvageResponse {
            key: key.to_string(),
            size_bytes: content.stored_bytes(),
            written_ms: content.newest().written_ms,
            refusal,
            is_unverified: !content.has_checksums(),
            is_unrecovered,
            content_id: content.id.clone(),
            contents: listed.collect(),
        }))
    }

    /// Whether the operator has chosen a content, in which case an uncertain order does not matter.
    fn is_chosen(&self) -> bool {
        !self.request.content_id.is_empty()
    }

    async fn read_state(&self, key: &ObjectKey) -> Result<KeyState, Error> {
        let catalog = self.ctx.proposer.catalog();
        let read =
            || queries::version_without_parts(catalog, FRESH, self.bucket.id, key.clone(), None);

        let current = read().await?;
        if current.is_some() || self.bucket.rules.adoption.is_none() {
            return Ok(KeyState { current, source_failure: None });
        }

        let source_failure = self.discover(key).await.err();
        Ok(KeyState { current: read().await?, source_failure })
    }

    /// During a migration, a key that the source does not list has no row until a request needs it.
    async fn discover(&self, key: &ObjectKey) -> Result<(), String> {
        if let Some(why) = self.source_outage.get() {
            return Err(why.clone());
        }

        let Err(error) = self.ctx.salvager.discover(self.bucket, key).await else { return Ok(()) };
        if error.status().is_server_error() {
            self.source_outage.get_or_init(|| error.message().to_owned());
        }
        Err(error.message().to_owned())
    }

    fn select<'found>(
        &self,
        contents: &'found [Content],
        state: &KeyState,
    ) -> Option<&'found Content> {
        if self.is_chosen() {
            return contents.iter().find(|content| content.id == self.request.content_id);
        }

        // The date of a copy from a migration must not hide a client's write.
        let written = contents.iter().find(|content| !content.newest().is_migrated());
        let may_be_missing = |content: &&Content| {
            state.current.as_ref().is_some_and(|current| {
                imported::is_imported(current) || content.newest().written_ms > current.modified().0
            })
        };
        written.filter(may_be_missing).or(contents.first())
    }

    async fn salvage(
        &self,
        key: &ObjectKey,
        KeyState { current, source_failure }: KeyState,
        found: &Candidates,
        content: &Content,
    ) -> Result<SalvageOutcome, Error> {
        let Self { bucket, request, .. } = *self;

        // Every salvage in a replicated bucket needs `allow_stale`, so there it undoes a deletion only for an exactly
        // named key.
        let may_undelete = request.allow_stale
            && (key.as_str() == request.prefix || !self.is_replicated(content.newest()).await?);
        if let Some(outcome) = self.compare(found, content, current.as_ref(), may_undelete) {
            return Ok(outcome);
        }

        if !may_undelete
            && !self.is_chosen()
            && let Some(why) = self.possible_deletion(key, content).await?
        {
            let why = format!("{why}; --allow-stale salvages it if the command names this key");
            return Ok(SalvageOutcome::Unrecovered(why));
        }

        if let Some(failure) = source_failure.filter(|_| !request.allow_stale) {
            return Ok(SalvageOutcome::Unrecovered(format!(
                "the source bucket may have this key, and cannot be checked ({failure}); if the \
                 source is lost, --allow-stale salvages it"
            )));
        }

        let pieces = match self.usable_copies(found, content) {
            Ok(pieces) => pieces,
            Err(why) => return Ok(SalvageOutcome::Unrecovered(why)),
        };
        if !request.allow_stale
            && let Some(place) = self.place_of_newer(content.newest()).await?
        {
            let why = format!("newer content may be in {place}; --allow-stale salvages this one");
            return Ok(SalvageOutcome::Unrecovered(why));
        }

        if !request.accept_access
            && let Some(risk) = self.access.risk(bucket, content.newest())
        {
            return Ok(SalvageOutcome::Unrecovered(format!(
                "other users may be able to read it: {risk}. Review or restrict access, and then pass --accept-access"
            )));
        }

        let replaced = current.and_then(VersionEntry::object).map(|current| current.etag);
        let was_versioned = content.newest().bucket().is_some_and(|then| then.is_versioned);
        if replaced.is_some() && was_versioned && bucket.versioning != Versioning::Enabled {
            let why = "its bucket had versioning; enable versioning first, so that the existing object is kept";
            return Ok(SalvageOutcome::Unrecovered(why.to_owned()));
        }

        self.create(Destination { bucket, key, replaced }, content, pieces).await
    }

    /// Why the content may have been deleted, although its key has no delete marker.
    async fn possible_deletion(
        &self,
        key: &ObjectKey,
        content: &Content,
    ) -> Result<Option<&'static str>, Error> {
        // Read first: once the site is complete, it has all tombstones.
        let awaits_sites = self.awaits_other_sites().await?;

        if self.may_be_deleted(key, content).await? {
            Ok(Some("this or a later version was deleted by its version ID"))
        } else if awaits_sites && self.is_replicated(content.newest()).await? {
            Ok(Some("this site is still receiving the objects and deletions of the other sites"))
        } else {
            Ok(None)
        }
    }

    async fn awaits_other_sites(&self) -> Result<bool, Error> {
        let SiteView { membership, entries } = sites::members(self.ctx.proposer.catalog()).await?;
        let mut members = entries.iter().filter_map(SiteEntry::member);

        Ok(membership.is_some_and(|own| {
            own.is_filling && members.any(|site| site.name != own.name && !site.is_pending)
        }))
    }

    /// Whether a tombstone may be for this content. Labels lack the version ID, so the times are compared.
    async fn may_be_deleted(&self, key: &ObjectKey, content: &Content) -> Result<bool, Error> {
        let catalog = self.ctx.proposer.catalog();
        let shard = content.newest().location.key.shard;
        let start = Some((key.clone(), VersionId::from_bytes([u8::MAX; VersionId::ENCODED_LEN])));
        let newest =
            queries::tombstones(catalog, FRESH, shard, self.bucket.id, start, TOMBSTONES_MAX)
                .await?;

        let earliest = TimeMs(content.began_ms().saturating_sub(CLOCK_DIFFERENCE_MS));
        Ok(newest.iter().any(|tombstone| {
            tombstone.key == *key
                && !tombstone.removal.is_of_marker()
                && tombstone.version.time() >= Some(earliest)
        }))
    }

    /// Compares the content with the key's present state. `None`: that state is no reason to skip the key.
    fn compare(
        &self,
        found: &Candidates,
        content: &Content,
        current: Option<&VersionEntry>,
        may_undelete: bool,
    ) -> Option<SalvageOutcome> {
        let newest = content.newest();
        let current = current?;
        if !self.is_chosen() && newest.may_be_newer_than_import(current) {
            return Some(SalvageOutcome::Unrecovered(format!(
                "a client may have written it to the cluster, and the date of the source bucket's \
                 version or delete marker does not show which is newer: {CHOOSE}"
            )));
        }

        // The entry may also be from an earlier salvage, so the blob does not count as superseded.
        let has_later_date = newest.written_ms > current.modified().0;
        let may_be_older = newest.is_migrated() && !imported::is_imported(current);
        if !self.is_chosen() && has_later_date && may_be_older {
            return Some(SalvageOutcome::Unrecovered(format!(
                "it is a copy from a migration, and only the source's clock says that it is newer \
                 than the key's present state: keep that state, or {CHOOSE}"
            )));
        }

        let current = match current {
            VersionEntry::Object(current) => current,
            VersionEntry::DeleteMarker(_) if may_undelete || self.is_chosen() => {
                return None;
            }
            VersionEntry::DeleteMarker(marker) => {
                let why =
                    "it was deleted later; --allow-stale salvages it if the command names this key";
                // Timestamps from another store may be rounded to whole seconds.
                let is_tie = marker.id.is_imported() && marker.modified.0 == newest.written_ms;
                let is_deleted = marker.modified.0 > newest.written_ms || is_tie;
                return is_deleted.then(|| SalvageOutcome::Superseded(why.to_owned()));
            }
        };

        if self.is_chosen() {
            let why = format!("{EXISTS}; --replace-older overwrites it with the chosen content");
            return (!self.request.replace_older).then_some(SalvageOutcome::Unrecovered(why));
        }

        if current.is_original() && newest.written_ms == current.modified.0 {
            let why = "this is a copy from a migration, and the metadata expects the object in the \
                source bucket: move it again. Only if the source no longer has it, pass \
                --replace-older, which recreates it without its metadata and tags";
            return (!self.request.replace_older)
                .then(|| SalvageOutcome::Unrecovered(why.to_owned()));
        }

        let is_equal = !newest.may_differ_from(current, self.ctx.proposer.clock().now());
        if !newest.is_newer_than(current) {
            let is_assembled = content.form != Form::Whole
                && !found.has_several_uploads()
                && u64::from(current.etag.parts) == content.parts()
                && current.size_bytes == content.content_bytes();
            if is_assembled || is_equal {
                return Some(SalvageOutcome::Superseded(EXISTS.to_owned()));
            }
            return Some(SalvageOutcome::Superseded(format!(
                "{EXISTS}, whose content may differ; if an earlier salvage created it, this blob may be NEWER: {CHOOSE}"
            )));
        }

        if content.form == Form::Upload {
            Some(SalvageOutcome::Unrecovered(format!(
                "{EXISTS} ({} bytes), and {MAY_BE_ABORTED}: keep the object, or {CHOOSE}",
                current.size_bytes
            )))
        } else if is_equal {
            // Replacing an object with the same bytes would only lose its headers and tags.
            Some(SalvageOutcome::Superseded(EXISTS.to_owned()))
        } else if self.request.replace_older {
            None
        } else {
            let why = format!("{EXISTS} and is OLDER; --replace-older overwrites it");
            Some(SalvageOutcome::Unrecovered(why))
        }
    }

    /// The copies of each piece, or why the object cannot be recreated from them.
    fn usable_copies<'found>(
        &self,
        found: &Candidates,
        content: &'found Content,
    ) -> Result<Vec<Vec<&'found Candidate>>, String> {
        if !self.is_chosen() {
            if let Some(gap) = &content.gap {
                return Err(format!("{gap}: if its client skipped that number, {CHOOSE}"));
            }
            if let Some(doubt) = found.doubt(content) {
                return Err(format!("{doubt}: {CHOOSE}"));
            }
            if content.form != Form::Whole && !self.request.assemble_parts {
                let why = "its multipart upload may be incomplete; --assemble-parts joins the parts that were found";
                return Err(why.to_owned());
            }
        }

        content.pieces.iter().map(Blobs::copies_of_newest).collect()
    }

    async fn create(
        &self,
        to: Destination<'_>,
        content: &Content,
        pieces: Vec<Vec<&Candidate>>,
    ) -> Result<SalvageOutcome, Error> {
        let mut trusted = Vec::new();
        for copies in pieces {
            let copies = if self.request.validate_only {
                copies.into_iter().map(found_blob).collect()
            } else {
                self.trusted(copies).await
            };
            if copies.is_empty() {
                let why = "its copies differ or cannot be read, and no checksum tells which one is intact";
                return Ok(SalvageOutcome::Unrecovered(why.to_owned()));
            }
            trusted.push(copies);
        }

        let created = match content.form {
            _ if self.request.validate_only => self.ctx.salvager.check(to, &trusted[0]).await,
            Form::Whole => self.ctx.salvager.make_object(to, &trusted.concat()).await,
            Form::CompletedUpload | Form::Upload => self.ctx.salvager.assemble(to, &trusted).await,
        };
        match created {
            Ok(()) => Ok(SalvageOutcome::Salvaged),
            Err(error) if error.code() == "PreconditionFailed" => {
                Ok(SalvageOutcome::Superseded(EXISTS.to_owned()))
            }
            Err(error) if error.status().is_client_error() => {
                Ok(SalvageOutcome::Unrecovered(error.message().to_owned()))
            }
            Err(error) => Err(Error::engine("salvaging an object", error.message())),
        }
    }

    /// The trustworthy copies. Without a checksum, these are the copies that agree with the majority of the readable
    /// ones.
    async fn trusted(&self, copies: Vec<&Candidate>) -> Vec<FoundBlob> {
        if copies.len() == 1 || copies.iter().all(|copy| copy.has_checksum()) {
            return copies.into_iter().map(found_blob).collect();
        }

        let mut by_checksum = BTreeMap::<_, Vec<_>>::new();
        for copy in copies {
            match self.ctx.salvager.checksum(copy.location).await {
                Ok(checksum) => by_checksum.entry(checksum).or_default().push(found_blob(copy)),
                Err(error) => tracing::warn!(%error, "a copy cannot be read, and is not salvaged"),
            }
        }

        let readable: usize = by_checksum.values().map(Vec::len).sum();
        by_checksum.into_values().find(|same| same.len() * 2 > readable).unwrap_or_default()
    }

    /// Names a place that may hold newer content. A salvaged object gets the present time, so it would hide newer
    /// content that is found later.
    async fn place_of_newer(&self, found: &Candidate) -> Result<Option<&'static str>, Error> {
        let shard = found.location.key.shard;
        if self.search.tally.unlisted_backends > 0 {
            return Ok(Some("a backend that could not be listed"));
        }

        // The date of a copy from a migration is from the source's clock, which may be ahead.
        let may_be_newer = |hidden_ms: &u64| found.is_migrated() || *hidden_ms >= found.written_ms;
        if self.search.hidden_ms.get(&shard).is_some_and(may_be_newer) {
            return Ok(Some("an unexamined blob"));
        }

        Ok(self
            .is_replicated(found)
            .await?
            .then_some("another region, or the object may be deleted there"))
    }

    async fn is_replicated(&self, found: &Candidate) -> Result<bool, Error> {
        let catalog = self.ctx.proposer.catalog();
        let shard = found.location.key.shard;
        let row = queries::shard_bucket(catalog, Consistency::Stale, shard, self.bucket.id).await?;
        let is_replicated = row.is_some_and(|row| row.shared.is_some());

        // The bucket's replication may have begun after the backup.
        let may_be_replicated = found.has_other_configuration(self.bucket)
            && !queries::remotes(catalog, FRESH).await?.is_empty();
        Ok(is_replicated || may_be_replicated)
    }
}

fn found_blob(copy: &Candidate) -> FoundBlob {
    FoundBlob { location: copy.location, stored_bytes: copy.size_bytes }
}

/// Whether a blob is newer than the key's state, and had a condition that may not have held.
fn may_be_refused(blob: &Candidate, state: &KeyState, has_other_uploads: bool) -> bool {
    let current = state.current.as_ref();
    if current.is_some_and(|current| current.modified().0 >= blob.written_ms) {
        return false;
    }

    match blob.write_kind() {
        WriteKind::Unconditional | WriteKind::Salvage => false,
        WriteKind::IfAbsent => {
            has_other_uploads || matches!(current, Some(VersionEntry::Object(_)))
        }
        WriteKind::IfMatch | WriteKind::Retained => true,
    }
}
