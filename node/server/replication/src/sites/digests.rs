//! This site's side of a background comparison of mirrored buckets, whichever site began it: hashes ranges of versions,
//! and queues the differing ones for replication. A bucket that the sites do not both mirror is answered with `Done`.

use vaultaire_cluster::error::Error;
use vaultaire_data::lifecycle::sites::shared_entry;
use vaultaire_proto::BucketName;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::replication::MirrorChange;
use vaultaire_proto::object::selector::VersionSelector;
use vaultaire_proto::row::Bucket;
use vaultaire_proto::site::call::SiteAnswer;
use vaultaire_proto::site::digest::{
    self, ABSENT, Position, SharedName, VersionDigest, VersionRange,
};

use crate::regions::ReplicationContext;
use crate::sites::entries::STALE;
use crate::sites::versions;

/// The pages of versions in one range. A million versions then take 200 calls.
const RANGE_PAGES: usize = 5;

/// A range that the other site has chosen may have more versions here.
const PAGES_MAX: usize = 2 * RANGE_PAGES;

/// The most versions in one recheck.
pub const RECHECKED_MAX: usize = 1000;

#[derive(Debug)]
pub struct HashedRange {
    pub versions: Vec<VersionDigest>,
    /// The position up to which versions were hashed. It precedes the end of a range that has too many versions.
    pub until: Option<Position>,
}

pub async fn read(
    ctx: &ReplicationContext,
    bucket: &Bucket,
    range: &VersionRange,
) -> Result<HashedRange, Error> {
    let pages = if range.until.is_some() { PAGES_MAX } else { RANGE_PAGES };
    let mut hashed = Vec::new();
    let mut after = range.after.clone();

    for _ in 0..pages {
        let page = versions::page(&ctx.proposer, bucket.id, "", after).await?;
        for listed in page.versions {
            let version = VersionDigest::of(listed.key, &listed.entry);
            if range.until.as_ref().is_some_and(|until| version.is_after(until)) {
                return Ok(HashedRange { versions: hashed, until: range.until.clone() });
            }
            if version.id.time().is_none_or(|time| time <= range.cutoff) {
                hashed.push(version);
            }
        }

        if page.next.is_none() {
            return Ok(HashedRange { versions: hashed, until: range.until.clone() });
        }
        after = page.next;
    }
    Ok(HashedRange { versions: hashed, until: after })
}

/// The same versions, with the hashes that they have now.
pub async fn recheck(
    ctx: &ReplicationContext,
    bucket: &Bucket,
    mut versions: Vec<VersionDigest>,
) -> Result<Vec<VersionDigest>, Error> {
    let catalog = ctx.proposer.catalog();

    for version in &mut versions {
        let key = version.key.clone();
        let selector = Some(VersionSelector::of(version.id, version.null));
        let found =
            queries::version_without_parts(catalog, STALE, bucket.id, key, selector).await?;

        let found = found.filter(|entry| entry.id() == version.id);
        version.hash =
            found.map_or(ABSENT, |entry| VersionDigest::of(version.key.clone(), &entry).hash);
    }
    Ok(versions)
}

/// Queues versions for replication again. If that is rejected, the difference remains and the recheck finds it.
pub async fn offer(
    ctx: &ReplicationContext,
    bucket: &Bucket,
    site: &str,
    offered: &[VersionDigest],
) -> Result<(), Error> {
    let extras = queries::bucket_extras(ctx.proposer.catalog(), STALE, bucket.id).await?;
    let mut rules = extras.replication.rules.iter();
    let Some(rule) = rules.find(|rule| rule.is_of_site() && rule.remote == site) else {
        return Ok(());
    };

    let link = rule.link();
    let offers = offered.iter().map(|one| {
        (one.key.clone(), MirrorChange::Offer { version: one.id, null: one.null, link })
    });
    versions::change(&ctx.proposer, bucket, offers.collect()).await.map(drop)
}

async fn find(ctx: &ReplicationContext, wanted: &SharedName) -> Result<Option<Bucket>, Error> {
    let catalog = ctx.proposer.catalog();
    let Ok(name) = BucketName::parse_stored(&wanted.name) else { return Ok(None) };
    let Some(bucket) = queries::bucket(catalog, STALE, name).await? else { return Ok(None) };

    let entry = shared_entry(catalog, &bucket).await?;
    let is_same = entry.is_some_and(|entry| entry.lineage() == wanted.lineage);
    Ok((is_same && bucket.rules.is_mirrored).then_some(bucket))
}

pub async fn answer_sums(
    ctx: &ReplicationContext,
    range: &VersionRange,
) -> Result<SiteAnswer, Error> {
    let Some(bucket) = find(ctx, &range.bucket).await? else { return Ok(SiteAnswer::Done) };
    let HashedRange { versions, until } = read(ctx, &bucket, range).await?;

    Ok(SiteAnswer::Digested { until, sums: digest::sums(&versions) })
}

pub async fn answer_slots(
    ctx: &ReplicationContext,
    range: &VersionRange,
    slots: &[u32],
) -> Result<SiteAnswer, Error> {
    let Some(bucket) = find(ctx, &range.bucket).await? else { return Ok(SiteAnswer::Done) };
    let mut versions = read(ctx, &bucket, range).await?.versions;

    versions.retain(|version| slots.contains(&(version.slot() as u32)));
    Ok(SiteAnswer::Versions { versions })
}

pub async fn answer_recheck(
    ctx: &ReplicationContext,
    name: &SharedName,
    mut versions: Vec<VersionDigest>,
    offers_to: Option<&str>,
) -> Result<SiteAnswer, Error> {
    let Some(bucket) = find(ctx, name).await? else { return Ok(SiteAnswer::Done) };
    versions.truncate(RECHECKED_MAX);

    if let Some(site) = offers_to {
        offer(ctx, &bucket, site, &versions).await?;
    }
    Ok(SiteAnswer::Versions { versions: recheck(ctx, &bucket, versions).await? })
}
