//! Admin calls for PostgreSQL databases that receive a copy of the cluster's metadata, for analytics. The cluster
//! never depends on such a database. It is stored as a kind of webhook, so its events wait in the same outboxes.
//!
//! ```text
//! connection  address, TLS, time limits      objects  the table of objects, and why it is exact
//! changes     events, within seconds         load     the full nightly load
//! ```

pub mod connection;
pub mod objects;
pub mod changes;
pub mod load;

use std::sync::Arc;

use vaultaire_cluster::data_dir::secrets::Secret;
use vaultaire_cluster::error::Error;
use vaultaire_data::buckets;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::command::changes::BucketChange;
use vaultaire_proto::row::events::{EventRule, Webhook};
use vaultaire_proto::row::inventory::Database;
use vaultaire_proto::settle::settle_bucket;
use vaultaire_proto::{Consistency, Operation, Rejection, TimeMs};
use vaultaire_runtime::grpc::handler::{Effect, reads};
use vaultaire_runtime::grpc::method::Answers;
use vaultaire_runtime::grpc::{names, streams};
use vaultaire_runtime::{admin, handlers, outbox, outside};

use crate::inventory;
use crate::inventory::context::AnalyticsContext;
use crate::inventory::run_to_proto;
use crate::postgres::connection::Connection;

const PASSWORD_BYTES_MAX: usize = 4096;

/// All events that change a column of `objects`.
const FOLLOWED: [&str; 6] = [
    "s3:ObjectCreated:*",
    "s3:ObjectRemoved:*",
    "s3:ObjectTagging:*",
    "s3:ObjectRetention:Put",
    "s3:LifecycleExpiration:*",
    "s3:LifecycleTransition",
];

handlers! {
    context: AnalyticsContext;
    ListDatabasesRequest => list, reads;
    PutDatabaseRequest => put, |request| Effect::on(&request.name);
    FollowBucketRequest => follow, |request| Effect::on(&format!("{} {}", request.name, request.bucket));
    LoadDatabaseRequest => load_now, |request| Effect::on(&request.name);
    DeleteDatabaseRequest => delete, |request| Effect::on(&request.name);
}

async fn list(
    ctx: &AnalyticsContext,
    _: admin::ListDatabasesRequest,
) -> Result<admin::ListDatabasesResponse, Error> {
    let mut databases = Vec::new();
    for Webhook { name, url, database, endpoint, .. } in
        queries::webhooks(ctx.proposer.catalog(), Consistency::Linearizable).await?
    {
        let Some(Database { authority, load, problem }) = database else { continue };
        let ((outbox, _), buckets) =
            (outbox::backlog(&ctx.proposer, &name).await?, followed(ctx, &name).await?);
        // The node that recorded the problem may be gone, so it is shown only while events are waiting.
        let problem = if outbox.waiting > 0 { problem } else { String::new() };
        databases.push(admin::Database {
            name,
            url,
            buckets,
            waiting: outbox.waiting,
            lost: outbox.lost,
            problem,
            load: Some(run_to_proto(load)),
            endpoint: outside::options::shown(&authority, endpoint),
        });
    }
    Ok(admin::ListDatabasesResponse { databases })
}

async fn followed(ctx: &AnalyticsContext, name: &str) -> Result<Vec<String>, Error> {
    let mut followed = Vec::new();
    for bucket in buckets::all(&ctx.proposer).await? {
        let extras = queries::bucket_extras(ctx.proposer.catalog(), Consistency::Stale, bucket.id);
        if bucket.rules.has_reports && extras.await?.events.iter().any(|rule| rule.webhook == name)
        {
            followed.push(format!("{}{}", names::BUCKETS, bucket.name));
        }
    }
    Ok(followed)
}

