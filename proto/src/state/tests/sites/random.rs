//! Random changes at three sites with skewed clocks, which receive parts of each other's entries in any
//! order. Afterwards all sites must agree, and no deleted key may work.

use std::collections::{BTreeMap, BTreeSet};

use super::world::{Site, allow, exchange, joined, new_bucket, new_user};
use crate::command::Operation;
use crate::command::changes::{BucketChange, UserRulesChange};
use crate::command::identity::IdentityChange;
use crate::response::Response;
use crate::row::identity::SsoAccount;
use crate::row::role::Role;
use crate::site::change::{SiteChange, SiteQuery};
use crate::site::field::Fields;
use crate::site::subject::{Subject, SubjectKind};
use crate::state::tests::Random;

const SEEDS: u64 = 8;
const STEPS: u64 = 120;

fn pick<'a>(rng: &mut Random, names: &[&'a str]) -> &'a str {
    names[rng.below(names.len() as u64) as usize]
}

fn operation(rng: &mut Random, site: &Site, step: u64) -> Operation {
    let name = pick(rng, &["ann", "bob", "cay"]);
    let user = site.user(name).unwrap_or_default();
    let group = pick(rng, &["readers", "writers"]).to_owned();
    let bucket_name = pick(rng, &["photos", "logs"]);
    let bucket = site.bucket(bucket_name).map(|row| row.id).unwrap_or_default();
    let some_key = format!("KEY{}", rng.below(step + 1) / 8);
    let policy = allow(&["s3:GetObject", pick(rng, &["s3:PutObject", "s3:DeleteObject"])]);
    let is_on = rng.below(2) == 0;
    let rules = Operation::ChangeUserRules;

    match rng.below(24) {
        0..3 => new_user(name),
        3 => IdentityChange::DeleteUser { user }.into(),
        4 => IdentityChange::SetUserStatus { user, is_disabled: is_on }.into(),
        5 => rules(UserRulesChange::UserPolicy {
            user,
            policy: if is_on { policy } else { String::new() },
        }),
        6 => rules(UserRulesChange::PutGroup { name: group, policy }),
        7 => rules(UserRulesChange::DeleteGroup { name: group }),
        8 => rules(UserRulesChange::UserGroups {
            user,
            groups: is_on.then_some(group).into_iter().collect(),
        }),
        9..12 => Operation::CreateAccessKey {
            user,
            access_key: format!("KEY{}", step / 8),
            encrypted_secret: vec![step as u8],
        },
        12 if some_key != format!("KEY{}", step / 8) => {
            Operation::DeleteAccessKey { access_key: some_key }
        }
        12 | 13 => IdentityChange::SetKeyStatus { access_key: some_key, is_inactive: is_on }.into(),
        14 => {
            let role =
                Role { name: "etl".into(), trusted_users: vec![name.into()], ..Role::default() };
            Operation::PutRole { role, policy }
        }
        15 => Operation::DeleteRole { name: "etl".into() },
        16 | 17 => new_bucket(user, bucket_name),
        18 => Operation::DeleteBucket { bucket },
        19 => Operation::ChangeBucket { bucket, change: BucketChange::Owner(user) },
        20 => Operation::SetBucketTags { bucket, tags: vec![("step".into(), step.to_string())] },
        21 => {
            let account = SsoAccount {
                issuer: "https://id.example.com".into(),
                subject: format!("{name}{is_on}"),
            };
            IdentityChange::LinkAccount { user, account: Some(account) }.into()
        }
        22 if is_on => Operation::ChangeSites(SiteChange::Exclude { bucket: bucket_name.into() }),
        22 => Operation::ChangeSites(SiteChange::Include { bucket: bucket_name.into() }),
        _ => IdentityChange::SetRestricted { user, is_restricted: is_on }.into(),
    }
}

/// The subjects that the site really has.
fn inventory(site: &Site) -> BTreeMap<Subject, Fields> {
    let entries = site.view(SiteQuery::Inventory { after: None, limit: usize::MAX }).entries;
    entries.into_iter().map(|entry| (entry.subject.clone(), entry.fields())).collect()
}

/// The subjects on which sites may differ: excluded buckets, and what an operator is told about.
fn exempt(sites: &[Site]) -> BTreeSet<Subject> {
    let problems =
        sites.iter().flat_map(Site::attention).filter(|entry| entry.local.problem.is_some());
    let excluded = sites[0].changes().into_iter().filter(|entry| entry.is_excluded());
    problems.chain(excluded).map(|entry| entry.subject).collect()
}

#[test]
fn sites_converge_and_deleted_keys_stay_deleted() {
    let mut compared = 0;
    for seed in 0..SEEDS {
        let mut rng = Random::new(seed);
        let mut sites = joined(["eu", "us", "ap"]);
        sites.iter_mut().for_each(|site| site.control.now += rng.below(100_000));

        let mut deleted = Vec::new();
        for step in 0..STEPS {
            let site = &mut sites[rng.below(3) as usize];
            let operation = operation(&mut rng, site, step);
            if let (Response::Done, Operation::DeleteAccessKey { access_key }) =
                (site.run(operation.clone()), operation)
            {
                let subject = SubjectKind::Key.named(&access_key);
                deleted.push((site.entry(&subject).unwrap().epoch, subject));
            }

            let mut some = sites[rng.below(3) as usize].changes();
            some.retain(|_| rng.below(4) == 0);
            sites[rng.below(3) as usize].receive(&some);
        }
        exchange(&mut sites);

        let exempt = exempt(&sites);
        let inventories = sites.each_ref().map(inventory);
        for (subject, fields) in
            inventories.iter().flatten().filter(|(subject, _)| !exempt.contains(subject))
        {
            for (site, other) in sites.iter().zip(&inventories) {
                let differences = other.get(subject).map(|other| fields.differences(other));
                assert_eq!(
                    differences,
                    Some(Vec::new()),
                    "seed {seed}: {subject} at {}: {:?}",
                    site.name,
                    site.entry(subject)
                );
                compared += 1;
            }
        }

        // Only a later creation, which has a higher epoch, can use the ID again.
        for (epoch, subject) in &deleted {
            let is_created_again = sites[0].entry(subject).unwrap().epoch > *epoch;
            assert!(
                is_created_again || sites.iter().all(|site| !site.can_sign(&subject.name)),
                "seed {seed}: {subject}"
            );
        }
    }
    assert!(compared > SEEDS * 30, "only {compared} subjects were compared");
}
