//! Reads S3 server access logs (Amazon S3 User Guide, "Amazon S3 server access log format"): one
//! request per line, fields separated by spaces, `-` for an empty field, new fields at the end.
//!
//! - Only successful requests are accesses. Of the others, 304 and 404 are paid for as requests.
//! - Quotes inside a quoted field are not escaped. It ends where the following fields make sense.
//! - A DELETE that asks for a version ID removes that version. Any other DELETE ends the current
//!   version, and its line may have the ID of the new delete marker.
//! - Uploads of parts are no accesses; the completed object counts as one PUT.
//!
//! Ceph's gateway writes the same fields with other names of operations; see `ceph`.

mod ceph;
pub mod operations;

#[cfg(test)]
mod tests;

use std::net::IpAddr;
use std::str;

use crate::error::Error;
use crate::logs::access::LoggedOperation;
use crate::logs::builder::version_lines::VersionLine;
use crate::logs::builder::{LogBuilder, ParsedAccess};
use crate::logs::duplicates::RequestId;
use crate::logs::input::{Input, PROGRESS_LINES};
use crate::logs::lines::{Line, next};
use crate::logs::requests::{ParsedRequest, ParsedUpload, RequestKind};
use crate::logs::s3::operations::{RequestEffect, effect};
use crate::logs::version_id::VersionId;
use crate::logs::{keys, times, traffic};

/// The relevant fields of a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Request<'a> {
    pub at_s: u64,
    pub bucket: &'a str,
    /// None: the log does not tell the client's address.
    pub client: Option<IpAddr>,
    /// Whether another service of AWS sent it. Transfers to CloudFront pay no egress, whatever its address.
    pub is_from_service: bool,
    pub id: &'a str,
    pub operation: &'a str,
    /// URL-encoded. None: the operation has no key.
    pub key: Option<&'a str>,
    pub uri: &'a [u8],
    /// None: S3 acted by itself.
    pub status: Option<u16>,
    pub sent_bytes: Option<u64>,
    pub size_bytes: Option<u64>,
    /// The version id in the request. None: the newest version.
    pub version: Option<&'a [u8]>,
}

/// Reads one file. `report` is called now and then.
pub fn read_into(file: Input, log: &mut LogBuilder, report: &mut dyn FnMut()) -> Result<(), Error> {
    let Input { origin, mut reader, .. } = file;
    log.begin_file(&origin.path);
    let (mut buffer, mut line) = (Vec::new(), 0);
    loop {
        line += 1;
        match next(&mut reader, &mut buffer).map_err(|source| origin.failed(source))? {
            Line::End => return Ok(()),
            Line::TooLong => log.count_garbage(&String::from_utf8_lossy(&buffer), "it is too long"),
            Line::Text if buffer.trim_ascii().is_empty() => {}
            Line::Text => {
                let taken = request(&buffer).and_then(|found| take_request(found, line, log));
                if let Err(why) = taken {
                    log.count_garbage(&String::from_utf8_lossy(&buffer), why);
                }
            }
        }
        log.check_room()?;
        if log.stats.lines.is_multiple_of(PROGRESS_LINES) {
            report();
        }
    }
}

