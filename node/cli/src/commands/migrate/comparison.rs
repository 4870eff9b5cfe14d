//! The last check of `vaultaire migrate` on a fully migrated (*complete*) bucket, and the list of checks it has passed.
//!
//! A bucket becomes complete only after the nodes have compared it with the source, since they know which
//! differences clients have made. They no longer watch the source after that, so this module lists it once more for
//! *late* versions, which were written there after the comparison.

use serde::Serialize;
use vaultaire_cluster::error::Error;
use vaultaire_proto::TimeMs;
use vaultaire_proto::row::migration::Fingerprint;
use vaultaire_runtime::admin;
use vaultaire_storage::provider::Support;

use super::Args;
use super::inspection::BucketPlan;
use super::inventory::{Finding, Totals, Versions};
use super::session::Session;
use super::source::failed;
use crate::client::Client;
use crate::output::time;

/// The evidence that the source has no object that its listings omit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Completeness {
    DrivesSearched,
    /// The provider guarantees complete listings.
    ListingsComplete,
    NotProven,
}

pub struct Comparison {
    /// The totals of the source's listing.
    pub totals: Totals,
    pub completeness: Completeness,
    /// The source's time before the nodes' comparison. None: `adopt finish` ended the migration.
    pub compared_ms: Option<u64>,
    pub late: LateWrites,
    has_object_lock: bool,
    /// The source is of a kind that normalizes keys.
    may_normalize_keys: bool,
}

/// What the cluster has for a version that the source received after the comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Counterpart {
    Copy,
    /// A newer object with another ETag, in an unversioned bucket.
    Replacement,
    /// A version with another ETag, which `--accept-different-etags` counts as a copy.
    SameSize,
    Missing,
}

/// The versions that the source received after the comparison, by their counterparts.
#[derive(Default)]
pub struct LateWrites {
    copied: Finding,
    replaced: Finding,
    matched_by_size: Finding,
    missing: Finding,
}

#[derive(Clone, Copy, Serialize)]
pub struct LateCounts {
    pub copied: u64,
    pub replaced: u64,
    pub matched_by_size: u64,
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
    let scanned = session
        .retry(async |client: Client| scan(session, &client, args, bucket, compared_ms).await);
    let (totals, late) = scanned.await?;

    if let Finding { count: count @ 1.., example } = &late.missing {
        let hint = if bucket.versioning.is_empty() {
            ""
        } else {
            ". A multipart or encrypted copy can have another ETag: compare such copies yourself, \
             and pass --accept-different-etags"
        };
        return Err(Error::Unmet(format!(
            "{count} object(s) or version(s), such as {example:?}, were written directly to the \
             source after {}, and have no copy in the cluster. Point that application at the \
             cluster, copy its objects there with an S3 client or delete them at the source, and \
             repeat the command{hint}",
            time(compared_ms.unwrap_or_default())
        )));
    }

    Ok(Comparison {
        totals,
        completeness,
        compared_ms,
        late,
        has_object_lock: bucket.has_object_lock,
        may_normalize_keys: bucket.source.capabilities().has_folders(),
    })
}

/// Returns the source's totals, and its versions that are newer than the comparison.
async fn scan(
    session: &Session,
    client: &Client,
    args: &Args,
    bucket: &BucketPlan,
    compared_ms: Option<u64>,
) -> Result<(Totals, LateWrites), Error> {
    let mut totals = Totals::default();
    let mut late = LateWrites::default();
    let mut versions = Versions::new(&bucket.source, &bucket.versioning);
    let mut copies = Copies::default();

    while let Some(page) = versions.next_page().await? {
        for listed in &page {
            totals.count(listed);

            let written = listed.fingerprint().map_err(failed)?;
            let is_late = compared_ms.is_some_and(|compared_ms| written.modified.0 > compared_ms);
            if !is_late {
                continue;
            }

            let counterpart = if bucket.versioning.is_empty() {
                let current = current_object(client, bucket, &listed.key).await?;
                current.map_or(Counterpart::Missing, |object| compare_current(&object, &written))
            } else {
                copies.load(client, bucket, &listed.key).await?;
                copies.take(&written, args.accept_different_etags)
            };
            late.add(&listed.key, counterpart);
        }
        session.show(&bucket.source.name, "comparing", &format!("{} versions", totals.versions));
    }
    Ok((totals, late))
}

async fn current_object(
    client: &Client,
    bucket: &BucketPlan,
    key: &str,
) -> Result<Option<admin::ObjectSummary>, Error> {
    let request = admin::ListObjectsRequest {
        bucket: bucket.source.resource(),
        prefix: key.to_owned(),
        page_token: String::new(),
    };
    let page = client.call(request).await?.objects;
    Ok(page.into_iter().find(|object| object.key == key))
}

