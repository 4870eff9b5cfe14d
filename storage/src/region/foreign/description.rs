//! Builds the headers with which a version is replicated to a third-party S3 service, and compares the
//! object that a HEAD finds there with the local version.

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use chrono::{DateTime, SecondsFormat};
use http::{HeaderMap, HeaderName, HeaderValue};
use vaultaire_proto::object::guards::{Retention, RetentionMode};
use vaultaire_proto::object::{Attributes, Version, VersionEntry};
use vaultaire_proto::region::Replica;
use vaultaire_proto::state::upload::unencrypted_etag;
use vaultaire_proto::{ETag, TimeMs, VersionId};

use super::{escaped, refused};
use crate::region::RegionError;

/// The metadata names under which a replica records its local version ID and `Last-Modified`.
const ID: &str = "vaultaire-version";
const MODIFIED: &str = "vaultaire-modified";

pub(super) const ENCRYPTION: &str = "x-amz-server-side-encryption";
pub(super) const KMS_KEY: &str = "x-amz-server-side-encryption-aws-kms-key-id";
pub(super) const TAGGING: &str = "x-amz-tagging";

const LOCK_MODE: &str = "x-amz-object-lock-mode";
const LOCK_UNTIL: &str = "x-amz-object-lock-retain-until-date";
const LEGAL_HOLD: &str = "x-amz-object-lock-legal-hold";

/// The current object under a key at the destination.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RemoteObject {
    /// Without quotes.
    pub etag: String,
    /// The store's own id.
    pub version: Option<String>,
    pub modified: TimeMs,
    /// The ID and time of the version that it replicates. `None`: another client wrote it.
    pub origin: Option<(VersionId, TimeMs)>,
    pub retention: Option<Retention>,
    pub legal_hold: bool,
}

/// How the destination's current object compares with a local version or delete marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// Something older, or nothing.
    Behind,
    Same,
    /// A later version from here or from another region, or the object that this one was copied from.
    Ahead,
    /// Another client has written the key at the destination since.
    Overwritten,
    /// The same version ID: the destination is this cluster, or one of its regions.
    Itself,
}

impl RemoteObject {
    pub(super) fn of(headers: &HeaderMap) -> Self {
        let text = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
        let metadata = |name: &str| text(&format!("x-amz-meta-{name}"));
        let modified =
            text("last-modified").and_then(|date| DateTime::parse_from_rfc2822(date).ok());
        let mode = match text(LOCK_MODE) {
            Some("COMPLIANCE") => RetentionMode::Compliance,
            _ => RetentionMode::Governance,
        };
        Self {
            etag: text("etag").unwrap_or_default().trim_matches('"').to_owned(),
            version: text("x-amz-version-id").map(str::to_owned),
            modified: modified.and_then(time_of).unwrap_or_default(),
            origin: metadata(ID)
                .and_then(|id| VersionId::parse(id).ok())
                .zip(metadata(MODIFIED).and_then(parse_time)),
            retention: text(LOCK_UNTIL).and_then(parse_time).map(|until| Retention { mode, until }),
            legal_hold: text(LEGAL_HOLD) == Some("ON"),
        }
    }

    pub(super) fn is_replica_of(&self, version: &Version) -> bool {
        self.origin == Some((version.id, version.modified))
    }

    /// Whether this is another client's object that is accepted in the place of a replica.
    pub(super) fn is_copy_of(&self, version: &Version) -> bool {
        let is_later = self.origin.is_none() && self.modified > version.modified;
        is_later && self.has_content_of(version) || self.is_original_of(version)
    }

    pub(super) fn has_content_of(&self, version: &Version) -> bool {
        let etags = [version.etag, unencrypted_etag(version)];
        ETag::parse(&self.etag).is_ok_and(|etag| etags.contains(&etag))
    }

    /// Whether the destination is a cluster that has replicated this object here, as that version.
    fn is_original_of(&self, version: &Version) -> bool {
        let mut metadata = version.attributes.user_metadata.iter();
        metadata.any(|(name, id)| name == ID && Some(id) == self.version.as_ref())
    }
}

