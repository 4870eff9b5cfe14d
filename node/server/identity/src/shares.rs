//! Admin calls that create, list, restore and revoke share links, which give read access without credentials. The
//! router decides whether a link may be used, and the console serves its visitors.

pub mod settings;

use std::collections::BTreeMap;

use axum::http::{Request, StatusCode};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use futures::future::try_join_all;
use ring::digest;
use vaultaire_cluster::catalog::commands::{accepted, rejected, request_id};
use vaultaire_cluster::error::Error;
use vaultaire_data::buckets;
use vaultaire_data::pricing::gather;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::identity::IdentityChange;
use vaultaire_proto::level::AUDIT_LEVEL;
use vaultaire_proto::row::Bucket;
use vaultaire_proto::row::share::{ADMIN_EXEMPTION, LIFETIME_MAX_MS, Share, ShareStanding};
use vaultaire_proto::{
    BucketId, BucketName, Consistency, GroupId, ObjectKey, Operation, Rejection, UserId,
};
use vaultaire_router::access::links::LinkRefusal;
use vaultaire_router::attributes::url_encode;
use vaultaire_runtime::grpc::handler::{Effect, reads};
use vaultaire_runtime::grpc::{details, names, permissions};
use vaultaire_runtime::{admin, handlers};

use crate::users::{IdentityContext, directory, revisions};

/// The path prefix of share links on the S3 port. No bucket can have a name of one letter.
pub const PATH: &str = "/s/";

const FRESH: Consistency = Consistency::Linearizable;

/// How many users or links are read at once.
const CONCURRENCY: usize = 64;

handlers! {
    context: IdentityContext;
    CreateShareRequest => create, |request| {
        let bucket = request.bucket.trim_start_matches(names::BUCKETS);
        Effect::on(&format!("s3://{bucket}/{}", request.key)).with_secret_of("a link")
    };
    ListSharesRequest => list, reads;
    RestoreShareRequest => restore, |request| Effect::on(&format!("link {} of {}", request.id, request.user));
    DeleteShareRequest => delete, |request| Effect::on(&format!("link {} of {}", request.id, request.user));
}

async fn create(
    ctx: &IdentityContext,
    request: admin::CreateShareRequest,
) -> Result<admin::CreateShareResponse, Error> {
    check(&request).map_err(|why| Error::Usage(why.to_owned()))?;
    let admin::CreateShareRequest { user, bucket, key, is_folder, version_id: version, valid_ms } =
        request;
    let bucket = names::find_any_bucket(&ctx.proposer, &bucket).await?;
    let user =
        if user.is_empty() { bucket.owner } else { names::find_user(&ctx.proposer, &user).await? };

    let secret = rand::random::<[u8; 16]>();
    let created = ctx.proposer.clock().now();
    let mut row = Share {
        user,
        id: id_of(&secret),
        bucket: bucket.id,
        key,
        is_folder,
        version,
        created,
        expires: created.plus_ms(valid_ms),
        standing: ShareStanding::Authorized,
        exemption: 0,
    };
    // The console checks its callers itself, since policies may ask for their address.
    if permissions::is_from_admin_port() {
        check_for_admin(ctx, &bucket, &mut row).await?;
    }
    details::add("id", &row.id);
    commit(ctx, row.clone()).await?;

    let token = BASE64.encode([&secret[..], &user.0.to_be_bytes()].concat());
    let user = buckets::owner(&ctx.proposer, user).await?;
    Ok(admin::CreateShareResponse {
        share: Some(to_proto(row, &bucket.name, user.clone())),
        url: format!("{}{PATH}{token}", ctx.s3_url),
        user,
    })
}

/// Refuses a link that would not work. Access to this call stands in for an Allow of `vaultaire:Share`.
async fn check_for_admin(
    ctx: &IdentityContext,
    bucket: &Bucket,
    row: &mut Share,
) -> Result<(), Error> {
    if refusal(ctx, bucket, row).await? == Some(LinkRefusal::NoSharePermission) {
        row.exemption = ADMIN_EXEMPTION;
    }
    if let Some(refusal) = refusal(ctx, bucket, row).await? {
        return Err(Error::Unmet(format!("the link was not created: {refusal}")));
    }
    if row.is_folder {
        return Ok(());
    }

    let mut uri = format!("/{}/{}", bucket.name, url_encode(&row.key));
    if !row.version.is_empty() {
        uri = format!("{uri}?versionId={}", url_encode(&row.version));
    }
    let head = Request::head(uri)
        .body(Vec::new().into())
        .map_err(|error| Error::Usage(error.to_string()))?;

    // The link's user may not be allowed to learn that an object is absent.
    let owner = ctx.s3.clone().with_permissions_of(bucket.owner).await?;
    let object = format!("s3://{}/{}", bucket.name, row.key);
    match owner.send(head).await.status() {
        StatusCode::NOT_FOUND | StatusCode::METHOD_NOT_ALLOWED => Err(Error::Unmet(format!(
            "{object}: no such object or version. To share a prefix, end the address with a slash"
        ))),
        StatusCode::BAD_REQUEST => Err(Error::Usage(format!(
            "{object}: the version id is invalid, or the object needs a customer-provided key"
        ))),
        status if status.is_server_error() => {
            Err(Error::Unmet(format!("{object} could not be checked ({status}); try again")))
        }
        _ => Ok(()),
    }
}

