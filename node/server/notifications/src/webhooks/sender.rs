//! Sends S3 event notifications to webhooks, from the shards that this node leads. Each event (a *report*) is a
//! catalog row that was committed with its change. Events are sent in order, and are removed once the webhook has
//! accepted them, so a crash repeats some and loses none.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use http::{Method, StatusCode};
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::Instant;
use vaultaire_cluster::data_dir::secrets::SecretCipher;
use vaultaire_cluster::error::Error;
use vaultaire_proto::catalog::queries;
use vaultaire_proto::row::events::{PendingEvent, Webhook};
use vaultaire_proto::{Consistency, GroupId};
use vaultaire_runtime::metrics::problems::EventBacklog;
use vaultaire_runtime::outbox;
use vaultaire_runtime::outside::request::Request;
use vaultaire_runtime::outside::{self, Failure};
use vaultaire_runtime::workers::WorkerContext;
use vaultaire_storage::backoff::Backoff;
use vaultaire_storage::outbound::client::HttpClient;
use vaultaire_storage::outbound::endpoint::Endpoint;
use vaultaire_storage::outbound::traffic::Role;

use crate::webhooks::message;

pub const PAUSE: Duration = Duration::from_millis(500);

/// The most events in one message.
const REPORTS_MAX: usize = 100;

/// How long a webhook may take for one message.
const ANSWER_MAX: Duration = Duration::from_secs(10);

/// The pause after a webhook has failed to accept a message. It doubles with each failure.
const REST_MIN: Duration = Duration::from_secs(1);
const BACKOFF: Backoff = Backoff::new(REST_MIN, Duration::from_secs(60));

/// Identifies the events of one shard for one webhook.
type Queue = (GroupId, String);

/// Sends from all queues concurrently, so that a webhook that never answers delays no other.
#[derive(Debug)]
pub struct EventSender {
    cipher: Arc<SecretCipher>,
    clients: Arc<WebhookClients>,
    sending: JoinSet<(Queue, Result<(), String>)>,
    rests: BTreeMap<Queue, Rest>,
    /// By webhook. A name stays after its events are gone, so that its gauge returns to zero.
    waiting: BTreeMap<String, EventBacklog>,
}

/// The state of a queue that is sending, or pausing after a failure.
#[derive(Clone, Copy, Debug)]
struct Rest {
    /// None: messages are being sent.
    until: Option<Instant>,
    pause: Duration,
}

/// The clients for webhooks, which keep their connections.
#[derive(Debug, Default)]
pub(super) struct WebhookClients(Mutex<BTreeMap<String, (Endpoint, HttpClient)>>);

impl WebhookClients {
    fn of(&self, webhook: &Webhook) -> Result<HttpClient, Failure> {
        let mut endpoint = Endpoint::new(&webhook.authority, &webhook.endpoint);
        endpoint.options.allow_http = true;

        let mut known = self.0.lock();
        if let Some((_, client)) = known.get(&webhook.name).filter(|(used, _)| *used == endpoint) {
            return Ok(client.clone());
        }
        let client = HttpClient::new(&endpoint, Role::Webhook, &webhook.name)
            .map_err(|error| Failure::Other(error.to_string()))?;
        known.insert(webhook.name.clone(), (endpoint, client.clone()));
        Ok(client)
    }

    fn forget_others(&self, webhooks: &[Webhook]) {
        self.0.lock().retain(|name, _| webhooks.iter().any(|webhook| webhook.name == *name));
    }
}

impl EventSender {
    pub fn new(cipher: Arc<SecretCipher>) -> Self {
        Self {
            cipher,
            clients: Arc::default(),
            sending: JoinSet::new(),
            rests: BTreeMap::new(),
            waiting: BTreeMap::new(),
        }
    }

