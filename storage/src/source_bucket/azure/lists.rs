//! Answers ListObjects and ListObjectsV2 from the blob listing of an adopted Azure container.
//!
//! An account with a hierarchical namespace lists folder by folder, and shows each directory as an
//! empty blob. Directories are left out. A listing of several pages keeps Azure's order, because a
//! client continues after the last key of a page.

use std::cmp::Ordering;
use std::time::SystemTime;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use chrono::{DateTime, Utc};
use http::{HeaderMap, Method, StatusCode};
use percent_encoding::utf8_percent_encode;
use serde::{Deserialize, Serialize};

use super::objects::{class_of, shown_etag};
use super::{Answer, Container, Read, document, element, error, without_mark};
use crate::outbound::escaping::ESCAPED_IN_PATH;
use crate::provider::{Capabilities, Provider};
use crate::source_bucket::documents::{self, garbled, texts, wrapped};
use crate::source_bucket::refusal::SourceError;
use crate::source_bucket::whole;
use crate::source_bucket::xml::children;

pub(super) const PARAMETERS: [&str; 9] = [
    "continuation-token",
    "delimiter",
    "encoding-type",
    "fetch-owner",
    "list-type",
    "marker",
    "max-keys",
    "prefix",
    "start-after",
];

const KEYS_MAX: usize = 1_000;

/// Limits the pages per request. Azure's pages may be empty, and if it cannot start at a key, earlier keys are
/// skipped here.
const PAGES_MAX: usize = 50;

/// Where a listing resumes: at one of Azure's pages, after a key.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Position {
    marker: String,
    after: String,
}

enum Item {
    Folder(String),
    /// The key, and the elements after it.
    Object(String, String),
    /// The placeholder of a directory, which is not shown.
    Directory(String),
}

/// One of Azure's pages.
struct Page {
    items: Vec<Item>,
    /// The marker of the next page. Empty: this is the last.
    next: String,
    is_hierarchical: bool,
}

impl Item {
    fn name(&self) -> &str {
        match self {
            Self::Folder(name) | Self::Object(name, _) | Self::Directory(name) => name,
        }
    }
}

impl Page {
    /// Compares two names as the account does.
    fn compare(&self, one: &str, other: &str) -> Ordering {
        if self.is_hierarchical { one.split('/').cmp(other.split('/')) } else { one.cmp(other) }
    }

    /// Folders and blobs may come in two runs.
    fn is_in_order(&self) -> bool {
        [true, false].into_iter().all(|of_folders| {
            let run =
                self.items.iter().filter(|item| matches!(item, Item::Folder(_)) == of_folders);
            run.is_sorted_by(|one, other| self.compare(one.name(), other.name()).is_le())
        })
    }

    /// The items to show that follow a key, in the account's order.
    fn take_after(&mut self, after: &str) -> Vec<Item> {
        let mut items = std::mem::take(&mut self.items);
        items.retain(|item| {
            !matches!(item, Item::Directory(_)) && self.compare(item.name(), after).is_gt()
        });
        items.sort_by(|one, other| self.compare(one.name(), other.name()));
        items
    }
}

struct Asked<'a> {
    query: &'a [(&'a str, &'a str)],
    count: usize,
}

impl Asked<'_> {
    fn get(&self, wanted: &str) -> &str {
        self.query.iter().find(|(name, _)| *name == wanted).map_or("", |(_, value)| value)
    }

    fn is_second_kind(&self) -> bool {
        self.get("list-type") == "2"
    }

    fn name(&self, name: &str, text: &str) -> String {
        match self.get("encoding-type") {
            "url" => element(name, &utf8_percent_encode(text, ESCAPED_IN_PATH).to_string()),
            _ => element(name, text),
        }
    }

    fn position(&self) -> Option<Position> {
        match self.get("continuation-token") {
            "" => Some(Position {
                after: self
                    .get(if self.is_second_kind() { "start-after" } else { "marker" })
                    .to_owned(),
                ..Position::default()
            }),
            token => serde_json::from_slice(&URL_SAFE_NO_PAD.decode(token).ok()?).ok(),
        }
    }
}

pub(super) async fn answer(
    container: Container<'_>,
    request: &Read<'_>,
) -> Result<Answer, SourceError> {
    let mut asked = Asked { query: &request.query, count: KEYS_MAX };
    let count = Some(asked.get("max-keys"))
        .filter(|count| !count.is_empty())
        .map_or(Ok(KEYS_MAX), str::parse);
    let (Ok(count), Some(mut position), false) =
        (count, asked.position(), asked.get("prefix").contains('\\'))
    else {
        let why = "max-keys is not a number, the continuation token is not from this bucket, or the prefix has a backslash.";
        return Ok(error(StatusCode::BAD_REQUEST, "InvalidArgument", why));
    };
    asked.count = count.min(KEYS_MAX);
    let (mut items, mut continues, mut wanted) = (Vec::new(), false, asked.count);
    for _ in (0..PAGES_MAX).take_while(|_| asked.count > 0) {
        let answer = fetch(container, &asked, &position, wanted).await?;
        if !answer.status().is_success() {
            return Ok(answer);
        }
        let mut page = parse(without_mark(&whole(answer.into_body()).await?))?;
        if page.is_hierarchical {
            let capabilities = Capabilities::of(Provider::AzureDataLake);
            container.client.profile.record(|known| *known = capabilities);
        }

        // In an unknown order, a key does not tell which items the client has seen.
        let continues_by_key = !asked.is_second_kind() && !page.next.is_empty();
        if (continues_by_key || !position.after.is_empty()) && !page.is_in_order() {
            let why =
                "The source lists keys in an unknown order; use ListObjectsV2 without start-after.";
            return Ok(error(StatusCode::NOT_IMPLEMENTED, "NotImplemented", why));
        }

        items = page.take_after(&position.after);
        let is_cut = items.len() > asked.count;
        items.truncate(asked.count);
        continues = is_cut || !page.next.is_empty();

        match items.last() {
            // The rest of a page that was cut is fetched again.
            Some(last) if is_cut => last.name().clone_into(&mut position.after),
            // Azure's marker is past the key now, so later pages need no filter.
            Some(_) => position = Position { marker: page.next, after: String::new() },
            None => position.marker = page.next,
        }
        if !items.is_empty() || !continues {
            break;
        }
        wanted = KEYS_MAX;
    }
    if continues && items.is_empty() && !asked.is_second_kind() {
        return Ok(error(
            StatusCode::NOT_IMPLEMENTED,
            "NotImplemented",
            "The source cannot start a listing at this marker; use ListObjectsV2.",
        ));
    }
    if !continues {
        items.sort_by(|one, other| one.name().cmp(other.name()));
    }
    Ok(document(result(
        &container.client.source_bucket().name,
        &asked,
        &items,
        continues.then_some(&position),
    )))
}

