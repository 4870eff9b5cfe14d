//! What another region may read: the list of versions, to compare it with its own, and the bytes of a
//! version that both should have, to replace those that it has lost.

use std::sync::Arc;

use futures::TryStreamExt;
use http_body::Frame;
use http_body_util::StreamBody;
use vaultaire_proto::catalog::{ListItem, ListVersions, queries};
use vaultaire_proto::command::VersionSelector;
use vaultaire_proto::object::replication::ReplicationStatus;
use vaultaire_proto::object::{Attributes, Blob, Body, VersionEntry};
use vaultaire_proto::region::{self, RegionAnswer};
use vaultaire_proto::{Consistency, ObjectKey, VersionId};

use super::destination::Destination;
use crate::error::Error;
use crate::error::code::Code;
use crate::lookup::{self, Manifest};
use crate::reader::ObjectReader;
use crate::reply::Reply;

const READ: &[&str] = &["s3:GetObjectVersionForReplication"];
/// Each page costs a round trip between the regions.
const PAGE: usize = 5000;

/// A page of versions with their sizes, times and ETags.
pub async fn list(
    of: &Destination<'_>,
    after: Option<(ObjectKey, VersionId)>,
) -> Result<RegionAnswer, Error> {
    of.allow(READ, &crate::gate::object_key("*")?).await?;
    let (key_marker, version_marker) =
        after.map(|(key, id)| (key.to_string(), VersionSelector::Id(id))).unzip();
    let key_marker = key_marker.unwrap_or_default();
    let list = ListVersions {
        bucket: of.bucket.id,
        key_marker,
        version_marker,
        limit: PAGE,
        ..ListVersions::default()
    };
    let mut page =
        queries::list_versions(&*of.ctx.catalog, Consistency::Linearizable, list).await?;
    for item in &mut page.items {
        let ListItem::Entry(listed) = item else { continue };
        if let VersionEntry::Object(version) = &mut listed.entry {
            (version.attributes, version.body) =
                (Attributes::default(), Body::Whole(Blob::default()));
        }
        listed.entry = region::portable(listed.entry.clone());
    }
    Ok(RegionAnswer::Listed { page })
}

pub async fn fetch(
    of: &Destination<'_>,
    key: &ObjectKey,
    (id, null): (VersionId, bool),
    place: u32,
) -> Result<Reply, Error> {
    of.allow(READ, key).await?;
    let selector = Some(VersionSelector::of(id, null));
    let version = lookup::version(of.ctx, &of.bucket, key, selector, Manifest::Include).await?;
    // What no rule has asked for stays in this region.
    if version.id != id || version.replication.status == ReplicationStatus::Unasked {
        return Err(Error::new(Code::NoSuchVersion));
    }
    let place = usize::try_from(place).unwrap_or(usize::MAX);
    let bytes = ObjectReader::new(Arc::clone(of.ctx)).blob(of.bucket.id, key, &version, place)?;
    Ok(Reply::new(s3s::Body::http_body_unsync(StreamBody::new(bytes.map_ok(Frame::data)))))
}
