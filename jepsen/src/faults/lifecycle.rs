//! Lifecycle rules that let objects go, and what must stay there: objects that were tagged
//! anew, and those that are younger than a rule says, whatever a clock says.

use std::time::{Duration, Instant};

use aws_sdk_s3::Client;
use aws_sdk_s3::error::ProvideErrorMetadata;
use aws_sdk_s3::primitives::DateTime;
use aws_sdk_s3::types::{
    BucketLifecycleConfiguration, ExpirationStatus, LifecycleExpiration, LifecycleRule,
    LifecycleRuleFilter, Tag, Tagging,
};

use super::side_bucket::{SideBucket, TAG, TEMPORARY, key};
use crate::checker::{Violation, ViolationKind};
use crate::error::Error;

/// Enough that the server takes a moment to delete them, and few enough for one page of a listing.
pub const OBJECTS: usize = 900;

/// The value of the tag that no rule matches.
const KEPT: &str = "kept";

/// The beginning of 2020. S3 wants rules to begin at midnight.
const LONG_AGO_S: i64 = 1_577_836_800;

/// How long the server may take to begin with a new rule, and to end.
const BEGUN_MAX: Duration = Duration::from_secs(30);
const ENDED_MAX: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(100);

/// Which objects go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    /// Those tagged as temporary, at once.
    Temporary,
    /// All that are a year old.
    YearOld,
}

impl SideBucket {
    /// Lets the rule delete the objects, keeps as many as possible, and returns what is missing of
    /// those and how many there are.
    pub async fn keep_some(&self) -> Result<(Vec<Violation>, usize), Error> {
        let before = self.keys().await?.len();
        self.set_rule(Rule::Temporary).await?;
        let began = Instant::now();
        while self.keys().await.is_ok_and(|keys| keys.len() == before) {
            if began.elapsed() > BEGUN_MAX {
                return Ok((Vec::new(), 0));
            }
            tokio::time::sleep(POLL).await;
        }
        let kept = self.tag_from_the_end().await;
        let began = Instant::now();
        // Unless a kept object is missing, exactly these are left in the end.
        while self.keys().await.is_ok_and(|keys| keys.len() > kept.len())
            && began.elapsed() < ENDED_MAX
        {
            tokio::time::sleep(POLL).await;
        }
        let left = self.keys().await?;
        let gone = kept.iter().filter(|key| !left.contains(key)).map(|key| {
            let detail = format!(
                "a rule for objects tagged {TEMPORARY:?} deleted it after it was acknowledged as {KEPT:?}"
            );
            Violation::new(ViolationKind::Lost, key, detail)
        });
        Ok((gone.collect(), kept.len()))
    }

    /// Tags objects until it meets one that is gone, and returns the keys of those with a new tag. The
    /// server deletes them in the order of their keys, so the last ones have the most time.
    async fn tag_from_the_end(&self) -> Vec<String> {
        let mut kept = Vec::new();
        for number in (0..OBJECTS).rev() {
            let tag = Tag::builder().key(TAG).value(KEPT).build();
            let Ok(tagging) = tag.and_then(|tag| Tagging::builder().tag_set(tag).build()) else {
                break;
            };
            let put = self.client(number).put_object_tagging().bucket(&self.name);
            match put.key(key(number)).tagging(tagging).send().await {
                Ok(_) => kept.push(key(number)),
                Err(error) if error.code() == Some("NoSuchKey") => break,
                // A node is down, and nobody knows which tag the object has.
                Err(_) => {}
            }
        }
        kept
    }

    pub async fn set_rule(&self, rule: Rule) -> Result<(), Error> {
        let fail = |error| Error::command("making a lifecycle rule", error);
        let expiration = LifecycleExpiration::builder();
        let (filter, expiration) = match rule {
            Rule::Temporary => {
                let tag = Tag::builder().key(TAG).value(TEMPORARY).build().map_err(fail)?;
                let filter = LifecycleRuleFilter::builder().tag(tag);
                (filter, expiration.date(DateTime::from_secs(LONG_AGO_S)))
            }
            Rule::YearOld => (LifecycleRuleFilter::builder().prefix(""), expiration.days(365)),
        };
        let rule = LifecycleRule::builder()
            .id(format!("{rule:?}"))
            .status(ExpirationStatus::Enabled)
            .filter(filter.build())
            .expiration(expiration.build());
        let rule = rule.build().map_err(fail)?;
        let rules = BucketLifecycleConfiguration::builder().rules(rule).build().map_err(fail)?;
        let put = |client: &Client| {
            let put = client.put_bucket_lifecycle_configuration().bucket(&self.name);
            put.lifecycle_configuration(rules.clone()).send()
        };
        self.on_any("setting a lifecycle rule", put).await.map(drop)
    }
}
