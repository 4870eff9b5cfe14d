//! Concurrent changes never give anybody access that no site has granted, and lose no revocation.

use serde_json::json;

use super::pair;
use super::world::{Site, allow, exchange, include, joined};
use crate::command::Operation;
use crate::command::changes::{BucketChange, UserRulesChange};
use crate::command::identity::IdentityChange;
use crate::row::identity::SsoAccount;
use crate::site::change::SiteChange;
use crate::site::membership::REVIEW_USER;
use crate::site::problem::{Problem, QUARANTINE_GROUP};
use crate::site::subject::SubjectKind;
use crate::state::rows;

fn grant_to(user: &str) -> String {
    let principal = json!({ "AWS": format!("arn:aws:iam:::user/{user}") });
    let statement = json!({ "Effect": "Allow", "Action": "s3:GetObject", "Principal": principal });
    json!({ "Statement": [statement] }).to_string()
}

fn policy_of(site: &Site, name: &str) -> String {
    rows::bucket::extras(&site.control.tables, site.bucket(name).unwrap().id).policy
}

fn problems(site: &Site) -> Vec<Problem> {
    site.attention().into_iter().filter_map(|entry| entry.local.problem).collect()
}

fn transfer(site: &mut Site, name: &str, owner: &str) {
    let bucket = site.bucket(name).unwrap().id;
    let change = BucketChange::Owner(site.user(owner).unwrap());
    site.accepts(Operation::ChangeBucket { bucket, change });
}

fn recreate(site: &mut Site, name: &str) {
    let user = site.user(name).unwrap();
    site.accepts(IdentityChange::DeleteUser { user });
    site.add_user(name);
}

fn set_groups(site: &mut Site, groups: &[&str]) {
    let user = site.user("ann").unwrap();
    let groups = groups.iter().map(|group| (*group).to_owned()).collect();
    site.accepts(Operation::ChangeUserRules(UserRulesChange::UserGroups { user, groups }));
}

fn groups(site: &Site) -> Vec<String> {
    rows::user_rules::of(&site.control.tables, site.user("ann").unwrap()).groups
}

/// The sites of `pair`, with the user `bob` and the group `staff`.
fn with_bob() -> [Site; 2] {
    let mut sites = pair();
    sites[0].add_user("bob");
    let group = UserRulesChange::PutGroup { name: "staff".into(), policy: allow(&["s3:*"]) };
    sites[0].accepts(Operation::ChangeUserRules(group));
    exchange(&mut sites);
    sites
}

#[test]
fn no_change_of_one_owners_bucket_affects_anothers() {
    let mut sites = with_bob();
    sites[0].add_bucket("ann", "logs");
    sites[1].add_bucket("bob", "logs");
    exchange(&mut sites);

    sites[0].set_bucket_policy("logs", &grant_to("cay"));
    transfer(&mut sites[0], "logs", "bob");
    exchange(&mut sites);
    assert!(policy_of(&sites[1], "logs").is_empty() && sites[1].destinations("logs").is_empty());

    include(&mut sites, 0, "logs");
    exchange(&mut sites);
    assert!(sites.iter().all(|site| policy_of(site, "logs").is_empty()));
    assert_eq!(sites[1].destinations("logs"), ["eu"]);
}

#[test]
fn the_buckets_of_namesakes_stay_apart() {
    let mut sites = with_bob();
    recreate(&mut sites[0], "bob");
    sites.iter_mut().for_each(|site| site.add_bucket("bob", "logs"));

    let subject = SubjectKind::Bucket.named("logs");
    let [eu, us] = sites.each_ref().map(|site| site.entry(&subject).unwrap().lineage());
    assert_ne!(eu, us);

    exchange(&mut sites);
    assert!(sites.iter().all(|site| site.destinations("logs").is_empty()));
}

#[test]
fn a_bucket_policy_grants_nothing_to_a_namesake() {
    let mut sites = with_bob();
    recreate(&mut sites[0], "bob");
    sites[1].set_bucket_policy("photos", &grant_to("bob"));
    exchange(&mut sites);
    assert!(!policy_of(&sites[0], "photos").contains("Allow") && sites[1].user("bob").is_none());
    assert_eq!(problems(&sites[0]), [Problem::NamesDeletedUser { user: "bob".into() }]);

    sites[0].set_bucket_policy("photos", &grant_to("bob"));
    exchange(&mut sites);
    for site in &sites {
        assert_eq!(policy_of(site, "photos"), grant_to("bob"));
        assert!(site.user("bob").is_some() && site.attention().is_empty());
    }
}

