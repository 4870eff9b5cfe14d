//! The S3 calls to one region. None is repeated, so that one request can make one version at most.

pub mod clock;
mod changes;

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use aws_sdk_s3::Client;
use aws_sdk_s3::config::Intercept;
use aws_sdk_s3::error::{BoxError, DisplayErrorContext, ProvideErrorMetadata, SdkError};
use aws_sdk_s3::operation::list_object_versions::ListObjectVersionsOutput;
use aws_sdk_s3::types::{
    BucketVersioningStatus, CompletedMultipartUpload, CompletedPart, Tag, Tagging,
    VersioningConfiguration,
};
use aws_smithy_runtime_api::client::interceptors::context::AfterDeserializationInterceptorContextRef;
use aws_smithy_runtime_api::client::orchestrator::HttpResponse;
use aws_smithy_runtime_api::client::runtime_components::RuntimeComponents;
use aws_smithy_types::DateTime;
use aws_smithy_types::config_bag::ConfigBag;
use aws_smithy_types::date_time::Format;

use self::clock::{Clock, Signer};
use super::history::{Current, Listed, Outcome, Request};
use crate::client::{self, bare};
use crate::error::Error;
use crate::operation::{Body, Bytes};
use crate::process::Ready;
use crate::s3::is_refused;
use crate::workload::payload;

pub const BUCKET: &str = "replicated";

/// The header with the recovery point.
const REPLICATED_UNTIL: &str = "x-vaultaire-replicated-until";

/// The key of the only tag that versions get.
const TAG: &str = "operation";

/// More pages than any listing of a run has.
const PAGES_MAX: usize = 100_000;

#[derive(Debug)]
pub struct Store {
    client: Client,
    bucket: &'static str,
    seed: u64,
}

impl Store {
    pub fn new(ready: &Ready, seed: u64) -> Self {
        Self { client: client::connect(ready, 1, client::connections()), bucket: BUCKET, seed }
    }

    /// A client of any bucket, whose signatures follow a clock that may be days ahead.
    pub fn with_clock(ready: &Ready, seed: u64, bucket: &'static str, clock: &Clock) -> Self {
        let client = client::connect(ready, 1, client::connections());
        let config = client.config().to_builder().interceptor(Signer::new(ready, clock));

        Self { client: Client::from_conf(config.build()), bucket, seed }
    }

    pub async fn create_bucket(&self) -> Result<(), Error> {
        let fail = |outcome| Error::command("making a versioned bucket", format!("{outcome:?}"));
        self.client
            .create_bucket()
            .bucket(self.bucket)
            .send()
            .await
            .map_err(failure)
            .map_err(fail)?;
        let enabled = VersioningConfiguration::builder().status(BucketVersioningStatus::Enabled);
        let request = self.client.put_bucket_versioning().bucket(self.bucket);
        let sent = request.versioning_configuration(enabled.build()).send().await;
        sent.map(drop).map_err(failure).map_err(fail)
    }

    pub async fn execute(&self, key: &str, request: &Request) -> Outcome {
        let written = |version: Option<String>| Outcome::Written(version.unwrap_or_default());
        let outcome = match request {
            Request::Put(body) => self.put(key, body).await.map(written),
            Request::Upload(body) => self.upload(key, body).await.map(written),
            Request::Delete => {
                let sent = self.client.delete_object().bucket(self.bucket).key(key).send().await;
                sent.map(|answer| written(answer.version_id)).map_err(failure)
            }
            Request::Tag { version, tag } => {
                self.tag(key, version, tag).await.map(|()| Outcome::Tagged)
            }
            Request::Get => self.current(key).await.map(Outcome::Read),
        };
        outcome.unwrap_or_else(|outcome| outcome)
    }

    async fn put(&self, key: &str, body: &Body) -> Result<Option<String>, Outcome> {
        let request = self.client.put_object().bucket(self.bucket).key(key);
        let sent = request.body(payload::bytes(self.seed, body.number).into()).send().await;
        Ok(sent.map_err(failure)?.version_id)
    }