async fn commit(ctx: &IdentityContext, share: Share) -> Result<(), Error> {
    let operation = if revisions::try_upgrade(ctx).await? {
        revisions::of_caller(IdentityChange::CreateShare { share: share.clone() })
    } else {
        Operation::PutShare(Share {
            standing: ShareStanding::Legacy,
            exemption: 0,
            ..share.clone()
        })
    };
    ctx.control.ensure_supported(&operation).await?;
    let id = request_id("CreateShare", "", "");
    accepted("a link", ctx.proposer.commit_as(id, GroupId::CONTROL, operation).await?)?;

    // A repeated request is answered as the first was, and stores nothing.
    if queries::shares(ctx.proposer.catalog(), FRESH, share.user, Some(share.id)).await?.is_empty()
    {
        let subject = "this request has already created a link, which is shown only once";
        return Err(rejected(subject, Rejection::AlreadyExists));
    }
    Ok(())
}

fn check(request: &admin::CreateShareRequest) -> Result<(), &'static str> {
    let admin::CreateShareRequest { key, is_folder, version_id, valid_ms, .. } = request;
    if !(1..=LIFETIME_MAX_MS).contains(valid_ms) {
        Err("a link must have a lifetime above zero and of at most ten years")
    } else if key.len().max(version_id.len()) > ObjectKey::LEN_MAX || key.is_empty() && !is_folder {
        Err("a key has 1 to 1,024 bytes")
    } else if *is_folder && !((key.is_empty() || key.ends_with('/')) && version_id.is_empty()) {
        Err("a prefix ends with a slash, and has no version")
    } else {
        Ok(())
    }
}

async fn list(
    ctx: &IdentityContext,
    request: admin::ListSharesRequest,
) -> Result<admin::ListSharesResponse, Error> {
    let users = match request.user.as_str() {
        "" => all_users(ctx).await?,
        name => vec![names::find_user(&ctx.proposer, name).await?],
    };
    let bucket = match request.bucket.as_str() {
        "" => None,
        name => Some(names::find_any_bucket(&ctx.proposer, name).await?.id),
    };

    let mut rows = unexpired(ctx, &users, None).await?;
    rows.retain(|row| bucket.is_none_or(|bucket| bucket == row.bucket));
    rows.sort_by_key(|row| std::cmp::Reverse(row.created));
    Ok(admin::ListSharesResponse { shares: describe_all(ctx, &rows).await? })
}

async fn restore(
    ctx: &IdentityContext,
    request: admin::RestoreShareRequest,
) -> Result<admin::RestoreShareResponse, Error> {
    let user = names::find_user(&ctx.proposer, &request.user).await?;
    let id = request.id;
    let subject = format!("link {id}");
    let row = unexpired(ctx, &[user], None).await?.into_iter().find(|row| row.id == id);
    let row = row.ok_or_else(|| rejected(&subject, Rejection::NoSuchShare))?;
    if row.standing == ShareStanding::Authorized {
        return Err(Error::Unmet("only links of earlier releases can be restored; this one works whenever the policies allow it".to_owned()));
    }

    revisions::require_upgraded(ctx).await?;
    ctx.control
        .propose_anywhere(&subject, revisions::of_caller(IdentityChange::RestoreShare { user, id }))
        .await?;
    Ok(admin::RestoreShareResponse {})
}

async fn delete(
    ctx: &IdentityContext,
    request: admin::DeleteShareRequest,
) -> Result<admin::DeleteShareResponse, Error> {
    let (user, id) = (names::find_user(&ctx.proposer, &request.user).await?, request.id);
    if id.len() != id_of(&[]).len() {
        return Err(Error::Usage(
            "this is not the id of a link; `vaultaire bucket share list` shows them".to_owned(),
        ));
    }
    ctx.control
        .propose_anywhere(&format!("link {id}"), Operation::DeleteShare { user, id })
        .await?;
    Ok(admin::DeleteShareResponse {})
}

