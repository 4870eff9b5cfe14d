//! An object moves to an archive, and one of its parts cannot be read for a moment. The move must go on
//! afterwards, and nothing may be on the archive's bill that nobody asked for.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use aws_sdk_s3::Client;
use aws_sdk_s3::primitives::ByteStream;
use aws_sdk_s3::types::{CompletedMultipartUpload, CompletedPart};

use super::Scene;
use crate::checker::{Violation, ViolationKind};
use crate::cluster::copies::ARCHIVE;
use crate::cluster::site::Site;
use crate::error::Error;
use crate::faults::side_bucket::SideBucket;
use crate::files;

const KEY: &str = "film";

/// The second part is larger than any other blob of a run, so that its files can be told by their size.
const PART_BYTES: [usize; 3] = [5 << 20, HIDDEN_BYTES, 100];
const HIDDEN_BYTES: usize = 9 << 20;

/// Long enough for the other parts to move.
const HIDDEN_FOR: Duration = Duration::from_secs(4);

pub async fn interrupt_move(
    Scene { cluster, bucket, .. }: Scene<'_>,
) -> Result<Vec<Violation>, Error> {
    let site = &cluster.site;
    upload(&bucket).await?;
    site.run_cli_on_any(&["bucket", "archive", &bucket.name, "--allow"]).await?;
    let hidden = copies_of_hidden_part(site)?;
    hidden.iter().try_for_each(|(path, aside)| rename(path, aside))?;
    let url = format!("{}{KEY}", bucket.url());
    site.run_cli_on_any(&["transition", &url, "--to", ARCHIVE]).await?;
    tokio::time::sleep(HIDDEN_FOR).await;
    hidden.iter().try_for_each(|(path, aside)| rename(aside, path))?;
    site.run_cli_on_any(&["transition", &url, "--to", ARCHIVE, "--wait"]).await?;
    let unasked = count_unasked(site);
    // Later disasters cost disks, and another copy of an archived object does need a restore.
    let delete = |client: &Client| client.delete_object().bucket(&bucket.name).key(KEY).send();
    bucket.on_any("deleting an object", delete).await?;
    let detail = format!("{unasked} items that nobody asked for are on the archive's bill");
    Ok(Vec::from_iter((unasked > 0).then(|| Violation::new(ViolationKind::Server, KEY, detail))))
}

async fn upload(bucket: &SideBucket) -> Result<(), Error> {
    let create =
        |client: &Client| client.create_multipart_upload().bucket(&bucket.name).key(KEY).send();
    let id = bucket.on_any("beginning an upload", create).await?.upload_id;
    let mut parts = CompletedMultipartUpload::builder();
    for (number, size) in (1..).zip(PART_BYTES) {
        let put = |client: &Client| {
            let put = client.upload_part().bucket(&bucket.name).key(KEY).set_upload_id(id.clone());
            put.part_number(number).body(ByteStream::from(vec![number as u8; size])).send()
        };
        let etag = bucket.on_any("uploading a part", put).await?.e_tag;
        parts = parts.parts(CompletedPart::builder().part_number(number).set_e_tag(etag).build());
    }
    let parts = parts.build();
    let complete = |client: &Client| {
        let complete = client.complete_multipart_upload().bucket(&bucket.name).key(KEY);
        complete.set_upload_id(id.clone()).multipart_upload(parts.clone()).send()
    };
    bucket.on_any("completing an upload", complete).await.map(drop)
}

/// The files of that part, each with a place on the same file system where the server does not look.
fn copies_of_hidden_part(site: &Site) -> Result<Vec<(PathBuf, PathBuf)>, Error> {
    let is_it =
        |path: &PathBuf| fs::metadata(path).is_ok_and(|file| file.len() >= HIDDEN_BYTES as u64);
    let mut copies = Vec::new();
    for node in 0..site.storage_nodes {
        for path in files::blobs(&site.disk(node))?.into_iter().filter(is_it) {
            copies.push((path, site.home(node).join(format!("aside-{}", copies.len()))));
        }
    }
    match copies.is_empty() {
        true => Err(Error::command("hiding a part", "it is on no disk")),
        false => Ok(copies),
    }
}

fn rename(from: &Path, to: &Path) -> Result<(), Error> {
    fs::rename(from, to).map_err(Error::file("move", from))
}

/// A disk that acts as an archive writes down what a provider would charge for, once there is something.
/// Only blobs may be on it, and no restore.
fn count_unasked(site: &Site) -> usize {
    let bills =
        (0..site.storage_nodes).map(|node| site.home(node).join(ARCHIVE).join("archive.jsonl"));
    let bills = bills.filter_map(|bill| fs::read_to_string(bill).ok());
    let is_unasked = |item: &&str| item.contains("\"restore\"") || !item.contains("\"w/");
    bills.map(|bill| bill.lines().filter(is_unasked).count()).sum()
}
