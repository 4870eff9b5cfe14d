//! One copy of a large object has a flipped bit. Every node must serve the right bytes for every range.

use std::ops::Range;

use aws_sdk_s3::Client;
use aws_sdk_s3::error::DisplayErrorContext;
use aws_sdk_s3::primitives::ByteStream;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::Scene;
use crate::checker::{Violation, ViolationKind};
use crate::cluster::site::{Site, index};
use crate::error::Error;
use crate::stored::{self, StoredBlob};

const KEY: &str = "ranged";

/// Larger than any other blob of a run, so that its files can be told by their size.
const OBJECT_BYTES: usize = 10 << 20;

/// No multiple of a block size, so that ranges begin and end inside blocks.
const RANGE_BYTES: usize = 1_000_003;

pub async fn read_corrupt(
    Scene { cluster, bucket, node }: Scene<'_>,
) -> Result<Vec<Violation>, Error> {
    let site = &cluster.site;
    let mut rng = StdRng::seed_from_u64(node.into());
    let mut body = vec![0_u8; OBJECT_BYTES];
    rng.fill(&mut body[..]);

    let put = |client: &Client| {
        client
            .put_object()
            .bucket(&bucket.name)
            .key(KEY)
            .body(ByteStream::from(body.clone()))
            .send()
    };
    bucket.on_any("writing an object", put).await?;
    site.wait_until_copied().await?;

    let (holder, copy) = newest_copy(site)?;
    copy.flip(|bits| bits / 2).map_err(Error::file("damage", &copy.path))?;

    // The holder reads first: it prefers its own copy, which may be repaired soon.
    let mut violations = Vec::new();
    for reader in (0..site.storage_nodes).map(|turn| (holder + turn) % site.storage_nodes) {
        for start in (0..OBJECT_BYTES).step_by(RANGE_BYTES) {
            let range = start..OBJECT_BYTES.min(start + RANGE_BYTES);
            if read(bucket.client(index(reader)), &bucket.name, &range).await?
                != body[range.clone()]
            {
                let detail = format!("node {reader} served other bytes for {range:?}");
                violations.push(Violation::new(ViolationKind::Lost, KEY, detail));
            }
        }
    }

    // A later disaster may cost the disk of the good copy.
    let delete = |client: &Client| client.delete_object().bucket(&bucket.name).key(KEY).send();
    bucket.on_any("deleting an object", delete).await?;
    Ok(violations)
}

/// A copy of the object, with its node. Older files of its size are garbage of an earlier round.
fn newest_copy(site: &Site) -> Result<(u32, StoredBlob), Error> {
    let is_large = |blob: &StoredBlob| blob.read().is_ok_and(|bytes| bytes.len() >= OBJECT_BYTES);

    let mut copies = Vec::new();
    for node in 0..site.storage_nodes {
        let large = stored::all(&site.disk(node))?.into_iter().filter(is_large);
        copies.extend(large.map(|blob| (node, blob)));
    }

    let newest = copies.into_iter().max_by_key(|(_, blob)| blob.written);
    newest.ok_or_else(|| Error::command("damaging an object", "it is on no disk"))
}

async fn read(client: &Client, bucket: &str, range: &Range<usize>) -> Result<Vec<u8>, Error> {
    const WHAT: &str = "reading a range";
    let header = format!("bytes={}-{}", range.start, range.end - 1);

    let found = client.get_object().bucket(bucket).key(KEY).range(header).send().await;
    let found = found.map_err(|error| Error::command(WHAT, DisplayErrorContext(error)))?;
    Ok(found.body.collect().await.map_err(|error| Error::command(WHAT, error))?.to_vec())
}
