//! Lists the versions and delete markers of an adopted bucket's source bucket, grouped by key. A history is
//! the complete list for one key.

use std::collections::{BTreeMap, BTreeSet};

use chrono::DateTime;
use vaultaire_proto::row::history::{HISTORY_VERSIONS_MAX, History, SourceVersion};
use vaultaire_proto::{ObjectKey, TimeMs};

use super::documents::wrapped;
use super::listing::{
    IMPOSSIBLE_KEY, ListedOriginal, Markers, Scope, garbled, key_decoder, next_markers,
};
use super::refusal::SourceError;
use super::tags::Original;
use super::{SourceClient, ownership_marker};
use crate::provider::Provider;
use crate::source_bucket::xml::{children, elements};

/// Most keys have few versions, and the rest of a page belongs to longer keys.
const FIRST_PAGE_OF_KEY: &str = "32";

const ETAG_OF_NO_BYTES: &str = "d41d8cd98f00b204e9800998ecf8427e";

/// SeaweedFS cuts a listing off before it has sorted it, so pages omit versions.
const SEAWEEDFS_PAGES: &str = "SeaweedFS omits versions from listings that have several pages, and \
    the bucket has more than 1,000 versions and delete markers; delete some, or keep it in the mode shared";

/// An entry of a listing.
#[derive(Debug)]
struct ListedEntry {
    key: String,
    version: SourceVersion,
    is_latest: bool,
}

/// The histories of all keys after one, in the order of the keys.
#[derive(Debug)]
pub struct HistoryListing<'a> {
    client: &'a SourceClient,
    after: &'a str,
    /// None: the last page was read.
    next: Option<Markers>,
    /// The key whose history may continue on the next page.
    unfinished: Option<History>,
}

impl<'a> HistoryListing<'a> {
    pub fn new(client: &'a SourceClient, after: &'a str) -> Self {
        let skips = !after.is_empty() && client.capabilities().provider != Provider::SeaweedFs;
        let first = Vec::from_iter(skips.then(|| ("key-marker", after.to_owned())));
        Self { client, after, next: Some(first), unfinished: None }
    }

    /// At least one history, or `None` after the last.
    pub async fn next_page(&mut self) -> Result<Option<Vec<History>>, SourceError> {
        while let Some(markers) = self.next.take() {
            let (mut entries, next) = page(self.client, "", &markers).await?;
            entries.retain(|entry| {
                entry.key.as_str() > self.after && entry.key != ownership_marker::KEY
            });
            correct_etags(self.client, &mut entries).await?;

            let mut histories = Vec::from_iter(self.unfinished.take());
            append(&mut histories, entries)?;
            if next.is_some() {
                self.unfinished = histories.pop();
            }

            self.next = next;
            if !histories.is_empty() {
                return Ok(Some(histories));
            }
        }
        Ok(None)
    }
}

/// The history of one key, as far as the store lists it.
pub async fn of_key(client: &SourceClient, key: &str) -> Result<Vec<SourceVersion>, SourceError> {
    let pages_safely =
        !matches!(client.capabilities().provider, Provider::SeaweedFs | Provider::Unknown);
    let first = pages_safely.then(|| ("max-keys", FIRST_PAGE_OF_KEY.to_owned()));
    let mut histories = Vec::new();

    let mut next: Option<Markers> = Some(Vec::from_iter(first));
    while let Some(markers) = next {
        let (mut entries, following) = match page(client, key, &markers).await {
            Err(SourceError::Refused(refusal))
                if IMPOSSIBLE_KEY.contains(&refusal.code.as_str()) =>
            {
                return Ok(Vec::new());
            }
            listed => listed?,
        };

        // A key sorts before all others that begin with it.
        next = following.filter(|_| entries.iter().all(|entry| entry.key == key));
        entries.retain(|entry| entry.key == key);
        correct_etags(client, &mut entries).await?;
        append(&mut histories, entries)?;
    }
    Ok(histories.pop().map(|history| history.versions).unwrap_or_default())
}

