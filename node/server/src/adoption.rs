//! The admin calls behind `vaultaire adopt`, which adopt, list and remove adopted buckets. An adopted bucket's
//! objects stay in a source bucket at another provider, and the router serves them from there.
//!
//! These calls belong to the top layer, because they combine two features: tiering plans (`learning::adopted`) and
//! migration (`migration`). `source_bucket` validates the connection to the source bucket, and `owning` handles the
//! mode `own`, which migrates the objects into the cluster.

mod source_bucket;
pub mod owning;

use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream};
use vaultaire_cluster::catalog::commands::{Proposer, rejected};
use vaultaire_cluster::data_dir::secrets::SecretCipher;
use vaultaire_cluster::error::Error;
use vaultaire_data::buckets;
use vaultaire_migration::orders::OwnOptions;
use vaultaire_planning::learning::PlanningContext;
use vaultaire_planning::learning::adopted::ledger::AdoptionLedger;
use vaultaire_planning::learning::adopted::{Adopted, ledger, status, store, tiering, with_source};
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::changes::BucketChange;
use vaultaire_proto::row::source_bucket::AdoptionMode;
use vaultaire_proto::row::{Bucket, BucketPhase};
use vaultaire_proto::settle::settle_bucket;
use vaultaire_proto::{BucketName, Consistency, GroupId, Operation, Rejection, UserId};
use vaultaire_router::migration::Migrator;
use vaultaire_runtime::grpc::control::ControlPlane;
use vaultaire_runtime::grpc::handler::{Effect, reads};
use vaultaire_runtime::grpc::names;
use vaultaire_runtime::{admin, handlers, providers};
use vaultaire_storage::config::location::StoreLocation;
use vaultaire_storage::source_bucket::survey::Survey;

const FRESH: Consistency = Consistency::Linearizable;
const SURVEYS_AT_ONCE: usize = 16;

/// What the `adopt` commands need.
#[derive(Debug)]
pub struct AdoptionContext {
    pub proposer: Proposer,
    pub control: ControlPlane,
    pub cipher: Arc<SecretCipher>,
    pub migrator: Migrator,
    /// The locations of this node's cloud backends, which must not be adopted.
    pub stores: Vec<StoreLocation>,
    pub planning: Arc<PlanningContext>,
}

handlers! {
    context: AdoptionContext;
    AdoptBucketRequest => adopt, |request| Effect::on(&request.name);
    ListAdoptionsRequest => list, reads;
    UnadoptBucketRequest => unadopt, |request| Effect::on(&request.name);
    OrderMigrationRequest => owning::order, |request| Effect::on(&request.name);
    ListRemainingRequest => owning::remaining, reads;
    LookUpSourceObjectsRequest => owning::look_up, |request| Effect::on(&request.name);
    ResolveOutOfBandWritesRequest => owning::resolve,
        |request| Effect::on(&request.name).unless(request.decision() == admin::OutOfBandWriteDecision::Unspecified);
}

