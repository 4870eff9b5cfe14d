//! Chooses the sequence number with which a version is replicated. The destination keeps the highest number, and a
//! sender that never issued it knows that it was rolled back. So the number must be newer than every change sent with
//! it.

use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::shard_of;
use vaultaire_proto::object::VersionEntry;
use vaultaire_proto::{
    BucketId, CatalogError, Consistency, LinkId, Operation, RequestId, Response,
};

use crate::regions::board::BacklogItem;

/// Returns the backlog row's number, or a new one if tags or locks have changed since the row was numbered.
pub async fn of(
    proposer: &Proposer,
    (bucket, link): (BucketId, LinkId),
    BacklogItem { lane, row }: &BacklogItem,
    entry: &VersionEntry,
) -> Result<u64, CatalogError> {
    if !may_have_changed(entry) {
        return Ok(row.number);
    }

    // The row was read before the version, so its revision may be outdated.
    let catalog = proposer.catalog();
    let shard = shard_of(bucket, &row.key, catalog.cluster().shards);
    let page =
        queries::unsent(catalog, Consistency::Stale, shard, (bucket, link), *lane, row.number, 1)
            .await?;
    let revision = page.first().filter(|now| now.number == row.number).map(|now| now.revision);

    let reserve = Operation::ReserveLinkNumber { bucket, link };
    let reserved = match revision {
        Some(0) => return Ok(row.number),
        // A repeat gets the same number, so that the destination recognises it.
        Some(revision) => {
            let name = format!("reserve {} {} {} {revision}", bucket.0, link.0, row.number);
            let request = RequestId(xxhash_rust::xxh3::xxh3_128(name.as_bytes()).to_be_bytes());
            proposer.commit_as(request, shard, reserve).await
        }
        None => proposer.commit(shard, reserve).await,
    };

    match reserved {
        Ok(Response::NumberReserved { number }) => Ok(number),
        // The link was removed, or an upgrade is under way, which must not stop replication.
        Ok(_) | Err(CatalogError::Unsupported) => Ok(row.number),
        Err(error) => Err(error),
    }
}

fn may_have_changed(entry: &VersionEntry) -> bool {
    let VersionEntry::Object(version) = entry else { return false };
    let guards = &version.attributes.guards;
    version.replication.tags_changed.is_some()
        || version.replication.locks.is_some()
        || guards.legal_hold
        || guards.retention.is_some()
}

#[cfg(test)]
mod tests {
    use vaultaire_data::world::{SHARD, TestCluster};
    use vaultaire_proto::GroupId;
    use vaultaire_proto::row::Versioning;
    use vaultaire_proto::row::lifecycle::LifecycleFilter;
    use vaultaire_proto::row::link::Lane;
    use vaultaire_proto::row::replication::{ReplicationRule, ShardReplication};
    use vaultaire_proto::settle::settle_bucket;
    use vaultaire_runtime::config::settings::GcSettings;

    use super::*;

    async fn replicate(world: &mut TestCluster) -> (BucketId, LinkId) {
        let proposer = &world.context.proposer;
        let bucket = world.bucket.id;
        let enable = Operation::SetVersioning { bucket, versioning: Versioning::Enabled };
        let enabled = proposer.commit(GroupId::CONTROL, enable).await.unwrap();
        let Response::Bucket(row) = enabled else { panic!("{enabled:?}") };
        world.bucket = settle_bucket(proposer.catalog(), row).await.unwrap();

        let rule = ReplicationRule {
            id: "all".to_owned(),
            is_enabled: true,
            priority: 0,
            filter: LifecycleFilter::default(),
            remote: "us".to_owned(),
            destination: world.bucket.name.clone(),
            storage_class: String::new(),
            sends_markers: true,
            sends_existing: false,
            restores_archives: false,
            sends_replica_changes: true,
            skips_kms: false,
            is_delegated: false,
            xml: String::new(),
            key_id: String::new(),
        };
        let link = rule.link();
        let replication = ShardReplication {
            generation: world.bucket.generation,
            rules: vec![rule],
            is_mirrored: false,
        };
        proposer
            .commit_accepted("", SHARD, Operation::ConfigureReplication { bucket, replication })
            .await
            .unwrap();
        (bucket, link)
    }

    #[tokio::test]
    async fn each_change_of_a_waiting_version_gets_one_new_number() {
        let mut world = TestCluster::new(GcSettings::default()).await;
        let link = replicate(&mut world).await;
        world.put("k", b"bytes").await;

        let proposer = &world.context.proposer;
        let rows =
            queries::unsent(proposer.catalog(), Consistency::Stale, SHARD, link, Lane::New, 0, 1);
        let parcel = BacklogItem { lane: Lane::New, row: rows.await.unwrap().remove(0) };

        for changes in 0..3 {
            let key = parcel.row.key.clone();
            let current =
                queries::version(proposer.catalog(), Consistency::Stale, link.0, key, None);
            let entry = current.await.unwrap().unwrap();
            for _repeat in 0..2 {
                assert_eq!(
                    of(proposer, link, &parcel, &entry).await.unwrap(),
                    parcel.row.number + changes
                );
            }

            let tag = Operation::SetTags {
                target: world.target("k"),
                version: None,
                tags: Vec::new(),
                if_source: None,
            };
            proposer.commit_accepted("", SHARD, tag).await.unwrap();
        }
    }
}