    async fn upload(&self, key: &str, body: &Body) -> Result<Option<String>, Outcome> {
        let started =
            self.client.create_multipart_upload().bucket(self.bucket).key(key).send().await;
        let upload = started.map_err(failure).map_err(harmless)?.upload_id.unwrap_or_default();
        let mut parts = CompletedMultipartUpload::builder();
        for (number, bytes) in (1..).zip(payload::parts(self.seed, body.number)) {
            let request = self.client.upload_part().bucket(self.bucket).key(key).upload_id(&upload);
            let sent = request.part_number(number).body(bytes.into()).send().await;
            let etag = sent.map_err(failure).map_err(harmless)?.e_tag;
            parts =
                parts.parts(CompletedPart::builder().part_number(number).set_e_tag(etag).build());
        }
        let request = self.client.complete_multipart_upload().bucket(self.bucket).key(key);
        let sent = request.upload_id(upload).multipart_upload(parts.build()).send().await;
        Ok(sent.map_err(failure)?.version_id)
    }

    async fn tag(&self, key: &str, version: &str, tag: &str) -> Result<(), Outcome> {
        let tag = Tag::builder().key(TAG).value(tag).build().expect("it has a key and a value");
        let tagging = Tagging::builder().tag_set(tag).build().expect("it has a tag");
        let request =
            self.client.put_object_tagging().bucket(self.bucket).key(key).version_id(version);
        request.tagging(tagging).send().await.map(drop).map_err(failure)
    }

    pub async fn current(&self, key: &str) -> Result<Current, Outcome> {
        match self.client.get_object().bucket(self.bucket).key(key).send().await {
            Ok(answer) => {
                let version = answer.version_id.unwrap_or_default();
                Ok(Current::Object { version, bytes: self.recognise(answer.body).await? })
            }
            Err(SdkError::ServiceError(answer)) if answer.err().is_no_such_key() => {
                let marker = answer.raw().headers().get("x-amz-version-id");
                Ok(marker.map_or(Current::Nothing, |id| Current::Marker { version: id.to_owned() }))
            }
            Err(error) => Err(harmless(failure(error))),
        }
    }

    /// The bytes of a version, and its tag.
    pub async fn read(&self, key: &str, version: &str) -> Result<(Bytes, Option<String>), Outcome> {
        let request = self.client.get_object().bucket(self.bucket).key(key).version_id(version);
        let answer = request.send().await.map_err(failure)?;
        let bytes = self.recognise(answer.body).await?;
        if answer.tag_count.unwrap_or(0) == 0 {
            return Ok((bytes, None));
        }
        let request =
            self.client.get_object_tagging().bucket(self.bucket).key(key).version_id(version);
        let tags = request.send().await.map_err(failure)?.tag_set;
        Ok((bytes, Some(tags.iter().map(Tag::value).collect::<Vec<_>>().join(","))))
    }

    async fn recognise(&self, body: aws_sdk_s3::primitives::ByteStream) -> Result<Bytes, Outcome> {
        let body = body.collect().await;
        let body =
            body.map_err(|error| Outcome::Failed(format!("the body ended early: {error}")))?;
        Ok(payload::recognise(self.seed, &body.into_bytes()))
    }

    /// All versions and markers with a prefix, in the order in which the server has sent them.
    pub async fn list(&self, prefix: &str) -> Result<Vec<Listed>, Outcome> {
        let (mut lines, mut next) = (Vec::new(), (None, None));
        for _ in 0..PAGES_MAX {
            let request = self.client.list_object_versions().bucket(self.bucket).prefix(prefix);
            let request = request.set_key_marker(next.0).set_version_id_marker(next.1);
            let raw = Raw::default();
            let page =
                request.customize().interceptor(raw.clone()).send().await.map_err(failure)?;
            lines.extend(in_order(&page, raw.0.get().map_or("", |raw| &raw.body)));
            if page.is_truncated != Some(true) {
                return Ok(lines);
            }
            next = (page.next_key_marker, page.next_version_id_marker);
        }
        Err(Outcome::Failed(format!("the listing had more than {PAGES_MAX} pages")))
    }

    /// The recovery point as clients get it, if there is one.
    pub async fn recovery_point(&self) -> Option<String> {
        let (request, raw) = (self.client.head_bucket().bucket(self.bucket), Raw::default());
        request.customize().interceptor(raw.clone()).send().await.ok()?;
        raw.0.get()?.recovery_point.clone()
    }
}

/// The time in a recovery point's header, and how many versions it passes over.
pub fn parse_recovery_point(header: &str) -> Option<(i64, usize)> {
    let (time, except) = header.split_once("; except=").unwrap_or((header, "0"));
    Some((DateTime::from_str(time, Format::DateTime).ok()?.to_millis().ok()?, except.parse().ok()?))
}

