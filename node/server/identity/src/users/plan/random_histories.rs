//! Imports between two clusters that were changed at random, judged by the evaluator of requests.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::{BTreeMap, BTreeSet};

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::json;
use vaultaire_proto::policy::{Decision, Facts, Policy, Principal, Request};

use super::permissions::after_steps;
use super::{Plan, Step};
use crate::users::export::{BucketPermissions, Identities, Times, UserPermissions};

const SEEDS: u64 = 400;
const USERS: [&str; 3] = ["ann", "bob", "cay"];
const GROUPS: [&str; 2] = ["red", "blue"];
const ACTIONS: [&str; 3] = ["s3:GetObject", "s3:PutObject", "s3:*"];
const KEYS: [&str; 4] = ["a", "ab", "b", "c"];
const KEY_PATTERNS: [&str; 4] = ["a", "a*", "b", "*"];

type Requests = BTreeSet<(&'static str, &'static str, &'static str)>;

struct Generator {
    random: StdRng,
    now_ms: u64,
}

impl Generator {
    fn pick(&mut self, choices: &[&'static str]) -> &'static str {
        choices[self.random.random_range(0..choices.len())]
    }

    fn policy(&mut self, is_of_bucket: bool) -> String {
        let mut statements = Vec::new();
        for _ in 0..self.random.random_range(1..=2) {
            let mut statement = json!({
                "Effect": self.pick(&["Allow", "Allow", "Deny"]),
                "Action": self.pick(&ACTIONS),
            });
            let element = self.pick(&["Resource", "Resource", "Resource", "NotResource"]);
            statement[element] = json!(format!("arn:aws:s3:::photos/{}", self.pick(&KEY_PATTERNS)));
            if is_of_bucket {
                let by_name = format!("arn:aws:iam::1:user/{}", self.pick(&USERS));
                let principal = self.pick(&["name", "name", "name", "*", "1", "2"]);
                let principal = if principal == "name" { by_name.as_str() } else { principal };
                statement["Principal"] = json!({ "AWS": principal });
            }
            statements.push(statement);
        }
        json!({ "Statement": statements }).to_string()
    }

    /// Makes one change, and records it as a cluster does.
    fn change(&mut self, identities: &mut Identities) {
        self.now_ms += 10;
        let now_ms = self.now_ms;
        let record = |table: &mut BTreeMap<String, Times>, name: &str, is_deletion: bool| {
            let times = table.entry(name.to_owned()).or_default();
            times.changed_ms = now_ms;
            if is_deletion {
                times.deleted_ms = now_ms;
            }
        };

        let name = self.pick(&USERS);
        let group = self.pick(&GROUPS);
        let is_deletion = self.random.random_bool(0.25);
        let kind = self.pick(&["policy", "memberships", "group", "bucket"]);
        let policy = if is_deletion { String::new() } else { self.policy(kind == "bucket") };
        match kind {
            "policy" => {
                let user = identities.users.get_mut(name).unwrap();
                user.policy = policy;
                user.is_restricted = true;
                record(&mut identities.history.user_policies, name, is_deletion);
            }
            "memberships" => {
                let user = identities.users.get_mut(name).unwrap();
                let groups = identities.groups.keys().filter(|_| self.random.random_bool(0.6));
                user.groups = groups.cloned().collect();
                user.is_restricted |= !user.groups.is_empty();
                record(&mut identities.history.memberships, name, user.groups.is_empty());
            }
            "group" if is_deletion => {
                for (name, user) in &mut identities.users {
                    if user.groups.iter().any(|own| own == group) {
                        user.groups.retain(|own| own != group);
                        record(&mut identities.history.memberships, name, user.groups.is_empty());
                    }
                }
                identities.groups.remove(group);
                record(&mut identities.history.groups, group, true);
            }
            "group" => {
                identities.groups.insert(group.to_owned(), policy);
                record(&mut identities.history.groups, group, false);
            }
            _ => {
                identities.buckets.get_mut("photos").unwrap().policy = policy;
                record(&mut identities.history.bucket_policies, "photos", is_deletion);
            }
        }
    }
}

/// Two clusters that were equal once, except for the ids of their users.
fn clusters(seed: u64) -> (Identities, Identities) {
    let mut generator = Generator { random: StdRng::seed_from_u64(seed), now_ms: 0 };
    let mut file = Identities::default();
    file.history.is_recorded = true;
    for (name, id) in USERS.into_iter().zip(1..) {
        file.users.insert(
            name.to_owned(),
            UserPermissions { id: Some(id), ..UserPermissions::default() },
        );
    }
    let bucket = BucketPermissions { owner: "ann".to_owned(), ..BucketPermissions::default() };
    file.buckets.insert("photos".to_owned(), bucket);
    for _ in 0..10 {
        generator.change(&mut file);
    }

    let mut here = file.clone();
    for user in here.users.values_mut() {
        user.id = user.id.map(|id| id % 3 + 1);
    }
    for _ in 0..12 {
        let is_here = generator.random.random_bool(0.4);
        generator.change(if is_here { &mut here } else { &mut file });
    }

    if seed.is_multiple_of(4) {
        here.users.remove("cay");
        here.history.user_policies.remove("cay");
        here.history.memberships.remove("cay");
    }
    (file, here)
}

/// The requests that a cluster allows. A user who does not exist has what bucket policies would grant.
fn allowed(identities: &Identities) -> Requests {
    let bucket = &identities.buckets["photos"];
    let mut requests = Requests::new();
    for name in USERS {
        let user = identities.users.get(name).cloned().unwrap_or_default();
        let texts = user.groups.iter().map(|group| &identities.groups[group]).chain([&user.policy]);
        let own = texts.filter(|text| !text.is_empty()).map(|text| Policy::parse_of_user(text));
        let of_bucket =
            (!bucket.policy.is_empty()).then(|| Policy::parse(&bucket.policy, "photos"));
        let policies: Vec<Policy> = own.chain(of_bucket).map(Result::unwrap).collect();

        for action in ["s3:GetObject", "s3:PutObject"] {
            for key in KEYS {
                let request = Request {
                    principal: Principal::User { id: user.id.unwrap_or_default(), name },
                    action,
                    resource: &format!("arn:aws:s3:::photos/{key}"),
                    facts: &Facts::new(),
                };
                let decisions: Vec<_> = policies.iter().map(|one| one.decide(&request)).collect();
                let is_denied = decisions.iter().any(|one| matches!(one, Decision::Denied(_)));
                let is_granted = decisions.iter().any(|one| matches!(one, Decision::Allowed(_)));
                let is_owner = bucket.owner == name && !user.is_restricted;
                if !is_denied && (is_granted || is_owner) {
                    requests.insert((name, action, key));
                }
            }
        }
    }
    requests
}

fn has_group_with_both_effects(identities: &Identities) -> bool {
    identities.groups.values().any(|policy| policy.contains("Allow") && policy.contains("Deny"))
}

/// Whether a group that only allows in one cluster denies in the other.
fn has_group_of_changed_effect(file: &Identities, here: &Identities) -> bool {
    file.groups.iter().any(|(name, policy)| {
        here.groups.get(name).is_some_and(|own| own.contains("Deny") != policy.contains("Deny"))
    })
}

#[test]
fn an_import_allows_no_request_that_both_clusters_refuse() {
    let mut unsafe_merges = 0;
    let mut complete_imports = 0;
    for seed in 0..SEEDS {
        let (file, here) = clusters(seed);
        let by_either: Requests = allowed(&file).union(&allowed(&here)).copied().collect();

        let plan = Plan::new(&file, &here).unwrap();
        let after = allowed(&after_steps(&here, &plan.steps));
        assert!(after.is_subset(&by_either), "seed {seed}: {:?}", after.difference(&by_either));

        let mut unchecked = Plan::default();
        unchecked.merge(file.clone(), here.clone(), &BTreeSet::new()).unwrap();
        let merged = allowed(&after_steps(&here, &unchecked.steps));
        unsafe_merges += u64::from(!merged.is_subset(&by_either));

        if !plan.differences.iter().any(|line| line.needs_action) {
            assert_eq!(after, merged, "seed {seed}: something was withheld silently");
            complete_imports += 1;
        }

        // A membership in a group that both allows and denies can be neither added nor removed.
        let is_mixed = has_group_with_both_effects(&file)
            || has_group_with_both_effects(&here)
            || has_group_of_changed_effect(&file, &here);
        assert!(is_mixed || after.is_subset(&merged), "seed {seed}: a revocation was withheld");
    }
    assert!(unsafe_merges >= SEEDS / 50, "only {unsafe_merges} histories need the check");
    assert!(complete_imports >= SEEDS / 10, "only {complete_imports} imports were complete");
}

#[test]
fn an_import_into_a_cluster_without_users_withholds_nothing() {
    for seed in 0..SEEDS / 4 {
        let (mut file, _) = clusters(seed);
        file.buckets.clear();

        let plan = Plan::new(&file, &Identities::default()).unwrap();
        assert!(plan.differences.iter().all(|line| !line.needs_action), "seed {seed}");
        assert!(plan.steps.iter().any(|(_, step)| matches!(step, Step::User { .. })));
    }
}
