//! The nightly tiering plan. Once a day, the planner computes from the access log how much tiering has saved and which
//! tier each object should be in. In a live bucket it also moves the objects, within the bucket's risk budget, which
//! limits how much wrong moves can lose. In shadow mode it only reports. The `live` module of the learner crate does
//! the computation; this module gathers its input and carries out the result.
//!
//! In reading order: `budgets` (risk budgets), `stock` (current objects and their tiers), `models` (trained networks),
//! `planner` (shared state), `plans` (runs all plans of a night), `nightly` (the plan for the cluster's own buckets),
//! `noncurrent` (the versions that it only prices), `baseline` (its hot tier), `copy_records` (past replication
//! factors), `sends` (queues the moves), `headroom` (space below watermarks), `records` (why objects were moved),
//! `renewals` (extends restored copies), `schedule` (when to plan), `log_files` (the input of `simulate --cluster`),
//! `adopted` (plans for adopted buckets).
//!
//! This file handles the admin calls: a bucket's tiering settings, the savings, and why an object is in its tier.

pub mod budgets;
pub mod stock;
pub mod models;
pub mod planner;
mod nightly;
mod noncurrent;
mod baseline;
mod copy_records;
mod sends;
pub(crate) mod headroom;
pub mod records;
pub mod renewals;
pub mod schedule;
pub mod log_files;
pub mod adopted;
mod plans;

use std::sync::Arc;

use tokio_util::sync::CancellationToken;
use vaultaire_cluster::catalog::commands::{Proposer, rejected};
use vaultaire_cluster::error::Error;
use vaultaire_data::accesses::objects::json;
use vaultaire_data::backends::sync::BackendSync;
use vaultaire_data::pricing::{gather, month_nano_usd};
use vaultaire_data::tiers::transfer;
use vaultaire_data::{functions, packs};
use vaultaire_learner::live::quote::{Quote, quotes};
use vaultaire_learner::objects::history::TierStep;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::{SetTiering, shard_of};
use vaultaire_proto::object::VersionEntry;
use vaultaire_proto::prices::Book;
use vaultaire_proto::row::{Bucket, Tiering};
use vaultaire_proto::transfer::Transfer;
use vaultaire_proto::{Consistency, ObjectKey, Operation, Rejection};
use vaultaire_router::targets::BackendSelector;
use vaultaire_runtime::grpc::control::ControlPlane;
use vaultaire_runtime::grpc::handler::{Effect, reads};
use vaultaire_runtime::grpc::names;
use vaultaire_runtime::{admin, handlers};
use vaultaire_storage::registry::Registry;

use crate::learning::adopted::ledger::AdoptionLedger;
use crate::learning::planner::{PlanOptions, Planner};

const FRESH: Consistency = Consistency::Linearizable;

/// The default risk budget: three months of the bucket's hot storage cost. With one month, a bucket whose objects
/// could all move waits so long for its first savings that it pays a fifth more in the first eight months than
/// without a limit.
const RISK_MILLIMONTHS: u32 = 3000;

/// The dependencies of the admin calls about tiering plans.
#[derive(Debug)]
pub struct PlanningContext {
    pub proposer: Proposer,
    pub control: ControlPlane,
    pub planner: Arc<Planner>,
    pub registry: Arc<Registry>,
    pub targets: Arc<BackendSelector>,
    pub backend_sync: Arc<BackendSync>,
    /// Ends long streams when the node stops.
    pub stop: CancellationToken,
}

handlers! {
    context: PlanningContext;
    GetTieringRequest => get_tiering, reads;
    SetTieringRequest => set_tiering, |request| Effect::on(&request.bucket);
    ValidateTieringRequest => validate_tiering, reads;
    RunLearnerRequest => run, |_| Effect::on("a plan for all buckets");
    GetSavingsRequest => savings, reads;
    ExplainObjectRequest => explain, reads;
}

async fn tiering(ctx: &PlanningContext, bucket: &Bucket) -> Result<Tiering, Error> {
    gather::tiering(&ctx.planner.objects, bucket.id).await
}

