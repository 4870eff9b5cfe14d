//! Finds the object that holds a version at a third-party S3 service. The service assigns its own version IDs, so a
//! noncurrent object is found through a listing. A search that cannot rule out a replica fails, because a caller would
//! otherwise upload a locked duplicate that nobody can delete.

use std::collections::VecDeque;

use http::{Method, StatusCode};
use parking_lot::Mutex;
use vaultaire_proto::VersionId;
use vaultaire_proto::object::Version;

use super::{Current, RemoteKey};
use crate::region::RegionError;
use crate::region::foreign::description::RemoteObject;
use crate::region::foreign::{Call, failure, refused};
use crate::source_bucket::listing::{self, KeyPage, Markers};

/// The search for a noncurrent replica reads at most this many pages of a listing, with a HEAD for each version.
const SEARCH_PAGES_MAX: usize = 10;
const SEARCH_PAGE_SIZE: &str = "100";
const RECENT_REPLICAS_MAX: usize = 10_000;

const TOO_MANY: &str = "the key has too many versions to find a noncurrent replica";
const UNLISTED: &str = "its listing omits this key, so whether it has this version is unknown. MinIO omits a key such \
     as a/b beside a key a. The version is not uploaded, since that could add a locked duplicate. \
     Deleting the key there does not help: the failure ends when the key is listed, or the lock ends";
const UNVERSIONED: &str = "it keeps only one version of this key, and a newer one has that place";

/// The object that holds a version's data at the destination.
#[derive(Debug)]
pub enum Found {
    Replica(RemoteObject),
    /// It has the version's data, but was not written as its replica.
    Copy(RemoteObject),
    Nothing,
}

/// The locked replicas that this node has last written over, oldest first.
#[derive(Debug, Default)]
pub(in crate::region::foreign) struct RecentReplicas(Mutex<VecDeque<RecentReplica>>);

#[derive(Debug)]
struct RecentReplica {
    path: String,
    origin: VersionId,
    /// The store's own version ID.
    id: String,
}

impl RemoteKey<'_> {
    /// The newest replica of a version, whether or not it is current. Without one, the newest copy.
    pub async fn find_replica(&self, version: &Version) -> Result<Found, RegionError> {
        let current = self.current().await?;
        let exists = current != Current::Nothing;
        let current = current.object();
        if let Some(replica) = current.clone().filter(|far| far.is_replica_of(version)) {
            return Ok(Found::Replica(replica));
        }

        let mut copy = current.clone().filter(|far| far.is_copy_of(version));
        let mut page = self.version_ids(&Markers::new()).await?;
        if exists && !page.has_key {
            return match self.recall(version).await? {
                Some(replica) => Ok(Found::Replica(replica)),
                None => copy_or_refusal(copy, UNLISTED),
            };
        }

        // Replicas are only written to versioned buckets, but MinIO does not version a key that ends with a slash.
        if let Some(only) = current.filter(|far| far.origin.is_some() && page.ids == ["null"]) {
            let copy = Some(only).filter(|far| far.has_content_of(version));
            return copy_or_refusal(copy, UNVERSIONED);
        }

        for number in 1..=SEARCH_PAGES_MAX {
            for id in std::mem::take(&mut page.ids) {
                let Some(far) = self.head_version(id).await? else { continue };
                if far.is_replica_of(version) {
                    return Ok(Found::Replica(far));
                }
                if copy.is_none() && far.is_copy_of(version) {
                    copy = Some(far);
                }
            }

            let Some(markers) = page.next.take() else {
                return Ok(copy.map_or(Found::Nothing, Found::Copy));
            };
            if number < SEARCH_PAGES_MAX {
                page = self.version_ids(&markers).await?;
            }
        }

        copy_or_refusal(copy, TOO_MANY)
    }

    /// Notes a locked replica that is about to become noncurrent. Its backlog row may still have to find it, which
    /// takes its ID if the store does not list the key.
    pub fn remember(&self, current: Option<&RemoteObject>) {
        let locked = current.filter(|far| far.retention.is_some() || far.legal_hold);
        let Some(RemoteObject { origin: Some((origin, _)), version: Some(id), .. }) = locked else {
            return;
        };

        let mut recent = self.store.recent.0.lock();
        if recent.len() >= RECENT_REPLICAS_MAX {
            recent.pop_front();
        }
        recent.push_back(RecentReplica {
            path: self.path.clone(),
            origin: *origin,
            id: id.clone(),
        });
    }

    async fn recall(&self, version: &Version) -> Result<Option<RemoteObject>, RegionError> {
        let is_wanted = |one: &&RecentReplica| one.origin == version.id && one.path == self.path;
        let id = self.store.recent.0.lock().iter().rfind(is_wanted).map(|one| one.id.clone());
        let Some(id) = id else { return Ok(None) };

        let found = self.head_version(id).await?;
        Ok(found.filter(|far| far.is_replica_of(version)))
    }

    async fn version_ids(&self, markers: &Markers) -> Result<KeyPage, RegionError> {
        let mut query = vec![
            ("encoding-type", "url"),
            ("max-keys", SEARCH_PAGE_SIZE),
            ("prefix", self.key.as_str()),
            ("versions", ""),
        ];
        query.extend(markers.iter().map(|(name, value)| (*name, value.as_str())));

        let document = match self.store.document(&self.bucket, &query).await {
            Err(RegionError::Refused { code, .. }) if code == "AccessDenied" => {
                return Err(noncurrent_denied());
            }
            document => document?,
        };
        listing::version_ids(&document, self.key.as_str())
            .map_err(|_| RegionError::Garbled("its listing of versions is not valid".to_owned()))
    }

    /// `None`: the version was removed since it was listed, or another client has written it with SSE-C.
    pub(super) async fn head_version(
        &self,
        id: String,
    ) -> Result<Option<RemoteObject>, RegionError> {
        let query = &[("versionId", id.as_str())];
        let call = Call { method: Method::HEAD, query, ..Call::default() };
        let answer = self.store.send(&self.path, call).await?;

        match answer.status() {
            // Without its ID, an update would change the current version.
            StatusCode::OK => {
                Ok(Some(RemoteObject { version: Some(id), ..RemoteObject::of(answer.headers()) }))
            }
            StatusCode::NOT_FOUND | StatusCode::BAD_REQUEST => Ok(None),
            StatusCode::FORBIDDEN => Err(noncurrent_denied()),
            status => Err(failure(status, b"")),
        }
    }
}

fn copy_or_refusal(copy: Option<RemoteObject>, why: &str) -> Result<Found, RegionError> {
    copy.map(Found::Copy).ok_or_else(|| refused("InvalidRequest", why))
}

fn noncurrent_denied() -> RegionError {
    let why = "to update a noncurrent replica, the key needs s3:ListBucketVersions and s3:GetObjectVersion";
    refused("AccessDenied", why)
}