#[test]
fn a_recreated_user_can_own_the_same_bucket() {
    let mut sites = with_bob();
    transfer(&mut sites[0], "photos", "bob");
    recreate(&mut sites[0], "ann");
    transfer(&mut sites[0], "photos", "ann");
    exchange(&mut sites);

    let us = &sites[1];
    assert_eq!(Some(us.bucket("photos").unwrap().owner), us.user("ann"));
    assert!(!us.can_sign("ANN") && us.attention().is_empty());
}

#[test]
fn the_member_of_a_deleted_group_is_quarantined_until_its_groups_are_set() {
    let mut sites = with_bob();
    let deletion = UserRulesChange::DeleteGroup { name: "staff".into() };
    sites[0].accepts(Operation::ChangeUserRules(deletion));
    set_groups(&mut sites[1], &["staff"]);
    exchange(&mut sites);
    for site in &sites {
        assert_eq!(groups(site), [QUARANTINE_GROUP]);
        assert_eq!(problems(site), [Problem::LostGroup { group: "staff".into() }]);
    }

    set_groups(&mut sites[0], &[]);
    exchange(&mut sites);
    assert!(sites.iter().all(|site| groups(site).is_empty() && site.attention().is_empty()));
}

#[test]
fn a_revocation_that_finds_nothing_wins_over_a_concurrent_grant() {
    let mut sites = with_bob();
    let [eu, us] = &mut sites;
    us.set_bucket_policy("photos", &grant_to("bob"));
    us.set_policy("ann", &allow(&["s3:*"]));
    set_groups(us, &["staff"]);
    eu.set_bucket_policy("photos", "");
    eu.set_policy("ann", "");
    set_groups(eu, &[]);
    exchange(&mut sites);

    for site in &sites {
        let rules = rows::user_rules::of(&site.control.tables, site.user("ann").unwrap());
        assert!(rules.policy.is_empty() && rules.groups.is_empty() && rules.is_restricted);
        assert!(policy_of(site, "photos").is_empty());
    }
}

fn with_grant() -> [Site; 2] {
    let mut sites = with_bob();
    sites[0].set_bucket_policy("photos", &grant_to("bob"));
    sites[1].has_data = true;
    exchange(&mut sites);
    sites
}

#[test]
fn a_revocation_holds_where_a_deleted_bucket_is_kept() {
    for lifetimes in 1..=2 {
        let mut sites = with_grant();
        let eu = &mut sites[0];
        eu.set_bucket_policy("photos", "");
        for _ in 0..lifetimes {
            let bucket = eu.bucket("photos").unwrap().id;
            eu.accepts(Operation::DeleteBucket { bucket });
            eu.add_bucket("ann", "photos");
        }

        exchange(&mut sites);
        assert!(policy_of(&sites[1], "photos").is_empty());
    }
}

#[test]
fn a_revocation_holds_in_all_copies_of_an_excluded_bucket() {
    for revoker in 0..2 {
        let mut sites = with_grant();
        sites[revoker].set_bucket_policy("photos", "");
        sites[0].change(SiteChange::Exclude { bucket: "photos".into() });
        exchange(&mut sites);

        for site in &sites {
            assert!(policy_of(site, "photos").is_empty());
            assert_eq!(problems(site).contains(&Problem::NeedsReview), revoker == 1);
        }
    }
}

#[test]
fn a_revocation_that_is_concurrent_with_a_deletion_holds_in_all_kept_copies() {
    let mut sites = joined(["eu", "us", "ap"]);
    for user in ["ann", "bob"] {
        sites[0].add_user(user);
    }
    sites[0].add_bucket("ann", "photos");
    sites[0].set_bucket_policy("photos", &grant_to("bob"));
    exchange(&mut sites);

    let [eu, us, ap] = &mut sites;
    us.has_data = true;
    ap.has_data = true;
    us.set_bucket_policy("photos", "");
    let bucket = eu.bucket("photos").unwrap().id;
    eu.accepts(Operation::DeleteBucket { bucket });

    // The deletion overtakes the revocation.
    for site in [us, ap] {
        site.receive(&eu.changes());
    }
    exchange(&mut sites);
    assert!(sites[1..].iter().all(|site| policy_of(site, "photos").is_empty()));
}

