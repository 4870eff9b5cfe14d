//! Lists the objects of a source bucket (the external bucket behind an adopted bucket), a page at a time.
//! Such an object is called an original.

use std::collections::BTreeMap;

use bytes::Bytes;
use chrono::DateTime;
use percent_encoding::percent_decode_str;
use vaultaire_proto::row::migration::Fingerprint;
use vaultaire_proto::{ETag, TimeMs};

use super::SourceClient;
use super::documents::{records, texts};
use super::refusal::SourceError;
use crate::provider::Provider;

/// The error codes with which a store rejects a key as invalid.
pub(super) const IMPOSSIBLE_KEY: [&str; 3] =
    ["KeyTooLongError", "XMinioInvalidObjectName", "XMinioInvalidResourceName"];

/// A listed object version that is not a delete marker.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ListedOriginal {
    pub key: String,
    pub size_bytes: u64,
    /// The date and the ETag, exactly as the store listed them.
    pub modified: String,
    pub etag: String,
    pub storage_class: String,
    pub is_latest: bool,
    /// The listing shows that it is not encrypted. See [`Listing::with_metadata`].
    pub is_unencrypted: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope<'a> {
    CurrentObjects(KeyRange<'a>),
    AllVersions,
}

/// The keys with a prefix that come after one key, up to and including another. `last` needs a
/// store with sorted listings.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KeyRange<'a> {
    pub prefix: &'a str,
    pub after: Option<&'a str>,
    pub last: Option<&'a str>,
}

/// A page of the objects and subfolders directly below a prefix.
#[derive(Debug)]
pub(super) struct FolderPage {
    pub objects: Vec<ListedOriginal>,
    pub folders: Vec<String>,
    /// The token of the next page. `None`: this is the last.
    pub token: Option<String>,
}

/// What a page of a listing of versions has of one key.
#[derive(Debug)]
pub(crate) struct KeyPage {
    /// The IDs of its data versions.
    pub ids: Vec<String>,
    /// Whether the page has a version or a delete marker of the key.
    pub has_key: bool,
    /// The markers of the next page, if that may have more.
    pub next: Option<Markers>,
}

/// The parameters that a page begins after.
pub(crate) type Markers = Vec<(&'static str, String)>;

/// With the markers of the next page, if there is one.
type Page = (Vec<ListedOriginal>, Option<Markers>);

#[derive(Debug)]
pub struct Listing<'a> {
    client: &'a SourceClient,
    scope: Scope<'a>,
    /// `None`: the listing has ended.
    next: Option<Markers>,
    has_metadata: bool,
}

impl ListedOriginal {
    /// Fails if the ETag or date is not in S3's format, because the catalog could not reproduce it for clients.
    pub fn fingerprint(&self) -> Result<Fingerprint, SourceError> {
        let Self { key, size_bytes, modified: date, etag: text, storage_class, .. } = self;
        let etag = ETag::parse(text).ok().filter(|etag| etag.to_string() == text.trim_matches('"'));
        let modified = DateTime::parse_from_rfc3339(date).ok();
        let modified =
            modified.and_then(|time| time.timestamp_millis().try_into().ok()).map(TimeMs);
        let (etag, modified) = etag.zip(modified).ok_or_else(|| {
            SourceError::Unreachable(format!(
                "it lists {key:?} with the ETag {text:?} and the date {date:?}, which are not in S3's format; upload that object again"
            ))
        })?;
        let storage_class = if storage_class == "STANDARD" { "" } else { storage_class }.to_owned();
        Ok(Fingerprint { etag, size_bytes: *size_bytes, modified, storage_class })
    }
}

/// Looks up one object with a listing. Unlike a HEAD, that also finds SSE-C objects, and distinguishes a
/// missing bucket from a missing object.
pub async fn find(client: &SourceClient, key: &str) -> Result<Option<Fingerprint>, SourceError> {
    let query = [("encoding-type", "url"), ("list-type", "2"), ("max-keys", "1"), ("prefix", key)];
    let document = match client.read("", &query).await {
        Err(SourceError::Refused(refusal)) if IMPOSSIBLE_KEY.contains(&refusal.code.as_str()) => {
            return Ok(None);
        }
        document => document?,
    };

    let (page, next) = parse(&document, Scope::CurrentObjects(KeyRange::default()))?;
    if page.is_empty() && next.is_some() {
        return Err(garbled());
    }
    page.first().filter(|listed| listed.key == key).map(ListedOriginal::fingerprint).transpose()
}

