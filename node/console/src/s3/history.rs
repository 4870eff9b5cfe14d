//! Finds the versions that keys had at a given time, and restores them. A restore never removes an object version.

use axum::http::StatusCode;
use futures::future::join_all;
use vaultaire_router::local_call::IF_SOURCE;

use crate::problem::{PageResult, Problem};
use crate::s3::S3;
use crate::s3::copy::CopyPurpose;
use crate::s3::lists::{ListScope, Listed, Listing, PAGE_MAX};
use crate::s3::object_state::NEEDS_CUSTOMER_KEY;

/// How many more pages are read for one key with very many versions.
const PAGES_OF_KEY_MAX: usize = 100;

/// The largest object that S3 copies.
const COPY_BYTES_MAX: u64 = 5 << 30;

const COMPARED_AT_ONCE: usize = 32;

#[derive(Debug, Default)]
pub struct KeyHistory {
    /// The later versions and delete markers, newest first.
    pub since: Vec<Listed>,
    /// None: the key had no version yet.
    pub then: Option<Listed>,
    /// Whether the current version may differ from that one in headers or tags, although their ETags are equal.
    pub has_other_metadata: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    Unchanged,
    Replaced,
    Deleted,
}

impl KeyHistory {
    /// The object of that time, and what has become of it. One that was restored counts as unchanged.
    pub fn object(&self) -> Option<(&Listed, Fate)> {
        let then = self.then.as_ref().filter(|then| !then.is_marker)?;
        let fate = match self.since.first() {
            Some(now) if now.is_marker => Fate::Deleted,
            Some(now) if now.etag != then.etag || self.has_other_metadata => Fate::Replaced,
            Some(_) | None => Fate::Unchanged,
        };
        Some((then, fate))
    }

    /// The current version or delete marker, if it differs from the object of that time.
    pub fn replacement(&self) -> Option<&Listed> {
        let (_, fate) = self.object()?;
        self.since.first().filter(|_| fate != Fate::Unchanged)
    }

    /// Adds the next older version. Without a time, `then` is the newest version that is not a delete marker.
    fn add(&mut self, older: Listed, at_ms: Option<u64>) {
        match (&self.then, at_ms.map_or(!older.is_marker, |at_ms| older.modified_ms <= at_ms)) {
            (Some(_), _) => {}
            (None, true) => self.then = Some(older),
            (None, false) => self.since.push(older),
        }
    }
}

impl S3 {
    /// A page of keys. It reads further pages if the last key's version of that time is on a later one.
    pub async fn history(
        &self,
        scope: ListScope<'_>,
        at_ms: Option<u64>,
    ) -> PageResult<Listing<KeyHistory>> {
        let Listing { folders, entries, next, mut next_version } = self.versions(scope, "").await?;
        let mut keys = Vec::new();
        for versions in entries.chunk_by(|one, other| one.key == other.key) {
            let mut history = KeyHistory::default();
            versions.iter().for_each(|version| history.add(version.clone(), at_ms));
            let mut continues = versions[0].key == next;
            while continues && history.then.is_none() {
                if history.since.len() > PAGES_OF_KEY_MAX * PAGE_MAX {
                    return Err(Problem::input(format!(
                        "{next} has too many versions since then. Choose a later time or another folder."
                    )));
                }
                let older = self
                    .versions(ListScope { after: &next, limit: PAGE_MAX, ..scope }, &next_version)
                    .await?;
                older
                    .entries
                    .into_iter()
                    .take_while(|version| version.key == next)
                    .for_each(|version| history.add(version, at_ms));
                (continues, next_version) = (older.next == next, older.next_version);
            }
            keys.push(history);
        }

        for some in keys.chunks_mut(COMPARED_AT_ONCE) {
            join_all(some.iter_mut().map(|history| self.compare_metadata(scope.bucket, history)))
                .await;
        }
        Ok(Listing { folders, entries: keys, next, next_version: String::new() })
    }

    async fn compare_metadata(&self, bucket: &str, history: &mut KeyHistory) {
        let (Some((then, Fate::Unchanged)), Some(now)) = (history.object(), history.since.first())
        else {
            return;
        };

        let former = self.object_state(bucket, &then.key, &then.version).await;
        let current = self.object_state(bucket, &now.key, &now.version).await;
        history.has_other_metadata = !matches!((former, current), (Ok(former), Ok(current)) if current.has_metadata_of(&former));
    }