/// Also returns the parameters of the next page, if there is one.
async fn page(
    client: &SourceClient,
    prefix: &str,
    markers: &Markers,
) -> Result<(Vec<ListedEntry>, Option<Markers>), SourceError> {
    let mut query = vec![("encoding-type", "url"), ("prefix", prefix), ("versions", "")];
    query.extend(markers.iter().map(|(name, value)| (*name, value.as_str())));
    let document = client.read_patiently("", &query).await?;

    let next = next_markers(&document, Scope::AllVersions)?;
    if next.as_ref() == Some(markers) {
        return Err(garbled());
    }

    let mut entries = parse(&document)?;
    if client.capabilities().provider == Provider::SeaweedFs {
        if next.is_some() {
            return Err(SourceError::Unsupported(SEAWEEDFS_PAGES.to_owned()));
        }
        entries.chunk_by_mut(|one, other| one.key == other.key).for_each(place_null_version);
    }
    Ok((entries, next))
}

/// SeaweedFS lists a null version of several chunks with an ETag that no other response has.
async fn correct_etags(
    client: &SourceClient,
    entries: &mut [ListedEntry],
) -> Result<(), SourceError> {
    if client.capabilities().provider != Provider::SeaweedFs {
        return Ok(());
    }

    for ListedEntry { key, version, .. } in entries {
        if version.id.is_some() || version.etag.is_none_or(|etag| etag.parts == 0) {
            continue;
        }

        let head = Original { client, key: key.as_str(), version: Some("null") }.head().await?;
        if let Some(found) = head.and_then(|head| head.fingerprint()) {
            version.etag = Some(found.etag);
        }
    }
    Ok(())
}

/// Keeps versions and delete markers in the order of the document.
fn parse(document: &[u8]) -> Result<Vec<ListedEntry>, SourceError> {
    let decoded = key_decoder(document)?;
    let mut entries = Vec::new();

    for (name, inner) in children(document).ok_or_else(garbled)? {
        if name != "Version" && name != "DeleteMarker" {
            continue;
        }

        let mut fields = elements(wrapped(&inner).as_bytes());
        let key = decoded(fields.remove("Key").ok_or_else(garbled)?);
        let id = fields.remove("VersionId").filter(|id| !["", "null"].contains(&id.as_str()));
        let is_latest = fields.get("IsLatest").is_some_and(|latest| latest == "true");

        let version =
            if name == "Version" { object(&key, id, fields)? } else { marker(id, &fields)? };
        if !version.has_valid_id() {
            let id = version.name();
            return Err(SourceError::Unsupported(format!(
                "{key:?} has the version ID {id:?}, which cannot be kept"
            )));
        }
        entries.push(ListedEntry { key, version, is_latest });
    }
    Ok(entries)
}

fn object(
    key: &str,
    id: Option<String>,
    mut fields: BTreeMap<String, String>,
) -> Result<SourceVersion, SourceError> {
    let size_bytes: u64 =
        fields.get("Size").and_then(|size| size.parse().ok()).ok_or_else(garbled)?;

    // SeaweedFS lists an empty null version without an ETag.
    let mut etag = fields.remove("ETag").unwrap_or_default();
    if size_bytes == 0 && etag.trim_matches('"').is_empty() {
        ETAG_OF_NO_BYTES.clone_into(&mut etag);
    }

    let listed = ListedOriginal {
        key: key.to_owned(),
        size_bytes,
        modified: fields.remove("LastModified").unwrap_or_default(),
        etag,
        storage_class: fields.remove("StorageClass").unwrap_or_default(),
        ..ListedOriginal::default()
    };
    Ok(SourceVersion::object(id, listed.fingerprint()?))
}

fn marker(
    id: Option<String>,
    fields: &BTreeMap<String, String>,
) -> Result<SourceVersion, SourceError> {
    let modified = fields.get("LastModified").and_then(|date| time(date)).ok_or_else(garbled)?;
    Ok(SourceVersion::marker(id, modified))
}

pub(super) fn time(text: &str) -> Option<TimeMs> {
    let parsed = DateTime::parse_from_rfc3339(text).ok()?;
    u64::try_from(parsed.timestamp_millis()).ok().map(TimeMs)
}

/// SeaweedFS lists the null version last, and always as the latest. It is current only if no other
/// version is, and otherwise its date gives its place.
fn place_null_version(history: &mut [ListedEntry]) {
    let Some((null, others)) = history.split_last().filter(|(last, _)| last.version.id.is_none())
    else {
        return;
    };

    let mut place = 0;
    if others.iter().any(|other| other.is_latest) {
        let is_newer = |other: &&ListedEntry| other.version.modified >= null.version.modified;
        place = others.iter().take_while(is_newer).count().max(1);
    }
    history[place..].rotate_right(1);
}

