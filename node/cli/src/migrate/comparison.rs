//! The last check of a complete bucket, and the list of all checks that it has passed.
//!
//! A bucket becomes complete only after the nodes have compared it with the source, since they know
//! which differences clients have made. They no longer watch the source after that, so this module
//! lists it once more for later writes.

use serde::Serialize;
use vaultaire_cluster::error::Error;
use vaultaire_runtime::admin;
use vaultaire_storage::origin::listing::ListedOriginal;
use vaultaire_storage::provider::Support;

use super::Args;
use super::inspection::BucketPlan;
use super::inventory::{Finding, Totals, Versions};
use super::session::Session;
use super::source::failed;
use crate::client::Client;
use crate::output::time;

/// Why the source has no object that its listings omit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Completeness {
    DrivesSearched,
    /// The provider guarantees complete listings.
    ListingsComplete,
    NotProven,
}

pub struct Comparison {
    /// Of the source's listing.
    pub totals: Totals,
    pub completeness: Completeness,
    /// The source's time before the nodes' comparison. None: `adopt finish` ended the migration.
    pub compared_ms: Option<u64>,
    has_object_lock: bool,
    /// The source is of a kind that normalizes keys.
    may_normalize_keys: bool,
}

/// The cluster's versions of one key that have not been matched with a late version yet.
#[derive(Default)]
struct Copies {
    key: String,
    versions: Vec<admin::ObjectSummary>,
}

pub async fn run(
    session: &Session,
    args: &Args,
    bucket: &BucketPlan,
    check: Option<admin::SourceCheck>,
) -> Result<Comparison, Error> {
    let completeness = if check.is_some_and(|check| check.has_searched_drives) {
        Completeness::DrivesSearched
    } else if check.is_some() && bucket.source.capabilities().complete_listing == Support::Yes {
        Completeness::ListingsComplete
    } else {
        Completeness::NotProven
    };
    if check.is_none() && !args.accept_unlisted {
        return Err(Error::Unmet(
            "`vaultaire adopt finish` has ended its migration, so this command cannot tell what was \
             left behind. Compare the buckets yourself, and repeat it with --accept-unlisted"
                .to_owned(),
        ));
    }

    let compared_ms = check.map(|check| check.compared_ms);
    let scanned =
        session.retry(async |client: Client| scan(session, &client, bucket, compared_ms).await);
    let (totals, late) = scanned.await?;
    if late.count > 0 {
        return Err(Error::Unmet(format!(
            "{} object(s) or version(s), such as {:?}, were written directly to the source after {}, and are not \
             in the cluster. Point that application at the cluster, copy its objects there with an \
             S3 client or delete them at the source, and repeat the command",
            late.count,
            late.example,
            time(compared_ms.unwrap_or_default())
        )));
    }
    Ok(Comparison {
        totals,
        completeness,
        compared_ms,
        has_object_lock: bucket.has_object_lock,
        may_normalize_keys: bucket.source.capabilities().has_folders(),
    })
}

/// Returns the source's totals, and its objects that are newer than both the comparison and the cluster's.
async fn scan(
    session: &Session,
    client: &Client,
    bucket: &BucketPlan,
    compared_ms: Option<u64>,
) -> Result<(Totals, Finding), Error> {
    let mut totals = Totals::default();
    let mut late = Finding::default();
    let mut versions = Versions::new(&bucket.source, &bucket.versioning);
    let mut copies = Copies::default();

    while let Some(page) = versions.next_page().await? {
        for listed in &page {
            totals.count(listed);

            let modified_ms = listed.fingerprint().map_err(failed)?.modified.0;
            let is_late = compared_ms.is_some_and(|compared_ms| modified_ms > compared_ms);
            if !is_late {
                continue;
            }

            let has_copy = if bucket.versioning.is_empty() {
                is_copied(client, bucket, listed, modified_ms).await?
            } else {
                copies.load(client, bucket, &listed.key).await?;
                copies.take(listed.size_bytes, modified_ms)
            };
            if !has_copy {
                late.add(&listed.key);
            }
        }
        session.show(&bucket.source.name, "comparing", &format!("{} versions", totals.versions));
    }
    Ok((totals, late))
}

