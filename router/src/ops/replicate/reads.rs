//! Answers the reads of another region: the list of versions, which it compares with its own, and the bytes of a
//! version that both should have, with which it repairs a lost copy.

use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream};
use http_body::Frame;
use http_body_util::StreamBody;
use vaultaire_proto::catalog::{ListItem, ListPage, ListVersions, ListedVersion, queries};
use vaultaire_proto::object::guards::Guards;
use vaultaire_proto::object::replication_status::ReplicationStatus;
use vaultaire_proto::object::selector::VersionSelector;
use vaultaire_proto::object::{Attributes, Blob, Body, VersionEntry};
use vaultaire_proto::region::{self, RegionAnswer, RemoteBucket};
use vaultaire_proto::{Consistency, GroupId, ObjectKey, VersionId};

use super::destination::Destination;
use super::notes::Sender;
use crate::access::{self, Wanted};
use crate::call::{Call, Context};
use crate::encryption::lost_keys;
use crate::error::Error;
use crate::error::code::Code;
use crate::headers;
use crate::lookup::Manifest;
use crate::reader::ObjectReader;
use crate::reply::Reply;

const READ: &[&str] = &["s3:GetObjectVersionForReplication"];
/// Each page costs a round trip between the regions.
const PAGE: usize = 5000;
/// A page ends early if its keys and tags take more, so that it fits into a message.
const PAGE_TEXT_BYTES_MAX: usize = region::MESSAGE_BYTES_MAX / 2;

/// A page of versions with their sizes, times, ETags, tags and locks.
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
    shorten(&mut page);
    let undecryptable = lost_keys::positions(of.ctx, of.bucket.id, &page).await?;

    let mut archived = Vec::new();
    for (position, item) in (0..).zip(&mut page.items) {
        let ListItem::Entry(listed) = item else { continue };
        if matches!(&listed.entry, VersionEntry::Object(version) if version.archived.is_some()) {
            archived.push(position);
        }

        listed.entry = region::portable(listed.entry.clone());
        if let VersionEntry::Object(version) = &mut listed.entry {
            let Attributes { tags, guards, .. } = std::mem::take(&mut version.attributes);
            let guards = Guards { encryption: None, ..guards };
            version.attributes = Attributes { tags, guards, ..Attributes::default() };
            version.body = Body::Whole(Blob::default());
        }
    }
    Ok(RegionAnswer::Listed { page, has_attributes: true, archived, undecryptable })
}

fn shorten(page: &mut ListPage<ListedVersion>) {
    let mut text_bytes = 0;
    let first_beyond = page.items.iter().position(|item| {
        if let ListItem::Entry(ListedVersion { key, entry, .. }) = item {
            let tags = entry.tags().iter().map(|(name, value)| name.len() + value.len());
            text_bytes += key.as_str().len() + tags.sum::<usize>();
        }
        text_bytes > PAGE_TEXT_BYTES_MAX
    });

    if let Some(length) = first_beyond {
        page.items.truncate(length);
        page.truncated = true;
    }
}

/// One blob of a version.
#[derive(Debug)]
pub struct WantedBytes {
    pub key: ObjectKey,
    pub version: VersionId,
    pub null: bool,
    pub place: u32,
}

/// A region that only receives replicas knows only the name of its own bucket. So the buckets that replicate to that
/// one are searched too.
pub async fn fetch(
    ctx: &Arc<Context>,
    call: &Call,
    sender: Sender<'_>,
    of: RemoteBucket,
    wanted: &WantedBytes,
) -> Result<Reply, Error> {
    let is_elsewhere = |answer: &Result<Reply, Error>| {
        answer
            .as_ref()
            .is_err_and(|error| error.is(Code::InvalidBucketState) || error.is(Code::NoSuchVersion))
    };
    let answer = fetch_from(ctx, call, of.clone(), wanted).await;
    if !is_elsewhere(&answer) {
        return answer;
    }
    // All shards have the same links.
    let links = queries::links(&*ctx.catalog, Consistency::Stale, GroupId(1), None).await?;
    let sending = sender.links(&links).filter(|link| link.destination == of.name);
    for bucket in sending.map(|link| link.bucket).collect::<Vec<_>>() {
        let row = queries::bucket_by_id(&*ctx.catalog, Consistency::Stale, bucket).await?;
        let Some(row) = row.filter(|row| row.name != of.name) else { continue };
        let other = RemoteBucket {
            name: row.name,
            owner: of.owner.clone(),
            site_epoch: 0,
            acts_as_owner: false,
        };
        let answer = fetch_from(ctx, call, other, wanted).await;
        if !is_elsewhere(&answer) {
            return answer;
        }
    }
    answer
}

async fn fetch_from(
    ctx: &Arc<Context>,
    call: &Call,
    of: RemoteBucket,
    WantedBytes { key, version: id, null, place }: &WantedBytes,
) -> Result<Reply, Error> {
    let of = Destination::open(ctx, call, of).await?;
    let id_text = headers::version_text(*null, *id);
    let wanted = Wanted { version: Some(&id_text), ..Wanted::of(call).with(READ, key) };
    let version = access::object::find(ctx, &of.bucket, wanted, Manifest::Include).await?;
    // A version that no replication rule has selected stays in this region.
    if version.id != *id || version.replication.status == ReplicationStatus::Unasked {
        return Err(Error::new(Code::NoSuchVersion));
    }
    let place = usize::try_from(*place).unwrap_or(usize::MAX);
    let mut bytes =
        ObjectReader::new(Arc::clone(ctx)).replica_blob(of.bucket.id, key, &version, place)?;
    // Reading the first chunk now makes data that is lost here too an error, and not a broken connection.
    let bytes = stream::iter(bytes.try_next().await?.map(Ok)).chain(bytes);
    Ok(Reply::new(s3s::Body::http_body_unsync(StreamBody::new(bytes.map_ok(Frame::data)))))
}
