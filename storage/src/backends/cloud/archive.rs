//! Restores blobs from the archive classes of AWS and Azure, where they cannot be read directly. AWS keeps a
//! readable copy for some days. Azure moves the blob itself to another tier, so it must be moved back later.

use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use http::header::{HeaderName, HeaderValue};
use http::{HeaderMap, Method};
use vaultaire_proto::object::archived::RestoreSpeed;
use vaultaire_proto::row::archive_class;
use vaultaire_proto::{BackendKey, TimeMs};

use super::Cloud;
use super::classify::Effect;
use super::client::RawRequest;
use crate::backend::{BackendKind, RestoreOrder, RestoreStatus};
use crate::error::Error;
use crate::metering::{self, Event, EventKind};
use crate::outbound::observe::{Failure, watch};

/// The Azure access tier of restored blobs. It has no early deletion fee.
const READABLE: &str = "Hot";
const ARCHIVE: &str = "Archive";

/// Azure's header for the access tier, in requests and responses.
const ACCESS_TIER: HeaderName = HeaderName::from_static("x-ms-access-tier");

/// Requests a restore unless one was already requested, and returns its progress.
pub async fn restore(
    cloud: &Cloud,
    key: &BackendKey,
    order: RestoreOrder,
) -> Result<RestoreStatus, Error> {
    let before = status(cloud, key).await?;
    match before {
        Some(RestoreStatus::Readable { until: Some(until) }) if until < order.until => {}
        Some(status) => return Ok(status),
        None => {}
    }
    match ask(cloud, key, order).await {
        // Another caller has already requested the restore.
        Err(failure) if failure.seen.status == Some(409) => Ok(RestoreStatus::Underway),
        Err(failure) => Err(cloud.subject("restore", key, Effect::Repeatable).classify(failure)),
        // An existing restored copy stays readable, with a later expiry. Some stores restore at once.
        Ok(()) => {
            meter(cloud, key, order, before);
            Ok(status(cloud, key).await?.unwrap_or(RestoreStatus::Underway))
        }
    }
}

/// Records an accepted request. `before` is the blob's status before it.
fn meter(cloud: &Cloud, key: &BackendKey, order: RestoreOrder, before: Option<RestoreStatus>) {
    let Some(blob) = metering::blob_of(key.as_str()) else { return };
    let kind = match before {
        Some(RestoreStatus::Readable { until: Some(expires) }) => {
            EventKind::Renewal { expires, days: order.days }
        }
        Some(_) | None => EventKind::Restore { speed: order.speed, days: order.days },
    };
    metering::record(Event { backend: Arc::from(cloud.name.as_str()), blob, kind });
}

/// Moves an Azure blob back to the archive tier. At AWS the restored copy expires by itself.
pub async fn end_restore(cloud: &Cloud, key: &BackendKey) -> Result<(), Error> {
    if cloud.kind != BackendKind::Azure || !is_archive(cloud) {
        return Ok(());
    }
    match status(cloud, key).await {
        Ok(Some(RestoreStatus::Readable { .. })) => {}
        Ok(Some(RestoreStatus::Underway) | None) | Err(Error::NotFound { .. }) => return Ok(()),
        Err(error) => return Err(error),
    }
    let moved = set_tier(cloud, key, ARCHIVE, None).await;
    moved.map_err(|failure| cloud.subject("archive", key, Effect::Repeatable).classify(failure))
}

pub fn is_archive(cloud: &Cloud) -> bool {
    cloud.storage_class.as_deref().and_then(archive_class).is_some()
}

/// Whether a blob can be read. `None`: it is archived, and no restore was requested.
async fn status(cloud: &Cloud, key: &BackendKey) -> Result<Option<RestoreStatus>, Error> {
    let path = cloud.path(key)?;
    let request = RawRequest { method: Method::HEAD, key: path.as_ref(), ..RawRequest::default() };
    match watch(cloud.clients.raw.send(request)).await {
        Ok(answer) => Ok(read_status(answer.headers())),
        Err(failure) => Err(cloud.subject("head", key, Effect::None).classify(failure)),
    }
}

