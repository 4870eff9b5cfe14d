//! Determines whether salvaging an object (re-creating it from a blob without metadata) could expose it to users who
//! could not read it before.

use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::policy::Policy;
use vaultaire_proto::row::{AccessKey, Bucket};
use vaultaire_proto::{Catalog, Consistency};
use vaultaire_storage::envelope::BucketDigest;

use super::candidates::Candidate;

const FRESH: Consistency = Consistency::Linearizable;

pub(super) struct AccessCheck {
    /// The owner of a policy that depends on object tags, which a blob's label does not record.
    tag_policy: Option<String>,
}

impl AccessCheck {
    pub async fn of(catalog: &dyn Catalog, bucket: &Bucket) -> Result<Self, Error> {
        Ok(Self { tag_policy: find_tag_policy(catalog, bucket).await? })
    }

    /// Why other users may get access to the content of this blob.
    pub fn risk(&self, bucket: &Bucket, blob: &Candidate) -> Option<String> {
        if blob.bucket().is_some_and(|then| then.owner != BucketDigest::of(bucket).owner) {
            return Some("its bucket had another owner".to_owned());
        }

        let had_policy = blob.bucket().is_some_and(|then| then.has_policy);
        if (bucket.has_policy || had_policy) && blob.has_other_configuration(bucket) {
            return Some("its bucket may have had another policy".to_owned());
        }

        let owner = self.tag_policy.as_ref()?;
        Some(format!("its tags are lost, and the policy of {owner} depends on object tags"))
    }
}

async fn find_tag_policy(catalog: &dyn Catalog, bucket: &Bucket) -> Result<Option<String>, Error> {
    let own = queries::bucket_extras(catalog, FRESH, bucket.id).await?.policy;
    if may_use_tags(&own, Policy::parse(&own, bucket.name.as_str()).ok()) {
        return Ok(Some("the bucket".to_owned()));
    }

    let groups = queries::user_groups(catalog, FRESH).await?;
    if let Some(group) = groups.iter().find(|group| uses_tags(&group.policy)) {
        return Ok(Some(format!("group {}", group.name)));
    }

    match find_user(catalog).await? {
        None => find_access_key(catalog).await,
        user => Ok(user),
    }
}

/// Finds a user whose policy depends on tags. This covers roles, whose policies also belong to users.
async fn find_user(catalog: &dyn Catalog) -> Result<Option<String>, Error> {
    let mut after = None;
    loop {
        let users = queries::users(catalog, FRESH, after, queries::PAGE).await?;
        for user in &users {
            let (rules, _) = queries::user_rules(catalog, Consistency::Stale, user.id).await?;
            if uses_tags(&rules.policy) {
                return Ok(Some(format!("user {}", user.name)));
            }
        }

        let Some(last) = users.last() else { return Ok(None) };
        after = Some(last.id);
    }
}

async fn find_access_key(catalog: &dyn Catalog) -> Result<Option<String>, Error> {
    let mut after = None;
    loop {
        let mut keys = queries::access_keys(catalog, FRESH, None, after, queries::PAGE).await?;
        if let Some(key) = keys.iter().find(|key| is_limited_by_tags(key)) {
            return Ok(Some(format!("access key {}", key.access_key)));
        }

        let Some(last) = keys.pop() else { return Ok(None) };
        after = Some(last.access_key);
    }
}

fn is_limited_by_tags(key: &AccessKey) -> bool {
    uses_tags(&key.limits.policy)
        || key.session.as_ref().is_some_and(|session| uses_tags(&session.policy))
}

fn uses_tags(policy: &str) -> bool {
    may_use_tags(policy, Policy::parse_of_user(policy).ok())
}

/// Another release may understand a policy that does not parse here.
fn may_use_tags(text: &str, parsed: Option<Policy>) -> bool {
    !text.is_empty() && parsed.is_none_or(|policy| policy.asks_for_tags())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_policy_that_does_not_parse_may_use_tags() {
        let plain = r#"{"Statement": [{"Effect": "Allow", "Action": "s3:*", "Resource": "*"}]}"#;
        assert_eq!(["", plain, "{"].map(uses_tags), [false, false, true]);
    }
}