impl Standing {
    pub fn of(far: Option<&RemoteObject>, entry: &VersionEntry) -> Self {
        let (far, version) = match (far, entry) {
            (None, VersionEntry::Object(_)) => return Self::Behind,
            (None, VersionEntry::DeleteMarker(_)) => return Self::Same,
            (Some(far), VersionEntry::Object(version)) => (far, Some(version)),
            (Some(far), VersionEntry::DeleteMarker(_)) => (far, None),
        };
        let (own, modified) = (entry.id(), entry.modified());
        match far.origin {
            Some(origin) if origin == (own, modified) => Self::Same,
            // An ID without a timestamp may come from an earlier cluster that replicated to this bucket.
            Some((id, time)) if id > own && (id.time().is_some() || time >= modified) => {
                Self::Ahead
            }
            // Otherwise two clusters that replicate to each other as plain S3 would resend it for ever.
            _ if version.is_some_and(|version| far.is_original_of(version)) => Self::Ahead,
            _ if far.version == Some(own.to_string())
                && far.modified.0 / 1000 == modified.0 / 1000 =>
            {
                Self::Itself
            }
            None if far.modified > modified => {
                match version.is_some_and(|version| far.has_content_of(version)) {
                    true => Self::Ahead,
                    false => Self::Overwritten,
                }
            }
            Some(_) | None => Self::Behind,
        }
    }
}

/// The headers of the request that writes a replica. The version's ACL is not replicated.
pub(super) fn headers(
    version: &Version,
    replica: &Replica,
    now: TimeMs,
) -> Result<HeaderMap, RegionError> {
    let (guards, mut headers) = (&version.attributes.guards, of_attributes(&version.attributes)?);
    let retention = version.shared_retention().filter(|retention| retention.until > now);
    let algorithm = if replica.key_id.is_some() { "aws:kms" } else { "AES256" };
    set_all(
        &mut headers,
        [
            ("x-amz-storage-class", Some(replica.storage_class.clone())),
            (ENCRYPTION, guards.encryption.as_ref().map(|_| algorithm.to_owned())),
            (KMS_KEY, replica.key_id.clone()),
            (LOCK_MODE, retention.map(|retention| mode_text(retention.mode).to_owned())),
            (LOCK_UNTIL, retention.map(|retention| time_text(retention.until))),
            (LEGAL_HOLD, guards.legal_hold.then(|| "ON".to_owned())),
            // An object that was copied back from a destination has old values under these names. Replace them.
            (&format!("x-amz-meta-{ID}"), Some(version.id.to_string())),
            (&format!("x-amz-meta-{MODIFIED}"), Some(time_text(version.modified))),
        ],
    )?;
    Ok(headers)
}

/// The headers that give an object at any store its content headers, tags and metadata.
pub fn of_attributes(attributes: &Attributes) -> Result<HeaderMap, RegionError> {
    let (content, mut headers) = (&attributes.headers, HeaderMap::new());
    let tag = |(key, value): &(String, String)| format!("{}={}", escaped(key), escaped(value));
    set_all(
        &mut headers,
        [
            ("content-type", content.content_type.clone()),
            ("content-encoding", content.content_encoding.clone()),
            ("content-language", content.content_language.clone()),
            ("content-disposition", content.content_disposition.clone()),
            ("cache-control", content.cache_control.clone()),
            ("expires", content.expires.clone()),
            ("x-amz-website-redirect-location", content.website_redirect.clone()),
            (TAGGING, Some(attributes.tags.iter().map(tag).collect::<Vec<_>>().join("&"))),
        ],
    )?;
    for (name, value) in &attributes.user_metadata {
        // As S3 shows such a value, here too (RFC 2047).
        let word = (!value.is_ascii()).then(|| format!("=?UTF-8?B?{}?=", BASE64.encode(value)));
        set(&mut headers, &format!("x-amz-meta-{name}"), word.as_ref().unwrap_or(value))?;
    }

    headers.remove(crate::extraction::HEADER);
    Ok(headers)
}

/// Leaves out what is absent or empty.
pub fn set_all<const N: usize>(
    headers: &mut HeaderMap,
    named: [(&str, Option<String>); N],
) -> Result<(), RegionError> {
    let present = named.into_iter().filter_map(|(name, value)| Some((name, value?)));
    present
        .filter(|(_, value)| !value.is_empty())
        .try_for_each(|(name, value)| set(headers, name, &value))
}

