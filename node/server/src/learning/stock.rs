//! The objects in buckets that use tiers, and the tiers that hold them, read from all shards.

use std::collections::{BTreeMap, HashMap};
use std::io::Write;

use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::object::archived::Restore;
use vaultaire_proto::object::{Blob, Body, VersionEntry};
use vaultaire_proto::{
    BackendId, BucketId, Catalog, Consistency, GroupId, ObjectKey, TimeMs, VersionId,
};

use crate::accesses::clock::LogClock;

#[derive(Clone, Debug)]
pub struct StoredObject {
    pub shard: GroupId,
    pub version: VersionId,
    pub size_bytes: u64,
    pub written_s: u64,
    /// The tier that it was sent to last, by which transition, and when in seconds since 1970.
    pub sent: Option<(String, u64, u64)>,
    /// The tier of all its bytes. `None` if there are several, or if its parts were not read.
    pub tier: Option<String>,
    /// Its last restore, if it is in an archive.
    pub restore: Option<Box<Restore>>,
}

pub type StoredObjects = BTreeMap<(BucketId, ObjectKey), StoredObject>;

/// Reads all current objects of these buckets.
pub async fn take(
    catalog: &dyn Catalog,
    shards: impl Iterator<Item = GroupId>,
    buckets: &BTreeMap<BucketId, String>,
) -> Result<StoredObjects, Error> {
    let rows = queries::backends(catalog, Consistency::Linearizable).await?;
    let tiers: HashMap<BackendId, String> =
        rows.into_iter().map(|row| (row.id, row.name)).collect();
    let mut stock = StoredObjects::new();
    for shard in shards {
        let mut after = None;
        'pages: loop {
            // The first page waits until this node has applied all that was committed before.
            let consistency = match &after {
                None => Consistency::Linearizable,
                Some(_) => Consistency::Stale,
            };
            let page = queries::versions(catalog, consistency, shard, after, queries::PAGE).await?;
            let Some((last, _)) = page.last() else { break };
            after = Some(last.clone());
            for (position, entry) in page {
                // The current versions of all keys come first; the rows after them are not needed.
                if position.version.is_some() {
                    break 'pages;
                }
                if let VersionEntry::Object(version) = entry
                    && buckets.contains_key(&position.bucket)
                {
                    let object = StoredObject {
                        shard,
                        version: version.id,
                        size_bytes: version.size_bytes,
                        written_s: version.modified.0 / 1000,
                        tier: common_tier(&version.body, &tiers),
                        restore: version
                            .archived
                            .and_then(|archived| archived.restore)
                            .map(Box::new),
                        sent: version
                            .tiered
                            .map(|sent| (sent.tier, sent.transition, sent.since.0 / 1000)),
                    };
                    stock.insert((position.bucket, position.key), object);
                }
            }
        }
    }
    Ok(stock)
}

fn common_tier(body: &Body, tiers: &HashMap<BackendId, String>) -> Option<String> {
    let blobs: Vec<&Blob> = match body {
        Body::Whole(blob) => vec![blob],
        Body::Parts(parts) => parts.iter().map(|part| &part.blob).collect(),
        Body::Manifest { .. } => return None,
    };
    let mut held =
        blobs.into_iter().flat_map(|blob| &blob.copies).map(|copy| tiers.get(&copy.backend));
    let first = held.next()??;
    held.all(|tier| tier == Some(first)).then(|| first.clone())
}

/// Writes the objects as an inventory that the learner reads.
pub fn inventory(
    stock: &StoredObjects,
    buckets: &BTreeMap<BucketId, String>,
    clock: LogClock,
    out: &mut impl Write,
) -> std::io::Result<()> {
    writeln!(out, "Bucket,Key,Size,LastModifiedDate")?;
    for ((bucket, key), object) in stock {
        let Some(bucket) = buckets.get(bucket) else { continue };
        let written = clock.of(TimeMs(object.written_s.saturating_mul(1000))).0 / 1000;
        let written = i64::try_from(written).unwrap_or_default();
        let written = chrono::DateTime::from_timestamp(written, 0).unwrap_or_default();
        let written = written.format("%Y-%m-%dT%H:%M:%SZ");
        writeln!(out, "{bucket},{},{},{written}", url_encoded(key.as_str()), object.size_bytes)?;
    }
    Ok(())
}

/// The bucket and the encoded key of each object in such an inventory.
pub fn names_in(inventory: &str) -> impl Iterator<Item = (&str, &str)> {
    inventory.lines().skip(1).filter_map(|line| {
        let mut fields = line.split(',');
        fields.next().zip(fields.next())
    })
}

/// Encodes a key like S3 inventories do.
pub fn url_encoded(key: &str) -> String {
    let mut text = String::with_capacity(key.len());
    for byte in key.bytes() {
        match byte {
            b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'-' | b'_' | b'.' | b'~' | b'/' => {
                text.push(char::from(byte));
            }
            other => text += &format!("%{other:02X}"),
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_encoded_as_inventories_have_them() {
        assert_eq!(url_encoded("a b,\"ü\"/c.jpg"), "a%20b%2C%22%C3%BC%22/c.jpg");
    }
}