/// An empty `token` asks for the first page, which begins after `start_after`.
pub(super) async fn folder_page(
    client: &SourceClient,
    prefix: &str,
    start_after: &str,
    token: &str,
) -> Result<FolderPage, SourceError> {
    let start =
        if token.is_empty() { ("start-after", start_after) } else { ("continuation-token", token) };
    let mut query = vec![
        ("delimiter", "/"),
        ("encoding-type", "url"),
        ("list-type", "2"),
        ("prefix", prefix),
        start,
    ];
    query.retain(|(_, value)| !value.is_empty());

    let document = client.read_patiently("", &query).await?;
    let (objects, next) = parse(&document, Scope::CurrentObjects(KeyRange::default()))?;
    let next = next.and_then(|mut markers| markers.pop()).map(|(_, token)| token);
    if next.as_deref() == Some(token) {
        return Err(garbled());
    }

    let folders = texts(&document, &["CommonPrefixes", "Prefix"])?;
    let folders = folders.into_iter().map(key_decoder(&document)?).collect();
    Ok(FolderPage { objects, folders, token: next })
}

impl<'a> Listing<'a> {
    pub fn new(client: &'a SourceClient, scope: Scope<'a>) -> Self {
        Self { client, scope, next: Some(Vec::new()), has_metadata: false }
    }

    /// Asks MinIO for each version's encryption too, which otherwise takes a HEAD.
    pub fn with_metadata(self) -> Self {
        Self { has_metadata: self.client.capabilities().provider == Provider::Minio, ..self }
    }

    pub async fn next_page(&mut self) -> Result<Option<Vec<ListedOriginal>>, SourceError> {
        let Some(markers) = self.next.take() else { return Ok(None) };
        let (mut page, mut next) = self.read(&markers).await?;
        if next.as_ref() == Some(&markers) {
            return Err(garbled());
        }
        if let Scope::CurrentObjects(KeyRange { last: Some(last), .. }) = self.scope {
            // Otherwise the keys that are dropped here might belong to no other range.
            if !page.is_sorted_by(|one, other| one.key < other.key) {
                return Err(SourceError::Unreachable(
                    "its listing is not in S3's order".to_owned(),
                ));
            }

            next = next.filter(|_| page.last().is_none_or(|listed| listed.key.as_str() < last));
            page.retain(|listed| listed.key.as_str() <= last);
        }
        self.next = next;
        Ok(Some(page))
    }

    async fn read(&self, markers: &Markers) -> Result<Page, SourceError> {
        // MinIO uses the names of user metadata as element names, which need not be valid XML.
        if self.has_metadata
            && let Ok(document) = self.fetch(markers, true).await
            && let Ok(page) = parse(&document, self.scope)
        {
            return Ok(page);
        }

        parse(&self.fetch(markers, false).await?, self.scope)
    }

    async fn fetch(&self, markers: &Markers, has_metadata: bool) -> Result<Bytes, SourceError> {
        // XML cannot hold every key.
        let mut query = vec![("encoding-type", "url")];
        query.extend(has_metadata.then_some(("metadata", "true")));
        match self.scope {
            Scope::CurrentObjects(KeyRange { prefix, after, .. }) => {
                query.extend([("list-type", "2"), ("prefix", prefix)]);
                query.extend(after.filter(|_| markers.is_empty()).map(|key| ("start-after", key)));
            }
            Scope::AllVersions => query.push(("versions", "")),
        }
        query.extend(markers.iter().map(|(name, value)| (*name, value.as_str())));
        self.client.read_patiently("", &query).await
    }
}

pub(super) fn garbled() -> SourceError {
    SourceError::Unreachable("its listing is not valid S3 output, or does not advance".to_owned())
}

pub(super) fn key_decoder(document: &[u8]) -> Result<impl Fn(String) -> String, SourceError> {
    let is_encoded = texts(document, &["EncodingType"])?.concat() == "url";
    Ok(move |key: String| {
        if is_encoded {
            percent_decode_str(&key.replace('+', " ")).decode_utf8_lossy().into_owned()
        } else {
            key
        }
    })
}

pub(crate) fn parse(document: &[u8], scope: Scope<'_>) -> Result<Page, SourceError> {
    let decoded = key_decoder(document)?;
    let entries =
        records(document, &[if scope == Scope::AllVersions { "Version" } else { "Contents" }])?;
    let page = entries.into_iter().map(|mut entry| {
        Some(ListedOriginal {
            key: decoded(entry.remove("Key")?),
            size_bytes: entry.get("Size")?.parse().ok()?,
            modified: entry.remove("LastModified")?,
            etag: entry.remove("ETag").unwrap_or_default(),
            storage_class: entry.remove("StorageClass").unwrap_or_default(),
            is_latest: entry.get("IsLatest").is_none_or(|latest| latest == "true"),
            is_unencrypted: shows_no_encryption(&entry),
        })
    });
    let page = page.collect::<Option<_>>().ok_or_else(garbled)?;
    Ok((page, next_markers(document, scope)?))
}

