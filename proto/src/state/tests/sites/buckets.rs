//! Buckets whose name is used again, or by different owners, and the settings that stay local.

use super::pair;
use super::world::{Site, allow, exchange, include, joined, new_bucket};
use crate::command::Operation;
use crate::command::changes::BucketChange;
use crate::level::EVALUATOR_LEVEL;
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::lifecycle::{LifecycleFilter, LifecycleRule, LifecycleTransition};
use crate::row::replication::{LINKS_MAX, ReplicationRule};
use crate::row::role::Role;
use crate::site::change::SiteChange;
use crate::site::field;
use crate::site::problem::Problem;
use crate::state::rows;

fn delete(site: &mut Site, name: &str) {
    let bucket = site.bucket(name).unwrap().id;
    site.accepts(Operation::DeleteBucket { bucket });
}

#[test]
fn a_deletion_spares_the_bucket_of_another_owner() {
    for is_conflict_known in [false, true] {
        let mut sites = pair();
        sites[1].add_user("bob");
        sites[0].add_bucket("ann", "logs");
        sites[1].add_bucket("bob", "logs");
        if is_conflict_known {
            exchange(&mut sites);
        }

        delete(&mut sites[0], "logs");
        exchange(&mut sites);
        assert!(sites[0].bucket("logs").is_none() && sites[1].bucket("logs").is_some());

        include(&mut sites, 1, "logs");
        exchange(&mut sites);
        assert_eq!(Some(sites[0].bucket("logs").unwrap().owner), sites[0].user("bob"));
    }
}

#[test]
fn an_exclusion_wins_over_a_bucket_that_was_created_again() {
    let mut sites = pair();
    sites[0].has_data = true;
    sites[0].change(SiteChange::Exclude { bucket: "photos".into() });
    delete(&mut sites[1], "photos");
    sites[1].add_bucket("ann", "photos");
    exchange(&mut sites);
    assert!(sites.iter().all(|site| site.destinations("photos").is_empty()));

    include(&mut sites, 1, "photos");
    exchange(&mut sites);
    assert_eq!(sites[0].destinations("photos"), ["us"]);
}

#[test]
fn a_copy_that_an_inclusion_has_not_compared_stays_apart() {
    let mut sites = pair();
    sites[0].change(SiteChange::Exclude { bucket: "photos".into() });
    exchange(&mut sites);
    let copy = sites[1].bucket("photos").unwrap().id;

    include(&mut sites[..1], 0, "photos");
    exchange(&mut sites);
    assert_eq!(sites[1].bucket("photos").unwrap().id, copy);
    assert!(sites[1].destinations("photos").is_empty());
    assert_eq!(sites[1].attention()[0].local.problem, Some(Problem::NotCompared));

    include(&mut sites, 1, "photos");
    exchange(&mut sites);
    assert_eq!(sites[1].destinations("photos"), ["eu"]);
    assert!(sites[1].attention().is_empty());
}

#[test]
fn a_bucket_beyond_the_limit_of_links_is_refused_unless_it_is_excluded() {
    let [mut eu, others @ ..] = joined(["eu", "us", "ap", "sa", "af", "me"]);
    eu.add_user("ann");
    for number in 0..LINKS_MAX / others.len() {
        eu.add_bucket("ann", &format!("bucket-{number}"));
    }

    let refused = Response::Rejected(Rejection::TooManyLinks);
    assert_eq!(eu.run(new_bucket(eu.user("ann").unwrap(), "more")), refused);
    eu.change(SiteChange::Exclude { bucket: "more".into() });
    eu.add_bucket("ann", "more");
    assert_eq!(
        eu.run(Operation::ChangeSites(SiteChange::Include { bucket: "more".into() })),
        refused
    );
}

fn set_lifecycle(site: &mut Site, name: &str, rule: LifecycleRule) {
    let bucket = site.bucket(name).unwrap().id;
    let change = BucketChange::TieringLifecycle(vec![rule]);
    site.accepts(Operation::ChangeBucket { bucket, change });
}

fn lifecycle(site: &Site, name: &str) -> Vec<LifecycleRule> {
    rows::bucket::extras(&site.control.tables, site.bucket(name).unwrap().id).lifecycle
}

fn empty_rule() -> LifecycleRule {
    LifecycleRule { id: "old".into(), is_enabled: true, ..LifecycleRule::default() }
}

fn share_expiration(site: &mut Site, name: &str) {
    set_lifecycle(site, name, LifecycleRule { expire_days: Some(1), ..empty_rule() });
    let field = field::SHARES_EXPIRATION.to_owned();
    site.change(SiteChange::SetOption { bucket: name.into(), field, is_on: true });
}

