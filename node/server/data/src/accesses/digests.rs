//! Maintains the digests that the tiering planner reads. A digest is a local cache of an access log, sorted by object:
//! of the cluster's own log, or of an adopted bucket's. It is updated by source, which is a group of log files such as
//! one day. Digests are encrypted with the key in `secrets.key`, and their folder can be deleted at any time.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt, stream};
use rustix::fs::statvfs;
use vaultaire_cluster::data_dir::secrets::SecretCipher;
use vaultaire_cluster::error::Error;
use vaultaire_learner::digest::update::{DigestUpdate, SourceNumber};
use vaultaire_learner::digest::{Digest, Sources};
use vaultaire_learner::error::Error as LearnerError;
use vaultaire_storage::space::Space;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::{blocking, moves};
use crate::accesses::objects::{InternalBucket, ListedObject, is_lost};
use crate::accesses::{MOVES, PREFIX, upkeep};

/// The name of the digest of the cluster's own log.
pub const OF_CLUSTER: &str = "accesses";

/// Small, because one part of the log can be 16 MiB.
const FETCHES_IN_FLIGHT: usize = 2;

/// How many times the log is listed if another node merges or deletes its parts during the read.
const LISTINGS_MAX: usize = 10;

/// The space that a digest must leave free for the journal and the tables, which are on the same disk.
const FREE_BYTES_MIN: u64 = 1 << 30;

/// The upper bound for the size of a digest, as a multiple of its compressed log.
const GROWTH_MAX: u64 = 8;

#[derive(Clone, Debug)]
pub struct Digests {
    pub folder: PathBuf,
    pub cipher: Arc<SecretCipher>,
}

/// Whether a new digest replaces the cached one. Only the holder of the planner's lock may replace it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keeping {
    Replaces,
    Temporary,
}

/// Adds a file's name and size to the fingerprint of its source. The order of files does not matter.
pub fn add_fingerprint(sources: &mut Sources, source: String, (name, size_bytes): (&str, u64)) {
    let fingerprint = sources.entry(source).or_default();
    *fingerprint = fingerprint.wrapping_add(xxh3_64_with_seed(name.as_bytes(), size_bytes));
}

/// How the objects of the internal bucket make up a digest.
#[derive(Clone, Copy)]
pub struct Recipe {
    /// The source that an object belongs to, by its key.
    pub source: fn(&str) -> String,
    pub add: fn(&mut DigestUpdate, SourceNumber, &str, Bytes) -> Result<(), LearnerError>,
}

impl Digests {
    pub async fn begin(&self, name: &str, sources: Sources) -> Result<DigestUpdate, Error> {
        let (path, secret) = (self.folder.join(name), self.cipher.text());
        blocking::run(move || {
            Ok(DigestUpdate::new(Digest::open(&path, secret.expose().as_bytes()), sources))
        })
        .await
    }

    /// Completes a digest, and caches it if `keeping` and the free space allow. `added_bytes` is the size of the files
    /// that were read for the update.
    pub async fn finish(
        &self,
        (name, keeping): (&str, Keeping),
        update: DigestUpdate,
        added_bytes: u64,
    ) -> Result<Digest, Error> {
        let is_kept = keeping == Keeping::Replaces && self.has_room(name, added_bytes);
        let (path, secret) = (is_kept.then(|| self.folder.join(name)), self.cipher.text());
        blocking::run(move || update.finish(path.as_deref(), secret.expose().as_bytes())).await
    }

    fn has_room(&self, name: &str, added_bytes: u64) -> bool {
        let former_bytes = fs::metadata(self.folder.join(name)).map_or(0, |file| file.len());
        let needed = former_bytes
            .saturating_add(added_bytes.saturating_mul(GROWTH_MAX))
            .saturating_add(FREE_BYTES_MIN);
        let space = fs::create_dir_all(&self.folder).ok().and_then(|()| statvfs(&self.folder).ok());
        let has_room = space.is_some_and(|space| Space::from(space).free_bytes >= needed);
        if !has_room {
            tracing::warn!(folder = %self.folder.display(), needed_bytes = needed, "no space to cache a digest of the access log, so the next plan reads more");
        }
        has_room
    }

