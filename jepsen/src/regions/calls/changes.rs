//! The S3 calls that only `--changes` makes: removals, locks, and the settings of a bucket.

use aws_sdk_s3::error::{BuildError, SdkError};
use aws_sdk_s3::types::{
    BucketLifecycleConfiguration, Delete, ExpirationStatus, LifecycleExpiration, LifecycleRule,
    LifecycleRuleFilter, NoncurrentVersionExpiration, ObjectIdentifier, ObjectLockLegalHold,
    ObjectLockLegalHoldStatus, ObjectLockMode, ObjectLockRetention, ObjectLockRetentionMode,
    ReplicationRule, Tag,
};
use aws_smithy_types::DateTime;

use super::{Store, failure};
use crate::regions::changes::history::{Class, Object, Request, Retention};
use crate::regions::history::{self, Outcome};

/// The most versions in one DeleteObjects request.
const DELETIONS_MAX: usize = 250;

impl Store {
    pub async fn change(&self, key: &str, request: &Request) -> Outcome {
        let changed = match request {
            Request::Put(body) => {
                return self.execute(key, &history::Request::Put(body.clone())).await;
            }
            Request::Delete => return self.execute(key, &history::Request::Delete).await,
            Request::Get => return self.execute(key, &history::Request::Get).await,
            Request::Undelete { marker: version } | Request::Erase { version } => {
                self.remove(key, version).await
            }
            Request::Tag { version, tag } => self.tag(key, version, tag).await,
            Request::Retain { version, retention } => self.retain(key, version, *retention).await,
            Request::Hold { version, is_on } => {
                let status = if *is_on {
                    ObjectLockLegalHoldStatus::On
                } else {
                    ObjectLockLegalHoldStatus::Off
                };
                self.hold(key, version, status).await
            }
        };
        changed.err().unwrap_or(Outcome::Changed)
    }

    async fn remove(&self, key: &str, version: &str) -> Result<(), Outcome> {
        let request = self.client.delete_object().bucket(self.bucket).key(key).version_id(version);

        request.send().await.map(drop).map_err(failure)
    }

    async fn retain(&self, key: &str, version: &str, retention: Retention) -> Result<(), Outcome> {
        let mode = if retention.is_compliance {
            ObjectLockRetentionMode::Compliance
        } else {
            ObjectLockRetentionMode::Governance
        };
        let until = DateTime::from_secs(retention.until_s);
        let retention = ObjectLockRetention::builder().mode(mode).retain_until_date(until).build();

        let request = self.client.put_object_retention().bucket(self.bucket).key(key);
        let request = request.version_id(version).bypass_governance_retention(true);
        request.retention(retention).send().await.map(drop).map_err(failure)
    }

    async fn hold(
        &self,
        key: &str,
        version: &str,
        status: ObjectLockLegalHoldStatus,
    ) -> Result<(), Outcome> {
        let hold = ObjectLockLegalHold::builder().status(status).build();
        let request = self.client.put_object_legal_hold().bucket(self.bucket).key(key);

        request.version_id(version).legal_hold(hold).send().await.map(drop).map_err(failure)
    }

    /// The current object of a key, with its tag and locks.
    pub async fn object(&self, key: &str) -> Result<Option<Object>, Outcome> {
        let answer = match self.client.get_object().bucket(self.bucket).key(key).send().await {
            Ok(answer) => answer,
            Err(SdkError::ServiceError(answer)) if answer.err().is_no_such_key() => {
                return Ok(None);
            }
            Err(error) => return Err(failure(error)),
        };
        let version = answer.version_id.unwrap_or_default();
        let bytes = self.recognise(answer.body).await?;

        let mut tag = None;
        if answer.tag_count.unwrap_or(0) > 0 {
            let request = self.client.get_object_tagging().bucket(self.bucket).key(key);
            let tags = request.version_id(&version).send().await.map_err(failure)?.tag_set;
            tag = Some(tags.iter().map(Tag::value).collect::<Vec<_>>().join(","));
        }

        let retention = answer.object_lock_retain_until_date.map(|until| Retention {
            is_compliance: answer.object_lock_mode == Some(ObjectLockMode::Compliance),
            until_s: until.secs(),
        });
        let is_held = answer.object_lock_legal_hold_status == Some(ObjectLockLegalHoldStatus::On);
        Ok(Some(Object { version, bytes, tag, retention, is_held }))
    }

    pub async fn create_locked_bucket(&self) -> Result<(), Outcome> {
        let request = self.client.create_bucket().bucket(self.bucket);

        request.object_lock_enabled_for_bucket(true).send().await.map(drop).map_err(failure)
    }

    /// Removes every version and delete marker, and then the bucket.
    pub async fn delete_bucket(&self) -> Result<(), Outcome> {
        for lines in self.list("").await?.chunks(DELETIONS_MAX) {
            let mut delete = Delete::builder().quiet(true);
            for line in lines {
                let version = ObjectIdentifier::builder().key(&line.key).version_id(&line.version);
                delete = delete.objects(version.build().map_err(unbuilt)?);
            }

            let request = self.client.delete_objects().bucket(self.bucket);
            request.delete(delete.build().map_err(unbuilt)?).send().await.map_err(failure)?;
        }

        self.client.delete_bucket().bucket(self.bucket).send().await.map(drop).map_err(failure)
    }

    /// Sets the lifecycle rules. A new `revision` makes the cluster apply them again on the same day.
    pub async fn set_lifecycle(&self, revision: u64) -> Result<(), Outcome> {
        let rule = |class: Class| {
            LifecycleRule::builder()
                .id(format!("{class:?}-{revision}"))
                .status(ExpirationStatus::Enabled)
                .filter(LifecycleRuleFilter::builder().prefix(class.prefix()).build())
        };
        let noncurrent = NoncurrentVersionExpiration::builder().noncurrent_days(1).build();
        let markers = LifecycleExpiration::builder().expired_object_delete_marker(true).build();
        let current = LifecycleExpiration::builder().days(1).build();

        let expiring =
            rule(Class::Expiring).noncurrent_version_expiration(noncurrent).expiration(markers);
        let temporary = rule(Class::Temporary).expiration(current);
        let rules = BucketLifecycleConfiguration::builder()
            .rules(expiring.build().map_err(unbuilt)?)
            .rules(temporary.build().map_err(unbuilt)?)
            .build()
            .map_err(unbuilt)?;

        let request = self.client.put_bucket_lifecycle_configuration().bucket(self.bucket);
        request.lifecycle_configuration(rules).send().await.map(drop).map_err(failure)
    }

    /// Reads the replication rules, edits each, and puts them back, as Terraform would.
    pub async fn edit_rules(&self, edit: impl Fn(&mut ReplicationRule)) -> Result<(), Outcome> {
        let read = self.client.get_bucket_replication().bucket(self.bucket).send().await;
        let configuration = read.map_err(failure)?.replication_configuration;
        let mut configuration =
            configuration.ok_or_else(|| Outcome::Failed("the bucket has no rules".to_owned()))?;

        configuration.rules.iter_mut().for_each(edit);

        let request = self.client.put_bucket_replication().bucket(self.bucket);
        request.replication_configuration(configuration).send().await.map(drop).map_err(failure)
    }
}

fn unbuilt(error: BuildError) -> Outcome {
    Outcome::Failed(error.to_string())
}