#[test]
fn a_repeated_list_of_groups_wins_over_a_concurrent_membership() {
    let mut sites = with_bob();
    let group = UserRulesChange::PutGroup { name: "admins".into(), policy: allow(&["s3:*"]) };
    sites[0].accepts(Operation::ChangeUserRules(group));
    set_groups(&mut sites[0], &["staff"]);
    exchange(&mut sites);

    set_groups(&mut sites[1], &["admins", "staff"]);
    set_groups(&mut sites[0], &["staff"]);
    exchange(&mut sites);

    for site in &sites {
        assert_eq!(groups(site), ["staff"]);
    }
}

#[test]
fn a_revocation_holds_after_a_confirmed_exclusion() {
    let mut sites = with_grant();
    let [eu, us] = &mut sites;
    us.set_bucket_policy("photos", "");
    eu.change(SiteChange::Exclude { bucket: "photos".into() });
    us.receive(&eu.changes());
    us.change(SiteChange::Exclude { bucket: "photos".into() });
    exchange(&mut sites);

    assert!(sites.iter().all(|site| policy_of(site, "photos").is_empty()));
}

#[test]
fn a_revocation_holds_after_concurrent_transfers() {
    let mut sites = with_grant();
    sites[0].set_bucket_policy("photos", "");
    transfer(&mut sites[0], "photos", "bob");
    sites[1].add_user("cay");
    transfer(&mut sites[1], "photos", "cay");
    exchange(&mut sites);

    assert!(policy_of(&sites[1], "photos").is_empty());
    assert_eq!(problems(&sites[1]), [Problem::DifferentOwners]);
}

#[test]
fn a_quarantine_outlasts_a_repeated_list_of_groups() {
    let mut sites = with_bob();
    let deletion = UserRulesChange::DeleteGroup { name: "staff".into() };
    sites[0].accepts(Operation::ChangeUserRules(deletion));
    set_groups(&mut sites[1], &["staff"]);
    exchange(&mut sites);

    set_groups(&mut sites[0], &[QUARANTINE_GROUP]);
    exchange(&mut sites);
    assert!(sites.iter().all(|site| groups(site) == [QUARANTINE_GROUP]));
}

#[test]
fn users_that_are_created_concurrently_under_one_name_are_disabled_until_one_is_enabled() {
    let mut sites = pair();
    for (site, key) in sites.iter_mut().zip(["EU", "US"]) {
        site.add_user("bob");
        site.add_key("bob", key);
    }
    exchange(&mut sites);
    sites[1].set_policy("bob", &allow(&["s3:GetObject"]));
    exchange(&mut sites);
    for site in &sites {
        assert!(!site.can_sign("EU") && !site.can_sign("US"));
        assert!(site.attention()[0].has_namesakes());
    }

    let user = sites[0].user("bob").unwrap();
    sites[0].accepts(IdentityChange::SetUserStatus { user, is_disabled: false });
    exchange(&mut sites);
    assert!(sites.iter().all(|site| site.can_sign("US") && site.attention().is_empty()));
}

#[test]
fn neither_a_link_nor_two_confirmations_change_whether_namesakes_are_disabled() {
    let mut sites = pair();
    for (site, key) in sites.iter_mut().zip(["EU", "US"]) {
        site.add_user("bob");
        site.add_key("bob", key);
    }
    exchange(&mut sites);

    let user = sites[0].user("bob").unwrap();
    let account = SsoAccount { issuer: "https://id.example.com".into(), subject: "bob".into() };
    sites[0].accepts(IdentityChange::LinkAccount { user, account: Some(account) });
    exchange(&mut sites);
    assert!(sites.iter().all(|site| !site.can_sign("US")));

    for site in &mut sites {
        let user = site.user("bob").unwrap();
        site.accepts(IdentityChange::SetUserStatus { user, is_disabled: false });
    }
    exchange(&mut sites);
    assert!(sites.iter().all(|site| site.can_sign("US")));
}