async fn to_proto(ctx: &PlanningContext, bucket: &Bucket) -> Result<admin::Tiering, Error> {
    let Tiering { tiers, live, budget_nano_usd, .. } = tiering(ctx, bucket).await?;
    let risked_nano_usd = match bucket.rules.adoption {
        Some(_) => {
            u64::try_from(AdoptionLedger::read(&ctx.planner, bucket.id).await?.census.risked)
                .unwrap_or(0)
        }
        None => ctx
            .planner
            .shares(bucket.id)
            .await?
            .values()
            .map(|share| share.risked)
            .fold(0, u64::saturating_add),
    };
    let savings = ctx.planner.savings().await?.unwrap_or_default();
    let saved = planner::saved(&savings, bucket.name.as_str());
    Ok(admin::Tiering {
        bucket: format!("{}{}", names::BUCKETS, bucket.name),
        tiers: tiers.iter().map(|tier| format!("{}{tier}", names::TIERS)).collect(),
        live,
        budget_nano_usd,
        risked_nano_usd,
        allowed_nano_usd: budget_nano_usd.saturating_add(saved),
    })
}

async fn get_tiering(
    ctx: &PlanningContext,
    request: admin::GetTieringRequest,
) -> Result<admin::GetTieringResponse, Error> {
    let bucket = names::find_any_bucket(&ctx.proposer, &request.bucket).await?;
    Ok(admin::GetTieringResponse { tiering: Some(to_proto(ctx, &bucket).await?) })
}

/// Returns once every shard has applied the change, so no further planned move starts in a bucket in shadow mode.
async fn set_tiering(
    ctx: &PlanningContext,
    request: admin::SetTieringRequest,
) -> Result<admin::SetTieringResponse, Error> {
    let bucket = names::find_any_bucket(&ctx.proposer, &request.bucket).await?;
    let set = validated(ctx, &bucket, &request).await?;

    ctx.control.propose(&format!("bucket {}", bucket.name), Operation::SetTiering(set)).await?;
    let now = tiering(ctx, &bucket).await?;
    // Each shard keeps the part of the budget that it has used. Later plans distribute the rest.
    let mut shares = ctx.planner.shares(bucket.id).await?;
    shares.values_mut().for_each(|share| share.allowed = share.risked);
    ctx.planner.configure(bucket.id, &now, &shares).await?;
    Ok(admin::SetTieringResponse { tiering: Some(to_proto(ctx, &bucket).await?) })
}

async fn validate_tiering(
    ctx: &PlanningContext,
    request: admin::ValidateTieringRequest,
) -> Result<admin::ValidateTieringResponse, Error> {
    let settings = request.settings.unwrap_or_default();
    let bucket = names::find_any_bucket(&ctx.proposer, &settings.bucket).await?;

    validated(ctx, &bucket, &settings).await?;
    Ok(admin::ValidateTieringResponse {})
}

/// The command that a request asks for, or the reason to refuse it.
async fn validated(
    ctx: &PlanningContext,
    bucket: &Bucket,
    request: &admin::SetTieringRequest,
) -> Result<SetTiering, Error> {
    let former = tiering(ctx, bucket).await?;
    let (tiers, budget_nano_usd) = match request.off {
        true => (Vec::new(), former.budget_nano_usd),
        false if bucket.rules.adoption.is_some() => {
            adopted::tiering::wanted(ctx, bucket, request, &former).await?
        }
        false => {
            ctx.backend_sync.catch_up(&ctx.proposer).await?;
            let book = gather::bucket_book(&ctx.planner.objects, bucket).await?;
            let archives = transfer::archives(&ctx.proposer).await?;
            let tiers = wanted_tiers(ctx, bucket, request, &former, &book, &archives)?;
            for tier in &tiers {
                transfer::ensure_archive_allowed(&ctx.proposer, bucket, tier).await?;
            }
            (tiers, budget(request, &former, &book, size_bytes(ctx, bucket).await?)?)
        }
    };
    if request.off && AdoptionLedger::read(&ctx.planner, bucket.id).await?.open_tags() > 0 {
        return Err(Error::Unmet(
            "some of its objects have tiering tags that would never be removed: use --shadow \
             first, then run `vaultaire tier plan`"
                .to_owned(),
        ));
    }
    let live = request.live && !request.off;
    if live {
        refuse_transitions(ctx, bucket).await?;
    }

    Ok(SetTiering { bucket: bucket.id, live, tiers, budget_nano_usd })
}

/// Fails if the bucket has lifecycle transitions, because they and the planner would undo each other's moves.
async fn refuse_transitions(ctx: &PlanningContext, bucket: &Bucket) -> Result<(), Error> {
    let extras = queries::bucket_extras(ctx.proposer.catalog(), FRESH, bucket.id).await?;
    match extras.lifecycle.iter().any(|rule| rule.all_transitions().next().is_some()) {
        false => Ok(()),
        true => Err(Error::Unmet(format!(
            "lifecycle rules of bucket {} send its objects to tiers, and the two would undo each other's moves: remove the transitions from its rules first",
            bucket.name
        ))),
    }
}

