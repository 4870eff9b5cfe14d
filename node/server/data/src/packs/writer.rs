//! Writes one pack, which is a blob that holds many small blobs (members). K1: read and verify the members. K2: write
//! and sync the pack under a new key in this node's write epoch. K3: commit `SetPlacement` with the members' new
//! locations. After a crash between K2 and K3, the epoch's sweep deletes the pack as an orphan. Stored bytes are copied
//! unchanged, so no encryption key is needed.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use futures::{StreamExt, stream};
use vaultaire_cluster::error::Error;
use vaultaire_cluster::runtime::throttle::Throttle;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::MovedBlob;
use vaultaire_proto::command::placement::{NewCopies, PlacementChange, SetPlacement, TierMove};
use vaultaire_proto::id::form::{BlobForm, Extent, MEMBERS_MAX, PACK_BYTES_MAX};
use vaultaire_proto::level::MOVE_SOURCES_LEVEL;
use vaultaire_proto::object::{Blob, Location};
use vaultaire_proto::planted::{self, PlantedFault};
use vaultaire_proto::row::BlobState;
use vaultaire_proto::steps::{self, CrashPoint};
use vaultaire_proto::{BackendId, BlobKey, BucketId, ClusterId, Consistency, GroupId};
use vaultaire_router::epochs::KeyLease;
use vaultaire_storage::backend::{BlobAttributes, one_chunk_stream};
use vaultaire_storage::pack::{self, TableEntry};

use super::damaged;
use crate::backends::blob_copy::{self, CopyError, CopySource};
use crate::backends::blob_label;
use crate::data::DataContext;
use crate::data::suspension::{self, AttemptError};
use crate::packs::member::NewMember;
use crate::placement;

const READS_IN_FLIGHT: usize = 16;

/// The unneeded bytes per member that a combined read may include. At the highest retrieval price, they cost one
/// request.
const GAP_BYTES_MAX: u64 = 256 << 10;

pub struct PackWriter<'step> {
    pub context: &'step DataContext,
    pub throttle: &'step Throttle,
    pub shard: GroupId,
    pub bucket: BucketId,
    pub to: &'step [BackendId],
    pub archive: Option<&'step str>,
    /// Whether the pack is read back and verified before the commit.
    pub reads_back: bool,
}

/// Whether this many members with this total size fit in one pack.
pub fn fits(members: usize, size_bytes: u64) -> bool {
    members <= MEMBERS_MAX && size_bytes <= PACK_BYTES_MAX
}

