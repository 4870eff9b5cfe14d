//! Reads the usage logs of Google Cloud Storage (Cloud Storage documentation, "Usage logs and storage
//! logs"): tables with a header, which may get more columns.
//!
//! - A read records the bytes sent and a write the bytes received, but no line has the size of an object. Other
//!   sizes come from an inventory, from the parts of an upload or from reads.
//! - What a request does follows from its method and its address, as the column for it may be empty.

use csv::StringRecord;

use crate::error::Error;
use crate::logs::access::LoggedOperation;
use crate::logs::builder::version_lines::VersionLine;
use crate::logs::builder::{LogBuilder, ParsedAccess};
use crate::logs::duplicates::RequestId;
use crate::logs::input::Input;
use crate::logs::keys::{self, Plus};
use crate::logs::numbers::{self, NumberFormat};
use crate::logs::requests::{ParsedRequest, RequestKind};
use crate::logs::tables::{self, Header};
use crate::logs::traffic;
use crate::logs::version_id::VersionId;

/// In small letters, as tables are recognized by them.
pub const COLUMNS_NEEDED: [&str; 8] = [
    "time_micros",
    "cs_method",
    "cs_uri",
    "sc_status",
    "cs_bytes",
    "sc_bytes",
    "cs_bucket",
    "cs_object",
];

/// The user agent of a bucket's lifecycle rules, which delete objects or only change their class.
const RULES_AGENT: &str = "GCS Lifecycle Management";

/// The status of each chunk of a resumable upload except the last.
const RESUME_INCOMPLETE: u64 = 308;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RequestEffect {
    Read,
    Write,
    /// Writes an object from others or from parts, so that the request does not have its size.
    Assemble,
    Delete,
    Nothing,
}

/// Reads one file. `report` is called now and then.
pub fn read_into(
    file: Input,
    header: &Header,
    log: &mut LogBuilder,
    report: &mut dyn FnMut(),
) -> Result<(), Error> {
    let places = COLUMNS_NEEDED.map(|name| header.column(name).unwrap_or_default());
    let request = header.column("s_request_id");
    let (agent, client) = (header.column("cs_user_agent"), header.column("c_ip"));
    let byte_columns = ["cs_bytes", "sc_bytes"].map(|name| header.column(name));
    let mut formats =
        byte_columns.map(|column| tables::number_format(file.first_text(), header, column));
    tables::read_rows(file, header, log, report, &mut |row, log| {
        let of = |column: Option<usize>| column.map_or("", |column| &row[column]);
        take_row(row, places, [request, agent, client].map(of), &mut formats, log)
    })
}

fn take_row(
    row: &StringRecord,
    places: [usize; COLUMNS_NEEDED.len()],
    [request, agent, client]: [&str; 3],
    [received_format, sent_format]: &mut [NumberFormat; 2],
    log: &mut LogBuilder,
) -> Result<(), &'static str> {
    let [time, method, uri, status, received, sent, bucket, object] =
        places.map(|place| &row[place]);
    let number =
        |text| numbers::whole(text).map_err(|why| why.reason("one of its numbers is invalid"));
    let byte_count = |format: &mut NumberFormat, text: &str| {
        format.read(text).map_err(|why| why.reason("one of its numbers is invalid"))
    };
    let status = number(status)?;
    let is_done = status.is_some_and(|status| (200..300).contains(&status));
    let is_chunk = keys::query_value(uri, "upload_id").is_some()
        && matches!(method, "PUT" | "POST")
        && (is_done || status == Some(RESUME_INCOMPLETE));

    let effect = match effect(method, uri) {
        _ if object.is_empty() || !is_done => RequestEffect::Nothing,
        effect if agent == RULES_AGENT && effect != RequestEffect::Delete => RequestEffect::Nothing,
        RequestEffect::Write if is_chunk => RequestEffect::Assemble,
        effect => effect,
    };
    let key = keys::decoded(object, Plus::Itself);

    let kind = match effect {
        _ if is_chunk => Some(RequestKind::Chunk),
        RequestEffect::Nothing => other_kind(method, uri, object),
        RequestEffect::Assemble => upload_kind(method, uri),
        _ => None,
    };
    let kind = kind.filter(|_| (is_done || is_chunk) && agent != RULES_AGENT);
    if let Some((kind, at_us)) = kind.zip(number(time).ok().flatten()) {
        let has_data = matches!(kind, RequestKind::Part | RequestKind::Chunk);
        let part_bytes = if has_data { byte_count(received_format, received)? } else { None };
        if let Some((bytes, client)) = part_bytes.zip(client.parse().ok()) {
            log.count_received(bytes, Some(client));
        }

        let id = RequestId::of(request);
        let request = ParsedRequest { at_s: at_us / 1_000_000, kind, id, upload: None };
        log.add_request(request.of_key(bucket, &key, part_bytes.unwrap_or(0)));

        // The last chunk also completes its upload.
        if is_chunk && is_done {
            let completion = ParsedRequest { kind: RequestKind::Complete, ..request };
            log.add_request(completion.of_key(bucket, &key, 0));
        }
    }

    let (operation, size_bytes, sent_bytes) = match effect {
        RequestEffect::Read => (LoggedOperation::Get, None, byte_count(sent_format, sent)?),
        RequestEffect::Write => {
            (LoggedOperation::Put, byte_count(received_format, received)?, None)
        }
        RequestEffect::Assemble => (LoggedOperation::Put, None, None),
        RequestEffect::Delete => (LoggedOperation::Delete, None, None),
        RequestEffect::Nothing => {
            log.count_ignored();
            return Ok(());
        }
    };
    if let Some((bytes, client)) = sent_bytes.zip(client.parse().ok()) {
        log.count_sent(bytes, Some(client));
    }
    if let Some((bytes, client)) = size_bytes.zip(client.parse().ok()) {
        log.count_received(bytes, Some(client));
    }
    log.stats.expirations += u64::from(effect == RequestEffect::Delete && agent == RULES_AGENT);

    let found = ParsedAccess {
        at_s: number(time)?.ok_or("it has no time")? / 1_000_000,
        bucket,
        key: &key,
        operation,
        size_bytes,
        sent_bytes,
        is_part: false,
        is_server_side: false,
        is_inside: client.parse().is_ok_and(|client| traffic::is_inside(Some(client))),
        request: RequestId::of(request),
        line: row.position().map_or(0, csv::Position::line),
    };

    if let Some([source, destination]) = copied_objects(uri) {
        // A large object takes several calls, of which only the first has no token.
        if keys::query_value(uri, "rewriteToken").is_some() {
            log.count_ignored();
            return Ok(());
        }

        // The other bucket of a copy has its own log, which the user may not have given.
        let sides = [(LoggedOperation::Get, source), (operation, destination)];
        for (operation, (_, key)) in sides.into_iter().filter(|(_, (own, _))| *own == bucket) {
            let key = &keys::decoded(key, Plus::Itself);
            let is_server_side = operation == LoggedOperation::Get;
            log.add_access(ParsedAccess { key, operation, is_server_side, ..found })?;
        }
        return Ok(());
    }

    // Google's client libraries name the generation even when they delete the live object.
    match keys::query_value(uri, "generation").filter(|_| effect == RequestEffect::Delete) {
        Some(id) => {
            log.add_version_line(found, VersionLine::GenerationDeleted, VersionId::of(&*id))
        }
        None => log.add_access(found),
    }
}

