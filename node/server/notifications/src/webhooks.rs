//! Admin calls for webhooks, the URLs that receive S3 event notifications. The worker in `sender` posts the events,
//! in the format of `message`.

pub mod sender;
pub mod message;
pub mod greeter;

use std::sync::Arc;

use vaultaire_cluster::catalog::commands::Proposer;
use vaultaire_cluster::data_dir::secrets::{Secret, SecretCipher};
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::events::{Outbox, Webhook};
use vaultaire_proto::{Consistency, Operation, TimeMs};
use vaultaire_runtime::admin::{
    self, DeleteWebhookRequest, DeleteWebhookResponse, ListWebhooksResponse, PutWebhookRequest,
    PutWebhookResponse,
};
use vaultaire_runtime::grpc::control::ControlPlane;
use vaultaire_runtime::grpc::handler::{Effect, reads};
use vaultaire_runtime::grpc::permissions::{self, Permission};
use vaultaire_runtime::{handlers, outbox, outside};
use vaultaire_storage::outbound::endpoint::PIN_NEEDS_TLS;
use vaultaire_storage::outbound::redaction::{REDACTED, redact_url};

const FRESH: Consistency = Consistency::Linearizable;

/// The longest address of a webhook, in bytes.
const URL_LEN_MAX: usize = 2048;

/// What the calls about webhooks need.
#[derive(Debug)]
pub struct WebhooksContext {
    pub proposer: Proposer,
    pub control: ControlPlane,
    pub cipher: Arc<SecretCipher>,
}

handlers! {
    context: WebhooksContext;
    ListWebhooksRequest => list, reads;
    PutWebhookRequest => put, |request| Effect::on(&request.name);
    DeleteWebhookRequest => delete, |request| Effect::on(&request.name);
}

async fn delete(
    ctx: &WebhooksContext,
    request: DeleteWebhookRequest,
) -> Result<DeleteWebhookResponse, Error> {
    let name = request.name;
    ctx.control.propose(&format!("webhook {name}"), Operation::DeleteWebhook { name }).await?;
    Ok(DeleteWebhookResponse {})
}

async fn list(
    ctx: &WebhooksContext,
    _: admin::ListWebhooksRequest,
) -> Result<ListWebhooksResponse, Error> {
    let catalog = ctx.proposer.catalog();
    let mut webhooks = Vec::new();
    for row in queries::webhooks(catalog, FRESH).await? {
        if row.database.is_some() {
            continue;
        }
        let (Outbox { waiting, lost }, since) = outbox::backlog(&ctx.proposer, &row.name).await?;
        webhooks.push(admin::Webhook {
            endpoint: outside::options::shown(&row.authority, row.endpoint),
            name: row.name,
            url: listed_url(&row.url),
            has_token: !row.encrypted_token.is_empty(),
            waiting,
            waiting_since_ms: since.map(|since| since.0),
            lost,
            has_minio_format: row.has_minio_format,
        });
    }
    Ok(ListWebhooksResponse { webhooks })
}

/// A short token in a path looks like a name, so viewers are shown no path.
fn listed_url(url: &str) -> String {
    if !permissions::lacks(Permission::Operate) {
        return redact_url(url);
    }

    let origin = reqwest::Url::parse(url).map(|url| url.origin().ascii_serialization());
    format!("{}/{REDACTED}", origin.unwrap_or_default())
}

async fn put(
    ctx: &WebhooksContext,
    request: PutWebhookRequest,
) -> Result<PutWebhookResponse, Error> {
    let PutWebhookRequest { name, url, token, mut authority, endpoint, has_minio_format } = request;
    outbox::check_name("webhook", &name)?;
    let is_web = |url: &reqwest::Url| ["http", "https"].contains(&url.scheme()) && url.has_host();
    if url.len() > URL_LEN_MAX || !reqwest::Url::parse(&url).as_ref().is_ok_and(is_web) {
        return Err(Error::Usage(format!(
            "{:?} is not a valid webhook URL; use one such as https://example.com/hook",
            redact_url(&url)
        )));
    }
    // A script that writes back what it has listed would replace a working URL.
    if url.contains(REDACTED) && url == redact_url(&url) {
        return Err(Error::Usage(format!(
            "{url:?} is a redacted URL from a listing; specify the complete URL"
        )));
    }
    if token.contains(|letter: char| !letter.is_ascii_graphic()) {
        return Err(Error::Usage("the token may hold visible ASCII characters only".to_owned()));
    }
    let endpoint = outside::options::checked(&mut authority, endpoint)?;
    if !endpoint.pinned_certificates.is_empty() && !url.to_ascii_lowercase().starts_with("https:") {
        return Err(Error::Usage(PIN_NEEDS_TLS.to_owned()));
    }
    let encrypted_token = match token.as_str() {
        "" => Vec::new(),
        token => ctx.cipher.encrypt_webhook_token(&name, &Secret::new(token)),
    };
    let subject = format!("webhook {name}");
    let webhook = Webhook {
        name,
        url,
        encrypted_token,
        created: TimeMs(0),
        database: None,
        authority,
        endpoint,
        has_minio_format,
    };
    ctx.control.propose(&subject, Operation::PutWebhook(webhook)).await?;
    Ok(PutWebhookResponse {})
}
