//! Warns about replication rules that were probably forgotten. Replicas are not forwarded, so among regions that all
//! accept writes, each has to replicate to every other.

use std::collections::{BTreeMap, BTreeSet};

use vaultaire_cluster::error::Error;
use vaultaire_data::region_clients;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::replication::{self, RecoveryPointNote};
use vaultaire_proto::{Catalog, Consistency, GroupId};
use vaultaire_runtime::admin::ReplicationLink;

const STALE: Consistency = Consistency::Stale;

/// The regions that one bucket replicates to and from, by the names of their remotes.
#[derive(Default)]
struct Directions<'a> {
    to: BTreeSet<&'a str>,
    from: BTreeSet<&'a str>,
}

/// Warnings about the buckets of `links`.
pub async fn missing(
    catalog: &dyn Catalog,
    links: &[ReplicationLink],
    notes: &[RecoveryPointNote],
) -> Result<Vec<String>, Error> {
    let mut remotes = region_clients::all(catalog, STALE).await?;
    remotes.retain(|remote| remote.foreign_region.is_none());

    let mut buckets = BTreeMap::<&str, Directions<'_>>::new();
    for link in links.iter().filter(|link| !link.is_disabled) {
        if remotes.iter().any(|remote| remote.name == link.remote) {
            buckets.entry(&link.bucket).or_default().to.insert(&link.remote);
        }
    }

    // A sender has the name of its token, which need not be that of its remote.
    let contacts = queries::links(catalog, STALE, GroupId(1), None).await?.contacts;
    let remote_of = |sender: &str| {
        let cluster = notes.iter().find(|note| note.sender == sender)?.cluster;
        let same = contacts.iter().filter(|one| one.heard.is_some_and(|it| it.cluster == cluster));
        let mut names = same.map(|contact| contact.remote.as_str());
        names.find(|name| remotes.iter().any(|remote| remote.name == *name))
    };
    for (sender, recovery_point) in replication::recovery_points(notes) {
        let Some(bucket) = queries::bucket_by_id(catalog, STALE, recovery_point.bucket).await?
        else {
            continue;
        };
        if let Some(directions) = buckets.get_mut(bucket.name.as_str()) {
            directions.from.insert(remote_of(sender).unwrap_or(sender));
        }
    }

    Ok(buckets.iter().flat_map(|(bucket, directions)| directions.warnings(bucket)).collect())
}

impl Directions<'_> {
    fn warnings(&self, bucket: &str) -> Vec<String> {
        // Without any two-way pair, one-way replication is what was intended.
        if self.to.is_disjoint(&self.from) {
            return Vec::new();
        }

        let not_from = self.to.difference(&self.from).map(|region| {
            format!(
                "{bucket} replicates to {region}, but not from it: if clients write in {region}, \
                 run `vaultaire bucket replicate` there"
            )
        });
        let not_to = self.from.difference(&self.to).map(|region| {
            format!(
                "{bucket} replicates from {region}, but not to it, and replicas are not forwarded: \
                 if clients read in {region}, run `vaultaire bucket replicate` with `--to {region}`"
            )
        });
        not_from.chain(not_to).collect()
    }
}
