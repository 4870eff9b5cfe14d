//! Webhooks: the addresses that are told of changes of objects. The `sender` posts a `message` to them.

pub mod sender;
pub mod message;
pub mod greeter;

use vaultaire_cluster::data_dir::secrets::Secret;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::events::{Outbox, Webhook};
use vaultaire_proto::{Consistency, Operation, TimeMs};

use crate::admin::{
    self, DeleteWebhookRequest, DeleteWebhookResponse, ListWebhooksResponse, PutWebhookRequest,
    PutWebhookResponse,
};
use crate::grpc::context::AdminContext;
use crate::grpc::handler::{Effect, reads};
use crate::grpc::names::is_plain;
use crate::{handlers, outside};

const FRESH: Consistency = Consistency::Linearizable;

/// The longest name and address of a webhook, in bytes.
const NAME_LEN_MAX: usize = 64;
const URL_LEN_MAX: usize = 2048;

handlers! {
    ListWebhooksRequest => list, reads;
    PutWebhookRequest => put, |request| Effect::on(&request.name);
    DeleteWebhookRequest => delete, |request| Effect::on(&request.name);
}

async fn delete(
    ctx: &AdminContext,
    request: DeleteWebhookRequest,
) -> Result<DeleteWebhookResponse, Error> {
    let name = request.name;
    ctx.propose(&format!("webhook {name}"), Operation::DeleteWebhook { name }).await?;
    Ok(DeleteWebhookResponse {})
}

async fn list(
    ctx: &AdminContext,
    _: admin::ListWebhooksRequest,
) -> Result<ListWebhooksResponse, Error> {
    let catalog = ctx.proposer.catalog();
    let mut webhooks = Vec::new();
    for row in queries::webhooks(catalog, FRESH).await? {
        if row.database.is_some() {
            continue;
        }
        let (Outbox { waiting, lost }, since) = backlog(ctx, &row.name).await?;
        webhooks.push(admin::Webhook {
            endpoint: outside::options::shown(&row.authority, row.endpoint),
            name: row.name,
            url: row.url,
            has_token: !row.sealed_token.is_empty(),
            waiting,
            waiting_since_ms: since.map(|since| since.0),
            lost,
        });
    }
    Ok(ListWebhooksResponse { webhooks })
}

/// What waits in all shards, and since when.
pub async fn backlog(ctx: &AdminContext, webhook: &str) -> Result<(Outbox, Option<TimeMs>), Error> {
    let (catalog, mut sum, mut since) = (ctx.proposer.catalog(), Outbox::default(), None);
    for shard in ctx.proposer.shards() {
        let outboxes = queries::outboxes(catalog, FRESH, shard).await?;
        for (_, outbox) in outboxes.iter().filter(|(name, _)| name == webhook) {
            sum.waiting = sum.waiting.saturating_add(outbox.waiting);
            sum.lost = sum.lost.saturating_add(outbox.lost);
        }
        let oldest = queries::pending_events(catalog, FRESH, shard, webhook.to_owned(), 1);
        let oldest = oldest.await?.first().map(|(_, event)| event.at);
        since = [since, oldest].into_iter().flatten().min();
    }
    Ok((sum, since))
}

pub fn check_name(kind: &str, name: &str) -> Result<(), Error> {
    match is_plain(name, NAME_LEN_MAX) {
        true => Ok(()),
        false => Err(Error::Usage(format!(
            "{kind} name `{name}` may hold letters, digits and . _ - only, 1 to {NAME_LEN_MAX}"
        ))),
    }
}

async fn put(ctx: &AdminContext, request: PutWebhookRequest) -> Result<PutWebhookResponse, Error> {
    let PutWebhookRequest { name, url, token, authority, endpoint } = request;
    check_name("webhook", &name)?;
    let is_web = |url: &reqwest::Url| ["http", "https"].contains(&url.scheme()) && url.has_host();
    if url.len() > URL_LEN_MAX || !reqwest::Url::parse(&url).as_ref().is_ok_and(is_web) {
        return Err(Error::Usage(format!(
            "{url:?} is not a valid webhook URL; use one such as https://example.com/hook"
        )));
    }
    if token.contains(|letter: char| !letter.is_ascii_graphic()) {
        return Err(Error::Usage("the token may hold visible ASCII characters only".to_owned()));
    }
    let endpoint = outside::options::checked(&authority, endpoint)?;
    let sealed_token = match token.as_str() {
        "" => Vec::new(),
        token => ctx.sealer.seal_webhook_token(&name, &Secret::new(token)),
    };
    let subject = format!("webhook {name}");
    let webhook = Webhook {
        name,
        url,
        sealed_token,
        created: TimeMs(0),
        database: None,
        authority,
        endpoint,
    };
    ctx.propose(&subject, Operation::PutWebhook(webhook)).await?;
    Ok(PutWebhookResponse {})
}
