//! Finds the conflicts between a joining cluster and the existing sites, by comparing their entries (the shared records
//! of users, keys, groups, roles and buckets). A join never chooses between two different things of one name, and never
//! revives a key, user or role that either side has deleted.

use std::collections::{BTreeMap, BTreeSet};

use vaultaire_cluster::data_dir::secrets::{Credentials, Secret};
use vaultaire_proto::row::identity::SsoAccount;
use vaultaire_proto::row::replication::LINKS_MAX;
use vaultaire_proto::site::call::{BucketSurvey, SiteObstacles};
use vaultaire_proto::site::entry::{INVITATION_USER, SiteEntry};
use vaultaire_proto::site::field::{self, SiteReference};
use vaultaire_proto::site::membership::SiteMember;
use vaultaire_proto::site::policy::mentions_user;
use vaultaire_proto::site::subject::{Subject, SubjectKind};
use vaultaire_runtime::admin;
use vaultaire_runtime::config::settings::is_well_known;

use crate::sites::obstacles;

/// Entries with decrypted secrets.
pub type Entries = BTreeMap<Subject, SiteEntry>;

pub struct Comparison<'a> {
    pub request: &'a admin::JoinSitesRequest,
    pub own: &'a SiteMember,
    pub sites: &'a [SiteMember],
    /// The subjects of the joining cluster, and the entries of the sites.
    pub here: &'a Entries,
    pub there: &'a Entries,
    pub deleted_here: &'a [Subject],
    pub blocked_here: &'a [Subject],
    pub buckets_here: &'a [BucketSurvey],
    /// The buckets of each site, in the order of `sites`.
    pub buckets_there: &'a [Vec<BucketSurvey>],
    pub obstacles_here: &'a SiteObstacles,
    /// The obstacles of each site, in the order of `sites`.
    pub obstacles_there: &'a [SiteObstacles],
}

