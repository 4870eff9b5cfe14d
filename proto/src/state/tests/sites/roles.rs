//! A role that is created again, and the grants of its predecessor.

use serde_json::json;

use super::pair;
use super::world::{Site, allow, exchange};
use crate::command::Operation;
use crate::command::changes::BucketChange;
use crate::level::{EVALUATOR_LEVEL, SITES_LEVEL};
use crate::object::guards::{Acl, Grant, Grantee, Permission};
use crate::row::role::Role;
use crate::state::rows;

const USER: &str = "role/etl";

/// The ways to give the role access to the bucket `photos`.
const GRANTS: [fn(&mut Site); 4] = [by_principal, by_condition, by_acl, by_ownership];

fn change(site: &mut Site, change: BucketChange) {
    site.accepts(Operation::ChangeBucket { bucket: site.bucket("photos").unwrap().id, change });
}

fn by_principal(site: &mut Site) {
    let statement = json!({ "Effect": "Allow", "Principal": { "AWS": "arn:aws:iam:::role/etl" } });
    site.set_bucket_policy("photos", &json!({ "Statement": statement }).to_string());
}

fn by_condition(site: &mut Site) {
    let condition = json!({ "ArnEquals": { "aws:PrincipalArn": "arn:aws:iam:::role/etl" } });
    let statement = json!({ "Effect": "Allow", "Principal": "*", "Condition": condition });
    site.set_bucket_policy("photos", &json!({ "Statement": statement }).to_string());
}

fn by_acl(site: &mut Site) {
    let grantee = Grantee::User(site.user(USER).unwrap());
    let grants = vec![Grant { grantee, permission: Permission::Read }];
    change(site, BucketChange::Acl(Some(Acl { grants })));
}

fn by_ownership(site: &mut Site) {
    let owner = site.user(USER).unwrap();
    change(site, BucketChange::Owner(owner));
}

fn revoke(site: &mut Site) {
    let owner = site.user("ann").unwrap();
    change(site, BucketChange::Owner(owner));
    site.set_bucket_policy("photos", "");
}

fn has_access(site: &Site) -> bool {
    let Some(role) = rows::role::named(&site.control.tables, None).pop() else { return false };
    let row = site.bucket("photos").unwrap();
    let extras = rows::bucket::extras(&site.control.tables, row.id);
    let mut grants = extras.acl.iter().flat_map(|acl| &acl.grants);

    row.owner == role.user
        || extras.policy.contains("Allow")
        || grants.any(|grant| grant.grantee == Grantee::User(role.user))
}

fn create(site: &mut Site) {
    let role = Role { name: "etl".into(), ..Role::default() };
    site.accepts(Operation::PutRole { role, policy: allow(&["s3:ListBucket"]) });
}

fn recreate(site: &mut Site) {
    site.accepts(Operation::DeleteRole { name: "etl".into() });
    create(site);
}

fn raise(sites: &mut [Site], command_level: u32) {
    sites.iter_mut().for_each(|site| site.accepts(Operation::RaiseCommandLevel { command_level }));
}

fn with_role(command_level: u32) -> [Site; 2] {
    let mut sites = pair();
    raise(&mut sites, command_level);
    create(&mut sites[0]);
    exchange(&mut sites);
    sites
}

/// Each site applies the whole entry of the bucket again when the other changes any setting.
fn reapply(sites: &mut [Site; 2]) {
    exchange(sites);
    for (index, is_on) in [(0, true), (1, false)] {
        change(&mut sites[index], BucketChange::Compression(is_on));
        exchange(sites);
    }
}

#[test]
fn a_concurrent_grant_never_reaches_the_new_role() {
    for command_level in [SITES_LEVEL, EVALUATOR_LEVEL] {
        for (number, grant) in GRANTS.into_iter().enumerate() {
            let mut sites = with_role(command_level);
            grant(&mut sites[1]);
            raise(&mut sites, EVALUATOR_LEVEL);
            recreate(&mut sites[0]);
            reapply(&mut sites);
            assert!(!sites.iter().any(has_access), "grant {number} at level {command_level}");

            revoke(&mut sites[1]);
            exchange(&mut sites);
            assert!(sites.iter().all(|site| site.attention().is_empty()), "grant {number}");

            grant(&mut sites[1]);
            reapply(&mut sites);
            assert!(sites.iter().all(has_access), "grant {number} at level {command_level}");
        }
    }
}

#[test]
fn an_old_acl_never_reaches_the_new_role() {
    let mut sites = with_role(EVALUATOR_LEVEL);
    by_acl(&mut sites[0]);
    exchange(&mut sites);

    recreate(&mut sites[0]);
    change(&mut sites[1], BucketChange::Compression(true));
    exchange(&mut sites);
    assert!(!sites.iter().any(has_access));
}

#[test]
fn a_grant_to_the_new_role_holds_in_any_order_of_arrival() {
    for is_reversed in [false, true] {
        for (number, grant) in GRANTS.into_iter().enumerate() {
            let mut sites = with_role(EVALUATOR_LEVEL);
            grant(&mut sites[0]);
            exchange(&mut sites);
            let former = sites[1].user(USER);

            revoke(&mut sites[0]);
            recreate(&mut sites[0]);
            grant(&mut sites[0]);
            let mut changes = sites[0].changes();
            if is_reversed {
                changes.reverse();
            }

            sites[1].receive(&changes);
            reapply(&mut sites);
            assert!(sites.iter().all(has_access), "grant {number}");
            assert!(sites.iter().all(|site| site.attention().is_empty()), "grant {number}");
            assert_ne!(sites[1].user(USER), former);
        }
    }
}

#[test]
fn a_role_that_was_recreated_before_the_upgrade_keeps_its_grants() {
    for (number, grant) in GRANTS.into_iter().enumerate() {
        let mut sites = with_role(SITES_LEVEL);
        recreate(&mut sites[0]);
        grant(&mut sites[0]);
        exchange(&mut sites);

        raise(&mut sites, EVALUATOR_LEVEL);
        reapply(&mut sites);
        assert!(sites.iter().all(has_access), "grant {number}");
    }
}