    /// Deletes all digests except `names`, and the copies of the log that earlier releases kept. The next call retries
    /// failed deletions.
    pub fn keep_only(&self, names: &BTreeSet<String>) {
        for entry in fs::read_dir(&self.folder).into_iter().flatten().flatten() {
            let is_folder = entry.file_type().is_ok_and(|kind| kind.is_dir());
            match entry.file_name().to_str() {
                _ if is_folder => _ = fs::remove_dir_all(entry.path()),
                Some(name) if names.contains(name) => {}
                _ => _ = fs::remove_file(entry.path()),
            }
        }
    }

    /// Updates the digest of the cluster's own log. Each day is one source, which includes that day's tier moves.
    pub async fn of_cluster(&self, objects: &InternalBucket) -> Result<Digest, Error> {
        let recipe = Recipe { source: day_of, add: add_part };
        for _ in 0..LISTINGS_MAX {
            let mut parts = Vec::new();
            if let Some(bucket) = objects.bucket().await? {
                for prefix in [PREFIX, MOVES] {
                    parts.extend(upkeep::current(objects.all(&bucket, prefix).await?));
                }
            }
            if let Some(digest) =
                self.of_parts(objects, (OF_CLUSTER, Keeping::Replaces), parts, recipe).await?
            {
                return Ok(digest);
            }
        }
        Err(Error::Unmet(
            "the access log was compacted while it was being read: plan again".to_owned(),
        ))
    }

    /// Updates a digest from the listed log objects. `None`: some were deleted after the listing.
    pub async fn of_parts(
        &self,
        objects: &InternalBucket,
        (name, keeping): (&str, Keeping),
        parts: Vec<ListedObject>,
        recipe: Recipe,
    ) -> Result<Option<Digest>, Error> {
        let mut sources = Sources::new();
        for ListedObject { key, size_bytes } in &parts {
            add_fingerprint(
                &mut sources,
                (recipe.source)(key.as_str()),
                (key.as_str(), *size_bytes),
            );
        }
        let (mut update, bucket) = (self.begin(name, sources).await?, &objects.bucket().await?);
        let wanted = parts
            .into_iter()
            .filter_map(|part| Some((update.wants(&(recipe.source)(part.key.as_str()))?, part)));
        let wanted: Vec<_> = wanted.collect();
        let added_bytes = wanted.iter().map(|(_, part)| part.size_bytes).sum();
        let fetches = stream::iter(wanted).map(|(source, ListedObject { key, .. })| async move {
            let Some(bucket) = bucket else { return (source, key, Ok(None)) };
            let bytes = objects.get(bucket, &key).await;
            (source, key, bytes)
        });
        let mut fetched = fetches.buffered(FETCHES_IN_FLIGHT);
        while let Some((source, key, bytes)) = fetched.next().await {
            match bytes {
                // Waiting for a permanently lost part would block all planning.
                Err(error) if is_lost(&error) => {
                    tracing::warn!(%key, %error, "a part of the access log is lost")
                }
                Err(error) => return Err(error),
                Ok(None) => return Ok(None),
                Ok(Some(bytes)) => {
                    update = blocking::change(update, move |update| {
                        (recipe.add)(update, source, key.as_str(), bytes)
                    })
                    .await?;
                }
            }
        }
        self.finish((name, keeping), update, added_bytes).await.map(Some)
    }
}

/// The date in the key of a log object, such as `2026/12/24`.
fn day_of(key: &str) -> String {
    let day = key.split_once('/').and_then(|(_, rest)| rest.rsplit_once('/'));
    day.map_or("", |(day, _)| day).to_owned()
}

fn add_part(
    update: &mut DigestUpdate,
    source: SourceNumber,
    key: &str,
    bytes: Bytes,
) -> Result<(), LearnerError> {
    if key.starts_with(MOVES) {
        let text = String::from_utf8_lossy(&bytes);
        let mut notes = text.lines().filter_map(moves::parse);
        return notes.try_for_each(|(at_s, bucket, key, note)| {
            update.add_note(source, (at_s, &bucket, &key), note)
        });
    }
    if !update.add_log(source, bytes.into(), |_| true)? {
        tracing::warn!(key, "a part of the access log cannot be read, and is left out");
    }
    Ok(())
}