impl Comparison<'_> {
    /// Adds conflicts, counts, transfers and notes to the plan.
    pub fn describe(&self, plan: &mut admin::JoinSitesResponse) {
        let here = self.shared(self.here);
        let there = self.shared(self.there);
        let is_counted = |entry: &&&SiteEntry| !is_internal(entry);
        let count =
            |side: &BTreeMap<&Subject, &SiteEntry>| side.values().filter(is_counted).count() as u64;
        let common =
            here.values().filter(is_counted).filter(|one| there.contains_key(&one.subject));
        plan.merged = common.count() as u64;
        plan.sent = count(&here) - plan.merged;
        plan.received = count(&there) - plan.merged;

        let same_users = self.users_with_common_keys();
        for entry in here.values() {
            let conflict = match self.there.get(&entry.subject) {
                Some(other) if other.exists() => {
                    plan.notes.extend(mirroring_note(other));
                    self.collision(entry, other, &same_users)
                }
                Some(_) => {
                    plan.notes.extend(revival_note(entry));
                    deleted_there(entry).or_else(|| self.revived_bucket(&entry.subject))
                }
                None => None,
            };
            plan.conflicts.extend(conflict);
        }
        for subject in self.deleted_here.iter().filter(|subject| !here.contains_key(subject)) {
            match subject.kind {
                _ if !there.contains_key(subject) => {}
                SubjectKind::Key | SubjectKind::Role => plan.conflicts.push(format!(
                    "{subject} was deleted here, but exists at the other sites; delete it there"
                )),
                _ => {
                    plan.conflicts.extend(inheritance_conflicts(subject, self.here));
                    plan.notes.push(format!(
                        "{subject} was deleted here, and the join creates the user of the other sites"
                    ));
                }
            }
        }

        let all: BTreeMap<_, _> =
            here.iter().chain(&there).map(|(subject, entry)| (*subject, *entry)).collect();
        plan.conflicts.extend(all.values().filter_map(|entry| self.unusable(entry)));
        plan.conflicts.extend(account_conflicts(here.values().chain(there.values()).copied()));
        plan.conflicts.extend(self.blocked_accounts());
        plan.conflicts.extend(self.exclusion_conflicts());
        for bucket in all.values().filter(|entry| entry.subject.kind == SubjectKind::Bucket) {
            let others = self.sites.iter().zip(self.obstacles_there);
            for (site, found) in [(self.own, self.obstacles_here)].into_iter().chain(others) {
                plan.conflicts.extend(obstacles::conflicts(bucket, &site.name, found));
                plan.notes.extend(obstacles::warnings(bucket, &site.name, found));
            }
        }
        let narrowed = all.values().filter(|entry| entry.is_narrowed());
        plan.notes.extend(narrowed.map(|entry| narrowed_note(&entry.subject)));

        let buckets = all.keys().filter(|subject| subject.kind == SubjectKind::Bucket).count();
        if buckets * self.sites.len() > LINKS_MAX {
            plan.conflicts.push(format!(
                "{buckets} buckets at {} other site(s) exceed the limit of {LINKS_MAX} destination buckets; exclude some",
                self.sites.len()
            ));
        }
        self.describe_transfers(plan);
    }

    /// The buckets that the join would merge, and in which some side has versions of unknown order.
    pub fn merged_buckets(&self) -> Vec<String> {
        let is_merged = |here: &&BucketSurvey| {
            let mut there = self.buckets_there.iter().flatten();
            let needs_check = there.any(|there| {
                there.name == here.name
                    && (here.has_unordered_versions || there.has_unordered_versions)
            });
            needs_check
                && !self.is_excluded(&here.name)
                && self.bucket_collision(&here.name).is_none()
        };
        self.buckets_here.iter().filter(is_merged).map(|bucket| bucket.name.clone()).collect()
    }

    /// The buckets on both sides, except for those whose differences the operator has `accepted`.
    pub fn buckets_to_compare(&self, accepted: &[String]) -> Vec<&str> {
        let is_compared = |name: &&str| {
            self.buckets_there.iter().flatten().any(|there| there.name == *name)
                && !self.is_excluded(name)
                && accepted.iter().all(|one| one != name)
        };
        self.buckets_here.iter().map(|bucket| bucket.name.as_str()).filter(is_compared).collect()
    }

    fn blocked_accounts(&self) -> Vec<String> {
        let here = self.blocked_here.iter().collect();
        let existing = self.there.values().filter(|entry| entry.exists());
        let there = existing.map(|entry| &entry.subject).collect();

        let mut conflicts = blocked_holders(&here, self.there, "at the other sites");
        conflicts.extend(blocked_holders(&there, self.here, "here"));
        conflicts
    }

    /// The subjects of one side that will replicate.
    fn shared<'a>(&self, side: &'a Entries) -> BTreeMap<&'a Subject, &'a SiteEntry> {
        let is_shared = |subject: &Subject| match subject.kind {
            SubjectKind::Member | SubjectKind::BlockedAccount => false,
            SubjectKind::Bucket => !self.is_excluded(&subject.name),
            SubjectKind::Group | SubjectKind::User | SubjectKind::Key | SubjectKind::Role => true,
        };
        side.iter().filter(|(subject, entry)| entry.exists() && is_shared(subject)).collect()
    }

    fn is_excluded(&self, bucket: &str) -> bool {
        self.request.excluded_buckets.iter().any(|name| name == bucket)
            || self
                .there
                .get(&SubjectKind::Bucket.named(bucket))
                .is_some_and(SiteEntry::is_excluded)
    }

    fn collision(
        &self,
        here: &SiteEntry,
        there: &SiteEntry,
        same_users: &BTreeSet<String>,
    ) -> Option<String> {
        let subject = &here.subject;
        let name = &subject.name;
        let own_fields = here.fields();
        let mut other_fields = there.fields();
        other_fields.0.retain(|name, value| !self.refers_to_deleted(name, value));
        let mut differences = own_fields.differences(&other_fields);

        // The sites' expiration rules and default retention would replace those of this bucket.
        for (option, setting) in field::OPTIONS {
            if there.is_set(option) && !own_fields.agrees(&other_fields, setting) {
                differences.push(setting);
            }
        }
        let differences = differences.join(", ");

        if !differences.is_empty() {
            let alternative = match subject.kind {
                SubjectKind::Bucket => format!("pass --exclude {name}"),
                _ => "delete one".to_owned(),
            };
            return Some(format!(
                "{subject} exists on both sides and differs in: {differences}; make them equal, or {alternative}"
            ));
        }

        match subject.kind {
            SubjectKind::User => {
                let is_same = same_users.contains(name)
                    || here.is_set(field::ACCOUNT)
                    || is_internal(here)
                    || self.request.merged_users.contains(name);
                (!is_same).then(|| format!(
                    "{subject} exists on both sides without a common access key; if it is the same user, pass --merge-user {name}, otherwise delete one"
                ))
            }
            SubjectKind::Bucket => self.bucket_collision(name),
            SubjectKind::Member
            | SubjectKind::Group
            | SubjectKind::Key
            | SubjectKind::Role
            | SubjectKind::BlockedAccount => None,
        }
    }

    /// An entry keeps an element that was added concurrently with the deletion of its group or user.
    fn refers_to_deleted(&self, name: &str, value: &[u8]) -> bool {
        let group = name.strip_prefix(field::GROUP_PREFIX).map(|one| SubjectKind::Group.named(one));
        let user = name.strip_prefix(field::TRUST_PREFIX).map(|one| SubjectKind::User.named(one));
        let referent = group.or(user).and_then(|subject| self.there.get(&subject));
        referent.zip(field::to_number(value)).is_some_and(|(entry, epoch)| entry.epoch > epoch)
    }

    /// The users that have the same access key on both sides, which proves that they are the same user.
    fn users_with_common_keys(&self) -> BTreeSet<String> {
        let is_common = |key: &&SiteEntry| {
            self.there.get(&key.subject).is_some_and(|other| other.secret() == key.secret())
        };
        let keys = self.here.values().filter(|entry| entry.subject.kind == SubjectKind::Key);
        keys.filter(is_common).map(owner_of).collect()
    }

    fn bucket_collision(&self, name: &str) -> Option<String> {
        let here = self.buckets_here.iter().find(|bucket| bucket.name == name)?;
        let there: Vec<_> =
            self.buckets_there.iter().flatten().filter(|bucket| bucket.name == name).collect();
        let is_linked = here.is_linked || there.iter().any(|bucket| bucket.is_linked);
        let has_data = |bucket: &BucketSurvey| bucket.objects > 0 || bucket.size_bytes > 0;

        if here.has_unordered_versions && there.iter().any(|bucket| bucket.has_unordered_versions) {
            return Some(format!(
                "bucket {name} has versions from before replication on both sides, and their order is unknown; copy the objects of one into the other with `aws s3 sync` and delete the first, or pass --exclude {name}"
            ));
        }
        if is_linked || self.request.merged_buckets.iter().any(|merged| merged == name) {
            return None;
        }

        let subject = SubjectKind::Bucket.named(name);
        let was_deleted = self.there.get(&subject).is_some_and(|entry| entry.epoch > 1);
        if was_deleted && has_data(here) {
            return self.revived_bucket(&subject);
        }

        let has_data_there = there.iter().copied().any(has_data);
        (has_data(here) && has_data_there).then(|| format!(
            "bucket {name} has objects on both sides; pass --merge-bucket {name} to combine them, or --exclude {name}"
        ))
    }

    /// The deletion of a bucket leaves no tombstones, so a site that has missed it would bring back everything.
    fn revived_bucket(&self, subject: &Subject) -> Option<String> {
        let name = &subject.name;
        let is_accepted = self.request.merged_buckets.contains(name);

        (subject.kind == SubjectKind::Bucket && !is_accepted).then(|| format!(
            "bucket {name} was deleted or excluded at the other sites, and this copy may have objects and permissions that were removed there; delete it here, or pass --merge-bucket {name} to bring them back"
        ))
    }

    fn unusable(&self, entry: &SiteEntry) -> Option<String> {
        let subject = &entry.subject;
        let is_site = self.sites.iter().chain([self.own]).any(|site| site.name == subject.name);
        if subject.kind == SubjectKind::Role && is_site {
            return Some(format!(
                "{subject} has the name of a site; choose another name for one of them"
            ));
        }

        let secret = entry.secret().filter(|_| subject.kind == SubjectKind::Key)?;
        let secret_key = Secret::new(String::from_utf8_lossy(&secret.bytes));
        is_well_known(&Credentials { access_key: subject.name.clone(), secret_key }).then(|| {
            format!(
                "{subject} is a well-known default, which must not spread to other sites; delete it"
            )
        })
    }

    /// A bucket's exclusion from replication applies at all sites, so a joining site must not end replication between
    /// the others.
    fn exclusion_conflicts(&self) -> Vec<String> {
        let is_replicating = |name: &&String| {
            let entry = self.there.get(&SubjectKind::Bucket.named(name));
            self.sites.len() > 1 && entry.is_some_and(SiteEntry::exists)
        };
        let conflict = |name: &String| {
            format!(
                "bucket {name} replicates between the other sites; to end that, run `vaultaire site bucket {name} --exclude` at one of them"
            )
        };
        self.request.excluded_buckets.iter().filter(is_replicating).map(conflict).collect()
    }

    fn describe_transfers(&self, plan: &mut admin::JoinSitesResponse) {
        let mut unversioned = BTreeSet::new();
        for (site, buckets) in self.sites.iter().zip(self.buckets_there) {
            let outgoing = self.buckets_here.iter().map(|bucket| (bucket, self.own, site));
            let incoming = buckets.iter().map(|bucket| (bucket, site, self.own));
            for (bucket, from, to) in outgoing.chain(incoming) {
                // A bucket that a site has kept after its deletion does not replicate.
                let subject = SubjectKind::Bucket.named(&bucket.name);
                let is_kept = from.name != self.own.name
                    && self.there.get(&subject).is_some_and(|entry| !entry.exists());
                if is_kept || self.is_excluded(&bucket.name) {
                    continue;
                }
                if !bucket.is_versioned {
                    unversioned.insert(bucket.name.as_str());
                }
                if bucket.objects > 0 || bucket.size_bytes > 0 {
                    plan.transfers.push(admin::SiteTransfer {
                        bucket: bucket.name.clone(),
                        from: from.name.clone(),
                        to: to.name.clone(),
                        objects: bucket.objects,
                        size_bytes: bucket.size_bytes,
                        egress_nano_usd: bucket.egress_nano_usd,
                        reading_nano_usd: bucket.reading_nano_usd,
                    });
                }
            }
        }

        let note = |name| {
            format!(
                "the join enables versioning on bucket {name}, so overwritten and deleted objects use storage until a lifecycle rule expires them"
            )
        };
        plan.notes.extend(unversioned.into_iter().map(note));
    }
}