/// Without versions, the newer of two writes replaces the other.
fn compare_current(object: &admin::ObjectSummary, written: &Fingerprint) -> Counterpart {
    if is_copy(object, written) {
        Counterpart::Copy
    } else if written.is_older_than(TimeMs(object.modified_at_ms)) {
        Counterpart::Replacement
    } else {
        Counterpart::Missing
    }
}

fn is_copy(object: &admin::ObjectSummary, written: &Fingerprint) -> bool {
    may_be_copy(object, written) && object.etag == written.etag.to_string()
}

fn may_be_copy(object: &admin::ObjectSummary, written: &Fingerprint) -> bool {
    // Some dates have whole seconds.
    let is_recent = object.modified_at_ms / 1000 >= written.modified.0 / 1000;
    is_recent && object.size_bytes == written.size_bytes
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

    /// A newer version replaces nothing, so each late one needs its own copy.
    fn take(&mut self, written: &Fingerprint, accepts_different_etags: bool) -> Counterpart {
        if let Some(place) = self.versions.iter().position(|copy| is_copy(copy, written)) {
            self.versions.remove(place);
            return Counterpart::Copy;
        }

        let place = self.versions.iter().position(|copy| may_be_copy(copy, written));
        let Some(place) = place.filter(|_| accepts_different_etags) else {
            return Counterpart::Missing;
        };
        self.versions.remove(place);
        Counterpart::SameSize
    }
}

impl LateWrites {
    fn add(&mut self, key: &str, counterpart: Counterpart) {
        let finding = match counterpart {
            Counterpart::Copy => &mut self.copied,
            Counterpart::Replacement => &mut self.replaced,
            Counterpart::SameSize => &mut self.matched_by_size,
            Counterpart::Missing => &mut self.missing,
        };
        finding.add(key);
    }

    pub fn counts(&self) -> LateCounts {
        LateCounts {
            copied: self.copied.count,
            replaced: self.replaced.count,
            matched_by_size: self.matched_by_size.count,
        }
    }

    pub fn notes(&self) -> Vec<String> {
        let mut notes = Vec::new();
        if let Finding { count: count @ 1.., example } = &self.replaced {
            notes.push(format!(
                "{count} object(s), such as {example:?}, were written directly to the source after \
                 the migration. The cluster has newer objects with other ETags under those keys, \
                 so the source may have the only copy of that data"
            ));
        }
        if let Finding { count: count @ 1.., example } = &self.matched_by_size {
            notes.push(format!(
                "{count} version(s), such as one of {example:?}, were written directly to the \
                 source after the migration, and match versions in the cluster only by size and \
                 date (--accept-different-etags)"
            ));
        }
        notes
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
            "A last listing of the source was searched for versions with later dates. Each has a \
             copy in the cluster with the same ETag and size, except for those that the notes count. \
             It cannot show later deletions, or a multipart upload that has the date of an earlier \
             start.",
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
    use vaultaire_proto::ETag;

    use super::Counterpart::{Missing, Replacement, SameSize};
    use super::*;

    fn written(content: u8, size_bytes: u64, modified_ms: u64) -> Fingerprint {
        Fingerprint {
            etag: ETag::whole([content; 16]),
            size_bytes,
            modified: TimeMs(modified_ms),
            storage_class: String::new(),
        }
    }

    fn object(content: u8) -> admin::ObjectSummary {
        admin::ObjectSummary {
            key: "k".to_owned(),
            size_bytes: 3,
            modified_at_ms: 5100,
            etag: ETag::whole([content; 16]).to_string(),
        }
    }

    #[test]
    fn each_late_version_needs_its_own_copy() {
        let mut copies = Copies { key: "k".to_owned(), versions: vec![object(1)] };

        assert_eq!(copies.take(&written(1, 3, 6000), true), Missing, "the copy is older");
        assert_eq!(copies.take(&written(1, 4, 4000), true), Missing, "the size differs");
        assert_eq!(copies.take(&written(1, 3, 4000), false), Counterpart::Copy);
        assert_eq!(copies.take(&written(1, 3, 3000), true), Missing, "the copy is taken");
    }

    #[test]
    fn a_version_with_another_etag_counts_only_if_that_is_accepted() {
        let mut copies = Copies { key: "k".to_owned(), versions: vec![object(1), object(2)] };

        assert_eq!(copies.take(&written(3, 3, 4000), false), Missing);
        assert_eq!(copies.take(&written(2, 3, 4000), true), Counterpart::Copy);
        assert_eq!(copies.take(&written(3, 3, 4000), true), SameSize);
        assert_eq!(copies.take(&written(3, 3, 4000), true), Missing);
    }

    #[test]
    fn a_newer_object_replaces_a_late_one_and_is_no_copy() {
        let current = object(1);

        assert_eq!(compare_current(&current, &written(1, 3, 4000)), Counterpart::Copy);
        assert_eq!(compare_current(&current, &written(2, 3, 4000)), Replacement);
        assert_eq!(compare_current(&current, &written(2, 3, 5900)), Missing, "the same second");
    }
}