/// Adds what a request did to the log, or says why it is invalid.
pub fn take_request(
    request: Request<'_>,
    line: u64,
    log: &mut LogBuilder,
) -> Result<(), &'static str> {
    let effect = match ceph::effect(request.operation, query(request.uri)) {
        Some(effect) => effect,
        None => effect(request.operation, asks_for_select(request.uri)),
    };
    let version = request.version.and_then(VersionId::of);
    let key = request.key.map(keys::of_a_server_log);
    let found = |operation, size_bytes, sent_bytes| -> Result<ParsedAccess<'_>, &'static str> {
        let key = key.as_deref().ok_or("it names no key")?;
        Ok(ParsedAccess {
            at_s: request.at_s,
            bucket: request.bucket,
            key,
            operation,
            size_bytes,
            sent_bytes,
            // Without a number of bytes, the status tells whether it was all.
            is_part: effect == RequestEffect::ReadPart
                || (effect == RequestEffect::ReadUntold
                    && sent_bytes.is_none()
                    && request.status == Some(206)),
            is_server_side: matches!(effect, RequestEffect::ReadAll | RequestEffect::ReadPart),
            is_inside: request.is_from_service
                || request.client.is_some_and(|client| traffic::is_inside(Some(client))),
            request: RequestId::of(request.id),
            line,
        })
    };
    // The log has `-` for zero bytes, sent or in an empty object.
    let (size, sent) = (request.size_bytes, request.sent_bytes);
    add_other_costs(&request, (effect, key.as_deref()), log);
    match effect {
        RequestEffect::Transition(class) if version.is_some() => {
            let moved = found(LoggedOperation::Put, size, None)?;
            log.add_version_line(moved, VersionLine::Moved(class), version)?;
        }
        RequestEffect::Transition(class) => {
            let key = key.as_deref().ok_or("it names no key")?;
            log.add_transition(request.at_s, (request.bucket, key), class);
        }
        RequestEffect::Nothing => log.count_ignored(),
        RequestEffect::Unknown => log.count_unknown(request.operation),
        _ if !succeeded(&request) => log.count_ignored(),
        RequestEffect::Read => {
            let read = found(LoggedOperation::Get, size, sent.or(Some(0)))?;
            log.add_access(read)?;

            let mut fields = query(request.uri).split(|byte| *byte == b'&');
            if fields.any(|field| field.starts_with(b"partNumber=")) {
                log.mark_read_by_part(read.bucket, read.key);
            }
        }
        RequestEffect::ReadUntold => log.add_access(found(LoggedOperation::Get, size, sent)?)?,
        RequestEffect::ReadAll | RequestEffect::ReadPart => {
            log.add_access(found(LoggedOperation::Get, size, None)?)?;
        }
        RequestEffect::Write => {
            log.add_write(found(LoggedOperation::Put, size.or(Some(0)), None)?, version)?
        }
        RequestEffect::Assemble => {
            log.add_write(found(LoggedOperation::Put, size, None)?, version)?
        }
        RequestEffect::Delete => {
            add_deletion(&request, found(LoggedOperation::Delete, size, None)?, log)?
        }
    }
    Ok(())
}

fn add_deletion(
    request: &Request<'_>,
    found: ParsedAccess<'_>,
    log: &mut LogBuilder,
) -> Result<(), &'static str> {
    let logged = request.version.and_then(VersionId::of);
    let mut fields = query(request.uri).split(|byte| *byte == b'&');
    let asked = fields.find_map(|field| field.strip_prefix(b"versionId="));

    // The lines of a batch deletion have no URI.
    let has_uri = request.uri.contains(&b' ');

    let expires_current = request.operation == "S3.EXPIRE.OBJECT" && logged.is_none();
    log.stats.expirations +=
        u64::from(expires_current || request.operation == "S3.CREATE.DELETEMARKER");

    match request.operation {
        // The ID may be that of the marker, or of the version that it hides.
        "S3.CREATE.DELETEMARKER" => {
            log.add_access(found)?;
            log.mark_versioned(request.bucket);
            Ok(())
        }
        "S3.EXPIRE.OBJECT" if logged.is_some() => {
            log.add_version_line(found, VersionLine::Expired, logged)
        }
        _ if asked.is_some() || (logged.is_some() && !has_uri) => {
            let id = logged.or(asked.and_then(VersionId::of));
            log.add_version_line(found, VersionLine::Deleted, id)
        }
        _ => log.add_write(found, logged),
    }
}