/// The SDK parts versions from markers. Their common order is in the XML.
fn in_order(page: &ListObjectVersionsOutput, xml: &str) -> Vec<Listed> {
    let line = |key: Option<&str>, version: Option<&str>, modified: Option<DateTime>| Listed {
        key: key.unwrap_or_default().to_owned(),
        version: version.unwrap_or_default().to_owned(),
        modified_ms: modified.and_then(|time| time.to_millis().ok()).unwrap_or(0),
        etag: None,
        is_latest: false,
    };
    let objects = page.versions().iter().map(|one| Listed {
        etag: Some(one.e_tag().map(bare).unwrap_or_default()),
        is_latest: one.is_latest == Some(true),
        ..line(one.key(), one.version_id(), one.last_modified)
    });
    let markers = page.delete_markers().iter().map(|one| Listed {
        is_latest: one.is_latest == Some(true),
        ..line(one.key(), one.version_id(), one.last_modified)
    });
    let ids = xml.split("<VersionId>").skip(1).filter_map(|rest| rest.split('<').next());
    let places: BTreeMap<&str, usize> = ids.zip(0..).collect();
    let mut lines: Vec<Listed> = objects.chain(markers).collect();
    lines.sort_by_cached_key(|line| places.get(line.version.as_str()).copied());
    lines
}

/// Keeps what the SDK's types leave out of an answer.
#[derive(Clone, Debug, Default)]
struct Raw(Arc<OnceLock<RawAnswer>>);

#[derive(Debug)]
struct RawAnswer {
    recovery_point: Option<String>,
    body: String,
}

impl Intercept for Raw {
    fn name(&self) -> &'static str {
        "Raw"
    }

    fn read_after_deserialization(
        &self,
        context: &AfterDeserializationInterceptorContextRef<'_>,
        _: &RuntimeComponents,
        _: &mut ConfigBag,
    ) -> Result<(), BoxError> {
        let answer = context.response();
        self.0.get_or_init(|| RawAnswer {
            recovery_point: answer.headers().get(REPLICATED_UNTIL).map(str::to_owned),
            body: String::from_utf8_lossy(answer.body().bytes().unwrap_or_default()).into_owned(),
        });
        Ok(())
    }
}

fn failure<E: ProvideErrorMetadata + std::error::Error + 'static>(
    error: SdkError<E, HttpResponse>,
) -> Outcome {
    let SdkError::ServiceError(answer) = &error else {
        return match is_refused(&error) {
            true => Outcome::Failed("the connection was refused".to_owned()),
            false => Outcome::Unknown(DisplayErrorContext(error).to_string()),
        };
    };
    let (status, code) = (answer.raw().status().as_u16(), answer.err().code().unwrap_or_default());
    if code == "SlowDown" && answer.err().message().is_some_and(|text| text.contains("switchover"))
    {
        return Outcome::Failed("a switchover blocks writes".to_owned());
    }
    match (400..500).contains(&status) && status != 429 && code != "RequestTimeout" {
        true => Outcome::Refused { status, code: code.to_owned() },
        false => Outcome::Unknown(format!("{status} {code}")),
    }
}

/// The outcome of a request that makes no version, even if it arrives.
fn harmless(outcome: Outcome) -> Outcome {
    if let Outcome::Unknown(why) = outcome { Outcome::Failed(why) } else { outcome }
}

#[cfg(test)]
mod tests {
    use aws_sdk_s3::types::{DeleteMarkerEntry, ObjectVersion};

    use super::*;

    #[test]
    fn markers_stand_where_the_server_put_them_whatever_their_ids() {
        let page = ListObjectVersionsOutput::builder()
            .versions(ObjectVersion::builder().version_id("c").build())
            .versions(ObjectVersion::builder().version_id("b").build())
            .delete_markers(DeleteMarkerEntry::builder().version_id("a").build());
        let xml = "<VersionIdMarker>b</VersionIdMarker><VersionId>c</VersionId>\
            <VersionId>a</VersionId><VersionId>b</VersionId>";
        let lines = in_order(&page.build(), xml);
        assert_eq!(lines.iter().map(|line| line.version.as_str()).collect::<String>(), "cab");
    }

    #[test]
    fn a_recovery_point_is_read_to_the_millisecond() {
        assert_eq!(parse_recovery_point("1970-01-01T00:00:07.123Z"), Some((7_123, 0)));
        assert_eq!(parse_recovery_point("1970-01-01T00:00:07.123Z; except=3"), Some((7_123, 3)));
        assert_eq!(parse_recovery_point("1970-01-01T00:00:07.123Z; but=3"), None);
    }
}