async fn is_copied(
    client: &Client,
    bucket: &BucketPlan,
    listed: &ListedOriginal,
    modified_ms: u64,
) -> Result<bool, Error> {
    let request = admin::ListObjectsRequest {
        bucket: bucket.source.resource(),
        prefix: listed.key.clone(),
        page_token: String::new(),
    };
    let page = client.call(request).await?.objects;

    // Some dates have whole seconds.
    let is_newer =
        |object: &admin::ObjectSummary| object.modified_at_ms / 1000 >= modified_ms / 1000;
    Ok(page.first().is_some_and(|object| object.key == listed.key && is_newer(object)))
}

impl Copies {
    async fn load(&mut self, client: &Client, bucket: &BucketPlan, key: &str) -> Result<(), Error> {
        if self.key != key {
            key.clone_into(&mut self.key);
            let request = admin::ListKeyVersionsRequest {
                bucket: bucket.source.resource(),
                key: key.to_owned(),
            };
            self.versions = client.call(request).await?.versions;
        }
        Ok(())
    }

    /// A newer version replaces nothing, so each late one needs its own copy. A copy may have another ETag.
    fn take(&mut self, size_bytes: u64, modified_ms: u64) -> bool {
        let place = self.versions.iter().position(|copy| {
            copy.size_bytes == size_bytes && copy.modified_at_ms / 1000 >= modified_ms / 1000
        });
        place.map(|place| self.versions.remove(place)).is_some()
    }
}

impl Comparison {
    /// What was checked, and what was not.
    pub fn statements(&self) -> Vec<&'static str> {
        if self.compared_ms.is_none() {
            return vec!["Nothing was checked: `vaultaire adopt finish` ended the migration."];
        }

        let unlisted = match self.completeness {
            Completeness::DrivesSearched => {
                "MinIO's drives were searched for objects that it does not list, and all of them were \
                 moved. Direct writes to such keys after the search were not checked."
            }
            Completeness::ListingsComplete => "The provider's listings are taken to be complete.",
            Completeness::NotProven => {
                "Not proven: objects that the source does not list may be left behind \
                 (--accept-unlisted)."
            }
        };
        let mut statements = vec![
            "The data was verified while it moved, by its size, and by its ETag and checksum where \
             those are digests and --accept-unverified was not set.",
            "The cluster's copies were read back and verified; archived ones only by size.",
            "Every listed version was compared with the cluster by key, ETag, size and date, except \
             for what clients have since replaced or deleted in the cluster.",
            "A last listing of the source showed no newer object or version that the cluster \
             lacks, by size and date. It cannot show later deletions.",
            "Tags and metadata were copied when each version moved, and not compared afterwards. \
             Tags that were set directly at the source after that are not in the cluster.",
            unlisted,
        ];
        statements.extend(self.has_object_lock.then_some(
            "Retention and legal holds were read again at the source when the copies were \
             verified. Stricter ones were copied, except where a client had released the hold or \
             shortened the GOVERNANCE retention in the cluster. Later changes were not checked.",
        ));
        statements.extend(self.may_normalize_keys.then_some(
            "Not checked: whether applications rely on the source's normalization of keys, such as \
             `/a` for `a`. It does not apply at other sites or regions of this bucket.",
        ));
        statements
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_late_version_needs_its_own_copy() {
        let copy =
            admin::ObjectSummary { key: "k".to_owned(), size_bytes: 3, modified_at_ms: 5000 };
        let mut copies = Copies { key: "k".to_owned(), versions: vec![copy] };

        assert!(!copies.take(3, 6000), "the copy is older");
        assert!(!copies.take(4, 4000), "the copy has another size");
        assert!(copies.take(3, 4000));
        assert!(!copies.take(3, 3000), "the copy belongs to another version");
    }
}