/// Adds a page to the histories, of which the last may continue in it.
fn append(histories: &mut Vec<History>, entries: Vec<ListedEntry>) -> Result<(), SourceError> {
    for ListedEntry { key, version, .. } in entries {
        match histories.last_mut() {
            Some(last) if last.key.as_str() == key => last.versions.push(version),
            Some(last) if last.key.as_str() > key.as_str() => {
                return Err(SourceError::Unsupported(format!(
                    "it lists the versions of {key:?} out of S3's order"
                )));
            }
            Some(_) | None => {
                let parsed = ObjectKey::parse(&key).map_err(|error| {
                    SourceError::Unsupported(format!("it lists {key:?}: {error}"))
                })?;
                histories.push(History { key: parsed, versions: vec![version] });
            }
        }
    }

    for History { key, versions } in histories {
        // A store may list a key again if the version that ended a page was deleted.
        let mut seen = BTreeSet::new();
        versions.retain(|version| seen.insert(version.lookup_id()));

        if versions.len() > HISTORY_VERSIONS_MAX {
            return Err(SourceError::Unsupported(format!(
                "{:?} has more than {HISTORY_VERSIONS_MAX} versions; delete some of them",
                key.as_str()
            )));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    fn line(kind: &str, key: &str, id: &str, second: u8, is_latest: bool) -> String {
        let id = if id == "null" { id.to_owned() } else { id.repeat(32) };
        format!(
            "<{kind}><Key>{key}</Key><VersionId>{id}</VersionId><IsLatest>{is_latest}</IsLatest>\
             <LastModified>2026-01-01T00:00:0{second}Z</LastModified><Size>1</Size>\
             <ETag>&#34;{}&#34;</ETag></{kind}>",
            "0".repeat(32)
        )
    }

    fn parsed(lines: &[String]) -> Vec<ListedEntry> {
        parse(format!("<R>{}</R>", lines.concat()).as_bytes()).unwrap()
    }

    fn initials<'a>(versions: impl Iterator<Item = &'a SourceVersion>) -> String {
        versions.filter_map(|version| version.name().chars().next()).collect()
    }

    #[test]
    fn a_history_keeps_its_order_across_pages() {
        let first = [line("Version", "k", "c", 1, true), line("DeleteMarker", "k", "a", 1, false)];
        let second = [
            line("DeleteMarker", "k", "a", 1, false),
            line("Version", "k", "null", 1, false),
            line("Version", "l", "b", 1, true),
        ];

        let mut histories = Vec::new();
        append(&mut histories, parsed(&first)).unwrap();
        append(&mut histories, parsed(&second)).unwrap();
        assert_eq!(initials(histories[0].versions.iter()), "can");
        assert_eq!((histories.len(), histories[0].versions[1].etag), (2, None));

        assert!(append(&mut histories, parsed(&first)).is_err(), "keys out of order");
    }

    #[test]
    fn only_an_empty_version_may_lack_its_etag() {
        let without_etag = line("Version", "k", "null", 1, true).replace(&"0".repeat(32), "");
        assert!(parse(format!("<R>{without_etag}</R>").as_bytes()).is_err());

        let entries = parsed(&[without_etag.replace("<Size>1<", "<Size>0<")]);
        assert_eq!(entries[0].version.etag.unwrap().to_string(), ETAG_OF_NO_BYTES);
    }

    #[test]
    fn a_history_above_the_limit_is_refused() {
        let entries = (0..=HISTORY_VERSIONS_MAX).map(|number| ListedEntry {
            key: "k".to_owned(),
            version: SourceVersion::marker(Some(format!("{number:032}")), TimeMs(1)),
            is_latest: false,
        });
        let error = append(&mut Vec::new(), entries.collect()).unwrap_err();
        assert!(error.to_string().contains("more than 10000 versions"), "{error}");
    }

    #[test]
    fn the_null_version_of_seaweedfs_is_sorted_in() {
        for (second, is_current, expected) in
            [(1, false, "ban"), (3, false, "bna"), (5, true, "nba")]
        {
            let mut entries = parsed(&[
                line("Version", "k", "b", 4, !is_current),
                line("Version", "k", "a", 2, false),
                line("Version", "k", "null", second, true),
            ]);
            place_null_version(&mut entries);
            assert_eq!(initials(entries.iter().map(|entry| &entry.version)), expected);
        }
    }
}
