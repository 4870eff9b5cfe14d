//! Reads and sets the quotas of buckets and users, and reports their usage. The shards enforce quotas
//! (`vaultaire_proto::quota`), and the worker in `warnings` reports those that are nearly used up.

pub mod warnings;

use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::changes::{BucketChange, UserRulesChange};
use vaultaire_proto::quota::share_out;
use vaultaire_proto::row::quota::Quota;
use vaultaire_proto::row::{Bucket, BucketPhase};
use vaultaire_proto::settle::settle_bucket;
use vaultaire_proto::{BucketName, Catalog, Consistency, Operation, UserId};
use vaultaire_runtime::admin::{
    self, GetQuotaRequest, GetQuotaResponse, SetQuotaRequest, SetQuotaResponse,
};
use vaultaire_runtime::grpc::control::ControlPlane;
use vaultaire_runtime::grpc::handler::{Effect, reads};
use vaultaire_runtime::grpc::names;
use vaultaire_runtime::handlers;

const FRESH: Consistency = Consistency::Linearizable;

handlers! {
    context: ControlPlane;
    GetQuotaRequest => get, reads;
    SetQuotaRequest => set, |request| Effect::on(&request.name);
}

async fn get(ctx: &ControlPlane, request: GetQuotaRequest) -> Result<GetQuotaResponse, Error> {
    let owner = owner(ctx, &request.name).await?;
    Ok(GetQuotaResponse { quota: Some(to_proto(ctx, &request.name, &owner).await?) })
}

async fn set(ctx: &ControlPlane, request: SetQuotaRequest) -> Result<SetQuotaResponse, Error> {
    let owner = owner(ctx, &request.name).await?;
    let quota = Quota { size_bytes: request.size_bytes_max, objects: request.objects_max };
    replace(ctx, &owner, quota).await?;
    let quota = to_proto(ctx, &request.name, &owner).await?;
    Ok(SetQuotaResponse { quota: Some(quota) })
}

async fn owner(ctx: &ControlPlane, name: &str) -> Result<QuotaOwner, Error> {
    match name.starts_with(names::USERS) {
        true => Ok(QuotaOwner::User(names::find_user(&ctx.proposer, name).await?)),
        false => Ok(QuotaOwner::Bucket(names::find_bucket(&ctx.proposer, name).await?)),
    }
}

async fn to_proto(
    ctx: &ControlPlane,
    name: &str,
    owner: &QuotaOwner,
) -> Result<admin::Quota, Error> {
    let (quota, usage) = read(ctx.proposer.catalog(), owner).await?;
    Ok(admin::Quota {
        name: name.to_owned(),
        size_bytes_max: quota.size_bytes,
        objects_max: quota.objects,
        size_bytes: usage.size_bytes,
        objects: usage.objects,
    })
}

/// The bucket or user that a quota applies to.
#[derive(Clone, Debug)]
pub enum QuotaOwner {
    Bucket(Bucket),
    /// All buckets of a user together.
    User(UserId),
}

/// The stored bytes and objects that count towards a quota.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    pub size_bytes: u64,
    pub objects: u64,
}

impl Usage {
    pub fn plus(self, other: Self) -> Self {
        Self {
            size_bytes: self.size_bytes.saturating_add(other.size_bytes),
            objects: self.objects.saturating_add(other.objects),
        }
    }

    /// How much of a quota is used: the fuller of its two limits counts. None: it has no limit.
    pub fn percent_of(self, quota: Quota) -> Option<u64> {
        let part = |used: u64, limit: Option<u64>| {
            let percent = u128::from(used) * 100 / u128::from(limit?.max(1));
            Some(u64::try_from(percent).unwrap_or(u64::MAX))
        };
        part(self.size_bytes, quota.size_bytes).max(part(self.objects, quota.objects))
    }
}

/// The usage of a bucket, summed over all shards.
pub async fn usage(catalog: &dyn Catalog, bucket: &Bucket) -> Result<Usage, Error> {
    let mut sum = Usage::default();
    for shard in vaultaire_proto::shard_commands::shards(catalog) {
        if let Some(row) = queries::shard_bucket(catalog, FRESH, shard, bucket.id).await? {
            sum = sum.plus(Usage { size_bytes: row.size_bytes, objects: row.objects });
        }
    }
    Ok(sum)
}

/// Every bucket of a user.
pub async fn buckets_of(catalog: &dyn Catalog, owner: UserId) -> Result<Vec<Bucket>, Error> {
    let (mut found, mut after) = (Vec::new(), None::<BucketName>);
    loop {
        let (owner, prefix) = (Some(owner), String::new());
        let page = queries::buckets_of(catalog, FRESH, owner, after, prefix, queries::PAGE).await?;
        let Some(last) = page.last() else { return Ok(found) };
        after = Some(last.name.clone());
        found.extend(page.into_iter().filter(|row| row.phase != BucketPhase::Deleted));
    }
}

pub async fn quota_of_user(catalog: &dyn Catalog, user: UserId) -> Result<Quota, Error> {
    let (rules, _) = queries::user_rules(catalog, FRESH, user).await?;
    Ok(rules.quota)
}

/// The quota of a bucket or a user, and what is stored under it.
pub async fn read(catalog: &dyn Catalog, owner: &QuotaOwner) -> Result<(Quota, Usage), Error> {
    match owner {
        QuotaOwner::Bucket(bucket) => {
            let extras = queries::bucket_extras(catalog, FRESH, bucket.id).await?;
            Ok((extras.quota, usage(catalog, bucket).await?))
        }
        QuotaOwner::User(user) => {
            let mut sum = Usage::default();
            for bucket in buckets_of(catalog, *user).await? {
                sum = sum.plus(usage(catalog, &bucket).await?);
            }
            Ok((quota_of_user(catalog, *user).await?, sum))
        }
    }
}

/// Replaces a quota. Returns once every shard has its share of it.
pub async fn replace(ctx: &ControlPlane, owner: &QuotaOwner, quota: Quota) -> Result<(), Error> {
    let catalog = ctx.proposer.catalog();
    match owner {
        QuotaOwner::Bucket(bucket) => {
            let change = BucketChange::Quota(quota);
            let change = Operation::ChangeBucket { bucket: bucket.id, change };
            ctx.propose(&format!("bucket {}", bucket.name), change).await?;
            if let Some(row) = queries::bucket_by_id(catalog, FRESH, bucket.id).await? {
                settle_bucket(catalog, row).await?;
            }
        }
        QuotaOwner::User(user) => {
            let change = UserRulesChange::UserQuota { user: *user, quota };
            ctx.propose("the user's quota", Operation::ChangeUserRules(change)).await?;
            // One redistribution among the shards covers all buckets of the user.
            if let Some(bucket) = buckets_of(catalog, *user).await?.first() {
                share_out(catalog, bucket.id).await?;
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_fuller_of_two_limits_counts() {
        let usage = Usage { size_bytes: 83, objects: 9 };
        let percent = |size_bytes, objects| usage.percent_of(Quota { size_bytes, objects });
        assert_eq!(percent(Some(100), None), Some(83));
        assert_eq!(percent(Some(100), Some(10)), Some(90));
        assert_eq!(percent(Some(0), None), Some(8300));
        assert_eq!(percent(None, None), None);
    }
}