/// Adds what a request costs besides its access, if it is one.
fn add_other_costs(
    request: &Request<'_>,
    (effect, key): (RequestEffect, Option<&str>),
    log: &mut LogBuilder,
) {
    let is_done = succeeded(request);
    let is_upload = effect == RequestEffect::Write || request.operation == "REST.PUT.PART";
    let is_download = matches!(effect, RequestEffect::Read | RequestEffect::ReadUntold);

    if is_done && (request.is_from_service || request.client.is_some()) {
        let client = request.client.filter(|_| !request.is_from_service);
        if is_download {
            log.count_sent(request.sent_bytes.unwrap_or(0), client);
        } else if is_upload {
            log.count_received(request.size_bytes.unwrap_or(0), client);
        }
    }

    let kind = match operations::kind(request.operation, effect) {
        kind if is_done => kind,
        Some(RequestKind::List) => None,
        _ => {
            let is_read =
                request.operation.contains(".GET.") || request.operation.contains(".HEAD.");
            (is_read && matches!(request.status, Some(304 | 404))).then_some(RequestKind::Look)
        }
    };
    let Some(kind) = kind else { return };
    let mut fields = query(request.uri).split(|byte| *byte == b'&');
    let upload = key.filter(|_| kind >= RequestKind::Part).map(|key| ParsedUpload {
        bucket: request.bucket,
        key,
        id: fields.find_map(|field| field.strip_prefix(b"uploadId=")).unwrap_or_default(),
        part_bytes: request.size_bytes.unwrap_or(0),
    });
    log.add_request(ParsedRequest {
        at_s: request.at_s,
        kind,
        id: RequestId::of(request.id),
        upload,
    });
}

/// Whether the request succeeded. A form upload may be answered with a redirect.
fn succeeded(request: &Request<'_>) -> bool {
    match request.status {
        None => request.operation.starts_with("S3."),
        Some(status) => {
            (200..300).contains(&status)
                || (status == 303 && request.operation == "REST.POST.OBJECT")
        }
    }
}

/// Recognizes S3 Select, as in `POST /key?select&select-type=2 HTTP/1.1`.
fn asks_for_select(uri: &[u8]) -> bool {
    let mut names = query(uri).split(|byte| *byte == b'&');
    names.any(|name| name == b"select" || name.starts_with(b"select="))
}

/// The text behind the question mark in `POST /key?select HTTP/1.1`.
fn query(uri: &[u8]) -> &[u8] {
    let path = uri.split(|byte| *byte == b' ').nth(1).unwrap_or_default();
    path.iter().position(|byte| *byte == b'?').map_or(b"", |start| &path[start + 1..])
}

/// Parses a line, or says why it is invalid.
pub fn request(line: &[u8]) -> Result<Request<'_>, &'static str> {
    let next = |rest| split(rest).ok_or("it has fewer fields than an S3 server access log");
    let (_, rest) = next(line)?;
    let (bucket, rest) = next(rest)?;
    let (at_s, rest) = time(rest).ok_or("its third field is not a time in brackets")?;
    let (client, rest) = next(rest)?;
    let (requester, rest) = next(rest)?;
    let (id, rest) = next(rest)?;
    let (operation, rest) = next(rest)?;
    let (key, rest) = next(rest)?;
    let (uri, after) = uri(rest).ok_or("the fields after the key do not describe a request")?;
    let text = |field| str::from_utf8(field).map_err(|_| "a name is not UTF-8");
    let (bucket, id, operation) = (text(bucket)?, text(id)?, text(operation)?);
    let key = Some(text(key)?).filter(|key| *key != "-");
    let FieldsAfterUri { status, sent_bytes, size_bytes, rest } = after;
    let version = version(rest);
    let agent = rest.split(|byte| *byte == b'"').nth(3).unwrap_or_default();
    let client = text(client).ok().and_then(|client| client.parse().ok());
    Ok(Request {
        at_s,
        bucket,
        client,
        is_from_service: is_service(requester, agent),
        id,
        operation,
        key,
        uri,
        status,
        sent_bytes,
        size_bytes,
        version,
    })
}