async fn adopt(
    ctx: &AdoptionContext,
    request: admin::AdoptBucketRequest,
) -> Result<admin::AdoptBucketResponse, Error> {
    ctx.control.ensure_groups()?;
    let name = names::new_bucket(&request.name).map_err(|error| match request.source_bucket {
        Some(_) => Error::Usage(format!("{error}; choose a local name with --as NAME")),
        None => error,
    })?;
    let former = former(ctx, &name, &request).await?;
    let owner = match (&request.owner, &former) {
        (Some(owner), _) => find_owner(ctx, owner).await?,
        (None, Some(former)) => former.row.owner,
        (None, None) => {
            return Err(Error::Usage("specify the bucket owner with --owner".to_owned()));
        }
    };
    if former.as_ref().is_some_and(|former| former.row.owner != owner) {
        return Err(Error::Unmet(format!(
            "bucket {name} has another owner, which cannot be changed"
        )));
    }
    let wanted = request.mode();
    let options = OwnOptions {
        keeps_originals: request.keeps_originals,
        has_exact_keys: request.has_exact_keys,
        accepts_unverified: request.accepts_unverified,
    };
    let present = former.as_ref().and_then(|former| former.row.rules.adoption);
    let mode = first_mode(&name, present.unwrap_or(AdoptionMode::ReadOnly), &request)?;
    let owns = wanted == admin::AdoptionMode::Own;
    let copies_up =
        request.planning.as_ref().is_some_and(|planning| planning.copies_up == Some(true));
    let asked =
        source_bucket::asked(ctx, former.as_ref().map(|former| &former.source_bucket), request)?;
    if (owns || mode == AdoptionMode::Shared) && !asked.azure_account.is_empty() {
        return Err(Error::Unmet(
            "an Azure container can only be served read-only; nothing was changed".to_owned(),
        ));
    }
    // An operator can stop writes and deletions even while the source bucket is unreachable.
    let only_stops = !owns
        && mode != AdoptionMode::Shared
        && former.as_ref().is_some_and(|former| former.source_bucket == asked);
    let (source_bucket, survey) = match source_bucket::find(ctx, asked.clone()).await {
        Ok((source_bucket, survey)) => (source_bucket, Ok(survey)),
        Err(why) if only_stops => (asked, Err(why)),
        Err(why) => return Err(Error::Unmet(format!("{why}; nothing was changed"))),
    };
    source_bucket::check_places(
        ctx,
        &source_bucket,
        former.as_ref().map(|former| &former.source_bucket),
    )
    .await?;
    if let Ok(survey) = &survey {
        let foreign = owning::foreign_ownership_marker(
            ctx,
            former.as_ref().map(|former| &former.row),
            survey,
        );
        if let Some(why) = foreign.filter(|_| !only_stops) {
            return Err(Error::Unmet(format!(
                "bucket {}: {why}; nothing was changed",
                source_bucket.name
            )));
        }
        if owns {
            owning::check_migratable(ctx, &source_bucket, survey).await?;
        }
        if owns && !present.is_some_and(AdoptionMode::is_owned) {
            owning::check_versioning(ctx, &name, survey).await?;
        }
    }
    let has_versions = survey.as_ref().is_ok_and(|survey| survey.versioning.as_deref() != Some(""));
    if copies_up && (mode == AdoptionMode::ReadOnly || has_versions) {
        return Err(Error::Unmet(
            "--copy-up requires --mode shared and a bucket that is known to be unversioned, \
             because the cold version would remain; nothing was changed"
                .to_owned(),
        ));
    }
    let is_rolling_back =
        matches!(mode, AdoptionMode::Returning | AdoptionMode::Closing | AdoptionMode::Clearing);
    let row = match former {
        // A rollback changes the mode by itself, so a command that repeats the mode could be refused.
        Some(former)
            if is_rolling_back
                && present == Some(mode)
                && former.source_bucket == source_bucket =>
        {
            former.row
        }
        Some(Adopted { row, .. }) => {
            let bucket = settle_bucket(ctx.proposer.catalog(), row).await?.id;
            let change = BucketChange::SourceBucket { source_bucket: source_bucket.clone(), mode };
            commit(ctx, &name, Operation::ChangeBucket { bucket, change }).await?
        }
        None => {
            let source_bucket = source_bucket.clone();
            commit(
                ctx,
                &name,
                Operation::AdoptBucket { name: name.clone(), owner, source_bucket, mode },
            )
            .await?
        }
    };
    let adopted = Adopted { row, source_bucket };
    if !owns && !mode.has_rows() {
        tiering::watch(&ctx.planning, &adopted).await?;
        return Ok(admin::AdoptBucketResponse {
            adoption: Some(shown(ctx, adopted, Some(survey)).await?),
        });
    }
    owning::change_mode(ctx, &adopted, wanted, options).await.map_err(|error| match present {
        Some(_) => error,
        None => Error::Unmet(format!("{error}. Until then bucket {name} is served read-only")),
    })?;
    let row = names::find_any_bucket(&ctx.proposer, &format!("{}{name}", names::BUCKETS)).await?;

    // Only the capabilities are reported, because the rest of the survey predates the change.
    let store = survey.ok().map(|survey| providers::of_source(&survey.capabilities));
    let adoption = shown(ctx, Adopted { row, ..adopted }, None).await?;
    Ok(admin::AdoptBucketResponse { adoption: Some(admin::Adoption { store, ..adoption }) })
}

/// The mode that a request sets immediately. Starting or rolling back a migration is left to `owning`.
fn first_mode(
    name: &BucketName,
    present: AdoptionMode,
    request: &admin::AdoptBucketRequest,
) -> Result<AdoptionMode, Error> {
    match request.mode() {
        admin::AdoptionMode::Own => Ok(present),
        _ if request.has_exact_keys => {
            Err(Error::Usage("--exact-keys needs --mode own".to_owned()))
        }
        admin::AdoptionMode::ReadOnly if present.has_rows() => {
            Err(rejected(&format!("bucket {name}"), Rejection::Owned))
        }
        _ if present.has_rows() => Ok(present),
        _ if request.accepts_unverified.is_some() => {
            Err(Error::Usage("--accept-unverified needs --mode own".to_owned()))
        }
        _ if request.keeps_originals.is_some() => {
            Err(Error::Usage("--keep-originals needs --mode own".to_owned()))
        }
        admin::AdoptionMode::ReadOnly => Ok(AdoptionMode::ReadOnly),
        admin::AdoptionMode::Shared => Ok(AdoptionMode::Shared),
        admin::AdoptionMode::Unspecified => Ok(present),
    }
}

