//! GetBucketVersioning: the answer is empty for a bucket that was never versioned.

use s3s::dto;
use vaultaire_proto::row::Versioning;

use crate::access;
use crate::call::{Call, Context};
use crate::error::Error;
use crate::ops::fixed_configuration::{self, MFA_DELETE};
use crate::reply::{self, Reply};

pub async fn handle(ctx: &Context, mut call: Call) -> Result<Reply, Error> {
    let bucket = access::bucket(ctx, &mut call).await?;
    let status = match bucket.versioning {
        Versioning::Off => None,
        Versioning::Enabled => Some(dto::BucketVersioningStatus::ENABLED),
        Versioning::Suspended => Some(dto::BucketVersioningStatus::SUSPENDED),
    };
    let status = status.map(dto::BucketVersioningStatus::from_static);
    let is_off =
        status.is_some() && fixed_configuration::is_switched_off(ctx, &bucket, MFA_DELETE).await?;
    let mfa_delete =
        is_off.then(|| dto::MFADeleteStatus::from_static(dto::MFADeleteStatus::DISABLED));
    reply::xml(&dto::GetBucketVersioningOutput { status, mfa_delete })
}
