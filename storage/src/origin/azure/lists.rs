//! Both kinds of S3's lists, from Azure's.

use std::time::SystemTime;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use chrono::{DateTime, Utc};
use http::{HeaderMap, Method, StatusCode};
use percent_encoding::utf8_percent_encode;
use serde::{Deserialize, Serialize};

use super::objects::{class_of, shown_etag};
use super::{Answer, Container, Read, document, element, error, without_mark};
use crate::origin::documents::{self, children, garbled, texts, wrapped};
use crate::origin::refusal::OriginError;
use crate::origin::whole;
use crate::outbound::signer::ESCAPED_IN_PATH;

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

/// Azure's pages may be empty, and where it cannot begin at a key, those before are passed over here.
const PAGES_MAX: usize = 50;

/// Where a list goes on: at one of Azure's pages, after a key.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Position {
    marker: String,
    after: String,
}

enum Item {
    Folder(String),
    /// The key, and the elements after it.
    Object(String, String),
}

impl Item {
    fn name(&self) -> &str {
        match self {
            Self::Folder(name) | Self::Object(name, _) => name,
        }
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
) -> Result<Answer, OriginError> {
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
    let (mut items, mut goes_on, mut wanted) = (Vec::new(), false, asked.count);
    for _ in (0..PAGES_MAX).take_while(|_| asked.count > 0) {
        let answer = fetch(container, &asked, &position, wanted).await?;
        if !answer.status().is_success() {
            return Ok(answer);
        }
        let (page, next) = parse(without_mark(&whole(answer.into_body()).await?))?;
        items = page.into_iter().filter(|item| item.name() > position.after.as_str()).collect();
        let is_cut = items.len() > asked.count;
        items.truncate(asked.count);
        goes_on = is_cut || !next.is_empty();
        // The rest of a page that was cut is fetched again.
        match items.last().filter(|_| is_cut) {
            Some(last) => last.name().clone_into(&mut position.after),
            None => position.marker = next,
        }
        if !items.is_empty() || !goes_on {
            break;
        }
        wanted = KEYS_MAX;
    }
    if goes_on && items.is_empty() && !asked.is_second_kind() {
        return Ok(error(
            StatusCode::NOT_IMPLEMENTED,
            "NotImplemented",
            "The source cannot start a listing at this marker; use ListObjectsV2.",
        ));
    }
    Ok(document(result(
        &container.client.origin().name,
        &asked,
        &items,
        goes_on.then_some(&position),
    )))
}

async fn fetch(
    container: Container<'_>,
    asked: &Asked<'_>,
    position: &Position,
    count: usize,
) -> Result<Answer, OriginError> {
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

/// The items in order, and the marker of the next page. Empty: it is the last.
fn parse(page: &[u8]) -> Result<(Vec<Item>, String), OriginError> {
    let lists = children(page).ok_or_else(garbled)?.into_iter().find(|(name, _)| name == "Blobs");
    let entries =
        children(wrapped(&lists.ok_or_else(garbled)?.1).as_bytes()).ok_or_else(garbled)?;
    let items = entries.into_iter().map(|(kind, inner)| {
        let entry = wrapped(&inner);
        let name = texts(entry.as_bytes(), &["Name"]).ok()?.pop()?;
        if kind == "BlobPrefix" {
            return Some(Item::Folder(name));
        }
        let properties = documents::records(entry.as_bytes(), &["Properties"]).ok()?.pop()?;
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
    let mut items: Vec<Item> = items.collect::<Option<_>>().ok_or_else(garbled)?;
    items.sort_by(|one, other| one.name().cmp(other.name()));
    Ok((items, texts(page, &["NextMarker"])?.concat()))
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
        }
    }
    format!(
        "<ListBucketResult xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\">{text}{folders}</ListBucketResult>"
    )
}
