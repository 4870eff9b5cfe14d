//! Bucket policies in an import: the later change wins, as for the policies of users.

use vaultaire_proto::policy::Policy;

use super::deletions::{DELETED_HERE, supersedes};
use super::grants::CHANGED_HERE;
use super::{Plan, Step, asks_for_number, compare, times};
use crate::admin::import_users_response::Outcome;
use crate::users::export::{BucketRights, History};

impl Plan {
    pub(super) fn bucket_policy(
        &mut self,
        bucket: &str,
        (wanted, exported): (&String, &History),
        (found, own): (&BucketRights, &History),
    ) {
        let Some(outcome) = compare(wanted, &found.policy) else { return };
        let subject = format!("policy of bucket {bucket}");
        let there = times(&exported.bucket_policies, bucket);
        let local = times(&own.bucket_policies, bucket);

        let at_ms = if wanted.is_empty() { there.deleted_ms } else { there.changed_ms };
        let step = Step::BucketPolicy { name: bucket.to_owned(), policy: wanted.clone(), at_ms };

        match outcome {
            Outcome::OnlyHere if supersedes(there, local) => {
                self.change(subject, Outcome::Deleted, "", step);
            }
            Outcome::Added if supersedes(local, there) => {
                self.tell(subject, Outcome::LeftOut, DELETED_HERE);
            }
            Outcome::Replaced if exported.is_recorded && local.changed_ms > there.changed_ms => {
                self.tell(subject, Outcome::LeftOut, CHANGED_HERE);
            }
            _ => match unfit(bucket, wanted, found) {
                Some(why) => self.tell(subject, Outcome::LeftOut, &why),
                None => self.change(subject, outcome, "", step),
            },
        }
    }
}

/// Why a policy is not for the bucket here.
fn unfit(bucket: &str, text: &str, found: &BucketRights) -> Option<String> {
    if text.is_empty() {
        return None;
    }
    let why = match Policy::parse(text, bucket) {
        Err(error) => return Some(format!("this release cannot read it: {error}")),
        Ok(policy) if asks_for_number(&policy) || policy.numbers().next().is_some() => {
            "it names users by number, and numbers differ here: name them by ARN"
        }
        Ok(policy) if policy.is_public() && !found.may_be_public => {
            "it is public: allow that here with PutPublicAccessBlock first"
        }
        Ok(_) => return None,
    };
    Some(why.to_owned())
}