pub fn narrowed_note(subject: &Subject) -> String {
    format!(
        "{subject} has a policy with a condition on a user ID, or with an ID in a resource; IDs differ between sites, so such an Allow is void and such a Deny applies to all users, at the other sites and, for a variable, in every replicated bucket. Use aws:username instead"
    )
}

fn owner_of(entry: &SiteEntry) -> String {
    entry.fields().decoded::<SiteReference>(field::OWNER).unwrap_or_default().name
}

/// Whether the entry is a site token, or the reserved user of such tokens.
fn is_internal(entry: &SiteEntry) -> bool {
    entry.subject.name == INVITATION_USER || owner_of(entry) == INVITATION_USER
}

fn deleted_there(entry: &SiteEntry) -> Option<String> {
    let subject = &entry.subject;
    [SubjectKind::User, SubjectKind::Key, SubjectKind::Role].contains(&subject.kind).then(|| {
        format!("{subject} was deleted at the other sites, but exists here; delete it here")
    })
}

/// Bucket policies name users, so the user of the other sites would get the grants of the deleted one.
fn inheritance_conflicts(user: &Subject, here: &Entries) -> Vec<String> {
    let buckets = here.values().filter(|entry| entry.subject.kind == SubjectKind::Bucket);
    let naming =
        buckets.filter(|entry| mentions_user(&entry.fields().text(field::POLICY), &user.name));
    let conflict = |bucket: &SiteEntry| {
        format!(
            "the policy of {} names the deleted {user}, and the other sites have a user of that name; remove the name from the policy",
            bucket.subject
        )
    };
    naming.map(conflict).collect()
}

