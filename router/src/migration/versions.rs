//! Compares the *history* (the list of versions) of one key in a versioned source bucket with the rows that a
//! migration has imported, and updates the rows.
//!
//! MinIO lists no version of `a/b` while `a` has any, whatever the prefix. A HEAD still finds the current
//! version of such a key, and a version whose id is known. Nothing finds the others. MinIO omits `a/b/c`
//! too, but lists it for a prefix that begins with `a/b/`.

use http::header::{CONTENT_LENGTH, LAST_MODIFIED};
use http::{HeaderMap, Method, StatusCode};
use vaultaire_proto::catalog::{imported, queries};
use vaultaire_proto::command::migration::{Occasion, OriginalChange, VersionsChange};
use vaultaire_proto::row::history::{self, SourceVersion};
use vaultaire_proto::row::key_rules::KeyRules;
use vaultaire_proto::row::source_bucket::AdoptionMode;
use vaultaire_proto::{ObjectKey, TimeMs, VersionId};
use vaultaire_storage::source_bucket::refusal::SourceError;
use vaultaire_storage::source_bucket::{SourceRequest, histories, ownership_marker};

use super::{FRESH, MigratingBucket, etag_in, failure};
use crate::error::Error;
use crate::error::code::Code;
use crate::source_errors::changing;
use crate::{headers, http_date, limits, query, source_objects};

/// An attempt is repeated if the key was written during the last one.
const FOLLOW_ATTEMPTS_MAX: u32 = 16;

/// The history that the rows of a key were imported from, and the one that its source bucket has now.
#[derive(Clone, Debug)]
pub struct VersionsObservation {
    pub key: ObjectKey,
    pub known: Vec<SourceVersion>,
    pub found: Vec<SourceVersion>,
    /// The source bucket does not list the key, so `found` may be incomplete.
    pub is_unlisted: bool,
}

/// The result of a HEAD for a version.
enum Presence {
    Found(SourceVersion),
    Absent,
    /// The key is invalid there, or the version needs a customer's key.
    Unreadable,
}

impl VersionsObservation {
    pub fn is_unchanged(&self) -> bool {
        history::is_same(&self.known, &self.found)
    }
}

impl MigratingBucket {
    /// Reads the rows of a key, and then asks the source bucket. `named` is a version that the key may have.
    pub async fn look_at_versions(
        &self,
        key: &ObjectKey,
        named: Option<&str>,
    ) -> Result<VersionsObservation, Error> {
        let entries = imported::of_key(&*self.ctx.catalog, self.row.id, key).await?;
        let known = history::of_entries(&entries);

        let mut found = histories::of_key(self.client(), key.as_str()).await.map_err(failure)?;
        let mut is_unlisted = false;
        // A HEAD for a key that the source bucket normalizes would find the versions of another key.
        if found.is_empty() && self.may_omit(key) && (is_plain(key) || !known.is_empty()) {
            found = self.unlisted_versions(key, &known, named).await?;
            is_unlisted = !found.is_empty();
        }
        Ok(VersionsObservation { key: key.clone(), known, found, is_unlisted })
    }

    /// Before the cutover, updates the rows to match the source bucket. False: they do not match, and will not.
    ///
    /// Every caller that changes the rows reads the source bucket again afterwards, and so sees every write that
    /// had ended before the change. A writer that loses the compare-and-set can therefore leave the key to the
    /// winner, unless only the loser knows the ID of its version.
    pub async fn follow_versions(
        &self,
        key: &ObjectKey,
        named: Option<&str>,
    ) -> Result<bool, Error> {
        for attempt in 1..=FOLLOW_ATTEMPTS_MAX {
            let seen = self.look_at_versions(key, named).await?;
            if seen.is_unchanged() {
                return Ok(true);
            }

            let digest = history::digest(&seen.known);
            let has_locks = self.row.rules.lock.is_some();
            let replace = VersionsChange::Replace { digest, found: seen.found, has_locks };
            if self.change(key, OriginalChange::Versions(replace)).await? {
                continue;
            }

            let mode = self.mode_now().await?;
            if mode != Some(AdoptionMode::Indexing) || !seen.is_unlisted {
                return Ok(mode.is_some_and(|mode| !mode.is_owned()));
            }
            tokio::time::sleep(limits::BACKOFF_FIRST * attempt).await;
        }
        Ok(false)
    }