async fn find_owner(ctx: &AdoptionContext, name: &str) -> Result<UserId, Error> {
    let name = names::user(name)?;
    let found = queries::user_by_name(ctx.proposer.catalog(), name).await?;
    found.map(|user| user.id).ok_or_else(|| {
        Error::Unmet(format!(
            "there is no user {name}; choose one from `vaultaire user list` with --owner"
        ))
    })
}

/// The existing bucket that a request changes. None: the request adopts a new bucket.
async fn former(
    ctx: &AdoptionContext,
    name: &BucketName,
    request: &admin::AdoptBucketRequest,
) -> Result<Option<Adopted>, Error> {
    let row = queries::bucket(ctx.proposer.catalog(), FRESH, name.clone()).await?;
    let Some(row) = row.filter(|row| row.phase != BucketPhase::Deleted) else {
        return match request.source_bucket {
            Some(_) => Ok(None),
            None => Err(Error::Usage(format!(
                "no bucket {name} is adopted; specify a source bucket as s3://{name}"
            ))),
        };
    };
    let Some(wanted) = &request.source_bucket else {
        return with_source(&ctx.proposer, row).await.map(Some);
    };
    // With the same name at another address, clients would silently get other objects.
    let is_same = |former: &Adopted| {
        former.source_bucket.name == *wanted
            && source_bucket::is_at(&former.source_bucket, request.url.as_deref())
    };
    let former = match row.rules.adoption {
        Some(_) => Some(with_source(&ctx.proposer, row).await?).filter(is_same),
        None => None,
    };
    let taken = || {
        Error::Unmet(format!(
            "another bucket is named {name} here; choose a different name with --as NAME"
        ))
    };
    former.map(Some).ok_or_else(taken)
}

async fn list(
    ctx: &AdoptionContext,
    request: admin::ListAdoptionsRequest,
) -> Result<admin::ListAdoptionsResponse, Error> {
    if !request.name.is_empty() {
        let row = names::find_any_bucket(&ctx.proposer, &request.name).await?;
        return Ok(admin::ListAdoptionsResponse { adoptions: vec![surveyed(ctx, row).await?] });
    }

    let mut rows = buckets::all(&ctx.proposer).await?;
    rows.retain(is_adopted);

    let looks = stream::iter(rows).map(|row| surveyed_unless_ended(ctx, row));
    let adoptions: Vec<_> = looks.buffered(SURVEYS_AT_ONCE).try_collect().await?;
    Ok(admin::ListAdoptionsResponse { adoptions: adoptions.into_iter().flatten().collect() })
}

/// None: the adoption has ended since the buckets were listed. Errors and problems of the survey may
/// then be effects of that end.
async fn surveyed_unless_ended(
    ctx: &AdoptionContext,
    row: Bucket,
) -> Result<Option<admin::Adoption>, Error> {
    let id = row.id;
    let adoption = surveyed(ctx, row).await;

    let row = queries::bucket_by_id(ctx.proposer.catalog(), FRESH, id).await?;
    if row.is_some_and(|row| is_adopted(&row)) { adoption.map(Some) } else { Ok(None) }
}

fn is_adopted(row: &Bucket) -> bool {
    row.rules.adoption.is_some() && row.phase != BucketPhase::Deleted
}

async fn surveyed(ctx: &AdoptionContext, row: Bucket) -> Result<admin::Adoption, Error> {
    let adopted = with_source(&ctx.proposer, row).await?;
    let survey = source_bucket::look_at(ctx, &adopted.source_bucket).await;
    shown(ctx, adopted, Some(survey)).await
}

