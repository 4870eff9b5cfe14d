//! The SSO accounts of deleted users.

use super::pair;
use super::world::{Site, exchange, member};
use crate::command::identity::IdentityChange;
use crate::row::identity::SsoAccount;
use crate::site::change::{SiteChange, SiteQuery};
use crate::site::problem::Problem;
use crate::site::subject::Subject;
use crate::state::sso;

fn account() -> SsoAccount {
    SsoAccount { issuer: "https://id.example.com".into(), subject: "7".into() }
}

fn link(site: &mut Site, name: &str) {
    let user = site.user(name).unwrap();
    site.accepts(IdentityChange::LinkAccount { user, account: Some(account()) });
}

/// Deletes a user with the account, and gives the name to another person.
fn replace_bob(site: &mut Site) {
    site.add_user("bob");
    link(site, "bob");
    site.accepts(IdentityChange::DeleteUser { user: site.user("bob").unwrap() });
    site.add_user("bob");
}

fn is_blocked(site: &Site) -> bool {
    sso::is_blocked(&site.control.tables, &account())
}

#[test]
fn an_account_that_was_blocked_before_the_join_is_blocked_at_all_sites() {
    let mut eu = Site::alone("eu");
    replace_bob(&mut eu);
    eu.begin(Vec::new());
    eu.change(SiteChange::Publish { subjects: vec![Subject::of_account(&account())] });

    let mut us = Site::alone("us");
    eu.admit(member("us"));
    us.begin(eu.view(SiteQuery::Members).entries);
    let mut sites = [eu, us];
    exchange(&mut sites);
    assert!(sites.iter().all(is_blocked));
}

#[test]
fn a_block_wins_over_a_concurrent_link_until_it_is_lifted() {
    let mut sites = pair();
    replace_bob(&mut sites[0]);
    link(&mut sites[1], "ann");
    exchange(&mut sites);
    for site in &sites {
        assert!(is_blocked(site));
        assert_eq!(site.attention()[0].local.problem, Some(Problem::AccountBlocked));
    }

    link(&mut sites[1], "ann");
    exchange(&mut sites);
    for site in &sites {
        assert_eq!(sso::holder(&site.control.tables, &account()), site.user("ann"));
        assert!(site.attention().is_empty());
    }
}

#[test]
fn a_late_deletion_does_not_block_an_account_that_was_linked_again() {
    let mut sites = pair();
    sites[0].add_user("bob");
    link(&mut sites[0], "bob");
    exchange(&mut sites);

    let eu = &mut sites[0];
    eu.accepts(IdentityChange::DeleteUser { user: eu.user("bob").unwrap() });
    link(eu, "ann");
    let mut changes = eu.changes();
    changes.reverse();
    sites[1].receive(&changes);
    exchange(&mut sites);
    for site in &sites {
        assert_eq!(sso::holder(&site.control.tables, &account()), site.user("ann"));
    }
}
