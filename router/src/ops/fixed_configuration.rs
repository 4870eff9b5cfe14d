//! The PUT operations of bucket settings that have only one supported value: request payment, transfer acceleration
//! and access logging. Provisioning tools send them for every bucket, so that value is accepted. Any other is refused
//! with the reason.

use http::StatusCode;
use s3s::dto;
use vaultaire_proto::Operation as Command;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::changes::BucketChange;
use vaultaire_proto::row::Bucket;

use crate::access::{self, rules};
use crate::body::xml;
use crate::call::{Call, Context};
use crate::error::Error;
use crate::error::code::Code;
use crate::operation::S3Operation;
use crate::ops::bucket_policy::change_bucket;
use crate::reply::{self, Reply};
use crate::request_id;

/// Features that are always off. As at AWS, a bucket reports one as off only after a client has set that, and
/// Terraform plans a change until it does.
pub const ACCELERATION: &str = "acceleration";
pub const MFA_DELETE: &str = "mfa_delete";

pub async fn is_switched_off(ctx: &Context, bucket: &Bucket, feature: &str) -> Result<bool, Error> {
    Ok(rules::extras(ctx, bucket.id).await?.switched_off.iter().any(|other| other == feature))
}

/// Records that a feature was set to off. During an upgrade the request succeeds without a record, as on older nodes.
pub async fn switch_off(ctx: &Context, bucket: &Bucket, feature: &str) -> Result<(), Error> {
    if !queries::knows_roles(&*ctx.catalog).await? || is_switched_off(ctx, bucket, feature).await? {
        return Ok(());
    }
    let change = BucketChange::SwitchedOff(feature.to_owned());
    let set = Command::ChangeBucket { bucket: bucket.id, change };
    change_bucket(ctx, request_id::fresh().into(), set).await
}

pub async fn handle(ctx: &Context, mut call: Call) -> Result<Reply, Error> {
    let bucket = access::bucket(ctx, &mut call).await?;
    let (is_so, other) = match call.operation {
        S3Operation::PutBucketRequestPayment => {
            let asked: dto::RequestPaymentConfiguration = xml::required(ctx, &mut call).await?;
            if ![dto::Payer::BUCKET_OWNER, dto::Payer::REQUESTER].contains(&asked.payer.as_str()) {
                return Err(Error::new(Code::MalformedXML));
            }
            let is_so = asked.payer.as_str() == dto::Payer::BUCKET_OWNER;
            (is_so, "Requester Pays is not supported; send BucketOwner.")
        }
        S3Operation::PutBucketAccelerateConfiguration => {
            let asked: dto::AccelerateConfiguration = xml::required(ctx, &mut call).await?;
            let status = asked.status.as_ref().map(dto::BucketAccelerateStatus::as_str);
            let is_so = status == Some(dto::BucketAccelerateStatus::SUSPENDED);
            if is_so {
                switch_off(ctx, &bucket, ACCELERATION).await?;
            }
            (is_so, "Transfer acceleration is not supported; send Suspended.")
        }
        S3Operation::PutBucketLogging => {
            let asked: dto::BucketLoggingStatus = xml::required(ctx, &mut call).await?;
            (
                asked.logging_enabled.is_none(),
                "Server access logging is not supported; omit LoggingEnabled.",
            )
        }
        // `ops.rs` sends no other operation here.
        _ => return Err(Error::new(Code::NotImplemented)),
    };
    match is_so {
        true => Ok(reply::empty(StatusCode::OK)),
        false => Err(Error::with(Code::NotImplemented, format!("{other} Nothing was changed."))),
    }
}