async fn unadopt(
    ctx: &AdoptionContext,
    request: admin::UnadoptBucketRequest,
) -> Result<admin::UnadoptBucketResponse, Error> {
    ctx.control.ensure_groups()?;
    let adopted =
        with_source(&ctx.proposer, names::find_any_bucket(&ctx.proposer, &request.name).await?)
            .await?;
    if adopted.row.rules.adoption.is_some_and(AdoptionMode::has_rows) {
        return Err(rejected(&format!("bucket {}", adopted.row.name), Rejection::Owned));
    }
    let saving = status::saving(&ctx.planning, &adopted).await?.0;
    tiering::stop(&ctx.planning, &adopted.row).await?;
    let removed_tags = match request.keep_tags {
        true => 0,
        false => tiering::remove_tags(&ctx.planning, &adopted).await.map_err(|error| {
            Error::Unmet(format!(
                "not all tags were removed: {error}. The bucket is still served, but no more \
                 moves are planned for it; try again, or keep the tags with --keep-tags"
            ))
        })?,
    };
    let moved = AdoptionLedger::read(&ctx.planning.planner, adopted.row.id).await?.census.moved;
    let book = store::book(&adopted.source_bucket)?;
    let left = moved.into_iter().map(|(class, objects)| {
        let tier = book.as_ref().and_then(|book| book.tiers.get(book.tier(&class)?));
        let read_gigabyte_nano_usd =
            tier.and_then(|tier| tier.retrieval.0.try_into().ok()).unwrap_or(0);
        admin::MovedObjects { storage_class: class, objects, read_gigabyte_nano_usd }
    });
    let left = left.collect();
    let row = settle_bucket(ctx.proposer.catalog(), adopted.row.clone()).await?;
    // An earlier attempt may have been interrupted after it deleted the bucket.
    if row.phase != BucketPhase::Deleted {
        commit(ctx, &row.name, Operation::ForgetSource { bucket: row.id }).await?;
    }
    ledger::forget(&ctx.planning.planner, row.id).await?;
    let adoption = admin::Adoption { saving, ..shown(ctx, adopted, None).await? };
    Ok(admin::UnadoptBucketResponse { adoption: Some(adoption), removed_tags, left })
}

async fn commit(
    ctx: &AdoptionContext,
    name: &BucketName,
    operation: Operation,
) -> Result<Bucket, Error> {
    ctx.control.ensure_supported(&operation).await?;
    let subject = format!("bucket {name}");
    let response = ctx.proposer.commit_accepted(&subject, GroupId::CONTROL, operation).await?;
    Ok(settle_bucket(ctx.proposer.catalog(), buckets::expect_bucket(response)?).await?)
}

async fn shown(
    ctx: &AdoptionContext,
    adopted: Adopted,
    survey: Option<Result<Survey, String>>,
) -> Result<admin::Adoption, Error> {
    // The bucket is served, and its mode can be changed, while the cluster's own backends are down.
    let (saving, of_plans) = status::saving(&ctx.planning, &adopted)
        .await
        .unwrap_or_else(|error| (None, vec![format!("its ledger cannot be read: {error}")]));
    let (migration, of_migration) =
        owning::status(ctx, &adopted, survey.iter().flatten().next()).await?;
    let Adopted { row, source_bucket } = adopted;
    let mode = match row.rules.adoption {
        Some(AdoptionMode::ReadOnly) => admin::AdoptionMode::ReadOnly,
        Some(AdoptionMode::Shared) => admin::AdoptionMode::Shared,
        Some(_) => admin::AdoptionMode::Own,
        None => admin::AdoptionMode::Unspecified,
    };
    let (survey, mut problems) = match survey.transpose() {
        Ok(survey) => (survey, Vec::new()),
        Err(why) => (None, vec![why]),
    };
    if survey.as_ref().is_some_and(|survey| survey.may_read == Some(false)) {
        problems.push(
            "the access key can list the bucket, but cannot read the first object; grant it s3:GetObject".to_owned(),
        );
    }
    problems.extend(of_plans.into_iter().chain(of_migration));
    let url_of = |place: String| (!place.is_empty()).then(|| format!("s3://{place}"));
    Ok(admin::Adoption {
        saving,
        migration,
        planning: Some(admin::AdoptionPlanning {
            prices: None,
            log: url_of(source_bucket.log),
            inventory: url_of(source_bucket.inventory),
            sees_all_reads: Some(source_bucket.sees_all_reads),
            copies_up: Some(source_bucket.copies_up),
            nodes_in: Some(source_bucket.nodes_in).filter(|place| !place.is_empty()),
        }),
        name: format!("{}{}", names::BUCKETS, row.name),
        owner: buckets::owner(&ctx.proposer, row.owner).await?,
        mode: mode.into(),
        since_ms: row.created.0,
        url: source_bucket.url,
        endpoint: vaultaire_runtime::outside::options::shown(
            &source_bucket.authority,
            source_bucket.endpoint,
        ),
        azure_account: source_bucket.azure_account,
        region: source_bucket.region,
        source_bucket: source_bucket.name,
        access_key: source_bucket.access_key,
        requester_pays: source_bucket.requester_pays,
        store: survey.as_ref().map(|survey| providers::of_source(&survey.capabilities)),
        survey: survey.map(|survey| admin::SourceSurvey {
            may_read: survey.may_read,
            versioning: survey.versioning,
            encryption: survey.encryption,
            lifecycle_rules: survey.lifecycle_rules.map(|count| count as u64),
            has_policy: survey.has_policy,
            tag_listeners: survey.tag_listeners.iter().map(|name| (*name).to_owned()).collect(),
        }),
        problems,
    })
}
