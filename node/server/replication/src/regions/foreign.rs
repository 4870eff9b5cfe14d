//! Restricts replication to third-party S3 services (foreign stores). Such a service cannot check who owns a
//! destination bucket, and the remote's credentials may reach the buckets of all tenants, so only operators may set
//! these rules. Their rules are tested here before they are set. `transfer/foreign.rs` sends the objects.

use std::time::Duration;

use tokio::time::timeout;
use vaultaire_cluster::error::Error;
use vaultaire_data::region_clients;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::replication::ReplicasSent;
use vaultaire_proto::level::FOREIGN_CONTACT_LEVEL;
use vaultaire_proto::row::Bucket;
use vaultaire_proto::row::link::Contact;
use vaultaire_proto::row::replication::{Remote, ReplicationRule};
use vaultaire_proto::{Catalog, Consistency, Operation};
use vaultaire_router::error::Error as S3Error;
use vaultaire_router::error::code::Code;
use vaultaire_router::ops::bucket_replication::as_s3_shows;
use vaultaire_runtime::grpc::names::is_plain;
use vaultaire_runtime::{admin, providers};
use vaultaire_storage::provider::Support;
use vaultaire_storage::region::foreign::ForeignStore;

use crate::regions::ReplicationContext;

const FRESH: Consistency = Consistency::Linearizable;
const REGION_LEN_MAX: usize = 64;
const PROBE_MAX: Duration = Duration::from_secs(6);

/// Rejects a client's rules for a foreign store, unless the bucket already has them: S3 replaces all rules at once, so
/// a client that changes other rules sends these back.
pub async fn check_rules_of_client(
    catalog: &dyn Catalog,
    bucket: &Bucket,
    rules: &[ReplicationRule],
) -> Result<(), S3Error> {
    let remotes = region_clients::all(catalog, FRESH).await?;
    let is_foreign = |name: &str| {
        remotes.iter().any(|remote| remote.name == name && remote.foreign_region.is_some())
    };
    let former = queries::bucket_extras(catalog, FRESH, bucket.id).await?.replication.rules;
    let former: Vec<_> = former.iter().map(as_s3_shows).collect();
    let new =
        rules.iter().find(|rule| is_foreign(&rule.remote) && !former.contains(&as_s3_shows(rule)));
    let Some(ReplicationRule { remote, destination, .. }) = new else { return Ok(()) };
    let message = format!(
        "{remote} is a plain S3 service, so only an operator can set or change rules for it: `vaultaire bucket replicate {} --to {remote} --as {destination}`. Nothing was changed.",
        bucket.name
    );
    Err(S3Error::with(Code::AccessDenied, message))
}

/// Probes the destination of a rule. Fails if every new object would be refused there.
pub async fn try_rule(
    catalog: &dyn Catalog,
    (remote, store): (&Remote, &ForeignStore),
    rule: &ReplicationRule,
) -> Result<admin::StoreDescription, Error> {
    let prefix = rule.filter.prefix.as_deref().unwrap_or_default();
    let probed = timeout(PROBE_MAX, store.probe(&rule.destination, prefix)).await;
    let known = probed.unwrap_or_else(|_| store.profile().capabilities());

    if known.encryption_header == Support::No && !remote.omits_encryption {
        let (_, exported) = queries::key_ring(catalog, FRESH).await?;
        if exported > 0 {
            let name = &remote.name;
            return Err(Error::Unmet(format!(
                "this cluster encrypts every new object, but {name} refuses server-side \
                 encryption; enable it there, or accept unencrypted replicas by repeating \
                 `vaultaire replication remote set {name}` with --no-encryption-headers; nothing was changed"
            )));
        }
    }

    Ok(providers::of_target(&known, remote))
}

/// Records in every shard whether a remote is a foreign store. Call this before setting a rule: a shard queues the
/// replicas from other regions only for a foreign store, and its first contact comes later, or never while paused.
pub async fn register(ctx: &ReplicationContext, remote: &Remote) -> Result<(), Error> {
    let catalog = ctx.proposer.catalog();
    let is_foreign = remote.foreign_region.is_some() && catalog.supports(FOREIGN_CONTACT_LEVEL);

    for shard in ctx.proposer.shards() {
        let links = queries::links(catalog, FRESH, shard, None).await?;
        if links.contact(&remote.name).is_some_and(|contact| contact.is_foreign) == is_foreign {
            continue;
        }

        let contact = Contact {
            remote: remote.name.clone(),
            guard_percent: ctx.guard_percent,
            is_foreign,
            ..Contact::default()
        };
        let record = Operation::ReplicasSent(ReplicasSent { contact, links: Vec::new() });
        ctx.proposer.commit_accepted(&remote.name, shard, record).await?;
    }
    Ok(())
}

/// Validates a remote's settings. It cannot change between a cluster and a foreign store, or tenants' existing rules
/// could reach such a store.
pub fn check_remote(remote: &Remote, others: &[Remote]) -> Result<(), Error> {
    let is_name = |region: &&String| is_plain(region, REGION_LEN_MAX);
    if let Some(region) = remote.foreign_region.as_ref().filter(|region| !is_name(region)) {
        return Err(Error::Usage(format!(
            "{region:?} is not the name of a region, such as eu-central-1"
        )));
    }
    if remote.foreign_region.is_none() && (remote.omits_encryption || remote.omits_tags) {
        return Err(Error::Usage(
            "--no-encryption-headers and --no-tags need --s3-region".to_owned(),
        ));
    }

    let name = &remote.name;
    let former = others.iter().find(|other| other.name == *name);
    match (former.map(|former| former.foreign_region.is_some()), remote.foreign_region.is_some()) {
        (Some(true), false) => Err(Error::Unmet(format!(
            "{name} is a plain S3 service; add --s3-region, or delete the remote first"
        ))),
        (Some(false), true) => Err(Error::Unmet(format!(
            "{name} is a region of Vaultaire; choose another name, or delete the remote first"
        ))),
        _ => Ok(()),
    }
}
