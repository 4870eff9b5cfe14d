//! Admin calls for archive tiers, whose objects must be restored before they can be read: a bucket's archive rules, and
//! restores. `requests` prices and records an operator's restores, and `restorer` sends them to the providers.

pub mod requests;
pub mod restorer;

use std::sync::Arc;

use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::changes::BucketChange;
use vaultaire_proto::object::archived::RestoreSpeed;
use vaultaire_proto::row::archive::ArchiveRules;
use vaultaire_proto::{Consistency, ObjectKey, Operation};
use vaultaire_runtime::admin::{
    self, GetArchiveRulesRequest, GetArchiveRulesResponse, RestoreObjectsRequest,
    RestoreObjectsResponse, SetArchiveRulesRequest, SetArchiveRulesResponse,
};
use vaultaire_runtime::grpc::handler::{Effect, reads};
use vaultaire_runtime::grpc::method::Answers;
use vaultaire_runtime::grpc::{names, streams};
use vaultaire_runtime::handlers;

use crate::archives::requests::Restoring;
use crate::tiers::{TiersContext, transfer};

/// How many response messages are buffered for a slow caller.
const MESSAGES_MAX: usize = 4;

/// Upper limits for the lifetime of a restored copy, and for the time that a read waits for a restore.
const DAYS_MAX: u32 = 3650;
const WAIT_S_MAX: u32 = 24 * 60 * 60;

handlers! {
    context: TiersContext;
    GetArchiveRulesRequest => get_rules, reads;
    SetArchiveRulesRequest => set_rules, |request| Effect::on(&request.bucket);
    RestoreObjectsRequest => restore, |request| {
        let subject = format!("{}/{} {}", request.bucket, request.key, request.speed);
        Effect::on(&subject).unless(request.speed.is_empty())
    };
}

async fn get_rules(
    ctx: &TiersContext,
    request: GetArchiveRulesRequest,
) -> Result<GetArchiveRulesResponse, Error> {
    Ok(GetArchiveRulesResponse { rules: rules(ctx, &request.bucket).await? })
}

async fn rules(ctx: &TiersContext, name: &str) -> Result<Option<admin::ArchiveRules>, Error> {
    let bucket = names::find_bucket_with_rows(&ctx.proposer, name).await?;
    let fresh = Consistency::Linearizable;
    let extras = queries::bucket_extras(ctx.proposer.catalog(), fresh, bucket.id).await?;
    Ok(extras.archive.map(|rules| admin::ArchiveRules {
        restores: rules.restores,
        days: rules.days,
        speed: rules.speed.name().to_owned(),
        wait_s: rules.wait_s,
    }))
}

async fn set_rules(
    ctx: &TiersContext,
    request: SetArchiveRulesRequest,
) -> Result<SetArchiveRulesResponse, Error> {
    let bucket = names::find_bucket_with_rows(&ctx.proposer, &request.bucket).await?;
    let wanted = request.rules.as_ref().map(|rules| {
        Ok::<_, Error>(ArchiveRules {
            restores: rules.restores,
            days: checked_days(rules.days)?,
            speed: speed(&rules.speed)?,
            wait_s: rules.wait_s.min(WAIT_S_MAX),
        })
    });
    let change = BucketChange::Archive(wanted.transpose()?);
    let subject = format!("bucket {}", bucket.name);
    ctx.control.propose(&subject, Operation::ChangeBucket { bucket: bucket.id, change }).await?;
    Ok(SetArchiveRulesResponse { rules: rules(ctx, &request.bucket).await? })
}

pub fn speed(name: &str) -> Result<RestoreSpeed, Error> {
    RestoreSpeed::parse(name).ok_or_else(|| {
        let known = RestoreSpeed::ALL.map(RestoreSpeed::name).join(", ");
        Error::Usage(format!("there is no retrieval tier {name:?}; use one of {known}"))
    })
}

fn checked_days(days: u32) -> Result<u32, Error> {
    match (1..=DAYS_MAX).contains(&days) {
        true => Ok(days),
        false => Err(Error::Usage(format!("copies are kept for 1 to {DAYS_MAX} days"))),
    }
}

async fn restore(
    ctx: &Arc<TiersContext>,
    request: RestoreObjectsRequest,
) -> Result<Answers<RestoreObjectsResponse>, Error> {
    ctx.control.ensure_groups()?;
    let bucket = names::find_bucket_with_rows(&ctx.proposer, &request.bucket).await?;
    let days = checked_days(request.days)?;
    let speed = (!request.speed.is_empty()).then(|| speed(&request.speed)).transpose()?;
    let one = match request.is_prefix {
        true => None,
        false => {
            let key = ObjectKey::parse(&request.key);
            let key = key.map_err(|invalid| Error::Usage(invalid.to_string()))?;
            let version = transfer::find_version(&ctx.proposer, &bucket, &key, None).await?;
            Some((key, version))
        }
    };
    let restoring = Restoring { ctx: Arc::clone(ctx), bucket, days, speed };
    Ok(streams::start(&ctx.stop, MESSAGES_MAX, move |progress| async move {
        restoring.run(one, request.key, &progress).await
    }))
}
