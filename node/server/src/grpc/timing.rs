//! `vaultaire cluster confirm-time` over the admin API.

use chrono::{DateTime, NaiveDate};
use vaultaire_cluster::error::Error;

use crate::admin;
use crate::operator::context::AdminContext;
use crate::workers::time;

/// Lets the cluster go by this machine's clock, if it has the date that the operator knows.
pub async fn confirm(
    ctx: &AdminContext,
    request: &admin::ConfirmTimeRequest,
) -> Result<admin::ConfirmTimeResponse, Error> {
    ctx.ensure_groups()?;
    let today: NaiveDate = request.date.parse().map_err(|_| {
        Error::Usage(format!("{:?} is no date: write today's as 2027-01-31", request.date))
    })?;
    let Some(held) = ctx.clock.held() else {
        return Err(Error::Unmet("the cluster goes by its clocks already".to_owned()));
    };
    let wall = i64::try_from(held.wall.0).ok().and_then(DateTime::from_timestamp_millis);
    let wall = wall.unwrap_or(DateTime::<chrono::Utc>::MAX_UTC).date_naive();
    // Somewhere on earth, it is the day before or after.
    if wall.signed_duration_since(today).num_days().abs() > 1 {
        return Err(Error::Unmet(format!(
            "this machine's clock says {wall}: set it, and the cluster goes by it at once"
        )));
    }
    time::confirm(held, &ctx.proposer, &ctx.support()).await?;
    Ok(admin::ConfirmTimeResponse { now_ms: held.wall.0 })
}