/// The key must be the listing's prefix, so that its versions come first.
pub(crate) fn version_ids(document: &[u8], key: &str) -> Result<KeyPage, SourceError> {
    let decoded = key_decoder(document)?;
    let mut ids = Vec::new();
    let mut has_ended = false;

    for mut entry in records(document, &["Version"])? {
        let listed = entry.remove("Key").ok_or_else(garbled)?;
        if decoded(listed) == key {
            ids.push(entry.remove("VersionId").ok_or_else(garbled)?);
        } else {
            has_ended = true;
        }
    }

    let marked = texts(document, &["DeleteMarker", "Key"])?;
    let has_key = !ids.is_empty() || marked.into_iter().any(|listed| decoded(listed) == key);

    let next = next_markers(document, Scope::AllVersions)?;
    Ok(KeyPage { ids, has_key, next: next.filter(|_| !has_ended) })
}

/// MinIO omits metadata that the access key may not read. Releases without `Internal` may omit the encryption.
fn shows_no_encryption(entry: &BTreeMap<String, String>) -> bool {
    let Some(metadata) = entry.get("UserMetadata") else { return false };
    let is_encrypted = metadata.to_ascii_lowercase().contains("<x-amz-server-side-encryption");
    entry.contains_key("Internal") && !is_encrypted
}

/// None: this is the last page.
pub(super) fn next_markers(
    document: &[u8],
    scope: Scope<'_>,
) -> Result<Option<Markers>, SourceError> {
    let text = |name| texts(document, &[name]).map(|found| found.concat());
    let mut next = match (text("IsTruncated")?.as_str(), scope) {
        ("false", _) => return Ok(None),
        ("true", Scope::CurrentObjects(_)) => {
            vec![("continuation-token", text("NextContinuationToken")?)]
        }
        ("true", Scope::AllVersions) => {
            let decoded = key_decoder(document)?;
            vec![
                ("key-marker", decoded(text("NextKeyMarker")?)),
                ("version-id-marker", text("NextVersionIdMarker")?),
            ]
        }
        _ => return Err(garbled()),
    };
    next.retain(|(_, marker)| !marker.is_empty());
    if next.is_empty() { Err(garbled()) } else { Ok(Some(next)) }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn keys_are_decoded_if_the_store_says_so_and_a_page_tells_how_to_go_on() {
        let page = |more: &str| {
            let version = "<Version><Key>a+b%2B</Key><IsLatest>false</IsLatest><Size>3</Size><LastModified>T</LastModified></Version>";
            let document =
                format!("<R>{version}<DeleteMarker><Key>m</Key></DeleteMarker>{more}</R>");
            parse(document.as_bytes(), Scope::AllVersions)
        };
        let (plain, next) = page("<IsTruncated>false</IsTruncated>").unwrap();
        assert_eq!(
            (plain.len(), plain[0].key.as_str(), plain[0].is_latest, next),
            (1, "a+b%2B", false, None)
        );
        let more = "<EncodingType>url</EncodingType><IsTruncated>true</IsTruncated><NextKeyMarker>m+n</NextKeyMarker>";
        let (encoded, next) = page(more).unwrap();
        assert_eq!(
            (encoded[0].key.as_str(), next),
            ("a b+", Some(vec![("key-marker", "m n".to_owned())]))
        );
        assert!(page("<IsTruncated>true</IsTruncated>").is_err() && page("").is_err());
    }

    #[test]
    fn only_complete_metadata_shows_that_a_version_is_not_encrypted() {
        const INTERNAL: &str = "<Internal><K>1</K></Internal>";
        let plain = "<UserMetadata><content-type>a/b</content-type></UserMetadata>";
        let name = "X-Amz-Server-Side-Encryption-Customer-Algorithm";
        let encrypted = format!("<UserMetadata><{name}>AES256</{name}></UserMetadata>");

        for (metadata, internal, expected) in [
            (plain, INTERNAL, true),
            (plain, "", false),
            ("", INTERNAL, false),
            (&encrypted, INTERNAL, false),
        ] {
            let fields = "<Key>a</Key><Size>3</Size><LastModified>T</LastModified>";
            let document = format!(
                "<R><Version>{fields}{metadata}{internal}</Version><IsTruncated>false</IsTruncated></R>"
            );
            let (page, _) = parse(document.as_bytes(), Scope::AllVersions).unwrap();
            assert_eq!(page[0].is_unencrypted, expected, "{document}");
        }
    }
}