    /// After the cutover, commits the observed history for the shard to judge. Returns whether it was accepted.
    pub async fn compare_versions(
        &self,
        seen: &VersionsObservation,
        occasion: Occasion,
    ) -> Result<bool, Error> {
        let has_locks = self.row.rules.lock.is_some();
        let compare = VersionsChange::Compare { found: seen.found.clone(), has_locks, occasion };
        self.change(&seen.key, OriginalChange::Versions(compare)).await
    }

    /// Indexes the current and the named version of a key that the source bucket does not list.
    pub(super) async fn discover_versions(
        &self,
        key: &ObjectKey,
        named: Option<&str>,
    ) -> Result<(), Error> {
        if !self.may_omit(key) || !is_plain(key) {
            return Ok(());
        }
        let extras = queries::bucket_extras(&*self.ctx.catalog, FRESH, self.row.id).await?;
        if extras.migration.terms.is_store_gone {
            return Ok(());
        }

        // This rules out most keys without a listing.
        let Presence::Found(current) = self.presence(key, None).await? else { return Ok(()) };
        if self.has_imported(key, current.name()).await? && self.has_row(key, named).await? {
            return Ok(());
        }

        let seen = self.look_at_versions(key, named).await?;
        let was_omitted = seen.is_unlisted || seen.known.is_empty() && !seen.found.is_empty();
        if !was_omitted || self.compare_versions(&seen, Occasion::Unlisted).await? {
            return Ok(());
        }

        self.cancel_finish().await?;
        self.compare_versions(&seen, Occasion::Unlisted).await?.then_some(()).ok_or_else(changing)
    }

    /// Whether the source bucket has the version that an entry was imported from.
    pub(super) async fn has_version(
        &self,
        key: &ObjectKey,
        expected: &SourceVersion,
    ) -> Result<bool, Error> {
        let presence = self.presence(key, Some(expected.name())).await?;
        Ok(matches!(presence, Presence::Found(found) if found.is_same(expected)))
    }

    /// A null version that a client has written here has the same name as the source bucket's null version.
    async fn has_imported(&self, key: &ObjectKey, version: &str) -> Result<bool, Error> {
        let Ok(selector) = query::version(Some(version)) else { return Ok(false) };
        let entry = source_objects::entry(&self.ctx, self.row.id, key, selector).await?;
        Ok(entry.is_some_and(|entry| version != "null" || SourceVersion::of(&entry).is_some()))
    }

    /// Whether the cluster has the named version of a key, or any if none is named.
    pub(super) async fn has_row(
        &self,
        key: &ObjectKey,
        version: Option<&str>,
    ) -> Result<bool, Error> {
        let Ok(selector) = query::version(version) else { return Ok(false) };
        Ok(source_objects::entry(&self.ctx, self.row.id, key, selector).await?.is_some())
    }

    /// Whether the shard accounts for the named version of a key at the source bucket, or for its current one. It
    /// records a version that it does not know as an out-of-band write, which prevents the finish.
    pub(super) async fn account_for(
        &self,
        key: &ObjectKey,
        version: Option<&str>,
    ) -> Result<bool, Error> {
        let seen = self.look_at_versions(key, version).await?;
        let is_meant = |found: &SourceVersion| version.is_none_or(|name| found.name() == name);

        Ok(seen.found.iter().any(is_meant) && self.compare_versions(&seen, Occasion::Doubt).await?)
    }

    fn may_omit(&self, key: &ObjectKey) -> bool {
        !self.lists_completely()
            && key.as_str() != ownership_marker::KEY
            && self.original(key).is_ok()
    }

