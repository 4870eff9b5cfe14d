//! The evacuation service.

use std::collections::BTreeMap;
use std::sync::Arc;

use tonic::Request;
use vaultaire_cluster::error::Error;
use vaultaire_cluster::status::Reply;
use vaultaire_proto::command::VersionSelector;
use vaultaire_proto::{BackendId, BucketId, ObjectKey, VersionId};

use crate::admin::evacuation_service_server::EvacuationService;
use crate::admin::{
    self, KeepBytesRequest, KeepBytesResponse, ListEvacueesRequest, ListEvacueesResponse,
    MoveBackupsRequest, MoveBackupsResponse, MoveEvacueesRequest, MoveEvacueesResponse,
    PlanEvacuationRequest, PlanEvacuationResponse, RestoreEvacueesRequest, RestoreEvacueesResponse,
};
use crate::grpc::call::Call;
use crate::grpc::{Handler, archives, buckets, names, tiers};
use crate::operator::backups;
use crate::operator::context::AdminContext;
use crate::operator::evacuation::{
    self, Cursor, Evacuation, Evacuee, MoveResult, NamedVersion, TierBackends, backend_names,
};
use crate::workers::transitions::moving::blobs_of;

/// The most versions that one call moves.
const VERSIONS_MAX: usize = 2000;

#[tonic::async_trait]
impl EvacuationService for Handler {
    async fn plan_evacuation(
        &self,
        request: Request<PlanEvacuationRequest>,
    ) -> Reply<PlanEvacuationResponse> {
        Call::read("PlanEvacuation").answer(plan(&self.ctx, request.get_ref()).await)
    }

    async fn keep_bytes(&self, request: Request<KeepBytesRequest>) -> Reply<KeepBytesResponse> {
        let request = request.into_inner();
        let subject = format!("{} {}", request.tier, if request.kept { "kept" } else { "let go" });
        let call = Call::change("KeepBytes", &subject, "");
        let kept = async {
            let tier = names::within(names::TIERS, &request.tier)?;
            evacuation::keep_bytes(&self.ctx, tier, request.kept).await
        };
        call.answer(kept.await.map(|()| KeepBytesResponse {}))
    }

    async fn list_evacuees(
        &self,
        request: Request<ListEvacueesRequest>,
    ) -> Reply<ListEvacueesResponse> {
        Call::read("ListEvacuees").answer(list(&self.ctx, request.get_ref()).await)
    }

    async fn move_evacuees(
        &self,
        request: Request<MoveEvacueesRequest>,
    ) -> Reply<MoveEvacueesResponse> {
        let request = request.into_inner();
        Call::read("MoveEvacuees").answer(move_versions(&self.ctx, request).await)
    }

    async fn restore_evacuees(
        &self,
        request: Request<RestoreEvacueesRequest>,
    ) -> Reply<RestoreEvacueesResponse> {
        let request = request.into_inner();
        let restored = async {
            self.ctx.ensure_groups()?;
            let speed = archives::speed(&request.speed)?;
            let versions = named_versions(&request.versions)?;
            evacuation::restore_all(&self.ctx, versions, (request.days, speed)).await
        };
        let restored = restored.await.map(|requested| RestoreEvacueesResponse { requested });
        Call::read("RestoreEvacuees").answer(restored)
    }

    async fn move_backups(
        &self,
        request: Request<MoveBackupsRequest>,
    ) -> Reply<MoveBackupsResponse> {
        let MoveBackupsRequest { from, to } = request.into_inner();
        let call = Call::change("MoveBackups", &from, "");
        let moved = async {
            self.ctx.ensure_groups()?;
            let (from, to) = (tiers::named(&self.ctx, &from)?, tiers::named(&self.ctx, &to)?);
            backups::move_all(&self.ctx, &from, &to).await
        };
        call.answer(moved.await.map(|moved| MoveBackupsResponse { moved }))
    }
}