fn read_status(headers: &HeaderMap) -> Option<RestoreStatus> {
    let text = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
    if let Some(tier) = text(ACCESS_TIER.as_str()) {
        return match text("x-ms-archive-status") {
            Some(_) => Some(RestoreStatus::Underway),
            None if tier == ARCHIVE => None,
            None => Some(RestoreStatus::Readable { until: None }),
        };
    }
    let class = text("x-amz-storage-class").unwrap_or_default();
    match text("x-amz-restore") {
        Some(restore) if restore.contains("ongoing-request=\"true\"") => {
            Some(RestoreStatus::Underway)
        }
        Some(restore) => Some(RestoreStatus::Readable { until: expiry(restore) }),
        None if archive_class(class).is_some() => None,
        None => Some(RestoreStatus::Readable { until: None }),
    }
}

/// The time in `ongoing-request="false", expiry-date="Fri, 21 Dec 2012 00:00:00 GMT"`.
fn expiry(restore: &str) -> Option<TimeMs> {
    let (_, date) = restore.split_once("expiry-date=\"")?;
    let (date, _) = date.split_once('"')?;
    let since = httpdate::parse_http_date(date).ok()?.duration_since(UNIX_EPOCH).ok()?;
    Some(TimeMs(Duration::from_secs(since.as_secs()).as_millis().try_into().ok()?))
}

async fn ask(cloud: &Cloud, key: &BackendKey, order: RestoreOrder) -> Result<(), Failure> {
    if cloud.kind == BackendKind::Azure {
        return set_tier(cloud, key, READABLE, Some(order.speed)).await;
    }
    let speed = match order.speed {
        RestoreSpeed::Bulk => "Bulk",
        RestoreSpeed::Standard => "Standard",
        RestoreSpeed::Expedited => "Expedited",
    };
    let body = format!(
        "<RestoreRequest xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\"><Days>{}</Days><GlacierJobParameters><Tier>{speed}</Tier>\
         </GlacierJobParameters></RestoreRequest>",
        order.days
    );
    let path = cloud.full_key(key.as_str());
    let request = RawRequest {
        method: Method::POST,
        key: &path,
        query: &[("restore", "")],
        headers: HeaderMap::new(),
        body: body.into(),
    };
    watch(cloud.clients.raw.send(request)).await.map(drop)
}

/// Moves a blob of Azure to another access tier.
async fn set_tier(
    cloud: &Cloud,
    key: &BackendKey,
    tier: &'static str,
    speed: Option<RestoreSpeed>,
) -> Result<(), Failure> {
    let mut headers = HeaderMap::new();
    headers.insert(ACCESS_TIER, HeaderValue::from_static(tier));
    if let Some(speed) = speed {
        let priority = if speed == RestoreSpeed::Expedited { "High" } else { "Standard" };
        headers.insert("x-ms-rehydrate-priority", HeaderValue::from_static(priority));
    }
    let path = cloud.full_key(key.as_str());
    let query = &[("comp", "tier")];
    let request =
        RawRequest { method: Method::PUT, key: &path, query, headers, ..RawRequest::default() };
    watch(cloud.clients.raw.send(request)).await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_stores_say_of_a_blob_is_read() {
        let until = |until| Some(RestoreStatus::Readable { until });
        let december = "ongoing-request=\"false\", expiry-date=\"Fri, 21 Dec 2012 00:00:00 GMT\"";
        for (headers, expected) in [
            (vec![], until(None)),
            (vec![("x-amz-storage-class", "GLACIER_IR")], until(None)),
            (vec![("x-amz-storage-class", "DEEP_ARCHIVE")], None),
            (
                vec![
                    ("x-amz-storage-class", "GLACIER"),
                    ("x-amz-restore", "ongoing-request=\"true\""),
                ],
                Some(RestoreStatus::Underway),
            ),
            (
                vec![("x-amz-storage-class", "GLACIER"), ("x-amz-restore", december)],
                until(Some(TimeMs(1_356_048_000_000))),
            ),
            (vec![("x-ms-access-tier", "Archive")], None),
            (vec![("x-ms-access-tier", "Hot")], until(None)),
            (
                vec![
                    ("x-ms-access-tier", "Archive"),
                    ("x-ms-archive-status", "rehydrate-pending-to-hot"),
                ],
                Some(RestoreStatus::Underway),
            ),
        ] {
            let pairs = headers.iter().map(|(name, value)| {
                (HeaderName::from_static(name), HeaderValue::from_static(value))
            });
            assert_eq!(read_status(&pairs.collect()), expected, "{headers:?}");
        }
    }
}
