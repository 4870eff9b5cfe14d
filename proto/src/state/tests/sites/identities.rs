//! Identities that are replaced, created twice or disabled again.

use super::world::{Site, allow, exchange};
use super::{pair, set_key_status};
use crate::command::Operation;
use crate::command::changes::UserRulesChange;
use crate::command::identity::IdentityChange;
use crate::site::change::SiteChange;
use crate::site::problem::Problem;
use crate::state::rows;

fn put_group(site: &mut Site, name: &str) {
    let change = UserRulesChange::PutGroup { name: name.into(), policy: allow(&["s3:GetObject"]) };
    site.accepts(Operation::ChangeUserRules(change));
}

fn set_groups(site: &mut Site, user: &str, groups: &[&str]) {
    let user = site.user(user).unwrap();
    let groups = groups.iter().map(|group| (*group).to_owned()).collect();
    site.accepts(Operation::ChangeUserRules(UserRulesChange::UserGroups { user, groups }));
}

fn groups(site: &Site, user: &str) -> Vec<String> {
    rows::user_rules::of(&site.control.tables, site.user(user).unwrap()).groups
}

#[test]
fn a_group_that_one_site_replaces_keeps_its_new_members() {
    let mut sites = pair();
    put_group(&mut sites[0], "guard");
    set_groups(&mut sites[0], "ann", &["guard"]);
    exchange(&mut sites);

    let eu = &mut sites[0];
    set_groups(eu, "ann", &[]);
    eu.accepts(Operation::ChangeUserRules(UserRulesChange::DeleteGroup { name: "guard".into() }));
    put_group(eu, "guard");
    set_groups(eu, "ann", &["guard"]);
    exchange(&mut sites);

    for site in &sites {
        assert_eq!(groups(site, "ann"), ["guard"]);
        assert!(site.attention().is_empty());
    }
}

#[test]
fn namesakes_keep_only_their_common_groups() {
    let mut sites = pair();
    for group in ["admins", "readers", "staff"] {
        put_group(&mut sites[0], group);
    }
    exchange(&mut sites);

    for (site, group) in sites.iter_mut().zip(["admins", "readers"]) {
        site.add_user("ci");
        set_groups(site, "ci", &[group, "staff"]);
    }
    exchange(&mut sites);
    for site in &sites {
        assert_eq!(groups(site, "ci"), ["staff"]);
        assert_eq!(site.attention()[0].conflicts(), ["group/admins", "group/readers"]);
    }

    set_groups(&mut sites[1], "ci", &["staff", "admins"]);
    exchange(&mut sites);
    assert_eq!(groups(&sites[0], "ci"), ["staff", "admins"]);
}

#[test]
fn a_namesake_waits_while_a_local_policy_names_the_deleted_user() {
    let mut sites = pair();
    sites[0].add_user("bob");
    sites[0].change(SiteChange::Exclude { bucket: "photos".into() });
    exchange(&mut sites);

    let [eu, us] = &mut sites;
    let policy = r#"{"Statement": {"Principal": {"AWS": "arn:aws:iam:::user/bob"}}}"#;
    us.set_bucket_policy("photos", policy);
    eu.accepts(IdentityChange::DeleteUser { user: eu.user("bob").unwrap() });
    eu.add_user("bob");
    exchange(&mut sites);
    assert!(sites[1].user("bob").is_none());
    let problem = Problem::NamedByPolicy { bucket: "photos".into() };
    assert_eq!(sites[1].attention()[0].local.problem, Some(problem));

    sites[1].set_bucket_policy("photos", "");
    exchange(&mut sites);
    assert!(sites[1].user("bob").is_some());
}

#[test]
fn a_repeated_disabling_wins_over_a_concurrent_enabling() {
    for is_of_key in [false, true] {
        let set_status = |site: &mut Site, is_disabled: bool| {
            let user = site.user("ann").unwrap();
            let of_user = IdentityChange::SetUserStatus { user, is_disabled };
            site.accepts(if is_of_key { set_key_status(is_disabled) } else { of_user });
        };
        let mut sites = pair();
        set_status(&mut sites[0], true);
        exchange(&mut sites);

        set_status(&mut sites[1], false);
        set_status(&mut sites[0], true);
        exchange(&mut sites);
        assert!(sites.iter().all(|site| !site.can_sign("ANN")));
    }
}
