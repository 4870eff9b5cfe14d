//! Serves objects to a browser as downloads, previews or ZIP files. The browser must never run their content as a page
//! of the console.

mod layout;

use std::io::{self, Write};
use std::sync::Arc;

use axum::http::{Method, StatusCode};
use bytes::Bytes;
use chrono::{Datelike, Timelike};
use futures::StreamExt;
use parking_lot::Mutex;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use tokio::sync::OwnedSemaphorePermit;
use vaultaire_router::function_request::FUNCTION;
use vaultaire_router::reply::{Payload, Reply, set_header};
use zip::ZipWriter;
use zip::write::StreamWriter;

use crate::html::words::folder_of;
use crate::permissions::Permissions;
use crate::problem::{PageResult, Problem};
use crate::request::{PageRequest, header};
use crate::s3::S3;
use crate::s3::lists::Listed;

/// The names of a ZIP are in memory until its end.
pub const ZIPPED_MAX: usize = 10_000;

const ARCHIVE_CLASSES: [&str; 2] = ["GLACIER", "DEEP_ARCHIVE"];

/// The types that are displayed inline, with their usual file extensions. None of them can hold a script.
const SHOWN: [(&str, &[&str]); 11] = [
    ("image/png", &["png"]),
    ("image/jpeg", &["jpg", "jpeg"]),
    ("image/gif", &["gif"]),
    ("image/webp", &["webp"]),
    ("image/avif", &["avif"]),
    ("audio/mpeg", &["mp3"]),
    ("audio/ogg", &["ogg"]),
    ("audio/wav", &["wav"]),
    ("video/mp4", &["mp4"]),
    ("video/webm", &["webm"]),
    ("text/plain", &["txt", "md", "csv", "json", "log", "toml", "xml", "yaml", "yml"]),
];

const PASSED_ON: [&str; 6] = [
    "accept-ranges",
    "content-encoding",
    "content-length",
    "content-range",
    "etag",
    "last-modified",
];

/// The type as which an object can be shown. Many clients store none, so its name counts too.
pub fn shown_as(key: &str, stored_type: &str) -> Option<&'static str> {
    let ending = key.rsplit('.').next().unwrap_or_default().to_ascii_lowercase();
    SHOWN
        .iter()
        .find(|(kind, endings)| stored_type.starts_with(kind) || endings.contains(&ending.as_str()))
        .map(|(kind, _)| *kind)
}

pub async fn object(
    s3: &S3,
    request: &PageRequest,
    (bucket, key, version): (&str, &str, &str),
) -> PageResult {
    // The unprocessed object must not pass for the output of a redaction function.
    if request.has_parameter(FUNCTION) {
        return Err(Problem::input(
            "The console cannot run a function. Remove `x-function`, or use a presigned URL.",
        ));
    }

    let get = s3.object(request.head.method.clone(), bucket, key, "").version(version);
    let get =
        get.header("range", request.header("range")).header("if-range", request.header("if-range"));
    let (head, body) = get.send().await?.into_parts();
    let mut reply = attachment(&key[folder_of(key).len()..], body);
    *reply.status_mut() = head.status;
    vaultaire_router::access::facts::copy_headers(&head.headers, reply.headers_mut(), &PASSED_ON);
    if let Some(kind) =
        shown_as(key, header(&head.headers, "content-type")).filter(|_| request.has("inline"))
    {
        set_header(&mut reply, "content-type", kind);
        set_header(&mut reply, "content-disposition", "inline");
    }
    Ok(reply)
}

/// Streams objects below a prefix as one file. Permissions are checked first. A later failure aborts
/// the download, and `Content-Length` reveals that even behind a proxy that speaks HTTP/1.0.
pub async fn zip(
    s3: &S3,
    request: &PageRequest,
    bucket: &str,
    prefix: &str,
    mut objects: Vec<Listed>,
) -> PageResult {
    if objects.len() > ZIPPED_MAX {
        return Err(Problem::input(
            "A ZIP file can contain at most 10,000 objects. Select fewer, or use `aws s3 sync`.",
        ));
    }
    objects.retain(|object| !(object.key.ends_with('/') && object.size_bytes == 0));
    Permissions::on(request, s3, bucket).await?.require_readable(&objects).await?;
    require_restored(s3, bucket, &objects).await?;

    let length = layout::length(
        objects.iter().map(|object| (entry_name(prefix, object).len(), object.size_bytes)),
    );

    objects.reverse();
    let written = Written::default();
    let writer = Some(ZipWriter::new_stream(written.clone()));
    let archive = Archive {
        s3: s3.clone(),
        bucket: bucket.to_owned(),
        prefix: prefix.to_owned(),
        objects,
        open: Payload::empty(),
        writer,
        written,
        remaining_bytes: length,
        _slot: request.slot.take(),
    };
    let chunks = futures::stream::try_unfold(archive, |mut archive| async {
        let chunk = archive
            .next_chunk()
            .await
            .inspect_err(|error| tracing::info!(%error, "a ZIP download was aborted"))?;
        io::Result::Ok(chunk.map(|chunk| (chunk, archive)))
    });
    let name = prefix.rsplit('/').find(|name| !name.is_empty()).unwrap_or(bucket);
    let body = Payload::http_body_unsync(axum::body::Body::from_stream(chunks));
    let mut reply = attachment(&format!("{name}.zip"), body);
    set_header(&mut reply, "content-length", length.to_string());
    Ok(reply)
}

