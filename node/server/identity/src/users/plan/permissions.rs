//! Collects the policy statements that apply to one user, and compares them across clusters: a user import must not
//! give a user more than either cluster does. ACLs are not exported, so they are not compared.

use std::collections::BTreeMap;

use super::Step;
use super::statements::{Statement, Statements};
use crate::users::export::{Identities, UserPermissions};

/// No user has this id. It stands for that of a user who does not exist in a cluster yet.
const NO_USER_ID: u64 = 0;

pub const FIX_SOURCE: &str = "Do not copy the policy here: remove the names of deleted and skipped users from it in the source cluster, and export again";

/// The parsed policies of one cluster.
pub struct Policies<'a> {
    pub identities: &'a Identities,
    users: BTreeMap<&'a str, Statements>,
    groups: BTreeMap<&'a str, Statements>,
    buckets: BTreeMap<&'a str, Statements>,
    of_owner: Statement,
    none: Statements,
}

/// The statements that apply to one user.
#[derive(Default)]
pub struct Permissions<'a>(Vec<Rule<'a>>);

#[derive(Clone, Copy)]
struct Rule<'a> {
    source: Source<'a>,
    statement: &'a Statement,
}

#[derive(Clone, Copy)]
enum Source<'a> {
    User,
    Group(&'a str),
    Bucket(&'a str),
}

impl<'a> Policies<'a> {
    /// Only the policies of `buckets` are read.
    pub fn new(identities: &'a Identities, buckets: &[&'a str]) -> Self {
        let parse = |name: &'a str, policy: &str| (name, Statements::parse(policy));
        let of_bucket = |name: &&'a str| Some(parse(name, &identities.buckets.get(*name)?.policy));
        Self {
            identities,
            users: identities.users.iter().map(|(name, user)| parse(name, &user.policy)).collect(),
            groups: identities.groups.iter().map(|(name, policy)| parse(name, policy)).collect(),
            buckets: buckets.iter().filter_map(of_bucket).collect(),
            of_owner: Statement::of_owner(),
            none: Statements::default(),
        }
    }

    pub fn of_user(&self, name: &str) -> &Statements {
        self.users.get(name).unwrap_or(&self.none)
    }

    pub fn of_group(&self, name: &str) -> &Statements {
        self.groups.get(name).unwrap_or(&self.none)
    }

    pub fn of_bucket(&self, name: &str) -> &Statements {
        self.buckets.get(name).unwrap_or(&self.none)
    }

    pub fn memberships(&self, user: &str) -> &[String] {
        self.identities.users.get(user).map(|user| user.groups.as_slice()).unwrap_or_default()
    }

    pub fn permissions(&self, user: &str) -> Permissions<'_> {
        let own = self.of_user(user).iter();
        let mut rules: Vec<_> =
            own.map(|statement| Rule { source: Source::User, statement }).collect();
        for group in self.memberships(user) {
            let source = Source::Group(group);
            rules.extend(self.of_group(group).iter().map(|statement| Rule { source, statement }));
        }

        let is_unrestricted =
            self.identities.users.get(user).is_some_and(|user| !user.is_restricted);
        for bucket in self.buckets.keys() {
            rules.extend(self.permissions_in(bucket, user).0);
            if is_unrestricted && self.identities.buckets[*bucket].owner == user {
                rules.push(Rule { source: Source::Bucket(bucket), statement: &self.of_owner });
            }
        }
        Permissions(rules)
    }

    /// The statements of one bucket policy that apply to a user.
    pub fn permissions_in<'b>(&'b self, bucket: &'b str, user: &str) -> Permissions<'b> {
        let id = self.identities.users.get(user).map_or(Some(NO_USER_ID), |user| user.id);
        let statements = self.of_bucket(bucket).iter().filter(|one| one.applies_to(user, id));
        let source = Source::Bucket(bucket);
        Permissions(statements.map(|statement| Rule { source, statement }).collect())
    }
}

