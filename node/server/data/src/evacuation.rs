//! Admin calls for an evacuation, which moves all data out of a tier. `stored` keeps the operation in the catalog, and
//! its `worker` moves one page of versions (`evacuees`) at a time. Callers can also move the pages themselves. The
//! source tier keeps the former copies and the catalog records them, so the manifest that lists them can be written
//! after the moves.

pub mod evacuees;
mod plan;
mod refills;
pub mod stored;
pub mod worker;

use std::collections::BTreeMap;
use std::sync::Arc;

use vaultaire_cluster::error::Error;
use vaultaire_proto::object::Location;
use vaultaire_proto::object::selector::VersionSelector;
use vaultaire_proto::{BackendId, BucketId, ObjectKey, VersionId};
use vaultaire_runtime::admin::{
    self, FinishEvacuationRequest, GetEvacuationRequest, KeepBytesRequest, KeepBytesResponse,
    ListEvacuatedVersionsRequest, ListEvacuatedVersionsResponse, ListEvacueesRequest,
    ListEvacueesResponse, MoveBackupsRequest, MoveBackupsResponse, MoveEvacueesRequest,
    MoveEvacueesResponse, PlanEvacuationRequest, PlanEvacuationResponse, RestoreEvacueesRequest,
    RestoreEvacueesResponse, StartEvacuationRequest,
};
use vaultaire_runtime::grpc::handler::{Effect, reads};
use vaultaire_runtime::grpc::{names, pages};
use vaultaire_runtime::handlers;

use crate::evacuation::evacuees::{
    Cursor, Evacuation, Evacuee, MoveResult, NamedVersion, TierBackends, backend_names,
};
use crate::tiers::mover::version_move::blobs_of;
use crate::tiers::{TiersContext, transfer};
use crate::{archives, backup};

/// The most versions that one call moves.
const VERSIONS_MAX: usize = 2000;

handlers! {
    context: TiersContext;
    PlanEvacuationRequest => plan, reads;
    StartEvacuationRequest => start, |request| Effect::on(&request.from).running_again();
    GetEvacuationRequest => get, reads;
    ListEvacuatedVersionsRequest => list_evacuated, reads;
    FinishEvacuationRequest => finish, |request| Effect::on(&names::operation_of_evacuation(request.id));
    KeepBytesRequest => keep_bytes, |request| {
        Effect::on(&format!("{} {}", request.tier, if request.kept { "kept" } else { "let go" }))
    };
    ListEvacueesRequest => list, reads;
    MoveEvacueesRequest => move_versions, |request| Effect::on(&request.to).in_batches();
    RestoreEvacueesRequest => restore_versions, |request| Effect::on(&request.speed).in_batches();
    MoveBackupsRequest => move_backups, |request| Effect::on(&request.from);
}

async fn start(
    ctx: &TiersContext,
    request: StartEvacuationRequest,
) -> Result<admin::Evacuation, Error> {
    let (from, to) = checked_tiers(ctx, &request.from, &request.to).await?;
    archives::speed(&request.speed)?;

    stored::start(ctx, StartEvacuationRequest { from, to, ..request }).await
}

async fn get(
    ctx: &TiersContext,
    request: GetEvacuationRequest,
) -> Result<admin::Evacuation, Error> {
    stored::get(&ctx.proposer, request.id).await
}

async fn finish(
    ctx: &TiersContext,
    request: FinishEvacuationRequest,
) -> Result<admin::Evacuation, Error> {
    stored::finish(&ctx.control, request.id).await
}

async fn list_evacuated(
    ctx: &TiersContext,
    request: ListEvacuatedVersionsRequest,
) -> Result<ListEvacuatedVersionsResponse, Error> {
    ctx.control.ensure_groups()?;
    let evacuation = stored::get(&ctx.proposer, request.id).await?;
    stored::ensure_moved(&evacuation)?;

    let cursor = Cursor::parse(&request.page_token).ok_or_else(pages::bad_token)?;
    let from = TierBackends::of(&ctx.proposer, &evacuation.from).await?;
    let to = TierBackends::of(&ctx.proposer, &evacuation.to).await?;
    let (versions, next) = evacuees::list(ctx, &to, cursor).await?;
    let former = evacuees::former_copies(ctx, &from, &versions).await?;

    let names = backend_names(ctx).await?;
    let mut moved = Vec::new();
    for (version, of_parts) in versions.iter().zip(former) {
        if of_parts.iter().all(Vec::is_empty) {
            continue;
        }

        let mut version = to_proto(ctx, version, &names);
        for (part, copies) in version.parts.iter_mut().zip(of_parts) {
            part.former_copies = stored_copies(ctx, &copies, &names);
        }
        moved.push(version);
    }

    let next_page_token = next.map_or_else(String::new, |next| next.to_text());
    Ok(ListEvacuatedVersionsResponse { versions: moved, next_page_token })
}

async fn keep_bytes(
    ctx: &TiersContext,
    request: KeepBytesRequest,
) -> Result<KeepBytesResponse, Error> {
    evacuees::keep_bytes(&ctx.control, names::within(names::TIERS, &request.tier)?, request.kept)
        .await?;
    Ok(KeepBytesResponse {})
}

