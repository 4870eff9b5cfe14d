//! Finds out which headers a replication destination at a third-party S3 service accepts, and whether its
//! bucket was re-created.
//!
//! A probe starts a multipart upload and aborts it at once. That creates no version, so it is
//! harmless with versioning and Object Lock. A probe that fails for another reason shows nothing.

use std::time::Duration;

use chrono::{DateTime, TimeDelta};
use http::{HeaderMap, HeaderName, HeaderValue};
use tokio::time::Instant;
use vaultaire_proto::{BucketName, ObjectKey, TimeMs};

use super::ForeignStore;
use super::description::{ENCRYPTION, TAGGING};
use super::objects::RemoteKey;
use crate::provider::{Capabilities, Support};
use crate::region::RegionError;
use crate::source_bucket::documents::texts;
use crate::source_bucket::listing::{self, KeyRange, Scope};

/// Appended to the replication rule's prefix, to which the access key may be limited.
const PROBE_KEY: &str = ".vaultaire/probe";

/// The codes with which stores refuse a header that they do not support.
const UNSUPPORTED: [&str; 3] = ["InvalidArgument", "InvalidRequest", "NotImplemented"];

/// How long a bucket's default encryption is cached.
const DEFAULT_ENCRYPTION_TTL: Duration = Duration::from_secs(60);

/// The same for a KMS key. Replicas then carry no header, so they rely on that default.
const KMS_DEFAULT_TTL: Duration = Duration::from_secs(1);

/// Dates may have whole seconds, and a write into a new bucket may precede the next look at its date.
const DATE_MARGIN: TimeDelta = TimeDelta::seconds(3);

impl ForeignStore {
    /// Tries the headers that replicas may carry.
    pub async fn probe(&self, bucket: &BucketName, prefix: &str) -> Capabilities {
        let key = ObjectKey::parse(&format!("{prefix}{PROBE_KEY}")).ok();
        let key = key.map(|key| self.unchecked_key(bucket, &key));

        // Unless a plain upload is accepted, a refusal says nothing about a header.
        if let Some(key) = key
            && key.try_upload(HeaderMap::new()).await.is_ok()
        {
            let (encryption, tags) =
                futures::join!(accepts(&key, ENCRYPTION, "AES256"), accepts(&key, TAGGING, "a=b"));

            self.profile.record(|known| {
                known.encryption_header = encryption.unwrap_or(known.encryption_header);
                // A store without tags may ignore the header.
                if Capabilities::of(known.provider).tags != Support::No {
                    known.tags = tags.unwrap_or(known.tags);
                }
            });
        }

        self.profile.capabilities()
    }

    /// Whether the bucket's default encryption is known to use a KMS key, which `AES256` would
    /// override. `key` is about to be written.
    pub(super) async fn defaults_to_kms(
        &self,
        bucket: &BucketName,
        key: &RemoteKey<'_>,
    ) -> Result<bool, RegionError> {
        let now = Instant::now();
        let cached = self.kms_defaults.lock().get(bucket).copied();
        if let Some((uses_kms, at)) = cached
            && now < at + if uses_kms { KMS_DEFAULT_TTL } else { DEFAULT_ENCRYPTION_TTL }
        {
            return Ok(uses_kms);
        }

        let algorithm = match self.document(bucket, &[("encryption", "")]).await {
            Ok(document) => {
                let path = ["Rule", "ApplyServerSideEncryptionByDefault", "SSEAlgorithm"];
                texts(&document, &path).unwrap_or_default().concat()
            }
            // A brief failure must not replace a KMS key with SSE-S3.
            Err(RegionError::Unreachable(_)) if cached.is_some_and(|(uses_kms, _)| uses_kms) => {
                return Ok(true);
            }
            // The response to the start of an upload names the default too. A gateway may fail only
            // the first request.
            Err(RegionError::Unreachable(_)) => default_of_upload(key).await?,
            Err(RegionError::Refused { code, .. }) if code == "AccessDenied" => {
                default_of_upload(key).await?
            }
            Err(error) => unless_refused(Err(error))?,
        };

        let uses_kms = algorithm.starts_with("aws:kms");
        self.kms_defaults.lock().insert(bucket.clone(), (uses_kms, now));
        Ok(uses_kms)
    }

    /// Keys from one page of the bucket's listing whose objects are older than its `CreationDate`, and
    /// than `confirmed`, when it was last known to be the same bucket. The oldest is first.
    /// Empty: there is none, or a new date proves that the bucket is a new one.
    pub async fn keys_older_than_bucket(
        &self,
        bucket: &BucketName,
        prefix: &str,
        confirmed: TimeMs,
    ) -> Result<Vec<ObjectKey>, RegionError> {
        if self.profile.capabilities().stable_creation_date == Support::Yes {
            return Ok(Vec::new());
        }

        let dates = self.creation_dates(bucket.as_str()).await?;
        let created = dates.get(bucket.as_str()).map(|date| DateTime::parse_from_rfc3339(date));
        let Some(Ok(created)) = created else { return Ok(Vec::new()) };

        let query = [("encoding-type", "url"), ("list-type", "2"), ("prefix", prefix)];
        let document = unless_refused(self.document(bucket, &query).await)?;
        let page = listing::parse(&document, Scope::CurrentObjects(KeyRange::default()));

        let mut older = Vec::new();
        for object in page.map(|(objects, _)| objects).unwrap_or_default() {
            if let Ok(modified) = DateTime::parse_from_rfc3339(&object.modified)
                && modified + DATE_MARGIN <= created
                && u64::try_from(modified.timestamp_millis()).is_ok_and(|ms| ms <= confirmed.0)
                && let Ok(key) = ObjectKey::parse(&object.key)
            {
                older.push((modified, key));
            }
        }

        older.sort_unstable();
        Ok(older.into_iter().map(|(_, key)| key).collect())
    }
}

async fn default_of_upload(key: &RemoteKey<'_>) -> Result<String, RegionError> {
    unless_refused(key.try_upload(HeaderMap::new()).await.map(|begun| begun.encryption))
}

/// None: the response shows neither.
async fn accepts(key: &RemoteKey<'_>, name: &'static str, value: &'static str) -> Option<Support> {
    let header = (HeaderName::from_static(name), HeaderValue::from_static(value));
    match key.try_upload(HeaderMap::from_iter([header])).await {
        Ok(_) => Some(Support::Yes),
        Err(RegionError::Refused { code, .. }) if UNSUPPORTED.contains(&code.as_str()) => {
            Some(Support::No)
        }
        Err(_) => None,
    }
}

/// Turns a permanent refusal into the default value. A transient failure stays an error.
fn unless_refused<T: Default>(outcome: Result<T, RegionError>) -> Result<T, RegionError> {
    match outcome {
        Err(RegionError::Refused { code, .. })
            if !["RequestTimeout", "SlowDown", "TooManyRequests"].contains(&code.as_str()) =>
        {
            Ok(T::default())
        }
        outcome => outcome,
    }
}
