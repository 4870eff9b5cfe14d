//! Shared links: making, finding and withdrawing them. The console answers their visitors.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use ring::digest;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::level::AUDIT_LEVEL;
use vaultaire_proto::row::share::Share;
use vaultaire_proto::{BucketName, Consistency, ObjectKey, Operation, UserId};

use crate::buckets;
use crate::grpc::context::AdminContext;
use crate::grpc::handler::{Effect, reads};
use crate::grpc::names;
use crate::learning::gather;
use crate::{admin, handlers};

/// What links begin with on the S3 port. No bucket can have a name of one letter.
pub const PATH: &str = "/s/";

const FRESH: Consistency = Consistency::Linearizable;
const VALID_MS_MAX: u64 = 3653 * 24 * 60 * 60 * 1000;

handlers! {
    CreateShareRequest => create,
        |request| Effect::on(&format!("s3://{}/{}", request.bucket.trim_start_matches(names::BUCKETS), request.key));
    ListSharesRequest => list, reads;
    DeleteShareRequest => delete, |request| Effect::on(&format!("link {} of {}", request.id, request.user));
}

async fn create(
    ctx: &AdminContext,
    request: admin::CreateShareRequest,
) -> Result<admin::CreateShareResponse, Error> {
    check(&request).map_err(|why| Error::Usage(why.to_owned()))?;
    let admin::CreateShareRequest { user, bucket, key, is_folder, version_id: version, valid_ms } =
        request;
    let bucket = names::find_any_bucket(ctx, &bucket).await?;
    let user = if user.is_empty() { bucket.owner } else { names::find_user(ctx, &user).await? };
    let (secret, created) = (rand::random::<[u8; 16]>(), ctx.proposer.clock().now());
    let expires = created.plus_ms(valid_ms);
    let row = Share {
        user,
        id: id_of(&secret),
        bucket: bucket.id,
        key,
        is_folder,
        version,
        created,
        expires,
    };
    ctx.propose_anywhere("a link", Operation::PutShare(row.clone())).await?;
    let token = BASE64.encode([&secret[..], &user.0.to_be_bytes()].concat());
    Ok(admin::CreateShareResponse {
        share: Some(to_proto(row, &bucket.name)),
        url: format!("{}{PATH}{token}", ctx.s3_url),
        user: buckets::owner(ctx, user).await?,
    })
}

fn check(request: &admin::CreateShareRequest) -> Result<(), &'static str> {
    let admin::CreateShareRequest { key, is_folder, version_id, valid_ms, .. } = request;
    if !(1..=VALID_MS_MAX).contains(valid_ms) {
        Err("a link is valid for some time, and for ten years at most")
    } else if key.len().max(version_id.len()) > ObjectKey::LEN_MAX || key.is_empty() && !is_folder {
        Err("a key has 1 to 1,024 bytes")
    } else if *is_folder && !((key.is_empty() || key.ends_with('/')) && version_id.is_empty()) {
        Err("a folder ends with a slash, and has no version")
    } else {
        Ok(())
    }
}

async fn list(
    ctx: &AdminContext,
    request: admin::ListSharesRequest,
) -> Result<admin::ListSharesResponse, Error> {
    let mut rows = valid(ctx, names::find_user(ctx, &request.user).await?, None).await?;
    rows.sort_by_key(|(row, _)| std::cmp::Reverse(row.created));
    Ok(admin::ListSharesResponse {
        shares: rows.into_iter().map(|(row, bucket)| to_proto(row, &bucket)).collect(),
    })
}

async fn delete(
    ctx: &AdminContext,
    request: admin::DeleteShareRequest,
) -> Result<admin::DeleteShareResponse, Error> {
    let (user, id) = (names::find_user(ctx, &request.user).await?, request.id);
    if id.len() != id_of(&[]).len() {
        return Err(Error::Usage(
            "this is not the id of a link; `vaultaire share list` shows them".to_owned(),
        ));
    }
    ctx.propose_anywhere(&format!("link {id}"), Operation::DeleteShare { user, id }).await?;
    Ok(admin::DeleteShareResponse {})
}

/// What the end of a link opens.
pub async fn find(ctx: &AdminContext, token: &str) -> Result<Option<(Share, BucketName)>, Error> {
    let bytes = BASE64.decode(token).unwrap_or_default();
    let Some((secret, user)) = bytes.split_last_chunk() else { return Ok(None) };
    Ok(valid(ctx, UserId(u64::from_be_bytes(*user)), Some(id_of(secret))).await?.pop())
}

/// A link ends with its bucket, and does not open a later one of that name.
async fn valid(
    ctx: &AdminContext,
    user: UserId,
    id: Option<String>,
) -> Result<Vec<(Share, BucketName)>, Error> {
    let (catalog, now, mut valid) =
        (ctx.proposer.catalog(), ctx.proposer.clock().wall(), Vec::new());
    if !queries::knows(catalog, AUDIT_LEVEL).await? {
        return Ok(valid);
    }
    for row in queries::shares(catalog, FRESH, user, id).await? {
        let bucket = queries::bucket_by_id(catalog, FRESH, row.bucket).await?;
        let bucket = bucket.filter(|bucket| gather::exists(bucket) && row.expires > now);
        valid.extend(bucket.map(|bucket| (row, bucket.name)));
    }
    Ok(valid)
}

fn id_of(secret: &[u8]) -> String {
    hex::encode(&digest::digest(&digest::SHA256, secret).as_ref()[..16])
}

fn to_proto(row: Share, bucket: &BucketName) -> admin::Share {
    admin::Share {
        id: row.id,
        bucket: format!("{}{bucket}", names::BUCKETS),
        key: row.key,
        is_folder: row.is_folder,
        version_id: row.version,
        created_ms: row.created.0,
        expires_ms: row.expires.0,
    }
}