async fn restore_versions(
    ctx: &Arc<TiersContext>,
    request: RestoreEvacueesRequest,
) -> Result<RestoreEvacueesResponse, Error> {
    ctx.control.ensure_groups()?;
    let speed = archives::speed(&request.speed)?;
    let versions = named_versions(&request.versions)?;
    let requested = evacuees::restore_all(ctx, versions, (request.days, speed)).await?;
    Ok(RestoreEvacueesResponse { requested })
}

async fn move_backups(
    ctx: &TiersContext,
    request: MoveBackupsRequest,
) -> Result<MoveBackupsResponse, Error> {
    ctx.control.ensure_groups()?;
    let (from, to) =
        (names::tier(&ctx.targets, &request.from)?, names::tier(&ctx.targets, &request.to)?);
    Ok(MoveBackupsResponse {
        moved: backup::stored::move_all(&ctx.proposer, &ctx.registry, &from, &to).await?,
    })
}

async fn plan(
    ctx: &TiersContext,
    request: PlanEvacuationRequest,
) -> Result<PlanEvacuationResponse, Error> {
    let (from, to) = checked_tiers(ctx, &request.from, &request.to).await?;
    let planned = plan::make(ctx, (&from, &to), archives::speed(&request.speed)?).await?;

    Ok(PlanEvacuationResponse { refilled_by: refills::describe(ctx, &from).await?, ..planned })
}

/// The names of two tiers, if the first can be emptied into the second.
async fn checked_tiers(
    ctx: &TiersContext,
    from: &str,
    to: &str,
) -> Result<(String, String), Error> {
    ctx.control.ensure_groups()?;
    ctx.backend_sync.catch_up(&ctx.proposer).await?;
    let from = names::tier(&ctx.targets, from)?;
    let to = names::tier(&ctx.targets, to)?;

    if from == to {
        return Err(Error::Usage(format!("everything in {from} is there already")));
    }
    if ctx.targets.takes_new_objects(&from) {
        return Err(Error::Unmet(format!(
            "new objects still go to {from}: remove {from} from `write_to` in every node's \
             configuration, and keep {to}; then restart the nodes one at a time"
        )));
    }
    if transfer::archives(&ctx.proposer).await?.contains(&to) {
        return Err(Error::Unmet(format!(
            "{to} is an archive, so copies cannot be read back: choose a tier that needs no restore"
        )));
    }
    let fits = ctx.targets.choose_in_tier(&ctx.registry, &to, &[], Default::default());
    fits.map_err(|unfit| Error::Unmet(unfit.to_string()))?;
    Ok((from, to))
}

async fn list(
    ctx: &TiersContext,
    request: ListEvacueesRequest,
) -> Result<ListEvacueesResponse, Error> {
    ctx.control.ensure_groups()?;
    let tier = TierBackends::of(&ctx.proposer, names::within(names::TIERS, &request.tier)?).await?;
    let cursor = Cursor::parse(&request.page_token).ok_or_else(pages::bad_token)?;
    let (versions, next) = evacuees::list(ctx, &tier, cursor).await?;
    let names = backend_names(ctx).await?;
    Ok(ListEvacueesResponse {
        versions: versions.iter().map(|one| to_proto(ctx, one, &names)).collect(),
        next_page_token: next.map_or_else(String::new, |next| next.to_text()),
    })
}

async fn move_versions(
    ctx: &Arc<TiersContext>,
    request: MoveEvacueesRequest,
) -> Result<MoveEvacueesResponse, Error> {
    ctx.control.ensure_groups()?;
    let to = names::tier(&ctx.targets, &request.to)?;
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

/// Parses the versions that a request names.
fn named_versions(evacuees: &[admin::Evacuee]) -> Result<Vec<NamedVersion>, Error> {
    if evacuees.len() > VERSIONS_MAX {
        return Err(Error::Usage(format!("one call takes {VERSIONS_MAX} versions at most")));
    }
    let named = evacuees.iter().map(|evacuee| {
        let key = ObjectKey::parse(&evacuee.key);
        let key = key.map_err(|invalid| Error::Usage(invalid.to_string()))?;
        let id = VersionId::parse(&evacuee.version_id)
            .map_err(|_| Error::Usage("invalid version id".to_owned()))?;
        let selector = if evacuee.null { VersionSelector::Null } else { VersionSelector::Id(id) };
        Ok(NamedVersion { bucket: BucketId(evacuee.bucket_id), key, selector, id })
    });
    named.collect()
}

fn to_proto(
    ctx: &TiersContext,
    evacuee: &Evacuee,
    names: &BTreeMap<BackendId, String>,
) -> admin::Evacuee {
    let Evacuee { bucket, key, version } = evacuee;
    let parts = blobs_of(version.clone()).into_iter().map(|blob| admin::StoredBytes {
        size_bytes: blob.size_bytes,
        crc64nvme: blob.crc64nvme,
        copies: stored_copies(ctx, &blob.copies, names),
        former_copies: Vec::new(),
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

fn stored_copies(
    ctx: &TiersContext,
    copies: &[Location],
    names: &BTreeMap<BackendId, String>,
) -> Vec<admin::StoredCopy> {
    let cluster = ctx.proposer.catalog().cluster().cluster;
    let stored = copies.iter().map(|copy| admin::StoredCopy {
        backend_id: copy.backend.0,
        backend: names.get(&copy.backend).cloned().unwrap_or_default(),
        key: copy.key.backend_key(cluster).to_string(),
    });
    stored.collect()
}