/// Finds the share, and its bucket, for the token at the end of a link.
pub async fn find(
    ctx: &IdentityContext,
    token: &str,
) -> Result<Option<(Share, BucketName)>, Error> {
    let bytes = BASE64.decode(token).unwrap_or_default();
    let Some((secret, user)) = bytes.split_last_chunk() else { return Ok(None) };
    let user = UserId(u64::from_be_bytes(*user));
    let Some(row) = unexpired(ctx, &[user], Some(id_of(secret))).await?.pop() else {
        return Ok(None);
    };
    if settings::effective(ctx, row.bucket).await?.is_disabled {
        return Ok(None);
    }
    Ok(existing_bucket(ctx, row.bucket).await?.map(|bucket| (row, bucket.name)))
}

/// Reports the buckets whose owners have to decide about suspended links of earlier releases.
pub async fn warnings(ctx: &IdentityContext) -> Result<Vec<String>, Error> {
    let mut rows = unexpired(ctx, &all_users(ctx).await?, None).await?;
    rows.retain(|row| row.standing != ShareStanding::Authorized);

    let mut counts = BTreeMap::<String, usize>::new();
    for share in describe_all(ctx, &rows).await? {
        if share.is_restorable {
            *counts.entry(share.bucket).or_default() += 1;
        }
    }

    let warning = |(bucket, count): (String, usize)| {
        let name = bucket.trim_start_matches(names::BUCKETS);
        format!(
            "bucket {name} has {count} suspended share link(s); review them with `vaultaire bucket share list --bucket {name}`"
        )
    };
    Ok(counts.into_iter().map(warning).collect())
}

async fn all_users(ctx: &IdentityContext) -> Result<Vec<UserId>, Error> {
    Ok(directory::users(ctx.proposer.catalog()).await?.iter().map(|user| user.id).collect())
}

async fn unexpired(
    ctx: &IdentityContext,
    users: &[UserId],
    id: Option<String>,
) -> Result<Vec<Share>, Error> {
    let catalog = ctx.proposer.catalog();
    let mut rows: Vec<Share> = Vec::new();
    if !queries::knows(catalog, AUDIT_LEVEL).await? {
        return Ok(rows);
    }

    for batch in users.chunks(CONCURRENCY) {
        let found = try_join_all(
            batch.iter().map(|user| queries::shares(catalog, FRESH, *user, id.clone())),
        )
        .await?;
        rows.extend(found.into_iter().flatten());
    }

    let now = ctx.proposer.clock().wall();
    rows.retain(|row| row.expires > now);
    Ok(rows)
}

/// A link ends with its bucket, and does not open a later one of that name.
async fn existing_bucket(ctx: &IdentityContext, id: BucketId) -> Result<Option<Bucket>, Error> {
    Ok(queries::bucket_by_id(ctx.proposer.catalog(), FRESH, id).await?.filter(gather::exists))
}

async fn describe_all(ctx: &IdentityContext, rows: &[Share]) -> Result<Vec<admin::Share>, Error> {
    let mut shares = Vec::new();
    for batch in rows.chunks(CONCURRENCY) {
        let described = try_join_all(batch.iter().map(|row| describe(ctx, row))).await?;
        shares.extend(described.into_iter().flatten());
    }
    Ok(shares)
}

async fn describe(ctx: &IdentityContext, row: &Share) -> Result<Option<admin::Share>, Error> {
    let Some(bucket) = existing_bucket(ctx, row.bucket).await? else { return Ok(None) };
    let mut share =
        to_proto(row.clone(), &bucket.name, buckets::owner(&ctx.proposer, row.user).await?);

    if settings::effective(ctx, bucket.id).await?.is_disabled {
        share.suspension = Rejection::SharingDisabled.to_string();
    } else if let Some(refusal) = refusal(ctx, &bucket, row).await? {
        share.suspension = refusal.to_string();
        share.is_restorable = row.standing != ShareStanding::Authorized && refusal.is_restorable();
    }
    Ok(Some(share))
}

async fn refusal(
    ctx: &IdentityContext,
    bucket: &Bucket,
    row: &Share,
) -> Result<Option<LinkRefusal>, Error> {
    ctx.s3.link_refusal(bucket, row).await.map_err(|error| {
        Error::Unmet(format!(
            "a link to bucket {} could not be checked: {}",
            bucket.name,
            error.message()
        ))
    })
}

fn id_of(secret: &[u8]) -> String {
    hex::encode(&digest::digest(&digest::SHA256, secret).as_ref()[..16])
}

fn to_proto(row: Share, bucket: &BucketName, user: String) -> admin::Share {
    admin::Share {
        id: row.id,
        bucket: format!("{}{bucket}", names::BUCKETS),
        key: row.key,
        is_folder: row.is_folder,
        version_id: row.version,
        created_ms: row.created.0,
        expires_ms: row.expires.0,
        user,
        suspension: String::new(),
        is_restorable: false,
    }
}
