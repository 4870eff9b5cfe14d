//! Builds the savings section of `adopt status` from the stored results (the ledger) of the bucket's tiering plans.

use vaultaire_cluster::error::Error;
use vaultaire_data::pricing::gather;
use vaultaire_learner::live::savings::{Planned, Savings};
use vaultaire_proto::object::Version;
use vaultaire_router::headers;
use vaultaire_runtime::admin;
use vaultaire_runtime::grpc::names;

use super::ledger::AdoptionLedger;
use super::{Adopted, store};
use crate::learning::PlanningContext;

const YEAR_DAYS: i64 = 365;
const YEAR_MONTHS: i64 = 12;

/// Returns the savings, and the problems to report. None: the bucket has no tiering plans.
pub async fn saving(
    ctx: &PlanningContext,
    Adopted { row, source_bucket }: &Adopted,
) -> Result<(Option<admin::AdoptionSaving>, Vec<String>), Error> {
    let tiering = gather::tiering(&ctx.planner.objects, row.id).await?;
    if tiering.tiers.is_empty() {
        return Ok((None, Vec::new()));
    }
    let ledger = AdoptionLedger::read(&ctx.planner, row.id).await?;
    let Savings { planned, buckets, tiers, decides, until, .. } =
        ledger.savings.unwrap_or_default();
    let Planned { objects, size_bytes, saves, risk, fees, month } = planned;
    let own = buckets.into_values().next().unwrap_or_default();
    let running =
        (ledger.listing_cost + ledger.log_cost) * YEAR_DAYS + ledger.transfer_month * YEAR_MONTHS;
    let staying = ledger.census.staying.iter().map(|(holdback, objects)| admin::StayingObjects {
        reason: serde_json::to_value(holdback)
            .ok()
            .and_then(|name| name.as_str().map(str::to_owned))
            .unwrap_or_default(),
        words: holdback.in_words().to_owned(),
        objects: *objects,
    });
    let saving = admin::AdoptionSaving {
        live: tiering.live,
        book: store::book(source_bucket)?.map(|book| book.name).unwrap_or_default(),
        listed_ms: ledger.listed_s.saturating_mul(1000),
        objects: ledger.census.objects,
        size_bytes: ledger.census.size_bytes,
        listing_nano_usd: ledger.listing_cost,
        month_nano_usd: tiers.iter().map(|tier| tier.month).sum(),
        decides_ms: if until < decides { decides.saturating_mul(1000) } else { 0 },
        planned_objects: objects,
        planned_bytes: size_bytes,
        year_saving_nano_usd: saves.saturating_sub(running),
        settled_month_saving_nano_usd: month,
        fees_nano_usd: fees,
        risk_nano_usd: risk,
        transfer_month_nano_usd: ledger.transfer_month,
        saved_nano_usd: own.all_hot - own.paid,
        direct_share: ledger.direct_share,
        moved: ledger.census.moved.into_iter().collect(),
        staying: staying.filter(|staying| staying.objects > 0).collect(),
    };
    Ok((Some(saving), ledger.problems))
}

pub fn explain_original(original: &Version) -> admin::ExplainObjectResponse {
    let named = |tier: &str| format!("{}{tier}", names::TIERS);
    admin::ExplainObjectResponse {
        size_bytes: original.size_bytes,
        tiers: vec![named(headers::class_of(original))],
        since_ms: original.modified.0,
        moves_to: original.tiered.as_ref().map(|sent| named(&sent.tier)).unwrap_or_default(),
        without_record: "it is still in the source bucket".to_owned(),
        ..admin::ExplainObjectResponse::default()
    }
}
