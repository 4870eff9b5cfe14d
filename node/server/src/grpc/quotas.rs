//! The quota service.

use tonic::Request;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::status::Reply;
use vaultaire_proto::row::quota::Quota;

use crate::admin::quota_service_server::QuotaService;
use crate::admin::{self, GetQuotaRequest, GetQuotaResponse, SetQuotaRequest, SetQuotaResponse};
use crate::grpc::call::Call;
use crate::grpc::{Handler, access, buckets, names};
use crate::operator::context::AdminContext;
use crate::operator::quotas::{self, QuotaOwner};

#[tonic::async_trait]
impl QuotaService for Handler {
    async fn get_quota(&self, request: Request<GetQuotaRequest>) -> Reply<GetQuotaResponse> {
        let name = &request.get_ref().name;
        let quota = async { to_proto(&self.ctx, name, &owner(&self.ctx, name).await?).await };
        let quota = quota.await.map(|quota| GetQuotaResponse { quota: Some(quota) });
        Call::read("GetQuota").answer(quota)
    }

    async fn set_quota(&self, request: Request<SetQuotaRequest>) -> Reply<SetQuotaResponse> {
        let request = request.into_inner();
        Call::change("SetQuota", &request.name, "").answer(set(&self.ctx, &request).await)
    }
}

async fn set(ctx: &AdminContext, request: &SetQuotaRequest) -> Result<SetQuotaResponse, Error> {
    let owner = owner(ctx, &request.name).await?;
    let quota = Quota { size_bytes: request.size_bytes_max, objects: request.objects_max };
    quotas::set(ctx, &owner, quota).await?;
    let quota = to_proto(ctx, &request.name, &owner).await?;
    Ok(SetQuotaResponse { quota: Some(quota) })
}

async fn owner(ctx: &AdminContext, name: &str) -> Result<QuotaOwner, Error> {
    match name.starts_with(names::USERS) {
        true => Ok(QuotaOwner::User(access::user(ctx, name).await?)),
        false => Ok(QuotaOwner::Bucket(buckets::find(ctx, name).await?)),
    }
}

async fn to_proto(
    ctx: &AdminContext,
    name: &str,
    owner: &QuotaOwner,
) -> Result<admin::Quota, Error> {
    let (quota, usage) = quotas::read(ctx.proposer.catalog(), owner).await?;
    Ok(admin::Quota {
        name: name.to_owned(),
        size_bytes_max: quota.size_bytes,
        objects_max: quota.objects,
        size_bytes: usage.size_bytes,
        objects: usage.objects,
    })
}