pub fn is_service(requester: &[u8], user_agent: &[u8]) -> bool {
    requester.starts_with(b"svc:") || user_agent == b"Amazon CloudFront"
}

/// Parses `[06/Feb/2019:00:00:38 +0000]`. Returns the rest of the line too.
fn time(rest: &[u8]) -> Option<(u64, &[u8])> {
    let end = rest.iter().position(|byte| *byte == b']')?;
    let at_s = times::of_a_server_log(rest[..end].strip_prefix(b"[")?)?;
    Some((at_s, rest[end + 1..].strip_prefix(b" ")?))
}

struct FieldsAfterUri<'a> {
    status: Option<u16>,
    sent_bytes: Option<u64>,
    size_bytes: Option<u64>,
    /// From the referrer on.
    rest: &'a [u8],
}

/// The URI, which is quoted or `-`, and the fields after it.
fn uri(rest: &[u8]) -> Option<(&[u8], FieldsAfterUri<'_>)> {
    let Some(quoted) = rest.strip_prefix(b"\"") else {
        let (uri, rest) = split(rest)?;
        return Some((uri, after(rest)?));
    };
    let ends = quoted.windows(2).enumerate().filter(|(_, bytes)| *bytes == b"\" ");
    let mut whole = ends.filter_map(|(end, _)| Some((&quoted[..end], after(&quoted[end + 2..])?)));
    whole.next()
}

/// Parses status, error code, bytes sent, object size, total time and turn-around time. None: the
/// text does not fit, so the URI did not end here.
fn after(rest: &[u8]) -> Option<FieldsAfterUri<'_>> {
    let (status, rest) = split(rest)?;
    let (error, rest) = split(rest)?;
    let (sent, rest) = split(rest)?;
    let (size, rest) = split(rest)?;
    let (total, rest) = split(rest)?;
    // The oldest lines end here.
    let (turn_around, rest) = split(rest).unwrap_or((rest, b""));
    let is_error = error == b"-" || error.iter().all(u8::is_ascii_alphanumeric);
    // Ceph writes times with their unit, and the referrer without quotes.
    let of_ceph = turn_around.strip_suffix(b"ms");
    let is_times = number(total).is_some() && number(of_ceph.unwrap_or(turn_around)).is_some();
    // A quoted field, `-` or nothing.
    let is_referer = of_ceph.is_some() || matches!(rest.first(), None | Some(b'"' | b'-'));
    let status = number(status)?.map(u16::try_from).transpose().ok()?;
    let (sent_bytes, size_bytes) = (number(sent)?, number(size)?);
    let is_request = is_error && is_times && is_referer;
    is_request.then_some(FieldsAfterUri { status, sent_bytes, size_bytes, rest })
}

/// The version id comes after the last quote: no later field is quoted.
fn version(rest: &[u8]) -> Option<&[u8]> {
    let trimmed = rest.trim_ascii_end();
    let behind = match trimmed.iter().rposition(|byte| *byte == b'"') {
        Some(quote) => trimmed.get(quote + 1..)?,
        // In lines about S3's own actions, referrer and user agent are `-`.
        None => trimmed.splitn(3, |byte| *byte == b' ').nth(2)?,
    };
    let version = behind.split(|byte| *byte == b' ').find(|field| !field.is_empty())?;
    Some(version).filter(|version| !matches!(*version, b"-" | b"null"))
}

fn split(rest: &[u8]) -> Option<(&[u8], &[u8])> {
    let end = rest.iter().position(|byte| *byte == b' ')?;
    Some((&rest[..end], &rest[end + 1..]))
}

/// `Some(None)` stands for `-`.
fn number(field: &[u8]) -> Option<Option<u64>> {
    if field == b"-" {
        return Some(None);
    }
    str::from_utf8(field).ok()?.parse().ok().map(Some)
}