    /// Starts to send from each queue that has pending events and is idle.
    pub async fn step(&mut self, context: &WorkerContext) {
        while let Some(ended) = self.sending.try_join_next() {
            let Ok((queue, outcome)) = ended else { continue };
            match outcome {
                Ok(()) => drop(self.rests.remove(&queue)),
                Err(why) => {
                    context.metrics.events_failed();
                    let former = self.rests.get(&queue).map_or(REST_MIN, |rest| rest.pause);
                    let (shard, webhook) = &queue;
                    tracing::warn!(%shard, webhook, why, "a webhook did not accept a message; will retry");
                    let until = Some(Instant::now() + former);
                    self.rests.insert(queue, Rest { until, pause: BACKOFF.after(former) });
                }
            }
        }
        self.waiting.values_mut().for_each(|backlog| *backlog = EventBacklog::default());
        for shard in context.proposer.shards().filter(|shard| (context.leads)(*shard)) {
            if let Err(error) = self.start(context, shard).await {
                tracing::warn!(%shard, %error, "webhook notifications could not be processed; will retry");
            }
        }
        context.metrics.events_waiting(&self.waiting);
    }

    async fn start(&mut self, context: &WorkerContext, shard: GroupId) -> Result<(), Error> {
        let catalog = context.proposer.catalog();
        let outboxes = queries::outboxes(catalog, Consistency::Stale, shard).await?;
        if outboxes.is_empty() {
            return Ok(());
        }
        let webhooks = queries::webhooks(catalog, Consistency::Stale).await?;
        self.clients.forget_others(&webhooks);
        for (webhook, outbox) in outboxes {
            let age_ms = oldest_age_ms(context, shard, &webhook).await?;
            let backlog = self.waiting.entry(webhook.clone()).or_default();
            backlog.count += outbox.waiting;
            backlog.oldest_age_ms = backlog.oldest_age_ms.max(age_ms);

            let is_deleted = webhooks.iter().all(|row| row.name != webhook);
            let queue = (shard, webhook);
            let rest = self.rests.get(&queue).copied();
            let is_due =
                rest.is_none_or(|rest| rest.until.is_some_and(|until| until <= Instant::now()));
            if !is_due || outbox.waiting == 0 && !is_deleted {
                continue;
            }
            let pause = rest.map_or(REST_MIN, |rest| rest.pause);
            self.rests.insert(queue.clone(), Rest { until: None, pause });
            let context = context.clone();
            let clients = Arc::clone(&self.clients);
            let cipher = Arc::clone(&self.cipher);
            self.sending.spawn(async move {
                let (shard, webhook) = &queue;
                let sent = send_all(&context, &clients, &cipher, *shard, webhook).await;
                (queue, sent.map_err(|error| error.to_string()))
            });
        }
        Ok(())
    }
}

/// Zero for an empty queue.
async fn oldest_age_ms(context: &WorkerContext, shard: GroupId, name: &str) -> Result<u64, Error> {
    let catalog = context.proposer.catalog();
    let page =
        queries::pending_events(catalog, Consistency::Stale, shard, name.to_owned(), 1).await?;

    let now = context.proposer.clock().now();
    Ok(page.first().map_or(0, |(_, event)| now.since_ms(event.at)))
}

