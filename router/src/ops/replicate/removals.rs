//! Receives a *removal*: another region's report that it has deleted a version or a delete marker by its ID.
//! `proto/src/state/removal.rs` decides the effect here. Unless the bucket is mirrored, data versions are kept.

use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::replication::RemoveReplica;
use vaultaire_proto::level::TOMBSTONES_LEVEL;
use vaultaire_proto::object::selector::VersionSelector;
use vaultaire_proto::region::{RegionAnswer, RemoteRemoval};
use vaultaire_proto::row::tombstone::{Removal, remote_bucket_id};
use vaultaire_proto::{Consistency, Operation};

use super::destination::{Destination, unfit};
use super::notes::Sender;
use super::versions::{self, MARKER, OBJECT};
use crate::error::Error;
use crate::error::code::Code;
use crate::regions::owner_permissions::Write;
use crate::{commit, request_id};

pub async fn remove(
    to: &Destination<'_>,
    sender: Sender<'_>,
    RemoteRemoval { key, row, null, removal, bucket, mirrored }: RemoteRemoval,
) -> Result<RegionAnswer, Error> {
    // The sender treats this answer like that of an older release.
    if !to.ctx.catalog.supports(TOMBSTONES_LEVEL) {
        let message = "Not every node accepts removals yet; nothing was done.";
        return Err(Error::with(Code::NotImplemented, message));
    }
    if !row.version.is_of_version() {
        let message = format!("The version ID {} is not valid.", row.version);
        return Err(Error::with(Code::InvalidArgument, message));
    }

    let is_mirrored = to.is_from_site && to.bucket.rules.is_mirrored;
    if mirrored.is_some() && !is_mirrored {
        return Err(unfit(format!(
            "The sites do not agree yet that bucket {} is mirrored; see `vaultaire site status`.",
            to.bucket.name
        )));
    }

    let actions = if removal.is_of_marker() || mirrored.is_some() { MARKER } else { OBJECT };
    let mut permission = to.allow(actions, &key).await.map(drop);
    if permission.is_ok() && removal.is_of_marker() {
        permission = to.check_owner(&key, Write::DeleteMarker, &[]).await;
    }

    // The removal of a marker that was refused must succeed, or else it would fail for ever.
    if removal == Removal::Undeleted
        && permission.as_ref().is_err_and(|error| error.is(Code::AccessDenied))
    {
        let selector = Some(VersionSelector::of(row.version, null));
        let marker = queries::version_without_parts(
            &*to.ctx.catalog,
            Consistency::Linearizable,
            to.bucket.id,
            key.clone(),
            selector,
        );
        if marker.await?.is_none_or(|found| found.id() != row.version) {
            return Ok(RegionAnswer::Done);
        }
    }
    permission?;

    let command = versions::command(to, &key, actions, request_id::fresh());
    let committed = commit::on_object(to.ctx, command, |target| {
        Operation::RemoveReplica(RemoveReplica {
            target,
            version: row.version,
            null,
            removal,
            sender: remote_bucket_id(sender.cluster, bucket),
            owner: to.bucket.owner,
            taken: Some(row),
            mirrored: mirrored.clone(),
        })
    });
    committed.await?;
    Ok(RegionAnswer::Done)
}
