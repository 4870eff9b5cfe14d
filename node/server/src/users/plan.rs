//! What an import of users changes, decided before anything is. The file adds and replaces. It removes
//! nothing, so that one that is old or meant for elsewhere takes no key and no policy away: what only
//! this cluster has is named instead.

#[cfg(test)]
mod tests;

use bytesize::ByteSize;
use vaultaire_cluster::data_dir::secrets::{Credentials, Secret};
use vaultaire_cluster::error::Error;
use vaultaire_proto::policy::Policy;
use vaultaire_proto::row::CorsRule;
use vaultaire_proto::row::quota::Quota;

use crate::admin::import_users_response::{Difference, Outcome};
use crate::config::settings::is_well_known;
use crate::users::export::{BucketRights, Limits, Rights, UserRights, is_local};

/// How many access keys a refusal names.
const CONFLICTS_NAMED_MAX: usize = 10;

#[derive(Debug, Default)]
pub struct Plan {
    /// Each with its subject. Keys come last, so that none works before all that limits its user holds.
    pub steps: Vec<(String, Step)>,
    pub differences: Vec<Difference>,
}

/// One change, of the group, user or bucket with this name.
#[derive(Debug)]
pub enum Step {
    Group { name: String, policy: String },
    User { name: String },
    UserPolicy { name: String, policy: String },
    UserGroups { name: String, groups: Vec<String> },
    UserQuota { name: String, quota: Quota },
    BucketPolicy { name: String, policy: String },
    BucketCors { name: String, rules: Vec<CorsRule> },
    BucketQuota { name: String, quota: Quota },
    Key { name: String, credentials: Credentials },
}

impl Plan {
    pub fn new(file: &Rights, here: &Rights) -> Result<Self, Error> {
        refuse_conflicts(file, here)?;
        let mut plan = Self::default();
        plan.groups(file, here)?;
        for (name, wanted) in &file.users {
            plan.user(name, wanted, here.users.get(name))?;
        }
        let is_only_here = |name: &&String| !file.users.contains_key(*name) && !is_local(name);
        for name in here.users.keys().filter(is_only_here) {
            plan.tell(format!("user {name}"), Outcome::OnlyHere, "");
        }
        for (name, wanted) in &file.buckets {
            plan.bucket(name, wanted, here.buckets.get(name));
        }
        plan.keys(file, here);
        Ok(plan)
    }

    fn groups(&mut self, file: &Rights, here: &Rights) -> Result<(), Error> {
        for (name, policy) in &file.groups {
            let subject = format!("group {name}");
            let outcome = match here.groups.get(name) {
                Some(found) if found == policy => continue,
                Some(_) => Outcome::Replaced,
                None => Outcome::Added,
            };
            let note = user_policy_note(&subject, policy)?;
            let step = Step::Group { name: name.clone(), policy: policy.clone() };
            self.change(subject, outcome, note, step);
        }
        for name in here.groups.keys().filter(|name| !file.groups.contains_key(*name)) {
            self.tell(format!("group {name}"), Outcome::OnlyHere, "");
        }
        Ok(())
    }

    fn user(
        &mut self,
        user: &str,
        wanted: &UserRights,
        found: Option<&UserRights>,
    ) -> Result<(), Error> {
        let name = || user.to_owned();
        if found.is_none() {
            self.change(format!("user {user}"), Outcome::Added, "", Step::User { name: name() });
        }
        let found = found.cloned().unwrap_or_default();
        if let Some(outcome) = compare(&wanted.policy, &found.policy) {
            let subject = format!("policy of user {user}");
            let note = user_policy_note(&subject, &wanted.policy)?;
            let step = Step::UserPolicy { name: name(), policy: wanted.policy.clone() };
            self.change(subject, outcome, note, step);
        }
        if let Some(outcome) = compare(&wanted.groups, &found.groups) {
            let note = both(outcome, wanted.groups.join(", "), found.groups.join(", "));
            let step = Step::UserGroups { name: name(), groups: wanted.groups.clone() };
            self.change(format!("groups of user {user}"), outcome, &note, step);
        }
        if let Some(outcome) = compare(&wanted.quota, &found.quota) {
            let note = both(outcome, limits(wanted.quota), limits(found.quota));
            let step = Step::UserQuota { name: name(), quota: wanted.quota.into() };
            self.change(format!("quota of user {user}"), outcome, &note, step);
        }
        Ok(())
    }