async fn plan(
    ctx: &AdminContext,
    request: &PlanEvacuationRequest,
) -> Result<PlanEvacuationResponse, Error> {
    ctx.ensure_groups()?;
    ctx.refresh_targets().await?;
    let (from, to) = (tiers::named(ctx, &request.from)?, tiers::named(ctx, &request.to)?);
    if from == to {
        return Err(Error::Usage(format!("everything in {from} is there already")));
    }
    if ctx.targets.takes_new_objects(&from) {
        return Err(Error::Unmet(format!(
            "new objects still go to {from}: take {from} out of `write_to` in every node's configuration, and leave {to} there; then restart the nodes one after the other"
        )));
    }
    if tiers::archives(ctx).await?.contains(&to) {
        return Err(Error::Unmet(format!(
            "{to} is an archive, where nothing can be read back: choose a tier that answers at once"
        )));
    }
    let fits = ctx.targets.choose_in_tier(&ctx.registry, &to, &[], Default::default());
    fits.map_err(|unfit| Error::Unmet(unfit.to_string()))?;
    evacuation::plan(ctx, (&from, &to), archives::speed(&request.speed)?).await
}

async fn list(
    ctx: &AdminContext,
    request: &ListEvacueesRequest,
) -> Result<ListEvacueesResponse, Error> {
    ctx.ensure_groups()?;
    let tier = TierBackends::of(ctx, names::within(names::TIERS, &request.tier)?).await?;
    let cursor = Cursor::parse(&request.page_token).ok_or_else(buckets::bad_token)?;
    let (versions, next) = evacuation::list(ctx, &tier, cursor).await?;
    let names = backend_names(ctx).await?;
    Ok(ListEvacueesResponse {
        versions: versions.iter().map(|one| to_proto(ctx, one, &names)).collect(),
        next_page_token: next.map_or_else(String::new, |next| next.to_text()),
    })
}

async fn move_versions(
    ctx: &Arc<AdminContext>,
    request: MoveEvacueesRequest,
) -> Result<MoveEvacueesResponse, Error> {
    ctx.ensure_groups()?;
    let to = tiers::named(ctx, &request.to)?;
    let speed = archives::speed(&request.speed)?;
    let versions = named_versions(&request.versions)?;
    let results = Evacuation { ctx: Arc::clone(ctx), to, speed }.move_all(versions).await?;
    let names = backend_names(ctx).await?;
    let mut answer = MoveEvacueesResponse::default();
    for (place, result) in (0..).zip(results) {
        match result {
            MoveResult::Arrived(evacuee) => answer.arrived.push(to_proto(ctx, &evacuee, &names)),
            MoveResult::Gone => answer.gone.push(place),
            MoveResult::Waits(Some(why)) if answer.problem.is_empty() => answer.problem = why,
            MoveResult::Waits(_) => {}
        }
    }
    Ok(answer)
}

/// Reads the names of versions that one call is about.
fn named_versions(evacuees: &[admin::Evacuee]) -> Result<Vec<NamedVersion>, Error> {
    if evacuees.len() > VERSIONS_MAX {
        return Err(Error::Usage(format!("one call takes {VERSIONS_MAX} versions at most")));
    }
    let named = evacuees.iter().map(|evacuee| {
        let key = ObjectKey::parse(&evacuee.key);
        let key = key.map_err(|invalid| Error::Usage(invalid.to_string()))?;
        let id = VersionId::parse(&evacuee.version_id)
            .map_err(|_| Error::Usage("that is no version id".to_owned()))?;
        let selector = if evacuee.null { VersionSelector::Null } else { VersionSelector::Id(id) };
        Ok(NamedVersion { bucket: BucketId(evacuee.bucket_id), key, selector, id })
    });
    named.collect()
}

fn to_proto(
    ctx: &AdminContext,
    evacuee: &Evacuee,
    names: &BTreeMap<BackendId, String>,
) -> admin::Evacuee {
    let Evacuee { bucket, key, version } = evacuee;
    let cluster = ctx.proposer.catalog().cluster().cluster;
    let parts = blobs_of(version.clone()).into_iter().map(|blob| admin::StoredBytes {
        size_bytes: blob.size_bytes,
        crc64nvme: blob.crc64nvme,
        copies: blob
            .copies
            .iter()
            .map(|copy| admin::StoredCopy {
                backend_id: copy.backend.0,
                backend: names.get(&copy.backend).cloned().unwrap_or_default(),
                key: copy.key.backend_key(cluster).to_string(),
            })
            .collect(),
    });
    admin::Evacuee {
        bucket: format!("{}{}", names::BUCKETS, bucket.name),
        bucket_id: bucket.id.0,
        key: key.as_str().to_owned(),
        version_id: version.id.to_string(),
        null: version.null,
        size_bytes: version.size_bytes,
        etag: version.etag.to_string(),
        parts: parts.collect(),
    }
}
