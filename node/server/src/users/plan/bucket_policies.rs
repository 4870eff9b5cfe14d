//! Bucket policies in an import: the later change wins, as for the policies of users.

use vaultaire_proto::policy::Policy;

use super::deletions::{DELETED_HERE, supersedes};
use super::grants::CHANGED_HERE;
use super::statements::Statements;
use super::withholding::with_revocations;
use super::{Plan, Step, asks_for_number, compare, times};
use crate::admin::import_users_response::Outcome;
use crate::users::export::{BucketRights, History, Times};

const BUCKET_DELETED_HERE: &str = "it is the policy of a bucket that was deleted here; --restore-deleted applies it to the new one";

const LIMITS_ACLS: &str = "its revocations apply, but it would also remove a Deny that may limit the ACLs of this cluster: review them, and set the same policy here yourself";

impl Plan {
    pub(super) fn bucket_policy(
        &mut self,
        bucket: &str,
        (wanted, exported): (&String, &History),
        (found, own): (&BucketRights, &History),
    ) {
        let subject = format!("policy of bucket {bucket}");
        let there = times(&exported.bucket_policies, bucket);
        let local = times(&own.bucket_policies, bucket);
        let at_ms = if wanted.is_empty() { there.deleted_ms } else { there.changed_ms };
        let is_later = at_ms > local.changed_ms;
        let step = |policy, at_ms| Step::BucketPolicy { name: bucket.to_owned(), policy, at_ms };

        let outcome = match compare(wanted, &found.policy) {
            // The time is stored even if nothing changes, so that an older export cannot undo it.
            None if is_later && own.is_recorded => {
                return self.steps.push((subject, step(wanted.clone(), at_ms)));
            }
            None => return,
            Some(Outcome::OnlyHere) if is_later => Outcome::Deleted,
            Some(Outcome::OnlyHere) => return self.tell(subject, Outcome::OnlyHere, ""),
            Some(outcome) => outcome,
        };
        if let Some(why) = superseded(outcome, (there, exported.is_recorded), local) {
            return self.tell(subject, Outcome::LeftOut, why);
        }

        let old = Statements::parse(&found.policy);
        let new = Statements::parse(wanted);
        if let Some(why) = unfit(bucket, wanted, found) {
            if is_later && !old.is_within(&new) {
                let note = format!(
                    "{why}; its revocations do not apply until you set an equivalent policy here"
                );
                return self.require_action(subject, &note);
            }
            return self.tell(subject, Outcome::LeftOut, &why);
        }

        if found.has_acls && old.iter().any(|one| one.is_deny() && !new.includes(one)) {
            // The reduced policy keeps its time, so that the export can still replace it later.
            if let Some(policy) = with_revocations(&old, &new) {
                self.steps.push((subject.clone(), step(policy, local.changed_ms)));
            }
            return self.require_action(subject, LIMITS_ACLS);
        }
        self.change(subject, outcome, "", step(wanted.clone(), at_ms));
    }
}

/// Whether this cluster has deleted the bucket since the export's policy was set.
pub(super) fn is_of_deleted_bucket(there: Times, local: Times) -> bool {
    local.status_changed_ms > there.changed_ms
}

/// Why a later event in this cluster keeps the policy of the export out.
fn superseded(
    outcome: Outcome,
    (there, is_recorded): (Times, bool),
    local: Times,
) -> Option<&'static str> {
    match outcome {
        Outcome::Added | Outcome::Replaced if is_of_deleted_bucket(there, local) => {
            Some(BUCKET_DELETED_HERE)
        }
        Outcome::Added if supersedes(local, there) => Some(DELETED_HERE),
        Outcome::Replaced if is_recorded && local.changed_ms > there.changed_ms => {
            Some(CHANGED_HERE)
        }
        _ => None,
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