async fn fetch(
    container: Container<'_>,
    asked: &Asked<'_>,
    position: &Position,
    count: usize,
) -> Result<Answer, SourceError> {
    // Its first item may be the key itself, which is not wanted.
    let count =
        (count + usize::from(position.marker.is_empty() && !position.after.is_empty())).to_string();
    let begin = if position.marker.is_empty() {
        ("startFrom", position.after.as_str())
    } else {
        ("marker", position.marker.as_str())
    };
    let query = [
        ("restype", "container"),
        ("comp", "list"),
        ("maxresults", &count),
        ("prefix", asked.get("prefix")),
        ("delimiter", asked.get("delimiter")),
        begin,
    ];
    let query: Vec<_> = query.into_iter().filter(|(_, value)| !value.is_empty()).collect();
    container.send(Method::GET, "", &query, HeaderMap::new()).await
}

fn parse(page: &[u8]) -> Result<Page, SourceError> {
    let lists = children(page).ok_or_else(garbled)?.into_iter().find(|(name, _)| name == "Blobs");
    let entries =
        children(wrapped(&lists.ok_or_else(garbled)?.1).as_bytes()).ok_or_else(garbled)?;
    let mut is_hierarchical = false;
    let items = entries.into_iter().map(|(kind, inner)| {
        let entry = wrapped(&inner);
        let name = texts(entry.as_bytes(), &["Name"]).ok()?.pop()?;
        let properties = documents::records(entry.as_bytes(), &["Properties"]).ok()?.pop();
        let properties = properties.unwrap_or_default();

        // Only accounts with a hierarchical namespace return this element.
        let resource_type = properties.get("ResourceType").filter(|kind| !kind.is_empty());
        is_hierarchical |= resource_type.is_some();
        if kind == "BlobPrefix" {
            return Some(Item::Folder(name));
        }
        if resource_type.is_some_and(|kind| kind == "directory") {
            return Some(Item::Directory(name));
        }

        let modified: SystemTime =
            httpdate::parse_http_date(properties.get("Last-Modified")?).ok()?;
        let elements = [
            element(
                "LastModified",
                &DateTime::<Utc>::from(modified).format("%Y-%m-%dT%H:%M:%S.000Z").to_string(),
            ),
            element("ETag", &shown_etag(properties.get("Etag")?)),
            element("Size", properties.get("Content-Length")?),
            element(
                "StorageClass",
                class_of(properties.get("AccessTier").map_or("", String::as_str)),
            ),
        ];
        Some(Item::Object(name, elements.concat()))
    });
    let items = items.collect::<Option<_>>().ok_or_else(garbled)?;
    Ok(Page { items, next: texts(page, &["NextMarker"])?.concat(), is_hierarchical })
}

fn result(bucket: &str, asked: &Asked<'_>, items: &[Item], next: Option<&Position>) -> String {
    let mut text = element("Name", bucket) + &asked.name("Prefix", asked.get("prefix"));
    let if_said = |parameter| Some(asked.get(parameter)).filter(|value| !value.is_empty());
    text.extend(if_said("delimiter").map(|delimiter| asked.name("Delimiter", delimiter)));
    text.extend(if_said("encoding-type").map(|kind| element("EncodingType", kind)));
    text.extend([
        element("MaxKeys", &asked.count.to_string()),
        element("IsTruncated", &next.is_some().to_string()),
    ]);
    if asked.is_second_kind() {
        let token =
            next.map(|next| URL_SAFE_NO_PAD.encode(serde_json::to_vec(next).unwrap_or_default()));
        text += &element("KeyCount", &items.len().to_string());
        text.extend(if_said("start-after").map(|key| asked.name("StartAfter", key)));
        text.extend(if_said("continuation-token").map(|token| element("ContinuationToken", token)));
        text.extend(token.map(|token| element("NextContinuationToken", &token)));
    } else {
        text += &asked.name("Marker", asked.get("marker"));
        text.extend(next.and(items.last()).map(|last| asked.name("NextMarker", last.name())));
    }
    let mut folders = String::new();
    for item in items {
        match item {
            Item::Object(key, elements) => {
                text += &format!("<Contents>{}{elements}</Contents>", asked.name("Key", key))
            }
            Item::Folder(name) => {
                folders +=
                    &format!("<CommonPrefixes>{}</CommonPrefixes>", asked.name("Prefix", name))
            }
            Item::Directory(_) => {}
        }
    }
    format!(
        "<ListBucketResult xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\">{text}{folders}</ListBucketResult>"
    )
}