#[test]
fn a_restated_absence_wins_over_a_concurrent_membership() {
    let mut sites = with_bob();
    set_groups(&mut sites[1], &["staff"]);
    let subject = SubjectKind::User.named("ann");
    sites[0].change(SiteChange::Restate { subject, fields: vec!["group/staff".into()] });
    exchange(&mut sites);

    assert!(sites.iter().all(|site| groups(site).is_empty()));
}

#[test]
fn a_revocation_holds_at_a_site_that_has_missed_an_exclusion_and_an_inclusion() {
    let mut sites = with_grant();
    let [eu, us] = &mut sites;
    eu.change(SiteChange::Exclude { bucket: "photos".into() });
    eu.set_bucket_policy("photos", "");
    eu.change(SiteChange::Include { bucket: "photos".into() });

    us.receive(&eu.changes());
    assert!(policy_of(us, "photos").is_empty());
}

#[test]
fn a_revocation_holds_at_an_excluded_copy_that_has_missed_an_inclusion() {
    for is_deleted in [false, true] {
        let mut sites = with_grant();
        sites[0].change(SiteChange::Exclude { bucket: "photos".into() });
        exchange(&mut sites);

        let [eu, us] = &mut sites;
        eu.change(SiteChange::Include { bucket: "photos".into() });
        eu.set_bucket_policy("photos", "");
        if is_deleted {
            eu.accepts(Operation::DeleteBucket { bucket: eu.bucket("photos").unwrap().id });
        } else {
            eu.change(SiteChange::Exclude { bucket: "photos".into() });
        }

        assert!(!policy_of(us, "photos").is_empty());
        us.receive(&eu.changes());
        assert!(policy_of(us, "photos").is_empty());
        assert_eq!(us.attention().len(), 1);
    }
}

#[test]
fn a_copy_that_has_missed_an_inclusion_does_not_stay_with_its_former_owner() {
    let mut sites = with_grant();
    sites[0].change(SiteChange::Exclude { bucket: "photos".into() });
    exchange(&mut sites);

    let [eu, us] = &mut sites;
    eu.change(SiteChange::Include { bucket: "photos".into() });
    transfer(eu, "photos", "bob");

    us.receive(&eu.changes());
    assert_eq!(Some(us.bucket("photos").unwrap().owner), us.user(REVIEW_USER));
}

/// The steps by which the second site keeps its copy, includes it, and loses a grant and its owner.
fn kept_and_included(is_recreated: bool, steps: usize) -> [Site; 2] {
    let mut sites = with_grant();
    for step in 0..steps {
        let [eu, us] = &mut sites;
        match step {
            0 => eu.accepts(Operation::DeleteBucket { bucket: eu.bucket("photos").unwrap().id }),
            1 if is_recreated => eu.add_bucket("ann", "photos"),
            1 => {}
            2 => us.change(SiteChange::Include { bucket: "photos".into() }),
            3 => {
                eu.set_bucket_policy("photos", "");
                transfer(eu, "photos", "bob");
            }
            _ => eu.change(SiteChange::Exclude { bucket: "photos".into() }),
        }
        exchange(&mut sites);
    }
    sites
}

#[test]
fn a_copy_from_any_time_before_its_inclusion_loses_what_was_revoked_since() {
    for (is_recreated, last_step) in [(false, 4), (false, 5), (true, 4), (true, 5)] {
        let [eu, _] = kept_and_included(is_recreated, last_step);

        for backup_step in 0..=2 {
            let [_, mut restored] = kept_and_included(is_recreated, backup_step);
            assert!(!policy_of(&restored, "photos").is_empty());

            restored.receive(&eu.changes());
            let case = format!("{is_recreated}, from {backup_step} to {last_step}");
            assert!(policy_of(&restored, "photos").is_empty(), "{case}");

            let owner = restored.bucket("photos").unwrap().owner;
            assert_eq!(Some(owner), restored.user(REVIEW_USER), "{case}");
        }
    }
}

#[test]
fn an_unrelated_bucket_of_the_same_name_takes_nothing_from_a_kept_copy() {
    let [mut eu, mut us] = kept_and_included(false, 1);
    eu.add_bucket("bob", "photos");

    us.receive(&eu.changes());
    assert!(!policy_of(&us, "photos").is_empty());
    assert_eq!(Some(us.bucket("photos").unwrap().owner), us.user("ann"));
}