#[test]
fn a_bucket_that_existed_on_its_own_takes_no_expiration_rules() {
    let mut sites = pair();
    sites.iter_mut().for_each(|site| site.add_bucket("ann", "logs"));
    share_expiration(&mut sites[0], "logs");
    exchange(&mut sites);

    assert_eq!(sites.each_ref().map(|site| lifecycle(site, "logs").len()), [1, 0]);
    assert_eq!(sites[1].attention()[0].conflicts(), [field::SHARES_EXPIRATION]);
}

#[test]
fn a_transition_keeps_its_filter() {
    let mut sites = pair();
    let own = LifecycleRule {
        filter: LifecycleFilter { prefix: Some("logs/".into()), ..LifecycleFilter::default() },
        transitions: vec![LifecycleTransition { days: Some(1), ..LifecycleTransition::default() }],
        ..empty_rule()
    };
    set_lifecycle(&mut sites[1], "photos", own.clone());
    share_expiration(&mut sites[0], "photos");
    exchange(&mut sites);

    let mut expected = lifecycle(&sites[0], "photos");
    expected.push(LifecycleRule { id: "old-transitions-1".into(), ..own });
    assert_eq!(lifecycle(&sites[1], "photos"), expected);
}

#[test]
fn no_other_rule_withholds_anything_from_a_site() {
    let [mut eu, _] = pair();
    let id = eu.bucket("photos").unwrap().id;
    let mut replication = rows::bucket::extras(&eu.control.tables, id).replication;
    let partial = ReplicationRule {
        id: "own".into(),
        priority: 1,
        sends_markers: false,
        skips_kms: true,
        ..replication.rules[0].clone()
    };
    replication.rules.push(partial);
    let change = BucketChange::Replication(replication);
    eu.accepts(Operation::ChangeBucket { bucket: id, change });

    let rules = rows::bucket::extras(&eu.control.tables, id).replication.rules;
    assert!(rules.len() == 2 && !rules.iter().any(ReplicationRule::withholds));
}

#[test]
fn the_bucket_of_a_deleted_role_reaches_a_site_that_never_had_the_role() {
    let mut sites = pair();
    let eu = &mut sites[0];
    let role = Role { name: "maker".into(), ..Role::default() };
    eu.accepts(Operation::PutRole { role, policy: allow(&["s3:*"]) });
    eu.add_bucket("role/maker", "made");
    eu.accepts(Operation::DeleteRole { name: "maker".into() });
    exchange(&mut sites);
    assert_eq!(sites[1].destinations("made"), ["eu"]);
}

#[test]
fn the_deletion_of_expiration_rules_holds_in_all_copies_of_an_excluded_bucket() {
    for deleter in 0..2 {
        let mut sites = pair();
        share_expiration(&mut sites[0], "photos");
        exchange(&mut sites);

        let bucket = sites[deleter].bucket("photos").unwrap().id;
        let change = BucketChange::Lifecycle(Vec::new());
        sites[deleter].accepts(Operation::ChangeBucket { bucket, change });
        sites[0].change(SiteChange::Exclude { bucket: "photos".into() });
        exchange(&mut sites);

        assert!(sites.iter().all(|site| lifecycle(site, "photos").is_empty()));
    }
}

#[test]
fn a_recreated_role_inherits_no_id_and_no_bucket_at_any_site() {
    let mut sites = pair();
    for site in &mut sites {
        site.accepts(Operation::RaiseCommandLevel { command_level: EVALUATOR_LEVEL });
    }

    let role = Role { name: "etl".into(), ..Role::default() };
    let put = Operation::PutRole { role, policy: allow(&["s3:*"]) };
    let delete = Operation::DeleteRole { name: "etl".into() };
    sites[0].accepts(put.clone());
    exchange(&mut sites);
    let former = sites.each_ref().map(|site| site.user("role/etl").unwrap());

    sites[0].accepts(delete.clone());
    sites[0].accepts(put.clone());
    exchange(&mut sites);
    for (site, former) in sites.iter().zip(former) {
        assert_ne!(rows::role::named(&site.control.tables, None)[0].user, former);
        assert!(site.attention().is_empty());
    }

    sites[1].change(SiteChange::Exclude { bucket: "local".into() });
    sites[1].add_bucket("role/etl", "local");
    sites[0].accepts(delete);
    sites[0].accepts(put.clone());
    exchange(&mut sites);
    assert!(rows::role::named(&sites[1].control.tables, None).is_empty());
    assert_eq!(sites[1].control.run(put), Response::Rejected(Rejection::UserOwnsBuckets));
}