impl PackWriter<'_> {
    /// Returns the members that are in the pack now. The others could not be read, or have changed.
    pub async fn write(&self, members: Vec<NewMember>) -> Result<Vec<NewMember>, AttemptError> {
        let mut members = self.still_live(members).await?;
        members.sort_by(|one, other| one.attributes.key.cmp(&other.attributes.key));
        let contents = self.read_all(&members).await?;
        let read = members
            .into_iter()
            .zip(contents)
            .filter_map(|(member, content)| Some((member, content?)));
        let (members, contents): (Vec<_>, Vec<_>) = read.unzip();
        if members.is_empty() {
            return Ok(members);
        }
        let (bytes, table) = pack::assemble(&contents);
        let lease = blob_copy::reserve_key(&self.context.epochs, self.shard).await?;
        let pack = self.store(BlobKey { form: BlobForm::Pack, ..lease.key }, bytes).await?;
        steps::reach(CrashPoint::PackWritten);

        let notes_corruption = self.context.proposer.catalog().supports(MOVE_SOURCES_LEVEL);
        let records =
            members.iter().zip(&table).zip(&contents).map(|((member, entry), (bytes, _))| {
                let is_corrupt =
                    notes_corruption && pack::crc64nvme(bytes) != member.blob.crc64nvme;
                PlacementChange { is_corrupt, ..self.change_of(member, &pack, entry.extent) }
            });
        let changes = records.collect();
        let seated = self.commit(pack, changes, lease).await;
        let seated = seated.map_err(|error| self.discarded(error))?;
        let arrived =
            members.into_iter().zip(table).filter(|(_, entry)| seated.contains(&entry.extent));
        Ok(arrived.map(|(member, _)| member).collect())
    }

    /// Wraps a failure that occurred after a copy of the pack was stored.
    fn discarded(&self, error: Error) -> AttemptError {
        let is_store = self.to.iter().any(|id| suspension::is_store(self.context, *id));
        AttemptError { error, is_paid: is_store || self.archive.is_some() }
    }

    /// Drops the members that were deleted while they waited. They are still readable, and would last as long as the
    /// pack.
    async fn still_live(&self, members: Vec<NewMember>) -> Result<Vec<NewMember>, Error> {
        let mut live = Vec::new();
        for member in members {
            let Some(copy) = member.from.first() else { continue };
            let row = queries::blob_row(self.context.proposer.catalog(), Consistency::Stale, *copy)
                .await?;
            live.extend(
                row.is_some_and(|row| matches!(row.state, BlobState::Live(_))).then_some(member),
            );
        }
        Ok(live)
    }

    /// K1: reads the bytes and the label of each member.
    async fn read_all(
        &self,
        members: &[NewMember],
    ) -> Result<Vec<Option<(Bytes, BlobAttributes)>>, Error> {
        let mut has_names = true;
        for id in self.to {
            has_names &= self.context.registry.get(*id)?.stores_names().await?;
        }

        let together = &self.read_neighbours(members).await;
        let reads = members.iter().map(|member| async move {
            let source = self.source(&member.blob, &member.attributes);
            let (bytes, attributes) =
                match member.blob.copies.iter().find_map(|copy| together.get(copy)) {
                    Some(content) => content.clone(),
                    None => match source.read().await {
                        Some(content) => content,
                        None => damaged::read(self.context, member).await?,
                    },
                };
            Some((bytes, if has_names { attributes } else { attributes.without_plain_names() }))
        });
        Ok(stream::iter(reads.collect::<Vec<_>>()).buffered(READS_IN_FLIGHT).collect().await)
    }

    /// Reads members that come from the same pack with one request. Members for which that fails are read individually.
    async fn read_neighbours(
        &self,
        members: &[NewMember],
    ) -> BTreeMap<Location, (Bytes, BlobAttributes)> {
        let DataContext { registry, targets, .. } = self.context;
        let mut packs: BTreeMap<Location, BTreeMap<Extent, &NewMember>> = BTreeMap::new();
        for member in members {
            if let Some((pack, extent)) = targets
                .read_order(registry, &member.blob)
                .into_iter()
                .next()
                .and_then(Location::in_pack)
            {
                packs.entry(pack).or_default().insert(extent, member);
            }
        }
        let mut read = BTreeMap::new();
        for (pack, members) in packs {
            let Some((start, span)) =
                self.read_span(pack, &Vec::from_iter(members.keys().copied())).await
            else {
                continue;
            };
            for (extent, NewMember { blob, attributes, .. }) in members {
                let Some((bytes, label)) =
                    TableEntry { extent, crc64nvme: blob.crc64nvme }.extract(&span, start)
                else {
                    continue;
                };
                let encrypted_name =
                    blob.blob_encryption.as_ref().and_then(|_| blob_label::encrypted_name(label));
                let names = BlobAttributes { encrypted_name, ..attributes.clone() };
                let copy = pack.with_form(BlobForm::Member(extent));
                if let Ok(label) = blob_label::complete(self.context, (blob, copy), names).await {
                    read.insert(copy, (bytes, label));
                }
            }
        }
        read
    }

    /// The bytes from the first of these extents to the last, and where they begin.
    async fn read_span(&self, pack: Location, extents: &[Extent]) -> Option<(u64, Bytes)> {
        let [first, .., last] = extents else { return None };
        let (start, end) = (first.range().start, pack::label_range(*last).end);
        if end - start
            > extents.iter().map(|extent| u64::from(extent.size_bytes) + GAP_BYTES_MAX).sum()
        {
            return None;
        }
        self.throttle.take(end - start).await;
        let backend = self.context.registry.get(pack.backend).ok()?;
        let span =
            backend.get(&pack.key.backend_key(self.cluster()), Some(start..end)).await.ok()?;
        Some((start, span.collect(end - start).await.ok()?))
    }

    /// K2: writes the pack.
    async fn store(&self, key: BlobKey, bytes: Bytes) -> Result<Blob, AttemptError> {
        let backends = placement::fullest_first(self.context, self.to);
        let copies = backends.into_iter().map(|backend| Location { backend, key }).collect();
        let pack = Blob {
            size_bytes: bytes.len() as u64,
            crc64nvme: pack::crc64nvme(&bytes),
            copies,
            ..Blob::default()
        };
        let (key, nameless) = (key.backend_key(self.cluster()), BlobAttributes::default());
        for (written, copy) in pack.copies.iter().enumerate() {
            let (target, body) =
                (self.context.registry.get(copy.backend)?, one_chunk_stream(bytes.clone()));
            match blob_copy::store(&*target, &key, &nameless, pack.size_bytes, body).await {
                Ok(()) if self.reads_back => self
                    .source(&pack, &nameless)
                    .verify(*copy)
                    .await
                    .map_err(|error| self.discarded(error.into()))?,
                Ok(()) => {}
                Err(CopyError::Source(error) | CopyError::Other(Error::Storage(error))) => {
                    self.context.targets.note(copy.backend, &error);

                    let error = Error::from(error);
                    let was_stored =
                        written > 0 || suspension::was_stored(self.context, *copy, &error).await;
                    return Err(if was_stored { self.discarded(error) } else { error.into() });
                }
                Err(CopyError::Other(error)) => return Err(error.into()),
            }
        }
        Ok(pack)
    }

    fn change_of(&self, member: &NewMember, pack: &Blob, mut extent: Extent) -> PlacementChange {
        extent.offset += u32::from(planted::is(PlantedFault::MemberOffByOne));
        let added =
            Vec::from_iter(pack.copies.iter().map(|copy| copy.with_form(BlobForm::Member(extent))));

        let archive = self.archive.map(str::to_owned);
        PlacementChange {
            tier_move: member.transition.map(|transition| TierMove {
                transition,
                finished: true,
                archive,
            }),
            ..PlacementChange::of(MovedBlob::new(&member.blob, &added, &member.from))
        }
    }

    /// K3: commits the new locations. Returns the extents that are live.
    async fn commit(
        &self,
        pack: Blob,
        changes: Vec<PlacementChange>,
        lease: KeyLease,
    ) -> Result<BTreeSet<Extent>, Error> {
        let Some(&first) = pack.copies.first() else { return Ok(BTreeSet::new()) };
        let set =
            SetPlacement { changes, new_copies: NewCopies::Packed { bucket: self.bucket, pack } };
        if placement::commit(self.context, self.shard, set, vec![lease]).await? {
            steps::reach(CrashPoint::PackFilled);
        }

        let catalog = self.context.proposer.catalog();
        let rows = queries::pack_members(catalog, Consistency::Linearizable, first).await?;
        Ok(rows.iter().filter_map(|(member, _)| Some(member.in_pack()?.1)).collect())
    }

    fn source<'blob>(
        &'blob self,
        blob: &'blob Blob,
        attributes: &'blob BlobAttributes,
    ) -> CopySource<'blob> {
        CopySource {
            context: self.context,
            throttle: self.throttle,
            shard: self.shard,
            blob,
            attributes,
        }
    }

    fn cluster(&self) -> ClusterId {
        self.context.proposer.catalog().cluster().cluster
    }
}
