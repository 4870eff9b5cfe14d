//! Finds the local settings that keep a bucket from replicating completely between sites. They are checked at every
//! site before a cluster joins or an excluded bucket is included. Sites do not forward replicas, so replication rules
//! that involve other buckets or regions get warnings, which the status repeats.

use vaultaire_cluster::error::Error;
use vaultaire_data::{buckets, region_clients};
use vaultaire_proto::BucketName;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::named_key::{self, OF_RING};
use vaultaire_proto::row::replication::{RecoveryPointNote, ReplicationRule};
use vaultaire_proto::row::{Bucket, BucketExtras};
use vaultaire_proto::site::call::{BucketObstacle, SiteAnswer, SiteObstacles};
use vaultaire_proto::site::entry::SiteEntry;
use vaultaire_proto::site::field;
use vaultaire_proto::site::membership::SiteMember;
use vaultaire_proto::site::subject::SubjectKind;

use crate::regions::{ReplicationContext, site_health};
use crate::sites::entries::{self, FRESH, Roster, STALE};

/// A region that has been silent for longer no longer counts as a sender.
const SILENCE_MAX_MS: u64 = 3_600_000;

/// The obstacles to replicating this cluster's buckets with its peers and with these further sites.
pub async fn all(ctx: &ReplicationContext, others: &[SiteMember]) -> Result<SiteObstacles, Error> {
    let catalog = ctx.proposer.catalog();
    let mut sites = others.to_vec();
    sites.extend(Roster::read(ctx, FRESH).await?.iter().flat_map(Roster::peers));

    let now = ctx.proposer.clock().now();
    let mut notes = queries::recovery_point_notes(catalog, FRESH).await?;
    notes.retain(|note| {
        now.since_ms(note.noted_at) < SILENCE_MAX_MS
            && sites.iter().all(|site| site.cluster != note.cluster)
    });

    // Plain S3 services receive the replicas of other sites too.
    let mut regions = region_clients::all(catalog, STALE).await?;
    regions.retain(|remote| remote.foreign_region.is_none());

    let mut found = Vec::new();
    for bucket in buckets::all(&ctx.proposer).await? {
        let extras = queries::bucket_extras(catalog, STALE, bucket.id).await?;
        for rule in extras.replication.rules.iter().filter(|rule| rule.is_enabled) {
            if sites.iter().any(|site| site.name == rule.remote) {
                found.extend(of_rule(&bucket, rule));
            } else if regions.iter().any(|region| region.name == rule.remote) {
                found.push(of_rule_to_region(&bucket, rule));
            }
        }
        found.extend(of_bucket(&bucket, &notes));
        if ctx.reader.are_acls_enabled(&bucket) {
            found.push(of_acls(&bucket));
        }
    }

    Ok(SiteObstacles { buckets: found, key_names: site_health::key_names(catalog, FRESH).await? })
}

/// `notes` are the progress reports from regions that are not sites.
fn of_bucket(bucket: &Bucket, notes: &[RecoveryPointNote]) -> Option<BucketObstacle> {
    let is_adopted = bucket.rules.adoption.is_some();
    let reason = if is_adopted {
        "is an adopted bucket, which cannot replicate; detach it".to_owned()
    } else {
        let note = notes.iter().find(|note| {
            note.recovery_points.iter().any(|recovery_point| recovery_point.bucket == bucket.id)
        })?;
        format!(
            "receives replicas from region {}, and does not pass them on; that region needs a rule for each site",
            note.sender
        )
    };
    Some(BucketObstacle { bucket: bucket.name.to_string(), reason, is_warning: !is_adopted })
}

fn of_acls(bucket: &Bucket) -> BucketObstacle {
    let reason = "has ACLs enabled, and the ACLs of its objects do not replicate; grant access with a bucket policy";
    BucketObstacle { bucket: bucket.name.to_string(), reason: reason.to_owned(), is_warning: true }
}

