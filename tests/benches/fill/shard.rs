//! Adds the objects of one shard, in write epochs that are closed and swept at once.

use std::ops::{Bound, Range};
use std::time::UNIX_EPOCH;

use bytes::Bytes;
use futures::{StreamExt, future, stream};
use md5::{Digest, Md5};
use vaultaire_benches::Error;
use vaultaire_benches::names::scattered_name;
use vaultaire_cluster::tables::table::Table;
use vaultaire_proto::command::{PutVersion, Target, shard_of};
use vaultaire_proto::id::form::BlobForm;
use vaultaire_proto::object::{
    Attributes, Blob, Checksum, ChecksumAlgorithm, ChecksumScope, Location,
};
use vaultaire_proto::row::{Bucket, ClusterRow};
use vaultaire_proto::state::context::LogPosition;
use vaultaire_proto::tables::{Reader, Tables};
use vaultaire_proto::{
    BlobKey, Command, ETag, GroupId, NodeId, ObjectKey, Operation, Preconditions, RequestId,
    Response, TimeMs, state,
};
use vaultaire_storage::backend::{Backend, BlobAttributes};
use vaultaire_storage::backends::disk::Disk;
use vaultaire_storage::envelope::Envelope;
use vaultaire_storage::pipeline::checksum;

use crate::rows::Rows;

/// The default of the load generator.
const PREFIX: &str = "load/";

/// The only node of `vaultaire dev`.
const NODE: NodeId = NodeId(1);

/// As many as a shard receives in the ten minutes of an epoch, at about 350 PUTs per second on four shards.
const OBJECTS_PER_EPOCH: usize = 50_000;
const CONCURRENT_WRITES: usize = 1024;

#[derive(Debug)]
pub struct Job {
    pub cluster: ClusterRow,
    pub bucket: Bucket,
    pub disk: Disk,
    pub numbers: Range<usize>,
    pub content: Bytes,
}

struct Shard<'a> {
    job: &'a Job,
    group: GroupId,
    /// The last index of the log. All new versions have it, so later ones are newer.
    index: u64,
    /// Serves as the place in the log entry, which gives each epoch its own ID.
    epochs: u32,
    rows: Rows,
}

pub async fn fill(job: &Job, table: &Table) -> Result<(), Error> {
    let view = table.view();
    let meta = table.meta_of(&view)?;
    let index = table.applied().ok_or("the shard has applied nothing")?.index;
    let mut shard = Shard { job, group: table.group(), index, epochs: 0, rows: Rows::default() };
    for (key, value) in view.rows() {
        shard.rows.0.put(key.to_vec(), value.to_vec());
    }

    let mut keys = Vec::with_capacity(OBJECTS_PER_EPOCH);
    for number in job.numbers.clone() {
        let key = ObjectKey::parse(&scattered_name(PREFIX, number))?;
        if shard_of(job.bucket.id, &key, job.cluster.shards) == shard.group {
            keys.push(key);
        }

        if keys.len() == OBJECTS_PER_EPOCH || number + 1 == job.numbers.end {
            shard.add_epoch(&keys).await?;
            keys.clear();
        }
    }

    let rows = shard.rows.range(Bound::Unbounded, Bound::Unbounded);
    Ok(table.install(&meta, rows.map(Ok))?)
}

impl Shard<'_> {
    async fn add_epoch(&mut self, keys: &[ObjectKey]) -> Result<(), Error> {
        self.epochs += 1;
        let opened = self.apply(Operation::OpenEpoch { node: NODE, incarnation: u64::MAX })?;
        let Response::EpochOpened { epoch, generation } = opened else {
            return Err(format!("no epoch was opened: {opened:?}").into());
        };

        let shard = self.group;
        let blob_key =
            |seq| BlobKey { generation, shard, node: NODE, epoch, seq, form: BlobForm::Single };
        let objects: Vec<_> = keys.iter().zip((0..).map(blob_key)).collect();

        for batch in objects.chunks(CONCURRENT_WRITES) {
            future::try_join_all(batch.iter().map(|(key, blob)| self.write(key, *blob))).await?;
        }
        self.commit(&objects)?;

        self.apply(Operation::CloseEpoch { generation, node: NODE, epoch })?;
        for (backend, _) in state::rows::shard_backends(&self.rows) {
            self.apply(Operation::EpochSwept {
                generation,
                node: NODE,
                epoch,
                backend,
                round: 0,
                last: true,
            })?;
        }
        self.apply(Operation::PruneEpoch { generation, node: NODE, epoch, limit: u32::MAX })?;
        Ok(())
    }

    async fn write(&self, key: &ObjectKey, blob: BlobKey) -> Result<(), Error> {
        let Job { cluster, bucket, disk, content, .. } = self.job;
        let size_bytes = Some(content.len() as u64);
        let attributes = BlobAttributes {
            bucket: bucket.name.to_string(),
            key: key.as_str().to_owned(),
            size_bytes,
            envelope: Some(Envelope::new(now())),
            ..BlobAttributes::default()
        };

        let body = stream::iter([Ok(content.clone())]).boxed();
        disk.put(&blob.backend_key(cluster.cluster), &attributes, size_bytes, body).await?;
        Ok(())
    }

    fn commit(&mut self, objects: &[(&ObjectKey, BlobKey)]) -> Result<(), Error> {
        let Job { bucket, disk, content, .. } = self.job;
        let md5 = Md5::digest(content).into();
        let crc64nvme = checksum::crc64nvme_of(std::slice::from_ref(content));

        for (key, blob) in objects {
            self.apply(Operation::PutVersion(PutVersion {
                target: Target {
                    bucket: bucket.id,
                    bucket_generation: bucket.generation,
                    key: (*key).clone(),
                },
                owner: bucket.owner,
                etag: ETag::whole(md5),
                checksum: Some(Checksum {
                    algorithm: ChecksumAlgorithm::Crc64Nvme,
                    scope: ChecksumScope::FullObject,
                    value: crc64nvme.to_be_bytes().to_vec(),
                }),
                attributes: Attributes::default(),
                blob: Blob {
                    size_bytes: content.len() as u64,
                    crc64nvme,
                    copies: vec![Location { backend: disk.id(), key: *blob }],
                    ..Blob::default()
                },
                condition: Preconditions::default(),
                digest: md5,
            }))?;
        }
        Ok(())
    }

    fn apply(&mut self, operation: Operation) -> Result<Response, Error> {
        let position = LogPosition { index: self.index, sub: self.epochs, stamped_at: now() };
        let request = RequestId(rand::random());
        let command =
            Command { group: self.group, request, not_after: TimeMs(u64::MAX), operation };

        match state::apply(&mut self.rows, self.group, position, &command) {
            Response::Rejected(rejection) => Err(format!("{command:?}: {rejection:?}").into()),
            response => Ok(response),
        }
    }
}

fn now() -> TimeMs {
    TimeMs(UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64)
}
