//! `vaultaire transition` as a stream of the admin API.

use std::sync::Arc;

use vaultaire_cluster::error::Error;
use vaultaire_proto::command::VersionSelector;
use vaultaire_proto::{ObjectKey, VersionId};

use crate::admin;
use crate::grpc::streams::{self, Answers};
use crate::grpc::{buckets, tiers};
use crate::operator::context::AdminContext;
use crate::operator::tier_transfer::{Selection, TierTransfer};

/// How many messages wait for a slow caller.
const MESSAGES_MAX: usize = 4;

/// Checks the request, and sends the objects in a task of its own.
pub async fn stream(
    ctx: &Arc<AdminContext>,
    request: admin::SendToTierRequest,
) -> Result<Answers<admin::SendToTierResponse>, Error> {
    ctx.ensure_groups()?;
    ctx.refresh_targets().await?;
    let tier = tiers::named(ctx, &request.tier)?;
    let bucket = buckets::find(ctx, &request.bucket).await?;
    let copies = bucket.copies.unwrap_or_default();
    let fits = ctx.targets.choose_in_tier(&ctx.registry, &tier, &[], copies);
    fits.map_err(|unfit| Error::Unmet(unfit.to_string()))?;
    tiers::ensure_archive_allowed(ctx, &bucket, &tier).await?;
    let transfer =
        TierTransfer { ctx: Arc::clone(ctx), bucket, tier, dry_run: request.validate_only };
    let selection = selection(&request)?;
    transfer.ensure_supported().await?;
    if let Selection::One(key, version) = &selection {
        // A missing object is an error of the call, not of the stream.
        transfer.version(key, *version).await?;
    }
    Ok(streams::start(&ctx.stop, MESSAGES_MAX, move |progress| async move {
        transfer.run(selection, request.wait, &progress).await
    }))
}

fn selection(request: &admin::SendToTierRequest) -> Result<Selection, Error> {
    let usage = |why: &str| Error::Usage(why.to_owned());
    if request.is_prefix {
        return match request.version_id.is_empty() {
            true => Ok(Selection::Many(request.key.clone())),
            false => Err(usage("a version is one of a single object, and not of a prefix")),
        };
    }
    let key =
        ObjectKey::parse(&request.key).map_err(|invalid| Error::Usage(invalid.to_string()))?;
    let version = match request.version_id.as_str() {
        "" => None,
        "null" => Some(VersionSelector::Null),
        text => {
            let id = VersionId::parse(text).map_err(|_| usage("that is no version id"))?;
            Some(VersionSelector::Id(id))
        }
    };
    Ok(Selection::One(key, version))
}
