//! Accepts a request for the versioning or default encryption that the source bucket already has. A provisioning
//! script repeats such requests at every start, also during a migration.

use http::StatusCode;
use s3s::dto;
use vaultaire_storage::source_bucket::SourceClient;

use crate::body::xml;
use crate::call::{Call, Context};
use crate::error::Error;
use crate::operation::S3Operation;
use crate::ops::bucket_encryption;
use crate::reply::{self, Reply};
use crate::source_errors::Unsupported;
use crate::{access, source_errors};

pub fn applies_to(operation: S3Operation) -> bool {
    matches!(operation, S3Operation::PutBucketVersioning | S3Operation::PutBucketEncryption)
}

pub async fn handle(ctx: &Context, mut call: Call) -> Result<Reply, Error> {
    let bucket = access::bucket(ctx, &mut call).await?;
    let asked = xml::bytes(ctx, &mut call).await?;
    let source = ctx.source_connection(&bucket).await?;

    let is_unchanged = match call.operation {
        S3Operation::PutBucketVersioning => has_versioning(&source.client, &asked).await?,
        _ => has_encryption(&source.client, &asked).await?,
    };
    if !is_unchanged {
        return Err(Unsupported::Setting.error());
    }
    Ok(reply::empty(StatusCode::OK))
}

async fn has_versioning(source: &SourceClient, asked: &[u8]) -> Result<bool, Error> {
    let current = source.read("", &[("versioning", "")]).await.map_err(source_errors::error)?;

    // A document with MinIO's excluded prefixes is not understood, and so counts as different.
    let parse = |document| xml::parse_request::<dto::VersioningConfiguration>(document).ok();
    let asked = parse(asked).filter(|asked| asked.status.is_some());
    Ok(asked.is_some() && asked == parse(&current))
}

async fn has_encryption(source: &SourceClient, asked: &[u8]) -> Result<bool, Error> {
    let current = match source.read("", &[("encryption", "")]).await {
        Ok(current) => current,
        Err(error) if error.has_status(StatusCode::NOT_FOUND) => return Ok(false),
        Err(error) => return Err(source_errors::error(error)),
    };

    let asked = bucket_encryption::parse(asked)?;
    Ok(bucket_encryption::parse(&current).is_ok_and(|current| current == asked))
}