    /// The oldest versions of the key that fills this page, the newest of them first.
    pub async fn last_page_of_key(
        &self,
        bucket: &str,
        mut page: Listing<Listed>,
    ) -> PageResult<Vec<Listed>> {
        let key = page.next.clone();
        for _ in 0..PAGES_OF_KEY_MAX {
            let mut older =
                self.versions(ListScope::tree(bucket, &key, &key), &page.next_version).await?;
            older.entries.retain(|version| version.key == key);
            if older.next != key {
                page.entries.append(&mut older.entries);
                return Ok(page.entries);
            }
            page = older;
        }
        Err(Problem::input(format!(
            "{key} has too many versions. Expire them with a lifecycle rule first."
        )))
    }

    /// While versioning is suspended, a copy would take the place of the null version.
    pub async fn require_versioning(&self, bucket: &str) -> PageResult<()> {
        match self.versioning(bucket).await?.as_str() {
            "Enabled" => Ok(()),
            _ => Err(Problem::input(
                "Enable versioning in the bucket's settings first, so that no version is lost.",
            )),
        }
    }

    /// Makes a copy of the old version the current one, unless the key was written meanwhile. That replicates like
    /// any write. A version that cannot be copied is restored by removing the delete markers above it.
    pub async fn bring_back(
        &self,
        bucket: &str,
        history: &KeyHistory,
        now_ms: u64,
    ) -> PageResult<()> {
        let Some((then, now)) = history.then.as_ref().zip(history.since.first()) else {
            return Ok(());
        };

        // An ETag cannot tell two delete markers, or two uploads of the same bytes, apart.
        let digest = self.object_digest(bucket, &then.key, "").await?;
        let newest = self
            .versions(ListScope { limit: 1, ..ListScope::tree(bucket, &then.key, "") }, "")
            .await?;
        if newest
            .entries
            .first()
            .is_some_and(|newest| newest.key == now.key && newest.version != now.version)
        {
            return Err(Problem::new(
                StatusCode::CONFLICT,
                "The object has changed in the meantime, and was not restored.",
            ));
        }

        let copied = async {
            let source = (bucket, then.key.as_str(), then.version.as_str());
            let copy =
                self.copy(source, (bucket, &then.key), CopyPurpose::Replace { now_ms }).await?;
            let copy = if now.is_marker {
                copy.header("if-none-match", "*")
            } else {
                copy.header("if-match", &now.etag).header(IF_SOURCE, &digest)
            };
            copy.xml().await
        };
        let Err(problem) = copied.await else { return Ok(()) };

        let is_impossible = matches!(
            problem.code.as_str(),
            "InvalidObjectState" | "KMS.NotFoundException" | NEEDS_CUSTOMER_KEY
        ) || then.size_bytes > COPY_BYTES_MAX;
        if !is_impossible || !history.since.iter().all(|later| later.is_marker) {
            return Err(problem);
        }
        for marker in history.since.iter().rev() {
            self.delete_unchanged(bucket, marker).await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_as_its_last_version_until_then_has_left_it() {
        let at = |versions: &[(u64, &str)], at_ms| {
            let mut history = KeyHistory::default();
            for &(modified_ms, etag) in versions {
                history.add(
                    Listed {
                        modified_ms,
                        etag: etag.to_owned(),
                        is_marker: etag.is_empty(),
                        ..Listed::default()
                    },
                    at_ms,
                );
            }
            history.object().map(|(then, fate)| (then.modified_ms, fate))
        };
        let versions = [(50, "a"), (40, ""), (30, "b"), (20, ""), (10, "a")];
        assert_eq!([at(&versions, Some(9)), at(&versions, Some(25))], [None, None]);
        assert_eq!(at(&versions, Some(30)), Some((30, Fate::Replaced)));
        assert_eq!(at(&versions, Some(15)), Some((10, Fate::Unchanged)));
        assert_eq!(at(&versions[1..], None), Some((30, Fate::Deleted)));
    }
}