/// The requested tiers, or else the bucket's current ones, or else all priced tiers except archives. Each must
/// exist, have a price, and have room for as many copies as new objects get.
fn wanted_tiers(
    ctx: &PlanningContext,
    bucket: &Bucket,
    request: &admin::SetTieringRequest,
    former: &Tiering,
    book: &Book,
    archives: &[String],
) -> Result<Vec<String>, Error> {
    let priced = || {
        let names = book.tiers.iter().map(|tier| &tier.name);
        names.filter(|name| !archives.contains(name)).cloned().collect::<Vec<_>>()
    };
    let asked = request.tiers.iter().map(|name| names::tier(&ctx.targets, name));
    let asked: Vec<String> = asked.collect::<Result<_, _>>()?;
    let mut wanted = match (asked.is_empty(), former.tiers.is_empty()) {
        (false, _) => asked,
        (true, false) => former.tiers.clone(),
        (true, true) => priced(),
    };
    let hot = &book.hot_tier().name;
    if !wanted.contains(hot) {
        // The hot tier is always included, because new objects are written to it.
        wanted.insert(0, hot.clone());
    }
    let copies = bucket.copies.unwrap_or_default();
    for tier in &wanted {
        if book.tier(tier).is_none() {
            return Err(Error::Unmet(format!(
                "tier {tier} has no price: set one with `vaultaire tier price {tier} PRICE`"
            )));
        }
        let fits = ctx.targets.choose_in_tier(&ctx.registry, tier, &[], copies);
        fits.map_err(|unfit| Error::Unmet(unfit.to_string()))?;
    }
    match wanted.len() {
        1 => Err(Error::Unmet(format!(
            "there is only one tier, {hot}, so nothing could move: add a backend with another \
             name, and set its price with `vaultaire tier price`"
        ))),
        _ => Ok(wanted),
    }
}

/// The risk budget of a request: an amount, or months of the bucket's cost in the hot tier.
pub fn budget(
    request: &admin::SetTieringRequest,
    former: &Tiering,
    book: &Book,
    size_bytes: u64,
) -> Result<u64, Error> {
    let months = match (request.risk_nano_usd, request.risk_millimonths) {
        (Some(amount), _) => return check_budget(request, amount),
        (None, 0) if former.budget_nano_usd > 0 => return Ok(former.budget_nano_usd),
        (None, 0) => RISK_MILLIMONTHS,
        (None, months) => months,
    };
    let month = month_nano_usd(book, book.hot_tier(), size_bytes);
    let amount = i128::from(month) * i128::from(months) / 1000;
    check_budget(request, u64::try_from(amount).unwrap_or(0))
}

async fn size_bytes(ctx: &PlanningContext, bucket: &Bucket) -> Result<u64, Error> {
    let mut size_bytes = 0_u64;
    for shard in ctx.proposer.shards() {
        let row = queries::shard_bucket(ctx.proposer.catalog(), FRESH, shard, bucket.id).await?;
        size_bytes = size_bytes.saturating_add(row.map_or(0, |row| row.size_bytes));
    }
    Ok(size_bytes)
}

fn check_budget(request: &admin::SetTieringRequest, budget: u64) -> Result<u64, Error> {
    match budget == 0 && request.live {
        true => Err(Error::Unmet(
            "the risk budget would be zero, so nothing would move: the bucket is almost empty and \
             its monthly cost is zero; specify the risk in dollars, such as --risk 2usd"
                .to_owned(),
        )),
        false => Ok(budget),
    }
}

async fn run(
    ctx: &PlanningContext,
    request: admin::RunLearnerRequest,
) -> Result<admin::RunLearnerResponse, Error> {
    let wanted = PlanOptions { compare: request.compare, all: true, until_s: None };
    let (planner, now) = (Arc::clone(&ctx.planner), ctx.proposer.clock().now());
    // A separate task, so that a caller that disconnects neither interrupts the plan nor lets a second one start
    // concurrently.
    let planned = tokio::spawn(async move { planner.run(now, wanted).await }).await;
    let savings = planned.map_err(|error| Error::engine("the tiering planner", error))??;
    Ok(admin::RunLearnerResponse { savings_json: to_text(&json(&savings)?) })
}

async fn savings(
    ctx: &PlanningContext,
    _: admin::GetSavingsRequest,
) -> Result<admin::GetSavingsResponse, Error> {
    let found = ctx.planner.savings().await?;
    let found = found.ok_or_else(|| {
        Error::Unmet(
            "nothing was planned yet: wait for the plan after midnight (UTC), or run `vaultaire tier \
             plan`. It covers the buckets for which `vaultaire tier bucket BUCKET` has enabled tiering"
                .to_owned(),
        )
    })?;
    Ok(admin::GetSavingsResponse { savings_json: to_text(&json(&found)?) })
}

