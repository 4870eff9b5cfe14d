//! Checks that no newer write becomes noncurrent when the sites' copies of a bucket are merged.

use std::time::Duration;

use async_trait::async_trait;
use vaultaire_cluster::error::Error;
use vaultaire_proto::BucketName;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::site::call::{DatedVersion, SiteAnswer, SiteRequest};
use vaultaire_router::regions::had_versions;

use crate::regions::listing::{Listed, Listing, LocalListing, PAGE, Page, Position};
use crate::regions::{ReplicationContext, mixing};
use crate::sites::client::{SiteClient, SiteError};
use crate::sites::entries::FRESH;

const ANSWER_MAX: Duration = Duration::from_secs(15);

/// One site's copy of a bucket.
struct SiteListing<'a> {
    ctx: &'a ReplicationContext,
    /// None: the copy is this cluster's.
    site: Option<&'a (String, SiteClient)>,
    bucket: &'a str,
}

impl SiteListing<'_> {
    /// A page, and whether the copy has versions of unknown order.
    async fn read(&self, after: Position) -> Result<(Page<DatedVersion>, bool), Error> {
        let (name, answer) = match self.site {
            None => ("", list(self.ctx, self.bucket, after).await?),
            Some((name, client)) => {
                let request = SiteRequest::List { bucket: self.bucket.to_owned(), after };
                let answer = client.ask(request, ANSWER_MAX).await;
                (
                    name.as_str(),
                    answer.map_err(|error| Error::Unmet(format!("site {name} {error}")))?,
                )
            }
        };

        let SiteAnswer::Listed { versions, has_more, has_unordered_versions } = answer else {
            return Err(Error::Unmet(format!("site {name} {}", SiteError::unexpected())));
        };
        Ok((Page { versions, has_more }, has_unordered_versions))
    }
}

#[async_trait]
impl Listing<DatedVersion> for SiteListing<'_> {
    async fn page(&self, after: Position) -> Result<Page<DatedVersion>, Error> {
        Ok(self.read(after).await?.0)
    }
}

/// Answers `SiteRequest::List`.
pub async fn list(
    ctx: &ReplicationContext,
    bucket: &str,
    after: Position,
) -> Result<SiteAnswer, Error> {
    let catalog = ctx.proposer.catalog();
    let name =
        BucketName::parse_stored(bucket).map_err(|invalid| Error::Usage(invalid.to_string()))?;
    let row = queries::bucket(catalog, FRESH, name).await?;

    let mut page = Page { versions: Vec::new(), has_more: false };
    let mut has_unordered_versions = false;
    if let Some(row) = row.filter(|row| row.rules.adoption.is_none()) {
        page = LocalListing { catalog, bucket: row.id, reader: None }
            .versions("", after, PAGE)
            .await?;
        has_unordered_versions = had_versions(catalog, row.id).await?;
    }

    let versions = page.versions.iter().map(|one| DatedVersion {
        key: one.key.clone(),
        id: one.id(),
        modified: one.modified(),
    });
    Ok(SiteAnswer::Listed {
        versions: versions.collect(),
        has_more: page.has_more,
        has_unordered_versions,
    })
}

/// Compares each pair of copies of a bucket, among this cluster and the named sites. Returns why they must
/// not be merged.
pub async fn conflict(
    ctx: &ReplicationContext,
    bucket: &str,
    sites: &[(String, SiteClient)],
) -> Result<Option<String>, Error> {
    let unknown = |why| {
        Error::Unmet(format!(
            "nothing was changed, because the copies of bucket {bucket} could not be compared: {why}"
        ))
    };

    let mut copies = vec![SiteListing { ctx, site: None, bucket }];
    copies.extend(sites.iter().map(|site| SiteListing { ctx, site: Some(site), bucket }));
    let mut are_unordered = Vec::new();
    for copy in &copies {
        are_unordered.push(copy.read(None).await.map_err(unknown)?.1);
    }

    for second in 1..copies.len() {
        for first in 0..second {
            if !are_unordered[first] && !are_unordered[second] {
                continue;
            }

            // Both copies have numbered their versions, so equal IDs may stand for different data.
            if are_unordered[first] && are_unordered[second] {
                return Ok(Some(format!(
                    "bucket {bucket} has versions from before replication at several sites, and their order is unknown; copy the objects of one bucket into the other with `aws s3 sync` and delete the first, or keep the bucket excluded"
                )));
            }

            let misordered = mixing::first_misordered(&copies[first], &copies[second]).await;
            if let Some(key) = misordered.map_err(unknown)? {
                return Ok(Some(format!(
                    "bucket {bucket} has the key {:?} at several sites, and replication would make its older version current; copy the objects of one bucket into the other with `aws s3 sync` and delete the first, or keep the bucket excluded",
                    key.as_str()
                )));
            }
        }
    }
    Ok(None)
}