pub(super) fn set(headers: &mut HeaderMap, name: &str, value: &str) -> Result<(), RegionError> {
    let header =
        HeaderName::try_from(name).ok().zip(HeaderValue::from_bytes(value.as_bytes()).ok());
    let (name, value) = header
        .ok_or_else(|| refused("InvalidArgument", format!("{name} cannot be sent as a header")))?;
    headers.insert(name, value);
    Ok(())
}

pub(super) fn mode_text(mode: RetentionMode) -> &'static str {
    match mode {
        RetentionMode::Governance => "GOVERNANCE",
        RetentionMode::Compliance => "COMPLIANCE",
    }
}

pub(super) fn time_text(time: TimeMs) -> String {
    let time = i64::try_from(time.0).ok().and_then(DateTime::from_timestamp_millis);
    time.unwrap_or_default().to_rfc3339_opts(SecondsFormat::Millis, true)
}

fn parse_time(text: &str) -> Option<TimeMs> {
    time_of(DateTime::parse_from_rfc3339(text).ok()?)
}

fn time_of(time: DateTime<chrono::FixedOffset>) -> Option<TimeMs> {
    u64::try_from(time.timestamp_millis()).ok().map(TimeMs)
}

#[cfg(test)]
mod tests {
    use vaultaire_proto::object::lock_history::LockHistory;
    use vaultaire_proto::object::replication::ReplicationState;
    use vaultaire_proto::object::replication_status::ReplicationStatus;
    use vaultaire_proto::object::{Blob, Body, DeleteMarker};
    use vaultaire_proto::row::tombstone::Revival;
    use vaultaire_proto::{ObjectKey, UserId};

    use super::*;

    #[test]
    fn a_default_retention_of_this_region_is_not_sent() {
        let retention = Some(Retention { mode: RetentionMode::Compliance, until: TimeMs(9000) });
        let mut version = Version {
            id: VersionId { generation: 1, index: 1, sub: 0 },
            null: false,
            owner: UserId(1),
            size_bytes: 0,
            etag: ETag::whole([1; 16]),
            checksum: None,
            modified: TimeMs(1000),
            compression_saved_bytes: 0,
            place_epoch: 1,
            is_migrated: false,
            alias: None,
            tiered: None,
            archived: None,
            replication: ReplicationState::default(),
            attributes: Attributes::default(),
            body: Body::Whole(Blob::default()),
        };
        version.attributes.guards.retention = retention;
        let replica = Replica {
            key: ObjectKey::parse("k").unwrap(),
            entry: VersionEntry::Object(version.clone()),
            number: 1,
            storage_class: String::new(),
            is_new: true,
            source: 0,
            key_id: None,
            revival: Revival::Never,
            has_lock_history: true,
            erased_in: Vec::new(),
        };
        let is_locked = |version: &Version| {
            headers(version, &replica, TimeMs(2000)).unwrap().contains_key(LOCK_MODE)
        };
        assert!(is_locked(&version));

        version
            .set_lock_history(LockHistory { local_retention: retention, ..LockHistory::default() });
        assert!(!is_locked(&version));
    }

    #[test]
    fn a_marker_hides_only_what_is_older() {
        let id = |index| VersionId { generation: 1, index, sub: 0 };
        let timed = VersionId::from_bytes([0xc0; 16]);
        let (owner, replication) = (UserId(1), ReplicationStatus::Pending);
        let marker = DeleteMarker {
            id: id(5),
            null: false,
            alias: None,
            owner,
            modified: TimeMs(5000),
            replication,
            mirror: Default::default(),
        };
        let marker = VersionEntry::DeleteMarker(marker);
        assert_eq!(Standing::of(None, &marker), Standing::Same);
        for (origin, arrived, standing) in [
            (Some((id(4), TimeMs(4000))), 9000, Standing::Behind),
            (Some((id(6), TimeMs(6000))), 9000, Standing::Ahead),
            // Its clock was behind, and the id decides.
            (Some((timed, TimeMs(1000))), 9000, Standing::Ahead),
            // A former cluster had got further in its log.
            (Some((id(6), TimeMs(1000))), 2000, Standing::Behind),
            (None, 4000, Standing::Behind),
            (None, 9000, Standing::Overwritten),
        ] {
            let far = RemoteObject { origin, modified: TimeMs(arrived), ..RemoteObject::default() };
            assert_eq!(Standing::of(Some(&far), &marker), standing, "{far:?}");
        }
    }
}