/// Sends the pending events of one queue, message by message.
async fn send_all(
    context: &WorkerContext,
    clients: &WebhookClients,
    cipher: &SecretCipher,
    shard: GroupId,
    name: &str,
) -> Result<(), Error> {
    let (catalog, fresh) = (context.proposer.catalog(), Consistency::Linearizable);
    while (context.leads)(shard) {
        let webhooks = queries::webhooks(catalog, fresh).await?;
        let Some(webhook) = webhooks.into_iter().find(|row| row.name == name) else {
            // The webhook no longer exists, so its events are dropped.
            return outbox::remove(context, shard, name, u64::MAX).await;
        };
        if webhook.database.is_some() {
            // These are sent by `postgres::changes`.
            return Ok(());
        }
        let page =
            queries::pending_events(catalog, fresh, shard, name.to_owned(), REPORTS_MAX).await?;
        let Some((last, _)) = page.last() else { return Ok(()) };
        if webhook.has_minio_format {
            send_singly(context, clients, cipher, (shard, &webhook), &page).await?;
            continue;
        }

        let last = *last;
        let body = message::of(catalog, page.iter().map(|(_, event)| event)).await?;
        match post(clients, cipher, &webhook, body).await {
            Ok(()) => {
                context.metrics.events_sent(page.len());
                outbox::remove(context, shard, name, last).await?;
            }
            Err(PostError::Refused(_)) if page.len() > 1 => {
                send_singly(context, clients, cipher, (shard, &webhook), &page).await?;
            }
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

/// Sends events one by one, in MinIO's format or after a webhook has refused them as a batch. A refused event is
/// dropped if the webhook accepts others, since it would block all later ones for ever. If the webhook accepts none,
/// all are kept, since the webhook itself may be at fault.
async fn send_singly(
    context: &WorkerContext,
    clients: &WebhookClients,
    cipher: &SecretCipher,
    (shard, webhook): (GroupId, &Webhook),
    page: &[(u64, PendingEvent)],
) -> Result<(), Error> {
    let (mut sent, mut refused, mut until) = (0, Vec::new(), None);
    let mut failed = None;
    for (number, event) in page {
        let catalog = context.proposer.catalog();
        let body = if webhook.has_minio_format {
            message::as_minio(catalog, event).await?
        } else {
            message::of(catalog, [event]).await?
        };
        match post(clients, cipher, webhook, body).await {
            Ok(()) => sent += 1,
            Err(PostError::Refused(status)) => refused.push((event, status)),
            Err(error) => {
                failed = Some(error);
                break;
            }
        }
        until = Some(*number);
    }
    if sent == 0 {
        let why = failed.or_else(|| refused.pop().map(|(_, status)| PostError::Refused(status)));
        return Err(why.map_or(Error::UnexpectedAnswer { question: "webhook" }, Error::from));
    }
    context.metrics.events_sent(sent);
    context.metrics.events_refused(refused.len());
    for (event, status) in refused {
        tracing::error!(webhook = webhook.name, %status, key = %event.key,
            "a webhook rejects this event while accepting others, so the event is dropped");
    }
    if let Some(until) = until {
        outbox::remove(context, shard, &webhook.name, until).await?;
    }
    failed.map_or(Ok(()), |error| Err(error.into()))
}

/// The reason why a webhook did not accept a message.
pub(super) enum PostError {
    /// The webhook reports that the message itself is invalid.
    Refused(StatusCode),
    Other(Error),
}

impl From<Failure> for PostError {
    fn from(failure: Failure) -> Self {
        Self::Other(Error::Unmet(failure.to_string()))
    }
}

impl From<PostError> for Error {
    fn from(error: PostError) -> Self {
        match error {
            PostError::Refused(status) => Self::Unmet(format!("it answered {status}")),
            PostError::Other(error) => error,
        }
    }
}

/// Whether a status is about the message, and not about the URL, the token or a transient failure.
fn is_about_message(status: StatusCode) -> bool {
    matches!(
        status,
        StatusCode::BAD_REQUEST
            | StatusCode::PAYLOAD_TOO_LARGE
            | StatusCode::UNPROCESSABLE_ENTITY
            | StatusCode::UNSUPPORTED_MEDIA_TYPE
    )
}

pub(super) async fn post(
    clients: &WebhookClients,
    cipher: &SecretCipher,
    webhook: &Webhook,
    body: Vec<u8>,
) -> Result<(), PostError> {
    let mut request = Request::new(clients.of(webhook)?, Method::POST, &webhook.url)?
        .header("content-type", "application/json")?
        .body(body);
    if !webhook.encrypted_token.is_empty() {
        let token = cipher.decrypt_webhook_token(&webhook.name, &webhook.encrypted_token);
        let token = token.ok_or_else(|| {
            PostError::Other(Error::Undecryptable {
                subject: format!("the token of webhook {}", webhook.name),
                path: cipher.path().to_owned(),
            })
        })?;
        request = request.bearer_auth(token.expose())?;
    }
    match outside::within(ANSWER_MAX, request.send()).await?.status() {
        status if status.is_success() => Ok(()),
        status if is_about_message(status) => Err(PostError::Refused(status)),
        status => Err(PostError::Other(Error::Unmet(format!("it answered {status}")))),
    }
}