async fn put(
    ctx: &AnalyticsContext,
    request: admin::PutDatabaseRequest,
) -> Result<admin::PutDatabaseResponse, Error> {
    let admin::PutDatabaseRequest { name, url, password, mut authority, endpoint } = request;
    outbox::check_name("database", &name)?;
    let endpoint = outside::options::checked(&mut authority, endpoint)?;
    if !endpoint.proxy.is_empty() || endpoint.allow_http {
        return Err(Error::Usage("`proxy` and `allow_http` do not apply to PostgreSQL".to_owned()));
    }
    if password.len() > PASSWORD_BYTES_MAX {
        return Err(Error::Usage(format!("the password has more than {PASSWORD_BYTES_MAX} bytes")));
    }
    let (subject, encrypted_token) = (
        format!("database {name}"),
        ctx.cipher.encrypt_webhook_token(&name, &Secret::new(password)),
    );
    let row = Webhook {
        name,
        url,
        encrypted_token,
        created: TimeMs(0),
        database: Some(Database { authority, ..Database::default() }),
        authority: String::new(),
        endpoint,
        has_minio_format: false,
    };
    let put = Operation::PutWebhook(row.clone());
    ctx.control.ensure_supported(&put).await?;
    Connection::open(ctx, &row).await?.make_tables().await?;
    ctx.control.propose_anywhere(&subject, put).await?;
    Ok(admin::PutDatabaseResponse {})
}

async fn follow(
    ctx: &AnalyticsContext,
    request: admin::FollowBucketRequest,
) -> Result<admin::FollowBucketResponse, Error> {
    ctx.control.ensure_groups()?;
    let (webhook, bucket) = (
        find(ctx, &request.name).await?.name,
        names::find_bucket(&ctx.proposer, &request.bucket).await?,
    );
    let rule = (!request.ends).then(|| EventRule {
        id: format!("postgresql-{webhook}"),
        arn: format!("arn:vaultaire:sqs::{webhook}:postgresql"),
        webhook: webhook.clone(),
        events: FOLLOWED.map(str::to_owned).into(),
        ..EventRule::default()
    });
    let change = Operation::ChangeBucket {
        bucket: bucket.id,
        change: BucketChange::Subscribe { webhook, rule },
    };
    let changed = buckets::expect_bucket(
        ctx.control.propose_anywhere(&format!("bucket {}", bucket.name), change).await?,
    )?;
    settle_bucket(ctx.proposer.catalog(), changed).await?;
    Ok(admin::FollowBucketResponse {})
}

async fn load_now(
    ctx: &Arc<AnalyticsContext>,
    request: admin::LoadDatabaseRequest,
) -> Result<Answers<admin::LoadDatabaseResponse>, Error> {
    ctx.control.ensure_groups()?;
    let (row, bucket) =
        (find(ctx, &request.name).await?, inventory::named(ctx, &request.bucket).await?);
    let (stop, ctx) = (&ctx.stop, Arc::clone(ctx));
    Ok(streams::start(stop, 1, |answers| async move {
        let objects = match bucket {
            Some(_) => load::buckets(&ctx, &Connection::open(&ctx, &row).await?, bucket).await?,
            None => match load::attempt(&ctx, &row).await? {
                run if run.problem.is_empty() => run.rows,
                run => return Err(Error::Unmet(run.problem)),
            },
        };
        // The caller may have disconnected.
        let _ = answers.send(Ok(admin::LoadDatabaseResponse { objects })).await;
        Ok(())
    }))
}

async fn delete(
    ctx: &AnalyticsContext,
    request: admin::DeleteDatabaseRequest,
) -> Result<admin::DeleteDatabaseResponse, Error> {
    let name = find(ctx, &request.name).await?.name;
    match ctx
        .control
        .propose_anywhere(
            &format!("database {name}"),
            Operation::DeleteWebhook { name: name.clone() },
        )
        .await
    {
        Err(Error::Rejected { rejection: Rejection::WebhookInUse, .. }) => {
            Err(Error::Unmet(format!(
                "database {name} follows buckets: end that with `vaultaire analytics postgres unfollow {name} BUCKET`"
            )))
        }
        outcome => outcome.map(|_| admin::DeleteDatabaseResponse {}),
    }
}

async fn find(ctx: &AnalyticsContext, name: &str) -> Result<Webhook, Error> {
    let rows = queries::webhooks(ctx.proposer.catalog(), Consistency::Linearizable).await?;
    let found = rows.into_iter().find(|row| row.name == name && row.database.is_some());
    found.ok_or_else(|| {
        Error::Usage(format!(
            "there is no database {name:?}; `vaultaire analytics postgres list` shows them"
        ))
    })
}