/// The effect of a request on an object. The JSON API has `/storage/v1/` in its URIs. There, object data is read with
/// `alt=media` and written below `/upload/`, and all other requests concern metadata.
fn effect(method: &str, uri: &str) -> RequestEffect {
    let (path, query) = uri.split_once('?').unwrap_or((uri, ""));
    let has = |name: &str| {
        query.split('&').any(|field| field.split('=').next().is_some_and(|field| field == name))
    };
    let is_json = path.contains("/storage/v1/");
    let is_data = match is_json {
        true => path.contains("/upload/") || path.contains("/download/"),
        // With one of these names, a request of the XML API is for something that belongs to the object.
        false => !["acl", "uploads", "uploadId", "tagging", "retention"].into_iter().any(has),
    };
    match method {
        "GET" if is_data || query.split('&').any(|field| field == "alt=media") => {
            RequestEffect::Read
        }
        "POST" if query.contains("uploadType=resumable") && !has("upload_id") => {
            RequestEffect::Nothing
        }
        "PUT" | "POST" if is_data => RequestEffect::Write,
        "POST" if !is_json && has("uploadId") => RequestEffect::Assemble,
        "POST"
            if ["/rewriteTo/", "/copyTo/", "/compose"].iter().any(|part| path.contains(part)) =>
        {
            RequestEffect::Assemble
        }
        "DELETE" if !has("uploadId") => RequestEffect::Delete,
        _ => RequestEffect::Nothing,
    }
}

/// The billing category of a request that is not an access. The JSON API lists at `/b/BUCKET/o`, the XML API at the
/// bucket itself.
fn other_kind(method: &str, uri: &str, object: &str) -> Option<RequestKind> {
    let path = uri.split('?').next().unwrap_or_default();
    let lists = object.is_empty() && (path.ends_with("/o") || !path.contains("/storage/v1/"));
    upload_kind(method, uri).or(match method {
        "GET" if lists => Some(RequestKind::List),
        "GET" | "HEAD" => Some(RequestKind::Look),
        // A resumable upload is billed once, as the write of its object.
        "POST" if uri.contains("uploadType=resumable") => None,
        "PUT" | "POST" | "PATCH" => Some(RequestKind::Change),
        _ => None,
    })
}

/// The bucket and the encoded key of the source and of the destination. None: the request is no copy of the JSON API.
fn copied_objects(uri: &str) -> Option<[(&str, &str); 2]> {
    let (_, path) = uri.split('?').next()?.split_once("/storage/v1/b/")?;
    let (source, destination) =
        path.split_once("/rewriteTo/b/").or(path.split_once("/copyTo/b/"))?;

    Some([source.split_once("/o/")?, destination.split_once("/o/")?])
}

/// The step of a multipart upload of the XML API. None: the request belongs to no such upload.
fn upload_kind(method: &str, uri: &str) -> Option<RequestKind> {
    keys::query_value(uri, "uploadId")?;

    match method {
        "PUT" => Some(RequestKind::Part),
        "POST" => Some(RequestKind::Complete),
        "DELETE" => Some(RequestKind::Abort),
        _ => None,
    }
}