/// An archived object would abort the download, and browsers show no reason for that.
async fn require_restored(s3: &S3, bucket: &str, objects: &[Listed]) -> PageResult<()> {
    let is_archived = |object: &&Listed| ARCHIVE_CLASSES.contains(&object.class.as_str());

    for object in objects.iter().filter(is_archived) {
        let range = if object.size_bytes == 0 { "" } else { "bytes=0-0" };
        let read = s3.object(Method::GET, bucket, &object.key, "").header("range", range);

        read.send().await.map_err(|problem| {
            let message = format!(
                "The archived object {:?} cannot be read, so nothing was downloaded. {}",
                object.key, problem.message
            );
            Problem::new(StatusCode::CONFLICT, message)
        })?;
    }
    Ok(())
}

fn attachment(name: &str, body: Payload) -> Reply {
    let mut reply = Reply::new(body);
    set_header(&mut reply, "content-type", "application/octet-stream");
    set_header(&mut reply, "content-security-policy", "sandbox; frame-ancestors 'none'");
    set_header(
        &mut reply,
        "content-disposition",
        format!("attachment; filename*=UTF-8''{}", utf8_percent_encode(name, NON_ALPHANUMERIC)),
    );
    reply
}

struct Archive {
    s3: S3,
    bucket: String,
    prefix: String,
    /// The remaining objects, in reverse order.
    objects: Vec<Listed>,
    open: Payload,
    /// None: it has ended.
    writer: Option<ZipWriter<StreamWriter<Written>>>,
    written: Written,
    /// The bytes that remain of the announced `Content-Length`.
    remaining_bytes: u64,
    /// The names take memory until the download ends.
    _slot: Option<OwnedSemaphorePermit>,
}

impl Archive {
    async fn next_chunk(&mut self) -> io::Result<Option<Bytes>> {
        let Some(writer) = &mut self.writer else { return Ok(None) };
        if let Some(chunk) = self.open.next().await {
            writer.write_all(&chunk.map_err(io::Error::other)?)?;
        } else if let Some(object) = self.objects.pop() {
            let read = self.s3.object(Method::GET, &self.bucket, &object.key, "").send().await;
            let reply = read.map_err(|problem| io::Error::other(problem.message))?;
            if header(reply.headers(), "content-length").parse::<u64>() != Ok(object.size_bytes) {
                return Err(io::Error::other("an object was overwritten during the download"));
            }
            self.open = reply.into_body();

            let options = layout::options(object.size_bytes)
                .last_modified_time(zip_time(object.modified_ms).unwrap_or_default());
            writer.start_file(entry_name(&self.prefix, &object), options)?;
        } else {
            self.writer.take().map(ZipWriter::finish).transpose()?;
        }

        let chunk = std::mem::take(&mut *self.written.0.lock());
        let remaining = self.remaining_bytes.checked_sub(chunk.len() as u64);
        self.remaining_bytes =
            remaining.ok_or_else(|| io::Error::other("the ZIP is longer than announced"))?;
        Ok(Some(chunk.into()))
    }
}

/// The ZIP writer's output since the last chunk.
#[derive(Clone, Default)]
struct Written(Arc<Mutex<Vec<u8>>>);

impl Write for Written {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn entry_name(prefix: &str, object: &Listed) -> String {
    file_name(object.key.strip_prefix(prefix).unwrap_or(&object.key))
}

/// Unpacking must not leave its folder, and no two keys may get one name.
fn file_name(key: &str) -> String {
    let harmless = |part: &str| match part.trim_start_matches('_') {
        "" | "." | ".." => format!("_{part}"),
        _ => ["%25", "%5C"]
            .iter()
            .fold(part.to_owned(), |part, code| part.replace(code, &code.replace('%', "%25")))
            .replace('\\', "%5C"),
    };
    key.split('/').map(harmless).collect::<Vec<_>>().join("/")
}

fn zip_time(ms: u64) -> Option<zip::DateTime> {
    let at = chrono::DateTime::from_timestamp_millis(ms.try_into().ok()?)?;
    let [month, day, hour, minute, second] =
        [at.month(), at.day(), at.hour(), at.minute(), at.second()].map(|part| part as u8);
    zip::DateTime::from_date_and_time(at.year().try_into().ok()?, month, day, hour, minute, second)
        .ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_name_leaves_the_folder_or_meets_another() {
        let keys = ["a/50%.txt", "../x", "_../x", "/x", "a//b", "..\\x", "..%5Cx"];
        assert_eq!(
            keys.map(file_name),
            ["a/50%.txt", "_../x", "__../x", "_/x", "a/_/b", "..%5Cx", "..%255Cx"]
        );
    }
}
