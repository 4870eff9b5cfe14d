//! Plans bucket policies when an export (`file`) is imported into this cluster (`here`). The later change wins, and
//! a policy is applied whole or not at all. If a skipped policy may be the later one and revokes access, the plan
//! reports that an operator must act.

use vaultaire_proto::policy::Policy;
use vaultaire_runtime::admin::import_users_response::Outcome;

use super::deletions::{DELETED_HERE, supersedes};
use super::grants::revokes;
use super::permissions::FIX_SOURCE;
use super::statements::Statements;
use super::{Plan, Step, asks_for_number, compare, times};
use crate::users::export::{BucketPermissions, History, Identities, Times};

const BUCKET_DELETED_HERE: &str = "the bucket was deleted and created again here";
const LIMITS_ACLS: &str = "it would remove a Deny that may limit the ACLs of this cluster";
const WITHOUT_TIMES: &str = ". The export does not show when its policy was set, so set the same policy in both clusters, with users named by ARN";

impl Plan {
    /// `namesake`: a name in the exported policy that stands for another person here.
    pub(super) fn bucket_policy(
        &mut self,
        bucket: &str,
        (source, file): (&BucketPermissions, &Identities),
        (found, here): (&BucketPermissions, &Identities),
        namesake: Option<&str>,
    ) {
        let wanted = &source.policy;
        let exported = &file.history;
        let own = &here.history;
        let subject = format!("policy of bucket {bucket}");
        let there = times(&exported.bucket_policies, bucket);
        let local = times(&own.bucket_policies, bucket);
        let at_ms = if wanted.is_empty() { there.deleted_ms } else { there.changed_ms };
        let is_later = at_ms > local.changed_ms;
        let step = |policy, at_ms| Step::BucketPolicy { name: bucket.to_owned(), policy, at_ms };

        let old = Statements::parse(&found.policy);
        let new = Statements::parse(wanted);
        let revokes = revokes(&found.policy, wanted);

        let outcome = match compare(wanted, &found.policy) {
            // The same text names other users here.
            None if new.uses_ids() && !file.shares_ids_with(here) => Outcome::Replaced,
            // The time is stored even if nothing changes, so that an older export cannot undo it.
            None if is_later && own.is_recorded => {
                return self.steps.push((subject, step(wanted.clone(), at_ms)));
            }
            None => return,
            Some(Outcome::OnlyHere) if is_later => Outcome::Deleted,
            Some(Outcome::OnlyHere) => return self.report(subject, Outcome::OnlyHere, ""),
            Some(outcome) => outcome,
        };

        if outcome == Outcome::Replaced
            && exported.is_recorded
            && local.changed_ms > there.changed_ms
        {
            return self.keep_local_change(subject, there, revokes);
        }
        if outcome == Outcome::Added && supersedes(local, there) {
            return self.report(subject, Outcome::LeftOut, DELETED_HERE);
        }

        // Even a Deny could exempt the wrong person.
        if let Some(name) = namesake {
            let why = format!(
                "it means a deleted or skipped user by the name {name}, which another user has here or could get, so none of it applies, nor do its revocations. {FIX_SOURCE}"
            );
            return self.require_action(subject, &why);
        }

        let loses_deny = old.iter().any(|one| one.is_deny() && !new.includes(one));

        let (why, needs_action) = if local.status_changed_ms > there.changed_ms {
            (BUCKET_DELETED_HERE.to_owned(), revokes)
        } else if let Some(why) = unfit(bucket, source, found) {
            (why, revokes)
        } else if found.has_acls && loses_deny {
            (LIMITS_ACLS.to_owned(), true)
        } else {
            return self.change(subject, outcome, "", step(wanted.clone(), at_ms));
        };

        if needs_action {
            self.skip_revocations(subject, &why, there);
        } else {
            self.report(subject, Outcome::LeftOut, &why);
        }
    }

    /// Settings that were made for one owner's bucket are not applied to the bucket of another owner.
    pub(super) fn bucket_of_other_owner(
        &mut self,
        bucket: &str,
        (wanted, exported): (&BucketPermissions, &History),
        (found, own): (&BucketPermissions, &History),
        namesake: Option<&str>,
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
            !exported.is_recorded || there.changed_ms == 0 || there.changed_ms >= local.changed_ms
        };

        if !(may_be_later && revokes(&found.policy, &wanted.policy)) {
            self.report(subject, Outcome::LeftOut, &why);
        } else if namesake.is_some() {
            self.require_action(subject, &format!("{why}. {FIX_SOURCE}"));
        } else {
            self.skip_revocations(subject, &why, there);
        }
    }

    fn skip_revocations(&mut self, subject: String, why: &str, there: Times) {
        let mut note =
            format!("{why}. No revocation of its policy applies until you set the policy here");
        if there.changed_ms == 0 {
            note.push_str(WITHOUT_TIMES);
        }
        self.require_action(subject, &note);
    }
}

/// The reason why an exported policy cannot be applied to the bucket here.
fn unfit(bucket: &str, source: &BucketPermissions, found: &BucketPermissions) -> Option<String> {
    let text = &source.policy;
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
        Ok(policy) if policy.is_public() && !source.serves_public => {
            "it is public, and the export does not show that the source bucket allows public access: if you intend that, set it here with PutBucketPolicy"
        }
        Ok(_) => return None,
    };
    Some(why.to_owned())
}
