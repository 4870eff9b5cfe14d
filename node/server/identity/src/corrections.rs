//! Warns about stored policies whose decisions may have changed in an upgrade. Command level 23 corrected several
//! rules of policy evaluation, so policies from before that level are checked against each correction. Setting a
//! policy again confirms it, and ends its warning.

use std::collections::BTreeSet;

use vaultaire_cluster::error::Error;
use vaultaire_data::{buckets, region_clients};
use vaultaire_proto::catalog::queries;
use vaultaire_proto::level::{EVALUATOR_LEVEL, IDENTITY_LEVEL};
use vaultaire_proto::policy::Policy;
use vaultaire_proto::policy::actions::{OPERATE, PASS_ROLE, VIEW};
use vaultaire_proto::policy::condition::KMS_KEY_ID;
use vaultaire_proto::row::identity::Entity;
use vaultaire_proto::row::{Bucket, ClusterStatus, PublicAccessBlock, role};
use vaultaire_proto::site::problem::QUARANTINE_GROUP;
use vaultaire_proto::{Catalog, Consistency, UserId};
use vaultaire_router::access::inherited_keys::is_tag_key;

use crate::users::{IdentityContext, directory};

const STALE: Consistency = Consistency::Stale;

const STS_ACTIONS: [&str; 3] =
    ["sts:AssumeRole", "sts:AssumeRoleWithWebIdentity", "sts:GetSessionToken"];

/// The tagging actions that a copy needs, each with the action that it has always needed for the data.
const COPY_ACTIONS: [(&str, &str); 3] = [
    ("s3:GetObjectTagging", "s3:GetObject"),
    ("s3:GetObjectVersionTagging", "s3:GetObjectVersion"),
    ("s3:PutObjectTagging", "s3:PutObject"),
];

const STS: &str = "its Deny now applies to STS";
const PUBLIC: &str = "Block Public Access now voids its public statements for other users too";
const TAGS: &str = "its conditions on request tags now see the tags that a copy inherits";
const TAGGING: &str = "its Deny of tagging actions now applies to the tags that a copy inherits";
const KMS_KEY: &str = "its conditions on the KMS key now match its name, alias and ARN alike";
const VIEWING: &str = "its Deny of vaultaire:View now also removes vaultaire:Operate";
const SOURCE: &str = "its conditions on the copy source now match every spelling, and only copies";
const OPERATORS: &str = "`::/0` no longer matches IPv4, IgnoreCase now applies to variables, the ID `anonymous` now matches, and aws:PrincipalArn now ignores paths and partitions";
const RULES: &str = "adding a replication rule now also needs iam:PassRole";
const OWNERSHIP: &str = "it must now also cover the user's own buckets that have ACLs enabled";

/// A policy, and the corrections that apply to it.
struct Candidate {
    entity: Entity,
    holder: String,
    corrections: Vec<&'static str>,
}

pub async fn warnings(ctx: &IdentityContext) -> Result<Vec<String>, Error> {
    let buckets = buckets::all(&ctx.proposer).await?;
    let restrict_buckets = !ctx.s3.serves_public_policy(None);
    let default = PublicAccessBlock { restrict_buckets, ..PublicAccessBlock::default() };
    let acl_owners =
        buckets.iter().filter(|row| ctx.s3.acls_apply(row)).map(|row| row.owner).collect();
    find(ctx.proposer.catalog(), buckets, &acl_owners, default).await
}

async fn find(
    catalog: &dyn Catalog,
    buckets: Vec<Bucket>,
    acl_owners: &BTreeSet<UserId>,
    default: PublicAccessBlock,
) -> Result<Vec<String>, Error> {
    let status = queries::cluster_status(catalog, STALE).await?;
    let mut candidates = of_buckets(catalog, buckets, default).await?;
    candidates.extend(of_identities(catalog, &status).await?);
    candidates.extend(of_acl_owners(catalog, acl_owners).await?);

    let mut warnings = Vec::new();
    for Candidate { entity, holder, corrections } in candidates {
        let next_step =
            if matches!(entity, Entity::Key(_)) { "replace the key" } else { "set it again" };
        if !corrections.is_empty() && predates(catalog, &status, entity).await? {
            warnings.push(format!(
                "the policy of {holder} may allow more or less than before the upgrade: {}. Review it, and {next_step} once all nodes are upgraded",
                corrections.join("; ")
            ));
        }
    }
    Ok(warnings)
}