    /// The current version, the named one, and the known ones that still exist.
    async fn unlisted_versions(
        &self,
        key: &ObjectKey,
        known: &[SourceVersion],
        named: Option<&str>,
    ) -> Result<Vec<SourceVersion>, Error> {
        let current = self.presence(key, None).await?;
        if matches!(current, Presence::Absent) {
            return Ok(Vec::new());
        }

        let mut found = Vec::new();
        for version in known {
            match self.presence(key, Some(version.name())).await? {
                Presence::Found(now) if !now.is_same(version) => {}
                Presence::Absent => {}
                Presence::Found(_) | Presence::Unreadable => found.push(version.clone()),
            }
        }

        if let Presence::Found(current) = current {
            let place = found.iter().position(|version| version.id == current.id);
            let newest = place.map_or(current, |place| found.remove(place));
            found.insert(0, newest);
        }

        let is_new = |name: &&str| found.iter().all(|version| version.name() != *name);
        let is_valid = |name: &&str| *name == "null" || VersionId::of_name(name).is_some();
        let named = named.filter(is_new).filter(is_valid);
        if named.is_some()
            && let Presence::Found(version) = self.presence(key, named).await?
            && found.iter().all(|other| other.id != version.id)
        {
            // The version is not current, and only its date indicates its position.
            let newer = found.iter().take_while(|other| other.modified > version.modified).count();
            found.insert(newer.max(1).min(found.len()), version);
        }
        Ok(found)
    }

    async fn presence(&self, key: &ObjectKey, version: Option<&str>) -> Result<Presence, Error> {
        let request = SourceRequest {
            method: Method::HEAD,
            key: key.as_str(),
            query: Vec::from_iter(version.map(|id| ("versionId", id))),
            ..SourceRequest::default()
        };

        let refusal = match self.client().send(request).await {
            Ok(answer) => return object_in(answer.headers()).map(Presence::Found),
            Err(SourceError::Refused(refusal)) => refusal,
            Err(error) => return Err(failure(error)),
        };

        if refusal.headers.get("x-amz-delete-marker").is_some_and(|value| value == "true") {
            // MinIO does not return the date of a delete marker.
            let modified = date_in(&refusal.headers).unwrap_or_else(|| self.ctx.clock.now());
            return Ok(Presence::Found(SourceVersion::marker(id_in(&refusal.headers), modified)));
        }
        match refusal.status {
            StatusCode::NOT_FOUND => Ok(Presence::Absent),
            StatusCode::BAD_REQUEST => Ok(Presence::Unreadable),
            _ => Err(failure(SourceError::Refused(refusal))),
        }
    }
}

/// Whether no store normalizes the key.
fn is_plain(key: &ObjectKey) -> bool {
    KeyRules::ALL.normalize(key) == *key
}

fn object_in(headers: &HeaderMap) -> Result<SourceVersion, Error> {
    let text = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
    let size_bytes = text(CONTENT_LENGTH.as_str()).and_then(|length| length.parse::<u64>().ok());
    let (Some(etag), Some(size_bytes), Some(modified)) =
        (etag_in(headers), size_bytes, date_in(headers))
    else {
        let message = "the source returns no ETag, size or date for a version";
        return Err(Error::with(Code::ServiceUnavailable, message));
    };

    let class = text("x-amz-storage-class").filter(|class| *class != headers::STANDARD);
    let storage_class = class.unwrap_or_default().to_owned();
    Ok(SourceVersion { id: id_in(headers), modified, etag: Some(etag), size_bytes, storage_class })
}

fn id_in(headers: &HeaderMap) -> Option<String> {
    let id = headers.get(headers::VERSION_ID)?.to_str().ok()?;
    (!["", "null"].contains(&id)).then(|| id.to_owned())
}

fn date_in(headers: &HeaderMap) -> Option<TimeMs> {
    http_date::parse(headers.get(LAST_MODIFIED)?.to_str().ok()?)
}
