//! Reads and restores of objects in archive tiers, and their restore status in headers and listings. A read
//! restores the object automatically if its bucket is configured so and the reader may request a restore.
//! Otherwise the reader gets the same error as at AWS.

use http::HeaderMap;
use http::header::{HeaderName, HeaderValue};
use s3s::dto;
use tokio::time::{Instant, sleep};
use vaultaire_proto::command::archives::RequestRestore;
use vaultaire_proto::object::archived::{Archived, Restore, RestoreSpeed};
use vaultaire_proto::object::{Body, Version};
use vaultaire_proto::row::Bucket;
use vaultaire_proto::row::archive::ArchiveRules;
use vaultaire_proto::{ObjectKey, Operation, Response, TimeMs};
use vaultaire_storage::backoff::Backoff;

use crate::access::{self, Wanted, rules};
use crate::call::{Call, Context};
use crate::commit::{self, ObjectCommand};
use crate::error::Error;
use crate::error::code::Code;
use crate::error::map::unexpected;
use crate::lookup::PinnedVersion;
use crate::{http_date, limits};

const RESTORE: HeaderName = HeaderName::from_static("x-amz-restore");

/// The optional attribute that a client can request in a listing.
const RESTORE_STATUS: &str = "RestoreStatus";

/// The bytes of a version that was made readable, or none if it always was.
pub type Restored = Option<Body>;

/// Makes sure that a version can be read. While it waited, its bytes may have moved: if so, it
/// returns where they are.
pub async fn open(
    ctx: &Context,
    call: &Call,
    bucket: &Bucket,
    key: &ObjectKey,
    version: &Version,
) -> Result<Restored, Error> {
    let Some(archived) = &version.archived else { return Ok(None) };
    if archived.is_readable(ctx.clock.now()) {
        return Ok(None);
    }
    let rules = rules::extras(ctx, bucket.id).await?.archive.unwrap_or_default();
    let wanted = to_restore(call, key, version);
    if !rules.restores
        || call.address.is_website
        || access::check(ctx, bucket, wanted).await.is_err()
    {
        return Err(invalid_state(archived, Code::InvalidObjectState.message()));
    }
    let ArchiveRules { days, speed, wait_s, .. } = rules;
    request(ctx, call, bucket, key, RestoreWish { version, days, speed, renews: false }).await?;
    wait(ctx, PinnedVersion::new(bucket.id, key, version), archived, wait_s).await
}

fn to_restore<'a>(call: &'a Call, key: &'a ObjectKey, version: &'a Version) -> Wanted<'a> {
    Wanted::of(call).with(&["s3:RestoreObject"], key).on_version(Some(version))
}

/// Waits until a restored copy can be read.
async fn wait(
    ctx: &Context,
    pinned: PinnedVersion,
    archived: &Archived,
    wait_s: u32,
) -> Result<Restored, Error> {
    let later = || {
        invalid_state(
            archived,
            "The object is being restored from its archive; read it again later. The header x-amz-restore of a HEAD request tells when \
             it can be read.",
        )
    };
    let until = Instant::now() + std::time::Duration::from_secs(wait_s.into());
    // Each reader who waits holds a connection.
    let _turn = ctx.archive_readers.try_acquire().map_err(|_| later())?;
    let delays = Backoff::new(limits::ARCHIVE_POLL_FIRST, limits::ARCHIVE_POLL_MAX).delays();
    for pause in delays.take_while(|pause| Instant::now() + *pause < until) {
        sleep(pause).await;
        let found = pinned.find(ctx).await?.ok_or_else(|| Error::new(Code::NoSuchKey))?;
        let now = ctx.clock.now();
        if found.archived.as_ref().is_none_or(|archived| archived.is_readable(now)) {
            return Ok(Some(found.body));
        }
    }
    Err(later())
}

/// Which version is to be restored, and how.
#[derive(Clone, Copy, Debug)]
pub struct RestoreWish<'a> {
    pub version: &'a Version,
    pub days: u32,
    pub speed: RestoreSpeed,
    /// Whether a copy that can be read already is kept longer.
    pub renews: bool,
}

/// Asks for a restore. Returns whether the version could be read already.
pub async fn request(
    ctx: &Context,
    call: &Call,
    bucket: &Bucket,
    key: &ObjectKey,
    wish: RestoreWish<'_>,
) -> Result<bool, Error> {
    let RestoreWish { version, days, speed, renews } = wish;
    let wanted = to_restore(call, key, version);
    let command = ObjectCommand { wanted, ..ObjectCommand::of(call, bucket, key) };
    let response = commit::on_object(ctx, command, |target| {
        let version = version.id;
        Operation::RequestRestore(RequestRestore {
            target,
            version,
            days,
            speed,
            renews,
            replaces: None,
        })
    });
    match response.await? {
        Response::RestoreRequested { was_readable } => Ok(was_readable),
        _ => Err(unexpected("a restore")),
    }
}

fn invalid_state(archived: &Archived, message: &'static str) -> Error {
    Error::with(Code::InvalidObjectState, message).detail("StorageClass", &*archived.storage_class)
}

/// The version's restore, if it is visible to clients. The restored copy may have expired.
fn shown(version: &Version, now: TimeMs) -> Option<Restore> {
    let restore = version.archived.as_ref()?.restore?;
    (restore.is_underway || restore.is_readable(now)).then_some(restore)
}

/// Sets the header that says whether an archived version is being restored, or until when it can be read.
pub fn describe(headers: &mut HeaderMap, version: &Version, now: TimeMs) {
    let Some(restore) = shown(version, now) else { return };
    let text = match restore.readable_until.filter(|until| now < *until) {
        Some(until) => {
            format!("ongoing-request=\"false\", expiry-date=\"{}\"", http_date::imf(until))
        }
        None => "ongoing-request=\"true\"".to_owned(),
    };
    if let Ok(value) = HeaderValue::try_from(text) {
        headers.insert(RESTORE, value);
    }
}

/// The time at which a listing evaluates restore status. None: the client has not asked for that status.
pub fn listed_at(ctx: &Context, call: &Call) -> Option<TimeMs> {
    let asked = call.header("x-amz-optional-object-attributes").unwrap_or_default();
    let asks = asked.split(',').any(|name| name.trim().eq_ignore_ascii_case(RESTORE_STATUS));
    asks.then(|| ctx.clock.now())
}

/// The same status as [`describe`] sets, for an entry of a listing.
pub fn status(version: &Version, now: Option<TimeMs>) -> Option<dto::RestoreStatus> {
    let now = now?;
    let restore = shown(version, now)?;
    let until = restore.readable_until.filter(|until| now < *until);
    Some(dto::RestoreStatus {
        is_restore_in_progress: Some(until.is_none()),
        restore_expiry_date: until.map(http_date::timestamp),
    })
}
