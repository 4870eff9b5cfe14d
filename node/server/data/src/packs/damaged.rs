//! Reads corrupt pack members that have no intact copy. Compaction copies their bytes unchanged, so that the deleted
//! members of the same pack can still be erased. The catalog row and the blob's envelope keep the original checksum, so
//! reads still fail.

use bytes::Bytes;
use vaultaire_storage::backend::BlobAttributes;
use vaultaire_storage::envelope::Envelope;
use vaultaire_storage::pack;

use crate::data::DataContext;
use crate::packs::member::NewMember;

/// The unchecked bytes of a member that is compacted. `None`: it has to stay in its pack.
pub async fn read(context: &DataContext, member: &NewMember) -> Option<(Bytes, BlobAttributes)> {
    // A move between tiers releases all copies, one of which may be intact but unreachable.
    let (None, [copy]) = (member.transition, member.from.as_slice()) else { return None };
    let backend = context.registry.get(copy.backend).ok()?;
    let key = copy.key.backend_key(context.proposer.catalog().cluster().cluster);
    let size_bytes = member.blob.size_bytes;
    let read = || async { backend.get(&key, None).await.ok()?.collect(size_bytes).await.ok() };

    let bytes = read().await?;
    let is_damaged =
        bytes.len() as u64 == size_bytes && pack::crc64nvme(&bytes) != member.blob.crc64nvme;

    // The member is read twice, so that corruption in transit cannot replace intact bytes.
    let is_confirmed = is_damaged && read().await? == bytes;

    // Without a name, it is never salvaged as an object.
    let envelope = Some(Envelope::of(&member.blob, context.proposer.clock().now()));
    is_confirmed.then(|| (bytes, BlobAttributes { envelope, ..BlobAttributes::default() }))
}