async fn predates(
    catalog: &dyn Catalog,
    status: &ClusterStatus,
    entity: Entity,
) -> Result<bool, Error> {
    Ok(status.command_level < EVALUATOR_LEVEL
        || queries::revision(catalog, STALE, entity).await? < status.evaluator_revision)
}

async fn of_buckets(
    catalog: &dyn Catalog,
    mut rows: Vec<Bucket>,
    default: PublicAccessBlock,
) -> Result<Vec<Candidate>, Error> {
    rows.retain(|row| row.has_policy);

    let mut candidates = Vec::new();
    for row in rows {
        let extras = queries::bucket_extras(catalog, STALE, row.id).await?;
        let Ok(policy) = Policy::parse(&extras.policy, row.name.as_str()) else { continue };

        let mut corrections = of_conditions(&policy);
        if policy.is_public() && extras.public_access.unwrap_or(default).restrict_buckets {
            corrections.push(PUBLIC);
        }

        let entity = Entity::BucketPolicy(row.name.to_string());
        candidates.push(Candidate { entity, holder: format!("bucket {}", row.name), corrections });
    }
    Ok(candidates)
}

/// The restricted users and roles among the owners of buckets with ACLs.
async fn of_acl_owners(
    catalog: &dyn Catalog,
    owners: &BTreeSet<UserId>,
) -> Result<Vec<Candidate>, Error> {
    let mut candidates = Vec::new();
    for id in owners {
        let (rules, _) = queries::user_rules(catalog, STALE, *id).await?;
        let user = queries::user(catalog, STALE, *id).await?;
        let Some(user) = user.filter(|_| rules.needs_grants()) else { continue };

        let (holder, entity) = match role::of_user(&user.name) {
            Some(name) => (format!("role {name}"), Entity::Role(name.to_owned())),
            None => (format!("user {}", user.name), Entity::UserPolicy(user.name.clone())),
        };
        candidates.push(Candidate { entity, holder, corrections: vec![OWNERSHIP] });
    }
    Ok(candidates)
}

async fn of_identities(
    catalog: &dyn Catalog,
    status: &ClusterStatus,
) -> Result<Vec<Candidate>, Error> {
    let has_remotes = !region_clients::all(catalog, STALE).await?.is_empty();
    let mut candidates = Vec::new();
    let mut add = |holder: String, entity: Entity, text: &str| {
        let Ok(policy) = Policy::parse_of_user(text) else { return };
        let mut corrections = of_conditions(&policy);

        // No role trusts another one, so a role never obtains a session.
        let calls_sts = !matches!(entity, Entity::Role(_));
        if calls_sts && STS_ACTIONS.iter().any(|action| policy.may_deny_sts(action)) {
            corrections.push(STS);
        }
        if policy.denies_apart_from(VIEW, OPERATE) {
            corrections.push(VIEWING);
        }
        if has_remotes && needs_pass_role(&policy) {
            corrections.push(RULES);
        }
        candidates.push(Candidate { entity, holder, corrections });
    };

    for user in directory::users(catalog).await? {
        let (rules, _) = queries::user_rules(catalog, STALE, user.id).await?;
        let Some(name) = role::of_user(&user.name) else {
            add(format!("user {}", user.name), Entity::UserPolicy(user.name), &rules.policy);
            continue;
        };

        // The user of a deleted role keeps a policy that nothing uses.
        if !queries::roles(catalog, STALE, Some(name.to_owned())).await?.is_empty() {
            add(format!("role {name}"), Entity::Role(name.to_owned()), &rules.policy);
        }
    }

    for group in queries::user_groups(catalog, STALE).await? {
        if group.name != QUARANTINE_GROUP {
            add(format!("group {}", group.name), Entity::Group(group.name), &group.policy);
        }
    }

    if status.command_level >= IDENTITY_LEVEL {
        for key in directory::keys(catalog, None).await? {
            add(
                format!("access key {}", key.access_key),
                Entity::Key(key.access_key),
                &key.limits.policy,
            );
        }
    }
    Ok(candidates)
}

fn needs_pass_role(policy: &Policy) -> bool {
    let has_every_permission = policy.has_only_plain_grants() && policy.may_allow("s3:*");

    policy.may_allow("s3:PutReplicationConfiguration")
        && !has_every_permission
        && !policy.may_allow(PASS_ROLE)
}

