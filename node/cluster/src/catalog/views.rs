//! Point-in-time views of the objects in all shards, for long-running readers. Reads block on the disk, and
//! the tables keep replaced rows for as long as a view lives.

use futures::future::try_join_all;
use vaultaire_proto::catalog::{
    ListObjects, ListPage, ListVersions, ListedObject, ListedVersion, WAIT_MAX,
};
use vaultaire_proto::command::shard_of;
use vaultaire_proto::object::{Version, VersionEntry};
use vaultaire_proto::state::listing::merge::{ListMerge, Listing, in_turn};
use vaultaire_proto::state::{unsent, version};
use vaultaire_proto::tables::Reader;
use vaultaire_proto::{BucketId, ObjectKey};

use crate::catalog::attempts;
use crate::error::Error;
use crate::raft::group::Groups;
use crate::tables::view::View;

/// For each shard, its rows and the index of the last entry that they contain.
#[derive(Clone)]
pub struct ShardViews(Vec<(View, u64)>);

impl ShardViews {
    /// The views include every write that was acknowledged before the call. A gateway has no views.
    pub async fn take(groups: &Groups) -> Result<Self, Error> {
        let shards = || groups.replicas().iter().filter(|group| group.id.is_shard());
        let barriers: Vec<_> = shards()
            .map(|group| attempts::retry_query(group.id, WAIT_MAX, || group.barrier.pass()))
            .collect();
        if try_join_all(barriers).await?.is_empty() {
            return Err(Error::Unmet(
                "this node is a gateway, which has no metadata: use another node".to_owned(),
            ));
        }
        let views = shards().map(|group| {
            let view = group.table.view();
            let applied = group.table.meta_of(&view)?.applied;
            Ok((view, applied.map_or(0, |applied| applied.index)))
        });
        views.collect::<Result<_, _>>().map(Self)
    }

    pub fn objects(&self, list: ListObjects) -> ListPage<ListedObject> {
        self.page(list)
    }

    pub fn versions(&self, list: ListVersions) -> ListPage<ListedVersion> {
        self.page(list)
    }

    pub fn object(&self, bucket: BucketId, key: &ObjectKey) -> Option<Version> {
        version::head(&self.shard(bucket, key).0, bucket, key)
    }

    /// Adds what listings omit from a version: all its parts, and its replication status.
    pub fn completed(
        &self,
        bucket: BucketId,
        key: &ObjectKey,
        entry: VersionEntry,
    ) -> VersionEntry {
        let (view, _) = self.shard(bucket, key);
        match unsent::with_status(view, bucket, key, entry) {
            VersionEntry::Object(object) => VersionEntry::Object(version::with_parts(view, object)),
            marker @ VersionEntry::DeleteMarker(_) => marker,
        }
    }

    pub fn log_index(&self, bucket: BucketId, key: &ObjectKey) -> u64 {
        self.shard(bucket, key).1
    }

    fn page<L: Listing>(&self, list: L) -> ListPage<L::Row> {
        let shards: Vec<&dyn Reader> = self.0.iter().map(|(view, _)| view as _).collect();
        in_turn(ListMerge::new(list, shards.len()), &shards)
    }

    fn shard(&self, bucket: BucketId, key: &ObjectKey) -> &(View, u64) {
        &self.0[usize::from(shard_of(bucket, key, self.0.len() as _).0) - 1]
    }
}