fn mirroring_note(entry: &SiteEntry) -> Option<String> {
    let name = &entry.subject.name;

    entry.is_set(field::SHARES_EXPIRATION).then(|| format!(
        "if bucket {name} has replicated before, each version that a client has deleted by its ID on one side is deleted on the other too, unless it has a lock there that the client did not know, or you first run `vaultaire site bucket {name} --expiration off`"
    ))
}

fn revival_note(entry: &SiteEntry) -> Option<String> {
    let subject = &entry.subject;
    [SubjectKind::Group, SubjectKind::Bucket].contains(&subject.kind).then(|| {
        format!("{subject} was deleted at the other sites, and the join creates it there again, with the policy that it has here")
    })
}

/// The users whose SSO account a deleted user of the other side blocks.
fn blocked_holders(blocked: &BTreeSet<&Subject>, side: &Entries, place: &str) -> Vec<String> {
    let holders = side.values().filter(|entry| {
        let account = entry.fields().decoded::<SsoAccount>(field::ACCOUNT);
        account.is_some_and(|account| blocked.contains(&Subject::of_account(&account)))
    });
    let conflict = |holder: &SiteEntry| {
        format!(
            "{} has the SSO account of a user who was deleted on the other side; delete or unlink the user {place}",
            holder.subject
        )
    };
    holders.map(conflict).collect()
}