fn of_conditions(policy: &Policy) -> Vec<&'static str> {
    let tags = policy.depends_on("s3:PutObject", is_tag_key);
    let source = policy.depends_on("s3:PutObject", |key| key == "s3:x-amz-copy-source");
    let kms_key = policy.depends_on("s3:PutObject", |key| key == KMS_KEY_ID);
    let operators = policy.has_corrected_conditions();
    let tagging =
        COPY_ACTIONS.iter().any(|(of_tags, of_data)| policy.denies_apart_from(of_tags, of_data));

    let corrections = [
        (tags, TAGS),
        (tagging, TAGGING),
        (source, SOURCE),
        (kms_key, KMS_KEY),
        (operators, OPERATORS),
    ];
    corrections.into_iter().filter_map(|(applies, text)| applies.then_some(text)).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use serde_json::json;
    use vaultaire_proto::command::NewBucket;
    use vaultaire_proto::command::changes::UserRulesChange;
    use vaultaire_proto::local_catalog::LocalCatalog;
    use vaultaire_proto::settle::settle_bucket;
    use vaultaire_proto::{BucketName, Clock, Command, GroupId, Operation, Response, TimeMs};
    use vaultaire_router::request_id;

    use super::*;

    #[derive(Debug)]
    struct FixedClock;

    impl Clock for FixedClock {
        fn now(&self) -> TimeMs {
            TimeMs(1)
        }
    }

    async fn commit(catalog: &LocalCatalog, operation: Operation) -> Response {
        let request = request_id::fresh();
        let command = Command { group: GroupId::CONTROL, request, not_after: TimeMs(2), operation };
        let response = catalog.commit(command).await.unwrap();
        if let Response::Bucket(row) = &response {
            settle_bucket(catalog, row.clone()).await.unwrap();
        }
        response
    }

    fn deny(resource: &str) -> String {
        json!({"Statement": {"Effect": "Deny", "Action": "*", "Resource": resource}}).to_string()
    }

    fn group(name: &str, policy: String) -> Operation {
        Operation::ChangeUserRules(UserRulesChange::PutGroup { name: name.to_owned(), policy })
    }

    #[test]
    fn a_deny_of_tagging_is_affected_unless_it_already_stopped_the_copy() {
        for (action, is_affected) in [("s3:*Tagging", true), ("s3:Put*", false), ("s3:*", false)] {
            let text = json!({"Statement": {"Effect": "Deny", "Action": action, "Resource": "*"}});
            let policy = Policy::parse_of_user(&text.to_string()).unwrap();
            assert_eq!(of_conditions(&policy).contains(&TAGGING), is_affected, "{action}");
        }
    }

    #[tokio::test]
    async fn an_affected_policy_is_named_until_it_is_set_after_the_upgrade() {
        let catalog = LocalCatalog::new(1, Arc::new(FixedClock));
        let run = async |operation| commit(&catalog, operation).await;
        run(Operation::RaiseCommandLevel { command_level: IDENTITY_LEVEL }).await;
        run(group("unaffected", deny("arn:aws:s3:::data/*"))).await;

        let Response::User(ann) = run(Operation::CreateUser { name: "ann".into() }).await else {
            panic!("no user")
        };
        let new = NewBucket::plain(BucketName::parse("data").unwrap(), ann.id, String::new());
        let Response::Bucket(row) = run(Operation::CreateBucket(new)).await else {
            panic!("no bucket")
        };

        let public =
            json!({"Effect": "Allow", "Principal": "*", "Action": "s3:*", "Resource": "*"});
        let policy = json!({"Statement": public}).to_string();
        let of_ann = UserRulesChange::UserPolicy { user: ann.id, policy: deny("*") };
        let affected = [
            ("bucket data", Operation::SetPolicy { bucket: row.id, policy }),
            ("user ann", Operation::ChangeUserRules(of_ann)),
            ("group guests", group("guests", deny("*"))),
        ];
        for (_, set) in affected.clone() {
            run(set).await;
        }

        let warnings = async |restrict_buckets| {
            let default = PublicAccessBlock { restrict_buckets, ..PublicAccessBlock::default() };
            let buckets = vec![Bucket { has_policy: true, ..row.clone() }];
            find(&catalog, buckets, &BTreeSet::from([ann.id]), default).await.unwrap()
        };
        let found = warnings(false).await;
        assert_eq!(found.len(), 3);
        assert!(found[2].contains("user ann") && found[2].contains(OWNERSHIP), "{found:?}");

        run(Operation::RaiseCommandLevel { command_level: EVALUATOR_LEVEL }).await;
        for (holder, set) in affected {
            assert!(warnings(true).await[0].contains(holder), "{holder}");
            run(set).await;
        }
        assert_eq!(warnings(true).await, Vec::<String>::new());
    }
}