fn of_rule_to_region(source: &Bucket, rule: &ReplicationRule) -> BucketObstacle {
    let reason = format!(
        "sends only this site's writes to region {}; each site needs a rule for that region",
        rule.remote
    );
    BucketObstacle { bucket: source.name.to_string(), reason, is_warning: true }
}

/// A rule for another site can be an obstacle to its destination bucket.
fn of_rule(source: &Bucket, rule: &ReplicationRule) -> Option<BucketObstacle> {
    let ReplicationRule { id, remote, destination, .. } = rule;
    let is_to_another = *destination != source.name;
    let reason = if is_to_another {
        format!(
            "receives replicas at {remote} from bucket {}, and does not pass them on; the other sites lack the objects of rule {id:?}",
            source.name
        )
    } else if rule.withholds() {
        format!(
            "has the rule {id:?}, which withholds delete markers or SSE-KMS objects from {remote}, whereas sites replicate both; change the rule"
        )
    } else {
        return None;
    };
    Some(BucketObstacle { bucket: destination.to_string(), reason, is_warning: is_to_another })
}

/// Answers `SiteRequest::Inspect`.
pub async fn inspect(ctx: &ReplicationContext, bucket: &str) -> Result<SiteAnswer, Error> {
    let catalog = ctx.proposer.catalog();
    let name =
        BucketName::parse_stored(bucket).map_err(|invalid| Error::Usage(invalid.to_string()))?;
    let owner = match queries::bucket(catalog, FRESH, name).await? {
        Some(row) => queries::user(catalog, STALE, row.owner).await?.map(|user| user.name),
        None => None,
    };

    let entry = entries::find(ctx, FRESH, SubjectKind::Bucket.named(bucket)).await?;
    let epoch = entry.as_ref().map_or(0, |entry| entry.epoch);
    let is_kept = entry.is_some_and(|entry| entry.local.is_kept);

    let mut found = all(ctx, &[]).await?.buckets.into_iter();
    let obstacle = found.find(|one| one.bucket == bucket && !one.is_warning);
    Ok(SiteAnswer::Inspected { owner, obstacle: obstacle.map(|one| one.reason), epoch, is_kept })
}

/// The warnings about this site's buckets that replicate.
pub async fn notes(ctx: &ReplicationContext) -> Result<Vec<String>, Error> {
    let mut notes = Vec::new();
    for one in all(ctx, &[]).await?.buckets.into_iter().filter(|one| one.is_warning) {
        let entry = entries::find(ctx, STALE, SubjectKind::Bucket.named(&one.bucket)).await?;
        if entry.is_some_and(|entry| entry.exists()) {
            notes.push(format!("bucket {} {}", one.bucket, one.reason));
        }
    }
    Ok(notes)
}

/// The warnings about a bucket at a site that has these obstacles.
pub fn warnings(bucket: &SiteEntry, site: &str, obstacles: &SiteObstacles) -> Vec<String> {
    let name = &bucket.subject.name;
    let own = obstacles.buckets.iter().filter(|one| one.bucket == *name && one.is_warning);
    own.map(|one| format!("at site {site}: bucket {name} {}", one.reason)).collect()
}

/// Why a bucket cannot replicate with a site that has these obstacles.
pub fn conflicts(bucket: &SiteEntry, site: &str, obstacles: &SiteObstacles) -> Vec<String> {
    let name = &bucket.subject.name;
    let own = obstacles.buckets.iter().filter(|one| one.bucket == *name && !one.is_warning);
    let mut reasons: Vec<String> = own.map(|one| one.reason.clone()).collect();

    let extras: BucketExtras = bucket.fields().decoded(field::ENCRYPTION_RULE).unwrap_or_default();
    let key = named_key::name_of(extras.encryption.key_id.as_deref().unwrap_or_default());
    if !["", OF_RING].contains(&key) && obstacles.key_names.iter().all(|one| one != key) {
        reasons.push(format!(
            "needs the encryption key {key}; run `vaultaire encryption key create {key}` there"
        ));
    }

    let conflict =
        |reason| format!("at site {site}: bucket {name} {reason}, or exclude the bucket");
    reasons.into_iter().map(conflict).collect()
}