impl Permissions<'_> {
    pub fn is_within(&self, other: &Self) -> bool {
        self.allows().all(|allow| other.includes(allow))
            && other.denies_missing_in(self).next().is_none()
    }

    /// Describes a statement with a condition on user IDs, with the next step. An Allow of a bucket
    /// does not count, because such a bucket policy is never imported.
    pub fn id_condition(&self) -> Option<String> {
        let matters = |rule: &&Rule<'_>| rule.bucket().is_none() || rule.statement.is_deny();
        let rule = self.0.iter().filter(matters).find(|rule| rule.statement.has_id_condition())?;
        Some(format!(
            "{} identifies users by ID, and IDs differ here. Use aws:username in the source cluster, and export again",
            rule.describe()
        ))
    }

    /// Describes a Deny of the export that these permissions lack, with the next step.
    /// `mistaken` are the buckets whose exported policies name a namesake: a copy could exempt it.
    pub fn lost_deny(&self, exported: &Self, mistaken: &[&str]) -> Option<String> {
        let lost = exported.denies_missing_in(self).next()?;
        let advice = match lost.source {
            Source::Bucket(bucket) if mistaken.contains(&bucket) => FIX_SOURCE,
            Source::Bucket(_) => {
                "Add it to the bucket's policy here, naming users by ARN, and import again"
            }
            Source::User | Source::Group(_) => {
                "Add the Deny or the group membership here, or remove the Deny there and export again. --restore-deleted would apply it too, but also restores every key that was deleted here"
            }
        };
        Some(format!("{} would not apply here. {advice}", lost.describe()))
    }

    /// Describes an Allow that permits more than it does in any of the clusters, with the next step.
    pub fn excess_allow(&self, clusters: [&Self; 2]) -> Option<String> {
        let lost = clusters.map(|cluster| cluster.denies_missing_in(self).collect::<Vec<_>>());
        let excess = self.allows().find(|allow| {
            !clusters.iter().zip(&lost).any(|(cluster, lost)| {
                cluster.includes(allow) && !lost.iter().any(|deny| deny.may_overlap(allow))
            })
        })?;
        Some(excess.describe_excess())
    }

    /// Describes an Allow that a Deny of the user or of its groups limited `before`, and no longer does.
    pub fn released_allow(&self, before: &Self) -> Option<String> {
        let lost = before.denies_missing_in(self).filter(|deny| deny.bucket().is_none());
        let lost: Vec<_> = lost.collect();

        let released =
            self.allows().find(|allow| lost.iter().any(|deny| deny.may_overlap(allow)))?;
        Some(released.describe_excess())
    }

    fn allows(&self) -> impl Iterator<Item = &Rule<'_>> {
        self.0.iter().filter(|rule| !rule.statement.is_deny())
    }

    fn denies_missing_in<'b>(&'b self, other: &'b Self) -> impl Iterator<Item = &'b Rule<'b>> {
        self.0.iter().filter(|rule| rule.statement.is_deny() && !other.includes(rule))
    }

    fn includes(&self, other: &Rule<'_>) -> bool {
        self.0.iter().any(|rule| {
            rule.bucket().is_none_or(|bucket| other.bucket() == Some(bucket))
                && rule.statement.covers(other.statement)
        })
    }
}

impl Rule<'_> {
    /// The only bucket that the statement affects.
    fn bucket(&self) -> Option<&str> {
        match self.source {
            Source::Bucket(name) => Some(name),
            Source::User | Source::Group(_) => None,
        }
    }

    fn may_overlap(&self, other: &Rule<'_>) -> bool {
        self.bucket().zip(other.bucket()).is_none_or(|(own, theirs)| own == theirs)
            && self.statement.may_overlap(other.statement)
    }

    fn describe_excess(&self) -> String {
        format!(
            "{} would permit requests that neither cluster permits. If that is intended, make the withheld changes here yourself, and import again",
            self.describe()
        )
    }

    fn describe(&self) -> String {
        let source = match self.source {
            Source::User => "the user's policy".to_owned(),
            Source::Group(name) => format!("group {name}"),
            Source::Bucket(name) => format!("bucket {name}"),
        };
        format!("the statement {} of {source}", self.statement)
    }
}

/// The users, groups and bucket policies of a cluster after these steps.
pub fn after_steps(before: &Identities, steps: &[(String, Step)]) -> Identities {
    let mut after = before.clone();
    for (_, step) in steps {
        match step {
            Step::Group { name, policy, .. } => {
                after.groups.insert(name.clone(), policy.clone());
            }
            Step::DeleteGroup { name, .. } => {
                after.groups.remove(name);
            }
            Step::User { name, identities, .. } => {
                let user = UserPermissions {
                    id: Some(NO_USER_ID),
                    is_restricted: identities.is_restricted,
                    is_disabled: identities.is_disabled,
                    ..UserPermissions::default()
                };
                after.users.insert(name.clone(), user);
            }
            Step::UserWithRules { name, policy, groups } => {
                let user = restricted(&mut after, name);
                user.policy.clone_from(policy);
                user.groups.clone_from(groups);
            }
            Step::DeleteUser { name, .. } => {
                after.users.remove(name);
            }
            Step::RestrictUser { name } => {
                restricted(&mut after, name);
            }
            Step::UserPolicy { name, policy, .. } => {
                restricted(&mut after, name).policy.clone_from(policy);
            }
            Step::UserGroups { name, groups, .. } => {
                restricted(&mut after, name).groups.clone_from(groups);
            }
            Step::BucketPolicy { name, policy, .. } => {
                after.buckets.entry(name.clone()).or_default().policy.clone_from(policy);
            }
            Step::UserStatus { name, is_disabled, .. } => {
                after.users.entry(name.clone()).and_modify(|user| user.is_disabled = *is_disabled);
            }
            Step::UserQuota { .. }
            | Step::BucketCors { .. }
            | Step::BucketQuota { .. }
            | Step::Key { .. }
            | Step::ReplaceKey { .. }
            | Step::KeyStatus { .. }
            | Step::DeleteKey { .. } => {}
        }
    }
    after
}

/// A user who has or had a policy or a group is restricted.
fn restricted<'a>(identities: &'a mut Identities, name: &str) -> &'a mut UserPermissions {
    let user = identities.users.entry(name.to_owned()).or_default();
    user.is_restricted = true;
    user
}
