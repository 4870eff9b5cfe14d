//! Buckets whose name is used again, or by different owners.

use super::pair;
use super::world::{Site, exchange, joined, new_bucket};
use crate::command::Operation;
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::replication::LINKS_MAX;
use crate::site::change::SiteChange;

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

        sites[1].change(SiteChange::Include { bucket: "logs".into() });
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

    sites[1].change(SiteChange::Include { bucket: "photos".into() });
    exchange(&mut sites);
    assert_eq!(sites[0].destinations("photos"), ["us"]);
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
