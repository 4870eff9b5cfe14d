//! Objects move to a tier in packs, and most are deleted. The bytes of those must leave the disks, and the
//! others must stay readable.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use aws_sdk_s3::Client;

use super::{OBJECTS, Scene};
use crate::checker::{Violation, ViolationKind};
use crate::cluster::copies::COLD;
use crate::cluster::site::Site;
use crate::error::Error;
use crate::faults::side_bucket::{SideBucket, key};
use crate::stored;

/// How many objects are left after each round. The last one is alone in its pack, whatever the shards are.
const KEPT: [usize; 2] = [OBJECTS / 2, 1];

const ERASED_MAX: Duration = Duration::from_secs(120);

/// Longer than `[gc] drain`, for which a pack is left alone after a deletion.
const POLL: Duration = Duration::from_secs(5);

pub async fn compact(Scene { cluster, bucket, .. }: Scene<'_>) -> Result<Vec<Violation>, Error> {
    let site = &cluster.site;
    site.pack(&bucket.name).await?;
    bucket.put_all(0..OBJECTS).await?;

    let others = members(site)?;
    site.run_cli_on_any(&["transition", &bucket.url(), "--prefix", "--to", COLD, "--wait"]).await?;
    let ours = &members(site)? - &others;
    if ours.len() < OBJECTS {
        return Err(Error::command("packing", format!("{} objects are in packs", ours.len())));
    }

    let mut violations = bucket.lost(0..OBJECTS, "in a pack").await;
    let mut left = OBJECTS;
    for kept in KEPT {
        if !violations.is_empty() {
            break;
        }

        for number in kept..left {
            delete(&bucket, number).await?;
        }
        left = kept;

        violations.extend(wait_until_erased(site, &ours, OBJECTS - kept).await?);
        violations.extend(bucket.lost(0..kept, "after its neighbours were erased").await);
    }
    Ok(violations)
}

async fn delete(bucket: &SideBucket, number: usize) -> Result<(), Error> {
    let delete =
        |client: &Client| client.delete_object().bucket(&bucket.name).key(key(number)).send();
    bucket.on_any("deleting an object", delete).await.map(drop)
}

async fn wait_until_erased(
    site: &Site,
    ours: &BTreeSet<Vec<u8>>,
    deleted: usize,
) -> Result<Option<Violation>, Error> {
    let began = Instant::now();
    while began.elapsed() < ERASED_MAX {
        tokio::time::sleep(POLL).await;
        if ours.difference(&members(site)?).count() >= deleted {
            return Ok(None);
        }
        site.begin_census().await;
    }

    let detail = format!("deleted objects are still in packs after {ERASED_MAX:?}");
    Ok(Some(Violation::new(ViolationKind::Server, "", detail)))
}

/// The stored bytes of all members of packs in the cold tier.
fn members(site: &Site) -> Result<BTreeSet<Vec<u8>>, Error> {
    let mut found = BTreeSet::new();
    for node in 0..site.storage_nodes {
        let mut blobs = stored::all(&site.home(node).join(COLD))?;
        blobs.retain(|blob| blob.path.extension().is_some_and(|extension| extension == "pack"));

        for blob in blobs {
            match blob.read() {
                Ok(bytes) => _ = found.insert(bytes),
                // The pack was collected meanwhile.
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
                Err(error) => return Err(Error::file("read", &blob.path)(error)),
            }
        }
    }
    Ok(found)
}
