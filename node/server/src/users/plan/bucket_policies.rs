//! Bucket policies in an import: the later change wins, as for the policies of users. A policy is applied
//! whole or not at all. Skipping one that may be the later, and that revokes something, needs action.

use vaultaire_proto::policy::Policy;

use super::deletions::{DELETED_HERE, supersedes};
use super::grants::CHANGED_HERE;
use super::statements::Statements;
use super::{Plan, Step, asks_for_number, compare, times};
use crate::admin::import_users_response::Outcome;
use crate::users::export::{BucketRights, History};

const BUCKET_DELETED_HERE: &str = "the bucket was deleted and created again here";
const LIMITS_ACLS: &str = "it would remove a Deny that may limit the ACLs of this cluster";
const WITHOUT_TIMES: &str = ". An export of an earlier release does not show which policy is the later \
    one: set the same policy in both clusters, with users named by ARN, or upgrade the source and export again";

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

        if outcome == Outcome::Replaced
            && exported.is_recorded
            && local.changed_ms > there.changed_ms
        {
            return self.tell(subject, Outcome::LeftOut, CHANGED_HERE);
        }
        if outcome == Outcome::Added && supersedes(local, there) {
            return self.tell(subject, Outcome::LeftOut, DELETED_HERE);
        }

        let old = Statements::parse(&found.policy);
        let new = Statements::parse(wanted);
        let revokes = !old.is_within(&new);
        let loses_deny = old.iter().any(|one| one.is_deny() && !new.includes(one));

        let (why, needs_action) = if local.status_changed_ms > there.changed_ms {
            (BUCKET_DELETED_HERE.to_owned(), revokes)
        } else if let Some(why) = unfit(bucket, wanted, found) {
            (why, revokes)
        } else if found.has_acls && loses_deny {
            (LIMITS_ACLS.to_owned(), true)
        } else {
            return self.change(subject, outcome, "", step(wanted.clone(), at_ms));
        };

        if needs_action {
            self.skip_revocations(subject, &why, exported);
        } else {
            self.tell(subject, Outcome::LeftOut, &why);
        }
    }

    /// The rules of one owner are not for the bucket of another.
    pub(super) fn bucket_of_other_owner(
        &mut self,
        bucket: &str,
        (wanted, exported): (&BucketRights, &History),
        (found, own): (&BucketRights, &History),
    ) {
        let subject = format!("rules of bucket {bucket}");
        let why = format!(
            "it belongs to {} here, and to {} there; `vaultaire bucket transfer` changes the owner",
            found.owner, wanted.owner
        );

        let there = times(&exported.bucket_policies, bucket);
        let local = times(&own.bucket_policies, bucket);
        let may_be_later = if wanted.policy.is_empty() {
            there.deleted_ms > local.changed_ms
        } else {
            !exported.is_recorded || there.changed_ms >= local.changed_ms
        };
        let revokes =
            !Statements::parse(&found.policy).is_within(&Statements::parse(&wanted.policy));

        if revokes && may_be_later {
            self.skip_revocations(subject, &why, exported);
        } else {
            self.tell(subject, Outcome::LeftOut, &why);
        }
    }

    fn skip_revocations(&mut self, subject: String, why: &str, exported: &History) {
        let mut note =
            format!("{why}. No revocation of its policy applies until you set the policy here");
        if !exported.is_recorded {
            note.push_str(WITHOUT_TIMES);
        }
        self.require_action(subject, &note);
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