    fn bucket(&mut self, bucket: &str, wanted: &BucketRights, found: Option<&BucketRights>) {
        // The rules of one owner are not for the bucket of another.
        let Some(found) = found.filter(|found| found.owner == wanted.owner) else {
            let why = found.map_or("there is no such bucket here".to_owned(), |found| {
                format!("it belongs to {} here, and to {} there", found.owner, wanted.owner)
            });
            let has_quota = wanted.quota != Limits::default();
            if has_quota || !wanted.policy.is_empty() || !wanted.cors.is_empty() {
                self.tell(format!("rules of bucket {bucket}"), Outcome::LeftOut, &why);
            }
            return;
        };
        let name = || bucket.to_owned();
        if let Some(outcome) = compare(&wanted.policy, &found.policy) {
            let subject = format!("policy of bucket {bucket}");
            let step = Step::BucketPolicy { name: name(), policy: wanted.policy.clone() };
            match unfit(bucket, &wanted.policy, found) {
                Some(why) => self.tell(subject, Outcome::LeftOut, &why),
                None => self.change(subject, outcome, "", step),
            }
        }
        if let Some(outcome) = compare(&wanted.cors, &found.cors) {
            let rules = wanted.cors.iter().cloned().map(CorsRule::from).collect();
            let step = Step::BucketCors { name: name(), rules };
            self.change(format!("CORS rules of bucket {bucket}"), outcome, "", step);
        }
        if let Some(outcome) = compare(&wanted.quota, &found.quota) {
            let note = both(outcome, limits(wanted.quota), limits(found.quota));
            let step = Step::BucketQuota { name: name(), quota: wanted.quota.into() };
            self.change(format!("quota of bucket {bucket}"), outcome, &note, step);
        }
    }

    fn keys(&mut self, file: &Rights, here: &Rights) {
        for (access_key, key) in file.keys.iter().filter(|(id, _)| !here.keys.contains_key(*id)) {
            let subject = format!("access key {access_key}");
            let secret_key = Secret::new(&key.secret_key);
            let credentials = Credentials { access_key: access_key.clone(), secret_key };
            if is_well_known(&credentials) {
                self.tell(subject, Outcome::LeftOut, "it is a well-known default");
                continue;
            }
            let step = Step::Key { name: key.user.clone(), credentials };
            self.change(subject, Outcome::Added, &format!("of {}", key.user), step);
        }
        for (access_key, key) in &here.keys {
            if !file.keys.contains_key(access_key) && !is_local(&key.user) {
                let note = format!("of {}", key.user);
                self.tell(format!("access key {access_key}"), Outcome::OnlyHere, &note);
            }
        }
    }

    /// Plans a step, unless it would remove what only this cluster has.
    fn change(&mut self, subject: String, outcome: Outcome, note: &str, step: Step) {
        if outcome != Outcome::OnlyHere {
            self.steps.push((subject.clone(), step));
        }
        self.tell(subject, outcome, note);
    }

    fn tell(&mut self, subject: String, outcome: Outcome, note: &str) {
        self.differences.push(Difference { subject, outcome: outcome.into(), note: note.into() });
    }
}

/// Clients that have such a key would act as somebody else here, or be locked out.
fn refuse_conflicts(file: &Rights, here: &Rights) -> Result<(), Error> {
    let conflicts = file.keys.iter().filter_map(|(access_key, wanted)| {
        let found = here.keys.get(access_key)?;
        if found.user != wanted.user {
            let (here, there) = (&found.user, &wanted.user);
            return Some(format!("access key {access_key} belongs to {here} here, not to {there}"));
        }
        (found.secret_key != wanted.secret_key)
            .then(|| format!("access key {access_key} has another secret here"))
    });
    let mut conflicts: Vec<String> = conflicts.collect();
    if conflicts.is_empty() {
        return Ok(());
    }
    if conflicts.len() > CONFLICTS_NAMED_MAX {
        let more = conflicts.split_off(CONFLICTS_NAMED_MAX).len();
        conflicts.push(format!("and {more} more"));
    }
    Err(Error::Unmet(format!(
        "nothing was changed: {}. Delete it on one side with `vaultaire access-key delete`",
        conflicts.join("; ")
    )))
}

/// How a value of the file differs from the one here. The default stands for none.
fn compare<T: Default + PartialEq>(wanted: &T, found: &T) -> Option<Outcome> {
    match () {
        () if wanted == found => None,
        () if *wanted == T::default() => Some(Outcome::OnlyHere),
        () if *found == T::default() => Some(Outcome::Added),
        () => Some(Outcome::Replaced),
    }
}

/// What holds after the import, and what it replaces.
fn both(outcome: Outcome, wanted: String, found: String) -> String {
    match outcome {
        Outcome::Replaced => format!("{wanted}; was {found}"),
        Outcome::OnlyHere => found,
        Outcome::Added | Outcome::LeftOut | Outcome::Unspecified => wanted,
    }
}

fn limits(Limits { size_bytes, objects }: Limits) -> String {
    let size = size_bytes.map(|size| ByteSize(size).to_string());
    let objects = objects.map(|objects| format!("{objects} objects"));
    size.into_iter().chain(objects).collect::<Vec<_>>().join(" and ")
}

/// Fails for a policy of a newer release. It cannot be left out: its user would have no limits.
fn user_policy_note(subject: &str, text: &str) -> Result<&'static str, Error> {
    if text.is_empty() {
        return Ok("");
    }
    let policy = Policy::parse_of_user(text).map_err(|error| {
        Error::Unmet(format!("nothing was changed: this release cannot read {subject}: {error}"))
    })?;
    Ok(if asks_for_number(&policy) {
        "it asks for aws:userid or an account, which differ here"
    } else {
        ""
    })
}

fn asks_for_number(policy: &Policy) -> bool {
    policy
        .keys()
        .any(|key| ["aws:userid", "aws:principalaccount", "s3:resourceaccount"].contains(&key))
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