/// Finds SSO accounts that would be linked to more than one user.
fn account_conflicts<'a>(existing: impl Iterator<Item = &'a SiteEntry>) -> Vec<String> {
    let mut holders: BTreeMap<Vec<u8>, &Subject> = BTreeMap::new();
    let mut conflicts = Vec::new();
    for entry in existing {
        let Some(account) = entry.fields().decoded::<SsoAccount>(field::ACCOUNT) else { continue };
        let other = holders.insert(entry.value(field::ACCOUNT), &entry.subject);
        if let Some(other) = other.filter(|other| **other != entry.subject) {
            conflicts.push(format!(
                "the SSO account {:?} of {} belongs to {other} and to {}; delete or unlink one of them",
                account.subject, account.issuer, entry.subject
            ));
        }
    }

    conflicts
}

#[cfg(test)]
mod tests {
    use vaultaire_proto::site::register::Stamp;
    use vaultaire_proto::stored::Stored;

    use super::*;

    #[test]
    fn a_join_revives_nothing_silently() {
        let [role, group, bucket] = [SubjectKind::Role, SubjectKind::Group, SubjectKind::Bucket]
            .map(|kind| SiteEntry::new(kind.named("deploy")));

        assert!(deleted_there(&role).is_some());
        assert!(revival_note(&group).is_some() && revival_note(&bucket).is_some());
    }

    #[test]
    fn an_account_that_is_blocked_here_stops_the_join() {
        let account = SsoAccount { issuer: "https://id.example.com".into(), subject: "7".into() };
        let mut robert = SiteEntry::new(SubjectKind::User.named("robert"));
        robert.create();
        robert.write(field::ACCOUNT, Stamp { sequence: 1, writer: 1 }, account.encode());
        let with_robert = Entries::from([(robert.subject.clone(), robert)]);

        let blocked = Subject::of_account(&account);
        assert_eq!(blocked_holders(&BTreeSet::from([&blocked]), &with_robert, "here").len(), 1);
        assert!(blocked_holders(&BTreeSet::new(), &with_robert, "here").is_empty());
    }
}