fn to_text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

async fn explain(
    ctx: &PlanningContext,
    request: admin::ExplainObjectRequest,
) -> Result<admin::ExplainObjectResponse, Error> {
    let bucket = names::find_any_bucket(&ctx.proposer, &request.bucket).await?;
    let key =
        ObjectKey::parse(&request.key).map_err(|invalid| Error::Usage(invalid.to_string()))?;
    if bucket.rules.is_forwarded() {
        return adopted::tiering::explain(ctx, bucket, key.as_str()).await;
    }
    let catalog = ctx.proposer.catalog();
    let found = queries::version(catalog, FRESH, bucket.id, key.clone(), None).await?;
    let Some(VersionEntry::Object(version)) = found else {
        return Err(rejected(&format!("s3://{}/{key}", bucket.name), Rejection::NoSuchKey));
    };
    if version.is_original() {
        return Ok(adopted::status::explain_original(&version));
    }
    let rows = queries::backends(catalog, FRESH).await?;
    let blobs = vaultaire_data::tiers::mover::version_move::blobs_of(version.clone());
    let held = blobs.iter().flat_map(|blob| &blob.copies).filter_map(|copy| {
        rows.iter().find(|row| row.id == copy.backend).map(|row| row.tier().to_owned())
    });
    let mut held: Vec<String> = held.collect();
    held.sort();
    held.dedup();
    let sent = version.tiered.as_ref();
    let receiving = stock::receiving_tiers(&rows);
    let mut moves_to =
        sent.filter(|sent| held != [sent.tier.clone()] && receiving.contains(sent.tier.as_str()));

    // A drain may have taken the object out of that tier after its move had ended.
    if let Some(transition) = moves_to.map(|sent| sent.transition) {
        let shard = shard_of(bucket.id, &key, catalog.cluster().shards);
        let next =
            queries::transitions(catalog, FRESH, shard, transition.saturating_sub(1), 1).await?;
        let is_pending = next.rows.first().is_some_and(|(number, _)| *number == transition);
        moves_to = moves_to.filter(|_| is_pending);
    }

    let since = sent.map_or(version.modified, |sent| sent.since);
    let in_log = |time| ctx.planner.notes.clock.of(time).0 / 1000;
    // For an object that is being moved, the time at which it entered its current tier is unknown. Its write time
    // is the earliest possibility.
    let at_s = in_log(if moves_to.is_none() { since } else { version.modified });
    let book = gather::bucket_book(&ctx.planner.objects, &bucket).await.ok();
    let costs = book.map(|book| {
        let entered = held.first().and_then(|tier| Some(TierStep { at_s, tier: book.tier(tier)? }));
        let now_s = in_log(ctx.proposer.clock().now());
        let book = packs::book_as_stored(&book, entered.map(|step| step.tier), version.pack());
        costs(
            &book,
            quotes(&book, (version.billed_bytes(), Transfer::of(&version)), entered, now_s),
        )
    });
    let until_s = ctx.planner.own_savings().await?.map_or(0, |savings| savings.until);
    let (name, times_s) =
        ((bucket.name.as_str(), key.as_str()), (sent.map(|sent| in_log(sent.since)), until_s));
    Ok(admin::ExplainObjectResponse {
        size_bytes: version.size_bytes,
        tiers: held.iter().map(|tier| format!("{}{tier}", names::TIERS)).collect(),
        since_ms: since.0,
        moves_to: moves_to
            .map_or_else(String::new, |sent| format!("{}{}", names::TIERS, sent.tier)),
        record_json: records::json_of(&ctx.planner.objects, records::OF_CLUSTER, name, times_s)
            .await?,
        costs: costs.unwrap_or_default(),
        without_record: functions::placement(catalog, bucket.id)
            .await?
            .map_or_else(String::new, |_| {
                "plans follow the placement rule of its bucket".to_owned()
            }),
        pack: packs::describe(catalog, version.pack()).await?,
    })
}

pub fn costs(book: &Book, quotes: Vec<Quote>) -> Vec<admin::TierCost> {
    let costs = book.tiers.iter().zip(quotes).map(|(tier, quote)| admin::TierCost {
        tier: format!("{}{}", names::TIERS, tier.name),
        month_nano_usd: quote.month,
        move_nano_usd: quote.moving,
        read_nano_usd: quote.read,
    });
    costs.collect()
}
